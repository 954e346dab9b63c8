//! Zero-downtime restarts fail no request of curl and grpcio, which `load.py` runs. The test prints the pauses.
//!
//! `CUSTOMERS` selects another number of customers.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::serving;
use crate::counterparts::python;
use crate::harness::backend::Backend;
use crate::harness::customers;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::relay::Link;
use crate::scenario::client::Client;

const RESTARTS: usize = 10;
/// Time between two restarts, in which the nodes connect again and save their files.
const INTERVAL: Duration = Duration::from_secs(4);

/// Each customer has a key and a plan, with a monthly quota and a limit for each minute.
fn configuration(customers: usize, service: &Backend) -> String {
    let limits = json!([{"period": "month", "limit": 10_000_000}, {"period": "minute", "limit": 1_000_000}]);
    let strict = json!({"day": 10_000_000, "policy": "redis", "redis": {"host": "unused"}, "guarantee": "strict"});
    let routes = json!([
        {"name": "api", "paths": ["/api"]},
        {"name": "strict", "paths": ["/strict"], "plugins": [{"name": "rate-limiting", "config": strict}]},
    ]);
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{"name": "shop", "url": service.url(), "routes": routes}],
        "plugins": [{"name": "key-auth"}, {"name": "metering"}],
        "consumer_groups": [{"name": "pro", "plugins": [{"name": "quota", "config": {"limits": limits}}]}],
        "consumers": customers::generate(customers, &["pro"]),
    });
    configuration.to_string()
}

fn visit_with_each_key(node: &Node, customers: usize) {
    let mut client = Client::new(node.proxy, false);
    for number in 0..customers {
        let response = client.call("GET", &format!("/api?apikey=key-{number}"), &[], "");
        assert_eq!(response.status, 200);
    }
}

#[test]
#[ignore = "suite compatibility: restarts a node ten times under load"]
fn ten_restarts_fail_no_request() {
    let customers = std::env::var("CUSTOMERS").map_or(5_000, |count| count.parse().unwrap());
    let database = Server::shared().create_database();
    let mut fleet = Fleet::new(2, |_| settings_of(&database));
    fleet.relay.set_all(Link::delayed(75));
    let service = Backend::responding_ok();
    let http2 = free_address();
    let listen = format!("{}, {} ssl http2, {http2} http2", fleet.nodes[0].proxy, fleet.nodes[0].proxytls);
    fleet.nodes[0].change_setting("proxy_listen", &listen);
    fleet.nodes[0].import(&configuration(customers, &service));
    fleet = fleet.started();
    let node = &mut fleet.nodes[0];
    node.wait_for("the node has no share", START_LIMIT, |node| node.status_of("/strict?apikey=key-0") == 200);
    visit_with_each_key(node, customers);

    let mut script = python::script("restarts/load.py");
    script.args([node.admin, node.proxy, node.proxytls, http2].map(|address| address.to_string()));
    script.arg(customers.to_string());
    let mut load = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(load.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("running"));
    for round in 0..RESTARTS {
        thread::sleep(INTERVAL);
        node.change_setting("usage_retention_days", &(10 + round).to_string());
        check(node, "reload", 0, "serves now", "");
    }
    thread::sleep(INTERVAL);
    drop(load.stdin.take());
    let report: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
    assert!(load.wait().unwrap().success());

    let log = node.log();
    let pauses = Vec::from_iter(log.split("pause_ms=").skip(1).filter_map(|rest| rest.split_whitespace().next()));
    println!("{customers} customers: pauses of {} ms; {report}", pauses.join(", "));
    assert_ne!(serving(node), node.pid());
    for (client, figures) in report.as_object().unwrap() {
        assert!(figures["requests"].as_u64() > Some(0) && figures["errors"] == json!([]), "{client}: {figures}");
    }
}
