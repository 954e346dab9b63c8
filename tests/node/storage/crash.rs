//! `kill -9` during Admin API writes: acknowledged writes must survive, others must be stored completely or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::postgres::Server;
use crate::harness::process::{Node, OnDrop, settings_of};
use crate::harness::signal::Signal;
use crate::scenario::client::Client;
use crate::storage::going_back::entries;

/// Number of acknowledged writes after which a test ends.
const WRITES: usize = 800;
/// Number of threads that write.
const WRITERS: usize = 4;
/// Time limit for each request, and for reading the store after a restart.
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn acknowledged_writes_survive_kill_9_on_the_embedded_store() {
    kill_repeatedly(Node::started([("database", "embedded")]));
}

#[test]
fn acknowledged_writes_survive_kill_9_on_postgres() {
    let database = Server::shared().create_database();
    let (node, expected) = kill_repeatedly(Node::started(settings_of(&database)));
    drop(node);
    check_history(&Node::started(settings_of(&database)), &expected);
}

/// The expected content of the store, recorded by the writers.
#[derive(Default)]
struct ExpectedState {
    /// Consumers whose creation was acknowledged, with their key.
    present: BTreeSet<String>,
    /// Consumers whose deletion was acknowledged.
    absent: BTreeSet<String>,
    /// Consumers with an unacknowledged write. They may exist or not, with or without their key.
    uncertain: BTreeSet<String>,
}

/// Kills and restarts the node again and again during writes, and checks the store after each restart.
fn kill_repeatedly(mut node: Node) -> (Node, ExpectedState) {
    let expected = Mutex::new(ExpectedState::default());
    let writes = AtomicUsize::new(0);
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").subsec_nanos() as u64;
    let mut random = seed | 1;
    let mut kills = 0;
    while writes.load(Ordering::SeqCst) < WRITES {
        random = next_random(random);
        // The node is killed after a random number of further writes.
        let target = (writes.load(Ordering::SeqCst) + 20 + (random % 400) as usize).min(WRITES);
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            for writer in 0..WRITERS {
                let (node, expected, writes, stop) = (&node, &expected, &writes, &stop);
                scope.spawn(move || write_until_killed(node, writer, kills, expected, writes, stop));
            }
            let _stop = OnDrop(|| stop.store(true, Ordering::SeqCst));
            while writes.load(Ordering::SeqCst) < target {
                thread::sleep(Duration::from_millis(1));
            }
            node.signal(Signal::KILL);
        });
        node.kill();
        kills += 1;
        node.start_ready();
        check(&node, &expected.lock().expect("no writer panicked"), seed);
    }
    println!(
        "kill -9: {} writes, {kills} kills, seed {seed}: no write lost, none stored partially",
        writes.into_inner()
    );
    let expected = expected.into_inner().expect("no writer panicked");
    check_history(&node, &expected);
    (node, expected)
}

/// Checks that each acknowledged write has exactly one entry, and that no entry lacks its change.
fn check_history(node: &Node, expected: &ExpectedState) {
    let mut by_consumer: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for change in entries(node, "").iter().rev().map(|entry| &entry["changes"][0]) {
        let name = change["name"].as_str().or(change["parent"]["name"].as_str()).unwrap();
        by_consumer.entry(name.to_owned()).or_default().push(change["operation"].as_str().unwrap().to_owned());
    }
    let (consumers, keys) = (entities_by(node, "/consumers", "username"), entities_by(node, "/key-auths", "key"));
    for name in expected.present.iter().chain(&expected.absent).chain(&expected.uncertain) {
        let recorded = by_consumer.remove(name).unwrap_or_default();
        let count = match (consumers.contains_key(name), keys.contains_key(&format!("k-{name}"))) {
            (true, has_key) => 1 + usize::from(has_key),
            (false, _) if recorded.is_empty() && expected.uncertain.contains(name) => 0,
            (false, _) => 3,
        };
        assert_eq!(recorded, ["created", "created", "deleted"][..count], "{name}");
    }
    assert!(by_consumer.is_empty(), "{by_consumer:?}");
}

/// Creates consumers with one key each and deletes every third of them, until the node is killed.
fn write_until_killed(
    node: &Node,
    writer: usize,
    round: usize,
    expected: &Mutex<ExpectedState>,
    writes: &AtomicUsize,
    stop: &AtomicBool,
) {
    let mut client = Client::new(node.admin, false);
    for number in 0.. {
        if stop.load(Ordering::SeqCst) || writes.load(Ordering::SeqCst) >= WRITES {
            return;
        }
        let name = format!("c-{round}-{writer}-{number}");
        let update = |change: &dyn Fn(&mut ExpectedState)| change(&mut expected.lock().expect("no writer panicked"));
        update(&|expected| _ = expected.uncertain.insert(name.clone()));
        if !post(&mut client, "/consumers", &json!({"username": name}), writes) {
            return;
        }
        if !post(&mut client, &format!("/consumers/{name}/key-auth"), &json!({"key": format!("k-{name}")}), writes) {
            return;
        }
        if number % 3 != 0 {
            update(&|expected| _ = (expected.uncertain.remove(&name), expected.present.insert(name.clone())));
            continue;
        }
        match client.request("DELETE", &format!("/consumers/{name}"), &[], b"", LIMIT) {
            Ok(response) if response.status == 204 => {
                writes.fetch_add(1, Ordering::SeqCst);
                update(&|expected| _ = (expected.uncertain.remove(&name), expected.absent.insert(name.clone())));
            }
            _ => return,
        }
    }
}

fn post(client: &mut Client, path: &str, body: &Value, writes: &AtomicUsize) -> bool {
    let kind = [("Content-Type".to_owned(), "application/json".to_owned())];
    let response = client.request("POST", path, &kind, body.to_string().as_bytes(), LIMIT);
    let created = response.is_ok_and(|response| response.status == 201);
    writes.fetch_add(usize::from(created), Ordering::SeqCst);
    created
}

/// Returns the keys whose consumer does not exist.
fn orphans<'a>(consumers: &BTreeMap<String, Value>, keys: &'a BTreeMap<String, Value>) -> Vec<&'a Value> {
    let ids: BTreeSet<&str> = consumers.values().filter_map(|consumer| consumer["id"].as_str()).collect();
    keys.values().filter(|key| !ids.contains(key["consumer"]["id"].as_str().unwrap())).collect()
}

/// Waits until the node has all acknowledged writes, because it may read its store only after it has become ready. Then
/// checks the remaining entities.
fn check(node: &Node, expected: &ExpectedState, seed: u64) {
    let start = Instant::now();
    let (consumers, keys) = loop {
        let consumers = entities_by(node, "/consumers", "username");
        let keys = entities_by(node, "/key-auths", "key");
        let has_key = |name: &String| keys.contains_key(&format!("k-{name}"));
        let complete = expected.present.iter().all(|name| consumers.contains_key(name) && has_key(name));
        let gone = expected.absent.iter().all(|name| !consumers.contains_key(name));
        // An unacknowledged transaction may become visible between the two reads.
        if (complete && gone && orphans(&consumers, &keys).is_empty()) || start.elapsed() > LIMIT {
            break (consumers, keys);
        }
    };
    let lost: Vec<_> = expected.present.iter().filter(|name| !consumers.contains_key(*name)).collect();
    assert!(lost.is_empty(), "seed {seed}: acknowledged consumers are lost: {lost:?}\n{}", node.log());
    let keyless: Vec<_> = expected.present.iter().filter(|name| !keys.contains_key(&format!("k-{name}"))).collect();
    assert!(keyless.is_empty(), "seed {seed}: acknowledged keys are lost: {keyless:?}");
    let undeleted: Vec<_> = expected.absent.iter().filter(|name| consumers.contains_key(*name)).collect();
    assert!(undeleted.is_empty(), "seed {seed}: deleted consumers are back: {undeleted:?}");
    let known: BTreeSet<&str> = expected.present.iter().chain(&expected.uncertain).map(String::as_str).collect();
    let unexpected: Vec<_> = consumers.keys().filter(|name| !known.contains(name.as_str())).collect();
    assert!(unexpected.is_empty(), "seed {seed}: unexpected consumers: {unexpected:?}");
    let orphans = orphans(&consumers, &keys);
    assert!(orphans.is_empty(), "seed {seed}: keys without their consumer: {orphans:?}");
}

/// Returns all entities of a collection by the value of `member`.
fn entities_by(node: &Node, path: &str, member: &str) -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    let mut offset = String::new();
    loop {
        let page = node.read(&format!("{path}?size=1000{offset}"));
        for entity in page["data"].as_array().expect("a list") {
            found.insert(entity[member].as_str().unwrap_or_default().to_owned(), entity.clone());
        }
        match page["offset"].as_str() {
            Some(next) => offset = format!("&offset={next}"),
            None => return found,
        }
    }
}

fn next_random(random: u64) -> u64 {
    let mut x = random;
    x ^= x << 13;
    x ^= x >> 7;
    x ^ (x << 17)
}
