//! `tidegate tail`: prints the requests of all nodes as they end, or the last failures, each with its cause.

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use tidegate_admin::answers::cluster::ClusterReport;
use tidegate_admin::answers::shared::ClusterRows;
use tidegate_admin::answers::word::Vocabulary;
use tidegate_core::traffic::cause::RequestCause;
use tidegate_core::traffic::requests::{FeedEvent, ReportedRequest, ShownRequest};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::NodeEvent;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::TailOptions;
use crate::cli::client::NodeClient;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{self, cell, print_error, printable, shortened, try_print, without_controls, wrapped};

/// Number of characters to which a URL is cut at most, so that a line fits the terminal.
const URL_CHARS_MIN: usize = 20;
/// What precedes the lines with the cause of a request.
const INDENT: &str = "    ";

/// Prints requests until the node stops, the reader closes the pipe, or the user interrupts the program.
pub(crate) async fn run(global: &GlobalOptions, options: &TailOptions) -> Result<(), String> {
    let node = SelectedNode::new(global, &options.remote)?;
    let filters = [
        ("route", &options.route),
        ("service", &options.service),
        ("consumer", &options.consumer),
        ("ip", &options.ip),
        ("status", &options.status),
        ("min_latency_ms", &options.min_latency_ms),
        ("region", &options.region),
        ("sample", &options.sample),
        ("request_id", &options.request_id),
    ];
    let filters: Vec<_> = filters.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))).collect();
    for (name, value) in &filters {
        // Not an error, because the entity or the region may be added later.
        if is_unknown(node.admin()?, name, value).await? {
            let of_users = if *name == "consumer" { ", except those of a user with this subject" } else { "" };
            print_error(&format!(
                "Warning: there is no {name} '{value}', so no request matches until it exists{of_users}\n"
            ));
        }
    }
    let lists_failures = options.failures || options.request_id.is_some();
    let print = |event: &Value| {
        let text =
            if options.json { event.to_string() } else { format_event(event, terminal::width(), lists_failures) };
        try_print(&(text + "\n")).is_ok()
    };
    if lists_failures {
        let list = node.admin()?.get("/cluster/failures", &filters).await?.warned().read()?;
        return print_failures(&list, options.request_id.as_deref(), print);
    }
    let show = |line: &str| {
        let event = line.strip_prefix("data: ").and_then(|event| serde_json::from_str(event).ok());
        event.is_none_or(|event| print(&event))
    };
    node.admin()?.follow("/cluster/tail", &filters, show).await
}

/// Prints the response of `GET /cluster/failures`, the newest last. `print` returns whether anybody reads on.
fn print_failures(
    list: &ClusterRows<Value>,
    request_id: Option<&str>,
    print: impl Fn(&Value) -> bool,
) -> Result<(), String> {
    for node in &list.missing {
        print_error(&format!("Warning: the node {} did not answer, so its failures are missing\n", printable(node)));
    }
    match (&list.data[..], request_id) {
        ([], Some(id)) => {
            return Err(format!(
                "no node keeps a failure of the request '{id}': it has not failed, or newer ones have replaced it; \
                 see those with --failures"
            ));
        }
        ([], None) => print_error("The running nodes have kept no such failure.\n"),
        (failures, _) => _ = failures.iter().rev().all(print),
    }
    Ok(())
}

/// Whether a filter names an entity or a region that does not exist.
async fn is_unknown(admin: &NodeClient, filter: &str, value: &str) -> Result<bool, String> {
    Ok(match filter {
        // A token with a scope sees neither the nodes nor all consumers that call its routes.
        "consumer" | "region" if admin.get("/cluster", &[]).await?.status == StatusCode::FORBIDDEN => false,
        // Unlike a path, this takes each name that the filter takes.
        "consumer" => admin.get("/usage", &[("consumer", value)]).await?.status == StatusCode::NOT_FOUND,
        "route" | "service" => {
            let path = format!("/{filter}s/{}", utf8_percent_encode(value, NON_ALPHANUMERIC));
            admin.get(&path, &[]).await?.status == StatusCode::NOT_FOUND
        }
        "region" => {
            let cluster: ClusterReport = admin.get("/cluster", &[]).await?.read()?;
            !cluster.nodes.iter().any(|node| node.region == value)
        }
        _ => false,
    })
}

/// Returns a request, or the number of requests that were left out. `with_date`: whether it may be of another day.
fn format_event(event: &Value, width: Option<usize>, with_date: bool) -> String {
    match NodeEvent::<WithRollout<FeedEvent>>::deserialize(event) {
        Ok(NodeEvent { event: WithRollout { item: FeedEvent::Request(reported), rollout, user }, region, .. }) => {
            let mut details = reported.cause.as_ref().map(cause_details).unwrap_or_default();
            details.extend(rollout.map(|name| format!("with the changes of the rollout {}", printable(&name))));
            with_details(request_line(&reported, user.as_deref(), &region, width, with_date), &details, width)
        }
        Ok(NodeEvent { event: WithRollout { item: FeedEvent::LeftOut { left_out }, .. }, node, .. }) => {
            format!("… {left_out} requests of {} were left out", printable(&node))
        }
        // A newer node may have other events.
        Err(_) => without_controls(&event.to_string()),
    }
}

/// On a terminal of `width`, the details have lines of their own; elsewhere each request has one line, for `grep`.
fn with_details(line: String, details: &[String], width: Option<usize>) -> String {
    let Some(width) = width else { return details.iter().fold(line, |line, detail| format!("{line} | {detail}")) };
    let details = wrapped(&details.join("\n"), Some(width.saturating_sub(INDENT.len())));
    details.lines().fold(line, |text, detail| format!("{text}\n{INDENT}{detail}"))
}

/// Returns the reason and the tries, unless the service has responded to the first try without an error.
fn cause_details(cause: &RequestCause) -> Vec<String> {
    if cause.reason.is_none() && cause.tries.len() <= 1 {
        return Vec::new();
    }

    let reason = cause.reason.as_deref().map(|reason| format!("{}: {}", responder(cause), printable(reason)));
    let runs = cause.tries.chunk_by(|one, other| one.address == other.address && one.outcome == other.outcome);
    let runs = runs.map(|run| {
        let count = if run.len() == 1 { "try".to_owned() } else { format!("{} tries", run.len()) };
        let duration: f64 = run.iter().map(|tried| tried.duration_ms).sum();
        format!("{count} {}: {}, {duration:.1} ms", run[0].address, printable(&run[0].outcome))
    });
    reason.into_iter().chain(runs).collect()
}

/// Returns the name of the plugin that has answered, or else who has.
fn responder(cause: &RequestCause) -> String {
    printable(cause.plugin.as_deref().unwrap_or(cause.answered_by.word()))
}

/// Returns the line of a request. To fit `width`, it loses the request's id and names the client only once, then loses
/// the end of the URL, and then its own end.
fn request_line(
    reported: &ReportedRequest,
    user: Option<&str>,
    region: &str,
    width: Option<usize>,
    with_date: bool,
) -> String {
    let ShownRequest { time_ms, status, latency_ms, method, host, uri, route, consumer, client_ip, request_id, .. } =
        &reported.request;
    let time = jiff::Timestamp::from_millisecond(time_ms.cast_signed()).ok().map_or_else(String::new, |time| {
        let format = if with_date { "%Y-%m-%d %H:%M:%S" } else { "%H:%M:%S%.3f" };
        time.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime(format).to_string()
    });
    let responder = reported.cause.as_ref().map(responder);

    let before = format!("{time} {} {status} {latency_ms:>8.1} ms {} ", printable(region), printable(method));
    let url = printable(host) + &printable(uri);
    let client = match (consumer, user) {
        (_, None) => format!("consumer={}", cell(consumer)),
        (None, Some(user)) => format!("user={}", printable(user)),
        (Some(_), Some(user)) => format!("consumer={} user={}", cell(consumer), printable(user)),
    };
    let outcome = format!("  by={} route={}", cell(&responder), cell(route));
    let whole = format!("{before}{url}{outcome} {client} id={} ip={client_ip}", printable(request_id));

    let Some(width) = width.filter(|width| whole.chars().count() > *width) else { return whole };
    let after = if consumer.is_none() && user.is_none() {
        format!("{outcome} ip={client_ip}")
    } else {
        format!("{outcome} {client}")
    };
    let room = width.saturating_sub(before.chars().count() + after.chars().count());
    shortened(&format!("{before}{}{after}", shortened(&url, room.max(URL_CHARS_MIN))), width)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a request with these members.
    fn request(members: Value) -> Value {
        let mut event = json!({ "time_ms": 0, "method": "", "host": "", "uri": "", "status": 0, "latency_ms": 0,
            "client_ip": "::1", "request_id": "", "scheme": "http", "port": 80, "node": "a", "region": "" });
        event.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        event
    }

    #[test]
    fn events_of_other_versions_are_shown() {
        let without_cause = request(json!({ "route": "r", "later": true }));
        assert!(format_event(&without_cause, None, false).ends_with("by=- route=r consumer=- id=- ip=::1"));
        assert_eq!(format_event(&json!({ "paused": true }), None, false), r#"{"paused":true}"#);
    }

    #[test]
    fn a_user_is_shown_by_its_subject() {
        for (members, expected) in [
            (json!({ "user": "auth0|\u{1b}42" }), "route=- user=auth0|42 id=- ip=::1"),
            (json!({ "user": "ann", "consumer": "app" }), "route=- consumer=app user=ann id=- ip=::1"),
        ] {
            assert!(format_event(&request(members), None, false).ends_with(expected), "{expected}");
        }
    }

    #[test]
    fn requests_have_one_line_that_fits_the_terminal() {
        let event = request(
            json!({ "time_ms": 0, "region": "fra", "status": 200, "latency_ms": 12.34, "method": "GET",
            "host": "a.test", "uri": "/orders/1234567890/items\u{1b}", "route": "r", "request_id": "1f",
            "answered_by": "service", "tries": [{ "address": "10.0.0.1:80", "outcome": "status 200", "duration_ms": 1 }] }),
        );
        let check = |width: Option<usize>, expected: &str| {
            let line = format_event(&event, width, false);
            assert_eq!(line.split_once(" fra 200     12.3 ms GET ").unwrap().1, expected);
            assert!(width.is_none_or(|width| line.chars().count() <= width), "{line}");
        };
        check(None, "a.test/orders/1234567890/items  by=service route=r consumer=- id=1f ip=::1");
        check(Some(101), "a.test/orders/1234567890/items  by=service route=r ip=::1");
        check(Some(87), "a.test/orders/12345678…  by=service route=r ip=::1");
        check(Some(79), "a.test/orders/12345…  by=service route=r …");
        assert_eq!(
            format_event(&json!({ "left_out": 3, "node": "a", "region": "fra" }), None, false),
            "… 3 requests of a were left out"
        );
    }

    #[test]
    fn a_cause_follows_its_request() {
        let tried =
            |address: &str, outcome: &str| json!({ "address": address, "outcome": outcome, "duration_ms": 1.5 });
        let event = request(json!({ "status": 502, "answered_by": "gateway", "reason": "closed\n; tries: 3",
            "tries": [tried("[::a]:1", "refused"), tried("[::a]:1", "refused"), tried("[::b]:1", "closed")] }));
        let details = ["gateway: closed; tries: 3", "2 tries [::a]:1: refused, 3.0 ms", "try [::b]:1: closed, 1.5 ms"];
        assert!(format_event(&event, None, false).ends_with(&format!(" id=- ip=::1 | {}", details.join(" | "))));
        assert!(
            format_event(&event, Some(200), false).ends_with(&format!(" id=- ip=::1\n    {}", details.join("\n    ")))
        );
        let refused = request(json!({ "answered_by": "plugin", "plugin": "acl", "reason": "no", "tries": [] }));
        assert!(format_event(&refused, None, false).ends_with("by=acl route=- consumer=- id=- ip=::1 | acl: no"));
    }
}
