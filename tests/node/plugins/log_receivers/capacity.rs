//! Tests `http-log` with log servers that fail in different ways. All requests must succeed, the node's memory must stay
//! bounded, and each log entry must be delivered or counted as dropped.

use std::thread;

use serde_json::json;

use crate::harness::backend::{Backend, response};
use crate::harness::gauges;
use crate::harness::load::Load;
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::WAIT_MAX;

/// Their entries would fill the queue more than ten times.
const REQUESTS: usize = 50_000;
/// Maximum size in bytes of the entries that wait in the queue.
const QUEUE_BYTES: usize = 4 << 20;
/// The baseline of 12 MB, which includes the queue, and a margin of a half.
const GROWTH_MB_MAX: f64 = 18.0;

fn send(node: &Node, path: &str, count: usize) {
    Load::new([node.proxy; 4], 5_000)
        .send(count, |client, _| assert_eq!(client.call("GET", path, &[], "").status, 200));
}

#[test]
#[ignore = "suite capacity: sends steady traffic for each of four receivers"]
fn failing_receivers_cost_bounded_memory_and_no_request() {
    let receivers = [
        ("responds with 500", Backend::always(response(500, "Connection: close\r\n", "")).url()),
        ("refuses connections", format!("http://{}", free_address())),
        ("closes connections", Backend::with_handler(drop).url()),
        ("does not respond", Backend::with_handler(|_stream| thread::park()).url()),
    ];
    let backend = Backend::responding_ok();
    for (behaviour, url) in receivers {
        let config = json!({
            "http_endpoint": url, "timeout": 500,
            "queue": { "max_batch_size": 1_000, "max_bytes": QUEUE_BYTES, "max_retry_time": 1 },
        });
        let configuration = json!({
            "_format_version": "3.0",
            "services": [{ "name": "s", "url": backend.url(), "routes": [
                { "name": "plain", "paths": ["/plain"] },
                { "name": "logged", "paths": ["/logged"], "plugins": [{ "name": "http-log", "config": config }] },
            ] }],
        });
        let mut node = Node::new([("database", "off"), ("declarative_config_string", &configuration.to_string())]);
        node.return_freed_memory();
        node = node.into_ready();
        send(&node, "/plain", 1_000);

        gauges::reset_peak(node.pid());
        let before_mb = node.memory().data_peak_mb;
        send(&node, "/logged", REQUESTS);
        let growth_mb = node.memory().data_peak_mb - before_mb;
        println!("{behaviour}: {growth_mb:.1} MB more");
        assert!(growth_mb <= GROWTH_MB_MAX, "{behaviour}");

        let sample = |result| format!("tidegate_plugin_entries_total{{plugin=\"http-log\",result=\"{result}\"}}");
        node.wait_for("not all entries are counted as dropped", WAIT_MAX, |node| {
            node.metric(&sample("dropped")) == Some(REQUESTS as f64)
        });
        assert_eq!(node.metric(&sample("delivered")).unwrap_or_default(), 0.0, "{behaviour}");
    }
}
