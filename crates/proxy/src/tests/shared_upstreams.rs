//! Clients that compete for the connections to upstreams.

use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;

use http::Request;
use serde_json::json;
use tokio::net::TcpStream;

use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, until};

const UPSTREAM_CONNECTIONS: usize = 20;

#[test]
fn a_client_with_many_unfinished_requests_does_not_lock_out_others() {
    let backend = TestBackend::start(|request, _| match request.line() {
        "GET /slow HTTP/1.1" => {
            std::thread::sleep(std::time::Duration::from_secs(60));
            Vec::new()
        }
        _ => b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".to_vec(),
    });
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| {
        options.listen[0].http2 = true;
        options.upstream.connections_max = UPSTREAM_CONNECTIONS;
    });
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let responses = runtime.block_on(async {
        let stream = TcpStream::connect(gateway.address()).await.unwrap();
        let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let mut responses = Vec::new();
        for _ in 0..UPSTREAM_CONNECTIONS {
            poll_fn(|cx| sender.poll_ready(cx)).await.unwrap();
            responses.push(sender.send_request(Request::get("http://a/slow").body(()).unwrap(), true).unwrap().0);
        }
        responses
    });
    assert!(until(|| backend.requests().len() == UPSTREAM_CONNECTIONS));
    assert_eq!(gateway.fetch("GET /quick HTTP/1.1\r\nHost: a\r\n\r\n").status, 200);
    assert_eq!(gateway.traffic.closed_for_upstreams.load(Relaxed), 0);
    let newest = responses.into_iter().next_back().unwrap();
    assert_eq!(runtime.block_on(newest).unwrap().status(), 503);
}
