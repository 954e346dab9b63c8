//! Timeouts of slow clients: the proxy closes their connections and releases all resources.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tidegate_core::listen::tls::options::ServerTlsOptions;
use tidegate_core::listen::tls::{CertificateSources, Certificates};
use tokio::net::TcpStream;

use crate::options::ProxyOptions;
use crate::tests::backend::TestBackend;
use crate::tests::gateway::Gateway;

const HELLO: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
const SHORT: Duration = Duration::from_millis(200);

/// Sets all client timeouts to `SHORT`.
fn use_short_timeouts(options: &mut ProxyOptions) {
    let client_timeouts = &mut options.client_timeouts;
    for limit in [
        &mut client_timeouts.handshake,
        &mut client_timeouts.head,
        &mut client_timeouts.body,
        &mut client_timeouts.send,
    ] {
        *limit = SHORT;
    }
}

fn gateway_with_short_timeouts(backend: &TestBackend) -> Gateway {
    Gateway::with(backend.address, json!({}), json!({}), use_short_timeouts)
}

/// Starts a backend whose response exceeds all socket buffers between backend and client.
fn large_response_backend() -> TestBackend {
    let size = 50_000_000;
    TestBackend::start(move |_, _| {
        let mut response = format!("HTTP/1.1 200 OK\r\nContent-Length: {size}\r\n\r\n").into_bytes();
        response.resize(response.len() + size, b'x');
        response
    })
}

#[test]
fn silent_incomplete_and_idle_connections_are_closed() {
    let backend = TestBackend::responding(HELLO);
    let gateway = gateway_with_short_timeouts(&backend);
    let (mut silent, mut half, mut idle) = (gateway.connect(), gateway.connect(), gateway.connect());
    half.send(b"GET / HTTP/1.1\r\nHo");
    idle.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(idle.read_response("GET").text(), "hello");
    assert!(silent.is_closed() && half.is_closed() && idle.is_closed());
    assert!(gateway.becomes_idle());
    assert_eq!(backend.requests().len(), 1);
}

#[test]
fn the_first_byte_has_a_shorter_time_limit_than_the_head() {
    let backend = TestBackend::responding(HELLO);
    for http2 in [false, true] {
        let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| {
            options.client_timeouts.first_byte = SHORT;
            options.listen[0].http2 = http2;
        });
        let (mut silent, mut slow) = (gateway.connect(), gateway.connect());
        slow.send(b"GET / HTTP/1.1\r\n");
        assert!(silent.is_closed());
        slow.send(b"Host: a\r\n\r\n");
        assert_eq!(slow.read_response("GET").text(), "hello");
        // Idle time between two requests is not limited by the time for the first byte.
        let mut later = gateway.connect();
        assert!(later.is_closed());
        slow.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_eq!(slow.read_response("GET").text(), "hello");
    }
}

#[test]
fn a_head_sent_too_slowly_closes_the_connection() {
    let backend = TestBackend::responding(HELLO);
    let gateway = gateway_with_short_timeouts(&backend);
    let mut client = gateway.connect();
    let head = format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(4000));
    let sent = head.bytes().take_while(|byte| {
        std::thread::sleep(Duration::from_millis(5));
        client.try_send(&[*byte])
    });
    assert!(sent.count() < 1000);
    assert!(gateway.becomes_idle());
}

#[test]
fn an_incomplete_body_results_in_408() {
    let backend = TestBackend::responding(HELLO);
    for length in [1000, 1_000_000] {
        let gateway = gateway_with_short_timeouts(&backend);
        let mut client = gateway.connect();
        client.send(format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\nabc").as_bytes());
        let response = client.read_response("POST");
        assert_eq!((response.status, response.header("connection")), (408, Some("close")));
        assert!(response.text().starts_with("Request timeout\n"));
        drop(client);
        assert!(gateway.becomes_idle());
    }
}

#[test]
fn a_client_that_stops_reading_is_disconnected() {
    let backend = large_response_backend();
    let gateway = gateway_with_short_timeouts(&backend);
    let mut client = gateway.connect();
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    client.read_head();
    assert!(gateway.becomes_idle());
}

#[test]
fn an_incomplete_tls_handshake_closes_the_connection() {
    let directory = tempfile::tempdir().unwrap();
    let certificates =
        Certificates::load(&CertificateSources::default(), directory.path(), "proxy", &ServerTlsOptions::default())
            .unwrap();
    let gateway = Gateway::with("127.0.0.1:1".parse().unwrap(), json!({}), json!({}), |options| {
        use_short_timeouts(options);
        options.certificates = Some(certificates);
        options.listen[0].ssl = true;
    });
    let (mut silent, mut half) = (gateway.connect(), gateway.connect());
    half.send(&[0x16, 3, 1]);
    assert!(silent.is_closed() && half.is_closed());
    assert!(gateway.becomes_idle());
}

#[test]
fn idle_and_unread_http2_connections_are_closed() {
    let backend = large_response_backend();
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| {
        use_short_timeouts(options);
        options.listen[0].http2 = true;
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for asks in [false, true] {
            let stream = TcpStream::connect(gateway.address()).await.unwrap();
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
            let driving = tokio::spawn(connection);
            let request = Request::get("http://a/").body(Empty::<Bytes>::new()).unwrap();
            // The response is kept but not read.
            let _response = if asks { Some(sender.send_request(request).await.unwrap()) } else { None };
            let ended = tokio::time::timeout(Duration::from_secs(10), driving).await;
            assert!(ended.is_ok(), "the connection stayed, asked: {asks}");
        }
    });
    assert!(gateway.becomes_idle());
}
