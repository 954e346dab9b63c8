//! Tests of the server over real sockets, also with slow, malformed and oversized requests.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicUsize, Ordering};

use tidegate_core::listen::access_log::{LogFormat, LogTarget};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::*;
use crate::server::cross_site::SitePolicy;
use crate::server::service::AdminHeaderOptions;

/// Memory budget in bytes for all requests of a test server, and for its unread responses.
const MEMORY_BYTES: usize = 8_000;

/// Responds with the length of the request body. `/wait` responds after `go` has a permit, `/big` with 8 MiB, `/echo`
/// with the request body.
struct Echo {
    header_options: AdminHeaderOptions,
    go: Arc<Semaphore>,
    /// Number of requests received.
    received: Arc<AtomicUsize>,
}

impl AdminService for Echo {
    fn header_options(&self) -> &AdminHeaderOptions {
        &self.header_options
    }

    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        let unauthorized = (head.uri.path() == "/secret").then(|| reply::empty(StatusCode::UNAUTHORIZED));
        unauthorized.or_else(|| self.header_options.sites.rejection(head, is_loopback))
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        self.received.fetch_add(1, Ordering::SeqCst);
        if request.uri().path() == "/wait" {
            let _ = self.go.acquire().await;
        }
        if request.uri().path() == "/big" {
            return reply::text(vec![b'x'; 8 * 1024 * 1024]);
        }
        if request.uri().path() == "/echo" {
            return reply::text(request.into_body().to_vec());
        }
        reply::text(request.body().len().to_string())
    }
}

struct TestServer {
    address: SocketAddr,
    stop: ServerShutdown,
    go: Arc<Semaphore>,
    received: Arc<AtomicUsize>,
}

fn run(limits: ConnectionLimits) -> TestServer {
    let header_options = AdminHeaderOptions {
        server_header: true,
        latency_header: true,
        credentials: true,
        sites: SitePolicy::default(),
    };
    let (go, received) = (Arc::new(Semaphore::new(0)), Arc::<AtomicUsize>::default());
    let context = Arc::new(ServerContext {
        service: Echo { header_options, go: go.clone(), received: received.clone() },
        access_log: AccessLog::open(LogTarget::Off, LogFormat::default(), 1).unwrap(),
        max_body_size: 1000,
        memory: MemoryBudget::new(MEMORY_BYTES),
        responses: UnsentResponses::new(MEMORY_BYTES),
        limits,
    });
    let stop = ServerShutdown::default();
    let address = ListenAddress::plain("127.0.0.1:0".parse().unwrap());
    let address = listen(&address, None, None, &context, &stop).unwrap();
    TestServer { address, stop, go, received }
}

impl TestServer {
    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends `text` on a new connection and returns everything received until the connection ends.
    async fn send(&self, text: &str) -> String {
        let mut stream = self.connect().await;
        // The server may respond and close the connection before everything was sent.
        let _ = stream.write_all(text.as_bytes()).await;
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).unwrap()
    }

    /// Sends `text` on a new connection and asserts the status code of the response.
    async fn check(&self, text: &str, status: &str) {
        let answer = self.send(text).await;
        let got = answer.split(' ').nth(1).unwrap_or_default();
        assert_eq!(got, status, "{text:.60}\n{answer}");
    }

    /// Stops the server and waits until all connections are closed.
    async fn end(self) {
        self.stop.token.cancel();
        self.stop.tasks.close();
        tokio::time::timeout(Duration::from_secs(5), self.stop.tasks.wait()).await.unwrap();
    }
}

/// Returns limits whose timeouts are short enough for tests that wait for them.
fn quick() -> ConnectionLimits {
    let soon = Duration::from_millis(200);
    ConnectionLimits {
        head_timeout: soon,
        body_timeout: soon,
        write_timeout: soon,
        handshake_timeout: soon,
        ..ConnectionLimits::default()
    }
}

#[tokio::test]
async fn response_headers_have_kongs_spelling() {
    let node = run(ConnectionLimits::default());
    let answer =
        node.send("POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 3\r\n\r\nabc").await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with("\r\n\r\n3"), "{answer}");
    assert!(answer.contains("\r\nX-Kong-Admin-Latency: "), "{answer}");
    node.end().await;
}

#[tokio::test]
async fn ambiguous_and_oversized_heads_are_rejected() {
    let node = run(ConnectionLimits::default());
    let close = "Connection: close\r\n";
    node.check(&format!("GET / HTTP/1.1\r\n{close}\r\n"), "400").await;
    node.check(&format!("GET / HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n{close}\r\n"), "400").await;
    node.check(&format!("GET / HTTP/1.0\r\n{close}\r\n"), "200").await;
    node.check("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\nabcd", "400").await;
    node.check("GARBAGE\r\n\r\n", "400").await;
    let long = "a".repeat(100_000);
    node.check(&format!("GET /{long} HTTP/1.1\r\nHost: localhost\r\n\r\n"), "414").await;
    node.check(&format!("GET / HTTP/1.1\r\nHost: localhost\r\n{close}X: {long}\r\n\r\n"), "431").await;
    node.end().await;
}

#[tokio::test]
async fn body_size_is_limited_with_and_without_content_length() {
    let node = run(ConnectionLimits::default());
    let head = "POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
    node.check(&format!("{head}Content-Length: 1001\r\n\r\n"), "413").await;
    let chunk = "x".repeat(1001);
    node.check(&format!("{head}Transfer-Encoding: chunked\r\n\r\n3e9\r\n{chunk}\r\n0\r\n\r\n"), "413").await;
    node.check(&format!("{head}Content-Length: 1000\r\n\r\n{}", "x".repeat(1000)), "200").await;
    let half = format!("1f5\r\n{}\r\n", "x".repeat(501));
    node.check(&format!("{head}Transfer-Encoding: chunked\r\n\r\n{half}{half}0\r\n\r\n"), "413").await;
    node.end().await;
}

#[tokio::test]
async fn stalled_uploads_end_when_all_requests_together_take_too_much_memory() {
    let node = run(ConnectionLimits::default());
    let head = "POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 1000\r\n\r\n";
    let mut stalled = Vec::new();
    for _ in 0..20 {
        let mut stream = node.connect().await;
        stream.write_all(format!("{head}{}", "x".repeat(999)).as_bytes()).await.unwrap();
        stalled.push(stream);
    }
    let mut answers = JoinSet::new();
    for mut stream in stalled {
        answers.spawn(async move {
            let mut answer = String::new();
            let _ = stream.read_to_string(&mut answer).await;
            answer
        });
    }
    // Fewer than eight of them fit into the memory budget. The others get status 503 before their body is complete.
    for _ in 0..13 {
        let answer = answers.join_next().await.unwrap().unwrap();
        assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("\r\nRetry-After: 1\r\n"), "{answer}");
    }
    node.check("POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 3\r\n\r\nabc", "200").await;
    drop(answers);
    node.end().await;
}

#[tokio::test]
async fn connections_with_unread_responses_are_closed_for_new_ones() {
    let node = run(ConnectionLimits::default());
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut stream = node.connect().await;
        stream.write_all(b"GET /big HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await.unwrap();
        stream.read_u8().await.unwrap();
        clients.push(stream);
    }
    let mut is_complete = Vec::new();
    for mut stream in clients {
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response).await;
        is_complete.push(response.len() > 8 << 20);
    }
    assert_eq!(is_complete, [false, false, true]);
    node.end().await;
}

#[tokio::test]
async fn chunked_body_is_reassembled() {
    let node = run(ConnectionLimits::default());
    let head = "POST /echo HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    for (chunks, body) in [("0\r\n\r\n", ""), ("1\r\na\r\n2\r\nbc\r\n3\r\ndef\r\n0\r\nT: 1\r\n\r\n", "abcdef")] {
        let answer = node.send(&format!("{head}{chunks}")).await;
        assert!(answer.ends_with(&format!("\r\n\r\n{body}")), "{answer}");
    }
    node.end().await;
}

#[tokio::test]
async fn body_of_an_unauthorized_request_is_not_read() {
    let node = run(ConnectionLimits::default());
    node.check("POST /secret HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\n", "401").await;
    node.end().await;
}

#[tokio::test]
async fn slow_clients_are_disconnected() {
    let node = run(quick());
    assert_eq!(node.send("").await, "");
    assert_eq!(node.send("GET / HT").await, "");
    node.check("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nabc", "408").await;
    let mut idle = node.connect().await;
    idle.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    idle.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    node.end().await;
}

#[tokio::test]
async fn silent_connection_is_closed_before_the_head_timeout() {
    let limits = ConnectionLimits { connections_max: 1, head_timeout: Duration::from_secs(600), ..quick() };
    let node = run(limits);
    let silent = node.connect().await;
    let answered = node.check("GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", "200");
    tokio::time::timeout(Duration::from_secs(60), answered).await.unwrap();
    drop(silent);
    node.end().await;
}

#[tokio::test]
async fn client_that_stops_reading_is_disconnected() {
    let node = run(quick());
    let mut stream = node.connect().await;
    stream.write_all(b"GET /big HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    node.end().await;
    drop(stream);
}

#[tokio::test]
async fn connections_above_the_maximum_wait_for_requests_in_progress() {
    let node = run(ConnectionLimits { connections_max: 1, ..ConnectionLimits::default() });
    let mut first = node.connect().await;
    first.write_all(b"GET /wait HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    while node.received.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    let mut second = node.connect().await;
    second.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    let waited = tokio::time::timeout(Duration::from_millis(50), second.read_to_string(&mut answer)).await;
    assert!(waited.is_err(), "{answer}");
    node.go.add_permits(1);
    second.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    answer.clear();
    first.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    node.end().await;
}

#[tokio::test]
async fn the_longest_idle_connection_is_closed_for_a_new_one() {
    let node = run(ConnectionLimits { connections_max: 3, ..ConnectionLimits::default() });
    let request = async |stream: &mut TcpStream| {
        stream.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
        stream.read(&mut [0; 4096]).await.unwrap()
    };
    let mut open = [node.connect().await, node.connect().await, node.connect().await];
    for at in [0, 1, 2, 0] {
        assert!(request(&mut open[at]).await > 0);
    }
    let mut new = node.connect().await;
    assert!(request(&mut new).await > 0);
    assert_eq!(open[1].read(&mut [0]).await.unwrap(), 0, "it was idle for the longest time");
    for at in [0, 2] {
        assert!(request(&mut open[at]).await > 0);
    }
    node.end().await;
}

#[tokio::test]
async fn requests_in_progress_complete_before_shutdown() {
    let node = run(ConnectionLimits::default());
    let mut stream = node.connect().await;
    stream.write_all(b"GET /wait HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    while node.stop.tasks.len() < 2 {
        tokio::task::yield_now().await;
    }
    node.stop.token.cancel();
    node.go.add_permits(1);
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with('0'), "{answer}");
    assert!(TcpStream::connect(node.address).await.is_err());
    node.end().await;
}
