//! WebSocket tunnels, TLS, HTTP/2, and the PROXY protocol.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tidegate_core::listen::no_verification::NoCertificateVerification;
use tidegate_core::listen::tls::options::ServerTlsOptions;
use tidegate_core::listen::tls::{CertificateSources, Certificates};
use tidegate_entity::Kind;
use tokio::net::TcpStream;
use uuid::Uuid;

use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, loopback};

const HELLO: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: keep-alive\r\nKeep-Alive: 5\r\n\r\nhello";
const UPGRADE: &[u8] = b"GET /chat HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
const SWITCH: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

#[test]
fn a_websocket_is_tunnelled_and_logged_when_it_closes() {
    let backend = TestBackend::tunnelling(|mut stream| {
        stream.write_all(SWITCH).unwrap();
        let mut ping = [0; 4];
        stream.read_exact(&mut ping).unwrap();
        stream.write_all(b"pong:").unwrap();
        stream.write_all(&ping).unwrap();
    });
    // No timeout ends the tunnel before the client stops waiting.
    let timeouts = json!({"read_timeout": 3_600_000, "write_timeout": 3_600_000});
    let gateway = Gateway::with(backend, timeouts, json!({}), |_| {});
    let mut client = gateway.connect();
    client.send(UPGRADE);
    let head = client.read_head();
    assert!(head.starts_with("HTTP/1.1 101 ") && head.to_lowercase().contains("upgrade: websocket"), "{head}");
    assert!(head.contains("\r\nConnection: upgrade\r\n"), "{head}");
    assert_eq!(gateway.log_lines().len(), 0);
    client.send(b"ping");
    assert_eq!(client.read_to_end(), b"pong:ping");
    assert!(client.is_closed());
    drop(client);
    assert!(gateway.becomes_idle());
    let lines = gateway.log_lines();
    assert!(lines.len() == 1 && lines[0].contains("\" 101 9 "), "{lines:?}");
}

#[test]
fn an_idle_tunnel_is_closed_after_the_read_timeout() {
    let backend = TestBackend::tunnelling(|mut stream| {
        stream.write_all(SWITCH).unwrap();
        std::thread::spawn(move || stream.read_to_end(&mut Vec::new()));
    });
    let gateway = Gateway::with(backend, json!({"read_timeout": 100}), json!({}), |_| {});
    let mut client = gateway.connect();
    client.send(UPGRADE);
    client.read_head();
    assert!(client.is_closed());
    assert!(gateway.becomes_idle());
}

#[test]
fn a_declined_upgrade_is_an_ordinary_exchange() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(UPGRADE);
    assert_eq!(client.read_response("GET").text(), "hello");
    let received = backend.last_request();
    assert_eq!(
        (received.header("connection"), received.header("upgrade")),
        (Some("keep-alive, Upgrade"), Some("websocket"))
    );
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: foo/2\r\n\r\n");
    assert_eq!(client.read_response("GET").text(), "hello");
    assert_eq!(
        (backend.last_request().header("connection"), backend.last_request().header("upgrade")),
        (Some("keep-alive"), None)
    );
}

#[test]
fn an_unexpected_protocol_switch_results_in_502() {
    let upgrade = str::from_utf8(UPGRADE).unwrap();
    let other = str::from_utf8(SWITCH).unwrap().replace("websocket", "h2c");
    let switch = str::from_utf8(SWITCH).unwrap().to_owned();
    for (request, response) in [
        ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", &switch),
        (upgrade, &other),
        // These requests do not ask for a switch (RFC 9110 §7.8).
        ("GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\r\n", &switch),
        ("GET / HTTP/1.0\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", &switch),
    ] {
        let backend = TestBackend::responding(response.as_str());
        let gateway = Gateway::with(backend.address, json!({"retries": 0}), json!({}), |_| {});
        assert_eq!(gateway.fetch(request).status, 502, "{request}");
        let asks = backend.last_request().header("upgrade").is_some();
        assert_eq!(asks, request == upgrade, "{request}");
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn http2_works_without_tls_if_the_listener_allows_it() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.listen[0].http2 = true);
    assert_eq!(gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n").text(), "hello");
    runtime().block_on(async {
        let stream = TcpStream::connect(gateway.address()).await.unwrap();
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        let driving = tokio::spawn(connection);
        for _ in 0..3 {
            let request = Request::get("http://two.test/x").body(Full::new(Bytes::from_static(b"body"))).unwrap();
            let response = sender.send_request(request).await.unwrap();
            assert_eq!(response.status(), StatusCode::OK);
            assert_eq!(response.headers().get("connection"), None);
            assert_eq!(response.headers()["via"], concat!("1.1 tidegate/", env!("CARGO_PKG_VERSION")));
            assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "hello");
        }
        drop(sender);
        driving.await.unwrap().unwrap();
    });
    let received = backend.last_request();
    assert_eq!((received.header("x-forwarded-host"), &received.body[..]), (Some("two.test"), &b"body"[..]));
    assert!(received.header("via").unwrap().starts_with("2 tidegate/"));
    assert!(gateway.becomes_idle());
}

#[test]
fn a_grpc_client_gets_errors_as_grpc_status() {
    let backend = TestBackend::responding(HELLO);
    let gateway =
        Gateway::with(backend.address, json!({}), json!({"paths": ["/a"]}), |options| options.listen[0].http2 = true);
    runtime().block_on(async {
        let stream = TcpStream::connect(gateway.address()).await.unwrap();
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::post("http://a/b").header("content-type", "application/grpc");
        let response = sender.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
        assert_eq!((response.status(), &response.headers()["grpc-status"]), (StatusCode::OK, &"5".parse().unwrap()));
    });
}

#[test]
fn alpn_selects_the_http_version() {
    let backend = TestBackend::responding(HELLO);
    let directory = tempfile::tempdir().unwrap();
    let certificates = self_signed(directory.path());
    let gateway = Gateway::with(backend.address, json!({}), json!({"protocols": ["https"]}), |options| {
        options.certificates = Some(certificates);
        options.listen[0].ssl = true;
        options.listen[0].http2 = true;
        options.listen.push(loopback());
    });
    runtime().block_on(async {
        let stream = connect_tls(&gateway, b"http/1.1").await;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get("/").header("host", "tls.test").body(Empty::<Bytes>::new()).unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), StatusCode::OK);
        let stream = connect_tls(&gateway, b"h2").await;
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get("https://tls.test/").body(Empty::<Bytes>::new()).unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), StatusCode::OK);
    });
    let port = gateway.address().port().to_string();
    for received in backend.requests() {
        assert_eq!(
            (received.header("x-forwarded-proto"), received.header("x-forwarded-port")),
            (Some("https"), Some(port.as_str()))
        );
    }
    assert!(gateway.becomes_idle());
}

fn self_signed(prefix: &Path) -> Arc<Certificates> {
    Certificates::load(&CertificateSources::default(), prefix, "proxy", &ServerTlsOptions::default()).unwrap()
}

#[test]
fn certificates_are_served_by_name_and_replaced_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let certificates = self_signed(directory.path());
    let pair = |name: &str| {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key).unwrap();
        (cert.der().to_vec(), json!({"cert": cert.pem(), "key": key.serialize_pem()}))
    };
    let sni = |id: u128, name: &str, certificate: u128| {
        entity(Kind::SNIS, id, json!({"name": name, "certificate": {"id": Uuid::from_u128(certificate)}}), json!({}))
    };
    let ((first, first_doc), (second, second_doc)) = (pair("first"), pair("second"));
    let certificate = |id: u128, doc: &Value| entity(Kind::CERTIFICATES, id, doc.clone(), json!({}));
    let entities = |certificate_doc: &Value| {
        vec![certificate(1, certificate_doc), sni(2, "a.test", 1), sni(3, "*.b.test", 1), certificate(4, &first_doc)]
    };
    let mut gateway = Gateway::with_entities(entities(&first_doc), |options| {
        options.certificates = Some(certificates);
        options.listen[0].ssl = true;
    });
    let shown = |gateway: &Gateway, name: &str| {
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let mut client = rustls::ClientConnection::new(tls_client(b"http/1.1"), name).unwrap();
        let mut socket = std::net::TcpStream::connect(gateway.address()).unwrap();
        while client.is_handshaking() {
            client.complete_io(&mut socket).ok()?;
        }
        Some(client.peer_certificates().unwrap()[0].to_vec())
    };
    let default = shown(&gateway, "elsewhere.test").unwrap();
    assert!(default != first && default != second);
    assert_eq!(shown(&gateway, "a.test"), Some(first.clone()));
    assert_eq!(shown(&gateway, "x.b.test"), Some(first.clone()));
    gateway.reload(entities(&second_doc));
    assert_eq!(shown(&gateway, "a.test"), Some(second.clone()));
    gateway.reload(vec![certificate(1, &second_doc)]);
    assert_eq!(shown(&gateway, "a.test"), Some(default));
    // The certificate does not exist: as in Kong, the handshake fails.
    gateway.reload(vec![sni(2, "a.test", 9)]);
    assert_eq!(shown(&gateway, "a.test"), None);
}

#[test]
fn plain_http_on_a_tls_port_gets_an_error_response() {
    let directory = tempfile::tempdir().unwrap();
    let certificates = self_signed(directory.path());
    let gateway = Gateway::with("127.0.0.1:1".parse().unwrap(), json!({}), json!({}), |options| {
        options.certificates = Some(certificates);
        options.listen[0].ssl = true;
    });
    let mut client = gateway.connect();
    client.send(b"GET /x HTTP/1.1\r\nHost: a\r\nAccept: application/json\r\n\r\n");
    let response = client.read_response("GET");
    assert_eq!((response.status, response.header("connection")), (400, Some("close")));
    assert!(response.text().contains("\"message\":\"The plain HTTP request was sent to HTTPS port\""), "{response:?}");
    assert!(client.is_closed());
    let mut noise = gateway.connect();
    noise.send(&[0, 1, 2, 3]);
    noise.close_write();
    noise.read_to_end();
    drop((client, noise));
    assert!(gateway.becomes_idle());
    assert!(gateway.log_lines()[0].contains("\"GET /x HTTP/1.1\" 400 "));
}

#[test]
fn port_maps_determine_the_forwarded_port() {
    let backend = TestBackend::responding(HELLO);
    let free = std::net::TcpListener::bind("127.0.0.3:0").unwrap().local_addr().unwrap();
    let gateway = Gateway::with(backend.address, json!({}), json!({"hosts": ["a.test:80"]}), |options| {
        options.listen[0] = tidegate_core::listen::bind::ListenAddress::plain(free);
        options.port_maps = vec![(80, free.port()), (free.port(), 1)];
    });
    assert_eq!(gateway.fetch("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").status, 200);
    assert_eq!(backend.last_request().header("x-forwarded-port"), Some("80"));
}

#[test]
fn http2_requests_are_converted_to_valid_http1_requests() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({"preserve_host": true}), |options| {
        options.listen[0].http2 = true;
    });
    let ask = |request: http::request::Builder| {
        let request = request.body(Bytes::new()).unwrap();
        crate::tests::http2::send_all(gateway.address(), vec![request]).remove(0).0
    };
    let cookies = Request::get("http://a.test/").header("cookie", "a=1").header("x", "y").header("cookie", "b=2");
    assert_eq!(ask(cookies).status, 200);
    let received = backend.last_request();
    assert_eq!(
        (received.header("cookie"), received.head.to_lowercase().matches("cookie:").count()),
        (Some("a=1; b=2"), 1)
    );
    assert_eq!(received.header("host"), Some("a.test"));
    assert_eq!(ask(Request::get("http://a.test/").header("host", "b.test")).status, 400);
    assert_eq!(ask(Request::get("http://a.test/").header("host", "A.test")).status, 200);
    assert_eq!(ask(Request::get("http://a.test/").header("x", "v".repeat(9_000))).status, 400);
    let many = (0..1_001).fold(Request::get("http://a.test/"), |request, _| request.header("x", "v"));
    assert_eq!(ask(many).status, 400);
    let some = (0..990).fold(Request::get("http://a.test/"), |request, _| request.header("x", "v"));
    assert_eq!(ask(some).status, 200);
    assert_eq!(ask(Request::get("http://a.test:99999/")).status, 400);
}

#[test]
fn a_proxy_protocol_listener_requires_the_header_and_uses_its_address() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| {
        options.listen[0].proxy_protocol = true;
        options.real_ip_from_proxy_protocol = true;
        options.trusted_ips = vec!["127.0.0.0/8".parse().unwrap()];
    });
    let mut client = gateway.connect();
    client.send(b"PROXY TCP4 192.0.2.7 10.0.0.1 5678 80\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(client.read_response("GET").text(), "hello");
    assert_eq!(
        (backend.last_request().header("x-real-ip"), backend.last_request().header("x-forwarded-for")),
        (Some("192.0.2.7"), Some("192.0.2.7"))
    );
    let mut stranger = gateway.connect();
    stranger.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert!(stranger.is_closed());
    drop((client, stranger));
    assert!(gateway.becomes_idle());
}

/// Returns the configuration of a TLS client that offers one protocol by ALPN and accepts every certificate.
fn tls_client(alpn: &[u8]) -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions().unwrap();
    let mut config = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoCertificateVerification::new(provider)))
        .with_no_client_auth();
    config.alpn_protocols = vec![alpn.to_vec()];
    Arc::new(config)
}

async fn connect_tls(gateway: &Gateway, alpn: &[u8]) -> tokio_rustls::client::TlsStream<TcpStream> {
    let stream = TcpStream::connect(gateway.address()).await.unwrap();
    let name = ServerName::try_from("tls.test").unwrap();
    let connecting = tokio_rustls::TlsConnector::from(tls_client(alpn)).connect(name, stream);
    tokio::time::timeout(Duration::from_secs(10), connecting).await.unwrap().unwrap()
}
