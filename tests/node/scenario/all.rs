//! Plays all recorded scenarios against nodes with one store.
//!
//! `pending.txt` lists scenarios that need a missing feature or differ on purpose, with the reason. A listed scenario
//! that passes is an error, so the list stays current.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;

use serde_json::Value;

use crate::harness::process::{Node, free_address};
use crate::scenario::client::Client;
use crate::scenario::player::{Player, listeners_of};
use crate::scenario::upstream::Upstream;

/// Number of scenario files that are played in parallel, each against its own node. Much of their time is spent
/// waiting.
const PARALLEL_FILES: usize = 6;

/// Protocol of the requests to the proxy's listener without TLS.
#[derive(Clone, Copy, PartialEq)]
pub enum Protocol {
    Http1,
    /// Only the scenarios of plugins are played.
    Http2,
}

/// The result of one scenario.
struct ScenarioResult {
    topic: String,
    name: String,
    failure: Option<String>,
}

/// Plays the scenarios and compares the results with the entries of `pending.txt` for `store`. The run over HTTP/2 has
/// entries of its own, for the store `http2`.
pub fn play_all(store: &str, settings: &(dyn Fn() -> Vec<(String, String)> + Sync), protocol: Protocol) {
    let pending = pending(store);
    let mut files = scenario_files();
    if protocol == Protocol::Http2 {
        files.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("plugin-")));
    }
    assert!(!files.is_empty(), "SCENARIOS selects no file");
    let files = Mutex::new(files);
    let results = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..PARALLEL_FILES {
            scope.spawn(|| {
                loop {
                    let Some(file) = files.lock().expect("no player panicked").pop() else { return };
                    let played = play_file(&file, settings, protocol, &pending);
                    results.lock().expect("no player panicked").extend(played);
                }
            });
        }
    });
    let results = results.into_inner().expect("no player panicked");
    report(&results, &pending);
    if protocol == Protocol::Http1 && std::env::var_os("SCENARIOS").is_none() {
        check_pending(&results, &pending);
    }
}

fn play_file(
    path: &Path,
    settings: &dyn Fn() -> Vec<(String, String)>,
    protocol: Protocol,
    pending: &BTreeMap<(String, String), String>,
) -> Vec<ScenarioResult> {
    let document = read(path);
    let topic = document["topic"].as_str().unwrap_or_default().to_owned();
    let [http1, tls, http2, stream, stream_tls] = std::array::from_fn(|_| free_address());
    let listeners = ("proxy_listen".to_owned(), format!("{http1}, {tls} ssl http2, {http2} http2"));
    let streams = ("stream_listen".to_owned(), format!("{stream}, {stream_tls} ssl"));
    let traces = ("tracing_instrumentations".to_owned(), "all".to_owned());
    let mut node = Node::new(settings().into_iter().chain([listeners, streams, traces]));
    (node.proxy, node.proxytls) = (http1, tls);
    node.start_ready();
    let proxy = match protocol {
        Protocol::Http1 => Client::new(http1, false),
        Protocol::Http2 => Client::http2(http2, http1),
    };
    let mut clients = BTreeMap::from([
        ("admin", Client::new(node.admin, false)),
        ("proxy", proxy),
        ("proxytls", Client::new(node.proxytls, true)),
        ("status", Client::new(node.status, false)),
        ("stream", Client::new(stream, false)),
        ("streamtls", Client::new(stream_tls, true)),
    ]);
    let scenarios = document["scenarios"].as_array().expect("a list of scenarios");
    let needs_dbless = scenarios.iter().flat_map(listeners_of).any(|listener| listener.starts_with("dbless"));
    let dbless = needs_dbless.then(|| {
        // A node without any entity is not ready.
        let configuration = "{_format_version: '3.0', consumers: [{username: first}]}";
        let configuration = ("declarative_config_string".to_owned(), configuration.to_owned());
        Node::started([("database".to_owned(), "off".to_owned()), configuration])
    });
    if let Some(node) = &dbless {
        clients.insert("dbless", Client::new(node.admin, false));
        clients.insert("dblessproxy", Client::new(node.proxy, false));
    }
    let upstream = Upstream::start().expect("the upstreams start");
    let mut player = Player { clients, upstream, clock: node.clock.clone(), expects_failure: false };
    let one = |scenario: &Value| {
        let name = scenario["name"].as_str().unwrap_or_default().to_owned();
        player.expects_failure = pending.contains_key(&(topic.clone(), name.clone()));
        ScenarioResult { topic: topic.clone(), name, failure: player.play(scenario) }
    };
    scenarios.iter().map(one).collect()
}

fn report(results: &[ScenarioResult], pending: &BTreeMap<(String, String), String>) {
    let mut errors = Vec::new();
    let (mut passed, mut pending_count) = (0, 0);
    for one in results {
        let reason = pending.get(&(one.topic.clone(), one.name.clone()));
        match (&one.failure, reason) {
            (None, None) => passed += 1,
            (Some(_), Some(_)) => pending_count += 1,
            (Some(reason), None) => errors.push(format!("{} | {} | {reason}", one.topic, one.name)),
            (None, Some(reason)) => {
                errors.push(format!("{} | {} | passes, take it off pending.txt ({reason})", one.topic, one.name));
            }
        }
    }
    println!("scenarios: {passed} passed, {pending_count} pending, {} wrong", errors.len());
    errors.sort();
    assert!(errors.is_empty(), "{} scenarios:\n{}", errors.len(), errors.join("\n"));
}

/// Checks that all pending scenarios were played.
fn check_pending(results: &[ScenarioResult], pending: &BTreeMap<(String, String), String>) {
    let unknown: Vec<_> =
        pending.keys().filter(|(topic, name)| !results.iter().any(|p| p.topic == *topic && p.name == *name)).collect();
    assert!(unknown.is_empty(), "pending.txt lists scenarios that do not exist: {unknown:?}");
}

/// Returns the scenario files sorted by size. They are taken from the end, so the largest starts first. The environment
/// variable `SCENARIOS` selects those whose path contains a text.
fn scenario_files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let only = std::env::var("SCENARIOS").unwrap_or_default();
    let entries = std::fs::read_dir(folder).expect("tests/scenarios");
    let mut files: Vec<PathBuf> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "json"))
        .filter(|path| path.to_string_lossy().contains(&only))
        .collect();
    files.sort_by_key(|path| path.metadata().map_or(0, |data| data.len()));
    files
}

fn read(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).expect("a readable scenario file");
    serde_json::from_str(&text).expect("a scenario file is JSON")
}

/// Returns the entries of `pending.txt` that apply to this store: reasons by topic and name.
fn pending(store: &str) -> BTreeMap<(String, String), String> {
    let lines = include_str!("../pending.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let parts: Vec<&str> = line.split(" | ").collect();
            assert_eq!(parts.len(), 3, "pending.txt: not TOPIC | NAME | REASON: {line}");
            ((parts[0].to_owned(), parts[1].to_owned()), parts[2].to_owned())
        })
        .filter(|(_, reason)| !reason.starts_with("on ") || reason.starts_with(&format!("on {store}:")))
        .collect()
}
