//! The limits page: the fullest counters, credits, refusals over time, and whom limits in shadow mode would refuse.

mod cells;
pub(crate) mod credits;
mod diagnosis;
mod search;
pub(crate) mod usage;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures_util::FutureExt;
use futures_util::future::{OptionFuture, join3, try_join3};
use maud::{Html, html};
use tidegate_access::right::Right;
use tidegate_base::order::Order;
use tidegate_entity::Kind;

use crate::answers::counters::{FullCounter, ShadowedClient};
use crate::answers::shared::ClusterRows;
use crate::answers::timeline::TimelineReport;
use crate::answers::word::Word;
use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::limits::search::ClientSearch;
use crate::console::parts::chart::{self, ChartLayer};
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::endpoints::limits::current_mode;

/// The classes of the regions with the most requests in a bar. All further regions are one piece, with `REST`.
const SHADES: [&str; 3] = ["accent", "accent-2", "accent-3"];
const REST: &str = "neutral";

const REFUSALS: [ChartLayer; 1] = [ChartLayer { name: "with status 429", class: "warn", count: |step| step.refused }];

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let client = ClientSearch::of(visit);
    if !visit.may_read(Right::USAGE) {
        return Ok(of_team(visit, &client).await);
    }

    let timeline = visit.shared::<TimelineReport>("/cluster/traffic/timeline?window=900");
    let reads = try_join3(
        visit.shared::<ClusterRows<FullCounter>>("/cluster/limits/fullest?size=15"),
        OptionFuture::from(visit.may_read(Right::TRAFFIC).then_some(timeline)).map(Option::transpose),
        visit.shared::<ClusterRows<ShadowedClient>>("/cluster/limits/shadow?size=200"),
    );
    let of_client = OptionFuture::from((!client.0.is_empty()).then(|| usage::card(visit, &client)));
    let (reads, of_client, credits) = join3(reads, of_client, credits::card(visit, &client)).await;
    let (counters, timeline, shadow) = reads?;
    let listed = |has_operation| shadow.data.iter().filter(move |row| row.operation.is_some() == has_operation);
    let [over_limit, invalid] = [false, true].map(|has_operation| Vec::from_iter(listed(has_operation).take(15)));
    let content = html! {
        (search::form(visit))
        div #limits .stack data-live {
            @if let Some(reason) = current_mode(visit.handles()).reason {
                (parts::notice(Tone::Warn, parts::text(&format!("Rate limits use estimates for some nodes: {reason}."))))
            }
            (parts::missing_nodes(&counters.missing))
            @if let Some(card) = of_client { (card) }
            (credits)
            section #fullest .card.counters { h2 { "Fullest counters" } (fullest(visit, &counters.data)) }
            @if let Some(timeline) = &timeline {
                section #refusals .card {
                    h2 { "Refusals per second" }
                    (chart::timeline("Refused requests per second over time", timeline, &REFUSALS))
                }
            }
            section #shadow .card.counters { h2 { "Shadow limits" } (shadowed(visit, &over_limit)) }
            @if !invalid.is_empty() {
                section #invalid .card.counters { h2 { "Invalid requests that passed" } (invalid_requests(visit, &invalid)) }
            }
        }
    };
    Ok(Page::new(Section::Limits, "Limits", content).live())
}

/// Returns the page for a token with a scope. It lacks the lists that are about all clients.
async fn of_team(visit: &Visit, client: &ClientSearch) -> Page {
    let card = if client.0.is_empty() {
        parts::empty(
            "No consumer is selected",
            html! { "Search for a consumer to see its usage, or to give it a credit." },
        )
    } else {
        usage::card(visit, client).await
    };
    Page::new(Section::Limits, "Limits", html! { (search::form(visit)) div #limits .stack data-live { (card) } }).live()
}

fn fullest(visit: &Visit, counters: &[FullCounter]) -> Html {
    if counters.is_empty() {
        let next_step = html! {
            "Counters appear when requests pass a " (visit.link("/console/config/plugins", "plugin")) " such as "
            code { "rate-limiting" } "."
        };
        return parts::empty("Nothing is counted now", next_step);
    }
    let rows = html! {
        @for row in counters {
            @let allowed = row.limit.saturating_add(row.credit);
            @let unit = part(1, allowed.max(row.counted));
            @let [limit_by, identifier] = [&row.limit_by, &row.identifier].map(|text| text.as_deref().unwrap_or_default());
            tr id={ "counter-" (row.key) } {
                th scope="row" { (cells::client(visit, limit_by, identifier, row.user.as_deref())) }
                td { @if row.limit_by.is_some() { (cells::scope(visit, row.route, row.service)) } @else { (cells::unknown()) } }
                td.wide { (by_region(&row.regions, row.counted, unit)) }
                (cells::usage((row.counted, allowed), Some((&row.period, row.window_end)), row.policy.as_ref().and_then(Word::known), (row.shadow, false)))
            }
        }
    };
    parts::table(
        "Fullest counters",
        &["Client", "Applies to", "Requests by region", ">Used", ">Share", "Window ends"],
        rows,
    )
}

fn shadowed(visit: &Visit, clients: &[&ShadowedClient]) -> Html {
    let Some(most) = clients.iter().map(|row| row.requests).max() else {
        let next_step = html! {
            "Set " code { "config.shadow" } " on a limit to see whom it would refuse, before you enforce it."
        };
        return parts::empty("No shadow limit would have refused a request", next_step);
    };
    let rows = html! {
        @for row in clients {
            @let id = row.plugin.id;
            @let plugin = cells::document(visit, Kind::PLUGINS, id);
            tr {
                th scope="row" { (cells::client(visit, &row.limit_by, &row.identifier, row.user.as_deref())) }
                td { (cells::scope_of(visit, &plugin)) }
                td.wide { (by_region(&row.regions, row.requests, part(1, most))) }
                td.num { strong { (units::count(row.requests)) } span.below { "requests" } }
                td.minor {
                    @let name = plugin["instance_name"].as_str().or(plugin["name"].as_str());
                    (visit.link(&format!("/console/config/plugins/{id}"), parts::name(name.unwrap_or(&id.to_string()))))
                }
                td.minor.muted { (parts::time(row.last_at * 1000)) }
            }
        }
    };
    parts::table(
        "Shadow limits",
        &["Client", "Applies to", "Requests by region", ">Would be refused", "Plugin", "Last"],
        rows,
    )
}

/// Returns the table of what validations that only notify would have refused.
fn invalid_requests(visit: &Visit, clients: &[&ShadowedClient]) -> Html {
    let rows = html! {
        @for row in clients {
            @let operation = parts::name(row.operation.as_deref().unwrap_or_default());
            tr {
                th scope="row" {
                    @if row.identifier.is_empty() {
                        span.muted { "Without a login" }
                    } @else {
                        (cells::client(visit, &row.limit_by, &row.identifier, row.user.as_deref()))
                    }
                }
                td { (visit.link(&format!("/console/config/plugins/{}", row.plugin.id), operation)) }
                td.wide { (row.reason.as_deref().unwrap_or_default()) }
                td.num { strong { (units::count(row.requests)) } span.below { "requests" } }
                td.minor.muted { (parts::time(row.last_at * 1000)) }
            }
        }
    };
    parts::table("Invalid requests", &["Client", "Operation", "Last reason", ">Would be refused", "Last"], rows)
}

/// Returns a bar of `total` requests with a piece for each of the busiest regions, and their figures. `unit`: the part of
/// the bar that one request fills.
fn by_region(regions: &BTreeMap<String, u64>, total: u64, unit: f64) -> Html {
    let mut regions: Vec<_> = regions.iter().map(|(name, count)| (name.as_str(), *count)).collect();
    regions.order_by_key(|(_, count)| Reverse(*count));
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
