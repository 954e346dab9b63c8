//! Warns of the plugins that refuse or fail the requests which skip all logins, because these have no consumer.
//!
//! A rate limit that counts such requests by client IP is no finding: it refuses only those who send too many.

use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::kind::identification::Identification;
use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, shown};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::stranger::{AnonymousGroups, Stranger, StrangerFate};
use tidegate_entity::syntax::condition::field::{ConditionField, EntityMember};
use tidegate_entity::syntax::condition::source::Undecided;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_plugins::bundled;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::labels::{self, Labels};
use crate::effects::review::analysis::{Analysis, ROUTES_TRIED_MAX};
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::wording::place;
use crate::effects::transition::Attachment;
use crate::effects::transition::WriteSide::After;

/// The condition that skips a plugin for the requests without a consumer.
const HAS_CONSUMER: &str = "consumer.id != null";

pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let places = conditional_logins(analysis).map(|it| it.attachment);
    examine(analysis, places.flat_map(|it| analysis.write.routes_within(it)).collect())
}

/// Examines the written routes, and those of the written logins and of the plugins that may need a consumer.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    if conditional_logins(analysis).next().is_none() {
        return Ok(());
    }
    let mut routes = analysis.written_routes();
    let states = analysis.write.edits(Kind::PLUGINS).flat_map(|edit| edit.before.iter().chain(&edit.after));
    let written = states.filter_map(|it| analysis.plugins.read(it)).filter(|it| it.audience == PluginAudience::All);
    let places = written.filter(|it| it.is_login() || may_need_consumer(it)).map(|it| it.attachment);
    for place in BTreeSet::from_iter(places) {
        routes.extend(analysis.write.routes_within(place));
    }
    examine(analysis, routes)
}

fn conditional_logins<'a>(analysis: &'a Analysis<'_>) -> impl Iterator<Item = &'a Rc<AttachedPlugin>> {
    analysis.plugins.conditional().iter().filter(|it| it.is_login())
}

/// Names each plugin once.
fn examine(analysis: &Analysis<'_>, routes: BTreeSet<Attachment>) -> Result<(), Harm> {
    let mut named = BTreeSet::new();
    let mut searches = 0;
    for route in routes {
        let selected = analysis.plugins.selected(After, route, PluginAudience::All)?;
        let logins = Vec::from_iter(selected.iter().map(Rc::as_ref).filter(|it| it.is_login()));
        let labels = labels::at(analysis.write, After, route).without_login();
        if logins.is_empty() || logins.iter().any(|it| it.runs(&labels) == Ok(true)) {
            continue;
        }

        for plugin in selected.iter().map(Rc::as_ref).filter(|it| may_need_consumer(it)) {
            if named.contains(&plugin.entity.id()) || plugin.runs(&labels) == Ok(false) {
                continue;
            }
            searches += 1;
            if searches > ROUTES_TRIED_MAX {
                return Ok(());
            }
            let harm_to = |request: &ExampleRequest| harm(analysis, plugin, request.meets(plugin, &labels));
            let is_harmed = |request: &ExampleRequest| {
                logins.iter().all(|it| request.meets(it, &labels) == Ok(false)) && harm_to(request).is_some()
            };
            let plugins = [&logins[..], &[plugin]].concat();
            let Some(request) = analysis.find_request((After, route), route, &plugins, &is_harmed)? else { continue };

            named.insert(plugin.entity.id());
            let is_foreign = plugins.iter().any(|it| it.is_foreign)
                || route.route.is_some_and(|id| analysis.write.is_foreign(Kind::ROUTES, id));
            let example = if is_foreign { String::new() } else { format!(" (example: {request})") };
            analysis.remark(format!(
                "requests that {} skips{example} have no consumer, so {}: {}",
                shown(&logins[0].name),
                harm_to(&request).unwrap_or_default(),
                fix(plugin, &logins)
            ))?;
        }
    }
    Ok(())
}

fn may_need_consumer(plugin: &AttachedPlugin) -> bool {
    !plugin.is_login()
        && (plugin.tests(ConditionField::is_of_login) || is_plan(plugin) || admits_only_consumers(plugin))
}

fn is_plan(plugin: &AttachedPlugin) -> bool {
    plugin.is_quota() && plugin.facts.loophole(plugin.config()).is_none()
}

/// Whether an instance refuses a request without a consumer, but not that of a consumer in the groups that it allows.
fn admits_only_consumers(plugin: &AttachedPlugin) -> bool {
    if plugin.facts.protection_kind() != Some(ProtectionKind::Restriction) {
        return false;
    }
    let all = Vec::from_iter(ConfigView::from(plugin.config()).texts("allow").into_iter().map(str::to_owned));
    let member = Stranger { consumer: Some(AnonymousGroups { of_acls: all.clone(), all }), ..Stranger::default() };
    let fate = |client: &Stranger| plugin.facts.fate_of(client, plugin.config());
    fate(&Stranger::default()) == StrangerFate::Refused && fate(&member) == StrangerFate::Passes
}

/// Returns what a plugin does to a request without a consumer, for which its condition has the value `runs`.
fn harm(analysis: &Analysis<'_>, plugin: &AttachedPlugin, runs: Result<bool, Undecided>) -> Option<String> {
    let name = || format!("{} ({})", shown(&plugin.name), place(analysis.write, plugin));
    match (runs, plugin.tests(ConditionField::is_of_login)) {
        (Err(Undecided::Failed(_)), true) => Some(format!("the condition of {} fails with status 500", name())),
        (Ok(true), _) if admits_only_consumers(plugin) => Some(format!("{} refuses them", name())),
        (Ok(true), true) if refuses_strangers(plugin) && !is_for_strangers(plugin) => {
            Some(format!("the condition of {} is true, and it refuses them", name()))
        }
        // A quota whose condition asks for requests without a consumer is meant for them.
        (Ok(true), _) if is_plan(plugin) && !is_for_strangers(plugin) => {
            Some(format!("{} counts them by client IP, and refuses them with status 429 when it is used up", name()))
        }
        _ => None,
    }
}

fn refuses_strangers(plugin: &AttachedPlugin) -> bool {
    matches!(
        plugin.facts.fate_of(&Stranger::default(), plugin.config()),
        StrangerFate::Refused | StrangerFate::NobodyPasses
    )
}

fn is_for_strangers(plugin: &AttachedPlugin) -> bool {
    let consumer = ConditionField::Consumer(EntityMember::Id);
    plugin.runs(&Labels::default().with(consumer, ConditionValue::text(""))) == Ok(false)
}

/// `HAS_CONSUMER` would also exempt the users whom a login admits without a consumer, and on a route without a login all
/// clients. So it is no advice for such logins, or for a plugin that keeps clients out.
fn fix(plugin: &AttachedPlugin, logins: &[&AttachedPlugin]) -> String {
    let id = plugin.entity.id();
    let plugins = bundled::declarations();
    let finds_consumer =
        |it: &&AttachedPlugin| plugins.identification(&it.name, it.config()) == Identification::Consumer;
    if plugin.is_foreign {
        "ask an operator".to_owned()
    } else if !plugin.facts.controls_access() && logins.iter().all(finds_consumer) {
        let condition = plugin.condition.as_ref().map_or(HAS_CONSUMER.to_owned(), |it| it.text_with(HAS_CONSUMER));
        format!("set the condition of the plugin {id} to: {condition}")
    } else if let [login] = logins
        && let (Some(condition), None) = (&login.condition, &plugin.condition)
        && plugin.attachment == login.attachment
    {
        format!("set the condition of the plugin {id} to: {}", condition.text())
    } else {
        format!("exempt the same requests in the condition of the plugin {id}")
    }
}
