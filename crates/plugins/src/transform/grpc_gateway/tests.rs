use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use tidegate_core::plugin::Plugin;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_plugin_kit::decode::content_coding::gzip;

use crate::testing::build_validated;
use crate::transform::transcoding::tests::{ServiceResponse, access, frame, load, request, write_files};

const PROTO: &str = "syntax = 'proto3'; package p; import 'google/api/annotations.proto';
    message M { string id = 1; M inner = 2; repeated int32 list = 3; bool is_on = 4;
        map<string, string> own_labels = 5; map<int32, bool> flags = 6; repeated M items = 7; }
    service S {
        rpc Get(M) returns (M) { option (google.api.http) = {
            get: '/m/{id}'
            additional_bindings { custom { kind: '*' path: '/any/{inner.id=**}' } }
        }; }
        rpc List(M) returns (stream M) { option (google.api.http) = { get: '/list' response_body: 'list' }; }
        rpc Peek(M) returns (M) { option (google.api.http) = { get: '/m/{id}:peek' }; }
        rpc Put(M) returns (M) { option (google.api.http) = {
            put: '/m/{id}' body: '*'
            additional_bindings { patch: '/m/{inner.id}' body: 'inner' }
        }; }
    }";

fn plugin() -> Box<dyn Plugin> {
    let (_folder, config) = write_files(&[("a.proto", PROTO)]);
    build_validated("grpc-gateway", config).unwrap()
}

#[test]
fn a_call_is_built_from_path_query_and_body() {
    let (plugin, file) = (plugin(), load(&[("a.proto", PROTO)]).unwrap());
    let check = |line: &str, body: &str, method: &str, expected: Value| {
        let mut fixture = request(line, "text/plain", body.as_bytes());
        access(&*plugin, &mut fixture).unwrap();
        assert_eq!(fixture.header("content-type").unwrap(), "application/grpc");
        let edits = fixture.request_edits;
        let (path, frames) = (edits.path.unwrap(), edits.body.unwrap());
        assert_eq!((edits.method.unwrap().as_str(), &*edits.query.unwrap()), ("POST", ""));
        assert_eq!((&path[..], &frames[..]), (format!("/p.S/{method}").as_bytes(), &frame(0, &frames[5..])[..]));
        let message = DynamicMessage::decode(file.method(&path).unwrap().input(), &frames[5..]).unwrap();
        assert_eq!(json!(message), expected, "{line}");
    };
    check("GET /m/a", "ignored", "Get", json!({"id": "a"}));
    check("GET /m/a:peek", "", "Peek", json!({"id": "a"}));
    let query = "list=1&list=2&isOn&inner.id=b+c&inner.is_on=0&x=1&inner.inner.x=1&id=other";
    check(
        &format!("GET /m/a?{query}"),
        "",
        "Get",
        json!({"id": "a", "inner": {"id": "b c"}, "list": [1, 2], "isOn": true}),
    );
    check(&format!("GET /m/a?{}id=1", "inner.".repeat(1_000)), "", "Get", json!({"id": "a"}));
    let expected =
        json!({"id": "a", "list": [1, 2], "ownLabels": {"a.b": "c", "d": ""}, "inner": {"flags": {"7": true}}});
    check("GET /m/a?list[]=1&list%5B%5D=2&own_labels[a.b]=c&ownLabels[d]&inner.flags[7]=1&x[y]=1", "", "Get", expected);
    check("PUT /m/a?list[0]=1", "", "Put", json!({"id": "a"}));
    check("DELETE /any/a/b", "", "Get", json!({"inner": {"id": "a/b"}}));
    check("GET /m/a?is_on=False", "", "Get", json!({"id": "a"}));
    check("PUT /m/a?list=1", r#"{"id":"other","is_on":true}"#, "Put", json!({"id": "a", "isOn": true}));
    check("PUT /m/a", "", "Put", json!({"id": "a"}));
    let expected = json!({"id": "q", "inner": {"id": "a", "list": [1]}});
    check("PATCH /m/a?id=q&inner.list=2", r#"{"id":"other","list":[1]}"#, "Put", expected);
}

#[test]
fn refusals_have_kongs_texts() {
    let plugin = plugin();
    let check = |line: &str, body: &str, status: u16, text: &str| {
        let refusal = access(&*plugin, &mut request(line, "application/json", body.as_bytes())).unwrap_err();
        assert!(refusal.0 == status && refusal.1.starts_with(text), "{line}: {refusal:?}");
    };
    check("GET /m/a/b", "", 400, r#"failed to transcode .proto file Unknown path "/m/a/b""#);
    check("GET /m/a?list=x", "", 400, "failed to encode payload");
    for (name, advice) in [
        ("own_labels", "write own_labels[KEY]"),
        ("own_labels.a", "write own_labels[KEY]"),
        ("own_labels[a][b]", "write own_labels[KEY]"),
        ("flags[a]", "write flags[KEY], with a key of the type int32"),
        ("list[0]", "repeat list"),
        ("inner[id]", "write inner.FIELD"),
        ("items.id", "a list of messages"),
        ("items[0].id", "a list of messages"),
        ("inner.id[gt]", "write inner.id"),
    ] {
        check(&format!("GET /m/a?{name}=1"), "", 400, &format!("the parameter '{name}' sets no field: {advice}"));
    }
    check("PUT /m/a", r#"{"id":1}"#, 400, "failed to encode payload");
    check("PUT /m/a", r#"{"id":"#, 400, "decode json err: ");
    check("PUT /m/a", "7", 400, "body must be a table");
    check("PUT /m/a", &" ".repeat(5 << 20), 413, "the body is longer than 4 MiB");
    let (_folder, config) = write_files(&[("a.proto", "")]);
    for (config, text) in [(config, r#"Unknown method "get""#), (json!({}), "require a .proto file")] {
        let refusal = access(&*build_validated("grpc-gateway", config).unwrap(), &mut request("GET /", "", b""));
        assert!(refusal.unwrap_err().1.contains(text));
    }
    assert!(build_validated("grpc-gateway", json!({"proto": "missing.proto"})).is_err());
}

/// Returns the status and the body that the client gets, or the reason why the body is aborted.
fn respond(plugin: &dyn Plugin, line: &str, content_type: &str, response: &ServiceResponse<'_>) -> String {
    let mut fixture = request(line, content_type, b"");
    access(plugin, &mut fixture).unwrap();
    let (head, body) = response.filter(plugin, &mut fixture);
    format!("{} {}", head.status.as_u16(), body.map_or_else(str::to_owned, |body| String::from_utf8(body).unwrap()))
}

#[test]
fn messages_become_json_wherever_they_are_split() {
    let plugin = plugin();
    let body = [frame(0, b"\x0a\x01a\x1a\x02\x01\x02"), frame(0, b""), frame(1, &gzip(b"\x1a\x01\x03"))].concat();
    for piece_bytes in 1..=body.len() {
        let headers = &[("grpc-encoding", "gzip")];
        let response = ServiceResponse { headers, body: &body, piece_bytes, ..ServiceResponse::OK };
        assert_eq!(respond(&*plugin, "GET /list", "", &response), "200 [1,2][][3]");
        assert_eq!(respond(&*plugin, "GET /list", "application/protobuf+json", &response), "200 [1,2]\n[]\n[3]\n");
    }
}

#[test]
fn errors_reach_the_client() {
    let (plugin, empty) = (plugin(), ServiceResponse::EMPTY);
    let check = |response: ServiceResponse<'_>, expected: &str| {
        let received = respond(&*plugin, "GET /list", "", &response);
        assert!(received.starts_with(expected), "{received}");
    };
    for (code, expected) in [("5", "404 "), ("1", "499 "), ("16", "401 "), ("17", "500 "), ("x", "500 ")] {
        check(ServiceResponse { headers: &[("grpc-status", code)], ..empty }, expected);
    }
    let trailers = &[("grpc-status", "14"), ("grpc-message", "%C3%A4 \"")];
    let late = r#"200 []{"error":{"code":14,"message":"ä \""}}"#;
    check(ServiceResponse { body: &frame(0, b""), trailers, ..empty }, late);
    let broken = r#"200 {"error":{"code":13,"message":"the "#;
    check(ServiceResponse { body: b"not gRPC", ..ServiceResponse::OK }, broken);
    check(empty, broken);
    check(ServiceResponse { body: &frame(0, b""), ..empty }, r#"200 []{"error":{"code":13"#);
    check(ServiceResponse { status: 503, body: b"busy", ..empty }, "503 busy");
    check(ServiceResponse { body: &frame(0, b"\x0a\x01a")[..7], ..ServiceResponse::OK }, broken);
    check(ServiceResponse { body: &frame(0, b"\x0a\x05a"), ..empty }, "200 a message of the gRPC service does not");
    check(ServiceResponse { body: b"\0\x7f\0\0\0", ..empty }, "200 a gRPC message is longer than 4 MiB");
    let bomb = frame(1, &gzip(&vec![0; 5 << 20]));
    let headers = &[("grpc-encoding", "gzip")];
    check(ServiceResponse { headers, body: &bomb, piece_bytes: bomb.len(), ..empty }, "200 a compressed gRPC message");
}

#[test]
fn a_unary_call_succeeds_only_with_one_whole_message_and_the_status_0() {
    let (plugin, ok, one) = (plugin(), ServiceResponse::OK, &frame(0, b"\x0a\x01a")[..]);
    let check = |response: ServiceResponse<'_>, expected: (u16, &str)| {
        let mut fixture = request("GET /m/a", "", b"");
        access(&*plugin, &mut fixture).unwrap();
        let (head, body) = response.filter(&*plugin, &mut fixture);
        let code = head.headers.get("grpc-status").map_or("", |code| code.to_str().unwrap());
        assert_eq!(((head.status.as_u16(), code), body.unwrap().is_empty()), (expected, expected.0 != 200));
    };
    check(ServiceResponse { body: one, ..ok }, (200, ""));
    for (stated, expected) in [("5", (404, "5")), ("", (500, "2")), ("+0", (500, "2")), ("OK", (500, "2"))] {
        check(ServiceResponse { trailers: &[("grpc-status", stated)], ..ok }, expected);
        check(
            ServiceResponse { body: one, trailers: &[("grpc-status", "0"), ("grpc-status", stated)], ..ok },
            expected,
        );
    }
    for body in [&b""[..], &one[..7], &one.repeat(2), b"{}", &frame(0, b"\x0a\x05a")] {
        check(ServiceResponse { body, ..ok }, (502, "13"));
    }
    let (headers, empty) = (ok.trailers, ServiceResponse::EMPTY);
    check(ServiceResponse { body: one, ..empty }, (502, "13"));
    check(ServiceResponse { status: 204, ..empty }, (502, "13"));
    check(ServiceResponse { headers, ..empty }, (502, "13"));
    check(ServiceResponse { headers, body: one, ..empty }, (502, "13"));
}

#[test]
fn responses_of_the_gateway_stay_unchanged() {
    let (plugin, mut fixture) = (plugin(), request("GET /list", "", b""));
    access(&*plugin, &mut fixture).unwrap();
    fixture.details.response_source = Some(ResponseSource::Exit);
    let (head, body) = ServiceResponse { body: b"\0", ..ServiceResponse::EMPTY }.filter(&*plugin, &mut fixture);
    assert_eq!((head.headers.len(), body), (0, Ok(vec![0])));
}
