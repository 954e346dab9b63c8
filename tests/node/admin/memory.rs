//! Hostile request bodies to the Admin API take little memory. Without limits in the parsers, they would take hundreds
//! of times their length. Reads that show little hold no copy of the configuration.

use std::time::Duration;

use serde_json::json;

use crate::harness::gauges;
use crate::harness::process::Node;
use crate::scenario::client::Client;

/// Length of each body in bytes.
const LEN: usize = 1_000_000;

/// Maximum memory in MB that a request may take. All bodies of this test are rejected; an accepted configuration also
/// takes memory for its entities.
const REQUEST_MB_MAX: f64 = 64.0;

/// Upper bound in MB of the resident memory of an idle release build.
const IDLE_MB: f64 = 30.0;

/// Time limit for a response. A configuration is parsed on a thread of low priority.
const RESPONSE_LIMIT: Duration = Duration::from_secs(600);

const TOKEN: &str = "a-token-that-is-long-enough-for-the-node";

const JSON: &str = "application/json";
const YAML: &str = "text/yaml";
const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data; boundary=b";

/// Returns `start`, as many repetitions of `part` as fit, and `end`.
fn repeated(start: &str, part: &str, end: &str) -> String {
    format!("{start}{}{end}", part.repeat((LEN - start.len() - end.len()) / part.len()))
}

/// Returns lists or objects that are nested as deeply as the length allows.
fn nested(open: &str, close: &str) -> String {
    let depth = LEN / (open.len() + close.len());
    format!("{}1{}", open.repeat(depth), close.repeat(depth))
}

/// Returns `start` and as many members as fit. Each consists of `before`, a number that makes it unique, and `after`.
fn named(start: &str, before: &str, after: &str) -> String {
    let mut text = start.to_owned();
    for number in 0.. {
        if text.len() + before.len() + after.len() + 9 > LEN {
            return text;
        }
        text += &format!("{before}{number}{after}");
    }
    text
}

/// Returns YAML whose anchors refer to each other, so that each line doubles the number of elements.
fn aliases() -> String {
    let lines = (1..40).map(|at| format!("a{at}: &a{at} [*a{}, *a{}]\n", at - 1, at - 1));
    repeated(&format!("a0: &a0 [x, x]\n{}", lines.collect::<String>()), "# x\n", "")
}

/// Returns media types and bodies of requests that create an entity.
fn entity_bodies() -> Vec<(&'static str, String)> {
    let members = |value: &str| named("{\"a\":1", ",\"", &format!("\":{value}")) + "}";
    vec![
        (JSON, repeated("{\"tags\":[0", ",0", "]}")),
        (JSON, repeated("{\"tags\":[{}", ",{}", "]}")),
        (JSON, repeated("{\"tags\":[\"\"", ",\"\"", "]}")),
        (JSON, repeated("{\"tags\":[{\"\":0}", ",{\"\":0}", "]}")),
        (JSON, repeated("{\"tags\":[\"\\u0000", "\\u0000", "\"]}")),
        (JSON, nested("[", "]")),
        (JSON, nested("{\"a\":", "}")),
        (JSON, members("0")),
        (JSON, members("{}")),
        (JSON, repeated("{\"", "a", "\":1}")),
        (FORM, repeated("a", "[1]", "=1")),
        (FORM, repeated("a", ".a", "=1")),
        (FORM, named("a=1", "&tags[", "]=1")),
        (FORM, repeated("config=", "%00", "")),
        (MULTIPART, repeated("--b\r\n", "Content-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--b\r\n", "")),
        (MULTIPART, repeated("--b\r\nContent-Disposition: form-data; name=\"", "a.", "\"\r\n\r\n1\r\n--b--\r\n")),
    ]
}

/// Returns media types and bodies of requests that load a declarative configuration.
fn config_bodies() -> Vec<(&'static str, String)> {
    let version = "_format_version: '3.0'\n";
    let list = |kind: &str, entity: &str| {
        let start = format!("{{\"_format_version\":\"3.0\",\"{kind}\":[{entity}");
        repeated(&start, &format!(",{entity}"), "]}")
    };
    let json = [
        list("services", "{}"),
        list("services", "0"),
        list("services", "{\"host\":\"a\",\"routes\":[{},{}]}"),
        list("consumers", "{\"username\":\"a\"}"),
        list("plugins", "{\"name\":\"rate-limiting\"}"),
        named("{\"_format_version\":\"3.0\",\"consumers\":[{}", ",{\"username\":\"", "\"}") + "]}",
    ];
    let yaml = [
        aliases(),
        repeated(version, "? ", ""),
        repeated(version, "- ", ""),
        repeated(version, "a:\n", ""),
        repeated(version, "--- 1\n", ""),
        repeated(&format!("{version}services:\n"), "- {}\n", ""),
        repeated(&format!("{version}services: &a [1]\nroutes: [*a"), ",*a", "]"),
        named(&format!("{version}consumers:\n"), "- username: ", "\n"),
        named(version, "a", ": 1\n"),
        nested("[", "]"),
        nested("{a: ", "}"),
    ];
    let texts = json.iter().map(|text| (YAML, format!("# YAML\n{text}"))).collect::<Vec<_>>();
    let json = json.into_iter().map(|text| (JSON, text));
    json.chain(texts).chain(yaml.map(|text| (YAML, text))).collect()
}

fn start(database: &str) -> Node {
    let config = "{_format_version: '3.0', consumers: [{username: first}]}";
    let mut node = Node::new([("database", database), ("declarative_config_string", config)]);
    node.return_freed_memory();
    node.start_ready();
    node
}

/// Sends the bodies, one after the other, with the method and path in `line`. Checks the memory and the form of the
/// responses.
fn check(node: &Node, line: &str, bodies: &[(&'static str, String)]) {
    let (method, path) = line.split_once(' ').unwrap();
    for (media, body) in bodies {
        gauges::reset_peak(node.pid());
        let before = node.memory().resident_mb;
        let headers = [("Content-Type".to_owned(), (*media).to_owned())];
        let mut client = Client::new(node.admin, false);
        let response = client.request(method, path, &headers, body.as_bytes(), RESPONSE_LIMIT).unwrap();
        let taken = node.memory().peak_mb - before;
        let name = format!("{line} with {media} {}", body[..60].escape_debug());
        println!("{taken:5.1} MB, status {}: {name}", response.status);
        assert!(taken <= REQUEST_MB_MAX, "{taken} MB for {name}");
        let has_message = response.json().is_some_and(|json| json["message"].is_string());
        assert!((400..500).contains(&response.status) && has_message, "{name}: {}", response.text());
    }
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: measures the memory of the release program"]
    fn reads_of_the_history_and_of_a_rollout_do_not_copy_all_plugins() {
        let plugins =
            ["key-auth", "cors", "correlation-id", "bot-detection"].map(|it| json!({"name": it, "tags": ["shop"]}));
        let route = |number| json!({"paths": [format!("/{number}/")], "tags": ["shop"], "plugins": plugins});
        let mut node = Node::new([("database", "embedded"), ("admin_token", TOKEN)]);
        let routes = Vec::from_iter((0..2_000).map(route));
        node.import(&json!({"_format_version": "3.0", "routes": routes}).to_string());
        node.return_freed_memory();
        node.start();
        node.wait_ready(RESPONSE_LIMIT);

        let call = |token: &str, method: &str, path: &str, body: &str| {
            let headers =
                [("Content-Type", JSON), ("Kong-Admin-Token", token)].map(|(a, b)| (a.to_owned(), b.to_owned()));
            let mut client = Client::new(node.admin, false);
            let response = client.request(method, path, &headers, body.as_bytes(), RESPONSE_LIMIT).unwrap();
            assert!(response.status < 300, "{path}: {}", response.text());
            response.json().unwrap()
        };
        let import = call(TOKEN, "GET", "/history", "")["data"][0]["id"].take();
        let team =
            call(TOKEN, "POST", "/admin_tokens", r#"{"name": "shop", "role": "read", "scope": {"tags": ["shop"]}}"#);
        call(TOKEN, "POST", "/rollouts", r#"{"name": "next"}"#);

        for (token, path, mb_max) in [
            (team["token"].as_str().unwrap(), format!("/history/{}?size=1", import.as_str().unwrap()), 2.0),
            (TOKEN, "/debug/match?url=/7/&rollout=next".to_owned(), 3.0),
        ] {
            gauges::reset_peak(node.pid());
            // The code that the first call loads does not count.
            let before = node.memory().data_peak_mb;
            call(token, "GET", &path, "");
            let taken = node.memory().data_peak_mb - before;
            println!("{taken:.1} MB for {path}");
            assert!(taken <= mb_max, "{taken} MB for {path}");
        }
    }

    #[test]
    #[ignore = "suite capacity: measures the memory of the release program"]
    fn a_refused_configuration_of_the_largest_size_fits_a_small_machine() {
        let list = |start: &str, element: &str, end: &str| {
            format!("{start}{}{end}", element.repeat(9_000_000 / element.len()))
        };
        let json = |member: &str, element: &str| {
            (JSON, list(&format!("{{\"_format_version\":\"3.0\",\"{member}\":["), &format!("{element},"), "0]}"))
        };
        for (media, body) in [
            json("services", "[]"),
            json("services", "{}"),
            json("services", r#"{"name":"no-host-in-here"}"#),
            json("unknown", "[]    "),
            (YAML, list("_format_version: '3.0'\nservices: &a\n", "- []\n", "")),
        ] {
            let node = start("off");
            let before = node.memory().peak_mb;
            let headers = [("Content-Type".to_owned(), media.to_owned())];
            let response = Client::new(node.admin, false)
                .request("POST", "/config", &headers, body.as_bytes(), RESPONSE_LIMIT)
                .unwrap();
            let peak = node.memory().peak_mb - before + IDLE_MB;
            println!("{peak:5.1} MB: {}", body[..60].escape_debug());
            assert!(response.status == 400 && peak <= 160.0, "status {}, {peak} MB: {}", response.status, &body[..60]);
        }
    }

    #[test]
    #[ignore = "suite capacity: measures the memory of the release program"]
    fn large_bodies_take_little_memory() {
        let node = start("off");
        check(&node, "POST /config?flatten_errors=1", &config_bodies());
        let node = start("embedded");
        check(&node, "POST /services", &entity_bodies());
        let operations = ["0", r#"{"method":"DELETE","path":"/a"}"#];
        let batches =
            operations.map(|operation| (JSON, repeated(&format!("[{operation}"), &format!(",{operation}"), "]")));
        check(&node, "POST /batch", &batches);
    }
}
