//! Reuse of connections to upstreams.

use crate::upstream::connect::open_kept;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::tests::backend::{OK, ScriptedBackend};
use crate::upstream::tests::*;

/// Summary of a successful exchange without retries.
const DONE: &str = "200 ok tries=1";

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Sends `count` sequential requests and returns the number of connections used.
async fn count_connections(options: UpstreamOptions, response: &'static str, count: usize) -> usize {
    let backend = ScriptedBackend::responding(response).await;
    let connector = connector_with(&options);
    for _ in 0..count {
        let outcome = summary(&connector, &destination(backend.address), request("GET")).await;
        assert!(outcome.starts_with("200 "), "{outcome}");
    }
    backend.accepted.get()
}

#[test]
fn connections_are_reused_within_the_limits() {
    run(async {
        assert_eq!(count_connections(options(), OK, 5).await, 1);
        assert_eq!(count_connections(UpstreamOptions { keepalive_pool_size: 0, ..options() }, OK, 5).await, 5);
        assert_eq!(count_connections(UpstreamOptions { keepalive_max_requests: 2, ..options() }, OK, 5).await, 3);
        assert_eq!(count_connections(UpstreamOptions { keepalive_max_requests: 0, ..options() }, OK, 5).await, 1);
        let at_once = Duration::from_nanos(1);
        assert_eq!(count_connections(UpstreamOptions { keepalive_idle_timeout: at_once, ..options() }, OK, 5).await, 5);
        assert_eq!(
            count_connections(UpstreamOptions { keepalive_idle_timeout: Duration::ZERO, ..options() }, OK, 5).await,
            1
        );
    });
}

#[test]
fn connections_are_reused_after_every_kind_of_body() {
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
    let trailers = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nx-end: 1\r\n\r\n";
    let empty = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
    let close = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    run(async move {
        for (response, expected) in [(chunked, 1), (trailers, 1), (empty, 1), (close, 3)] {
            assert_eq!(count_connections(options(), response, 3).await, expected, "{response}");
        }
    });
}

#[test]
fn connections_are_reused_after_responses_without_a_body() {
    run(async {
        let head = ScriptedBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n").await;
        let unchanged = ScriptedBackend::responding("HTTP/1.1 304 Not Modified\r\nContent-Length: 1000\r\n\r\n").await;
        let connector = connector();
        for _ in 0..3 {
            assert_eq!(summary(&connector, &destination(head.address), request("HEAD")).await, "200  tries=1");
            assert_eq!(summary(&connector, &destination(unchanged.address), request("GET")).await, "304  tries=1");
        }
        assert_eq!((head.accepted.get(), unchanged.accepted.get()), (1, 1));
    });
}

#[test]
fn parallel_requests_use_separate_connections_and_the_pool_is_bounded() {
    run(async {
        let backend = ScriptedBackend::responding(OK).await;
        let connector = connector_with(&UpstreamOptions { keepalive_pool_size: 3, ..options() });
        let destination = destination(backend.address);
        let all = (0..10).map(|_| summary(&connector, &destination, request("GET")));
        assert!(futures_util::future::join_all(all).await.iter().all(|outcome| outcome == DONE));
        assert_eq!(backend.accepted.get(), 10);
        assert_eq!(connector.pool.len(), 3);
    });
}

/// Starts a backend that serves one request per connection and closes it on a notification of `close`.
async fn closing_on_notification(close: &Rc<tokio::sync::Notify>) -> ScriptedBackend {
    let close = close.clone();
    ScriptedBackend::start(move |_, mut connection| {
        let close = close.clone();
        async move {
            connection.exchange(OK).await;
            close.notified().await;
        }
    })
    .await
}

#[test]
fn the_sweep_drops_expired_connections() {
    run(async {
        let backend = ScriptedBackend::responding(OK).await;
        let connector =
            connector_with(&UpstreamOptions { keepalive_idle_timeout: Duration::from_millis(1), ..options() });
        assert_eq!(summary(&connector, &destination(backend.address), request("GET")).await, DONE);
        assert_eq!(connector.pool.len(), 1);
        until(|| connector.pool.len() == 0).await;
    });
}

#[test]
fn the_sweep_drops_connections_that_the_upstream_closed() {
    run(async {
        let close = Rc::default();
        let backend = closing_on_notification(&close).await;
        let connector = connector();
        assert_eq!(summary(&connector, &destination(backend.address), request("GET")).await, DONE);
        assert_eq!(connector.pool.len(), 1);
        close.notify_waiters();
        until(|| connector.pool.len() == 0).await;
    });
}

#[test]
fn a_closed_idle_connection_is_detected_before_sending() {
    run(async {
        let close = Rc::default();
        let backend = closing_on_notification(&close).await;
        let connector = connector();
        let destination = destination(backend.address);
        assert_eq!(summary(&connector, &destination, with_body("POST", whole("x"))).await, DONE);
        // A later connection to the same backend. When the test sees it closed, the idle one was closed before.
        let mut later = tokio::net::TcpStream::connect(backend.address).await.unwrap();
        tokio::io::AsyncWriteExt::write_all(&mut later, b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        tokio::io::AsyncReadExt::read_exact(&mut later, &mut [0; OK.len()]).await.unwrap();
        close.notify_waiters();
        tokio::io::AsyncReadExt::read_to_end(&mut later, &mut Vec::new()).await.unwrap();
        assert_eq!(connector.pool.len(), 1);
        assert_eq!(summary(&connector, &destination, with_body("POST", whole("y"))).await, DONE);
        assert!(backend.last_request().ends_with("\r\n\r\ny"));
    });
}

#[test]
fn a_reused_connection_that_closes_during_a_request_is_replaced_except_for_post() {
    run(async {
        for (method, expected, requests) in [("GET", DONE, 3), ("PUT", DONE, 3), ("POST", "bad response tries=1", 2)] {
            let backend = ScriptedBackend::start(|number, mut connection| async move {
                connection.exchange(OK).await;
                match number {
                    0 => {
                        connection.read_request().await;
                    }
                    _ => connection.wait_for_close().await,
                }
            })
            .await;
            let connector = connector();
            let destination = destination(backend.address);
            assert_eq!(summary(&connector, &destination, request("GET")).await, DONE);
            assert_eq!(summary(&connector, &destination, with_body(method, whole("x"))).await, expected, "{method}");
            assert_eq!(backend.request_count(), requests, "{method}");
        }
    });
}

#[test]
fn dropping_an_unfinished_body_closes_the_connection() {
    run(async {
        let is_closed = Rc::new(std::cell::Cell::new(false));
        let closed_flag = is_closed.clone();
        let backend = ScriptedBackend::start(move |_, mut connection| {
            let closed_flag = closed_flag.clone();
            async move {
                connection.exchange("HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nstart").await;
                connection.wait_for_close().await;
                closed_flag.set(true);
            }
        })
        .await;
        let connector = connector();
        let mut reply =
            send_request(&connector, &destination(backend.address), request("GET")).await.unwrap_or_else(|_| panic!());
        assert_eq!(reply.next().await, Ok(Some("start".to_owned())));
        drop(reply);
        until(|| is_closed.get()).await;
        assert_eq!(connector.pool.len(), 0);
    });
}

#[test]
fn bytes_after_a_response_are_never_taken_for_the_next_response() {
    let split = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil";
    run(async move {
        let backend = ScriptedBackend::responding(split).await;
        let connector = connector();
        for _ in 0..3 {
            assert_eq!(summary(&connector, &destination(backend.address), request("GET")).await, DONE);
            assert_eq!(connector.pool.len(), 0);
        }
        assert_eq!(backend.accepted.get(), 3);
    });
}

#[test]
fn at_the_maximum_an_idle_connection_is_closed_for_a_new_one() {
    run(async {
        let (first, second) = (ScriptedBackend::responding(OK).await, ScriptedBackend::responding(OK).await);
        let connector = connector_with(&UpstreamOptions { connections_max: 1, ..options() });
        for backend in [&first, &second, &first] {
            assert_eq!(summary(&connector, &destination(backend.address), request("GET")).await, DONE);
            assert_eq!(connector.pool.len(), 1);
        }
        assert_eq!((first.accepted.get(), second.accepted.get()), (2, 1));
        let permit = connector.permit().await;
        assert!(permit.is_some() && connector.permit().await.is_none());
        let refused = summary(&connector, &destination(first.address), request("GET")).await;
        assert!(refused.starts_with("bad response"), "{refused}");
    });
}

#[test]
fn an_exchange_over_an_idle_connection_is_polled_twice() {
    run(async {
        let backend = ScriptedBackend::responding(OK).await;
        let (connector, destination) = (Rc::new(connector()), destination(backend.address));
        assert_eq!(summary(&connector, &destination, request("GET")).await, DONE);
        let counted = tokio::task::spawn_local(async move {
            let mut exchange = Box::pin(summary(&connector, &destination, request("GET")));
            let mut polls = 0;
            let outcome = std::future::poll_fn(|cx| {
                polls += 1;
                exchange.as_mut().poll(cx)
            });
            (outcome.await, polls)
        });
        assert_eq!(counted.await.unwrap(), (DONE.to_owned(), 2));
    });
}

#[test]
fn a_connection_is_not_used_shortly_before_the_announced_close() {
    run(async {
        let announcing = "HTTP/1.1 200 OK\r\nKeep-Alive: timeout=1, max=9\r\nContent-Length: 2\r\n\r\nok";
        let backends = [ScriptedBackend::responding(announcing).await, ScriptedBackend::responding(OK).await];
        let connector = connector();
        for pause_ms in [750, 0] {
            for backend in &backends {
                assert_eq!(summary(&connector, &destination(backend.address), request("POST")).await, DONE);
            }
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        assert_eq!(backends.map(|backend| backend.accepted.get()), [2, 1]);
    });
}

#[test]
fn kept_connections_have_tcp_keepalive() {
    run(async {
        let (backend, connector) = (ScriptedBackend::responding(OK).await, connector());
        let key = ConnectionKey { address: backend.address, tls: None };
        let (stream, _) = open_kept(&connector.tls, &key, None).await.unwrap();
        assert!(socket2::SockRef::from(stream.tcp()).keepalive().unwrap());
    });
}
