//! Finds a new receiver of the secrets that an operator's plugin on a route or a service adds to requests: another
//! server, or a plugin of the team that can pass them on.

use std::collections::BTreeSet;

use serde_json::json;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::area::strings;
use crate::effects::attached::{AttachedPlugin, PluginIndex};
use crate::effects::exemptions::parameter;
use crate::effects::harm::Harm;
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, ScopedWrite, changes, linked};
use crate::reach;

/// The fields of a service that decide who can read its requests.
const SERVER_FIELDS: &[&str] =
    &["protocol", "host", "port", "path", "tls_verify", "tls_verify_depth", "ca_certificates", "tls_sans"];

pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    let mut attachments = write.written_attachments();
    attachments.extend(redirected_services(write).into_iter().flat_map(|id| write.attachments_of(id)));
    attachments.into_iter().try_for_each(|attachment| check_at(write, plugins, attachment))
}

fn check_at(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>, attachment: Attachment) -> Result<(), Harm> {
    let current = plugins.at(After, attachment)?;
    let mut checked = BTreeSet::new();
    for source in current.iter().filter(|it| adds_secrets(it) && checked.insert(it.attachment)) {
        let mut known_servers = BTreeSet::new();
        let mut known_plugins = Vec::new();
        for precedent in write.precedents(attachment).into_iter().filter(|it| source.attachment.includes(*it)) {
            known_servers.extend(servers(write.before.draft, write.order, precedent));
            known_plugins.extend(plugins.at(Before, precedent)?);
        }
        if !servers(write.after.draft, write.order, attachment).is_subset(&known_servers) {
            return Err(Harm::DivertsSecrets(source.name.clone()));
        }

        let reads_secrets = |plugin: &AttachedPlugin| current.iter().any(|it| can_test_secrets(plugin, it));
        for plugin in current.iter().filter(|it| !it.is_foreign && (passes_on(it) || reads_secrets(it))) {
            write.spend(known_plugins.len())?;
            let is_same = |known: &AttachedPlugin| {
                (known.audience, known.traffic, &known.name) == (plugin.audience, plugin.traffic, &plugin.name)
                    && known.config() == plugin.config()
                    && known.entity.text_member("condition") == plugin.entity.text_member("condition")
            };
            if !known_plugins.iter().any(|known| is_same(known)) {
                return Err(Harm::DisclosesSecrets(plugin.name.clone()));
            }
        }
    }
    Ok(())
}

/// Returns the services whose `servers` may have changed.
fn redirected_services(write: &ScopedWrite<'_>) -> BTreeSet<Uuid> {
    let written = write.edits(Kind::SERVICES).filter(|edit| changes(edit, SERVER_FIELDS) || changes(edit, &["tags"]));
    let mut services = BTreeSet::from_iter(written.map(|edit| edit.id));

    let text = |entity: &Entity, field| value_at(&entity.members(&[field]), field).as_str().map(str::to_owned);
    let targets = write.edits(Kind::TARGETS).filter_map(|edit| edit.after.as_ref());
    let of_targets = targets.filter_map(|it| write.after.draft.get(Kind::UPSTREAMS, linked(&it.doc(), "upstream")?));
    let upstreams = write.edits(Kind::UPSTREAMS).flat_map(|edit| edit.before.iter().chain(&edit.after)).cloned();
    let names = BTreeSet::from_iter(upstreams.chain(of_targets).filter_map(|upstream| text(&upstream, "name")));
    if !names.is_empty() {
        let all = write.after.draft.visible(Kind::SERVICES);
        services.extend(all.filter(|it| text(it, "host").is_some_and(|host| names.contains(&host))).map(|it| it.id()));
    }
    services
}

/// Returns a text for each server that requests can reach, with the `Host` that it gets: servers can share an address.
fn servers(state: &Draft<'_>, order: RouteOrder, attachment: Attachment) -> BTreeSet<String> {
    let Some(service) = attachment.service.and_then(|id| state.get(Kind::SERVICES, id)) else { return BTreeSet::new() };
    let fields = service.members(SERVER_FIELDS);
    let tags = service.members(&["tags"]);
    let replays = Vec::from_iter(strings(&tags, "tags").filter(|tag| tag.starts_with("fly-replay")));
    let route = attachment.route.and_then(|id| state.get(Kind::ROUTES, id));
    // With `v1`, requests can leave the service's path: `/app` and `/x` become `/appx`.
    let is_v1 = route.as_ref().is_some_and(|it| it.text_member("path_handling").is_some_and(|version| version == "v1"));
    let has_open_path = value_at(&fields, "path").as_str().is_some_and(|path| !path.ends_with('/'));
    let extends_path = is_v1 && has_open_path && order == RouteOrder::Traditional;
    let hosts =
        route.map(|it| it.members(&["preserve_host", "hosts"])).filter(|it| *value_at(it, "preserve_host") == true);
    let common = json!([fields, replays, hosts, extends_path]);

    let upstream = value_at(&fields, "host").as_str().and_then(|host| state.by_key(Kind::UPSTREAMS, "name", host));
    let Some(upstream) = upstream else { return BTreeSet::from([common.to_string()]) };
    let naming = upstream.members(&["host_header", "use_srv_name"]);
    let targets = state.children(Kind::TARGETS, "upstream", upstream.id());
    // `None` stands for the upstream itself, so that one without targets differs from a host of the same name.
    let addresses = targets.iter().map(|target| Some(target.members(&["target"]))).chain([None]);
    addresses.map(|address| json!([common, naming, address]).to_string()).collect()
}

/// Whether a plugin may add to requests what the team cannot read. A reference to a vault is that within the scope, too.
fn adds_secrets(plugin: &AttachedPlugin) -> bool {
    (plugin.is_foreign || reach::uses_vault(&plugin.entity)) && plugin.facts.adds_secrets(plugin.config())
}

/// Whether the condition of `plugin` can compare a secret of `source` with a guess. Whether the plugin runs shows the result.
fn can_test_secrets(plugin: &AttachedPlugin, source: &AttachedPlugin) -> bool {
    plugin.tests(|field| parameter(field).is_some() || matches!(field, ConditionField::Shared(_)))
        && adds_secrets(source)
        && source.may_precede(plugin)
}

fn passes_on(plugin: &AttachedPlugin) -> bool {
    plugin.facts.passes_on_requests(plugin.config())
}
