//! An abort closes the tunnels and endless responses that have met the changes, and no others.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::curl;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::rollouts::on_call::{assert_has, lasting, output_of};
use crate::rollouts::{fill, publish, start};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n";

fn read_up_to(stream: &TcpStream, last: &str) -> String {
    let mut text = String::new();
    let mut reader = BufReader::new(stream);
    while !text.contains(last) {
        assert_ne!(reader.read_line(&mut text).unwrap(), 0, "closed after: {text}");
    }
    text
}

/// Returns a backend that begins each response and never ends it, and its connections.
fn endless_backend() -> (Backend, Arc<Mutex<Vec<TcpStream>>>) {
    let connections = Arc::new(Mutex::new(Vec::new()));
    let kept = connections.clone();
    let backend = Backend::with_handler(move |mut stream| {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let request: String = lines.take_while(|line| !line.is_empty()).collect();
        let head = match () {
            () if request.contains("websocket") => format!("101 Switching Protocols\r\n{UPGRADE}"),
            () if request.contains("/file") => "200 OK\r\nContent-Length: 1000\r\n".to_owned(),
            () => "200 OK\r\nContent-Type: text/event-stream\r\n".to_owned(),
        };
        kept.lock().unwrap().push(stream.try_clone().unwrap());
        let _ = stream.write_all(format!("HTTP/1.1 {head}\r\nfirst\n").as_bytes());
    });
    (backend, connections)
}

fn open(node: &Node, path: &str, fields: &str) -> TcpStream {
    let stream = requests::begin(node.proxy, format!("GET {path} HTTP/1.1\r\nHost: a.test\r\n{fields}\r\n"));
    read_up_to(&stream, "first");
    stream
}

#[test]
fn an_abort_closes_only_the_long_exchanges_that_have_met_its_changes() {
    let mut curl = curl::command();
    let ((backend, connections), node) = (endless_backend(), Node::started([("region", "fra")]));
    let both = |path| [open(&node, path, UPGRADE), open(&node, path, "")];
    publish(&node, &backend);
    node.admin_ok("POST", "/services/shop/routes", &json!({"name": "private", "paths": ["/private"]}));
    node.admin_ok("POST", "/routes/private/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    let mut staying = Vec::from(both("/orders"));

    fill(&node, "good", &[("PATCH /services/orders", json!({"path": "/v2"}))]);
    start(&node, "good", lasting());
    staying.extend(both("/orders"));
    output_of(&node, "rollout commit good");
    output_of(&node, "rollout delete good");

    let key = ("POST /consumers/ann/key-auth", json!({"key": "new"}));
    fill(&node, "bad", &[("PATCH /services/orders", json!({"path": "/v3"})), key]);
    start(&node, "bad", lasting());
    staying.extend(both("/shop"));
    staying.push(open(&node, "/orders/file", ""));
    let closing = [both("/orders"), both("/private?apikey=new")];
    curl.args(["--http2", "--no-buffer", &format!("https://{}/orders", node.proxytls)]);
    let mut curl = curl.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    curl.stdout.as_mut().unwrap().read_exact(&mut [0; 5]).unwrap();

    output_of(&node, "rollout abort bad");
    for mut stream in closing.into_iter().flatten() {
        let mut rest = String::new();
        let end = stream.read_to_string(&mut rest).map_err(|error| error.kind());
        assert!(matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)) && rest.trim().is_empty(), "{end:?} {rest}");
    }
    assert_has(&String::from_utf8(curl.wait_with_output().unwrap().stderr).unwrap(), "INTERNAL_ERROR");
    assert_eq!(output_of(&node, "tail --failures").matches("which was aborted").count(), 5);

    for connection in connections.lock().unwrap().iter_mut() {
        let _ = connection.write_all(b"second\n");
    }
    for stream in &staying {
        read_up_to(stream, "second");
    }
}
