//! Chunked request bodies that are too long for memory.

use std::net::TcpListener;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;
use tidegate_entity::Kind;
use uuid::Uuid;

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
fn each_try_sends_the_whole_file_and_the_next_request_follows() {
    let backend = TestBackend::start(|_, before| if before == 0 { Vec::new() } else { OK.into() });
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(format!("{}GET /next HTTP/1.1\r\nHost: a\r\n\r\n", upload(30_000)).as_bytes());
    assert_eq!([client.read_response("PUT").status, client.read_response("GET").status], [200, 200]);
    let (requests, body) = (backend.requests(), (0..30_000).map(|number| format!("{number:10}")).collect::<String>());
    for request in &requests[..2] {
        assert_eq!((request.header("content-length"), request.header("transfer-encoding")), (Some("300000"), None));
        assert!(request.body == body.as_bytes());
    }
    assert_eq!(requests[2].line(), "GET /next HTTP/1.1");
}

#[test]
fn all_files_together_have_a_bound() {
    let backend = TestBackend::responding(OK);
    let gateway = Gateway::with_bodies(backend.address, BodyOptions { spool_bytes_max: 500_000, ..Default::default() });
    let response = gateway.fetch(&upload(50_001));
    assert!(response.status == 507 && response.text().contains("send it with Content-Length"), "{response:?}");
    assert_eq!(gateway.fetch(&upload(50_000)).status, 200);

    // Of two bodies that do not fit together, one is refused.
    let mut clients = [gateway.connect(), gateway.connect()];
    clients.iter_mut().for_each(|client| client.send(format!("{HEAD}{}", chunks(30_000)).as_bytes()));
    assert!(until(|| gateway.log_lines().iter().filter(|line| line.contains("\" 507 ")).count() > 1));
    drop(clients);
    assert!(until(|| gateway.fetch(&upload(50_000)).status == 200));
}

#[test]
fn the_files_for_a_service_that_hangs_make_room_for_others() {
    let healthy = TestBackend::responding(OK);
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut gateway =
        Gateway::with_bodies(healthy.address, BodyOptions { spool_bytes_max: 450_000, ..Default::default() });
    let route = json!({"name": "hung", "paths": ["/hung"], "service": {"id": Uuid::from_u128(3)}});
    gateway.reload(vec![
        entity(Kind::SERVICES, 1, plain_service(healthy.address), json!({})),
        entity(Kind::ROUTES, 2, plain_route(), json!({})),
        entity(Kind::SERVICES, 3, plain_service(hung.local_addr().unwrap()), json!({"name": "hung"})),
        entity(Kind::ROUTES, 4, plain_route(), route),
    ]);
    let to_hung = upload(20_000).replace("PUT /", "PUT /hung");
    let [_older, (mut newer, _unread)] = [(); 2].map(|()| {
        let mut client = gateway.connect();
        client.send(to_hung.as_bytes());
        (client, hung.accept().unwrap())
    });

    assert_eq!(gateway.fetch(&to_hung).status, 503);
    assert_eq!(gateway.fetch(&upload(20_000)).status, 200);
    assert_eq!(newer.read_response("PUT").status, 503);
    assert_eq!(gateway.traffic.shed().disk.load(Relaxed), 2);
}

#[test]
fn a_body_is_streamed_if_no_file_can_be_created() {
    let backend = TestBackend::responding(OK);
    let bodies = BodyOptions { spool_folder: "/dev/null/none".into(), ..Default::default() };
    assert_eq!(Gateway::with_bodies(backend.address, bodies).fetch(&upload(30_000)).status, 200);
    let request = backend.last_request();
    assert_eq!((request.body.len(), request.header("transfer-encoding")), (300_000, Some("chunked")));
}

#[test]
fn a_body_that_stops_gets_408() {
    let backend = TestBackend::responding(OK);
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| {
        options.client_timeouts.body = std::time::Duration::from_millis(200);
    });
    assert_eq!(gateway.fetch(&format!("{HEAD}{}", chunks(10_000))).status, 408);
    assert!(backend.requests().is_empty());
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
