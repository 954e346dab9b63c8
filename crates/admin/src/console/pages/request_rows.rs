//! The table of single requests with their causes, which several pages show.

use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_core::traffic::cause::{RequestCause, Responder};
use tidegate_core::traffic::requests::{ReportedRequest, ShownRequest};

use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

pub(super) const LIVE_PATH: &str = "/console/requests";
pub(super) const FAILURES_PATH: &str = "/console/requests/failures";
/// The argument of the page Explain with the name or id of the route that has served a recorded request.
pub(super) const SERVED_BY: &str = "served_by";

pub(super) const COLUMNS: [&str; 8] =
    ["Time", "Status", "Request", "Answered by", ">Duration", "Route", "Client", "Region"];

/// Returns the row of a request. `list`: the page to which its route, client and region link as filters.
pub(super) fn row(
    visit: &Visit,
    ReportedRequest { request, cause }: &ReportedRequest,
    rollout: Option<&str>,
    user: Option<&str>,
    node: &str,
    region: &str,
    list: &str,
) -> Html {
    let reason = cause.as_ref().and_then(|cause| cause.reason.as_deref());
    let is_incomplete =
        reason.is_some() && cause.as_ref().is_some_and(|it| it.answered_by == Responder::Service || it.is_incomplete());
    let tone = match request.status {
        500.. => Tone::Bad,
        400.. => Tone::Warn,
        _ if is_incomplete => Tone::Warn,
        _ => Tone::Good,
    };
    let filter = |name: &str, value: Option<&str>| {
        html! {
            @if let Some(text) = value { a href=(link(list, &[(name, value)])) { (parts::name(text)) } }
            @else { span.muted { "none" } }
        }
    };
    let client = request.client_ip.to_string();
    let target = request.upstream.filter(|_| cause.is_none()).map(|address| address.to_string());
    let facts = [
        ("Host", Some(request.host.as_str())),
        ("Service", request.service.as_deref()),
        ("Target", target.as_deref()),
        ("Node", Some(node)),
        ("Request id", Some(request.request_id.as_str())),
    ];
    html! {
        tr {
            td.nowrap.muted { (parts::time(request.time_ms)) }
            td { (parts::badge(tone, &request.status.to_string())) }
            td {
                details {
                    summary {
                        span.mono { strong { (parts::name(&request.method)) } " " (parts::name(&request.uri)) }
                        @if let Some(rollout) = rollout { " " span.tag { (parts::name(&format!("rollout {rollout}"))) } }
                        @if let Some(reason) = reason { span.reason { (parts::text(reason)) } }
                    }
                    dl.facts {
                        @if let Some(cause) = cause { (tries(cause)) }
                        @for (name, value) in facts {
                            @if let Some(value) = value { dt { (name) } dd { (parts::text(value)) } }
                        }
                    }
                    div.row {
                        @if let Some(href) = explain_link(request, cause.as_ref()) {
                            a href=(href) { "Explain this request" }
                        }
                        @let block = link("/console/config/blocks/new", &[("ip", Some(&client))]);
                        @if visit.may_configure() && visit.may_open(&block) { a href=(block) { "Block " (client) } }
                    }
                }
            }
            td.nowrap { @if let Some(cause) = cause { (responder(cause)) } @else { span.muted { "unknown" } } }
            td.num.nowrap { (units::millis(request.latency_ms)) }
            td { (filter("route", request.route.as_deref())) }
            td {
                @if request.consumer.is_some() { (filter("consumer", request.consumer.as_deref())) }
                @if user.is_some() { div { span.muted { "user " } (filter("consumer", user)) } }
                span.below { (filter("ip", Some(&client))) }
            }
            td { (filter("region", Some(region))) }
        }
    }
}

/// A plugin links to its history, because it may have been changed or deleted since the request.
fn responder(cause: &RequestCause) -> Html {
    html! {
        @match (cause.answered_by, cause.plugin.as_deref().zip(cause.plugin_id)) {
            (Responder::Plugin, Some((name, id))) => { a href={ "/console/history?entity=" (id) } { (parts::name(name)) } }
            (Responder::Plugin, None) => { "a plugin" }
            (Responder::Service, _) => { "service" }
            (Responder::Gateway, _) => { "gateway" }
            (Responder::Nobody, _) => { span.muted { "nobody" } }
        }
    }
}

/// Returns a fact for each try. Tries in a row with the same address and outcome share one.
fn tries(cause: &RequestCause) -> Html {
    let runs = cause.tries.chunk_by(|one, other| (one.address, &one.outcome) == (other.address, &other.outcome));
    html! {
        @for run in runs {
            @if let Some(tried) = run.first() {
                dt { @if run.len() == 1 { "Try" } @else { (run.len()) " tries" } }
                dd {
                    span.mono { (tried.address) } ": " (parts::text(&tried.outcome)) " "
                    span.muted.nowrap { "in " (units::millis(run.iter().map(|tried| tried.duration_ms).sum())) }
                }
            }
        }
    }
}

/// Returns the link to the page Explain for this request; `None` for a TCP, TLS or UDP stream.
fn explain_link(request: &ShownRequest, cause: Option<&RequestCause>) -> Option<String> {
    let url = match cause {
        Some(RequestCause { scheme, port, .. }) => format!("{scheme}://{}:{port}{}", request.host, request.uri),
        None => format!("http://{}{}", request.host, request.uri),
    };
    let client = request.client_ip.to_string();
    let arguments = [
        ("method", Some(&*request.method)),
        ("url", Some(if request.host.is_empty() { &*request.uri } else { &*url })),
        ("consumer", request.consumer.as_deref()),
        ("client_ip", Some(&*client)),
        (SERVED_BY, request.route.as_deref()),
    ];
    request.uri.starts_with('/').then(|| link("/console/explain", &arguments))
}
