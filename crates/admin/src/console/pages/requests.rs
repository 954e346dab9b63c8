//! The pages Live requests and Last failures: the requests of all nodes as they end, and those that the nodes keep. The
//! nodes mask credentials before they report them.

use std::time::Duration;

use futures_util::StreamExt;
use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_core::traffic::requests::FeedEvent;
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::NodeEvent;

use crate::answers::traffic::FailureList;
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::request_rows::{self, COLUMNS, FAILURES_PATH, LIVE_PATH as PATH};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// An argument of the Admin API with its label and an example.
type Filter = (&'static str, &'static str, &'static str);

/// The arguments of `GET /cluster/tail`.
const FILTERS: [Filter; 8] = [
    ("route", "Route", "any"),
    ("service", "Service", "any"),
    ("consumer", "Consumer", "any"),
    ("ip", "Client IP", "any"),
    ("region", "Region", "any"),
    ("status", "Status", "404 or 5xx"),
    ("min_latency_ms", "At least (ms)", "0"),
    ("sample", "Sample (0 to 1)", "1"),
];

/// The arguments of `GET /cluster/failures`.
const FAILURE_FILTERS: [Filter; 8] = [
    FILTERS[0],
    FILTERS[1],
    FILTERS[2],
    FILTERS[3],
    FILTERS[4],
    FILTERS[5],
    FILTERS[6],
    ("request_id", "Request id", "any"),
];

/// Maximum number of requests on the page.
const ROWS_MAX: usize = 100;

/// Time for which `?record` collects requests, for browsers without scripts.
const RECORDING: Duration = Duration::from_secs(3);

/// `/console/requests`
pub(crate) async fn page(visit: &Visit) -> Outcome {
    let is_recording = visit.argument("record").is_some();
    let (refusal, mut recorded) = match visit.events(&filtered(visit, "/cluster/tail", None)).await {
        Err(refusal) => (Some(refusal), Vec::new()),
        Ok(events) if is_recording => {
            (None, events.take(ROWS_MAX).take_until(tokio::time::sleep(RECORDING)).collect::<Vec<_>>().await)
        }
        Ok(_) => (None, Vec::new()),
    };
    recorded.reverse();
    let feed = (!is_recording).then(|| filtered(visit, &format!("{PATH}/events"), None));
    let message = refusal.as_ref().map(|refusal| refusal.message());
    let content = html! {
        (filter_form(visit, PATH, &FILTERS, refusal.as_ref()))
        @if let Some(message) = message {
            (parts::notice(Tone::Bad, parts::text(message)))
        } @else {
            noscript {
                p { a href=(filtered(visit, PATH, Some(("record", "1")))) { "Record the requests of the next 3 s" } }
            }
            div.card.requests {
                div.scroll tabindex="0" role="group" aria-label="Requests, newest first" {
                    table {
                        thead {
                            tr {
                                @for name in COLUMNS {
                                    th.num[name.starts_with('>')] scope="col" { (name.trim_start_matches('>')) }
                                }
                            }
                        }
                        tbody id="requests" data-feed=[feed] data-feed-max=(ROWS_MAX) {
                            @for event in recorded.iter() { (row(visit, event)) }
                        }
                    }
                }
                @if recorded.is_empty() {
                    div data-feed-empty {
                        (parts::empty("No requests yet", html! {
                            "Send one to any node, remove a filter, or see the "
                            a href=(filtered(visit, FAILURES_PATH, None)) { "last failures" } "."
                        }))
                    }
                }
            }
        }
    };
    let page = Page::new(Section::Requests, "Live requests", content).actions(tabs(visit, PATH));
    let page = page.lead(
        "Requests of all nodes as they end. Credentials in queries are masked; headers and bodies are not shown.",
    );
    Ok(match refusal {
        Some(refusal) => page.status(refusal.status),
        None => page,
    })
}

/// `/console/requests/events`
pub(crate) async fn events(visit: &Visit) -> Outcome {
    let events = visit.events(&filtered(visit, "/cluster/tail", None)).await?;
    let visit = visit.clone();
    Ok(Page::feed(events.map(move |event| row(&visit, &event)).boxed()))
}

/// `/console/requests/failures`
pub(crate) async fn failures(visit: &Visit) -> Outcome {
    let arguments = FAILURE_FILTERS.map(|(name, ..)| (name, visit.argument(name)));
    let answer = visit.get::<FailureList>(&link("/cluster/failures", &arguments)).await;
    let content = html! {
        (filter_form(visit, FAILURES_PATH, &FAILURE_FILTERS, answer.as_ref().err()))
        @match &answer {
            Ok(list) => { (parts::missing_nodes(&list.missing)) div.card.requests { (failure_table(visit, list)) } }
            Err(refusal) => { (parts::notice(Tone::Bad, parts::text(refusal.message()))) }
        }
    };
    let page = Page::new(Section::Requests, "Last failures", content)
        .actions(tabs(visit, FAILURES_PATH))
        .lead("Each node keeps the last 20 errors and 20 refusals of each route in memory. These are the newest 100.");
    Ok(match answer {
        Ok(_) => page,
        Err(refusal) => page.status(refusal.status),
    })
}

pub(super) fn failure_table(visit: &Visit, list: &FailureList) -> Html {
    if list.data.is_empty() {
        return parts::empty("No failures", html! { "The running nodes have kept no such request." });
    }
    let rows = html! {
        @for it in &list.data {
            (request_rows::row(visit, &it.event.item, it.event.rollout.as_deref(), it.event.user.as_deref(), &it.node, &it.region, FAILURES_PATH))
        }
    };
    parts::table("Failures, newest first", &COLUMNS, rows)
}

/// Returns the links between the two pages, which keep the filters. `current`: the path of this one.
fn tabs(visit: &Visit, current: &str) -> Html {
    let tab = |(text, path): (&'static str, &str)| (text, filtered(visit, path, None), path == current);
    parts::tabs("Requests", &[("Live", PATH), ("Last failures", FAILURES_PATH)].map(tab))
}

/// `refusal` is the error of the Admin API, if the filters have caused one.
fn filter_form(visit: &Visit, path: &str, filters: &[Filter], refusal: Option<&ApiAnswer>) -> Html {
    html! {
        form.toolbar.filters action=(path) {
            @for (name, label, example) in filters {
                @let is_invalid = refusal.and_then(ApiAnswer::invalid_argument) == Some(*name);
                div.field {
                    label for=(name) { (label) }
                    input type="text" id=(name) name=(name) value=[visit.argument(name)] placeholder=(example)
                        aria-invalid=[is_invalid.then_some("true")] autocapitalize="off" spellcheck="false";
                }
            }
            button.primary { "Filter" }
            @if filters.iter().any(|(name, ..)| visit.argument(name).is_some()) {
                a.button.quiet href=(path) { "Clear" }
            }
        }
    }
}

/// Returns `path` with the filters of the visit, and one more argument.
fn filtered(visit: &Visit, path: &str, added: Option<(&str, &str)>) -> String {
    let filters = FILTERS.iter().map(|(name, ..)| (*name, visit.argument(name)));
    link(path, &filters.chain(added.map(|(name, value)| (name, Some(value)))).collect::<Vec<_>>())
}

fn row(visit: &Visit, event: &serde_json::Result<NodeEvent<WithRollout<FeedEvent>>>) -> Html {
    let note = match event {
        Ok(NodeEvent { node, region, event: WithRollout { item: FeedEvent::Request(request), rollout, user } }) => {
            return request_rows::row(visit, request, rollout.as_deref(), user.as_deref(), node, region, PATH);
        }
        Ok(NodeEvent { node, event: WithRollout { item: FeedEvent::LeftOut { left_out }, .. }, .. }) => html! {
            (parts::name(node)) " left out " (units::counted(*left_out, "request")) ". Set a filter to see fewer."
        },
        Err(error) => {
            html! { "A node has sent an event that this version cannot read: " (parts::text(&error.to_string())) }
        }
    };
    html! { tr { td.muted colspan=(COLUMNS.len()) { (note) } } }
}
