//! From all that a node of a release has stored, a node gives the answers that the release gave: history, tokens, rollouts,
//! usage, keys, sessions, counts, credits and leases. Its clock shows the time of the recording, so nothing expires.

use std::fs;
use std::io::{BufReader, Read};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;

use crate::harness::backend::read_head;
use crate::harness::clock::Clock;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::scenario::client::Client;
use crate::storage::releases::{RECORDED_DATABASE, Release, bind_recorded, now_s, remove_new_members, run};

/// Address of the provider of OpenID Connect in the samples, and of the receiver of messages. It never responds.
const RECORDED_PROVIDER: (&str, u16) = ("127.0.9.9", 15433);
/// Number of units that the consumer of the samples has used.
const RECORDED_UNITS: u64 = 24;

#[test]
fn the_whole_prefix_of_an_embedded_store_gives_the_answers_of_its_release() {
    for sample in Release::samples("whole/embedded") {
        check(&sample, Node::new([("database", "embedded")]), true);
    }
}

#[test]
fn a_whole_database_gives_the_answers_of_its_release_with_its_prefix_and_on_a_new_disk() {
    for sample in Release::samples("whole/postgres") {
        for has_prefix in [true, false] {
            check(&sample, node_with_database(&sample), has_prefix);
        }
    }
}

#[test]
fn a_prefix_after_a_crash_during_a_hand_over_gives_the_answers_of_its_release() {
    for sample in Release::samples("whole/off") {
        check(&sample, Node::new([("database", "off")]), true);
    }
}

#[test]
fn the_changes_beside_a_local_snapshot_give_the_answers_of_their_release() {
    let _silent_database = bind_recorded(RECORDED_DATABASE);
    let (host, port) = RECORDED_DATABASE;
    for sample in Release::samples("whole/outage") {
        check(&sample, Node::new([("database", "postgres"), ("pg_host", host), ("pg_port", &port.to_string())]), true);
    }
}

#[test]
fn evicted_days_give_the_answers_of_their_release() {
    for sample in Release::samples("whole/evicted") {
        check(&sample, node_with_database(&sample), true);
    }
}

#[test]
fn an_import_from_kong_continues_that_of_a_release() {
    for sample in Release::samples("whole/kong") {
        check(&sample, node_with_database(&sample), false);
    }
}

fn node_with_database(sample: &Release) -> Node {
    let database = Server::shared().create_empty_database();
    database.sql(&String::from_utf8(sample.unpack("postgres.sql")).unwrap());
    let node = Node::new(settings_of(&database));
    run(&node, &["migrations", "up"]);
    node
}

fn check(sample: &Release, mut node: Node, has_prefix: bool) {
    Clock::require_movable();
    let provider = bind_recorded(RECORDED_PROVIDER);
    let recorded: Value = serde_json::from_slice(&fs::read(sample.folder.join("answers.json")).unwrap()).unwrap();
    for (name, value) in recorded["settings"].as_object().unwrap() {
        node.change_setting(name, value.as_str().unwrap());
    }
    node.change_setting("cluster_listen", &free_address().to_string());
    if has_prefix {
        unpack(&sample.folder.join("prefix"), node.prefix());
        stamp_as_original(&node.prefix().join("leases"));
    }

    let age_s = now_s() - recorded["recorded_at"].as_i64().unwrap();
    match age_s {
        0.. => node.limits = Some(format!("export DEBUG_CLOCK_LAG_S={age_s}")),
        _ => node.clock.set_offset(Duration::from_secs(age_s.unsigned_abs())),
    }
    if let Some(command) = recorded["command"].as_str() {
        run(&node, &[command]);
    }
    let mut node = node.into_ready();
    if recorded["message"].is_object() {
        assert_eq!(receive_message(&mut node, &provider), recorded["message"]);
    }
    if !has_prefix && sample.folder.ends_with("postgres") {
        wait_for_usage(&mut node);
    }

    for step in recorded["steps"].as_array().unwrap().iter().filter(|step| has_prefix || step["needs_prefix"] == false)
    {
        check_step(&node, step);
    }
}

/// Waits until a node on a new disk has fetched what it reads from the database in the background.
fn wait_for_usage(node: &mut Node) {
    node.wait_for("the usage and the uses of keys do not arrive", START_LIMIT, |node| {
        let keys = node.read("/key-auths");
        let report = node.read("/usage/report");
        keys["data"].as_array().unwrap().iter().any(|key| key["last_used_at"].is_number())
            && report["data"][0]["units"] == RECORDED_UNITS
    });
}

/// Returns the body of the first request that the node sends to `receiver`.
fn receive_message(node: &mut Node, receiver: &TcpListener) -> Value {
    receiver.set_nonblocking(true).unwrap();
    let mut accepted = None;
    node.wait_for("the node does not send the stored message", 3 * START_LIMIT, |_| {
        accepted = receiver.accept().ok();
        accepted.is_some()
    });

    let mut reader = BufReader::new(accepted.unwrap().0);
    let length = read_head(&mut reader).unwrap().length;
    serde_json::from_reader(reader.take(length)).unwrap()
}

fn check_step(node: &Node, step: &Value) {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut headers =
        Vec::from_iter(step["headers"].as_object().unwrap().iter().map(|(name, it)| (name.clone(), text(it))));
    let mut body = String::new();
    if !step["body"].is_null() {
        headers.push(("Content-Type".to_owned(), "application/json".to_owned()));
        body = step["body"].to_string();
    }

    let mut client = Client::new(if step["port"] == "admin" { node.admin } else { node.proxy }, false);
    let path = text(&step["path"]);
    let response = client.request(&text(&step["method"]), &path, &headers, body.as_bytes(), START_LIMIT).unwrap();
    assert_eq!(step["status"], response.status, "{step}: {}\n{}", response.text(), node.log());

    let mut answer = response.json().unwrap_or_default();
    if let Some(entries) = answer.get_mut("data").and_then(Value::as_array_mut) {
        // This entry is not from the sample: the node writes it soon after a start that follows a crash or a restore.
        entries.retain(|entry| entry["action"] != "abort running");
    }
    remove_new_members(&mut answer, &step["answer"]);
    for (name, recorded) in step["answer"].as_object().unwrap() {
        assert!(answer[name] == *recorded, "{path}: {name} is\n{}\nand was\n{recorded}", answer[name]);
    }
}

fn unpack(packed: &Path, folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    for entry in fs::read_dir(packed).unwrap() {
        let path = entry.unwrap().path();
        let target = folder.join(path.file_stem().unwrap());
        if path.is_dir() {
            unpack(&path, &target);
        } else {
            fs::write(target, zstd::decode_all(fs::File::open(path).unwrap()).unwrap()).unwrap();
        }
    }
}

/// A node ignores a copy of its leases. Writes the stamp that the release would have given this file into its first line.
fn stamp_as_original(leases: &Path) {
    let Ok(metadata) = fs::metadata(leases) else { return };
    let created_ns = metadata.created().map_or(0, |time| time.duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64);

    let text = fs::read_to_string(leases).unwrap();
    let (header, records) = text.split_once('\n').unwrap();
    let (format, _) = header.rsplit_once(' ').unwrap();
    fs::write(leases, format!("{format} {}\n{records}", metadata.ino() ^ created_ns)).unwrap();
}
