//! Retries by method and kind of failure.

use crate::upstream::resolve::name_service::ResolveError;
use crate::upstream::tests::backend::{OK, ScriptedBackend};
use crate::upstream::tests::*;

/// Sends a request, with two retries allowed. Returns the summary and the number of requests that the backend received.
async fn send_with_retries(backend: &ScriptedBackend, method: &str) -> (String, usize) {
    let before = backend.request_count();
    let destination = Destination { retries: 2, read_timeout_ms: SHORT_MS, ..destination(backend.address) };
    let outcome = summary(&connector(), &destination, with_body(method, whole("body"))).await;
    (outcome, backend.request_count() - before)
}

/// Compares summary and number of requests: `repeatable` for methods that may be sent twice, `once` for the others.
async fn check(backend: &ScriptedBackend, repeatable: (&str, usize), once: (&str, usize)) {
    for (method, expected) in [("GET", repeatable), ("DELETE", repeatable), ("POST", once), ("PATCH", once)] {
        let (outcome, requests) = send_with_retries(backend, method).await;
        assert_eq!((outcome.as_str(), requests), expected, "{method}");
    }
}

#[test]
fn a_connection_closed_without_a_response_is_retried_for_repeatable_methods() {
    run(async {
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection.read_request().await;
        })
        .await;
        check(&backend, ("bad response tries=3", 3), ("bad response tries=1", 1)).await;
    });
}

#[test]
fn a_read_timeout_is_retried_for_repeatable_methods() {
    run(async {
        let backend = ScriptedBackend::start(|_, mut connection| async move {
            connection.read_request().await;
            connection.wait_for_close().await;
        })
        .await;
        check(&backend, ("timeout tries=3", 3), ("timeout tries=1", 1)).await;
    });
}

#[test]
fn nothing_is_retried_after_the_first_byte_of_a_response() {
    let broken = ["HTTP/1.1 200 O", "hello\r\n\r\n", "HTTP/1.1 200 OK\r\nbad name: x\r\n\r\n", "\0\u{1}\u{2}"];
    run(async move {
        for bytes in broken {
            let backend = ScriptedBackend::start(move |_, mut connection| async move {
                connection.exchange(bytes).await;
            })
            .await;
            check(&backend, ("bad response tries=1", 1), ("bad response tries=1", 1)).await;
        }
        let slow = ScriptedBackend::start(|_, mut connection| async move {
            connection.exchange("HTTP/1.1 200 OK\r\n").await;
            connection.wait_for_close().await;
        })
        .await;
        check(&slow, ("timeout tries=1", 1), ("timeout tries=1", 1)).await;
        let failing = ScriptedBackend::responding("HTTP/1.1 503 No\r\nContent-Length: 2\r\n\r\nno").await;
        check(&failing, ("503 no tries=1", 1), ("503 no tries=1", 1)).await;
    });
}

#[test]
fn a_refused_connection_is_retried_for_every_method() {
    run(async {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let destination = Destination { retries: 2, ..destination(listener.local_addr().unwrap()) };
        drop(listener);
        for method in ["GET", "POST"] {
            assert_eq!(summary(&connector(), &destination, request(method)).await, "bad response tries=3");
        }
    });
}

#[test]
fn a_connect_timeout_is_retried_for_every_method() {
    run(async {
        let full = full_listener();
        let destination = Destination { retries: 1, connect_timeout_ms: SHORT_MS, ..destination(full.1) };
        for method in ["GET", "POST"] {
            assert_eq!(summary(&connector(), &destination, request(method)).await, "timeout tries=2");
        }
    });
}

/// Returns a listener whose backlog is full, so that further connection attempts time out.
fn full_listener() -> (socket2::Socket, SocketAddr, Vec<socket2::Socket>) {
    let socket = || socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    let listener = socket();
    listener.bind(&"127.0.0.1:0".parse::<SocketAddr>().unwrap().into()).unwrap();
    listener.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let fillers: Vec<_> = std::iter::repeat_with(socket).take(4).collect();
    for filler in &fillers {
        filler.set_nonblocking(true).unwrap();
        let _ = filler.connect(&address);
    }
    (listener, address.as_socket().unwrap(), fillers)
}

#[test]
fn tries_and_exchanges_rotate_through_the_addresses() {
    run(async {
        let backend = ScriptedBackend::start_at("127.0.0.2:0", None, |_, mut connection| async move {
            while connection.exchange(OK).await {}
        })
        .await;
        let connector = connector_resolving("two.test", &[[127, 0, 0, 1], [127, 0, 0, 2]]);
        let destination = Destination { retries: 1, ..destination_of("two.test", backend.address.port()) };
        let prepared = Origin::new(&destination, &WorkerSelectors::default()).unwrap();
        let mut tries = Vec::new();
        for _ in 0..4 {
            tries.push(summarise(send_to_origin(&connector, &prepared, request("POST")).await).await);
        }
        assert_eq!(tries, ["200 ok tries=2", "200 ok tries=1", "200 ok tries=2", "200 ok tries=1"]);
        assert!(backend.last_request().contains(&format!("host: two.test:{}\r\n", backend.address.port())));
    });
}

#[test]
fn a_streamed_body_is_retried_only_if_none_of_it_was_consumed() {
    run(async {
        let backend = ScriptedBackend::start_at("127.0.0.2:0", None, |_, mut connection| async move {
            connection.exchange(OK).await;
        })
        .await;
        let connector = connector_resolving("two.test", &[[127, 0, 0, 1], [127, 0, 0, 2]]);
        let two = Destination { retries: 5, ..destination_of("two.test", backend.address.port()) };
        let body = || stream(&["one", "two"], BodyEnd::Clean);
        assert_eq!(summary(&connector, &two, with_body("PUT", body())).await, "200 ok tries=2");

        let closing = ScriptedBackend::start(|_, mut connection| async move {
            connection.read_request().await;
        })
        .await;
        let closing = Destination { retries: 5, ..destination(closing.address) };
        assert_eq!(summary(&connector, &closing, with_body("PUT", body())).await, "bad response tries=1");
    });
}

#[test]
fn localhost_is_resolved() {
    run(async {
        let backend = ScriptedBackend::responding(OK).await;
        let local = destination_of("localhost", backend.address.port());
        assert_eq!(summary(&connector(), &local, request("GET")).await, "200 ok tries=1");
    });
}

#[test]
fn a_missing_name_and_a_failed_name_service_are_distinguished() {
    run(async {
        let names = SharedNameCache::default();
        let connector = UpstreamConnector::new(&options(), names.clone(), Rc::default()).unwrap();
        connector.names.insert("gone.test", &Err(ResolveError::NotFound));
        connector.names.insert("failing.test", &Err(ResolveError::Failed("servfail".into())));
        assert_eq!(summary(&connector, &destination_of("gone.test", 80), request("GET")).await, "NameNotFound");
        assert_eq!(
            summary(&connector, &destination_of("Failing.test", 80), request("GET")).await,
            "Resolve { host: \"Failing.test\", reason: \"servfail\" }"
        );
    });
}

#[test]
fn a_backend_that_does_not_read_causes_a_write_timeout() {
    run(async {
        let backend = ScriptedBackend::start(|_, connection| async move {
            let _held = connection;
            std::future::pending::<()>().await;
        })
        .await;
        let destination = Destination { write_timeout_ms: SHORT_MS, ..destination(backend.address) };
        let big = TestBody::Whole(vec![b'x'; 32 << 20]);
        assert_eq!(summary(&connector(), &destination, with_body("PUT", big)).await, "timeout tries=1");
    });
}

#[test]
fn each_try_to_a_group_sends_the_host_of_its_target() {
    run(async {
        let dead = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let backend = ScriptedBackend::responding(OK).await;
        let targets = [("127.0.0.1", dead.port()), ("localhost", backend.address.port())];
        let destination = Destination { backend: upstream(&targets), retries: 1, ..destination_of("group", 80) };
        let connector = connector();
        assert_eq!(summary(&connector, &destination, request("POST")).await, "200 ok tries=2");
        assert!(backend.last_request().contains(&format!("host: localhost:{}\r\n", backend.address.port())));
        let kept = TestRequest { host: Some(HeaderValue::from_static("client.test")), ..request("GET") };
        // Each request acts as a new worker, and each worker begins with the next target.
        assert_eq!(summary(&connector, &destination, kept).await, "200 ok tries=1");
        assert!(backend.last_request().contains("host: client.test\r\n"));
        let none = Destination { backend: upstream(&[]), ..destination_of("group", 80) };
        assert_eq!(summary(&connector, &none, request("GET")).await, "NoTarget");
    });
}
