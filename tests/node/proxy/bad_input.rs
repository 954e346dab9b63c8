//! Invalid input from clients and from upstreams.
//!
//! Each case has the status that the client must receive, and whether the upstream may receive the request. After the
//! cases the node must still serve requests, and must have closed all other connections.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::time_limits::{PAUSE_MAX, becomes_true, until};

/// What the client must receive.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Status(u16),
    /// No response: the node closes the connection.
    Closed,
}

struct Case {
    name: &'static str,
    request: Vec<u8>,
    expected: Expected,
    /// Whether the upstream may receive the request.
    may_reach_upstream: bool,
}

fn case(name: &'static str, request: impl Into<Vec<u8>>, status: u16) -> Case {
    Case { name, request: request.into(), expected: Expected::Status(status), may_reach_upstream: status == 200 }
}

fn cases() -> Vec<Case> {
    let get = |headers: &str| format!("GET / HTTP/1.1\r\nHost: h\r\n{headers}\r\n");
    let post = |headers: &str, body: &str| format!("POST / HTTP/1.1\r\nHost: h\r\n{headers}\r\n{body}");
    let long = "x".repeat(100_000);
    vec![
        case("a good request", get(""), 200),
        case("conflicting lengths", post("Content-Length: 5\r\nContent-Length: 6\r\n", "hello!"), 400),
        case("the same length twice", post("Content-Length: 5\r\nContent-Length: 5\r\n", "hello"), 400),
        case("a list of lengths", post("Content-Length: 5, 5\r\n", "hello"), 400),
        case("a negative length", post("Content-Length: -5\r\n", "hello"), 400),
        case("a signed length", post("Content-Length: +5\r\n", "hello"), 400),
        case("a hexadecimal length", post("Content-Length: 0x5\r\n", "hello"), 400),
        case("a length of more than 64 bits", post("Content-Length: 99999999999999999999\r\n", "hello"), 400),
        case("chunked twice", post("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n", "0\r\n\r\n"), 400),
        case("an unknown coding", post("Transfer-Encoding: xchunked\r\n", "0\r\n\r\n"), 400),
        case("chunked not last", post("Transfer-Encoding: chunked, identity\r\n", "0\r\n\r\n"), 400),
        case("a coding before the chunks", post("Transfer-Encoding: gzip, chunked\r\n", "0\r\n\r\n"), 400),
        case("a blank before the colon", post("Transfer-Encoding : chunked\r\n", "0\r\n\r\n"), 400),
        case("a vertical tab in the coding", post("Transfer-Encoding:\x0bchunked\r\n", "0\r\n\r\n"), 400),
        case("chunks in HTTP/1.0", "POST / HTTP/1.0\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
        case(
            "a chunk size of more than 64 bits",
            post("Transfer-Encoding: chunked\r\n", "FFFFFFFFFFFFFFFFFF\r\nx\r\n0\r\n\r\n"),
            400,
        ),
        case("an invalid chunk size", post("Transfer-Encoding: chunked\r\n", "zz\r\nx\r\n0\r\n\r\n"), 400),
        case("no Host", "GET / HTTP/1.1\r\n\r\n", 400),
        case("two Hosts", get("Host: other\r\n"), 400),
        case("the same Host twice", get("Host: h\r\n"), 400),
        case("a folded header", get("X-A: b\r\n c\r\n"), 400),
        case("a control character in a name", get("X\x01A: b\r\n"), 400),
        case("a blank in a name", get("X A: b\r\n"), 400),
        case("an empty name", get(": b\r\n"), 400),
        case("a NUL in a value", get("X-A: b\0c\r\n"), 400),
        case("a bare CR in a value", get("X-A: b\rc\r\n"), 400),
        case("no colon", get("X-A\r\n"), 400),
        case("one header of 100 kB", get(&format!("X-Long: {long}\r\n")), 400),
        case(
            "many headers of 100 kB",
            get(&(0..90).map(|i| format!("X-{i}: {}\r\n", &long[..1100])).collect::<String>()),
            400,
        ),
        case("a path of 100 kB", format!("GET /{long} HTTP/1.1\r\nHost: h\r\n\r\n"), 414),
        case("a body over the limit", post("Content-Length: 2000000\r\n", ""), 413),
        case("a Host with an invalid port", "GET / HTTP/1.1\r\nHost: a:99x\r\n\r\n", 400),
        case("a Host with a port past 65535", "GET / HTTP/1.1\r\nHost: a:65536\r\n\r\n", 400),
        case("a quote in a name", get("X\"A: b\r\n"), 400),
        case("a byte past 127 in a name", get("X\u{e9}: b\r\n"), 400),
        case(
            "a target that clients should encode",
            b"GET /{|}\"<>^`\xe9?{\"<>^`|\xe9 HTTP/1.1\r\nHost: h\r\n\r\n".to_vec(),
            200,
        ),
        case("a blank in the target", "GET /a\tb HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("DEL in the target", "GET /a\x7fb HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("900 header fields", get(&"X: y\r\n".repeat(900)), 200),
        case("1001 header fields", get(&"X: y\r\n".repeat(1_000)), 400),
        case(
            "Content-Length and chunked",
            post("Content-Length: 5\r\nTransfer-Encoding: chunked\r\n", "0\r\n\r\n"),
            400,
        ),
        case("a chunk extension without end", post("Transfer-Encoding: chunked\r\n", &format!("1;{long}\r\n")), 400),
        case("a line feed alone after a chunk", post("Transfer-Encoding: chunked\r\n", "1\nx\r\n0\r\n\r\n"), 400),
        case("trailers without end", post("Transfer-Encoding: chunked\r\n", &format!("0\r\nX: {long}\r\n")), 400),
        case("TRACE", "TRACE / HTTP/1.1\r\nHost: h\r\n\r\n", 405),
        case("CONNECT", "CONNECT h:443 HTTP/1.1\r\nHost: h\r\n\r\n", 405),
        case("a path that leaves the root", "GET /../etc/passwd HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("an encoded path that leaves the root", "GET /a/%2e%2e/%2e%2e/b HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("a control character in the path", "GET /a\x01b HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("no path", "GET HTTP/1.1\r\nHost: h\r\n\r\n", 400),
        case("an unknown version", "GET / HTTP/9.9\r\nHost: h\r\n\r\n", 400),
        case("not HTTP", "hello world\r\n\r\n", 400),
        case(
            "a TLS hello on the plain port",
            b"\x16\x03\x01\x00\x20\x01\x00\x00\x1c\x03\x03abcdefgh\r\n\r\n".to_vec(),
            400,
        ),
        Case {
            name: "an HTTP/2 preface on the plain port",
            request: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".into(),
            expected: Expected::Closed,
            may_reach_upstream: false,
        },
    ]
}

fn chunked_body(count: usize, size: usize) -> String {
    let chunk = format!("{size:x}\r\n{}\r\n", "x".repeat(size));
    chunk.repeat(count) + "0\r\n\r\n"
}

#[test]
fn invalid_requests_get_their_status_and_reach_no_upstream() {
    let backend = Backend::responding_ok();
    let node = node_with_backend(&backend, &[("client_max_body_size", "1m")]);
    let mut failures = Vec::new();
    for case in cases() {
        let before = backend.request_count();
        let (status, text) = send_raw(node.proxy, &case.request, Duration::from_secs(5));
        let reached = backend.request_count() > before;
        let is_expected = match case.expected {
            Expected::Status(expected_status) => status == Some(expected_status),
            Expected::Closed => text.is_empty(),
        };
        // Error responses have a request id and a `Server` header as well.
        let has_gateway_headers = text.contains("\r\nX-Kong-Request-Id: ") && text.contains("\r\nServer: ");
        if !is_expected || (reached && !case.may_reach_upstream) || (!text.is_empty() && !has_gateway_headers) {
            failures.push(format!(
                "{}: wanted {:?}, got {status:?}, reached {reached}: {text:.120}",
                case.name, case.expected
            ));
        }
    }
    assert!(failures.is_empty(), "{} rows:\n{}", failures.len(), failures.join("\n"));
    assert_serves_without_open_connections(&node);
}

/// The upstream may receive the start of the request before its connection is closed.
#[test]
fn a_chunked_body_over_the_limit_is_rejected() {
    let backend = Backend::responding_ok();
    let node = node_with_backend(&backend, &[("client_max_body_size", "1m")]);
    let request =
        format!("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n{}", chunked_body(20, 100_000));
    let (status, text) = send_raw(node.proxy, request.as_bytes(), Duration::from_secs(5));
    assert_eq!(status, Some(413), "{text:.200}");
    assert_serves_without_open_connections(&node);
}

/// A server may reject a request with both fields, or ignore `Content-Length` (RFC 9112 section 6.3). In either case
/// the upstream must not receive both, because it could then split the bytes into other requests.
#[test]
fn content_length_beside_chunked_never_reaches_the_upstream() {
    let backend = Backend::responding_ok();
    let node = node_with_backend(&backend, &[]);
    for headers in
        ["Content-Length: 3\r\nTransfer-Encoding: chunked\r\n", "Transfer-Encoding: chunked\r\nContent-Length: 3\r\n"]
    {
        let request =
            format!("POST / HTTP/1.1\r\nHost: h\r\n{headers}\r\n5\r\nhello\r\n0\r\n\r\nGET /smuggled HTTP/1.1\r\n\r\n");
        let (status, _) = send_raw(node.proxy, request.as_bytes(), Duration::from_secs(5));
        let head = backend.last_head().to_ascii_lowercase();
        assert!(matches!(status, Some(200 | 400)), "{status:?}");
        assert!(status == Some(400) || head.starts_with("post / "), "{head}");
        assert!(!(head.contains("content-length: 3") && head.contains("transfer-encoding")), "{head}");
    }
}

#[test]
fn slow_and_idle_clients_are_disconnected() {
    let backend = Backend::with_handler(|mut stream| {
        let mut head = [0; 4096];
        let _ = stream.read(&mut head);
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n");
        let buffer = vec![b'x'; 65_536];
        while stream.write_all(&buffer).is_ok() {}
    });
    let timeouts = [
        ("nginx_http_client_header_timeout", "1s"),
        ("nginx_http_client_body_timeout", "1s"),
        ("nginx_http_send_timeout", "1s"),
        ("nginx_http_keepalive_timeout", "2s"),
    ];
    let node = node_with_backend(&backend, &timeouts);

    send_slowly(
        node.proxy,
        b"GET / HTTP/1.1\r\nHost: h\r\nX-Slow: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n",
    );

    // The client waits for half of the default timeout, so only the configured one can end the request.
    let mut incomplete = TcpStream::connect(node.proxy).expect("a connection");
    incomplete.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout can be set");
    incomplete.write_all(b"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nabc").expect("a request");
    let mut response = String::new();
    if let Err(error) = incomplete.take(12).read_to_string(&mut response) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "the request with an incomplete body stays");
    }
    assert!(matches!(&*response, "HTTP/1.1 408" | ""), "response to an incomplete body: {response}");

    let idle = TcpStream::connect(node.proxy).expect("a connection");
    let mut not_reading = TcpStream::connect(node.proxy).expect("a connection");
    not_reading.write_all(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n").expect("a request");
    wait_until_no_connections(&node, Duration::from_secs(8));
    drop((idle, not_reading));
}

#[test]
fn invalid_upstream_responses_become_502_and_504() {
    type Serve = fn(TcpStream);
    let cases: [(&str, Serve, &[u16]); 11] = [
        (
            "an invalid header name",
            |stream| respond(stream, b"HTTP/1.1 200 OK\r\nX y: 1\r\nContent-Length: 2\r\n\r\nok"),
            &[502],
        ),
        (
            "1001 header fields",
            |stream| {
                respond(
                    stream,
                    &[b"HTTP/1.1 200 OK\r\n".to_vec(), b"X: y\r\n".repeat(1_001), b"\r\n".to_vec()].concat(),
                )
            },
            &[502],
        ),
        ("garbage", |stream| respond(stream, b"\x00\x01\x02 nonsense\r\n\r\n"), &[502]),
        ("another protocol", |stream| respond(stream, b"220 mail.example ESMTP\r\n"), &[502]),
        ("closed without a response", |stream| respond(stream, b""), &[502]),
        ("closed inside the head", |stream| respond(stream, b"HTTP/1.1 200 OK\r\nContent-"), &[502]),
        (
            "a head of 2 MB",
            |stream| respond(stream, &[b"HTTP/1.1 200 OK\r\nX: ".to_vec(), vec![b'x'; 2_000_000]].concat()),
            &[502],
        ),
        (
            "conflicting lengths",
            |stream| respond(stream, b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nabc"),
            &[502],
        ),
        ("an invalid status", |stream| respond(stream, b"HTTP/1.1 99999 What\r\n\r\n"), &[502]),
        ("no response", |stream| wait_for_close(stream), &[504]),
        (
            "an incomplete head without end",
            |mut stream| {
                let _ = stream.read(&mut [0; 4096]);
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nX-A: b\r\n");
                wait_for_close(stream);
            },
            &[504],
        ),
    ];
    for (name, serve, expected) in cases {
        let backend = Backend::with_handler(serve);
        let node = node_with_backend(&backend, &[]);
        let (status, text) =
            send_raw(node.proxy, b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", Duration::from_secs(8));
        assert!(
            status.is_some_and(|status| expected.contains(&status)),
            "{name}: {status:?} {text:.200}\n{}",
            node.log()
        );
        wait_until_no_connections(&node, Duration::from_secs(5));
    }
}

#[test]
fn a_truncated_response_is_truncated_for_the_client() {
    let backend =
        Backend::with_handler(|stream| respond(stream, b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nshort"));
    let node = node_with_backend(&backend, &[]);
    let (status, text) = send_raw(node.proxy, b"GET / HTTP/1.1\r\nHost: h\r\n\r\n", Duration::from_secs(5));
    assert_eq!(status, Some(200));
    assert!(text.ends_with("short"), "the response must end after the 5 bytes that the upstream sent: {text:?}");
    wait_until_no_connections(&node, Duration::from_secs(5));
}

/// Reads the start of a request, sends `bytes`, and closes the connection.
fn respond(mut stream: TcpStream, bytes: &[u8]) {
    let mut head = [0; 4096];
    let _ = stream.read(&mut head);
    let _ = stream.write_all(bytes);
}

/// Sends nothing, and returns when the other side closes the connection.
fn wait_for_close(mut stream: TcpStream) {
    let mut rest = [0; 4096];
    while matches!(stream.read(&mut rest), Ok(count) if count > 0) {}
}

fn node_with_backend(backend: &Backend, settings: &[(&str, &str)]) -> Node {
    let node = Node::started([&[("database", "embedded")], settings].concat());
    let service =
        json!({"name": "s", "url": backend.url(), "retries": 1, "read_timeout": 300, "connect_timeout": 1000});
    node.admin_ok("POST", "/services", &service);
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/"]}));
    until("the route is not active", || !node.get(node.proxy, "/").is_ok_and(|response| response.status == 404));
    node
}

/// Sends `bytes` on a new connection and reads until the response is complete, the node closes the connection, or
/// `limit` has passed without data. Returns the status of the first response and everything received.
fn send_raw(address: SocketAddr, bytes: &[u8], limit: Duration) -> (Option<u16>, String) {
    let mut stream = TcpStream::connect(address).expect("the node accepts");
    stream.set_read_timeout(Some(limit)).expect("a timeout can be set");
    let _ = stream.write_all(bytes);
    let mut received = Vec::new();
    let mut buffer = [0; 65_536];
    while let Ok(count) = stream.read(&mut buffer) {
        if count == 0 {
            break;
        }
        received.extend_from_slice(&buffer[..count]);
        if is_complete(&received) {
            break;
        }
    }
    let text = String::from_utf8_lossy(&received).into_owned();
    let status = text.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)).and_then(|word| word.parse().ok());
    (status, text)
}

/// Whether the response is complete, if it has a `Content-Length`.
fn is_complete(received: &[u8]) -> bool {
    let text = String::from_utf8_lossy(received);
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    length.is_some_and(|length: usize| body.len() >= length)
}

/// Sends one byte every 100 ms until the node closes the connection.
fn send_slowly(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).expect("the node accepts");
    stream.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout can be set");
    let mut response = [0; 1024];
    for byte in bytes {
        if stream.write_all(&[*byte]).is_err() {
            return;
        }
        match stream.read(&mut response) {
            Ok(0) => return,
            Ok(_) => continue,
            Err(error) if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {}
            Err(_) => return,
        }
    }
    panic!("the node did not disconnect a slow client within {} bytes", bytes.len());
}

fn assert_serves_without_open_connections(node: &Node) {
    let response = node.get(node.proxy, "/").expect("the node still serves");
    assert_eq!(response.status, 200);
    wait_until_no_connections(node, Duration::from_secs(5));
}

fn wait_until_no_connections(node: &Node, limit: Duration) {
    let is_idle = || node.get(node.status, "/status").unwrap().json().unwrap()["server"]["connections_active"] == 0;
    assert!(becomes_true(limit, PAUSE_MAX, is_idle), "connections are still open after {limit:?}");
}
