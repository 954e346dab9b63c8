//! What the page of a route shows besides its settings: whether it is served, its last failures, and all its plugins.

use maud::{Html, html};
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::answers::explanation::{ConditionOutcome, ExplainedPlugin};
use crate::answers::traffic::FailureList;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::pages::request_rows::FAILURES_PATH;
use crate::console::pages::requests::failure_table;
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::endpoints::explain::{has_disabled_service, plugin};

/// Number of failures on the page.
const FAILURES_SHOWN: usize = 5;

/// Returns a warning if the service of a route is disabled.
pub(super) fn notice(visit: &Visit, route: Uuid) -> Html {
    let ledger = &visit.handles().ledger;
    let entity = ledger.read(|catalog| catalog.get(Kind::ROUTES, route).cloned());
    let sentence = "The service of this route is disabled. Its requests go to another route, or get status 404.";
    html! { @if entity.is_some_and(|it| has_disabled_service(&it, ledger)) { (parts::notice(Tone::Warn, sentence)) } }
}

pub(super) async fn cards(visit: &Visit, route: Uuid) -> Html {
    let failures = visit.get::<FailureList>(&format!("/cluster/failures?route={route}&size={FAILURES_SHOWN}")).await;
    html! {
        @if let Ok(list) = failures {
            section.card.requests {
                div.row.apart {
                    h2 { "Last failures" }
                    @if !list.data.is_empty() { a href={ (FAILURES_PATH) "?route=" (route) } { "Show all" } }
                }
                (parts::missing_nodes(&list.missing))
                @if list.data.is_empty() { p.muted { "The running nodes have kept none." } }
                @else { (failure_table(visit, &list)) }
            }
        }
        (plugins(visit, route).unwrap_or_default())
    }
}

/// Returns a table of plugins in the order in which they run, and the `skipped` ones.
pub(crate) fn plugin_table(
    stored: StoredEntities<'_>,
    plugins: &[ExplainedPlugin],
    skipped: &[ExplainedPlugin],
) -> Html {
    let none = if stored.0.caller.identity.scope().is_some() { "None in the scope applies." } else { "None applies." };
    html! {
        @if plugins.is_empty() { p.muted { (none) } }
        @else { (parts::table("Plugins in their order", &["In this order", "Scope", ">Priority"], rows(stored, plugins))) }
        @if !skipped.is_empty() { (parts::table("Skipped plugins", &["Skipped", "Scope", ">Priority"], rows(stored, skipped))) }
    }
}

fn rows(stored: StoredEntities<'_>, plugins: &[ExplainedPlugin]) -> Html {
    html! {
        @for plugin in plugins {
            tr {
                td { (stored.link(Kind::PLUGINS, plugin.id)) }
                td {
                    (plugin.scope)
                    @for replaced in plugin.replaces.iter().filter(|it| stored.entity(Kind::PLUGINS, it.id).is_some()) {
                        ", replaces " (stored.link(Kind::PLUGINS, replaced.id)) " (" (replaced.scope) ")"
                    }
                }
                td.num { (plugin.priority) }
            }
            @if let Some(condition) = &plugin.condition {
                // The page of a route is about no single request.
                @let has_value = condition.value != ConditionOutcome::Unknown || condition.reason.is_some();
                tr.continued { td colspan="3" {
                    "Only if " (parts::condition(&condition.text))
                    @if has_value { div { "Value: " strong { (parts::text(&condition.phrase())) } } }
                } }
            }
        }
    }
}

/// Returns the plugins that run for a route; `None` if it is not served.
fn plugins(visit: &Visit, route: Uuid) -> Option<Html> {
    let handles = visit.handles();
    let snapshot = handles.live.load()?;
    let plan = snapshot.plans().find(|plan| plan.route_id == route)?;
    let chain = &plan.chain;
    let is_seen =
        |id| visit.caller.identity.scope().is_none() || StoredEntities(visit).entity(Kind::PLUGINS, id).is_some();
    let seen =
        chain.in_scope(None, &snapshot.directory.groups).into_iter().filter(|(instance, _)| is_seen(instance.id));
    let mut plugins =
        Vec::from_iter(seen.map(|(it, on_route)| plugin(it, on_route, &handles.ledger, Some(route), None)));
    // A plugin runs for all streams, whatever its condition says.
    if plan.protocols.is_empty() {
        for plugin in &mut plugins {
            plugin.condition = None;
        }
    }
    let skipped = Vec::from_iter(plugins.extract_if(.., |plugin| plugin.outcome() == ConditionOutcome::False));
    let content = html! {
        (plugin_table(StoredEntities(visit), &plugins, &skipped))
        @if visit.caller.identity.scope().is_some() {
            p.hint { "Plugins outside the scope of your token may run, too." }
        } @else if chain.depends_on_consumer() {
            p.hint { "Some consumers or groups have other plugins here. " a href="/console/explain" { "Explain" } " shows them." }
        }
    };
    Some(parts::card("Plugins that run, with those of the service and global ones", content))
}
