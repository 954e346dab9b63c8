//! The workloads, each with its requests.

use std::time::Duration;

use crate::event_loop::EventLoop;
use crate::load::{Load, LoadPace};
use crate::message::push_chunked;

/// Requests that are sent to each gateway, and what the gateways do besides forwarding them.
pub struct Workload {
    /// Name on the command line and in the raw results.
    pub name: &'static str,
    pub title: &'static str,
    pub kind: WorkloadKind,
    pub response_len: usize,
    pub connections: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WorkloadKind {
    Plain,
    /// Tidegate runs the plugins key-auth and rate-limiting, with the policy `cluster`, as a cluster of one node. nginx
    /// and HAProxy look up the key, and count the requests of its consumer.
    Limited,
    /// Like `Limited`, and tidegate also runs cors, correlation-id and prometheus. Tidegate and nginx write an access log.
    Typical,
    /// Like `Limited` and `Balanced` together, so that all requests use one counter and one upstream.
    Hot,
    /// Like `Limited`, but tidegate has [`ROUTES`] routes, and the other gateways have [`RULES`] rules.
    Routes,
    /// Tidegate selects one of [`TARGETS`] targets of an upstream, which all have the address of the backend.
    Balanced,
    /// Tidegate runs other plugins.
    Plugins(PluginSetup),
    /// TLS and HTTP/2 between client and gateway.
    Http2,
    /// POST with a body of this length and `Content-Length`.
    Upload(usize),
    /// POST with a body of this length in chunks of [`CHUNK_LEN`] bytes.
    ChunkedUpload(usize),
    /// A chat with a prompt of this length. Tidegate runs ai-proxy, and the backend is the provider.
    Prompt(usize),
    /// Responses in chunks of [`CHUNK_LEN`] bytes.
    ChunkedAnswer,
    /// HTTP/1.1 with `Connection: close` in each request.
    ConnectionPerRequest,
    /// HTTP/1.0 without `Connection: keep-alive`: the gateway closes the connection after each response.
    Http10,
    /// HTTP/1.0 with `Connection: keep-alive`.
    Http10KeepAlive,
}

/// Plugins that tidegate runs for each request of a workload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PluginSetup {
    /// The plugins of the service, as a JSON list.
    pub plugins: &'static str,
    /// Header lines of each request that the plugins need, with their line ends.
    pub headers: &'static str,
    /// Whether tidegate is a cluster of one node, for plugins that count in the cluster.
    pub in_cluster: bool,
}

pub const WORKLOADS: [Workload; 15] = [
    Workload { name: "plain", title: "plain route", kind: WorkloadKind::Plain, response_len: 1024, connections: 64 },
    Workload {
        name: "limited",
        title: "key-auth + rate-limiting, policy cluster",
        kind: WorkloadKind::Limited,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "typical",
        title: "key-auth, rate-limiting, cors, correlation-id, prometheus and the access log",
        kind: WorkloadKind::Typical,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "hot",
        title: "key-auth + rate-limiting, to an upstream with 10 targets",
        kind: WorkloadKind::Hot,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "plugins",
        title: "key-auth, acl, cors, rate-limiting with policy cluster, request-transformer with 2 headers",
        kind: WorkloadKind::Plugins(PluginSetup {
            plugins: r#"[
                {"name": "key-auth"}, {"name": "acl", "config": {"allow": ["bench"]}},
                {"name": "cors", "config": {"origins": ["https://web.test"]}},
                {"name": "rate-limiting", "config": {"minute": 1000000000, "policy": "cluster"}},
                {"name": "request-transformer", "config": {"add": {"headers": ["x-one:1", "x-two:2"]}}}
            ]"#,
            headers: "apikey: bench-key\r\nOrigin: https://web.test\r\n",
            in_cluster: true,
        }),
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "routes",
        title: "key-auth + rate-limiting among 10,000 routes",
        kind: WorkloadKind::Routes,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "h2",
        title: "TLS + HTTP/2 from the client",
        kind: WorkloadKind::Http2,
        response_len: 1024,
        connections: 16,
    },
    Workload { name: "big", title: "answers of 1 MiB", kind: WorkloadKind::Plain, response_len: MIB, connections: 16 },
    Workload {
        name: "upload",
        title: "POST of 64 KiB",
        kind: WorkloadKind::Upload(64 * 1024),
        response_len: 1024,
        connections: 32,
    },
    Workload {
        name: "chunked-64k",
        title: "POST of 64 KiB in chunks of 16 KiB",
        kind: WorkloadKind::ChunkedUpload(64 * 1024),
        response_len: 1024,
        connections: 32,
    },
    Workload {
        name: "chunked-1m",
        title: "POST of 1 MiB in chunks of 16 KiB",
        kind: WorkloadKind::ChunkedUpload(MIB),
        response_len: 1024,
        connections: 16,
    },
    Workload {
        name: "chunked-answer",
        title: "answers of 1 MiB in chunks of 16 KiB",
        kind: WorkloadKind::ChunkedAnswer,
        response_len: MIB,
        connections: 16,
    },
    Workload {
        name: "connect",
        title: "a connection per request",
        kind: WorkloadKind::ConnectionPerRequest,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "http10",
        title: "HTTP/1.0, a connection per request",
        kind: WorkloadKind::Http10,
        response_len: 1024,
        connections: 64,
    },
    Workload {
        name: "http10-keep",
        title: "HTTP/1.0 with keep-alive",
        kind: WorkloadKind::Http10KeepAlive,
        response_len: 1024,
        connections: 64,
    },
];

/// Number of tidegate's routes in the workload `routes`. Half of them are distinguished by their path, half by a header
/// together with one of [`SHARED_PATHS`] paths.
pub const ROUTES: usize = 10_000;
/// Number of paths that are shared by routes with different headers.
pub const SHARED_PATHS: usize = 500;
/// Number of rules of the other gateways in the workload `routes`: half by path, half by header. A further rule matches
/// everything else.
pub const RULES: usize = 10;
/// Number of targets in the workload `balanced`.
pub const TARGETS: usize = 10;
/// API key that all requests send if tidegate runs the plugin key-auth.
pub const KEY: &str = "bench-key";
/// Length of a chunk in bytes, in requests and responses.
pub const CHUNK_LEN: usize = 16 * 1024;
const MIB: usize = 1 << 20;
/// Number of different requests in the workload `routes`.
const DIFFERENT_REQUESTS: usize = 1_000;

impl Workload {
    /// Returns the requests as they are sent over HTTP/1.1.
    pub fn requests(&self) -> Vec<Vec<u8>> {
        match self.kind {
            WorkloadKind::Plain | WorkloadKind::Balanced | WorkloadKind::Http2 | WorkloadKind::ChunkedAnswer => {
                vec![request("GET", "/plain/x", "", 0)]
            }
            WorkloadKind::Plugins(setup) => vec![request("GET", "/plain/x", setup.headers, 0)],
            WorkloadKind::Limited | WorkloadKind::Hot => {
                vec![request("GET", "/limited/x", &format!("apikey: {KEY}\r\n"), 0)]
            }
            WorkloadKind::Typical => {
                vec![request("GET", "/limited/x", &format!("apikey: {KEY}\r\nOrigin: https://web.test\r\n"), 0)]
            }
            // 7,919 is prime, so successive requests use routes that are far apart in the configuration.
            WorkloadKind::Routes => {
                (0..DIFFERENT_REQUESTS).map(|step| request_for_route(step * 7_919 % ROUTES)).collect()
            }
            WorkloadKind::Upload(body_len) => {
                vec![request("POST", "/plain/x", "Content-Type: text/plain\r\n", body_len)]
            }
            WorkloadKind::ChunkedUpload(body_len) => vec![chunked_request(body_len)],
            WorkloadKind::Prompt(prompt_len) => {
                let body = chat(prompt_len);
                let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len());
                vec![[head("POST", "/plain/x", "HTTP/1.1", &headers), body.into_bytes()].concat()]
            }
            WorkloadKind::ConnectionPerRequest => vec![request("GET", "/plain/x", "Connection: close\r\n", 0)],
            WorkloadKind::Http10 => vec![head("GET", "/plain/x", "HTTP/1.0", "")],
            WorkloadKind::Http10KeepAlive => vec![head("GET", "/plain/x", "HTTP/1.0", "Connection: keep-alive\r\n")],
        }
    }

    /// Whether the gateways check an API key and a rate limit. Tidegate then opens its cluster listener, without peers.
    pub fn is_limited(&self) -> bool {
        match self.kind {
            WorkloadKind::Limited | WorkloadKind::Typical | WorkloadKind::Hot | WorkloadKind::Routes => true,
            WorkloadKind::Plugins(setup) => setup.in_cluster,
            _ => false,
        }
    }

    /// Whether tidegate selects a target of an upstream.
    pub fn is_balanced(&self) -> bool {
        matches!(self.kind, WorkloadKind::Balanced | WorkloadKind::Hot)
    }

    /// Returns a load that sends `requests`, which are those of this workload.
    pub fn load<'l>(&self, requests: &'l [Vec<u8>], pace: LoadPace, duration: Duration) -> Load<'l> {
        Load {
            requests,
            response_len: self.response_len,
            connections: self.connections,
            connection_per_request: matches!(self.kind, WorkloadKind::ConnectionPerRequest | WorkloadKind::Http10),
            requires_keep_alive_header: self.kind == WorkloadKind::Http10KeepAlive,
            pace,
            duration,
            stop: None,
        }
    }

    /// Sets the response of the backend.
    pub fn set_response(&self, event_loop: &mut EventLoop) {
        match self.kind {
            WorkloadKind::ChunkedAnswer => event_loop.respond_in_chunks(self.response_len, CHUNK_LEN),
            WorkloadKind::Prompt(_) => event_loop.response = completion(self.response_len),
            _ => event_loop.respond_with(self.response_len),
        }
    }
}

/// Returns the path prefix of route `n`. Only routes with an even number are distinguished by their path.
pub fn prefix(n: usize) -> String {
    format!("/tenant-{n}/api")
}

/// Returns the value of the header `x-tenant` that route `n` requires. Only routes with an odd number have this header.
pub fn tenant(n: usize) -> String {
    format!("t{n}")
}

/// Returns a request for a language model whose prompt has about `prompt_len` bytes, with line breaks as prose has.
fn chat(prompt_len: usize) -> String {
    const LINE: &str = "The tide rises twice a day, and the gate of the harbour closes before it.\n";
    let prompt = LINE.repeat(prompt_len.div_ceil(LINE.len()));
    serde_json::json!({"model": "m", "messages": [{"role": "user", "content": prompt}]}).to_string()
}

/// Returns the response of a language model, with a body of `len` bytes.
fn completion(len: usize) -> Vec<u8> {
    let start = r#"{"id":"c","model":"m","choices":[{"index":0,"message":{"role":"assistant","content":""#;
    let end = r#""},"finish_reason":"stop"}],"usage":{"prompt_tokens":250,"completion_tokens":200}}"#;
    let text = "x".repeat(len.saturating_sub(start.len() + end.len()));
    let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json";
    format!("{head}\r\nContent-Length: {len}\r\n\r\n{start}{text}{end}").into_bytes()
}

fn request_for_route(n: usize) -> Vec<u8> {
    let key = format!("apikey: {KEY}\r\n");
    if n.is_multiple_of(2) {
        request("GET", &format!("{}/items/7", prefix(n)), &key, 0)
    } else {
        request("GET", &format!("/shared-{}/x", n % SHARED_PATHS), &format!("{key}x-tenant: {}\r\n", tenant(n)), 0)
    }
}

fn request(method: &str, path: &str, headers: &str, body_len: usize) -> Vec<u8> {
    let length = if body_len > 0 { format!("Content-Length: {body_len}\r\n") } else { String::new() };
    let mut bytes = head(method, path, "HTTP/1.1", &format!("{headers}{length}"));
    bytes.resize(bytes.len() + body_len, b'x');
    bytes
}

/// Returns a POST request with a chunked body of `body_len` bytes.
pub fn chunked_request(body_len: usize) -> Vec<u8> {
    let headers = "Content-Type: text/plain\r\nTransfer-Encoding: chunked\r\n";
    let mut bytes = head("POST", "/plain/x", "HTTP/1.1", headers);
    push_chunked(&mut bytes, body_len, CHUNK_LEN);
    bytes
}

fn head(method: &str, path: &str, version: &str, headers: &str) -> Vec<u8> {
    let lines = "Host: bench.test\r\nUser-Agent: bench\r\nAccept: */*\r\n";
    format!("{method} {path} {version}\r\n{lines}{headers}\r\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::MessageReader;

    #[test]
    fn requests_are_complete_messages() {
        for workload in &WORKLOADS {
            let body_len = match workload.kind {
                WorkloadKind::Upload(len) | WorkloadKind::ChunkedUpload(len) => len,
                _ => 0,
            };
            for request in workload.requests() {
                let mut message = MessageReader::default();
                assert_eq!(message.push(&request), Some(true), "{}", workload.name);
                assert_eq!(message.body_len, body_len, "{}", workload.name);
            }
        }
    }
}
