//! Failed exchanges: errors and disconnects on either side, and shutdown during requests.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, until};

const HELLO: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

/// Sends one request. Checks the status of the error response and how many requests the backend has received.
fn check(backend: &TestBackend, status: u16, tries: usize) {
    let gateway = Gateway::with(backend.address, json!({"read_timeout": 300}), json!({}), |_| {});
    let response = gateway.fetch(GET);
    assert_eq!(response.status, status);
    assert!(response.header("via").is_some() && response.header("x-kong-proxy-latency").is_some(), "{}", response.head);
    assert_eq!(response.header("content-type"), Some("text/plain; charset=utf-8"));
    assert_eq!(backend.requests().len(), tries);
    assert!(gateway.becomes_idle());
}

#[test]
fn an_empty_or_invalid_response_results_in_502() {
    check(&TestBackend::responding(""), 502, 3);
    // After the first byte of a response there is no retry.
    check(&TestBackend::responding("garbage\r\n\r\nConnection: close"), 502, 1);
    for name in ["X y", "X\"", "X\u{e9}", ""] {
        let response = format!("HTTP/1.1 200 OK\r\n{name}: 1\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok");
        check(&TestBackend::responding(response), 502, 1);
    }
    let many = "X: 1\r\n".repeat(1_001);
    check(&TestBackend::responding(format!("HTTP/1.1 200 OK\r\n{many}Connection: close\r\n\r\n")), 502, 1);
}

#[test]
fn read_timeouts_result_in_504_after_all_tries() {
    let backend = TestBackend::start(|_, _| {
        std::thread::sleep(Duration::from_millis(1500));
        Vec::new()
    });
    check(&backend, 504, 3);
}

#[test]
fn a_refused_connection_results_in_502_in_the_accepted_format() {
    // Bound but not listening, so that no other process can take the port.
    let dead = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    dead.bind(&std::net::SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let gateway = Gateway::new(dead.local_addr().unwrap().as_socket().unwrap());
    let mut client = gateway.connect();
    for _ in 0..2 {
        client.send(b"GET / HTTP/1.1\r\nHost: a\r\nAccept: application/json\r\n\r\n");
        let response = client.read_response("GET");
        assert_eq!((response.status, response.header("content-type")), (502, Some("application/json; charset=utf-8")));
        assert!(response.text().contains("An invalid response was received from the upstream server"));
    }
}

#[test]
fn a_retry_sends_the_same_body() {
    let backend = TestBackend::start(|_, before| if before < 2 { Vec::new() } else { HELLO.into() });
    let gateway = Gateway::new(backend.address);
    let response = gateway.fetch("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody");
    assert_eq!((response.status, backend.requests().len()), (200, 3));
    assert!(backend.requests().iter().all(|received| received.body == b"body"));
}

#[test]
fn post_requests_are_not_retried() {
    let backend = TestBackend::responding("");
    let gateway = Gateway::new(backend.address);
    assert_eq!(gateway.fetch("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody").status, 502);
    assert_eq!(backend.requests().len(), 1);
}

#[test]
fn an_incomplete_response_is_incomplete_for_the_client() {
    let backend =
        TestBackend::responding("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 100\r\n\r\nonly this");
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    let head = client.read_head();
    assert!(head.contains("100\r\n"), "{head}");
    assert_eq!(client.read_to_end(), b"only this");
    assert!(gateway.becomes_idle());
}

#[test]
fn a_client_that_disconnects_before_the_response_is_logged_as_499() {
    let backend = TestBackend::start(|_, _| {
        std::thread::sleep(Duration::from_millis(400));
        HELLO.into()
    });
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    assert!(until(|| backend.requests().len() == 1));
    drop(client);
    assert!(gateway.becomes_idle());
    let lines = gateway.log_lines();
    assert!(lines.len() == 1 && lines[0].contains("\" 499 0 "), "{lines:?}");
}

#[test]
fn a_client_that_disconnects_while_sending_releases_all_resources() {
    let backend = TestBackend::responding(HELLO);
    for buffered in [true, false] {
        let gateway = Gateway::with(backend.address, json!({}), json!({"request_buffering": buffered}), |_| {});
        let mut client = gateway.connect();
        client.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\nabc");
        drop(client);
        assert!(until(|| gateway.log_lines().len() == 1));
        assert!(gateway.becomes_idle());
    }
    assert_eq!(backend.requests().len(), 0);
}

#[test]
fn a_large_response_is_forwarded_completely() {
    let size = 20_000_000;
    let backend = TestBackend::start(move |_, _| {
        let mut response = format!("HTTP/1.1 200 OK\r\nContent-Length: {size}\r\n\r\n").into_bytes();
        response.resize(response.len() + size, b'x');
        response
    });
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    client.read_head();
    assert_eq!(client.read_bytes(size).len(), size);
}

#[test]
fn a_client_that_disconnects_while_receiving_releases_all_resources() {
    let size = 20_000_000;
    let backend = TestBackend::start(move |_, _| {
        let mut response = format!("HTTP/1.1 200 OK\r\nContent-Length: {size}\r\n\r\n").into_bytes();
        response.resize(response.len() + size, b'x');
        response
    });
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    client.read_head();
    drop(client);
    assert!(gateway.becomes_idle());
    let lines = gateway.log_lines();
    assert!(lines.len() == 1 && lines[0].contains("\" 200 "), "{lines:?}");
}

#[test]
fn draining_finishes_running_requests_and_accepts_no_connections() {
    let backend = TestBackend::start(|_, _| {
        std::thread::sleep(Duration::from_millis(300));
        HELLO.into()
    });
    let mut gateway = Gateway::new(backend.address);
    let (mut busy, mut idle) = (gateway.connect(), gateway.connect());
    let address = gateway.address();
    busy.send(GET.as_bytes());
    assert!(until(|| backend.requests().len() == 1));
    gateway.drain(Duration::from_secs(3_600));
    assert_eq!(busy.read_response("GET").text(), "hello");
    assert!(busy.is_closed() && idle.is_closed());
    assert!(std::net::TcpStream::connect(address).is_err());
}

#[test]
fn a_hand_over_closes_idle_connections_and_awaits_the_first_request_of_new_ones() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    let mut new = gateway.connect();
    let mut idle = gateway.connect();
    idle.send(GET.as_bytes());
    assert_eq!(idle.read_response("GET").status, 200);

    gateway.hand_over();
    assert!(idle.is_closed());
    new.send(GET.as_bytes());
    assert_eq!(new.read_response("GET").header("connection"), Some("close"));
}

#[test]
fn draining_ends_at_its_time_limit() {
    let backend = TestBackend::start(|_, _| {
        std::thread::sleep(Duration::from_secs(50));
        HELLO.into()
    });
    let mut gateway = Gateway::with(backend.address, json!({"read_timeout": 60000}), json!({}), |_| {});
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    assert!(until(|| backend.requests().len() == 1));
    gateway.drain(Duration::from_millis(100));
    assert!(client.is_closed());
}

#[test]
fn a_response_before_the_end_of_the_request_is_forwarded() {
    let backend = TestBackend::tunnelling(|mut stream| {
        let response = b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno";
        stream.write_all(response).unwrap();
    });
    let gateway = Gateway::with(backend, json!({}), json!({"request_buffering": false}), |_| {});
    let mut client = gateway.connect();
    client.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\nabc");
    let response = client.read_response("POST");
    assert_eq!((response.status, response.text()), (401, "no"));
    drop(client);
    assert!(gateway.becomes_idle());
}
