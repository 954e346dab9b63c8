//! A flood of refusals is no flood of lines in the error log.

use std::io::Read;
use std::net::SocketAddr;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::streams::{self, LineClient};
use crate::lua::plugin_folder::add_route;
use crate::plugins::logins;
use crate::revocations::blocks::{add_consumer, block, send};

const FLOOD: usize = 100;

/// Repeats a refusal, and checks that the log counts all of them in a few lines with `message`.
#[track_caller]
fn check_flood(node: &Node, message: &str, refuse: impl Fn()) {
    let start = node.log().len();
    for _ in 0..FLOOD {
        refuse();
    }

    // The log keeps its order, so this write follows all lines of the flood.
    let mark = format!("/upstreams/mark-{start}");
    node.admin_ok("PUT", &mark, &json!({}));
    let log = node.wait_for_log(&mark).split_off(start);
    assert!(log.lines().any(|line| line.contains(message) && line.contains(&format!("count={FLOOD}"))), "{log}");
    let is_of_access_log = |line: &str| line.contains("] TCP ");
    assert!(log.lines().filter(|line| !is_of_access_log(line)).count() <= 10, "{log}");
}

/// Sends bytes on a new connection, and waits until the node closes it.
fn send_bytes(address: SocketAddr, bytes: &[u8]) {
    let mut stream = requests::begin(address, bytes);
    let _ = stream.read_to_end(&mut Vec::new());
}

#[test]
fn each_block_gets_a_few_lines_with_its_count_and_the_metric_has_all_refusals() {
    let backend = Backend::responding_ok();
    let tcp = free_address();
    let node = Node::started([("database", "embedded"), ("stream_listen", &tcp.to_string())]);
    let code = "kong.client.authenticate({ username = 'eve' }, { id = 'eve' })";
    add_route(&node, "lua", &backend.url(), &[("pre-function", json!({"access": [code]}))]);
    add_route(&node, "app", &backend.url(), &[("key-auth", json!({}))]);
    streams::add_route(&node, "tcp", "tcp", tcp, json!({"url": format!("tcp://{}", streams::line_service("a"))}));
    add_consumer(&node, "ann");
    let refuse = |path| assert_eq!(send(&node, path, &[("apikey", "ann")]).status, 403);

    let by_name = block(&node, json!({"consumer": {"username": "ann"}}));
    check_flood(&node, &by_name, || refuse("/app"));
    check_flood(&node, &block(&node, json!({"subject": "eve"})), || refuse("/lua"));

    // The write of another block has not restarted the count.
    refuse("/app");
    let by_address = block(&node, json!({"ip": "127.0.0.1"}));
    check_flood(&node, &by_address, || assert_eq!(LineClient::connect(tcp).ask("1"), ""));
    let first_line = format!("{by_name} refuses this client count=1 ");
    assert_eq!(node.log().matches(&first_line).count(), 1);

    refuse("/app");
    let metrics = node.metrics();
    for (by, count) in [("consumer", FLOOD + 1), ("user", FLOOD), ("ip", FLOOD + 1)] {
        assert!(metrics.contains(&format!("tidegate_requests_blocked_total{{by=\"{by}\"}} {count}\n")), "{metrics}");
    }
}

#[test]
fn other_refusals_get_a_few_lines_with_their_count() {
    let provider = logins::provider_of("ann");
    let node = Node::started([("database", "embedded")]);
    logins::add_app(&node, &provider);
    add_route(&node, "broken", &provider.url(), &[("key-auth", json!({"anonymous": "nobody"}))]);
    node.admin_ok("POST", "/services/broken/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/services/app/routes", &json!({"paths": ["/a/b"], "name": "inner"}));
    node.admin_ok("POST", "/routes/inner/plugins", &json!({"name": "key-auth"}));

    for (path, status, message) in [
        ("/app", 401, "openid-connect: request refused"),
        ("/a%2Fb", 400, "its decoded path belongs to a route"),
        ("/broken", 500, "plugin failed"),
    ] {
        check_flood(&node, message, || assert_eq!(send(&node, path, &[]).status, status, "{path}"));
    }
    check_flood(&node, "invalid request head", || send_bytes(node.proxy, b"GET / HTTP/1.1\r\nno colon\r\n\r\n"));
}

#[test]
fn connections_without_their_proxy_header_get_a_few_lines() {
    let proxied = free_address();
    let mut node = Node::new([("database", "embedded")]);
    node.change_setting("proxy_listen", &format!("{}, {proxied} proxy_protocol", node.proxy));
    let node = node.into_ready();

    check_flood(&node, "PROXY protocol header", || send_bytes(proxied, b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"));
}
