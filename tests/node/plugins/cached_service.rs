//! A node with `proxy-cache` in front of a service whose requests the test answers itself.

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::http2_frames::{
    END_HEADERS, END_STREAM, FrameClient, HEADERS, INITIAL_WINDOW_SIZE, frame, request,
};
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

pub(super) const LIMIT: Duration = Duration::from_secs(60);
pub(super) const FRESH: &str = "Cache-Control: max-age=600\r\n";

pub(super) struct CachedService {
    pub(super) node: Node,
    http2: SocketAddr,
    requests: Receiver<ServiceRequest>,
    pub(super) backend: Backend,
}

/// A request that has reached the service. Dropping it closes the connection.
pub(super) struct ServiceRequest {
    /// In lower case.
    pub(super) head: String,
    pub(super) stream: TcpStream,
}

impl CachedService {
    pub(super) fn start(settings: &[(&str, &str)]) -> Self {
        let (sender, requests) = channel();
        let backend = Backend::with_handler(move |stream| {
            if let Some(head) = read_head(&mut BufReader::new(stream.try_clone().unwrap())) {
                let _ = sender.send(ServiceRequest { head: head.text.to_lowercase(), stream });
            }
        });
        let plain = free_address();
        let http2 = free_address();
        let listen = format!("{plain}, {http2} http2");
        let own = [("database", "embedded"), ("proxy_listen", &listen), ("proxy_access_log", "/dev/stderr")];
        let mut node = Node::new([&own, settings].concat());
        node.proxy = plain;
        node.start();
        node.wait_ready(LIMIT);

        let config = json!({"strategy": "memory", "cache_control": true});
        node.admin_ok(
            "POST",
            "/services",
            &json!({"name": "s", "url": backend.url(), "tags": ["warm-connections:off"]}),
        );
        node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "instance_name": "cache", "config": config}));
        node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
        Self { node, http2, requests, backend }
    }

    /// Sends a request such as `GET /a` in the background.
    pub(super) fn begin(&self, line: &str, headers: &[(&str, &str)]) -> JoinHandle<Response> {
        let mut client = Client::new(self.node.proxy, false);
        let line = line.to_owned();
        let headers = [&[("Host", "a.test")], headers].concat();
        let headers: Vec<_> = headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        thread::spawn(move || {
            let (method, path) = line.split_once(' ').unwrap();
            client.request(method, path, &headers, b"", LIMIT).unwrap_or_else(|error| panic!("{line}: {}", error.text))
        })
    }

    pub(super) fn next(&self) -> ServiceRequest {
        self.requests.recv_timeout(LIMIT).expect("a request reaches the service")
    }

    /// Returns the summary of a response that needs no answer of the service.
    pub(super) fn send(&self, line: &str, headers: &[(&str, &str)]) -> String {
        summary(self.begin(line, headers))
    }

    /// Returns the summary of a response for which the service gives this answer.
    pub(super) fn fetch(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        (status, lines, body): (u16, &str, &str),
    ) -> String {
        let client = self.begin(line, headers);
        self.next().answer(status, lines, body);
        summary(client)
    }

    pub(super) fn open(&self, path: &str) -> TcpStream {
        requests::begin(self.node.proxy, format!("GET {path} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"))
    }

    /// Sends a request by HTTP/2 that accepts no data until `read_http2`.
    pub(super) fn open_http2(&self, path: &str) -> FrameClient {
        let mut client = FrameClient::connect(self.http2, &[(INITIAL_WINDOW_SIZE, 0)]).unwrap();
        client.send(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &request("GET", path))).unwrap();
        client
    }

    pub(super) fn wait_for_metric(&mut self, line: &str) {
        let has_line = |node: &mut Node| node.metrics().lines().any(|it| it == line);
        self.node.wait_for(&format!("the metrics lack {line}"), LIMIT, has_line);
    }

    /// Waits until the node has no response for a request, without filling it.
    pub(super) fn wait_until_missing(&self, line: &str) {
        let deadline = Instant::now() + LIMIT;
        while !self.send(line, &[("Cache-Control", "only-if-cached")]).starts_with("504") {
            assert!(Instant::now() < deadline, "the response to {line} stays in the cache");
            thread::sleep(Duration::from_millis(50));
        }
    }

    pub(super) fn explain(&self, query: &str) -> String {
        self.node.read(&format!("/debug/match?{query}"))["cache"].as_str().unwrap().to_owned()
    }

    pub(super) fn assert_no_request(&self) {
        assert_eq!(self.requests.try_recv().ok().map(|request| request.head), None);
    }
}

impl ServiceRequest {
    pub(super) fn answer(self, status: u16, lines: &str, body: &str) {
        self.answer_unframed(status, &format!("{lines}Content-Length: {}\r\n", body.len()), body);
    }

    /// Writes in the background, because the gateway may read no faster than its client.
    pub(super) fn answer_unframed(mut self, status: u16, lines: &str, body: &str) {
        let text = format!("HTTP/1.1 {status} S\r\n{lines}Content-Type: text/plain\r\nConnection: close\r\n\r\n{body}");
        thread::spawn(move || self.stream.write_all(text.as_bytes()));
    }
}

/// Returns the status, `X-Cache-Status` and the body.
pub(super) fn summary(client: JoinHandle<Response>) -> String {
    let response = client.join().unwrap();
    format!("{} {} {}", response.status, response.header("x-cache-status").unwrap_or("-"), response.text())
}
