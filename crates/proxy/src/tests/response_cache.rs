//! Many requests at once for a response that `proxy-cache` has not stored yet.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Kind;
use tokio::net::TcpStream;

use crate::ProxyExtras;
use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, plain_route, plain_service, until};

/// Number of connections, and of concurrent requests on each.
const CONNECTIONS: usize = 100;
const STREAMS: usize = 100;
/// Maximum time in which the backend waits for further requests before it responds. The gateway lets
/// requests wait longer than this for the first response.
const HELD_MAX: Duration = Duration::from_secs(2);

#[test]
fn ten_thousand_requests_for_a_missing_response_are_one_for_the_service() {
    let all_arrived = Arc::new(AtomicBool::new(true));
    let seen = Arc::clone(&all_arrived);
    let backend = TestBackend::start(move |_, _| {
        let end = Instant::now() + HELD_MAX;
        until(|| seen.load(Relaxed) || Instant::now() > end);
        b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\nhello".to_vec()
    });
    let config = json!({
        "response_code": [200], "request_method": ["GET"], "content_type": ["text/plain"], "cache_ttl": 300,
        "cache_control": false, "response_headers": {"age": true, "X-Cache-Status": true, "X-Cache-Key": true}
    });
    let plugin = json!({"name": "proxy-cache", "config": config, "enabled": true});
    let entities = vec![
        entity(Kind::SERVICES, 1, plain_service(backend.address), json!({})),
        entity(Kind::ROUTES, 2, plain_route(), json!({})),
        entity(Kind::PLUGINS, 3, plugin, json!({})),
    ];
    // On a busy machine, the last requests would wait so long for the CPU that they are shed.
    let extras = ProxyExtras { ignores_cpu_lag: true, ..ProxyExtras::default() };
    let gateway = Gateway::with_extras(entities, Tools::none(), extras, |options| options.listen[0].http2 = true);
    let address = gateway.address();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    // Requests wait long for each other only after a similar response was stored.
    runtime.block_on(fetch_all(address, "http://a.test/0"));
    let earlier_fills = backend.requests().len();
    all_arrived.store(false, Relaxed);

    let clients = std::thread::spawn(move || {
        let statuses =
            runtime.block_on(async { join_all((0..CONNECTIONS).map(|_| fetch_all(address, "http://a.test/1"))).await });
        statuses.into_iter().flatten().collect::<Vec<_>>()
    });
    let requests = ((CONNECTIONS + 1) * STREAMS) as u64;
    until(|| gateway.traffic.requests.load(Relaxed) == requests);
    all_arrived.store(true, Relaxed);
    let statuses = clients.join().unwrap();
    assert_eq!(backend.requests().len(), earlier_fills + 1);
    assert_eq!(statuses.len(), CONNECTIONS * STREAMS);
    assert_eq!(statuses.iter().filter(|status| **status == "Miss").count(), 1);
    assert_eq!(statuses.iter().filter(|status| **status == "Hit").count(), CONNECTIONS * STREAMS - 1);
}

/// Sends `STREAMS` requests at once on one connection. Returns the cache status of each response.
async fn fetch_all(address: std::net::SocketAddr, url: &str) -> Vec<String> {
    let stream = TcpStream::connect(address).await.unwrap();
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    let _connection = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(connection));
    let fetch = || {
        let mut sender = sender.clone();
        async move {
            let request = Request::get(url).body(Empty::<Bytes>::new()).unwrap();
            let (head, body) = sender.send_request(request).await.unwrap().into_parts();
            assert_eq!((head.status, &body.collect().await.unwrap().to_bytes()[..]), (StatusCode::OK, &b"hello"[..]));
            head.headers["x-cache-status"].to_str().unwrap().to_owned()
        }
    };
    join_all((0..STREAMS).map(|_| fetch())).await
}
