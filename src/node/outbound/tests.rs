//! Tests of outbound calls over loopback sockets.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use ::http::{HeaderValue, StatusCode};
use bytes::Bytes;
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use tidegate_core::plugin::tools::outbound::{HttpProxy, RemoteServer, Security, StartTls};
use tidegate_core::plugin::tools::queue_totals::QueueTotals;
use tidegate_plugins::delivery::queue::driver::{DeliveryQueue, Sink};
use tidegate_plugins::delivery::queue::options::QueueOptions;
use tidegate_plugins::testing::sink::LogServer;
use tidegate_plugins::testing::tools::{FakeTools, ToolScript};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::node::outbound::connect::{OutboundConnector, OutboundStream};

const OK: &str = "HTTP/1.1 200 OK\r\nx-a: 1\r\nx-a: 2\r\ncontent-length: 4\r\n\r\nbody";

/// A server that responds to every request with the same bytes.
struct Server {
    address: SocketAddr,
    /// For each received request, the number of its connection (from 1) and its text.
    requests: mpsc::UnboundedReceiver<(usize, String)>,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    async fn start(response: &'static str) -> Self {
        Self::start_with(response, None).await
    }

    async fn start_with(response: &'static str, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, requests) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            for connection in 1..usize::MAX {
                let (stream, _) = listener.accept().await.unwrap();
                let (sender, tls) = (sender.clone(), tls.clone());
                tokio::spawn(async move {
                    let stream: Box<dyn OutboundStream> = match tls {
                        Some(tls) => {
                            let Ok(stream) = tls.accept(stream).await else { return };
                            Box::new(stream)
                        }
                        None => Box::new(stream),
                    };
                    respond_to_all(stream, connection, response, sender).await;
                });
            }
        });
        Self { address, requests, _task: AbortOnDropHandle::new(task) }
    }

    fn remote(&self) -> RemoteServer {
        RemoteServer::plain("127.0.0.1", self.address.port())
    }

    fn tls_peer(&self, verify: bool) -> RemoteServer {
        let security = Security::Tls { verify, server_name: Some("h.test".into()) };
        RemoteServer { security, ..self.remote() }
    }

    async fn next(&mut self) -> (usize, String) {
        self.requests.recv().await.unwrap()
    }
}

/// Responds to all requests of a connection. A request ends with `!`, or, if it is a GET, with its head.
async fn respond_to_all(
    mut stream: Box<dyn OutboundStream>,
    connection: usize,
    response: &str,
    sender: mpsc::UnboundedSender<(usize, String)>,
) {
    let mut received = String::new();
    let mut chunk = [0; 4096];
    while let Ok(read @ 1..) = stream.read(&mut chunk).await {
        received.push_str(std::str::from_utf8(&chunk[..read]).unwrap());
        if received.ends_with('!') || (received.starts_with("GET") && received.ends_with("\r\n\r\n")) {
            let _ = sender.send((connection, std::mem::take(&mut received)));
            if stream.write_all(response.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

fn outbound() -> NodeOutbound {
    NodeOutbound::new(Vec::new())
}

#[tokio::test]
async fn request_is_sent_unchanged() {
    let mut server = Server::start(OK).await;
    let mut call = HttpCall::post(server.remote(), "/log?a=%20b", "{}!");
    call.headers.append("x-key", HeaderValue::from_static("v"));
    let reply = outbound().http(call).await.unwrap();
    assert_eq!((reply.status, &reply.body[..]), (StatusCode::OK, &b"body"[..]));
    assert_eq!(reply.headers.get_all("x-a").iter().collect::<Vec<_>>(), ["1", "2"]);
    let (_, request) = server.next().await;
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    let mut lines: Vec<_> = head.split("\r\n").map(str::to_owned).collect();
    assert_eq!(lines.remove(0), "POST /log?a=%20b HTTP/1.1");
    lines.sort();
    let host = format!("Host: 127.0.0.1:{}", server.address.port());
    let agent = format!("User-Agent: tidegate/{}", tidegate_base::version::VERSION);
    assert_eq!(lines, ["Content-Length: 3", &host, &agent, "x-key: v"]);
    assert_eq!(body, "{}!");
}

#[tokio::test]
async fn headers_of_the_call_replace_default_headers() {
    let mut server = Server::start(OK).await;
    let mut call = HttpCall::get(server.remote(), "/");
    call.headers.insert(::http::header::HOST, HeaderValue::from_static("other.test"));
    call.headers.insert(::http::header::USER_AGENT, HeaderValue::from_static("me"));
    outbound().http(call).await.unwrap();
    let (_, request) = server.next().await;
    assert!(request.contains("Host: other.test\r\n") && request.contains("User-Agent: me\r\n"), "{request}");
    assert_eq!(request.matches("Host:").count(), 1);
}

#[tokio::test]
async fn connection_is_reused_if_the_call_allows_keepalive() {
    let (mut server, outbound) = (Server::start(OK).await, outbound());
    let call = HttpCall::get(server.remote(), "/");
    let once = HttpCall { keepalive: Duration::ZERO, ..call.clone() };
    let mut used = Vec::new();
    for call in [&call, &call, &once, &call] {
        outbound.http(call.clone()).await.unwrap();
        used.push(server.next().await.0);
    }
    assert_eq!(used, [1, 1, 1, 2]);
}

#[tokio::test]
async fn connection_closed_by_the_peer_is_not_reused() {
    let closing = "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
    let (mut server, outbound) = (Server::start(closing).await, outbound());
    for expected in 1..4 {
        let reply = outbound.http(HttpCall::get(server.remote(), "/")).await.unwrap();
        assert_eq!((reply.status, server.next().await.0), (StatusCode::NO_CONTENT, expected));
    }
}

#[tokio::test]
async fn errors_name_the_cause_and_whether_the_request_may_have_arrived() {
    let check = async |call: HttpCall, text: &str, arrived: bool| {
        let error = outbound().http(call).await.unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
        assert_eq!(error.may_have_arrived(), arrived, "{error}");
    };
    let refusing = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let refused = format!("failed to connect to 127.0.0.1:{refusing}: ");
    check(HttpCall::get(RemoteServer::plain("127.0.0.1", refusing), "/"), &refused, false).await;
    check(HttpCall::get(RemoteServer::plain("", 80), "/"), "failed to resolve :80: ", false).await;
    check(HttpCall::get(RemoteServer::plain("h.test", 80), "no/slash"), "does not begin with '/'", false).await;
    check(HttpCall::get(RemoteServer::plain("h.test", 80), "/a b"), "the target '/a b': ", false).await;
    let silent = Server::start("").await;
    let hasty = HttpCall { timeout: Duration::from_millis(20), ..HttpCall::get(silent.remote(), "/") };
    check(hasty, "timeout", true).await;
    let long = Server::start(OK).await;
    check(HttpCall { body_max: 3, ..HttpCall::get(long.remote(), "/") }, "longer than 3 bytes", true).await;
    let broken = Server::start("no HTTP\r\n\r\n").await;
    check(HttpCall::get(broken.remote(), "/"), "failed request to 127.0.0.1", true).await;
    let plain = Server::start(OK).await;
    check(HttpCall::get(plain.tls_peer(false), "/"), "failed to perform TLS handshake to", false).await;
}

#[tokio::test]
async fn connecting_has_a_separate_timeout() {
    // The kernel accepts connections to this socket, but nothing responds to the TLS handshake.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let remote = RemoteServer::tls("127.0.0.1", listener.local_addr().unwrap().port(), false);
    let call = HttpCall { connect_timeout: Duration::from_millis(20), ..HttpCall::get(remote.clone(), "/") };
    let error = outbound().http(call).await.unwrap_err();
    assert_eq!(error, OutboundError::ConnectTimeout { remote: remote.to_string() });
}

/// A call whose reply begins with its length.
fn tcp_call(remote: RemoteServer) -> TcpCall {
    TcpCall {
        remote,
        start_tls: None,
        request: "ask!".into(),
        reply_len: |received| received.first().map(|len| usize::from(*len)),
        reply_max: 5,
        timeout: Duration::from_secs(5),
        keepalive: Duration::from_secs(60),
    }
}

#[tokio::test]
async fn a_call_returns_the_whole_reply_and_reuses_the_connection() {
    let mut server = Server::start("\u{5}abcd").await;
    let (outbound, call) = (outbound(), tcp_call(server.remote()));
    for _ in 0..2 {
        assert_eq!(outbound.call(call.clone()).await.unwrap(), "\u{5}abcd");
        assert_eq!(server.next().await, (1, "ask!".to_owned()));
    }
    let short = outbound.call(TcpCall { reply_max: 4, ..call }).await;
    assert!(matches!(short, Err(OutboundError::ReplyTooLarge { .. })), "{short:?}");
}

#[tokio::test]
async fn tls_handshake_begins_after_the_server_accepts_start_tls() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let remote = RemoteServer::tls("127.0.0.1", listener.local_addr().unwrap().port(), false);
    let (acceptor, _) = acceptor();
    let server = tokio::spawn(async move {
        for _ in 0..2 {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = [0; 4];
            stream.read_exact(&mut asked).await.unwrap();
            stream.write_all(b"\x03ok").await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            stream.read_exact(&mut asked).await.unwrap();
            stream.write_all(b"\x05safe").await.unwrap();
        }
    });
    let call = tcp_call(remote);
    let start_tls = |is_accepted| StartTls { request: "tls?".into(), reply_len: call.reply_len, is_accepted };
    let refused = TcpCall { start_tls: Some(start_tls(|_| false)), ..call.clone() };
    assert!(matches!(outbound().call(refused).await, Err(OutboundError::Broken { .. })));
    let accepted = TcpCall { start_tls: Some(start_tls(|reply| reply == b"\x03ok")), ..call.clone() };
    assert_eq!(outbound().call(accepted).await.unwrap(), "\u{5}safe");
    server.await.unwrap();
}

/// Returns a TLS server for `h.test`, and its certificate in PEM text.
fn acceptor() -> (TlsAcceptor, String) {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["h.test".to_owned()]).unwrap().self_signed(&key).unwrap();
    let private = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], private)
        .unwrap();
    (TlsAcceptor::from(Arc::new(config)), certificate.pem())
}

#[tokio::test]
async fn certificates_are_verified_if_the_call_requires_it() {
    let (acceptor, certificate) = acceptor();
    let folder = tempfile::tempdir().unwrap();
    let bundle = folder.path().join("bundle.pem");
    std::fs::write(&bundle, certificate).unwrap();
    let server = Server::start_with(OK, Some(acceptor)).await;
    let check = async |outbound: &NodeOutbound, remote: RemoteServer, accepted: bool| {
        let reply = outbound.http(HttpCall::get(remote.clone(), "/")).await;
        assert_eq!(reply.is_ok(), accepted, "{remote:?}: {reply:?}");
    };
    let (trusting_outbound, default_outbound) = (NodeOutbound::new(vec![bundle]), outbound());
    check(&default_outbound, server.tls_peer(false), true).await;
    check(&default_outbound, server.tls_peer(true), false).await;
    check(&trusting_outbound, server.tls_peer(true), true).await;
    let other = Security::Tls { verify: true, server_name: Some("other.test".into()) };
    check(&trusting_outbound, RemoteServer { security: other, ..server.remote() }, false).await;
    check(&NodeOutbound::new(vec![folder.path().join("missing.pem")]), server.tls_peer(false), false).await;
}

#[tokio::test]
async fn number_of_calls_is_limited_and_dropping_one_frees_its_slot() {
    let (mut silent, outbound) =
        (Server::start("").await, NodeOutbound::with_limits(Arc::new(OutboundConnector::new(Vec::new())), 1, 1));
    let call = || outbound.http(HttpCall::get(silent.remote(), "/"));
    let (running, waiting) = (call(), call());
    assert_eq!(call().await, Err(OutboundError::Busy));
    assert_eq!(silent.next().await.0, 1);
    drop(running);
    assert_eq!(silent.next().await.0, 2, "the waiting call has its turn");
    drop(waiting);
}

#[tokio::test]
async fn a_server_that_hangs_does_not_delay_the_calls_to_another() {
    let mut silent = Server::start("").await;
    let healthy = Server::start(OK).await;
    let outbound = NodeOutbound::with_limits(Arc::new(OutboundConnector::new(Vec::new())), 1, 1);
    let _hanging = [(); 3].map(|()| outbound.http(HttpCall::get(silent.remote(), "/")));
    silent.next().await;
    assert_eq!(outbound.http(HttpCall::get(healthy.remote(), "/")).await.unwrap().status, StatusCode::OK);
}

#[test]
fn calls_work_from_any_runtime() {
    let node = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (server, outbound) = node.block_on(async { (Server::start(OK).await, outbound()) });
    let worker = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let reply = worker.block_on(outbound.http(HttpCall::get(server.remote(), "/"))).unwrap();
    assert_eq!(reply.status, StatusCode::OK);
    drop(node);
    let gone = worker.block_on(outbound.http(HttpCall::get(server.remote(), "/")));
    assert_eq!(gone, Err(OutboundError::Stopped("the node stops")));
}

/// Sends each entry of a batch as a line, like the plugin `tcp-log`.
struct Lines {
    outbound: NodeOutbound,
    remote: RemoteServer,
}

impl Sink<String> for Lines {
    fn deliver(&self, batch: Arc<[String]>) -> BoxFuture<'static, Result<(), String>> {
        let data = Bytes::from(batch.iter().map(|line| format!("{line}\n")).collect::<String>());
        let (timeout, keepalive) = (Duration::from_secs(5), Duration::from_secs(60));
        let sent = self.outbound.tcp(TcpSend { remote: self.remote.clone(), data, timeout, keepalive });
        Box::pin(async move { sent.await.map_err(|error| error.to_string()) })
    }
}

#[tokio::test]
async fn queue_reuses_its_connection_and_retries_after_an_outage() {
    let (node, first) = (FakeTools::new(ToolScript::default()), LogServer::start().await);
    let address = first.address;
    let sink = Lines { outbound: outbound(), remote: RemoteServer::plain("127.0.0.1", address.port()) };
    let retry = Duration::from_millis(5);
    let options = QueueOptions { initial_retry_delay: retry, max_retry_delay: retry, ..QueueOptions::default() };
    let queue = DeliveryQueue::start(&*node, "test".into(), options, Arc::new(sink));
    (0..50).for_each(|entry| queue.push(entry.to_string(), 1));
    let expected: Vec<_> = (0..50).map(|entry| entry.to_string()).collect();
    assert_eq!(first.lines(50).await, expected);
    drop(first);
    while tokio::net::TcpStream::connect(address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    (50..60).for_each(|entry| queue.push(entry.to_string(), 1));
    let second = LogServer::start_at(address).await;
    let expected: Vec<_> = (50..60).map(|entry| entry.to_string()).collect();
    assert_eq!(second.lines(10).await, expected);
    node.stop().await;
    assert_eq!(queue.totals(), QueueTotals { pushed: 60, delivered: 60, ..QueueTotals::default() });
}

#[tokio::test]
async fn each_datagram_is_sent_separately() {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = socket.local_addr().unwrap().port();
    let datagrams = vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")];
    let timeout = Duration::from_secs(5);
    outbound().udp(UdpSend { host: "127.0.0.1".into(), port, datagrams, timeout }).await.unwrap();
    let mut buffer = [0; 16];
    for expected in ["one", "two"] {
        let len = socket.recv(&mut buffer).await.unwrap();
        assert_eq!(&buffer[..len], expected.as_bytes());
    }
    let oversized = vec![Bytes::from(vec![0; 70_000])];
    let error = outbound().udp(UdpSend { host: "127.0.0.1".into(), port, datagrams: oversized, timeout }).await;
    assert!(matches!(error, Err(OutboundError::Broken { .. })), "{error:?}");
}

/// A server that reads one request head, responds with `response`, and returns the head.
async fn proxy_once(response: &'static str) -> (RemoteServer, AbortOnDropHandle<String>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let task = tokio::spawn(async move {
        let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(head).unwrap()
    });
    (RemoteServer::plain("127.0.0.1", port), AbortOnDropHandle::new(task))
}

/// Returns `remote` as a server that is reached through `proxy`.
fn through(proxy: &RemoteServer, remote: RemoteServer) -> RemoteServer {
    let authorization = Some(HeaderValue::from_static("Basic YTpi"));
    let proxy = HttpProxy { host: proxy.host.clone(), port: proxy.port, authorization };
    RemoteServer { proxy: Some(Arc::new(proxy)), ..remote }
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_of_a_plain_call() {
    let (proxy, request) = proxy_once(OK).await;
    let reply = outbound().http(HttpCall::get(through(&proxy, RemoteServer::plain("h.test", 81)), "/a?b")).await;
    assert_eq!(reply.unwrap().body, "body");
    let request = request.await.unwrap();
    assert!(request.starts_with("GET http://h.test:81/a?b HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("Host: h.test:81\r\n") && request.contains("Proxy-Authorization: Basic YTpi\r\n"));
}

#[tokio::test]
async fn a_proxy_can_refuse_the_tunnel_to_a_tls_server() {
    let (proxy, request) = proxy_once("HTTP/1.1 403 Forbidden\r\n\r\n").await;
    let remote = through(&proxy, RemoteServer::tls("h.test", 443, true));
    let error = outbound().http(HttpCall::get(remote, "/")).await.unwrap_err();
    assert!(error.to_string().ends_with("the proxy 127.0.0.1 responded 'HTTP/1.1 403 Forbidden'"), "{error}");
    assert!(request.await.unwrap().starts_with("CONNECT h.test:443 HTTP/1.1\r\n"));
}

#[tokio::test]
async fn tls_servers_are_called_through_a_tunnel() {
    let (acceptor, _) = acceptor();
    let mut server = Server::start_with(OK, Some(acceptor)).await;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let proxy = RemoteServer::plain("127.0.0.1", listener.local_addr().unwrap().port());
    let address = server.address;
    let tunnel = tokio::spawn(async move {
        let (mut client, mut head) = (listener.accept().await.unwrap().0, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            head.push(client.read_u8().await.unwrap());
        }
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut server = tokio::net::TcpStream::connect(address).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    });
    let _tunnel = AbortOnDropHandle::new(tunnel);
    let reply = outbound().http(HttpCall::get(through(&proxy, server.tls_peer(false)), "/")).await.unwrap();
    assert_eq!(reply.body, "body");
    assert!(server.next().await.1.starts_with("GET / HTTP/1.1\r\n"));
}
