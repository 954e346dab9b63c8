//! The limits page: the fullest counters, refusals over time, and whom limits in shadow mode would refuse.

mod cells;
pub(crate) mod usage;

use std::cmp::Reverse;

use futures_util::future::{OptionFuture, join, try_join3};
use maud::{Markup, html};
use serde_json::Value;

use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::chart::{self, ChartLayer};
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, items, number, string};
use crate::console::visit::Visit;
use crate::endpoints::limits::{LimitMode, current_mode};
use tidegate_core::entity::Kind;

/// The classes of the regions with the most requests in a bar. All further regions are one piece, with `REST`.
const SHADES: [&str; 3] = ["accent", "accent-2", "accent-3"];
const REST: &str = "neutral";

const REFUSALS: [ChartLayer; 1] =
    [ChartLayer { name: "with status 429", class: "warn", count: |step| number(&step["refused"]) }];

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let client = usage::searched(visit);
    let reads = try_join3(
        visit.shared("/cluster/limits/fullest?size=15"),
        visit.shared("/cluster/traffic/timeline?window=900"),
        visit.shared("/cluster/limits/shadow?size=15"),
    );
    let (reads, of_client) = join(reads, OptionFuture::from(client.map(|client| usage::card(visit, client)))).await;
    let (counters, timeline, shadow) = reads?;
    let content = html! {
        (usage::search_form(client))
        div #limits .stack data-live {
            @if let LimitMode::Degraded(reason) = current_mode(visit.handles()) {
                (parts::notice(Tone::Warn, parts::text(&format!("Rate limits use estimates for some nodes: {reason}."))))
            }
            (parts::missing_nodes(&counters))
            @if let Some(card) = of_client { (card) }
            section #fullest .card.counters { h2 { "Fullest counters" } (fullest(visit, items(&counters["data"]))) }
            section #refusals .card {
                h2 { "Refusals per second" }
                (chart::timeline("Refused requests per second over time", &timeline, &REFUSALS))
            }
            section #shadow .card.counters { h2 { "Shadow limits" } (shadowed(visit, items(&shadow["data"]))) }
        }
    };
    Ok(Page::new(Section::Limits, "Limits", content).live())
}

fn fullest(visit: &Visit, counters: &[Value]) -> Markup {
    if counters.is_empty() {
        let next_step = html! {
            "Counters appear when requests pass a " a href="/console/config/plugins" { "plugin" } " such as "
            code { "rate-limiting" } ". In a cluster, those with " code { "policy = local" } " appear only in the search."
        };
        return parts::empty("Nothing is counted now", next_step);
    }
    let rows = html! {
        @for row in counters {
            // After a credit, the pieces keep their proportions and add up to what is still used.
            @let unit = part(number(&row["used"]), number(&row["counted"])) / number(&row["limit"]).max(number(&row["used"])).max(1) as f64;
            tr id={ "counter-" (string(&row["key"])) } {
                th scope="row" { (cells::client(row)) }
                td { (cells::scope(visit, row)) }
                td.wide { (by_region(&row["regions"], number(&row["counted"]), unit)) }
                (cells::usage(row, row["strict"] == true))
            }
        }
    };
    parts::table(
        "Fullest counters",
        &["Client", "Applies to", "Requests by region", ">Used", ">Share", "Window ends"],
        rows,
    )
}

fn shadowed(visit: &Visit, clients: &[Value]) -> Markup {
    let Some(most) = clients.iter().map(|row| number(&row["requests"])).max() else {
        let next_step = html! {
            "Set " code { "config.shadow" } " on a limit to see whom it would refuse, before you enforce it."
        };
        return parts::empty("No shadow limit would have refused a request", next_step);
    };
    let rows = html! {
        @for row in clients {
            @let id = string(&row["plugin"]["id"]);
            @let plugin = cells::document(visit, Kind::PLUGINS, id);
            tr {
                th scope="row" { (cells::client(row)) }
                td { (cells::scope(visit, &plugin)) }
                td.wide { (by_region(&row["regions"], number(&row["requests"]), part(1, most))) }
                td.num { strong { (units::count(number(&row["requests"]))) } span.below { "requests" } }
                td.minor {
                    a href={ "/console/config/plugins/" (id) } {
                        (parts::name(plugin["instance_name"].as_str().or(plugin["name"].as_str()).unwrap_or(id)))
                    }
                }
                td.minor.muted { (parts::time(number(&row["last_at"]) * 1000)) }
            }
        }
    };
    parts::table(
        "Shadow limits",
        &["Client", "Applies to", "Requests by region", ">Would be refused", "Plugin", "Last"],
        rows,
    )
}

/// Returns a bar of `total` requests with a piece for each of the busiest regions, and their figures. `unit`: the part of
/// the bar that one request fills.
fn by_region(regions: &Value, total: u64, unit: f64) -> Markup {
    let regions = regions.as_object().into_iter().flatten();
    let mut regions: Vec<_> = regions.map(|(name, count)| (name.as_str(), number(count))).collect();
    regions.sort_by_key(|(_, count)| Reverse(*count));
    let mut pieces: Vec<_> =
        regions.into_iter().zip(SHADES).map(|((name, count), class)| (name, count, class)).collect();
    let rest = pieces.iter().fold(total, |rest, (_, count, _)| rest.saturating_sub(*count));
    pieces.extend((rest > 0).then_some(("others", rest, REST)));
    html! {
        (chart::bar(pieces.iter().map(|(_, count, class)| (*count as f64 * unit, *class))))
        span.legend.below {
            @for (name, count, class) in &pieces { span.(class) { (parts::name(name)) " " (units::count(*count)) } }
        }
    }
}
