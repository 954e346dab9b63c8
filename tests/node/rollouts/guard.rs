//! Bad changes, each rolled out to one of three regions under 50 requests a second.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{free_address, settings_of};
use crate::harness::time_limits::in_time;
use crate::rollouts::{TIMEOUT, fill, publish, show, start};
use crate::scenario::client::Client;

const INTERVAL: Duration = Duration::from_millis(20);

/// Returns the name of each bad change of `orders`, the statuses in its reason, and its write.
fn bad_changes() -> [(&'static str, &'static str, (&'static str, Value)); 4] {
    let limit = json!({"name": "rate-limiting", "config": {"hour": 1, "policy": "cluster"}});
    [
        ("wrong-port", "5xx", ("PATCH /services/orders", json!({"port": free_address().port()}))),
        ("deleted-route", "404", ("DELETE /routes/orders", Value::Null)),
        ("login", "401 or 403", ("POST /plugins", json!({"name": "key-auth"}))),
        ("limit", "429", ("POST /routes/orders/plugins", limit)),
    ]
}

/// Sends requests to all nodes, of which each `nth` is for `/orders`, until all nodes have the abort.
fn assert_aborts(fleet: &Fleet, name: &str, statuses: &str, nth: u32) {
    let mut clients: Vec<_> = fleet.nodes.iter().map(|node| Client::new(node.proxy, false)).collect();
    let mut send = |path: &str| -> Vec<u32> {
        let failed = |client: &mut Client| u32::from(client.call("GET", path, &[], "").status != 200);
        clients.iter_mut().map(failed).collect()
    };
    // The list asks no peer.
    let is_aborted = || fleet.nodes.iter().all(|it| it.read("/rollouts")["data"][0]["state"] == "aborted");
    let (begun, mut failed, mut round) = (Instant::now(), [0; 3], 0_u32);
    while !round.is_multiple_of(10) || !is_aborted() {
        assert!(in_time(begun.elapsed(), 3 * TIMEOUT), "{}", show(&fleet.nodes[0], name));
        let path = if round.is_multiple_of(nth) { "/orders" } else { "/shop" };
        failed.iter_mut().zip(send(path)).for_each(|(sum, failed)| *sum += failed);
        round += 1;
        std::thread::sleep((INTERVAL * round).saturating_sub(begun.elapsed()));
    }
    let reason = show(&fleet.nodes[0], name)["reason"].to_string();
    println!("{name}: {failed:?} requests failed: {reason}");
    assert!(
        matches!(failed, [0, 1..=200, 0]) && reason.contains(statuses) && reason.contains("region-1"),
        "{failed:?} {reason}"
    );
    assert_eq!(send("/orders"), [0; 3]);
}

#[test]
fn bad_changes_abort_themselves_in_one_region() {
    let (backend, fleet) = (Backend::responding_ok(), Fleet::start(3, |_| Vec::new()));
    publish(&fleet.nodes[0], &backend);
    // The first change meets a node that has had no request yet.
    for ((name, statuses, write), nth) in bad_changes().into_iter().zip([1, 3, 1, 1]) {
        fill(&fleet.nodes[0], name, &[write]);
        start(&fleet.nodes[0], name, json!([{"regions": ["region-1"], "percent": 100, "seconds": 1}]));
        assert_aborts(&fleet, name, statuses, nth);
    }
}

#[test]
#[ignore = "suite endurance: stops PostgreSQL four times under load"]
fn bad_changes_abort_themselves_while_postgres_is_down() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let settings = settings_of(&server.create_database());
    let mut fleet = Fleet::start(3, |_| settings.clone());
    publish(&fleet.nodes[0], &backend);
    for ((name, statuses, write), nth) in bad_changes().into_iter().zip([10, 1, 1, 1]) {
        fill(&fleet.nodes[0], name, &[write]);
        start(&fleet.nodes[0], name, json!([{"regions": ["region-1"], "seconds": 1}]));
        server.stop();
        assert_aborts(&fleet, name, statuses, nth);
        if name != "limit" {
            server.start_again();
            fleet.until("writes fail", |fleet| fleet.admin(0, "PUT", "/consumers/ann", json!({})).status == 200);
        }
    }

    // The stored state of the last rollout is still `running`.
    fleet.nodes.iter_mut().for_each(|node| assert_eq!(node.stop(TIMEOUT), Some(0)));
    let node = &mut fleet.nodes[1];
    node.start_ready();
    assert_eq!([(); 3].map(|()| node.status_of("/orders")), [200; 3]);
    assert_eq!(show(node, "limit")["state"], "aborted");
}
