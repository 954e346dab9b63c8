//! Responses 102 and 103 on their way to curl, by HTTP/1.1 and HTTP/2 on both sides.

use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::curl;
use crate::harness::process::Node;
use crate::harness::requests;

const INTERIM: &str = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 102 Processing\r\nLink: hidden\r\n\r\n\
    HTTP/1.1 103 hidden\r\nLink: </a>\r\nLink: </b>\r\nSet-Cookie: hidden\r\nFly-Replay: hidden\r\n\
    Connection: Referrer-Policy\r\nReferrer-Policy: hidden\r\n\r\n";
const FINAL: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn add_service(node: &Node, name: &str, url: &str, tags: Value) {
    node.admin_ok("PUT", &format!("/services/{name}"), &json!({"url": url, "tags": tags, "read_timeout": 600_000}));
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
}

#[test]
fn interim_responses_reach_the_clients_that_bear_them() {
    let node = Node::started([("database", "embedded")]);
    let gateway = format!("https://{}", node.proxytls);
    let url = Backend::always(format!("{INTERIM}{FINAL}")).url();
    let long_hint = format!("HTTP/1.1 103 Early Hints\r\nLink: {}\r\n\r\n", "x".repeat(3_000));
    add_service(&node, "default", &url, json!([]));
    add_service(&node, "on", &url, json!(["interim-responses:on"]));
    add_service(&node, "off", &url, json!(["interim-responses:off"]));
    add_service(&node, "h2", &format!("{gateway}/default"), json!(["http-version:2", "interim-responses:on"]));
    add_service(&node, "many", &Backend::always(long_hint.repeat(60) + FINAL).url(), json!([]));
    add_service(&node, "edited", &url, json!([]));
    let plugin = json!({"name": "response-transformer", "config": {"remove": {"headers": ["link"]}}});
    node.admin_ok("POST", "/services/edited/plugins", &plugin);

    let all = "102 103 </a> </b> 200";
    for (path, version, expected) in [
        ("default", "--http2", all),
        ("default", "--http1.1", "200"),
        ("on", "--http1.1", all),
        ("on", "--http1.0", "200"),
        ("off", "--http2", "200"),
        ("h2", "--http2", all),
        ("h2", "--http1.1", all),
        ("many", "--http2", "103 103 103 103 200"),
        ("edited", "--http2", "102 200"),
    ] {
        // The second request uses the same connection.
        let url = format!("{gateway}/{path}");
        let alpn = if version == "--http2" { "--alpn" } else { "--no-alpn" };
        let output = curl::command().args(["--include", version, alpn, &url, &url]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let lines = text.lines().filter(|line| line.starts_with("HTTP/") || line.to_lowercase().starts_with("link: <"));
        let seen = Vec::from_iter(lines.filter_map(|line| line.split(' ').nth(1)));
        assert_eq!(seen.join(" "), [expected; 2].join(" "), "{path} {version}: {output:?}");
        assert!(!text.contains("hidden"), "{path} {version}: {text}");
    }
}

#[test]
fn an_interim_response_does_not_wait_for_the_final_one() {
    let node = Node::started([("database", "embedded")]);
    add_service(&node, "inner", &Backend::always(INTERIM).url(), json!([]));
    let tags = json!(["http-version:2", "interim-responses:on"]);
    add_service(&node, "outer", &format!("https://{}/inner", node.proxytls), tags);

    let client = requests::begin(node.proxy, b"GET /outer HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(BufReader::new(client).lines().next().unwrap().unwrap(), "HTTP/1.1 102 Processing");
}
