//! Clients that try to exhaust the memory, the connections or the file descriptors of a node.
//!
//! Each test attacks a node process whose resources are limited by `ulimit`. An honest client beside the attack must
//! get all its responses, and the memory must return to the system afterwards.
//!
//! To attack a release build with more connections and see the measurements:
//!
//!     NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node -- hostile_clients --include-ignored \
//!         --nocapture --test-threads 1

use std::collections::VecDeque;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustls::pki_types::ServerName;
use serde_json::json;

use crate::harness::backend::{Backend, BackendGroup};
use crate::harness::http2_frames::{
    DATA, END_HEADERS, END_STREAM, FrameClient, HEADERS, INITIAL_WINDOW_SIZE, frame, indexed_field, number, request,
};
use crate::harness::load::Load;
use crate::harness::process::{Node, OnDrop, free_address, other_program};
use crate::harness::requests;
use crate::harness::signal::Signal;
use crate::harness::time_limits::until;
use crate::scenario::client::Client;
use crate::scenario::stream::Stream;

/// How many connections attackers open. A debug build would need minutes to decode what 1,000 HTTP/2 connections send.
struct AttackSize {
    /// Number of connections of each attack by HTTP/2. If the node did not limit the memory of its connections, 60 of
    /// them would exhaust the address space that `ulimit -v` allows.
    http2: usize,
    /// Number of connections that send nothing.
    silent: usize,
    /// Limits of the node that the silent connections attack.
    silent_limits: &'static str,
}

/// Size of the attacks on the build that belongs to the tests.
const USUAL: AttackSize = AttackSize { http2: 200, silent: 3_000, silent_limits: "ulimit -n 2048" };
/// Size of the attacks on the build that `NODE_PROGRAM` names.
const FULL: AttackSize = AttackSize { http2: 1_000, silent: 20_000, silent_limits: "ulimit -n 20000" };
/// Maximum number of silent connections that the test keeps open; more than a node accepts.
const SILENT_HELD_MAX: usize = 15_000;
/// Number of streams that an attacker opens on each connection.
const STREAMS: u32 = 120;
/// Number of fields that an attacker sends in each header list. With more fields, the node would refuse the list as too
/// large.
const FIELDS: usize = 900;

/// Body of the responses of `/big`.
static BIG_BODY: &[u8] = &[b'x'; 1 << 20];

fn attack_size() -> &'static AttackSize {
    if other_program().is_some() { &FULL } else { &USUAL }
}

/// A node with a listener for HTTP/2 without TLS.
struct Edge {
    node: Node,
    http2: SocketAddr,
    /// The backend of the route `/ok`, which serves the honest clients.
    _honest: Backend,
    /// The backends of the other routes, which serve the attackers.
    _attacked: [BackendGroup; 2],
}

impl Edge {
    /// Starts a node with these limits of `ulimit`. Its routes are `/ok`, `/big` with long responses, and `/silent`
    /// without responses.
    fn start(limits: &str) -> Self {
        Self::with_settings(limits, &[])
    }

    fn with_settings(limits: &str, settings: &[(&str, &str)]) -> Self {
        let (plain, http2, tls) = (free_address(), free_address(), free_address());
        let listeners = format!("{plain}, {http2} http2, {tls} ssl");
        let common = [("proxy_listen", listeners.as_str()), ("trusted_ips", "127.0.0.0/8")];
        let mut node = Node::new(common.iter().chain(settings).copied());
        (node.proxy, node.proxytls) = (plain, tls);
        node.limits = Some(limits.to_owned());
        node.start_ready();
        let honest = Backend::responding_ok();
        let attacked = [BIG_BODY, b""].map(|body| with_low_priority(|| BackendGroup::start(1, body)));
        let addresses = [honest.address, attacked[0].addresses[0], attacked[1].addresses[0]];
        for (name, address) in ["ok", "big", "silent"].into_iter().zip(addresses) {
            node.admin_ok("POST", "/services", &json!({"name": name, "url": format!("http://{address}")}));
            let path = format!("/{name}");
            node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"name": name, "paths": [path]}));
        }
        Self { node, http2, _honest: honest, _attacked: attacked }
    }

    /// Waits until the node has accepted all connections to `listener` and has read all that was sent on them.
    fn wait_until_read(&mut self, listener: SocketAddr) {
        let local = format!(":{:04X}", listener.port());
        self.node.wait_for("the node did not read its input", Duration::from_secs(60), |_| {
            let sockets = std::fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
            // The fields are number, local address, remote address, state, and the bytes in both queues. For a
            // listening socket, the second queue contains the connections to accept.
            sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).all(|fields| {
                let is_empty = fields.get(4).is_some_and(|queues| queues.ends_with(":00000000"));
                !fields.get(1).is_some_and(|address| address.ends_with(&local)) || is_empty
            })
        });
    }

    /// Runs `attack` beside an honest client. Then waits until the process's memory is at most half more than before.
    fn withstands(&mut self, name: &str, attack: impl FnOnce(&mut Self) -> Vec<TcpStream>) {
        let honest = Load::new([self.node.proxy], 100);
        let request = |client: &mut Client, _| {
            // A node that lacks CPU time tells clients apart by their addresses.
            let response = client.call("GET", "/ok", &[("X-Real-IP", "192.0.2.1")], "");
            assert_eq!(response.status, 200, "{name}: {}", response.text());
        };
        honest.send(100, request);
        let before = self.node.memory().resident_mb;

        let mut connections = Vec::new();
        honest.during(request, || {
            connections = attack(self);
            println!(
                "{name}: {before:.0} MB before, {:.0} MB at the end of the attack",
                self.node.memory().resident_mb
            );
            thread::sleep(Duration::from_secs(2));
        });
        drop(connections);
        until(&format!("{name}: the memory is not returned"), || self.node.memory().resident_mb <= 1.5 * before);
    }
}

/// How one HTTP/2 connection attacks.
struct Http2Attack {
    name: &'static str,
    settings: &'static [(u16, u32)],
    /// Returns the frames that open a stream; the number of the first stream is 0.
    open_stream: fn(u32) -> Vec<u8>,
}

/// Returns the HEADERS frame of stream number `at`, whose header list has one byte per field but needs much memory once
/// it is decoded. `names`: number of different field names.
fn bomb(at: u32, names: usize, method: &str, path: &str, flags: u8) -> Vec<u8> {
    let mut block = request(method, path);
    if method == "POST" {
        block.extend(crate::harness::http2_frames::field("content-length", "10"));
    }
    if at == 0 {
        (0..names).for_each(|name| block.extend(indexed_field(&format!("x{name}"), "")));
    } else {
        (0..FIELDS).for_each(|field| block.extend(number(62 + field % names, 7, 0x80)));
    }
    frame(HEADERS, END_HEADERS | flags, 2 * at + 1, &block)
}

const HTTP2_ATTACKS: &[Http2Attack] = &[
    Http2Attack {
        name: "many values of one field, waiting for a body",
        settings: &[],
        open_stream: |at| bomb(at, 1, "POST", "/silent", 0),
    },
    Http2Attack {
        name: "many different fields, waiting for a body",
        settings: &[],
        open_stream: |at| bomb(at, 100, "POST", "/silent", 0),
    },
    Http2Attack {
        name: "many different fields, waiting for the upstream",
        settings: &[],
        open_stream: |at| bomb(at, 100, "GET", "/silent", END_STREAM),
    },
    Http2Attack {
        name: "incomplete bodies",
        settings: &[],
        open_stream: |at| {
            let head = frame(HEADERS, END_HEADERS, 2 * at + 1, &request("POST", "/silent"));
            [head, frame(DATA, 0, 2 * at + 1, &[b'x'; 8_000])].concat()
        },
    },
    Http2Attack {
        name: "responses that are never read",
        settings: &[(INITIAL_WINDOW_SIZE, 0)],
        open_stream: |at| frame(HEADERS, END_HEADERS | END_STREAM, 2 * at + 1, &request("GET", "/big")),
    },
];

/// `nice` value of the attackers and their backends, which must not take CPU time from the node.
const LOW_PRIORITY: i32 = 19;

/// Calls `start` on a thread of low priority. Threads that `start` spawns have the same.
fn with_low_priority<T: Send>(start: impl FnOnce() -> T + Send) -> T {
    let start = || {
        let _ = rustix::process::nice(LOW_PRIORITY);
        start()
    };
    thread::scope(|scope| scope.spawn(start).join().unwrap())
}

/// Runs one attack on `connections` connections, opened by several threads. Returns the connections that are open.
fn attack_http2(address: SocketAddr, connections: usize, attack: &Http2Attack) -> Vec<TcpStream> {
    let frames: Vec<u8> = (0..STREAMS).flat_map(|at| (attack.open_stream)(at)).collect();
    let opened = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let _ = rustix::process::nice(LOW_PRIORITY);
                for _ in 0..connections / 4 {
                    // The node may close a connection at any time; then the attacker opens the next one.
                    let Ok(mut client) = FrameClient::connect(address, attack.settings) else { continue };
                    if client.send(&frames).is_ok() {
                        opened.lock().unwrap().push(client.stream);
                    }
                }
            });
        }
    });
    opened.into_inner().unwrap()
}

#[test]
#[ignore = "suite isolation: a debug build is slow to read so much"]
fn http2_attacks_exhaust_no_memory() {
    let mut edge = Edge::start("ulimit -v 524288");
    for attack in HTTP2_ATTACKS {
        edge.withstands(attack.name, |edge| {
            let connections = attack_http2(edge.http2, attack_size().http2, attack);
            edge.wait_until_read(edge.http2);
            connections
        });
    }
    for counter in
        ["tidegate_http2_streams_refused_total", "tidegate_client_connections_closed_total{limit=\"fields\"}"]
    {
        assert!(edge.node.metric(counter) > Some(0.0), "{counter}");
    }
}

/// The connections have sent usual requests, so the node reads them without delay. It is paused while they attack, and so
/// finds input on all of them at once.
#[test]
#[ignore = "suite isolation: a debug build is slow to read so much"]
fn ordinary_http2_connections_that_attack_at_once_stay_within_the_borrowed_memory() {
    const USUAL_REQUESTS: u32 = 20;
    let mut edge = Edge::start("ulimit -m 262144");
    let usual = |at| frame(HEADERS, END_HEADERS | END_STREAM, 2 * at + 1, &request("GET", "/no-route"));
    let usual: Vec<u8> = (0..USUAL_REQUESTS).flat_map(usual).collect();
    let mut clients: Vec<_> = (0..300).map(|_| FrameClient::connect(edge.http2, &[]).unwrap()).collect();
    clients.iter_mut().for_each(|client| client.send(&usual).unwrap());
    edge.wait_until_read(edge.http2);
    let idle = edge.node.memory().resident_mb;

    let waiting = |at| frame(HEADERS, END_HEADERS, 2 * at + 1, &request("POST", "/silent"));
    let attack: Vec<u8> = (USUAL_REQUESTS..USUAL_REQUESTS + STREAMS).flat_map(waiting).collect();
    edge.node.signal(Signal::STOP);
    clients.iter_mut().for_each(|client| client.send(&attack).unwrap());
    edge.node.signal(Signal::CONT);
    edge.wait_until_read(edge.http2);

    let rise = edge.node.memory().peak_mb - idle;
    assert!(rise <= 192.0, "{rise} MB");
}

#[test]
fn incomplete_http1_requests_occupy_little_more_than_their_bytes() {
    let fields: String = (0..60).map(|field| format!("X-{field}: {}\r\n", "v".repeat(990))).collect();
    let head = format!("GET /ok HTTP/1.1\r\nHost: a\r\n{fields}");
    let upload = format!("POST /ok HTTP/1.1\r\nHost: a\r\nContent-Length: 65536\r\n\r\n{}", "x".repeat(65_000));
    for (name, request) in [("heads that never end", head), ("uploads that stop", upload)] {
        // A new node, because the previous attack's memory is returned over some time.
        let mut edge = Edge::start("true");
        edge.withstands(name, |edge| {
            let connections: Vec<_> =
                (0..2_000).map(|_| requests::begin(edge.node.proxy, request.as_bytes())).collect();
            edge.wait_until_read(edge.node.proxy);
            let occupied = edge.node.memory().data_mb;
            println!("{name}: {occupied:.0} MB");
            assert!(occupied <= 200.0, "{name}: {occupied} MB");
            connections
        });
    }
}

/// How a client transmits a request that it never finishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transmission {
    Plain,
    /// In this many pieces, each of which the node reads before the next one is sent.
    Drip(usize),
    Tls,
    /// By TLS, without the last byte of the last record.
    TlsCutShort,
}

/// Opens a connection. Returns it with the bytes that transmit `request`.
fn begin_request(node: &Node, request: &[u8], transmission: Transmission) -> (TcpStream, Vec<u8>) {
    if let Transmission::Plain | Transmission::Drip(_) = transmission {
        return (TcpStream::connect(node.proxy).unwrap(), request.to_vec());
    }
    let socket = TcpStream::connect(node.proxytls).unwrap();
    socket.set_nodelay(true).unwrap();
    let Stream::TlsClient(mut tls) = Stream::connect_tls(socket, ServerName::try_from("a.test").unwrap()).unwrap()
    else {
        panic!("not a TLS client")
    };
    let mut records = Vec::new();
    tls.conn.writer().write_all(request).unwrap();
    while tls.conn.wants_write() {
        tls.conn.write_tls(&mut records).unwrap();
    }
    records.truncate(records.len() - usize::from(transmission == Transmission::TlsCutShort));
    (tls.sock, records)
}

/// Checks the peak memory of a node to which 3,000 clients send `request`. The node is paused while they send, so that it
/// finds input on all connections at once.
fn check_peak_memory(name: &str, request: &str, transmission: Transmission) {
    let mut edge = Edge::with_settings("true", &[("client_memory_max", "32m")]);
    assert_eq!(edge.node.status_of("/ok"), 200);
    let idle = edge.node.memory().resident_mb;
    let mut clients: Vec<_> = (0..3_000).map(|_| begin_request(&edge.node, request.as_bytes(), transmission)).collect();
    let wait_until_read = |edge: &mut Edge| [edge.node.proxy, edge.node.proxytls].map(|it| edge.wait_until_read(it));
    wait_until_read(&mut edge);
    let pieces = if let Transmission::Drip(pieces) = transmission { pieces } else { 1 };
    for piece in 0..pieces {
        edge.node.signal(Signal::STOP);
        for (socket, bytes) in &mut clients {
            // The node may have closed the connection.
            let _ = socket.write_all(&bytes[bytes.len() * piece / pieces..bytes.len() * (piece + 1) / pieces]);
        }
        edge.node.signal(Signal::CONT);
        wait_until_read(&mut edge);
    }
    assert_eq!(edge.node.status_of("/ok"), 200, "{name}");
    let rise = edge.node.memory().peak_mb - idle;
    println!("3,000 {name}, {transmission:?}: the peak is {rise:.0} MB above the {idle:.0} MB of the idle node");
    assert!(rise <= 32.0 + 64.0, "{name}, {transmission:?}: {rise} MB");
}

/// Returns a head without its last line. It has `count` further fields with values of `length` bytes.
fn unfinished_head(method: &str, count: usize, length: usize) -> String {
    let fields: String = (0..count).map(|field| format!("X-{field}: {}\r\n", "v".repeat(length))).collect();
    format!("{method} /ok HTTP/1.1\r\nHost: a\r\n{fields}")
}

#[test]
#[ignore = "suite isolation: a debug build is slow to read so much"]
fn unfinished_heads_stay_within_the_memory_limit() {
    let large = unfinished_head("GET", 60, 990);
    check_peak_memory("large heads", &large, Transmission::Plain);
    check_peak_memory("large heads", &large, Transmission::Drip(15));
    check_peak_memory("heads with many fields", &unfinished_head("GET", 9_000, 0)[..60_000], Transmission::Plain);
}

#[test]
#[ignore = "suite isolation: makes 6,000 TLS handshakes"]
fn unfinished_heads_by_tls_stay_within_the_memory_limit() {
    check_peak_memory("large heads", &unfinished_head("GET", 60, 990), Transmission::Tls);
    check_peak_memory("heads in one record", &unfinished_head("GET", 16, 990), Transmission::TlsCutShort);
}

#[test]
fn heads_whose_body_never_comes_stay_within_the_memory_limit() {
    for (name, count, length) in
        [("large heads without their body", 60, 990), ("heads of 990 fields without their body", 990, 0)]
    {
        let request = unfinished_head("POST", count, length) + "Content-Length: 10\r\n\r\n";
        check_peak_memory(name, &request, Transmission::Plain);
    }
}

/// The test process needs over 3,000 file descriptors for its connections (`ulimit -n`), and over 15,000 for a full
/// attack.
#[test]
fn silent_connections_do_not_lock_out_new_clients() {
    let size = attack_size();
    let mut edge = Edge::start(size.silent_limits);
    let mut silent = VecDeque::new();
    for _ in 0..size.silent {
        silent.push_back(TcpStream::connect(edge.node.proxy).unwrap());
        // The node has closed the oldest connections for new ones.
        if silent.len() > SILENT_HELD_MAX {
            silent.pop_front();
        }
    }
    edge.wait_until_read(edge.node.proxy);
    let response = edge.node.get(edge.node.proxy, "/ok").unwrap();
    assert_eq!(response.status, 200);
    let closed = edge.node.metric("tidegate_client_connections_closed_total{limit=\"connections\"}");
    assert!(closed > Some(1_000.0), "{closed:?}");
    let warning = "maximum number of client connections";
    assert_eq!(edge.node.wait_for_log(warning).matches(warning).count(), 1);
}

#[test]
fn few_file_descriptors_suffice_for_the_admin_api() {
    let edge = Edge::start("ulimit -n 256");
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = OnDrop(|| stop.store(true, Ordering::Relaxed));
        // Half of the clients are silent; the others wait for a response that never comes.
        let clients: Vec<_> = (0..400)
            .filter_map(|number| {
                let mut stream = TcpStream::connect_timeout(&edge.node.proxy, Duration::from_secs(1)).ok()?;
                if number % 2 == 0 {
                    stream.write_all(b"GET /silent HTTP/1.1\r\nHost: a\r\n\r\n").ok()?;
                }
                Some(stream)
            })
            .collect();
        assert!(clients.len() > 256, "only {} clients are connected", clients.len());
        // New connections keep arriving.
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let _ = TcpStream::connect_timeout(&edge.node.proxy, Duration::from_millis(50));
                thread::sleep(Duration::from_millis(5));
            }
        });
        for number in 0..20 {
            assert_eq!(edge.node.get(edge.node.status, "/status/ready").unwrap().status, 200);
            assert_eq!(edge.node.get(edge.node.admin, "/status").unwrap().status, 200);
            edge.node.admin_ok("POST", "/consumers", &json!({"username": format!("c{number}")}));
        }
        drop(clients);
    });
}

#[test]
fn malformed_http2_requests_are_refused() {
    let edge = Edge::start("true");
    let body = |stream| frame(DATA, 0, stream, b"x");
    let trailers = |fields: &[(&str, &str)]| -> Vec<u8> {
        let block: Vec<u8> =
            fields.iter().flat_map(|(name, value)| crate::harness::http2_frames::field(name, value)).collect();
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &block)
    };
    let with_trailers =
        |fields| [frame(HEADERS, END_HEADERS, 1, &request("POST", "/ok")), body(1), trailers(fields)].concat();
    let with_field = |value: &str| {
        let block = [request("GET", "/ok"), crate::harness::http2_frames::field("x-a", value)].concat();
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &block)
    };
    for (name, frames, expected) in [
        ("a field", with_field("v w"), Some(200)),
        ("a blank before a value", with_field(" v"), Some(400)),
        ("a tab after a value", with_field("v\t"), Some(400)),
        ("trailers", with_trailers(&[("x-sum", "1"), ("x-sum", "2")]), Some(200)),
        ("a pseudo-header in the trailers", with_trailers(&[(":path", "/admin"), ("x-sum", "1")]), Some(400)),
        ("a blank in the trailers", with_trailers(&[("x-sum", "1 ")]), Some(400)),
    ] {
        let mut client = FrameClient::connect(edge.http2, &[]).unwrap();
        client.send(&frames).unwrap();
        assert_eq!(client.read_status(1), expected, "{name}");
    }
}
