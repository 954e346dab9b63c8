//! The cells that the tables of the limits page share.

use maud::{Html, html};
use serde_json::Value;
use tidegate_admin_http::query::link;
use tidegate_base::clock::unix_s;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::answers::counters::with_subject;
use crate::answers::shared::EntityId;
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::customer_name;
use crate::entities::address::EntityAddress;

pub(super) const PATH: &str = "/console/limits";
/// The part of a limit from which a counter is pointed out.
const NEARLY_FULL: f64 = 0.8;

/// Returns whose requests a row counts, as a link to that client's usage if there is such a page.
pub(super) fn client(visit: &Visit, limit_by: &str, identifier: &str, user: Option<&str>) -> Html {
    let name = parts::name(&with_subject(identifier, user));
    html! {
        @match limit_by {
            "" => { span.muted { "Unnamed counter" } }
            "consumer" | "credential" | "ip" | "path" | "route" | "service" => {
                // The name of a counter of units ends with the unit.
                @let key = identifier.strip_suffix(')').and_then(|name| name.rsplit_once(" (")).filter(|_| !exists(visit, Kind::CONSUMERS, identifier));
                a href=(link(PATH, &[(limit_by, Some(key.map_or(identifier, |(key, _)| key)))])) { (name) }
            }
            _ => { (name) }
        }
        span.below { (if user.is_some() { "user" } else { limit_by }) @if limit_by == "header" { ": search for its value" } }
    }
}

/// Whether an entity has this id or name.
pub(super) fn exists(visit: &Visit, kind: Kind, key: &str) -> bool {
    if kind == Kind::CONSUMERS {
        let found = visit.handles().ledger.read(|catalog| customer_name::find(&Draft::new(catalog, unix_s()), key));
        return !matches!(found, Ok(None));
    }
    let Ok(address) = EntityAddress::parse(kind, key) else { return false };
    visit.handles().ledger.read(|catalog| address.find(kind, &Draft::new(catalog, unix_s())).is_some())
}

/// Returns the route or service to which a limit applies.
pub(super) fn scope(visit: &Visit, route: Option<EntityId>, service: Option<EntityId>) -> Html {
    let (kind, noun, id) = match (route, service) {
        (Some(route), _) => (Kind::ROUTES, "route", route.id),
        (None, Some(service)) => (Kind::SERVICES, "service", service.id),
        (None, None) => return html! { span.nowrap { "All routes" } },
    };
    let name = parts::name(document(visit, kind, id)["name"].as_str().unwrap_or(&id.to_string()));
    html! { (visit.link(&format!("/console/config/{kind}/{id}"), name)) span.below { (noun) } }
}

/// As `scope`, for the `document` of a plugin entity.
pub(super) fn scope_of(visit: &Visit, plugin: &Value) -> Html {
    if plugin.is_null() {
        unknown()
    } else {
        scope(visit, EntityId::of(&plugin["route"]), EntityId::of(&plugin["service"]))
    }
}

pub(super) fn unknown() -> Html {
    html! { span.muted { "Unknown" } }
}

/// Returns the fields of an entity; null if it was deleted.
pub(super) fn document(visit: &Visit, kind: Kind, id: Uuid) -> Value {
    let entity = visit.handles().ledger.read(|catalog| catalog.get(kind, id).cloned());
    entity.map_or(Value::Null, |entity| entity.doc().into())
}

/// Returns the cells with the used part of a counter's limit, and with the end of its window. `limit` includes the
/// credits. `window` is the period and its end in Unix seconds; `None` for requests in progress.
pub(super) fn usage(
    (used, limit): (u64, u64),
    window: Option<(&str, u64)>,
    policy: Option<Consistency>,
    (is_shadow, is_soft): (bool, bool),
) -> Html {
    html! {
        td.num {
            strong { (units::count(used)) } " of " (units::count(limit))
            span.below {
                @match window { Some((period, _)) => { "per " (period) } None => { "in progress" } }
                @match policy { Some(Consistency::Strict) => { ", strict" } Some(Consistency::Local) => { ", per node" } _ => {} }
                @if is_soft { ", soft" }
                @if is_shadow { ", shadow" }
            }
        }
        td.minor.num {
            @match part(used, limit) {
                _ if is_shadow => { (parts::badge(Tone::Neutral, "Not enforced")) }
                _ if is_soft && used > limit => { (parts::badge(Tone::Warn, "Overage")) }
                _ if used >= limit && !is_soft => { (parts::badge(Tone::Bad, "Full")) }
                share @ NEARLY_FULL.. => { (parts::badge(Tone::Warn, &units::percent(share))) }
                share => { (units::percent(share)) }
            }
        }
        td.minor.muted { @if let Some((_, end_s)) = window { (parts::time(end_s * 1000)) } }
    }
}
