//! The cells that the tables of the limits page share.

use maud::{Markup, html};
use serde_json::Value;

use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, number, string};
use crate::console::visit::Visit;
use crate::message::query::link;
use tidegate_core::entity::Kind;

pub(super) const PATH: &str = "/console/limits";
/// The part of a limit from which a counter is pointed out.
const NEARLY_FULL: f64 = 0.8;

/// Returns whose requests a row counts, as a link to that client's usage if there is such a page.
pub(super) fn client(row: &Value) -> Markup {
    let (limit_by, identifier) = (string(&row["limit_by"]), string(&row["identifier"]));
    html! {
        @match limit_by {
            "" => { span.muted { "Unnamed counter" } }
            "consumer" | "ip" => { a href=(link(PATH, &[(limit_by, Some(identifier))])) { (parts::name(identifier)) } }
            _ => { (parts::name(identifier)) }
        }
        span.below { (limit_by) }
    }
}

/// Returns the route or service to which a row with the members `route` and `service` applies.
pub(super) fn scope(visit: &Visit, row: &Value) -> Markup {
    let linked = [(Kind::ROUTES, "route"), (Kind::SERVICES, "service")].into_iter().find_map(|(kind, noun)| {
        let id = row[noun]["id"].as_str()?;
        let name = document(visit, kind, id)["name"].as_str().unwrap_or(id).to_owned();
        Some(
            html! { a href={ "/console/config/" (kind.name) "/" (id) } { (parts::name(&name)) } span.below { (noun) } },
        )
    });
    linked.unwrap_or_else(|| html! { span.nowrap { "All routes" } })
}

/// Returns the fields of an entity; null if it was deleted.
pub(super) fn document(visit: &Visit, kind: Kind, id: &str) -> Value {
    let entity = id.parse().ok().and_then(|id| visit.handles().ledger.read(|catalog| catalog.get(kind, id).cloned()));
    entity.map_or(Value::Null, |entity| entity.doc().into())
}

/// Returns the cells with the used part of a counter's limit, and with the end of its window.
pub(super) fn usage(row: &Value, is_strict: bool) -> Markup {
    let (used, limit) = (number(&row["used"]), number(&row["limit"]));
    html! {
        td.num {
            strong { (units::count(used)) } " of " (units::count(limit))
            span.below {
                @match row["period"].as_str() { Some(period) => { "per " (period) } None => { "in progress" } }
                @if is_strict { ", strict" }
            }
        }
        td.minor.num {
            @match part(used, limit) {
                _ if used >= limit => { (parts::badge(Tone::Bad, "Full")) }
                share @ NEARLY_FULL.. => { (parts::badge(Tone::Warn, &units::percent(share))) }
                share => { (units::percent(share)) }
            }
        }
        td.minor.muted { @if let Some(end_s) = row["window_end"].as_u64() { (parts::time(end_s * 1000)) } }
    }
}
