//! The counts, credits and strict rights that earlier releases stored still decide how many requests remain.

use serde_json::Value;

use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::scenario::client::Client;
use crate::storage::releases::{Release, now_s, run, start};

/// Number of requests that the recorded limits admit in a window.
const LIMIT: usize = 20;

#[test]
fn counts_credits_and_strict_rights_in_the_prefix_of_releases_last() {
    for database in ["embedded", "off"] {
        for sample in Release::samples(&format!("limits/{database}")) {
            let mut node = Node::new([("database", database)]);
            for entry in std::fs::read_dir(&sample.folder).unwrap() {
                if let Some(name) = entry.unwrap().file_name().to_str().unwrap().strip_suffix(".zst") {
                    std::fs::write(node.prefix().join(name), sample.unpack(name)).unwrap();
                }
            }
            start(&mut node);
            check_remaining(&sample, &node);
        }
    }
}

#[test]
fn counts_and_credits_in_the_database_of_releases_last() {
    for sample in Release::samples("limits/postgres") {
        let database = Server::shared().create_empty_database();
        database.sql(&String::from_utf8(sample.unpack("postgres.sql")).unwrap());
        let mut node = Node::new(settings_of(&database));
        run(&node, &["migrations", "up"]);
        start(&mut node);
        check_remaining(&sample, &node);
    }
}

/// Checks that each consumer gets exactly the recorded number of requests. The routes have no service, so an admitted
/// request gets status 503.
fn check_remaining(sample: &Release, node: &Node) {
    let recorded: Value =
        serde_json::from_slice(&std::fs::read(sample.folder.join("remaining.json")).unwrap()).unwrap();
    let has_ended = recorded["window_end"].as_i64().unwrap() <= now_s();
    let mut client = Client::new(node.proxy, false);
    for (route, consumers) in recorded["routes"].as_object().unwrap() {
        for (consumer, remaining) in consumers.as_object().unwrap() {
            let (path, key) = (format!("/{route}"), [("apikey".to_owned(), consumer.clone())]);
            let mut expected = vec![503; if has_ended { LIMIT } else { remaining.as_u64().unwrap() as usize }];
            expected.push(429);
            let status = |_| client.request("GET", &path, &key, b"", START_LIMIT).unwrap().status;
            let statuses: Vec<_> = expected.iter().map(status).collect();
            assert_eq!(statuses, expected, "{}: {consumer} on {route}\n{}", sample.folder.display(), node.log());
        }
    }
}
