//! Bodies of slow clients, which wait on the disk so that they do not occupy the service.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use http::Request;
use serde_json::json;
use tokio::net::TcpStream;

use crate::options::BodyOptions;
use crate::tests::backend::TestBackend;
use crate::tests::client::TestClient;
use crate::tests::gateway::Gateway;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\nTE: trailers\r\nConnection: TE\r\n\r\n";
/// Length of a response that the buffers of all sockets on its way cannot hold.
const LONG: usize = 40_000_000;
/// A write of the service that waits for this time shows that the gateway has stopped reading.
const STALL: Duration = Duration::from_millis(700);
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns data whose period is a prime, so that misplaced pieces are noticed.
fn data(length: usize) -> Vec<u8> {
    let mut data = (0..251).collect::<Vec<u8>>().repeat(length / 251 + 1);
    data.truncate(length);
    data
}

/// Starts a service that sends `LONG` bytes between `start` and `end`. It reports true when it has sent everything, and
/// false whenever a write has waited for `stall`.
fn long_service(start: &str, end: &str, stall: Duration) -> (SocketAddr, Receiver<bool>) {
    let response = [b"HTTP/1.1 200 OK\r\n".as_slice(), start.as_bytes(), &data(LONG), end.as_bytes()].concat();
    let (report, reports) = channel();
    let address = TestBackend::tunnelling(move |mut stream| {
        stream.set_write_timeout(Some(stall)).unwrap();
        let mut rest = &response[..];
        while !rest.is_empty() {
            match stream.write(rest) {
                Ok(length) => rest = &rest[length..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => _ = report.send(false),
                Err(_) => return,
            }
        }
        let _ = report.send(true);
    });
    (address, reports)
}

fn with_length(fields: &str) -> String {
    format!("{fields}Content-Length: {LONG}\r\n\r\n")
}

/// Sends a request, and returns the first report of the service before the client reads anything.
fn request_without_reading(gateway: &Gateway, reports: &Receiver<bool>) -> (TestClient, bool) {
    let mut client = gateway.connect();
    client.send(GET);
    (client, reports.recv().unwrap())
}

/// Options with which the disk takes nothing, and only the start of a body.
fn lacking_disks() -> [BodyOptions; 2] {
    [
        BodyOptions { spool_folder: "/dev/null/none".into(), ..Default::default() },
        BodyOptions { spool_bytes_max: 800_000, ..Default::default() },
    ]
}

/// Sends a body with a pause after its first bytes, and returns the status.
fn upload_slowly(client: &mut TestClient, body: &[u8]) -> u16 {
    let head = format!("PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: {}\r\n\r\n", body.len());
    client.send(head.as_bytes());
    assert_eq!(client.read_response("PUT").status, 100);
    client.send(&body[..1_000]);
    std::thread::sleep(Duration::from_millis(300));
    client.send(&body[1_000..]);
    client.read_response("PUT").status
}

#[test]
fn a_service_finishes_its_response_before_the_client_reads() {
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{LONG:x}\r\n");
    for (start, end, trailer) in [(with_length(""), "", ""), (chunked, "\r\n0\r\nx-sum: 1\r\n\r\n", "|x-sum: 1")] {
        let (service, reports) = long_service(&start, end, PATIENCE);
        let gateway = Gateway::new(service);
        let (mut client, is_sent) = request_without_reading(&gateway, &reports);
        assert!(is_sent);
        assert!(client.read_response("GET").body == [data(LONG), trailer.into()].concat());
    }
}

#[test]
fn a_service_finishes_its_response_before_an_http2_client_reads() {
    let (service, reports) = long_service(&with_length(""), "", PATIENCE);
    let gateway = Gateway::with(service, json!({}), json!({}), |options| options.listen[0].http2 = true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let stream = TcpStream::connect(gateway.address()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (sender, connection) = h2::client::handshake(stream).await.unwrap();
        let driving = tokio::spawn(connection);
        let mut sender = sender.ready().await.unwrap();
        let (response, _upload) = sender.send_request(Request::get("http://a/").body(()).unwrap(), true).unwrap();
        let mut body = response.await.unwrap().into_body();
        assert!(reports.recv().unwrap());

        let mut received = Vec::new();
        while let Some(piece) = body.data().await {
            let piece = piece.unwrap();
            body.flow_control().release_capacity(piece.len()).unwrap();
            received.extend_from_slice(&piece);
        }
        assert!(received == data(LONG));
        driving.abort();
    });
}

#[test]
fn a_response_that_breaks_off_is_delivered_up_to_the_break() {
    let (service, reports) = long_service(&format!("Content-Length: {}\r\n\r\n", LONG + 1), "", PATIENCE);
    let gateway = Gateway::new(service);
    let (mut client, is_sent) = request_without_reading(&gateway, &reports);
    client.read_head();
    assert!(is_sent && client.read_to_end() == data(LONG));
}

#[test]
fn the_header_of_the_service_overrides_the_route() {
    for (of_route, field, is_buffered) in
        [(false, "", false), (true, "X-Accel-Buffering: no\r\n", false), (false, "X-Accel-Buffering: yes\r\n", true)]
    {
        let (service, reports) = long_service(&with_length(field), "", if is_buffered { PATIENCE } else { STALL });
        let gateway = Gateway::with(service, json!({}), json!({"response_buffering": of_route}), |_| {});
        assert_eq!(request_without_reading(&gateway, &reports).1, is_buffered, "{of_route} {field}");
    }
}

#[test]
fn a_response_is_streamed_if_the_disk_refuses_it() {
    for bodies in lacking_disks() {
        let (service, reports) = long_service(&with_length(""), "", STALL);
        let gateway = Gateway::with_bodies(service, bodies);
        let (mut client, is_sent) = request_without_reading(&gateway, &reports);
        assert!(!is_sent && client.read_response("GET").body == data(LONG));
    }
}

#[test]
fn a_slow_upload_is_received_whole_and_can_be_retried() {
    for length in [70_000, 1 << 17, 3_000_000] {
        let backend = TestBackend::start(|_, before| if before == 0 { Vec::new() } else { OK.into() });
        let gateway = Gateway::new(backend.address);
        assert_eq!(upload_slowly(&mut gateway.connect(), &data(length)), 200);
        assert_eq!(backend.requests().iter().filter(|request| request.body == data(length)).count(), 2);
    }
}

#[test]
fn a_slow_upload_is_streamed_if_the_disk_refuses_it() {
    for bodies in lacking_disks() {
        let backend = TestBackend::responding(OK);
        let gateway = Gateway::with_bodies(backend.address, bodies);
        assert_eq!(upload_slowly(&mut gateway.connect(), &data(3_000_000)), 200);
        assert!(backend.last_request().body == data(3_000_000));
    }
}

#[test]
fn fast_uploads_of_any_length_follow_each_other_on_one_connection() {
    let backend = TestBackend::responding(OK);
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    for length in [(1 << 16) + 1, (1 << 17) - 1, 1 << 17, (1 << 17) + 1, 3_000_000] {
        let head = format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n");
        client.send(&[head.into_bytes(), data(length)].concat());
        assert_eq!(client.read_response("POST").status, 200);
        assert!(backend.last_request().body == data(length));
    }
}

#[test]
fn a_client_that_waits_for_the_response_within_its_body_gets_it_without_request_buffering() {
    let service = TestBackend::tunnelling(|mut stream| {
        let mut body = vec![0; 200_000];
        stream.read_exact(&mut body[..100_000]).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 200000\r\n\r\n").unwrap();
        stream.read_exact(&mut body[100_000..]).unwrap();
        stream.write_all(&body).unwrap();
    });
    let gateway = Gateway::with(service, json!({}), json!({"request_buffering": false}), |_| {});
    let mut client = gateway.connect();
    let body = data(200_000);
    client.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 200000\r\n\r\n");
    client.send(&body[..100_000]);
    assert!(client.read_head().starts_with("HTTP/1.1 200"));
    client.send(&body[100_000..]);
    assert!(client.read_bytes(200_000) == body);
}

#[test]
fn a_refusal_keeps_the_connection_if_the_unread_body_is_moderate_and_certain_to_arrive() {
    let backend = TestBackend::responding(OK);
    let gateway = Gateway::with(backend.address, json!({}), json!({"paths": ["/a"]}), |_| {});
    let post = |fields: &str| format!("POST /none HTTP/1.1\r\nHost: a\r\n{fields}\r\n\r\n");
    let request = "GET /a HTTP/1.1\r\nHost: a\r\n\r\n";
    let body = request.repeat(10_000);
    let mut client = gateway.connect();
    client.send(post(&format!("Content-Length: {}", body.len())).as_bytes());
    let refusal = client.read_response("POST");
    assert_eq!((refusal.status, refusal.header("connection")), (404, None));
    client.send(format!("{body}GET /a/next HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes());
    assert_eq!(client.read_response("GET").status, 200);
    assert_eq!(backend.requests()[0].line(), "GET /a/next HTTP/1.1");

    for fields in ["Content-Length: 5000000", "Content-Length: 9\r\nExpect: 100-continue", "Transfer-Encoding: chunked"]
    {
        assert_eq!(gateway.fetch(&post(fields)).header("connection"), Some("close"), "{fields}");
    }
}
