//! Request bodies that are received before their service is contacted.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;
use tidegate_entity::Kind;

use crate::options::BodyOptions;
use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, plain_route, plain_service, until};

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
const HEAD: &str = "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";

/// Returns `count` chunks of 10 bytes each.
fn chunks(count: usize) -> String {
    (0..count).map(|number| format!("a\r\n{number:10}\r\n")).collect()
}

fn upload(count: usize) -> String {
    format!("{HEAD}{}0\r\n\r\n", chunks(count))
}

#[test]
fn each_try_sends_the_whole_body_and_the_next_request_follows() {
    let backend = TestBackend::start(|_, before| if before == 0 { Vec::new() } else { OK.into() });
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(format!("{}GET /next HTTP/1.1\r\nHost: a\r\n\r\n", upload(300_000)).as_bytes());
    assert_eq!([client.read_response("PUT").status, client.read_response("GET").status], [200, 200]);
    let (requests, body) = (backend.requests(), (0..300_000).map(|number| format!("{number:10}")).collect::<String>());
    for request in &requests[..2] {
        assert_eq!((request.header("content-length"), request.header("transfer-encoding")), (Some("3000000"), None));
        assert!(request.body == body.as_bytes());
    }
    assert_eq!(requests[2].line(), "GET /next HTTP/1.1");
}

#[test]
fn the_rest_of_a_body_without_room_is_streamed_and_counted() {
    let small = BodyOptions { spool_bytes_max: 2_000_000, ..Default::default() };
    for bodies in [small, BodyOptions { spool_folder: "/dev/null/none".into(), ..Default::default() }] {
        let backend = TestBackend::responding(OK);
        let gateway = Gateway::with_bodies(backend.address, bodies);
        for (count, framing) in [(400_000, Some("chunked")), (30_000, None)] {
            assert_eq!(gateway.fetch(&upload(count)).status, 200);
            let request = backend.last_request();
            assert_eq!(request.header("transfer-encoding"), framing);
            assert!(request.body == (0..count).map(|number| format!("{number:10}")).collect::<String>().as_bytes());
        }
        assert_eq!(gateway.traffic.unbuffered().requests.load(Relaxed), 1);
    }
}

#[test]
fn a_body_that_stalls_or_is_abandoned_never_reaches_the_service() {
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    service.set_nonblocking(true).unwrap();
    let gateway = Gateway::with(service.local_addr().unwrap(), json!({}), json!({}), |options| {
        options.client_timeouts.body = std::time::Duration::from_millis(200);
    });
    let with_length = HEAD.replace("Transfer-Encoding: chunked", "Content-Length: 9000000");
    let upgrading = with_length.replace("Host:", "Connection: upgrade\r\nUpgrade: websocket\r\nHost:");
    for head in [HEAD, &with_length, &upgrading] {
        for count in [0, 10, 10_000, 200_000] {
            let start = format!("{head}{}", chunks(count));
            let logged = gateway.log_lines().len();
            gateway.connect().send(start.as_bytes());
            assert_eq!(gateway.fetch(&start).status, 408, "{head}{count}");
            assert!(until(|| gateway.log_lines().len() == logged + 2));
        }
    }
    assert_eq!(service.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn an_empty_chunked_body_gets_a_length() {
    let backend = TestBackend::responding(OK);
    assert_eq!(Gateway::new(backend.address).fetch(&upload(0)).status, 200);
    assert_eq!(backend.last_request().header("content-length"), Some("0"));
}

#[test]
fn a_body_over_the_limit_of_a_plugin_gets_417_if_the_client_has_asked_for_permission() {
    let backend = TestBackend::responding(OK);
    let plugin = json!({
        "name": "request-size-limiting", "route": null, "service": null, "consumer": null, "enabled": true,
        "config": {"allowed_payload_size": 5, "size_unit": "bytes", "require_content_length": false}
    });
    let entities = vec![
        entity(Kind::SERVICES, 1, plain_service(backend.address), json!({})),
        entity(Kind::ROUTES, 2, plain_route(), json!({})),
        entity(Kind::PLUGINS, 3, plugin, json!({})),
    ];
    let gateway = Gateway::with_entities(entities, |_| {});
    assert_eq!(gateway.fetch(&upload(1)).status, 413);

    let mut client = gateway.connect();
    client.send(HEAD.replace("Host:", "Expect: 100-continue\r\nHost:").as_bytes());
    assert_eq!(client.read_response("PUT").status, 100);
    client.send(chunks(1).as_bytes());
    assert_eq!(client.read_response("PUT").status, 417);
}
