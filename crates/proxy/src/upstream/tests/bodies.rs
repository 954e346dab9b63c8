//! Heads and bodies of requests and responses.

use crate::upstream::tests::backend::{OK, ScriptedBackend};
use crate::upstream::tests::*;

/// Sends a request and returns it as the backend received it.
async fn sent(outgoing: TestRequest) -> String {
    let backend = ScriptedBackend::responding(OK).await;
    assert_eq!(summary(&connector(), &destination(backend.address), outgoing).await, "200 ok tries=1");
    backend.last_request()
}

/// Returns the summary of an exchange in which the backend sends these bytes and closes the connection.
async fn received(response: &'static str) -> String {
    let backend = ScriptedBackend::start(move |_, mut connection| async move {
        connection.exchange(response).await;
    })
    .await;
    summary(&connector(), &destination(backend.address), request("GET")).await
}

#[test]
fn a_request_has_host_and_length_for_every_method() {
    run(async {
        let plain = sent(request("GET")).await;
        assert!(plain.starts_with("GET /path?query HTTP/1.1\r\n"), "{plain}");
        assert!(plain.contains("host: 127.0.0.1:"), "{plain}");
        assert!(!plain.contains("content-length") && !plain.contains("transfer-encoding"), "{plain}");

        let kept = TestRequest { host: Some(HeaderValue::from_static("client.test")), ..request("GET") };
        assert!(sent(kept).await.contains("host: client.test\r\n"));

        for method in ["GET", "POST", "DELETE"] {
            let body = sent(with_body(method, whole("four"))).await;
            assert!(body.contains("content-length: 4\r\n") && body.ends_with("\r\n\r\nfour"), "{body}");
            let none = sent(with_body(method, whole(""))).await;
            assert!(none.contains("content-length: 0\r\n"), "{none}");
        }
    });
}

#[test]
fn streamed_bodies_are_sent_with_length_or_chunked() {
    run(async {
        for method in ["GET", "POST"] {
            let chunked = sent(with_body(method, stream(&["one", "two"], BodyEnd::Clean))).await;
            assert!(chunked.contains("transfer-encoding: chunked\r\n"), "{chunked}");
            assert!(chunked.ends_with("3\r\none\r\n3\r\ntwo\r\n0\r\n\r\n"), "{chunked}");
            let body = TestBody::Stream(TestBodySource::new(&["one", "two"], BodyEnd::Clean), Some(6));
            let stated = sent(with_body(method, body)).await;
            assert!(stated.contains("content-length: 6\r\n") && stated.ends_with("\r\n\r\nonetwo"), "{stated}");
        }
    });
}

#[test]
fn trailers_are_forwarded_in_both_directions() {
    run(async {
        let frames = TestBodySource::new(&["four"], BodyEnd::Clean).with_trailer("x-sum", "42");
        let request_sent = sent(with_body("PUT", TestBody::Stream(frames, None))).await;
        assert!(request_sent.ends_with("4\r\nfour\r\n0\r\nx-sum: 42\r\n\r\n"), "{request_sent}");

        let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: x-end\r\n\r\n\
                      2\r\nok\r\n0\r\nx-end: 7\r\n\r\n";
        let backend = ScriptedBackend::responding(response).await;
        let mut reply = send_request(&connector(), &destination(backend.address), request("GET"))
            .await
            .unwrap_or_else(|_| panic!());
        assert_eq!(reply.next().await, Ok(Some("ok".to_owned())));
        assert_eq!(reply.next().await, Ok(None));
        assert_eq!(reply.response.download.take_trailers().unwrap().get("x-end").unwrap(), "7");
    });
}

#[test]
fn responses_of_every_framing_are_read() {
    run(async {
        let table = [
            ("HTTP/1.0 200 OK\r\n\r\nuntil the end", "200 until the end tries=1"),
            ("HTTP/1.1 200 OK\r\n\r\nuntil the end", "200 until the end tries=1"),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "200 ok tries=1"),
            ("HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 204 No\r\n\r\n", "204  tries=1"),
            ("HTTP/1.1 101 Switching\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n", "bad response tries=1"),
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nok", "bad response tries=1"),
        ];
        for (response, expected) in table {
            assert_eq!(received(response).await, expected, "{response}");
        }
        let hints = "HTTP/1.1 103 Early Hints\r\n\r\n".repeat(65);
        assert_eq!(received(format!("{hints}HTTP/1.1 204 No\r\n\r\n").leak()).await, "bad response tries=1");
    });
}

#[test]
fn an_incomplete_response_body_is_an_error() {
    run(async {
        let cut = received("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf").await;
        assert!(cut.starts_with("200 Broken("), "{cut}");
        let cut = received("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n").await;
        assert!(cut.starts_with("200 Broken("), "{cut}");
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection.exchange("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf").await;
            connection.wait_for_close().await;
        })
        .await;
        let destination = Destination { read_timeout_ms: SHORT_MS, ..destination(backend.address) };
        assert_eq!(summary(&connector(), &destination, request("GET")).await, "200 Timeout");
    });
}

#[test]
fn the_read_timeout_applies_to_each_read() {
    run(async {
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection.exchange("HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\n").await;
            for _ in 0..8 {
                tokio::time::sleep(SHORT).await;
                connection.write("x").await;
            }
        })
        .await;
        let destination = Destination { read_timeout_ms: SHORT_MS * 4, ..destination(backend.address) };
        assert_eq!(summary(&connector(), &destination, request("GET")).await, "200 xxxxxxxx tries=1");
    });
}

#[test]
fn a_slow_client_does_not_cause_a_read_timeout() {
    run(async {
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection.exchange("HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nfour").await;
            tokio::time::sleep(SHORT * 5).await;
            connection.write("more").await;
        })
        .await;
        let destination = Destination { read_timeout_ms: SHORT_MS * 4, ..destination(backend.address) };
        let mut reply = send_request(&connector(), &destination, request("GET")).await.unwrap_or_else(|_| panic!());
        assert_eq!(reply.next().await, Ok(Some("four".to_owned())));
        tokio::time::sleep(SHORT * 3).await;
        assert_eq!(reply.next().await, Ok(Some("more".to_owned())));
    });
}

#[test]
fn a_failed_request_body_is_not_retried() {
    run(async {
        let backend =
            ScriptedBackend::start(|_, mut connection| async move { connection.wait_for_close().await }).await;
        let destination = Destination { retries: 5, ..destination(backend.address) };
        let body = stream(&["one"], BodyEnd::Fault);
        assert_eq!(summary(&connector(), &destination, with_body("PUT", body)).await, "Client(TooLarge)");
        assert!(backend.accepted.get() <= 1);
    });
}

#[test]
fn after_an_early_response_the_connection_is_not_reused() {
    run(async {
        let early = "HTTP/1.1 413 No\r\nContent-Length: 2\r\n\r\nno";
        let backend = ScriptedBackend::start(move |_, mut connection| async move {
            connection.write(early).await;
            connection.wait_for_close().await;
        })
        .await;
        let connector = connector();
        let body = stream(&["one"], BodyEnd::Never);
        let outcome = summary(&connector, &destination(backend.address), with_body("PUT", body)).await;
        assert_eq!(outcome, "413 no tries=1");
        assert_eq!(connector.pool.len(), 0);
    });
}

#[test]
fn a_slow_request_body_does_not_cause_a_read_timeout() {
    run(async {
        let backend = ScriptedBackend::responding(OK).await;
        let destination = Destination { read_timeout_ms: SHORT_MS, ..destination(backend.address) };
        let slow = TestBodySource::new(&["part", "part"], BodyEnd::Clean).delayed(SHORT * 2);
        let body = TestBody::Stream(slow, None);
        let outcome = summary(&connector(), &destination, with_body("PUT", body)).await;
        assert_eq!(outcome, "200 ok tries=1");
    });
}

#[test]
fn response_heads_are_limited_in_bytes_and_fields() {
    fn head(headers: usize, bytes: usize) -> &'static str {
        let lines: String = (0..headers).map(|number| format!("x-{number}: {}\r\n", "v".repeat(bytes))).collect();
        format!("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n{lines}\r\nok").leak()
    }
    run(async {
        assert_eq!(received(head(120, 10)).await, "200 ok tries=1");
        assert_eq!(received(head(1, 50_000)).await, "200 ok tries=1");
        assert_eq!(received(head(900, 10)).await, "200 ok tries=1");
        assert_eq!(received(head(1_000, 10)).await, "bad response tries=1");
        assert_eq!(received(head(1, 100_000)).await, "bad response tries=1");
    });
}

#[test]
fn a_protocol_switch_creates_a_tunnel() {
    run(async {
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection
                .exchange("HTTP/1.1 101 Switching\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\nhello")
                .await;
            let mut word = [0; 4];
            tokio::io::AsyncReadExt::read_exact(&mut connection.stream, &mut word).await.unwrap();
            connection.write(&format!("got {}", text(&word))).await;
        })
        .await;
        let outgoing = TestRequest { upgrade: true, ..request("GET") };
        let reply =
            send_request(&connector(), &destination(backend.address), outgoing).await.unwrap_or_else(|_| panic!());
        assert_eq!(reply.response.head.status, 101);
        let (mut tunnel, early, _permit) = reply.response.download.into_tunnel().unwrap();
        tokio::io::AsyncWriteExt::write_all(&mut tunnel, b"ping").await.unwrap();
        let mut all = early.filled().to_vec();
        tokio::io::AsyncReadExt::read_to_end(&mut tunnel, &mut all).await.unwrap();
        assert_eq!(text(&all), "hellogot ping");
    });
}
