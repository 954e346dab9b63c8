//! The plugin `opentelemetry` with a collector whose messages `opentelemetry-proto` decodes and encodes.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::counterparts::python;
use crate::harness::backend::Backend;
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;
use crate::plugins::log_receivers::recorder::{RecordedRequest, Recorder};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";
const PROTOBUF: &str = "Content-Type: application/x-protobuf\r\n";

/// Runs the script with `opentelemetry-proto`.
fn library(arguments: &[&str]) -> Value {
    python::json_output(python::script("otlp_messages.py").args(arguments))
}

fn decode(signal: &str, request: &RecordedRequest) -> Value {
    assert!(request.head.contains(PROTOBUF), "{}", request.head);
    library(&["decode", signal, &hex(&request.body)])
}

fn partial_success(signal: &str, count: &str, message: &str) -> Vec<u8> {
    serde_json::from_value(library(&["partial", signal, count, message])).unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns an id of a decoded message in hexadecimal digits.
fn id(encoded: &Value) -> String {
    hex(&BASE64_STANDARD.decode(encoded.as_str().unwrap()).unwrap())
}

fn attribute<'a>(owner: &'a Value, key: &str) -> &'a Value {
    let found = owner["attributes"].as_array().unwrap().iter().find(|attribute| attribute["key"] == key);
    &found.unwrap_or_else(|| panic!("no {key} in {owner}"))["value"]
}

/// Starts a node that sends each span or log record of `signal` in a request of its own. Returns it with its service.
fn start(signal: &str, collector: &Recorder, spans: &str) -> (Node, Backend) {
    let mut config =
        json!({"sampling_rate": 1, "queue": {"max_batch_size": 1}, "resource_attributes": {"zone": "\u{e4}"}});
    config[format!("{signal}_endpoint")] = format!("{}/v1/{signal}", collector.backend.url()).into();
    let service = Backend::responding_ok();
    // Requests for `/failing` cause a line of the error log, because the anonymous consumer does not exist.
    let failing = json!({"paths": ["/failing"], "plugins": [{"name": "key-auth", "config": {"anonymous": "nobody"}}]});
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{"name": "s", "url": service.url(), "routes": [{"paths": ["/"]}, failing]}],
        "plugins": [{"name": "opentelemetry", "config": config}],
    });
    let node = Node::started([
        ("database", "off"),
        ("declarative_config_string", &configuration.to_string()),
        ("tracing_instrumentations", spans),
    ]);
    (node, service)
}

fn request(node: &Node, path: &str) -> u16 {
    requests::get(node.proxy, path, &[("traceparent", &format!("00-{TRACE}-{PARENT}-01"))]).status
}

/// Waits until the metrics of the node count these numbers of delivered and dropped entries.
fn wait_for_counts(node: &mut Node, delivered: usize, dropped: usize) {
    node.wait_for("the entries were not counted", START_LIMIT, |node| {
        let page = node.metrics();
        [("delivered", delivered), ("dropped", dropped)].iter().all(|(result, count)| {
            page.contains(&format!("{{plugin=\"opentelemetry\",result=\"{result}\"}} {count}\n"))
        })
    });
}

#[test]
fn the_library_decodes_spans() {
    let collector = Recorder::start();
    let (node, service) = start("traces", &collector, "balancer");
    assert_eq!(request(&node, "/a"), 200);
    let root = decode("traces", &collector.next_request());
    let attempt = decode("traces", &collector.next_request());
    let resource = &root["resourceSpans"][0]["resource"];
    assert_eq!(attribute(resource, "service.name"), &json!({"stringValue": "kong"}));
    assert_eq!(attribute(resource, "zone"), &json!({"stringValue": "\u{e4}"}));
    let [root, attempt] = [&root, &attempt].map(|request| &request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]);
    assert_eq!([&root["name"], &root["kind"]], ["kong", "SPAN_KIND_SERVER"]);
    assert_eq!([id(&root["traceId"]), id(&root["parentSpanId"])], [TRACE, PARENT]);
    assert_eq!(attribute(root, "http.status_code"), &json!({"intValue": "200"}));
    assert_eq!([&attempt["name"], &attempt["kind"]], ["kong.balancer", "SPAN_KIND_CLIENT"]);
    assert_eq!(attempt["parentSpanId"], root["spanId"]);
    assert_eq!(attribute(attempt, "try_count"), &json!({"doubleValue": 1.0}));
    assert!(service.last_head().contains(&format!("00-{TRACE}-{}-01", id(&attempt["spanId"]))));
    let time = |span: &Value, name: &str| span[name].as_str().unwrap().parse::<u64>().unwrap();
    let (start, end) = ("startTimeUnixNano", "endTimeUnixNano");
    let times =
        [1_700_000_000_000_000_000, time(root, start), time(attempt, start), time(attempt, end), time(root, end)];
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
fn the_library_decodes_log_records_and_reports_rejected_ones() {
    let response = partial_success("logs", "1", "too old");
    let collector = Recorder::start();
    collector.respond(200, PROTOBUF, &response);
    let (node, _) = start("logs", &collector, "off");
    assert_eq!(request(&node, "/failing"), 500);
    let failure = std::iter::repeat_with(|| collector.next_request()).find(|it| it.body_contains("nobody")).unwrap();
    let decoded = decode("logs", &failure);
    let record = &decoded["resourceLogs"][0]["scopeLogs"][0]["logRecords"][0];
    assert_eq!([&record["severityNumber"], &record["severityText"]], ["SEVERITY_NUMBER_ERROR", "ERR"]);
    node.wait_for_log(&format!("[error] {}", record["body"]["stringValue"].as_str().unwrap()));
    node.wait_for_log("rejected 1 of its entries: too old");
}

#[test]
fn a_batch_is_sent_once_after_a_success_or_a_permanent_error() {
    let collector = Recorder::start();
    let (mut node, _) = start("traces", &collector, "request");
    // The queue sends one batch at a time, so a repetition would arrive before the next span.
    for status in [200, 202, 204, 400, 401, 404, 413, 500] {
        // `google.rpc.Status` with the code 3 and a message.
        let body: &[u8] = if status < 300 { b"" } else { b"\x08\x03\x12\x08too many" };
        collector.respond(status, PROTOBUF, body);
        request(&node, &format!("/status-{status}"));
        assert!(collector.next_request().body_contains(&format!("/status-{status}")), "before {status}");
    }
    wait_for_counts(&mut node, 3, 5);
    node.wait_for_log("not sent again: response error: 413, body: too many");
}

#[test]
fn a_batch_is_sent_again_after_a_temporary_error_and_the_requested_pause() {
    let collector = Recorder::start();
    let (mut node, _) = start("traces", &collector, "request");
    collector.respond(429, "Retry-After: 1\r\n", b"");
    [502, 503, 504].into_iter().for_each(|status| collector.respond(status, "", b""));
    request(&node, "/a");
    let attempts = [(); 5].map(|()| collector.next_request());
    assert!(attempts.iter().all(|attempt| attempt.body == attempts[0].body));
    assert!(attempts[1].received_at - attempts[0].received_at >= Duration::from_secs(1));
    wait_for_counts(&mut node, 1, 0);
}

#[test]
fn a_partial_success_is_logged_and_counted() {
    let collector = Recorder::start();
    for (count, message) in [("0", ""), ("1", "no tenant"), ("0", "use gzip")] {
        let response = partial_success("traces", count, message);
        collector.respond(200, PROTOBUF, &response);
    }
    let (mut node, _) = start("traces", &collector, "request");
    for path in ["/first", "/second", "/third"] {
        request(&node, path);
        assert!(collector.next_request().body_contains(path), "{path}");
    }
    wait_for_counts(&mut node, 2, 1);
    let log = node.wait_for_log("rejected 0 of its entries: use gzip");
    assert!(log.contains("rejected 1 of its entries: no tenant"), "{log}");
    assert_eq!(log.matches("of its entries").count(), 2, "{log}");
}
