//! Plugins whose state is shared by the nodes of a cluster: sessions, OAuth 2.0 tokens and response limits.
//! The nodes have a round trip of 150 ms.

use std::io::{BufReader, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::scenario::client::{Client, Response};

/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 75;
/// Maximum time in ms until a new entity is active on another node: the delay of the link and 100 ms.
const ACTIVE_MS_MAX: u64 = ONE_WAY_DELAY_MS + 100;

/// Starts `count` nodes with a service for `backend` and these further entities, given as path and document.
fn start_fleet(count: usize, backend: &Backend, entities: &[(&str, Value)]) -> Fleet {
    let fleet = Fleet::start(count, |_| Vec::new());
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    let add = |path: &str, document: Value| {
        let response = fleet.admin(0, "POST", &format!("{path}?wait=all&timeout_ms=20000"), document);
        assert_eq!(response.status, 201, "{path}: {}", response.text());
    };
    add("/services", json!({"name": "s", "url": backend.url()}));
    entities.iter().for_each(|(path, document)| add(path, document.clone()));
    add("/services/s/routes", json!({"paths": ["/"]}));
    fleet.until_within(WAIT_MAX, "the route is not active on all nodes", |fleet| {
        (0..count).all(|node| send(fleet, node, "GET", "/", &[], "").status != 404)
    });
    fleet
}

fn send(fleet: &Fleet, node: usize, method: &str, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let headers: Vec<_> = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let mut client = Client::new(fleet.nodes[node].proxy, false);
    client.request(method, target, &headers, body.as_bytes(), WAIT_MAX).unwrap_or_else(|error| panic!("{}", error.text))
}

#[test]
fn tokens_and_sessions_of_one_node_are_valid_on_the_others() {
    share_a_token_and_a_session();
}

/// Returns the times until an access token and a session of one node are valid on another.
fn share_a_token_and_a_session() -> [Duration; 2] {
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
        assert_eq!(send(&fleet, 1, "GET", "/", &[header], "").status, 200);
        let head = backend.last_head().to_ascii_lowercase();
        head.lines().find_map(|line| line.strip_prefix("x-consumer-username: ").map(str::to_owned))
    };

    let form = [("Content-Type".to_owned(), "application/x-www-form-urlencoded".to_owned())];
    let body = b"grant_type=client_credentials&client_id=app&client_secret=secret";
    let mut client = Client::new(fleet.nodes[0].proxytls, true);
    let issued =
        client.request("POST", "/oauth2/token", &form, body, WAIT_MAX).unwrap_or_else(|error| panic!("{}", error.text));
    assert_eq!(issued.status, 200, "{}", issued.text());
    let authorization = format!("Bearer {}", issued.json().unwrap()["access_token"].as_str().unwrap());
    let token_took = fleet.until("the other node refuses the access token", |_| {
        consumer_on_node_1(("Authorization", &authorization)).as_deref() == Some("ann")
    });

    let started = send(&fleet, 0, "GET", "/", &[("apikey", "key-of-ann")], "");
    let cookie = started.header("set-cookie").expect("a session cookie").split(';').next().unwrap().to_owned();
    let session_took = fleet.until("the other node refuses the session", |_| {
        consumer_on_node_1(("Cookie", &cookie)).as_deref() == Some("ann")
    });
    assert_eq!(consumer_on_node_1(("Cookie", "session=forged")).as_deref(), Some("nobody"));
    [token_took, session_took]
}

#[test]
fn a_response_limit_holds_for_five_nodes_together() {
    const LIMIT: usize = 600;
    const NODES: usize = 5;
    const SETUP_REQUESTS_MAX: usize = 10;
    let backend = Backend::with_handler(|stream| {
        let (mut reader, mut stream) = (BufReader::new(stream.try_clone().unwrap()), stream);
        let response = b"HTTP/1.1 200 OK\r\nX-Kong-Limit: video=1\r\nContent-Length: 2\r\n\r\nok";
        while read_head(&mut reader).is_some() && stream.write_all(response).is_ok() {}
    });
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

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures a duration of the release program"]
    fn tokens_and_sessions_are_valid_on_another_node_within_one_trip_and_100_ms() {
        let times = share_a_token_and_a_session();
        println!("an access token and a session are valid on the other node after {times:?}");
        assert!(times.iter().all(|took| *took <= Duration::from_millis(ACTIVE_MS_MAX)), "{times:?}");
    }
}
