//! Plugins whose state is shared by the nodes of a cluster: sessions, OAuth 2.0 tokens and response limits.
//! The nodes have a round trip of 150 ms.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 75;

/// Starts `count` nodes with a service for `backend` and these further entities, given as path and document.
fn start_fleet(count: usize, backend: &Backend, entities: &[(&str, Value)]) -> Fleet {
    let fleet = Fleet::start(count, |_| Vec::new());
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    fleet.create("/services", json!({"name": "s", "url": backend.url()}));
    for (path, document) in entities {
        fleet.create(path, document.clone());
    }
    fleet.create("/services/s/routes", json!({"paths": ["/"]}));
    fleet.until("the route is not active on all nodes", |fleet| {
        (0..count).all(|node| requests::get(fleet.nodes[node].proxy, "/", &[]).status != 404)
    });
    fleet
}

#[test]
fn tokens_and_sessions_of_one_node_are_valid_on_the_others() {
    let backend = Backend::responding_ok();
    let anonymous = json!({"username": "nobody", "id": "5f0cbb13-6b5c-4e0a-9d1e-0d7b1f2a7f10"});
    let fleet = start_fleet(
        2,
        &backend,
        &[
            ("/consumers", anonymous.clone()),
            ("/consumers", json!({"username": "ann"})),
            ("/consumers/ann/key-auth", json!({"key": "key-of-ann"})),
            (
                "/consumers/ann/oauth2",
                json!({"name": "app", "client_id": "app", "client_secret": "secret", "redirect_uris": ["https://a.test"]}),
            ),
            ("/services/s/plugins", json!({"name": "key-auth", "config": {"anonymous": anonymous["id"]}})),
            (
                "/services/s/plugins",
                json!({"name": "oauth2", "config": {
                    "enable_client_credentials": true,
                    "accept_http_if_already_terminated": true,
                    "anonymous": anonymous["id"],
                }}),
            ),
            (
                "/services/s/plugins",
                json!({"name": "session", "config": {
                    "secret": "a secret of the test", "storage": "kong", "cookie_secure": false,
                }}),
            ),
        ],
    );
    let consumer_on_node_1 = |header: (&str, &str)| {
        assert_eq!(requests::get(fleet.nodes[1].proxy, "/", &[header]).status, 200);
        let head = backend.last_head().to_ascii_lowercase();
        head.lines().find_map(|line| line.strip_prefix("x-consumer-username: ").map(str::to_owned))
    };

    let body = b"grant_type=client_credentials&client_id=app&client_secret=secret";
    let mut client = Client::new(fleet.nodes[0].proxytls, true);
    let issued = client.call("POST", "/oauth2/token", &[("Content-Type", "application/x-www-form-urlencoded")], body);
    assert_eq!(issued.status, 200, "{}", issued.text());
    let authorization = format!("Bearer {}", issued.json().unwrap()["access_token"].as_str().unwrap());
    fleet.until("the other node refuses the access token", |_| {
        consumer_on_node_1(("Authorization", &authorization)).as_deref() == Some("ann")
    });

    let started = requests::get(fleet.nodes[0].proxy, "/", &[("apikey", "key-of-ann")]);
    let cookie = started.header("set-cookie").expect("a session cookie").split(';').next().unwrap().to_owned();
    fleet.until("the other node refuses the session", |_| {
        consumer_on_node_1(("Cookie", &cookie)).as_deref() == Some("ann")
    });
    assert_eq!(consumer_on_node_1(("Cookie", "session=forged")).as_deref(), Some("nobody"));
}

#[test]
fn a_response_limit_holds_for_five_nodes_together() {
    const LIMIT: usize = 600;
    const NODES: usize = 5;
    const SETUP_REQUESTS_MAX: usize = 10;
    let backend = Backend::always(response(200, "X-Kong-Limit: video=1\r\n", "ok"));
    // In a window of a day, all requests of this test count together.
    let config = json!({"limits": {"video": {"day": LIMIT}}, "policy": "cluster"});
    let fleet = start_fleet(
        NODES,
        &backend,
        &[("/services/s/plugins", json!({"name": "response-ratelimiting", "config": config}))],
    );
    let admitted = AtomicUsize::new(0);
    thread::scope(|scope| {
        for node in &fleet.nodes {
            let admitted = &admitted;
            scope.spawn(move || {
                let mut client = Client::new(node.proxy, false);
                // At most 20 requests per second, until the node refuses one.
                for _ in 0..2 * LIMIT / NODES {
                    match client.request("GET", "/", &[], b"", WAIT_MAX).map(|response| response.status) {
                        Ok(200) => _ = admitted.fetch_add(1, Ordering::Relaxed),
                        Ok(429) => return,
                        other => panic!("unexpected result: {:?}", other.ok()),
                    }
                    thread::sleep(Duration::from_millis(50));
                }
            });
        }
    });
    let admitted = admitted.into_inner();
    println!("response-ratelimiting, day={LIMIT}: {admitted} admitted on {NODES} nodes with a round trip of 150 ms");
    // Some requests were admitted while the fleet started.
    assert!((LIMIT - LIMIT / 100 - SETUP_REQUESTS_MAX..=LIMIT + LIMIT / 100).contains(&admitted), "{admitted}");
}
