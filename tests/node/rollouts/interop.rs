//! decK's engine fills a rollout with parallel writes, and the commit is atomic.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use crate::counterparts::clients::program::{Changes, Deck};
use crate::harness::backend::Backend;
use crate::harness::load::beside;
use crate::harness::process::Node;
use crate::rollouts::fill;
use crate::scenario::client::Client;

/// Each has a service, a route, a plugin and a consumer with a key.
const APPS: usize = 100;

#[test]
#[ignore = "suite compatibility: keeps a processor busy with 500 writes under load"]
fn no_request_sees_a_part_of_a_sync_of_500_entities() {
    let deck = Deck::built();
    let (backend, node) = (Backend::responding_ok(), Node::started([("region", "fra")]));
    let service = |number| {
        let route =
            json!({"name": format!("r{number}"), "paths": [format!("/{number}/")], "plugins": [{"name": "key-auth"}]});
        json!({"name": format!("s{number}"), "url": backend.url(), "routes": [route]})
    };
    let consumer =
        |number| json!({"username": format!("c{number}"), "keyauth_credentials": [{"key": format!("k{number}")}]});
    let (services, consumers) = (Vec::from_iter((0..APPS).map(service)), Vec::from_iter((0..APPS).map(consumer)));
    let file = deck.write(
        "state.json",
        &json!({"_format_version": "3.0", "services": services, "consumers": consumers}).to_string(),
    );
    fill(&node, "sync", &[]);
    let run = |command| {
        let output = deck.of(&node).run(&["-headers", "Tidegate-Rollout:sync"], command, &[&file]);
        assert!(output.succeeded, "{output:?}");
        output.changes()
    };
    let watch = |is_committed: &AtomicBool| {
        let (mut client, mut statuses) = (Client::new(node.proxy, false), Vec::new());
        for number in (0..APPS).cycle() {
            let is_last = is_committed.load(Ordering::SeqCst);
            let response = client.call("GET", &format!("/{number}/?apikey=k{number}"), &[], "");
            statuses.push((response.status, backend.last_head().contains(&format!("c{number}\r"))));
            if is_last {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        statuses
    };
    let (statuses, (synced, left)) = beside(watch, || {
        let changes = (run("sync"), run("diff"));
        node.admin_ok("POST", "/rollouts/sync/commit", &json!({}));
        changes
    });
    assert_eq!((synced.created, left), (500, Changes::default()));
    let mut phases = statuses.clone();
    phases.dedup();
    println!("{} requests during the sync", statuses.len());
    assert_eq!(phases, [(404, false), (200, true)]);
    assert_eq!(deck.of(&node).changes("diff", &[&file]), Changes::default());
}
