//! The length and the compression of `GET /metrics`.

use std::io::Read;

use bytes::Bytes;
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use http::HeaderMap;
use serde_json::json;
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_admin_http::server::service::{self, AdminService};
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::testing::log::{logged_entity, proxied_entry, summary};
use tidegate_core::plugin::tools::exchange_metrics::selection::MetricSelection;
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::tests::{AdminTestNode, request};

const ALL: MetricSelection = MetricSelection {
    per_consumer: true,
    status_codes: true,
    latencies: true,
    bandwidth: true,
    upstream_health: false,
};

/// Returns the headers and the decoded text of the page in OpenMetrics.
async fn scrape(listener: &impl AdminService, accept_encoding: &str) -> (HeaderMap, String) {
    let request = request("GET /metrics").header("accept", "application/openmetrics-text;version=1.0.0;q=0.5");
    let request = request.header("accept-encoding", accept_encoding).body(Bytes::new()).unwrap();
    let (head, body) = service::answer(listener, request).await.into_parts();
    let body = match head.extensions.get::<ReplyStream>() {
        Some(stream) => stream.take().unwrap().collect::<Vec<_>>().await.concat(),
        None => body.to_vec(),
    };
    let mut text = String::new();
    match head.headers.contains_key("content-encoding") {
        true => GzDecoder::new(&body[..]).read_to_string(&mut text).unwrap(),
        false => (&body[..]).read_to_string(&mut text).unwrap(),
    };
    (head.headers, text)
}

#[tokio::test]
async fn metrics_are_compressed_if_the_request_accepts_gzip() {
    let node = AdminTestNode::new();
    for (accepted, is_compressed) in [
        ("gzip", true),
        ("br, GZip ; q=0.5", true),
        ("identity", false),
        ("gzip;q=0", false),
        ("gzip;Q=0.000, br", false),
        ("notgzip", false),
    ] {
        for (headers, text) in [scrape(&node.api, accepted).await, scrape(&node.status, accepted).await] {
            assert_eq!(headers.get("content-encoding").is_some_and(|it| it == "gzip"), is_compressed, "{accepted}");
            assert_eq!(Vec::from_iter(headers.get_all("vary")), ["Accept, Accept-Encoding", "Origin"]);
            assert!(text.contains("\nkong_datastore_reachable 1\n") && text.ends_with("\n# EOF\n"), "{text}");
        }
    }
}

#[tokio::test]
async fn metrics_stay_below_the_limit_of_fly_and_count_every_request() {
    const REQUESTS: u128 = 3_000;
    let node = AdminTestNode::new();
    let metrics = &node.handles.exchange_metrics;
    let _instance = metrics.activate(ALL);
    for number in 0..REQUESTS {
        let id = Uuid::from_u128(number);
        let route = logged_entity(Kind::ROUTES, json!({ "id": id, "name": format!("r{number}") }));
        let consumer = logged_entity(Kind::CONSUMERS, json!({ "id": id, "username": format!("{number:03000}") }));
        metrics.count(&summary(&LogEntry { route: Some(route), consumer: Some(consumer), ..proxied_entry() }), ALL);
    }

    let (_, plain) = scrape(&node.status, "identity").await;
    let (_, unpacked) = scrape(&node.status, "gzip").await;
    assert!((5_000_000..11_000_000).contains(&plain.len()), "{}", plain.len());
    let of_exchanges = |page: &str| page[page.find("# HELP kong_http_requests").unwrap()..].to_owned();
    assert!(of_exchanges(&plain) == of_exchanges(&unpacked));
    for name in ["kong_http_requests_total{", "kong_request_latency_ms_count{"] {
        let lines = plain.lines().filter(|line| line.starts_with(name));
        let values = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u128>().unwrap());
        assert_eq!(values.sum::<u128>(), REQUESTS, "{name}");
    }
    for (label, is_full) in [("route", 1), ("consumer", 1), ("model", 0)] {
        assert!(plain.contains(&format!("\ntidegate_metric_label_full{{label=\"{label}\"}} {is_full}\n")), "{label}");
    }
}
