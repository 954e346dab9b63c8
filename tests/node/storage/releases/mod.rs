//! What earlier releases stored must open with the same entities. `tests/releases/README.md` describes the samples.

mod interface;
mod limits;
mod whole;

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::scenario::client::Client;

/// Address of the database of the recorded nodes. A local snapshot is used only with the address that it was saved for.
const RECORDED_DATABASE: (&str, u16) = ("127.0.9.9", 15432);
/// The release whose exports have the remaining seconds as `ttl`. Later ones have the time of the expiry.
const EXPORTS_REMAINING_SECONDS: &str = "0a197d3";
/// Allowed difference between two times of expiry: `ttl` is rounded, and a recording takes a moment.
const EXPIRY_TOLERANCE_S: i64 = 5;

#[test]
fn the_version_is_greater_than_that_of_every_recorded_release() {
    let numbers = |version: &str| Vec::from_iter(version.trim().split('.').map(|part| part.parse::<u32>().unwrap()));
    let output = Node::new([("database", "off")]).command("version").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let own = printed.split(['+', '-']).next().unwrap();

    for release in Release::all() {
        let released = std::fs::read_to_string(release.folder.join("version")).unwrap();
        assert!(numbers(own) > numbers(&released), "raise the version {own}: {:?} is {released}", release.folder);
    }
}

#[test]
fn embedded_stores_of_releases_open() {
    for release in Release::all() {
        let mut node = Node::new([("database", "embedded")]);
        std::fs::write(node.prefix().join("tidegate.redb"), release.unpack("tidegate.redb")).unwrap();
        let listing = release.listing("embedded.json");
        start(&mut node);
        listing.check(&node);
        check_write_and_restart(&mut node, &listing);
    }
}

#[test]
fn databases_of_releases_open() {
    for release in Release::all() {
        let database = Server::shared().create_empty_database();
        database.sql(&String::from_utf8(release.unpack("postgres.sql")).unwrap());
        let mut node = Node::new(settings_of(&database));
        run(&node, &["migrations", "up"]);
        let listing = release.listing("postgres.json");
        start(&mut node);
        listing.check(&node);
        check_write_and_restart(&mut node, &listing);
    }
}

#[test]
fn local_snapshots_of_releases_open_while_the_database_is_silent() {
    let _silent_database = bind_recorded(RECORDED_DATABASE);
    let check = |release: Release| {
        let (host, port) = (RECORDED_DATABASE.0, RECORDED_DATABASE.1.to_string());
        let mut node = Node::new([("database", "postgres"), ("pg_host", host), ("pg_port", &port)]);
        release.copy("postgres.snapshot", &node);
        start(&mut node);
        release.listing("postgres.json").check(&node);
    };
    // All at once, because each read of the Admin API waits for the database.
    thread::scope(|scope| Release::all().into_iter().for_each(|release| _ = scope.spawn(move || check(release))));
}

#[test]
fn declarative_snapshots_of_releases_open() {
    for release in Release::all() {
        let mut node = Node::new([("database", "off")]);
        release.copy("declarative.snapshot", &node);
        start(&mut node);
        release.listing("declarative.json").check(&node);
    }
}

#[test]
fn exports_of_releases_import_with_valid_keys_valid_and_expired_keys_expired() {
    for release in Release::all() {
        let export = release.folder.join("export.yml");
        assert!(std::fs::read_to_string(&export).unwrap().contains("expired"), "the sample has an expired key");
        let mut listing = release.listing("embedded.json");
        let mut node = Node::new([("database", "embedded")]);
        let before_s = now_s();
        run(&node, &["config", "db_import", export.to_str().unwrap()]);
        if release.folder.ends_with(EXPORTS_REMAINING_SECONDS) {
            listing.ttl_start_s = (before_s, now_s());
        }
        // Exports have no sessions, and an import is an update of each entity.
        listing.lists.remove("/sessions");
        for entity in listing.lists.values_mut().flat_map(|list| list.as_array_mut().unwrap()) {
            entity.as_object_mut().unwrap().remove("updated_at");
        }
        start(&mut node);
        listing.check(&node);
    }
}

#[test]
fn a_ttl_in_a_file_is_remaining_seconds_or_a_time() {
    let mut node = Node::new([("database", "embedded")]);
    let before_s = now_s();
    let keys =
        [("hour", 3_600), ("largest", 100_000_000), ("past", 100_000_001), ("time", before_s + 7_200), ("zero", 0)];
    let keys = keys.map(|(key, ttl)| json!({ "key": key, "ttl": ttl }));
    let consumer = json!({ "username": "ann", "keyauth_credentials": keys });
    let file = node.prefix().join("export.json");
    let export = json!({ "_format_version": "3.0", "_transform": false, "consumers": [consumer] });
    std::fs::write(&file, export.to_string()).unwrap();
    run(&node, &["config", "db_import", file.to_str().unwrap()]);
    start(&mut node);
    for (key, ttl_s) in [("hour", 3_600), ("largest", 100_000_000), ("time", 7_200)] {
        let listed_s = node.read(&format!("/key-auths/{key}"))["ttl"].as_i64().unwrap();
        assert!((ttl_s - (now_s() - before_s) - 1..=ttl_s).contains(&listed_s), "{key}: {listed_s}");
    }
    for key in ["past", "zero"] {
        assert_eq!(node.admin("GET", &format!("/key-auths/{key}"), &Value::Null).unwrap().status, 404, "{key}");
    }
}

/// The folder with the samples of one release.
struct Release {
    folder: PathBuf,
}

/// What the Admin API of a release listed, and how its proxy responded.
struct Listing {
    /// Path of the file, for messages.
    name: String,
    /// Entities by the path of their list.
    lists: serde_json::Map<String, Value>,
    requests: Vec<Value>,
    /// Earliest and latest Unix time from which the `ttl` of the entities counts.
    ttl_start_s: (i64, i64),
}

impl Release {
    fn all() -> Vec<Self> {
        let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases")).unwrap();
        let folders = entries.map(|entry| entry.unwrap().path()).filter(|path| path.join("export.yml").is_file());
        let releases: Vec<Self> = folders.map(|folder| Self { folder }).collect();
        assert!(releases.len() >= 2, "samples are missing");
        releases
    }

    /// Returns the folder `below` of each release that has it.
    fn samples(below: &str) -> Vec<Self> {
        let folders = Self::all().into_iter().map(|release| release.folder.join(below));
        let samples: Vec<_> = folders.filter(|folder| folder.is_dir()).map(|folder| Self { folder }).collect();
        assert!(!samples.is_empty(), "the samples {below} are missing");
        samples
    }

    fn unpack(&self, name: &str) -> Vec<u8> {
        zstd::decode_all(std::fs::File::open(self.folder.join(format!("{name}.zst"))).unwrap()).unwrap()
    }

    fn copy(&self, name: &str, node: &Node) {
        std::fs::copy(self.folder.join(name), node.prefix().join(name)).unwrap();
    }

    fn listing(&self, name: &str) -> Listing {
        let path = self.folder.join(name);
        let file: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        let listed_at_s = file["listed_at"].as_i64().unwrap();
        Listing {
            name: path.display().to_string(),
            lists: file["lists"].as_object().unwrap().clone(),
            requests: file["requests"].as_array().unwrap().clone(),
            ttl_start_s: (listed_at_s, listed_at_s),
        }
    }
}

impl Listing {
    fn check(&self, node: &Node) {
        for (path, recorded) in &self.lists {
            self.check_list(node, path, recorded.as_array().unwrap());
        }
        self.requests.iter().for_each(|request| self.check_request(node, request));
    }

    /// Checks that the node lists exactly the recorded entities that have not expired since.
    fn check_list(&self, node: &Node, path: &str, recorded: &[Value]) {
        let place = format!("{} {path}", self.name);
        let before_s = now_s();
        let page = node.read(path);
        let (listed, after_s) = (page["data"].as_array().unwrap(), now_s());
        let recorded: Vec<&Value> = recorded.iter().filter(|entity| !self.has_expired(entity)).collect();
        assert_eq!(listed.len(), recorded.len(), "{place}: {page}");
        for old in recorded {
            let new = listed.iter().find(|new| new["id"] == old["id"]);
            let mut new = new.unwrap_or_else(|| panic!("{place}: {old} is missing")).clone();
            if let Some((old_ttl_s, new_ttl_s)) = old["ttl"].as_i64().zip(new["ttl"].as_i64()) {
                let earliest_s = self.ttl_start_s.0 + old_ttl_s - after_s - EXPIRY_TOLERANCE_S;
                let latest_s = self.ttl_start_s.1 + old_ttl_s - before_s + EXPIRY_TOLERANCE_S;
                assert!((earliest_s..=latest_s).contains(&new_ttl_s), "{place}: {old} has the ttl {new_ttl_s}");
                new["ttl"] = old_ttl_s.into();
            }
            remove_new_members(&mut new, old);
            assert_eq!(new, *old, "{place}");
        }
    }

    fn check_request(&self, node: &Node, request: &Value) {
        let headers = request["headers"].as_object().unwrap().iter();
        let headers: Vec<_> = headers.map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned())).collect();
        let mut keys = self.lists["/key-auths"].as_array().unwrap().iter();
        let has_expired = keys.any(|key| key["key"] == request["headers"]["apikey"] && self.has_expired(key));
        let expected = if has_expired { 401 } else { request["status"].as_u64().unwrap() };
        let path = request["path"].as_str().unwrap();
        let response = Client::new(node.proxy, false).request("GET", path, &headers, b"", START_LIMIT).unwrap();
        assert_eq!(u64::from(response.status), expected, "{}: {request}: {}", self.name, response.text());
    }

    fn has_expired(&self, entity: &Value) -> bool {
        entity["ttl"].as_i64().is_some_and(|ttl_s| self.ttl_start_s.0 + ttl_s < now_s())
    }
}

/// Removes the members that `old` lacks, at every depth. Later releases may add fields.
fn remove_new_members(new: &mut Value, old: &Value) {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            new.retain(|name, _| old.contains_key(name));
            for (name, value) in new {
                remove_new_members(value, &old[name]);
            }
        }
        (Value::Array(new), Value::Array(old)) => {
            for (new, old) in new.iter_mut().zip(old) {
                remove_new_members(new, old);
            }
        }
        _ => {}
    }
}

/// Checks that the store accepts writes, that its unique keys still hold, and that it opens a second time.
fn check_write_and_restart(node: &mut Node, listing: &Listing) {
    assert_eq!(node.admin("POST", "/consumers", &json!({ "username": "ann" })).unwrap().status, 409);
    node.admin_ok("PUT", "/consumers/new", &json!({}));
    node.admin_ok("DELETE", "/consumers/new", &Value::Null);
    assert_eq!(node.stop(START_LIMIT), Some(0));
    start(node);
    listing.check(node);
}

/// Listens on an address in the samples, so that nodes reach nothing else there. Waits while another test has it.
fn bind_recorded(address: (&str, u16)) -> TcpListener {
    let start = Instant::now();
    loop {
        match TcpListener::bind(address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && start.elapsed() < 10 * START_LIMIT => {}
            bound => return bound.unwrap_or_else(|error| panic!("cannot listen on {address:?}: {error}")),
        }
        thread::sleep(Duration::from_millis(50));
    }
}

fn start(node: &mut Node) {
    node.start_ready();
}

fn run(node: &Node, words: &[&str]) {
    let output = node.command(words[0]).args(&words[1..]).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64
}
