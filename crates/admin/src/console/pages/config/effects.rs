//! States what a write does to requests, where a comparison of values does not show that.

use std::collections::HashMap;
use std::sync::Arc;

use maud::{Html, html};
use serde_json::Value;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::PluginFacts;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::validate::foreign_id;
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::parts::{self, Tone, units};

/// Number of routes that a sentence names.
const NAMED_MAX: usize = 5;

const UNROUTED: &str = "go to another route that matches them, or get status 404.";

/// The route and the service to which a plugin is limited.
type RouteScope = (Option<Uuid>, Option<Uuid>);

/// Returns the warnings about a write. `before` is null for a new entity, and `after` for a deleted one.
pub(super) fn of_write(stored: StoredEntities<'_>, view: &KindView, before: &Value, after: &Value) -> Html {
    let is_ended = is_active(before) && !is_active(after);
    let sentences = match view.kind {
        kind if kind == Kind::PLUGINS => {
            let sentences = [
                scope_change(stored, view, before, after),
                first_login(stored, before, after),
                condition_change(before, after),
            ];
            sentences.into_iter().flatten().collect()
        }
        kind if kind == Kind::BLOCKS && is_ended => {
            vec![html! { "This lifts the block. The client is then admitted again, unless it has another block." }]
        }
        kind if kind == Kind::BLOCKS => vec![html! { "All nodes then refuse this client with status 403." }],
        _ if !is_ended => Vec::new(),
        kind if kind == Kind::ROUTES => vec![html! { "The requests of this route then " (UNROUTED) }],
        kind if kind == Kind::SERVICES && !after.is_null() => {
            vec![html! { "The requests to this service then " (UNROUTED) }]
        }
        kind if kind == Kind::UPSTREAMS => {
            vec![
                html! { "A service that has this name as its host then looks it up in DNS, and uses none of the targets." },
            ]
        }
        kind if kind == Kind::CONSUMERS => {
            vec![html! { "Clients can then no longer use any credential of this consumer." }]
        }
        _ if view.is_credential() => vec![html! { "Clients can then no longer use this credential." }],
        _ => Vec::new(),
    };
    html! { @for sentence in sentences { (parts::notice(Tone::Warn, sentence)) } }
}

fn is_active(doc: &Value) -> bool {
    !doc.is_null() && doc["enabled"] != false
}

/// Says where a plugin applies afterwards, unless that stays or the form has just named it.
fn scope_change(stored: StoredEntities<'_>, view: &KindView, before: &Value, after: &Value) -> Option<Html> {
    let scope = |doc: &Value| {
        let parents = view.references().filter_map(|(field, parent)| Some((parent.kind, foreign_id(&doc[field])?)));
        is_active(doc).then(|| parents.collect::<Vec<_>>())
    };
    let spoken = |scope: &[(Kind, Uuid)]| spoken_scope(stored, scope);
    match (scope(before), scope(after)) {
        (Some(old), Some(new)) if old != new => {
            Some(html! { "The plugin then applies to " (spoken(&new)) ", instead of " (spoken(&old)) "." })
        }
        (Some(old), None) => Some(html! { "The plugin then stops applying to " (spoken(&old)) "." }),
        (None, Some(new)) if new.is_empty() => Some(html! { "The plugin then applies to " (spoken(&new)) "." }),
        _ => None,
    }
}

/// Names the requests of a plugin that is limited to these entities.
pub(super) fn spoken_scope(stored: StoredEntities<'_>, scope: &[(Kind, Uuid)]) -> Html {
    html! {
        @if scope.is_empty() { strong { "all requests" } }
        @for (at, (kind, id)) in scope.iter().enumerate() {
            @if at > 0 { " with " }
            "the " (KindView::of(*kind).map_or(kind.name, |view| view.singular)) " " (stored.link(*kind, *id))
        }
    }
}

/// Says which requests a changed condition exempts.
fn condition_change(before: &Value, after: &Value) -> Option<Html> {
    if !is_active(after) || (is_active(before) && before[CONDITION] == after[CONDITION]) {
        return None;
    }
    let Some(condition) = condition_of(after) else {
        return condition_of(before).map(|_| html! { "The plugin then also runs for the requests that were exempt." });
    };
    let exempt = condition.exception(&KnownFields::default());
    if exempt.is_all() {
        return Some(html! { "The plugin is then skipped for " strong { "all requests" } "." });
    }
    (!exempt.is_none()).then(|| html! { "The plugin is then skipped if " (parts::condition(&exempt.to_string())) "." })
}

fn condition_of(plugin: &Value) -> Option<Arc<PluginCondition>> {
    PluginCondition::parse(plugin[CONDITION].as_str()?).ok()
}

/// Names the routes that get their first authentication plugin. The Admin API warns of those that lose a protection.
fn first_login(stored: StoredEntities<'_>, before: &Value, after: &Value) -> Option<Html> {
    let new = guarded_scope(after)?;
    // A token with a scope does not see all plugins that guard a route.
    if guarded_scope(before) == Some(new) || stored.0.caller.identity.scope().is_some() {
        return None;
    }
    let plugins = stored.all(Kind::PLUGINS);
    let logins = plugins.iter().filter(|plugin| authenticates(&plugin.indexed_members().into()));
    let mut guarded = HashMap::<RouteScope, Vec<_>>::new();
    for login in logins.map(|plugin| Value::from(plugin.doc())) {
        if let Some(scope) = guarded_scope(&login) {
            guarded.entry(scope).or_default().push(condition_of(&login));
        }
    }

    let condition = condition_of(after);
    let mut routes = stored.all(Kind::ROUTES);
    routes.retain(|route| {
        let id = Some(route.id());
        let service = route.reference("service");
        let scopes = [(None, None), (None, service), (id, None), (id, service)];
        let skips = |condition: &PluginCondition| {
            let service = service.and_then(|id| stored.entity(Kind::SERVICES, id));
            condition.exception(&KnownFields::of_route(route, service.as_deref())).is_all()
        };
        let runs = |condition: &Option<Arc<PluginCondition>>| !condition.as_deref().is_some_and(skips);
        scopes.contains(&new) && runs(&condition) && !scopes.iter().filter_map(|it| guarded.get(it)).flatten().any(runs)
    });
    (!routes.is_empty()).then(|| {
        html! {
            strong { (units::counted(routes.len() as u64, "route")) " will refuse requests without a credential: " }
            @for (at, route) in routes.iter().take(NAMED_MAX).enumerate() {
                @if at > 0 { ", " }
                (stored.link(Kind::ROUTES, route.id()))
            }
            @if routes.len() > NAMED_MAX { " and " (units::count((routes.len() - NAMED_MAX) as u64)) " more" }
            "."
        }
    })
}

fn facts_of(plugin: &Value) -> &'static PluginFacts {
    installed::facts(plugin["name"].as_str().unwrap_or_default())
}

fn authenticates(plugin: &Value) -> bool {
    facts_of(plugin).protection_kind() == Some(ProtectionKind::Authentication)
}

/// Returns the scope in which a plugin refuses requests without a credential.
fn guarded_scope(plugin: &Value) -> Option<RouteScope> {
    let is_guard = is_active(plugin) && authenticates(plugin) && facts_of(plugin).loophole(&plugin["config"]).is_none();
    is_guard.then(|| (foreign_id(&plugin["route"]), foreign_id(&plugin["service"])))
}
