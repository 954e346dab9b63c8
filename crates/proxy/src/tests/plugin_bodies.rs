//! Long request bodies that plugins read: they wait in the buffer, and the service gets them unchanged or as edited.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Entity, Kind};

use crate::options::BodyOptions;
use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, plain_route, plain_service, until};
use crate::tests::http2;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
const JSON: &str = "application/json";
const FORM: &str = "multipart/form-data; boundary=b";

fn start(backend: &TestBackend, route: Value, plugins: &[(&str, Value)], bodies: BodyOptions) -> Gateway {
    Gateway::start(entities(backend, route, plugins), Tools::none(), bodies, |options| options.listen[0].http2 = true)
}

fn entities(backend: &TestBackend, route: Value, plugins: &[(&str, Value)]) -> Vec<Arc<Entity>> {
    let mut entities = vec![
        entity(Kind::SERVICES, 1, plain_service(backend.address), json!({})),
        entity(Kind::ROUTES, 2, plain_route(), route),
    ];
    entities.extend((10..).zip(plugins).map(|(id, (name, config))| plugin(id, name, config)));
    entities
}

/// Returns a global instance with the defaults of its config.
fn plugin(id: u128, name: &str, config: &Value) -> Arc<Entity> {
    let written = json!({"name": name, "config": config}).as_object().unwrap().clone();
    let declarations = tidegate_plugins::bundled::declarations();
    let checked = prepare_standalone(Kind::PLUGINS, written, Intent::Insert, &declarations, 1).unwrap();
    entity(Kind::PLUGINS, id, Value::Object(checked.doc().clone()), json!({}))
}

fn validator(notifies: bool) -> (&'static str, Value) {
    let config = json!({
        "version": "draft7", "body_schema": r#"{"required": ["text"]}"#,
        "notify_only_request_validation_failure": notifies,
    });
    ("request-validator", config)
}

fn without_disk() -> BodyOptions {
    BodyOptions { spool_bytes_max: 0, ..BodyOptions::default() }
}

fn with_length(content_type: &str, body: &str) -> String {
    format!(
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn in_chunks(body: &str) -> String {
    let chunk = |data| format!("{:x}\r\n{}\r\n", <[u8]>::len(data), str::from_utf8(data).unwrap());
    let chunks = String::from_iter(body.as_bytes().chunks(40_000).map(chunk));
    format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Type: {JSON}\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n")
}

fn object(length: usize) -> String {
    format!(r#"{{"text":"{}"}}"#, String::from_iter((0..length / 100).map(|number| format!("{number:100}"))))
}

#[test]
fn the_service_gets_the_whole_body_whatever_plugins_read_and_whatever_the_room() {
    let lua = |phase: &str, code: &str| json!({phase: [code]});
    let appends = "kong.service.request.set_raw_body(kong.request.get_raw_body(0) .. ' ')";
    let offered = [
        ("pre-function", lua("rewrite", "kong.request.get_raw_body(200000)")),
        ("proxy-cache", json!({"strategy": "memory", "request_method": ["POST"]})),
        ("concurrency-limiting", json!({"limit": 1, "limit_by": "service", "queue_size": 1})),
        validator(false),
        ("post-function", lua("access", appends)),
    ];
    let backend = TestBackend::responding(OK);
    for seed in 0..24 {
        let random = &mut Random(seed);
        let mut plugins = offered.to_vec();
        plugins.retain(|_| random.chance(0.5));
        let bodies = if random.chance(0.5) { without_disk() } else { BodyOptions::default() };
        let gateway = start(&backend, json!({"request_buffering": random.chance(0.7)}), &plugins, bodies);

        for length in [100, 70_000, 300_000, 2_500_000] {
            let body = object(length);
            let status = match random.below(3) {
                0 => gateway.fetch(&with_length(JSON, &body)).status,
                1 => gateway.fetch(&in_chunks(&body)).status,
                _ => {
                    let request = Request::post("http://a/").header("content-type", JSON);
                    let request = request.body(Bytes::from(body.clone())).unwrap();
                    http2::send_all(gateway.address(), vec![request]).remove(0).0.status.as_u16()
                }
            };
            let suffix = if plugins.iter().any(|(name, _)| *name == "post-function") { " " } else { "" };
            assert_eq!(status, 200, "seed {seed}, {length} bytes");
            assert!(backend.last_request().body == (body + suffix).as_bytes(), "seed {seed}, {length} bytes");
        }
    }
}

#[test]
fn a_validator_that_only_notifies_lets_a_body_without_room_pass_and_counts_it() {
    let backend = TestBackend::responding(OK);
    let invalid = object(3_000_000).replace("text", "word");
    let enforcing = start(&backend, json!({}), &[validator(false)], without_disk());
    assert_eq!(enforcing.fetch(&with_length(JSON, &invalid)).status, 400);

    // An upload can borrow half of the free memory, which must be less than the invalid body.
    let watched = entities(&backend, json!({}), &[validator(true)]);
    let watching =
        Gateway::start(watched, Tools::none(), without_disk(), |options| options.client_limits.memory_bytes = 4 << 20);
    for (body, unchecked) in [(&object(200_000), 0), (&invalid, 1)] {
        assert_eq!(watching.fetch(&with_length(JSON, body)).status, 200);
        assert!(backend.last_request().body == body.as_bytes());
        assert_eq!(watching.traffic.unbuffered().unchecked.load(Relaxed), unchecked);
    }

    let transformer = ("request-transformer", json!({"remove": {"body": ["word"]}}));
    let editing = start(&backend, json!({}), &[validator(true), transformer], without_disk());
    assert_eq!(editing.fetch(&with_length(JSON, &invalid)).status, 200);
    assert_eq!(backend.last_request().body, b"{}");
}

#[test]
fn a_form_with_large_files_is_judged_by_their_lengths_and_by_its_text() {
    let file = json!({"type": "string", "format": "binary", "minLength": 100_000, "maxLength": 300_000});
    let text = json!({"type": "string", "pattern": "^a*$"});
    let properties = json!({"files": {"type": "array", "items": file, "uniqueItems": true}, "note": text});
    let content = json!({"multipart/form-data": {"schema": {"type": "object", "properties": properties}}});
    let document = json!({"openapi": "3.1.0", "paths": {"/": {"post": {"requestBody": {"content": content}}}}});
    let backend = TestBackend::responding(OK);
    let plugins = [("oas-validation", json!({"api_spec": document.to_string()}))];
    let gateway = start(&backend, json!({}), &plugins, BodyOptions::default());

    let part = |name: &str, content: String| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"; filename=\"f\"\r\n\r\n{content}\r\n")
    };
    let file = |length| part("files", "f".repeat(length));
    let half = "a".repeat(50_000);
    for (number, (parts, status)) in [
        (file(100_000) + &file(300_000) + &file(200_000) + &file(200_001), 200),
        (file(99_999), 400),
        (file(300_001), 400),
        (file(200_000) + &part("note", "b".to_owned()), 400),
        (file(200_000) + &part("note", format!("{half}{half}")), 200),
        (file(200_000) + &part("note", format!("{half}b{half}")), 400),
        (part("files", format!("{half}{half}--b{half}")), 400),
    ]
    .into_iter()
    .enumerate()
    {
        let body = parts + "--b--\r\n";
        assert_eq!(gateway.fetch(&with_length(FORM, &body)).status, status, "case {number}");
        assert!(status != 200 || backend.last_request().body == body.as_bytes());
    }
}

#[test]
fn an_upload_takes_a_shared_concurrency_slot_only_when_it_is_complete() {
    let backend = TestBackend::responding(OK);
    let plugins = [("concurrency-limiting", json!({"limit": 1, "limit_by": "service"}))];
    let gateway = start(&backend, json!({}), &plugins, BodyOptions::default());
    for length in [2_000, 200_000] {
        let request = with_length(JSON, &object(length)).replace("Host:", "Expect: 100-continue\r\nHost:");
        let (first, rest) = request.split_at(1_000);
        let mut slow = gateway.connect();
        slow.send(first.as_bytes());
        assert_eq!(slow.read_response("POST").status, 100);

        let logged = gateway.log_lines().len();
        assert_eq!(gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n").status, 200);
        assert!(until(|| gateway.log_lines().len() == logged + 1));
        slow.send(rest.as_bytes());
        assert_eq!(slow.read_response("POST").status, 200);
        assert!(until(|| gateway.log_lines().len() == logged + 2));
    }
}

#[test]
fn later_plugins_process_the_response_to_a_body_that_breaks_while_a_plugin_waits_for_it() {
    let backend = TestBackend::responding(OK);
    let plugins = [validator(false), ("response-transformer", json!({"add": {"headers": ["x-seen:yes"]}}))];
    let gateway = start(&backend, json!({}), &plugins, BodyOptions::default());
    let response = gateway.fetch(&in_chunks(&object(200_000)).replace("\r\n0\r\n\r\n", "\r\nbroken\r\n"));
    assert_eq!((response.status, response.header("x-seen")), (400, Some("yes")));
}
