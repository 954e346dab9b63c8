//! What operators see of all nodes from any one of them: requests as they end, traffic by route, and changes.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;

const NODES: usize = 3;
/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 75;

/// The lines of an endless response.
struct EventStream {
    reader: BufReader<TcpStream>,
}

impl EventStream {
    fn open(fleet: &Fleet, node: usize, target: &str) -> Self {
        let address = fleet.nodes[node].admin;
        let stream = requests::begin(address, format!("GET {target} HTTP/1.1\r\nHost: {address}\r\n\r\n"));
        let mut events = Self { reader: BufReader::new(stream) };
        assert_eq!(events.line(), "HTTP/1.1 200 OK\r\n");
        // The node sends a comment when it has begun.
        while !events.line().starts_with(':') {}
        events
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.reader.read_line(&mut line).unwrap() > 0, "the stream ended");
        line
    }

    fn next(&mut self) -> Value {
        loop {
            if let Some(event) = self.line().strip_prefix("data: ") {
                return serde_json::from_str(event).unwrap();
            }
        }
    }
}

/// Starts the nodes, each of which writes one entity: a service, and the routes `shop` and `other`.
fn start_fleet(backend: &Backend) -> Fleet {
    let fleet = Fleet::start(NODES, |_| Vec::new());
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    fleet.nodes[0].write_everywhere("POST", "/services", json!({ "name": "s", "url": backend.url() }));
    fleet.nodes[1].write_everywhere("POST", "/services/s/routes", json!({ "name": "shop", "paths": ["/shop"] }));
    fleet.nodes[2].write_everywhere("POST", "/services/s/routes", json!({ "name": "other", "paths": ["/other"] }));
    fleet
}

#[test]
fn any_node_shows_the_traffic_and_the_changes_of_all() {
    let backend = Backend::responding_ok();
    let fleet = start_fleet(&backend);

    tail_shows_the_requests_of_all_nodes(&fleet);
    traffic_is_added_up(&fleet);
    failures_are_collected(&fleet);

    let audit = fleet.nodes[1].read("/audit");
    let entries = audit["data"].as_array().unwrap();
    let nodes: Vec<_> = entries.iter().map(|entry| entry["node"].as_str().unwrap()).collect();
    assert_eq!((nodes, audit["missing"].clone()), (vec!["node-2", "node-1", "node-0"], json!([])), "{audit:#}");
    assert!(!audit.to_string().contains(&backend.url()), "the audit log shows a value: {audit:#}");
}

fn tail_shows_the_requests_of_all_nodes(fleet: &Fleet) {
    let mut tail = EventStream::open(fleet, 0, "/cluster/tail?route=shop");
    // The peers begin to send after one trip. Until then, requests are not shown.
    for node in 0..NODES {
        fleet.until("the node has no watcher", |fleet| {
            fleet.nodes[node].status_of("/shop?begin");
            tail.reader.get_ref().set_read_timeout(Some(Duration::from_millis(500))).unwrap();
            let name = format!("node-{node}");
            let mut line = String::new();
            while tail.reader.read_line(&mut line).is_ok_and(|length| length > 0) {
                if line.contains(&name) {
                    return true;
                }
                line.clear();
            }
            false
        });
    }
    tail.reader.get_ref().set_read_timeout(Some(WAIT_MAX)).unwrap();
    for (node, process) in fleet.nodes.iter().enumerate() {
        assert_eq!(process.status_of("/other"), 200);
        let uri = format!("/shop?token=1&n={node}");
        assert_eq!(process.status_of(&uri), 200);
        let event = loop {
            let event = tail.next();
            assert_eq!(event["route"], "shop");
            if event["uri"] != "/shop?begin" {
                break event;
            }
        };
        assert_eq!(event["uri"], format!("/shop?token=***&n={node}"));
        assert_eq!((&event["node"], &event["status"]), (&json!(format!("node-{node}")), &json!(200)));
        assert_eq!((&event["answered_by"], &event["tries"][0]["status"]), (&json!("service"), &json!(200)));
    }
}

fn failures_are_collected(fleet: &Fleet) {
    (0..NODES).for_each(|node| assert_eq!(fleet.nodes[node].status_of("/nowhere"), 404));
    let nodes = |query: &str| -> Vec<Value> {
        let failures = fleet.nodes[1].read(&format!("/cluster/failures{query}"));
        failures["data"].as_array().unwrap().iter().map(|failure| failure["node"].clone()).collect()
    };
    fleet.until("the failures of a node are missing", |_| nodes("").len() == NODES);
    assert_eq!(nodes("?region=region-2"), ["node-2"]);
    assert_eq!((nodes("?size=2").len(), nodes("?route=shop").len()), (2, 0));
}

fn traffic_is_added_up(fleet: &Fleet) {
    let mut traffic = Value::Null;
    // Contains only complete seconds.
    fleet.until("the traffic does not contain all requests", |fleet| {
        traffic = fleet.nodes[2].read("/cluster/traffic?window=900&route=other");
        traffic["data"][0]["requests"] == NODES
    });
    let row = &traffic["data"][0];
    assert_eq!((&row["route"]["name"], &traffic["missing"]), (&json!("other"), &json!([])), "{traffic:#}");
    let regions: Vec<_> = row["regions"].as_array().unwrap().iter().map(|region| region["region"].clone()).collect();
    assert_eq!(regions, ["region-0", "region-1", "region-2"]);
    assert!(row["p99_ms"].as_f64().is_some_and(|latency| latency > 0.0), "{traffic:#}");

    let top = fleet.nodes[1].command("top --once --window 900").output().unwrap();
    let table = String::from_utf8(top.stdout).unwrap();
    assert!(table.contains("shop") && table.contains("region-2"), "{table}");
}
