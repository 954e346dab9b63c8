//! What operators see of all nodes from any one of them: requests as they end, traffic by route, and changes.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::scenario::client::Client;

const NODES: usize = 3;
/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 75;

/// The lines of an endless response.
struct EventStream {
    reader: BufReader<TcpStream>,
}

impl EventStream {
    fn open(fleet: &Fleet, node: usize, target: &str) -> Self {
        let address = fleet.nodes[node].admin;
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream.write_all(format!("GET {target} HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes()).unwrap();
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

fn send(fleet: &Fleet, node: usize, target: &str) -> u16 {
    Client::new(fleet.nodes[node].proxy, false).request("GET", target, &[], b"", WAIT_MAX).unwrap().status
}

fn get(fleet: &Fleet, node: usize, target: &str) -> Value {
    let response = fleet.admin(node, "GET", target, Value::Null);
    assert_eq!(response.status, 200, "{target}: {}", response.text());
    response.json().unwrap()
}

/// Starts the nodes, each of which writes one entity: a service, and the routes `shop` and `other`.
fn start_fleet(backend: &Backend) -> Fleet {
    let fleet = Fleet::start(NODES, |_| Vec::new());
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    let add = |node: usize, path: &str, document: Value| {
        let response = fleet.admin(node, "POST", &format!("{path}?wait=all&timeout_ms=20000"), document);
        assert_eq!(response.status, 201, "{path}: {}", response.text());
    };
    add(0, "/services", json!({ "name": "s", "url": backend.url() }));
    add(1, "/services/s/routes", json!({ "name": "shop", "paths": ["/shop"] }));
    add(2, "/services/s/routes", json!({ "name": "other", "paths": ["/other"] }));
    fleet
}

#[test]
fn any_node_shows_the_traffic_and_the_changes_of_all() {
    let backend = Backend::responding_ok();
    let fleet = start_fleet(&backend);

    tail_shows_the_requests_of_all_nodes(&fleet);
    traffic_is_added_up(&fleet);
    failures_are_collected(&fleet);

    let audit = get(&fleet, 1, "/audit");
    let entries = audit["data"].as_array().unwrap();
    let nodes: Vec<_> = entries.iter().map(|entry| entry["node"].as_str().unwrap()).collect();
    assert_eq!((nodes, audit["missing"].clone()), (vec!["node-2", "node-1", "node-0"], json!([])), "{audit:#}");
    assert!(!audit.to_string().contains(&backend.url()), "the audit log shows a value: {audit:#}");
}

/// Returns the longest time from a request to its event.
fn tail_shows_the_requests_of_all_nodes(fleet: &Fleet) -> Duration {
    let mut tail = EventStream::open(fleet, 0, "/cluster/tail?route=shop");
    // The peers begin to send after one trip. Until then, requests are not shown.
    for node in 0..NODES {
        fleet.until("the node has no watcher", |fleet| {
            send(fleet, node, "/shop?begin");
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
    let mut slowest = Duration::ZERO;
    for node in 0..NODES {
        assert_eq!(send(fleet, node, "/other"), 200);
        let start = Instant::now();
        let uri = format!("/shop?token=1&n={node}");
        assert_eq!(send(fleet, node, &uri), 200);
        let event = loop {
            let event = tail.next();
            assert_eq!(event["route"], "shop");
            if event["uri"] != "/shop?begin" {
                break event;
            }
        };
        let took = start.elapsed();
        println!("a request to node {node} is shown after {took:?}");
        assert_eq!(event["uri"], format!("/shop?token=***&n={node}"));
        assert_eq!((&event["node"], &event["status"]), (&json!(format!("node-{node}")), &json!(200)));
        assert_eq!((&event["answered_by"], &event["tries"][0]["status"]), (&json!("service"), &json!(200)));
        slowest = slowest.max(took);
    }
    slowest
}

fn failures_are_collected(fleet: &Fleet) {
    (0..NODES).for_each(|node| assert_eq!(send(fleet, node, "/nowhere"), 404));
    let nodes = |query: &str| -> Vec<Value> {
        let failures = get(fleet, 1, &format!("/cluster/failures{query}"));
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
        traffic = get(fleet, 2, "/cluster/traffic?window=900&route=other");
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

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures a duration of the release program"]
    fn the_tail_shows_a_request_within_one_trip_and_200_ms() {
        let backend = Backend::responding_ok();
        let slowest = tail_shows_the_requests_of_all_nodes(&start_fleet(&backend));
        assert!(slowest <= Duration::from_millis(ONE_WAY_DELAY_MS + 200), "{slowest:?}");
    }
}
