//! Responses of the upstream with every kind of HTTP/1 body framing, and bytes that must not be taken for part of a
//! response.

use bytes::Bytes;
use http::Request;
use serde_json::json;

use crate::tests::backend::TestBackend;
use crate::tests::gateway::Gateway;
use crate::tests::http2;

const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

/// Sends two requests over one connection, with HTTP/1 and with HTTP/2, and compares status and body of each response.
fn check(upstream_response: impl Into<Vec<u8>>, status: u16, body: &[u8]) {
    let upstream_response = upstream_response.into();
    let shown = String::from_utf8_lossy(&upstream_response[..upstream_response.len().min(100)]).into_owned();
    let backend = TestBackend::responding(upstream_response);
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.listen[0].http2 = true);
    for (head, received) in http2::send_all(gateway.address(), vec![get(), get()]) {
        assert!(head.status == status && received.as_deref() == Some(body), "HTTP/2: {shown:?} {head:?}");
        assert!(head.headers.get_all("content-length").iter().count() < 2, "{head:?}");
    }
    let mut client = gateway.connect();
    for _ in 0..2 {
        client.send(GET.as_bytes());
        let response = client.read_response("GET");
        assert_eq!((response.status, response.body.len()), (status, body.len()), "{shown:?}");
        assert!(response.body == body, "{shown:?}");
    }
    drop(client);
    assert!(gateway.becomes_idle());
}

fn get() -> Request<Bytes> {
    Request::get("http://a/").body(Bytes::new()).unwrap()
}

#[test]
fn responses_of_every_framing_are_forwarded() {
    let ok = "HTTP/1.1 200 OK\r\n";
    check(format!("{ok}Content-Length: 0\r\n\r\n"), 200, b"");
    check(format!("{ok}Content-Length: 3\r\n\r\nabc"), 200, b"abc");
    check(format!("{ok}Connection: close\r\n\r\nuntil the end"), 200, b"until the end");
    check(format!("{ok}Transfer-Encoding: chunked\r\n\r\n1;x=y\r\na\r\n2\r\nbc\r\n0\r\nT: 1\r\n\r\n"), 200, b"abc");
    check("HTTP/1.0 200 OK\r\nContent-Length: 3\r\nX: connection: close\r\n\r\nabc", 200, b"abc");
    check(
        format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early\r\nLink: x\r\n\r\n{ok}Content-Length: 1\r\n\r\na"),
        200,
        b"a",
    );
    let hints = |count| "HTTP/1.1 103 Early\r\nLink: x\r\n\r\n".repeat(count);
    check(format!("{}{ok}Content-Length: 1\r\n\r\na", hints(64)), 200, b"a");
    check("HTTP/1.1 299\r\nContent-Length: 1\r\n\r\na", 299, b"a");
    check(format!("{ok}Content-Length: 1\r\nContent-Length: 1\r\n\r\na"), 200, b"a");
    check("HTTP/1.1 204 No Content\r\n\r\n", 204, b"");
}

#[test]
fn http2_requests_share_upstream_connections_with_http1_requests() {
    let backend = TestBackend::start(|received, before| {
        let upstream_response = format!("{before} {}", received.body.len());
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{upstream_response}", upstream_response.len())
            .into_bytes()
    });
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.listen[0].http2 = true);
    let mut client = gateway.connect();
    client.send(GET.as_bytes());
    assert_eq!(client.read_response("GET").text(), "0 0");
    let post = |length| Request::post("http://two.test/p?q").body(Bytes::from(vec![b'x'; length])).unwrap();
    let mut requests: Vec<_> = [1, 9_000, 65_536, 200_000].into_iter().map(post).collect();
    requests.push(get());
    let responses = http2::send_all(gateway.address(), requests);
    let texts: Vec<_> = responses.iter().map(|(_, body)| str::from_utf8(body.as_ref().unwrap()).unwrap()).collect();
    assert_eq!(texts, ["1 1", "2 9000", "3 65536", "4 200000", "5 0"]);
    let lines: Vec<_> = backend.requests().iter().map(|received| received.line().to_owned()).collect();
    assert_eq!(
        lines[1..],
        ["POST /p?q HTTP/1.1"; 4]
            .map(str::to_owned)
            .into_iter()
            .chain(["GET / HTTP/1.1".to_owned()])
            .collect::<Vec<_>>()[..]
    );
    assert_eq!(backend.last_request().header("x-forwarded-proto"), Some("http"));
}

#[test]
fn an_upstream_that_stops_in_the_middle_of_a_body_causes_a_read_timeout() {
    for upstream_response in
        ["Content-Length: 9\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", "\r\nabc"]
    {
        let backend = TestBackend::responding(format!("HTTP/1.1 200 OK\r\n{upstream_response}"));
        let gateway = Gateway::with(backend.address, json!({"read_timeout": 100}), json!({}), |options| {
            options.listen[0].http2 = true;
        });
        let responses = http2::send_all(gateway.address(), vec![get()]);
        assert!(responses[0].0.status == 200 && responses[0].1.is_none(), "{upstream_response:?}");
        let mut client = gateway.connect();
        client.send(GET.as_bytes());
        let head = client.read_head();
        assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
        assert!(!client.read_to_end().ends_with(b"0\r\n\r\n"), "{upstream_response:?}");
        assert!(gateway.becomes_idle());
    }
}

#[test]
fn an_incomplete_response_is_an_error_for_http2_clients() {
    for upstream_response in [
        "HTTP/1.1 200 OK\r\nContent-Length: 9\r\nConnection: close\r\n\r\nabc",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nX: connection: close\r\n\r\n3\r\nabc\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nX: connection: close\r\n\r\n3\r\nabcx",
    ] {
        let backend = TestBackend::responding(upstream_response);
        let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.listen[0].http2 = true);
        let responses = http2::send_all(gateway.address(), vec![get()]);
        assert!(responses[0].0.status == 200 && responses[0].1.is_none(), "{upstream_response:?}");
        assert!(gateway.becomes_idle());
    }
    let head = Request::head("http://a/").body(Bytes::new()).unwrap();
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n");
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.listen[0].http2 = true);
    let responses = http2::send_all(gateway.address(), vec![head.clone(), head]);
    assert!(responses.iter().all(|(head, body)| head.headers["content-length"] == "9" && body.as_deref() == Some(b"")));
}

#[test]
fn long_responses_are_forwarded_completely() {
    let body: Vec<u8> = (0..3_000_000_u32).map(|place| (place % 251) as u8).collect();
    let with = |head: &str, body: &[u8]| [format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n").as_bytes(), body].concat();
    check(with("Content-Length: 3000000", &body), 200, &body);
    check(with("Connection: close", &body), 200, &body);
    let mut chunks = Vec::new();
    for piece in body.chunks(70_001) {
        chunks.extend_from_slice(format!("{:x}\r\n", piece.len()).as_bytes());
        chunks.extend_from_slice(piece);
        chunks.extend_from_slice(b"\r\n");
    }
    chunks.extend_from_slice(b"0\r\n\r\n");
    check(with("Transfer-Encoding: chunked", &chunks), 200, &body);
}

#[test]
fn bytes_after_a_response_are_never_taken_for_the_next_response() {
    let forged = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged";
    check(format!("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc{forged}"), 200, b"abc");
    check(format!("HTTP/1.1 304 Not Modified\r\n\r\n{forged}"), 304, b"");
}

#[test]
fn invalid_content_lengths_of_the_upstream_result_in_502() {
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab");
    let gateway = Gateway::new(backend.address);
    assert_eq!(gateway.fetch(GET).status, 502);
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\nab");
    let gateway = Gateway::new(backend.address);
    assert_eq!(gateway.fetch(GET).status, 502);
}

#[test]
fn buffered_request_bodies_are_forwarded_unchanged() {
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |_| {});
    let mut client = gateway.connect();
    for size in [1, 2_000, 9_000, 65_535, 65_536, 65_537] {
        let body = vec![b'0' + (size % 10) as u8; size];
        client.send(format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {size}\r\n\r\n").as_bytes());
        client.send(&body);
        assert_eq!(client.read_response("POST").text(), "ok");
        let received = backend.last_request();
        assert!(received.body == body && received.header("content-length") == Some(&size.to_string()), "{size}");
    }
    // The second request follows directly after the body of the first.
    client.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabcPUT /2 HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nd");
    assert_eq!((client.read_response("POST").text(), client.read_response("PUT").text()), ("ok", "ok"));
    assert_eq!((backend.last_request().line(), &backend.last_request().body[..]), ("PUT /2 HTTP/1.1", &b"d"[..]));
}

#[test]
fn the_body_of_a_rejected_request_is_skipped() {
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
    let gateway = Gateway::with(backend.address, json!({}), json!({"paths": ["/a"]}), |_| {});
    let mut client = gateway.connect();
    client.send(b"POST /b HTTP/1.1\r\nHost: a\r\nContent-Length: 20\r\n\r\nGET /a HTTP/1.1\r\n\r\n\r\nGET /a HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(client.read_response("POST").status, 404);
    assert_eq!(client.read_response("GET").text(), "ok");
    assert_eq!(backend.requests().len(), 1);
}
