//! A node with the customer `ann` in the group `pro`, and a service that responds as its requests say.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::HOUR;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Response;

pub(super) struct Shop {
    pub node: Node,
    pub backend: Backend,
    /// The connections of the requests for `/held`, which the test answers.
    held: mpsc::Receiver<TcpStream>,
}

/// Returns the config of a quota with one monthly limit, and these further members.
pub(super) fn monthly(name: &str, limit: u64, mut members: Value) -> Value {
    members["limits"] = json!([{"name": name, "limit": limit, "period": "month"}]);
    members
}

impl Shop {
    /// The routes `one`, `dear` and `free` cost 1, 40 and 0. The service reads the arguments `status`, `cost` and `bytes`,
    /// and returns the body of the request.
    pub fn open() -> Self {
        let (sender, held) = mpsc::channel();
        let sender = Mutex::new(sender);
        let backend = Backend::with_handler(move |mut stream| {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            while let Some(head) = read_head(&mut reader) {
                let target = head.text.split(' ').nth(1).unwrap();
                let argument = |name| target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name));
                let mut body = "x".repeat(argument("bytes=").map_or(0, |bytes| bytes.parse().unwrap()));
                (&mut reader).take(head.length).read_to_string(&mut body).unwrap();
                if target.contains("/held") {
                    return sender.lock().unwrap().send(stream).unwrap();
                }
                let status = argument("status=").unwrap_or("200");
                let cost = argument("cost=").map(|cost| format!("X-Cost: {cost}\r\n")).unwrap_or_default();
                let fixed = "X-Kong-Limit: videos=1\r\nContent-Type: text/plain";
                let response =
                    format!("HTTP/1.1 {status} Any\r\n{cost}{fixed}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                let _ = stream.write_all(response.as_bytes());
            }
        });

        let node = Node::new([("database", "embedded"), ("nginx_worker_processes", "1")]);
        node.clock.reserve(HOUR / 12, 24 * HOUR);
        let shop = Self { node: node.into_ready(), backend, held };
        shop.post("/services", json!({"name": "api", "url": shop.backend.url()}));
        for (name, path, cost) in
            [("one", "/", "cost:1"), ("dear", "/geo/export", "cost:40"), ("free", "/free", "cost:0")]
        {
            shop.post("/services/api/routes", json!({"name": name, "paths": [path], "tags": [cost]}));
        }
        shop.plugin("", "key-auth", json!({}));
        shop.post("/consumers", json!({"username": "ann"}));
        shop.post("/consumers/ann/key-auth", json!({"key": "ann"}));
        shop.post("/consumer_groups", json!({"name": "pro"}));
        shop.post("/consumers/ann/consumer_groups", json!({"group": "pro"}));
        shop
    }

    pub fn post(&self, path: &str, body: Value) -> Value {
        self.node.admin_ok("POST", path, &body)
    }

    pub fn rows(&self, path: &str) -> Vec<Value> {
        self.node.read(path)["data"].as_array().unwrap().clone()
    }

    /// Creates or replaces the plugin of the entity at a path. Returns the warnings.
    pub fn plugin(&self, scope: &str, name: &str, config: Value) -> String {
        let path = format!("{scope}/plugins/{name}{}", scope.replace('/', "-"));
        let response = self.node.admin("PUT", &path, &json!({"name": name, "config": config})).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response.header("warning").unwrap_or_default().to_owned()
    }

    /// Gives the group the limit `calls`.
    pub fn plan(&self, limit: u64, members: Value) -> String {
        self.plugin("/consumer_groups/pro", "quota", monthly("calls", limit, members))
    }

    pub fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
        requests::send(self.node.proxy, method, target, headers, body)
    }

    pub fn call(&self, target: &str) -> Response {
        self.send("GET", target, &[("apikey", "ann")], "")
    }

    #[track_caller]
    pub fn calls(&self, count: usize, target: &str, status: u16) {
        assert_eq!(Vec::from_iter((0..count).map(|_| self.call(target).status)), vec![status; count], "{target}");
    }

    /// Sends a request whose body has a length, and begins with `body`.
    pub fn begin(&self, target: &str, length: usize, body: &str) -> TcpStream {
        let mut client = TcpStream::connect(self.node.proxy).unwrap();
        client.set_read_timeout(Some(WAIT_MAX)).unwrap();
        let fields = "Host: a\r\napikey: ann\r\nContent-Type: application/json";
        write!(client, "POST {target} HTTP/1.1\r\n{fields}\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
        client
    }

    pub fn held(&self) -> TcpStream {
        self.held.recv_timeout(WAIT_MAX).unwrap()
    }

    /// Waits until the totals of the report have these members, because an exchange ends after its response.
    #[track_caller]
    pub fn await_report(&self, expected: &Value) -> Value {
        let began = std::time::Instant::now();
        loop {
            let row = self.rows("/usage/report?by=").pop().unwrap_or_default();
            if expected.as_object().unwrap().iter().all(|(name, value)| *value == row[name].as_u64().unwrap_or(0)) {
                return row;
            }
            assert!(began.elapsed() < WAIT_MAX, "expected {expected}, found {row}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the units of a limit in its counter and in its statement.
    pub fn used(&self, name: &str) -> [u64; 2] {
        let read = |path: String, member: &str| self.rows(&path).first().map_or(0, |row| row[member].as_u64().unwrap());
        let counted = read(format!("/consumers/ann/usage?unit={name}"), "counted");
        [counted, read(format!("/usage/statements?consumer=ann&limit={name}"), "used")]
    }

    /// Asserts the totals of the report, and that the limit `calls` has its units.
    #[track_caller]
    pub fn expect(&self, report: Value) {
        self.await_report(&report);
        assert_eq!(self.used("calls"), [report["units"].as_u64().unwrap(); 2]);
    }
}
