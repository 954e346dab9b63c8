//! A node with limits and metering, its service, and the ways to replace its process.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::HOUR;
use crate::harness::process::{Node, Running, START_LIMIT};
use crate::harness::streams::LineClient;
use crate::harness::time_limits::scaled;
use crate::scenario::client::Client;

/// What the limits of `/counted` allow.
const PLENTY: u64 = 1_000_000;
/// Longer than any test, so that no connection reaches it.
pub const LONG_DRAIN: (&str, &str) = ("drain_timeout", "600");

/// Starts a service that echoes after an upgrade. Other requests cost 1, and 1 for each byte of their body.
fn service() -> Backend {
    Backend::with_handler(|mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        while let Some(head) = read_head(&mut reader) {
            if head.text.contains("websocket") {
                let _ = stream.write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n");
                let _ = io::copy(&mut reader, &mut stream);
                return;
            }
            let cost = 1 + io::copy(&mut (&mut reader).take(head.length), &mut io::sink()).unwrap_or(0);
            let _ =
                stream.write_all(format!("HTTP/1.1 200 OK\r\nCost: {cost}\r\nContent-Length: 0\r\n\r\n").as_bytes());
        }
    })
}

/// Returns the routes `/free`, `/counted` and `/strict`. The last one admits `strict_limit` requests.
pub fn configuration(node: &Node, strict_limit: usize) -> String {
    node.clock.reserve(HOUR / 12, HOUR / 2);
    let route = |name: &str, plugins| json!({"name": name, "paths": [format!("/{name}")], "plugins": plugins});
    let counting = json!([
        {"name": "metering"},
        {"name": "quota", "config": {"limits": [{"period": "month", "limit": PLENTY}], "cost_header": "Cost"}},
        {"name": "rate-limiting", "config": {"hour": PLENTY, "policy": "local"}},
        {"name": "rate-limiting-advanced", "config": {"limit": [PLENTY], "window_size": [1_800], "window_type": "fixed"}},
    ]);
    let strict = json!({"hour": strict_limit, "policy": "redis", "redis": {"host": "unused"}, "guarantee": "strict", "strict_wait_ms": 10_000});
    let routes = [
        route("free", json!([])),
        route("counted", counting),
        route("strict", json!([{"name": "rate-limiting", "config": strict}])),
    ];
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{"name": "shop", "url": service().url(), "routes": routes, "read_timeout": 600_000}],
        "plugins": [{"name": "key-auth"}],
        "consumers": [{"username": "ann", "keyauth_credentials": [{"key": "ann"}]}],
    });
    configuration.to_string()
}

pub fn status(client: &mut Client, route: &str) -> u16 {
    client.call("GET", &format!("/{route}?apikey=ann"), &[], "").status
}

pub fn status_at(proxy: SocketAddr, route: &str) -> u16 {
    status(&mut Client::new(proxy, false), route)
}

/// Sends the head of a request on a new connection.
pub fn begin(node: &Node, start: &str, fields: &str) -> LineClient {
    let mut socket = TcpStream::connect(node.proxy).unwrap();
    socket.set_read_timeout(Some(scaled(START_LIMIT))).unwrap();
    socket.write_all(format!("{start}?apikey=ann HTTP/1.1\r\nHost: shop\r\n{fields}\r\n\r\n").as_bytes()).unwrap();
    LineClient(BufReader::new(socket))
}

pub fn websocket(node: &Node) -> LineClient {
    let mut client = begin(node, "GET /free", "Connection: upgrade\r\nUpgrade: websocket");
    assert!(read_head(&mut client.0).unwrap().text.starts_with("HTTP/1.1 101"));
    client
}

/// Begins a request that the first `ask` with an empty line completes. It costs 2.
pub fn upload(node: &Node) -> LineClient {
    let mut client = begin(node, "POST /counted", "Content-Length: 1\r\nExpect: 100-continue");
    assert!(read_head(&mut client.0).unwrap().text.starts_with("HTTP/1.1 100"));
    client
}

/// Returns the id of the process that has the node.
pub fn serving(node: &Node) -> u32 {
    let text = fs::read_to_string(node.prefix().join("pids/tidegate.pid")).unwrap();
    text.lines().next().unwrap().parse().unwrap()
}

pub fn restart(node: &mut Node) -> Running {
    let log = File::options().append(true).open(node.log_path()).unwrap();
    let mut new = Running(node.command("restart").stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    node.watch("the successor does not serve", START_LIMIT, |node| {
        assert!(new.0.try_wait().unwrap().is_none(), "{}", node.log());
        serving(node) == new.0.id()
    });
    new
}

/// Waits until the three limits of `/counted` and the report have exactly these numbers.
pub fn assert_counted(node: &mut Node, requests: u64, units: u64) {
    let expected = json!({"counts": [requests, requests, units], "report": [requests, units]});
    let mut shown = Value::Null;
    node.wait_for(&format!("the numbers are not {expected}"), START_LIMIT, |node| {
        let usage = node.read("/usage?consumer=ann");
        let rows = usage["data"].as_array().unwrap().iter().filter(|row| row["limit"] == PLENTY);
        let mut counts = Vec::from_iter(rows.map(|row| PLENTY - row["remaining"].as_u64().unwrap()));
        counts.sort_unstable();
        let total = node.read("/usage/report?from=0")["data"][0].clone();

        let found = json!({"counts": counts, "report": [total["requests"], total["units"]]});
        if found != shown {
            println!("{found}");
        }
        shown = found;
        shown == expected
    });
}
