//! The page Live requests: the requests of all nodes as they end. The nodes mask credentials before they report them.

use std::time::Duration;

use futures_util::StreamExt;
use maud::{Markup, html};
use tidegate_core::traffic::requests::{RequestEvent, ShownRequest};
use tidegate_proto::call::messages::NodeEvent;

use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;
use crate::message::query::link;

const PATH: &str = "/console/requests";

/// The arguments of `GET /cluster/tail`, each with its label and an example.
const FILTERS: [(&str, &str, &str); 7] = [
    ("route", "Route", "any"),
    ("service", "Service", "any"),
    ("consumer", "Consumer", "any"),
    ("region", "Region", "any"),
    ("status", "Status", "404 or 5xx"),
    ("min_latency_ms", "At least (ms)", "0"),
    ("sample", "Sample (0 to 1)", "1"),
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
        form.toolbar.filters action=(PATH) {
            @for (name, label, example) in FILTERS {
                @let is_invalid = refusal.as_ref().and_then(ApiAnswer::invalid_argument) == Some(name);
                div.field {
                    label for=(name) { (label) }
                    input type="text" id=(name) name=(name) value=[visit.argument(name)] placeholder=(example)
                        aria-invalid=[is_invalid.then_some("true")] autocapitalize="off" spellcheck="false";
                }
            }
            button.primary { "Filter" }
            @if FILTERS.iter().any(|(name, ..)| visit.argument(name).is_some()) {
                a.button.quiet href=(PATH) { "Clear" }
            }
        }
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
                                @for name in ["Time", "Status", "Request", "Duration", "Route", "Consumer", "Region"] {
                                    th.num[name == "Duration"] scope="col" { (name) }
                                }
                            }
                        }
                        tbody id="requests" data-feed=[feed] data-feed-max=(ROWS_MAX) {
                            @for event in recorded.iter() { (row(event)) }
                        }
                    }
                }
                @if recorded.is_empty() {
                    div data-feed-empty {
                        (parts::empty("No requests yet", html! { "Send one to any node, or remove a filter." }))
                    }
                }
            }
        }
    };
    let page = Page::new(Section::Requests, "Live requests", content);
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
    Ok(Page::feed(events.map(|event| row(&event)).boxed()))
}

/// Returns `path` with the filters of the visit, and one more argument.
fn filtered(visit: &Visit, path: &str, added: Option<(&str, &str)>) -> String {
    let filters = FILTERS.iter().map(|(name, ..)| (*name, visit.argument(name)));
    link(path, &filters.chain(added.map(|(name, value)| (name, Some(value)))).collect::<Vec<_>>())
}

fn row(event: &serde_json::Result<NodeEvent<RequestEvent>>) -> Markup {
    let note = match event {
        Ok(NodeEvent { node, region, event: RequestEvent::Request(request) }) => {
            return request_row(request, node, region);
        }
        Ok(NodeEvent { node, event: RequestEvent::LeftOut { left_out }, .. }) => html! {
            (parts::name(node)) " left out " (units::counted(*left_out, "request")) ". Set a filter to see fewer."
        },
        Err(error) => {
            html! { "A node has sent an event that this version cannot read: " (parts::text(&error.to_string())) }
        }
    };
    html! { tr { td.muted colspan="7" { (note) } } }
}

fn request_row(request: &ShownRequest, node: &str, region: &str) -> Markup {
    let tone = match request.status {
        500.. => Tone::Bad,
        400.. => Tone::Warn,
        _ => Tone::Good,
    };
    let filter = |name: &str, value: Option<&str>| {
        html! {
            @if let Some(text) = value { a href=(link(PATH, &[(name, value)])) { (parts::name(text)) } }
            @else { span.muted { "none" } }
        }
    };
    let url = format!("http://{}{}", request.host, request.uri);
    let arguments =
        [("method", Some(&*request.method)), ("url", Some(&*url)), ("consumer", request.consumer.as_deref())];
    let (client, upstream) = (request.client_ip.to_string(), request.upstream.map(|address| address.to_string()));
    let facts = [
        ("Host", Some(request.host.as_str())),
        ("Client", Some(client.as_str())),
        ("Service", request.service.as_deref()),
        ("Target", upstream.as_deref()),
        ("Node", Some(node)),
        ("Request id", Some(request.request_id.as_str())),
    ];
    html! {
        tr {
            td.nowrap.muted { (parts::time(request.time_ms)) }
            td { (parts::badge(tone, &request.status.to_string())) }
            td {
                details {
                    summary.mono { strong { (parts::name(&request.method)) } " " (parts::name(&request.uri)) }
                    dl.facts {
                        @for (name, value) in facts {
                            @if let Some(value) = value { dt { (name) } dd { (parts::text(value)) } }
                        }
                    }
                    a href=(link("/console/explain", &arguments)) { "Explain this request" }
                }
            }
            td.num.nowrap { (units::millis(request.latency_ms)) }
            td { (filter("route", request.route.as_deref())) }
            td { (filter("consumer", request.consumer.as_deref())) }
            td { (filter("region", Some(region))) }
        }
    }
}
