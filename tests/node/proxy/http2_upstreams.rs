//! HTTP/2 to upstreams that follow a script of frames: the pool, retries, and upstreams that stall, reset or flood.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::http2_frames::{
    DATA, END_HEADERS, END_STREAM, FrameClient, GOAWAY, HEADERS, INITIAL_WINDOW_SIZE, RST_STREAM, SETTINGS, field,
    frame, request,
};
use crate::harness::process::Node;
use crate::harness::requests;

const WAIT_MAX: Duration = Duration::from_secs(120);
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
const MAX_CONCURRENT_STREAMS: u8 = 3;
// Error codes.
const INTERNAL_ERROR: u32 = 2;
const REFUSED_STREAM: u32 = 7;
const CANCEL: u32 = 8;
/// The window that the gateway gives each stream at first.
const WINDOW_BYTES: usize = 256 * 1024;

/// The upstream's end of a connection.
struct Peer {
    frames: FrameClient,
    /// Number of earlier connections to the same upstream.
    number: usize,
}

impl Peer {
    fn send(&mut self, frames: &[Vec<u8>]) -> io::Result<()> {
        self.frames.send(&frames.concat())
    }

    /// Reads up to the next frame of a kind, and returns its stream and payload.
    fn next(&mut self, kind: u8) -> io::Result<(u32, Vec<u8>)> {
        loop {
            let received = self.frames.read()?;
            if received.kind == kind {
                return Ok((received.stream, received.payload));
            }
        }
    }

    fn respond(&mut self, stream: u32, body: &[u8]) -> io::Result<()> {
        self.send(&[head(stream), frame(DATA, END_STREAM, stream, body)])
    }

    /// Sends the same frames until the gateway closes the connection.
    fn flood(&mut self, frames: Vec<u8>) -> io::Result<()> {
        let frames = frames.repeat(64 * 1024 / frames.len());
        loop {
            self.frames.send(&frames)?;
        }
    }
}

fn head(stream: u32) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &[field(":status", "200"), field("content-type", "application/grpc")].concat())
}

fn reset(stream: u32, code: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &code.to_be_bytes())
}

/// Adds the route `/NAME` to an upstream that allows `streams` streams, and runs `script` for each connection. Returns
/// the count of connections.
fn add_upstream(
    node: &Node,
    (name, protocol, timeout_ms): (&str, &str, u64),
    streams: u8,
    script: impl Fn(&mut Peer) -> io::Result<()> + Send + Sync + 'static,
) -> Arc<AtomicUsize> {
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    let backend = Backend::with_handler(move |stream| {
        let mut peer = Peer { frames: FrameClient { stream }, number: counted.fetch_add(1, SeqCst) };
        let settings =
            [frame(SETTINGS, 0, 0, &[0, MAX_CONCURRENT_STREAMS, 0, 0, 0, streams]), frame(SETTINGS, 1, 0, &[])];
        let greeted = peer.frames.stream.read_exact(&mut [0; 24]).and_then(|()| peer.send(&settings));
        if greeted.and_then(|()| script(&mut peer)).is_ok() {
            let _ = io::copy(&mut peer.frames.stream, &mut io::sink());
        }
    });
    let url = format!("{protocol}://{}", backend.address);
    let service =
        json!({"url": url, "tags": ["http-version:2"], "read_timeout": timeout_ms, "write_timeout": timeout_ms});
    node.admin_ok("PUT", &format!("/services/{name}"), &service);
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
    connections
}

fn one_worker() -> Node {
    Node::started([("database", "embedded"), ("nginx_worker_processes", "1")])
}

/// Sends a POST request by HTTP/1.1, without reading the response.
fn begin(node: &Node, name: &str, body: &[u8]) -> TcpStream {
    let mut client = TcpStream::connect(node.proxy).unwrap();
    client.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let length = body.len();
    let head = format!(
        "POST /{name} HTTP/1.1\r\nHost: a\r\nConnection: close, TE\r\nTE: trailers\r\nContent-Length: {length}\r\n\r\n"
    );
    client.write_all(&[head.as_bytes(), body].concat()).unwrap();
    client
}

/// Returns the response as far as it arrives.
fn finish(mut client: TcpStream) -> String {
    let mut response = Vec::new();
    let _ = client.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

#[track_caller]
fn check(node: &Node, name: &str, expected: &str) {
    let response = finish(begin(node, name, b"hello"));
    assert!(response.contains(expected), "{name}: {response}\n{}", node.log());
}

#[test]
fn connections_are_shared_up_to_the_limit_of_the_upstream() {
    let node = one_worker();
    let all_arrived = Barrier::new(3);
    let connections = add_upstream(&node, ("pairs", "http", 60_000), 2, move |peer| {
        loop {
            let streams = [peer.next(HEADERS)?.0, peer.next(HEADERS)?.0];
            all_arrived.wait();
            streams.into_iter().try_for_each(|stream| peer.respond(stream, b"paired"))?;
        }
    });
    for _ in 0..2 {
        let clients = [(); 6].map(|()| begin(&node, "pairs", b""));
        assert!(
            clients.map(finish).iter().all(|response| response.contains("paired") && response.contains("2 tidegate"))
        );
    }
    assert_eq!(connections.load(SeqCst), 3);

    // A client that accepts no data leaves the connection to others.
    let connections = add_upstream(&node, ("slow", "grpc", 60_000), 2, |peer| {
        let (slow, _) = peer.next(HEADERS)?;
        peer.send(&[head(slow), frame(DATA, 0, slow, &[0; 4]).repeat(WINDOW_BYTES / 4)])?;
        let (other, _) = peer.next(HEADERS)?;
        peer.respond(other, b"other")
    });
    let mut slow = FrameClient::connect(node.proxy, &[(INITIAL_WINDOW_SIZE, 0)]).unwrap();
    slow.send(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &request("GET", "/slow"))).unwrap();
    assert_eq!(slow.read_status(1), Some(200));
    check(&node, "slow", "other");
    assert_eq!(connections.load(SeqCst), 1);
}

#[test]
fn only_requests_that_were_not_processed_are_repeated() {
    let node = one_worker();
    let echo = |peer: &mut Peer| peer.next(DATA).and_then(|(stream, body)| peer.respond(stream, &body));
    // The bodies of gRPC calls are streamed, those of other requests buffered.
    for protocol in ["grpc", "http"] {
        let name = format!("refused-{protocol}");
        add_upstream(&node, (&name, protocol, 60_000), 9, move |peer| {
            let (stream, _) = peer.next(DATA)?;
            peer.send(&[reset(stream, REFUSED_STREAM)])?;
            echo(peer)
        });
        check(&node, &name, "hello");

        let name = format!("leaving-{protocol}");
        let connections = add_upstream(&node, (&name, protocol, 60_000), 9, move |peer| {
            echo(peer)?;
            peer.next(DATA)?;
            peer.send(&[frame(GOAWAY, 0, 0, &[0, 0, 0, 1, 0, 0, 0, 0])])
        });
        (0..3).for_each(|_| check(&node, &name, "hello"));
        assert_eq!(connections.load(SeqCst), 3);

        let name = format!("failing-{protocol}");
        add_upstream(&node, (&name, protocol, 60_000), 9, move |peer| {
            let (stream, _) = peer.next(DATA)?;
            peer.send(&[reset(stream, INTERNAL_ERROR)])?;
            echo(peer)
        });
        check(&node, &name, "HTTP/1.1 502");
        check(&node, &name, "hello");
    }
}

#[test]
fn connections_that_end_after_a_few_requests_cost_no_retry() {
    const CLIENTS: usize = 40;
    let node = one_worker();
    add_upstream(&node, ("brief", "http", 60_000), 100, |peer| {
        // All requests compete from the start.
        for _ in 0..if peer.number == 0 { CLIENTS } else { 1 } {
            peer.next(HEADERS)?;
        }
        peer.send(&[frame(GOAWAY, 0, 0, &[0, 0, 0, 1, 0, 0, 0, 0])])?;
        peer.respond(1, b"served")
    });
    node.admin_ok("PATCH", "/services/brief", &json!({"retries": 0}));
    for response in [(); CLIENTS].map(|()| begin(&node, "brief", b"hello")).map(finish) {
        assert!(response.contains("served"), "{response}");
    }

    // A server that processes nothing gets a bounded number of connections.
    let refuse = |peer: &mut Peer| peer.next(HEADERS).and_then(|_| peer.send(&[frame(GOAWAY, 0, 0, &[0; 8])]));
    let connections = add_upstream(&node, ("closed", "http", 60_000), 100, refuse);
    node.admin_ok("PATCH", "/services/closed", &json!({"retries": 0}));
    check(&node, "closed", "HTTP/1.1 502");
    assert_eq!(connections.load(SeqCst), 3);
}

#[test]
fn a_response_that_asks_for_a_replay_is_an_error() {
    let node = one_worker();
    add_upstream(&node, ("replay", "http", 60_000), 1, |peer| {
        let (stream, fields) = (peer.next(HEADERS)?.0, [field(":status", "200"), field("fly-replay", "region=iad")]);
        peer.send(&[frame(HEADERS, END_HEADERS | END_STREAM, stream, &fields.concat())])
    });
    check(&node, "replay", "HTTP/1.1 502 ");
}

#[test]
fn a_call_that_breaks_off_ends_with_a_status() {
    let mut node = one_worker();
    add_upstream(&node, ("broken", "grpc", 60_000), 9, |peer| {
        let (stream, _) = peer.next(DATA)?;
        peer.send(&[reset(stream, CANCEL)])?;
        let (stream, _) = peer.next(DATA)?;
        peer.send(&[reset(stream, INTERNAL_ERROR)])?;
        let (stream, _) = peer.next(DATA)?;
        peer.send(&[head(stream), frame(DATA, 0, stream, b"first"), reset(stream, INTERNAL_ERROR)])?;
        let (stream, _) = peer.next(DATA)?;
        peer.send(&[head(stream), frame(DATA, 0, stream, b"first")])?;
        peer.frames.stream.shutdown(std::net::Shutdown::Write)
    });
    check(&node, "broken", "grpc-status: 1\r\n");
    // Not `UNAVAILABLE`, because the server may have processed the call.
    let response = requests::send(node.proxy, "POST", "/broken", &[("Content-Type", "application/grpc-web")], "hello");
    assert_eq!((response.status, response.header("grpc-status")), (200, Some("13")));
    check(&node, "broken", "first\r\n0\r\ngrpc-status: 13\r\n");
    check(&node, "broken", "first\r\n0\r\ngrpc-status: 14\r\n");
    node.wait_for("the cause is not kept", WAIT_MAX, |node| {
        let failures = node.read("/cluster/failures?status=503");
        failures["data"][0]["reason"].as_str().is_some_and(|reason| reason.starts_with("response body is incomplete"))
    });
}

#[test]
fn an_idle_call_ends_as_unavailable_unless_its_own_deadline_has_passed() {
    let node = one_worker();
    for (name, timeout_ms) in [("idle", 2_000), ("patient", 600_000)] {
        add_upstream(&node, (name, "grpc", timeout_ms), 9, |peer| {
            peer.next(DATA).and_then(|(stream, _)| peer.send(&[head(stream), frame(DATA, 0, stream, b"first")]))
        });
    }
    let idle = begin(&node, "idle", b"hello");
    let mut client = TcpStream::connect(node.proxy).unwrap();
    client.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let fields = "Connection: close, TE\r\nTE: trailers\r\nContent-Type: application/grpc\r\ngrpc-timeout: 2S";
    write!(client, "POST /patient HTTP/1.1\r\nHost: a\r\n{fields}\r\nContent-Length: 5\r\n\r\nhello").unwrap();

    for (client, status) in [(idle, 14), (client, 4)] {
        let response = finish(client);
        assert!(response.contains(&format!("first\r\n0\r\ngrpc-status: {status}\r\n")), "{response}");
    }
}

#[test]
fn a_call_that_exceeds_the_size_limit_after_its_response_began_ends_with_a_status() {
    let node = one_worker();
    add_upstream(&node, ("chat", "grpc", 60_000), 9, |peer| {
        peer.next(DATA).and_then(|(stream, body)| peer.send(&[head(stream), frame(DATA, 0, stream, &body)]))
    });
    let config = json!({"allowed_payload_size": 8, "size_unit": "bytes"});
    node.admin_ok("POST", "/plugins", &json!({"name": "request-size-limiting", "config": config}));
    let mut client = TcpStream::connect(node.proxy).unwrap();
    client.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let head = "POST /chat HTTP/1.1\r\nHost: a\r\nConnection: TE\r\nTE: trailers\r\nTransfer-Encoding: chunked\r\n\r\n";
    client.write_all(format!("{head}5\r\nhello\r\n").as_bytes()).unwrap();
    client.read_exact(&mut [0]).unwrap();
    client.write_all(b"5\r\nagain\r\n").unwrap();
    let response = finish(client);
    assert!(response.contains("hello\r\n0\r\ngrpc-status: 8\r\n"), "{response}");
}

#[test]
fn upstreams_that_stall_reset_or_flood_cost_bounded_memory() {
    const CLIENTS: usize = 20;
    const TIMEOUT_MS: u64 = 500;
    type Script = fn(&mut Peer, u32) -> io::Result<()>;
    let scripts: [(&str, Script); 9] = [
        ("stalls", |_, _| {
            thread::sleep(WAIT_MAX);
            Ok(())
        }),
        ("resets", |peer, stream| peer.flood(reset(stream, INTERNAL_ERROR))),
        ("pings", |peer, _| peer.flood(frame(PING, 0, 0, &[0; 8]))),
        ("settings", |peer, _| peer.flood(frame(SETTINGS, 0, 0, &[]))),
        ("interim", |peer, stream| peer.flood(frame(HEADERS, END_HEADERS, stream, &field(":status", "103")))),
        ("fields", |peer, stream| {
            peer.send(&[frame(HEADERS, 0, stream, &field(":status", "200"))])?;
            peer.flood(frame(CONTINUATION, 0, stream, &field("a", "b")))
        }),
        ("empty", |peer, stream| peer.send(&[head(stream)]).and_then(|()| peer.flood(frame(DATA, 0, stream, &[])))),
        ("crumbs", |peer, stream| peer.send(&[head(stream), frame(DATA, 0, stream, &[0]).repeat(WINDOW_BYTES)])),
        ("overflows", |peer, stream| {
            peer.send(&[head(stream)]).and_then(|()| peer.flood(frame(DATA, 0, stream, &[0; 16_000])))
        }),
    ];
    let (node, honest) = (one_worker(), Backend::responding_ok());
    node.admin_ok("PUT", "/services/honest", &json!({"url": honest.url()}));
    node.admin_ok("POST", "/services/honest/routes", &json!({"paths": ["/honest"]}));
    let before_mb = node.memory().resident_mb;
    for (name, script) in scripts {
        add_upstream(&node, (name, "http", TIMEOUT_MS), 100, move |peer| {
            let (stream, _) = peer.next(HEADERS)?;
            if peer.number == 0 { script(peer, stream) } else { Ok(()) }
        });
        let clients = [(); CLIENTS].map(|()| begin(&node, name, &[0; 30_000]));
        assert_eq!(node.status_of("/honest"), 200, "{name}");
        for response in clients.map(finish) {
            let is_refused = response.starts_with("HTTP/1.1 502") || response.starts_with("HTTP/1.1 504");
            assert!(is_refused || !response.ends_with("0\r\n\r\n"), "{name}: {response}");
        }
        assert_eq!(node.status_of("/honest"), 200, "{name}");
    }
    let grown_mb = node.memory().peak_mb - before_mb;
    println!("the node grew by {grown_mb:.1} MB at most");
    assert!(grown_mb < 48.0, "the node grew by {grown_mb:.1} MB");
}
