//! The references and names by which an entity of a scope could use entities outside it, or be used by them.
//!
//! The reasons name no entity outside the scope.

use serde_json::Value;
use tidegate_entity::catalog::references;
use tidegate_entity::declare::EntityLookup;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugins::bundled::without_label;

use crate::area::{RouteArea, has_host, strings};
use crate::scope::{Outside, ScopeView};

/// The members of configs that name an entity by its id or its name.
const NAMED_BY_PLUGINS: [(&str, Kind); 3] = [
    ("config.anonymous", Kind::CONSUMERS),
    ("config.default_consumer", Kind::CONSUMERS),
    ("config.tls_client_auth_cert_id", Kind::CERTIFICATES),
];

/// Returns why an entity cannot be written because of what it refers to.
pub(crate) fn misuse(view: &ScopeView<'_>, entity: &Entity) -> Option<String> {
    let kind = entity.kind();
    let doc = entity.doc();
    let outside = |field| Some(Outside::Reference(field).explain(view.scope));
    if let Some((field, ..)) = references(kind, &doc).into_iter().find(|(_, kind, id)| !view.contains_id(*kind, *id)) {
        return outside(field);
    }
    let names_foreign = |path: &str, kind: Kind| {
        let Some(key) = value_at(&doc, path).as_str() else { return false };
        let by_id = key.parse().ok().and_then(|id| view.draft.get(kind, id));
        let by_name = kind.endpoint_key.and_then(|field| view.draft.by_key(kind, field, key));
        by_id.into_iter().chain(by_name).any(|named| !view.contains(&named))
    };
    let is_set = |field: &str| !value_at(&doc, field).is_null();
    let has_foreign_name = |sni: &Entity| !view.contains(sni) || view.scope.hosts.is_empty();
    let refusal = |text: &str| Some(text.to_owned());
    match kind.name {
        "routes" if RouteArea::of(&doc).is_none() => Some(Outside::Matchers.explain(view.scope)),
        "services" if names_foreign("host", Kind::UPSTREAMS) => refusal("its host is an upstream outside the scope"),
        "plugins" if !is_set("route") && !is_set("service") => {
            refusal("it would run on routes outside the scope: give it a route or a service")
        }
        "plugins" if *value_at(&doc, "name") == "mtls-auth" && view.scope.hosts.is_empty() => {
            refusal("it changes TLS handshakes, so it needs a scope with hosts")
        }
        "plugins" if *value_at(&doc, "config.global_credentials") == true => {
            refusal("its tokens would be valid for services outside the scope: turn global_credentials off")
        }
        "oauth2_tokens" if !is_set("service") => refusal("it would be valid outside the scope: give it a service"),
        "plugins" => outside(NAMED_BY_PLUGINS.into_iter().find(|(path, kind)| names_foreign(path, *kind))?.0),
        "snis" if view.scope.hosts.is_empty() => refusal("a server name needs a scope with hosts"),
        "certificates"
            if view.draft.children(Kind::SNIS, "certificate", entity.id()).iter().any(|sni| has_foreign_name(sni)) =>
        {
            refusal("it has a server name outside the hosts of the scope")
        }
        "mtls_auth_credentials" if !is_set("ca_certificate") => {
            refusal("it would apply to the certificates of all authorities: give it a ca_certificate")
        }
        _ => None,
    }
}

/// Returns how a write would change the traffic of entities outside the scope. `before` is the state that it replaces: what
/// was so already is not the writer's doing. Searches all entities of a kind.
pub(crate) fn interference(view: &ScopeView<'_>, entity: &Entity, before: Option<&Entity>) -> Option<&'static str> {
    let (doc, before) = (entity.doc(), before.map(Entity::doc));
    let is_new = |path: &str| before.as_ref().is_none_or(|before| value_at(before, path) != value_at(&doc, path));
    let new_text = |path: &str| value_at(&doc, path).as_str().filter(|_| is_new(path));
    let is_allowed_elsewhere = |group: &str| {
        any_foreign(view, Kind::PLUGINS, group, |plugin| {
            value_at(plugin, "name").as_str().is_some_and(|name| without_label(name) == "acl")
                && strings(plugin, "config.allow").any(|allowed| allowed == group)
        })
    };
    let (is_found, reason) = match entity.kind().name {
        "upstreams" => (
            is_foreign_host(view, new_text("name")?),
            "its name is the host of a service outside the scope: choose another name",
        ),
        "snis" => {
            let name = value_at(&doc, "name").as_str().filter(|name| has_host(view.scope, name))?;
            let serves = |route: &Doc| RouteArea::of(route).is_some_and(|area| area.names_host(name));
            (
                any_foreign(view, Kind::ROUTES, name.trim_matches('*'), serves),
                "routes outside the scope have this host, too, so its certificate needs a token without a scope",
            )
        }
        "acls" => (
            is_allowed_elsewhere(value_at(&doc, "group").as_str().filter(|_| is_new("group") || is_new("consumer"))?),
            "its group gives access to routes outside the scope: choose another group",
        ),
        "consumer_groups" => (
            is_allowed_elsewhere(new_text("name")?),
            "its name gives access to routes outside the scope: choose another name",
        ),
        _ => return None,
    };
    is_found.then_some(reason)
}

/// Returns why an upstream cannot be renamed or deleted, if the write has done that. `before` is its earlier state.
pub(crate) fn withdrawal(view: &ScopeView<'_>, before: &Entity) -> Option<&'static str> {
    let members = (before.kind() == Kind::UPSTREAMS).then(|| before.indexed_members())?;
    let name = value_at(&members, "name").as_str()?;
    let is_missed = view.draft.by_key(Kind::UPSTREAMS, "name", name).is_none() && is_foreign_host(view, name);
    is_missed.then_some("its name is the host of a service outside the scope: keep it, or ask an operator")
}

fn is_foreign_host(view: &ScopeView<'_>, name: &str) -> bool {
    any_foreign(view, Kind::SERVICES, name, |service| *value_at(service, "host") == name)
}

/// Whether an entity outside the scope passes `test`. Only those that can contain `text` are unpacked.
fn any_foreign(view: &ScopeView<'_>, kind: Kind, text: &str, test: impl Fn(&Doc) -> bool) -> bool {
    let is_foreign = |doc: &Doc| {
        let id = doc.get("id").and_then(Value::as_str).and_then(|id| id.parse().ok());
        id.is_none_or(|id| !view.contains_id(kind, id))
    };
    view.draft.containing(kind.name, first_word(text)).iter().any(|doc| test(doc) && is_foreign(doc))
}

fn first_word(text: &str) -> &str {
    text.split(|character: char| !character.is_ascii_alphanumeric()).find(|word| !word.is_empty()).unwrap_or("")
}
