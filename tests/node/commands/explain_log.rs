//! `tidegate explain --log`: the requests in a log of Kong that would get another route or none.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Read, Write};
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use serde_json::{Value, json};
use uuid::Uuid;

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::commands::command::check;
use crate::harness::backend::{Backend, read_head};
use crate::harness::gauges;
use crate::harness::process::{Node, START_LIMIT};

const APPLIED: &str = "wait=all&timeout_ms=1m";

fn gateway(backend: &Backend) -> Node {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    root.expect(201, "POST /services", &json!({"name": "s", "url": backend.url(), "tags": ["team"]}));
    for route in [
        json!({"name": "orders", "paths": ["/orders"], "tags": ["team"]}),
        json!({"name": "orders-2", "paths": ["/orders"], "headers": {"X-Version": ["2"]}}),
        json!({"name": "shop", "paths": ["/cart"], "hosts": ["shop.test:8000"]}),
        json!({"name": "beta", "expression": r#"http.queries.beta == "1" && http.headers.x_team == "a""#}),
    ] {
        root.expect(201, &format!("POST /services/s/routes?{APPLIED}"), &route);
    }
    node
}

fn entry(target: &str, headers: Value, route: Option<&str>) -> String {
    let url = format!("http://shop.test:8000{target}");
    let entry = json!({
        "request": {"method": "GET", "uri": target, "url": url, "headers": headers},
        "response": {"status": if route.is_some() { 200 } else { 404 }},
        "route": route.map(|name| json!({"id": Uuid::max(), "name": name})),
    });
    entry.to_string()
}

fn access(target: &str, status: u16) -> String {
    format!(r#"192.0.2.7 - - [31/Jan/2027:12:00:00 +0000] "GET {target} HTTP/1.1" {status} 2 "-" "curl/8.5.0""#)
}

fn write_log(node: &Node, lines: &[String]) {
    fs::write(node.prefix().join("kong.log"), lines.join("\n")).unwrap();
}

/// Passes `kong.log` as stdin, and checks the exit status.
#[track_caller]
fn report(node: &Node, options: &str, status: i32) -> Value {
    let mut command = node.command(format!("explain --json --log - {options}").trim());
    let log = File::open(node.prefix().join("kong.log")).unwrap();
    let output = command.current_dir(node.prefix()).stdin(log).output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn differences_are_grouped_and_redacted_and_nothing_is_sent_or_counted() {
    let backend = Backend::responding_ok();
    let node = gateway(&backend);
    let limit = json!({"name": "rate-limiting", "config": {"year": 1, "limit_by": "service"}});
    TokenClient::of(&node, ROOT).expect(201, &format!("POST /plugins?{APPLIED}"), &limit);
    let lines = [
        entry("/orders/<1>", json!({}), Some("orders")),
        entry("/orders", json!({"x-version": "2"}), Some("orders-2")),
        entry("/cart", json!({"host": "shop.test"}), Some("shop")),
        entry("/x?beta=1", json!({"x-team": "a"}), Some("beta")),
        entry("/nothing", json!({}), None),
        entry("/orders/old?apikey=hush&k=hush&hush", json!({}), Some("archive")),
        entry("/orders/old/2", json!({}), Some("archive")),
        entry("/admin/key-auths/hush", json!({}), Some("admin\u{1b}")),
        entry("/cart", json!({}), None),
        entry("/../x", json!({}), Some("orders")),
        r#"{"request":{"uri":"/?apikey=hush"#.to_owned(),
    ];
    write_log(&node, &lines);
    let expected = "        2  another route: archive in Kong, orders here
           line 6: GET shop.test:8000/orders/old?apikey=REDACTED&k=REDACTED&REDACTED
        1  no route: admin in Kong
           line 8: GET shop.test:8000/admin/key-auths/REDACTED
        1  a route where Kong had none: shop here
           line 9: GET shop.test:8000/cart
        1  refused by the gateway: orders in Kong, status 400
           line 10: GET shop.test:8000/../x

Lines: 11, requests: 10, differences: 5
        5  as in Kong
";
    check(&node, "explain --log kong.log", 2, expected, "");
    let all = report(&node, "", 2);
    assert_eq!(all["broken"], json!({"invalid_json": {"count": 1, "lines": [11]}}));
    assert!(!all.to_string().contains("hush"), "{all}");

    write_log(&node, &lines[..5]);
    assert_eq!(report(&node, "", 0)["notes"], json!([]));
    write_log(&node, &[lines[10].clone(), lines[0].clone()]);
    report(&node, "", 3);
    assert_eq!(backend.request_count(), 0);
    assert_eq!(node.status_of("/orders"), 200);
}

#[test]
fn an_access_log_needs_its_hosts_and_shows_only_missing_routes() {
    let node = gateway(&Backend::responding_ok());
    write_log(&node, &[access("/cart/1", 200), access("/cart/2/x", 502), access("/orders", 200), access("/x", 404)]);

    let without_host = report(&node, "", 2);
    assert_eq!(without_host["verdicts"], json!({"routed": 1, "undecided": 1, "no_route": 2}));
    assert!(without_host["findings"][0]["pattern"] == "GET /cart/*" && without_host["findings"][0]["count"] == 2);
    let notes = without_host["notes"].to_string();
    assert!(["any route", "--host", "x-team, x-version"].iter().all(|part| notes.contains(part)), "{notes}");
    let with_hosts = report(&node, "--host a.test --host https://shop.test:8000/", 0);
    assert_eq!(with_hosts["verdicts"], json!({"routed": 3, "undecided": 1}));

    check(&node, "explain --log kong.log --host a.test/x", 1, "", "'a.test/x' is no host");
    check(&node, "explain --log gone.log", 1, "", "cannot read gone.log");
    check(&node, "explain --log -", 1, "", "has no request");
    fs::write(node.prefix().join("log.gz"), b"\x1f\x8b\x08").unwrap();
    check(&node, "explain --log log.gz", 1, "", "zcat FILE");
}

#[test]
fn the_entries_of_file_log_get_the_routes_that_the_proxy_chose() {
    let mut node = gateway(&Backend::responding_ok());
    let log = node.prefix().join("kong.log");
    let plugin = json!({"name": "file-log", "config": {"path": log}});
    TokenClient::of(&node, ROOT).expect(201, &format!("POST /plugins?{APPLIED}"), &plugin);
    let targets = ["/orders?a=1", "/x/../orders", "/%6frders/%C3%A9", "//orders", "/cart"];
    for target in targets {
        node.get(node.proxy, target).unwrap();
    }

    let lines = || fs::read_to_string(&log).unwrap_or_default().matches('\n').count();
    node.wait_for("the log lacks lines", START_LIMIT, |_| lines() == targets.len());
    assert_eq!(report(&node, "", 0)["verdicts"], json!({"same": targets.len()}));
}

#[test]
fn reading_suffices_and_a_scope_hides_foreign_routes() {
    let node = gateway(&Backend::responding_ok());
    let root = TokenClient::of(&node, ROOT);
    write_log(&node, &[entry("/orders", json!({}), Some("orders")), entry("/orders", json!({"x-version": "2"}), None)]);
    let reader = root.issue("reader", "read", Value::Null);
    let team = root.issue("team", "read", json!({"tags": ["team"]}));
    fs::write(node.prefix().join("reader"), &reader.token).unwrap();
    fs::write(node.prefix().join("team"), &team.token).unwrap();
    let audited = root.read("/audit");

    let remote = format!("--admin http://{}", node.admin);
    assert_eq!(report(&node, &format!("{remote} --token-file reader"), 2)["findings"][0]["route"]["name"], "orders-2");
    let of_team = report(&node, &format!("{remote} --token-file team"), 3);
    assert_eq!(of_team["verdicts"], json!({"same": 1, "hidden": 1}));
    assert!(of_team["findings"][0]["route"].is_null());
    assert!(team.expect(200, "POST /debug/match", &json!({"requests": []}))["compared"].is_null());
    assert_eq!(root.read("/audit"), audited);

    check(&node, &format!("explain --log kong.log {remote}"), 1, "", "status 401");
    reader.expect(400, "POST /debug/match", &json!({"requests": [{"url": "/"}]}));
    reader.expect(413, "POST /debug/match", &json!({"requests": "x".repeat(1 << 20)}));
}

#[test]
fn a_lost_answer_and_the_rest_of_a_partial_one_are_requested_again() {
    let calls = AtomicUsize::new(0);
    let admin = Backend::with_handler(move |mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let length = read_head(&mut reader).unwrap().length;
        let body: Value = serde_json::from_reader(reader.take(length)).unwrap();
        let answer = json!({"data": [0], "outcomes": [{"route": {"name": body["requests"][0]["target"]}}]}).to_string();
        if calls.fetch_add(1, Ordering::Relaxed) != 2 {
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{answer}", answer.len()).unwrap();
        }
    });
    let node = Node::new([("database", "off")]);
    write_log(&node, &["/a", "/b", "/c"].map(|path| entry(path, json!({}), Some(path))));
    assert_eq!(report(&node, &format!("--admin {}", admin.url()), 0)["verdicts"], json!({"same": 3}));
}

#[test]
fn a_long_log_with_broken_lines_is_counted_exactly() {
    check_long_log(10_000, 9 << 20);
}

/// All paths and routes of the log are distinct. Returns the peak memory of the command, plus the growth of the node's peak.
/// The command's code is left out: it shares those pages with the node, and a debug build maps over 50 MB of them when idle.
fn check_long_log(lines: usize, longest_line: usize) -> f64 {
    let node = gateway(&Backend::responding_ok());
    let before_mb = node.memory().peak_mb;
    let began = Instant::now();
    let mut command = node.command("explain --json --log -");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    let mut input = BufWriter::new(child.stdin.take().unwrap());
    let template = entry("/orders/@", json!({"accept": "*/*", "user-agent": "curl/8.5.0"}), Some("r@"));
    for number in 1..=lines {
        let line = match number % 100 {
            0 if number % (lines / 2) == 0 => vec![b'x'; longest_line],
            0 => b"\x80\xff\0 binary".to_vec(),
            1 => template[..50].into(),
            2..50 => template.replace('@', &number.to_string()).into(),
            _ => access(&format!("/p{number}?apikey=k"), 200).into(),
        };
        input.write_all(&line).unwrap();
        input.write_all(b"\n").unwrap();
    }
    drop(input);

    // The report is larger than the buffer of a pipe, so the process still exists after the first byte.
    let mut output = child.stdout.take().unwrap();
    let mut text = vec![0];
    output.read_exact(&mut text).unwrap();
    let command_mb = gauges::memory(child.id()).expect("the command runs").data_peak_mb;
    output.read_to_end(&mut text).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(2));

    let report: Value = serde_json::from_slice(&text).unwrap();
    let percent = lines / 100;
    assert_eq!(report["verdicts"], json!({"other_route": 48 * percent, "no_route": 50 * percent}));
    let counts = report["findings"].as_array().unwrap().iter().map(|group| group["count"].as_u64().unwrap());
    assert_eq!((counts.len(), counts.sum::<u64>()), (1_002, 98 * percent as u64));
    let broken = &report["broken"];
    assert_eq!(broken["too_long"], json!({"count": 2, "lines": [lines / 2, lines]}));
    assert!(broken["invalid_json"]["count"] == percent && broken["invalid_json"]["lines"][1] == 101);
    assert!(broken["unknown_format"]["count"] == percent - 2 && broken["unknown_format"]["lines"][0] == 100);

    let node_mb = node.memory().peak_mb - before_mb;
    println!("{lines} lines in {:.1?}: command {command_mb:.1} MB, node +{node_mb:.1} MB", began.elapsed());
    command_mb + node_mb
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: measures the memory of the release program"]
    fn a_million_lines_take_at_most_64_mb() {
        let memory_mb = check_long_log(1_000_000, 100 << 20);
        // Twice the baseline of 32 MB.
        assert!(memory_mb <= 64.0, "{memory_mb} MB");
    }
}
