use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tidegate_core::plugin::Plugin;
use tidegate_core::plugin::exchange::details::ResponseSource;

use crate::testing::build_validated;
use crate::transform::transcoding::tests::{ServiceResponse, access, frame, request, write_files};

const MESSAGE: &[u8] = b"\x0a\x02hi";
const JSON: &[u8] = br#"{"text":"hi"}"#;

pub(super) fn plugin() -> Box<dyn Plugin> {
    let proto = "syntax = 'proto3'; message M { string text = 1; optional int64 big_id = 2; }
        service S { rpc R(M) returns (stream M); rpc U(M) returns (M); }";
    let (_folder, config) = write_files(&[("a.proto", proto)]);
    build_validated("grpc-web", config).unwrap()
}

/// Decodes base64 in groups of four characters, as the clients do.
pub(super) fn decode(text: &[u8]) -> Vec<u8> {
    text.chunks(4).flat_map(|group| STANDARD.decode(group).unwrap()).collect()
}

#[test]
fn each_format_is_converted_in_both_directions() {
    let (plugin, grpc) = (plugin(), frame(0, MESSAGE));
    let end = frame(0x80, b"grpc-status:9\r\ngrpc-message:\r\nx-a:1\r\nx-a:2\r\n");
    for (content_type, message, end) in [
        ("application/grpc-web", grpc.clone(), &end[..]),
        ("application/grpc-web-text+proto", grpc.clone(), &end),
        ("application/grpc-web+proto; charset=utf-8", grpc.clone(), &end),
        ("Application/gRPC-Web-text ;a=b", grpc.clone(), &end),
        ("application/grpc-web+json", frame(0, JSON), &end),
        ("application/grpc-web-text+json", frame(0, JSON), &end),
        ("application/json", JSON.to_vec(), br#"{"error":{"code":9,"message":""}}"#),
    ] {
        let is_text = content_type.contains("-text");
        for piece_bytes in 1..=2 * grpc.len() {
            let text: String = message.chunks(piece_bytes).map(|piece| STANDARD.encode(piece)).collect();
            let mut fixture = request("POST /S/R", content_type, if is_text { text.as_bytes() } else { &message });
            access(&*plugin, &mut fixture).unwrap();
            assert_eq!(fixture.request_edits.body.as_ref().or(fixture.body.as_ref()).unwrap(), &grpc);
            let trailers = &[("x-a", "1"), ("grpc-status", "9"), ("x-a", "2")];
            let response = ServiceResponse { body: &grpc.repeat(2), piece_bytes, trailers, ..ServiceResponse::EMPTY };
            let (head, body) = response.filter(&*plugin, &mut fixture);
            let body = if is_text { decode(&body.unwrap()) } else { body.unwrap() };
            assert_eq!(head.headers["content-type"], content_type);
            assert_eq!(body, [&message[..], &message, end].concat(), "{content_type} in pieces of {piece_bytes}");
        }
    }
}

#[test]
fn json_in_frames_has_the_standard_form_unless_kongs_is_asked_for() {
    let (plugin, grpc) = (plugin(), frame(0, b"\x10\x07"));
    let (standard, kong) = (r#"{"bigId":"7"}"#, r#"{"text":"","big_id":7}"#);
    for (accept, expected) in
        [("*/*", standard), ("application/json, */*", kong), ("application/json, Application/Protobuf+JSON", standard)]
    {
        let sent = frame(0, expected.as_bytes());
        let mut fixture = request("POST /S/U", "application/grpc-web+json", &sent).with_header("accept", accept);
        access(&*plugin, &mut fixture).unwrap();
        let (_, body) = ServiceResponse { body: &grpc, ..ServiceResponse::OK }.filter(&*plugin, &mut fixture);
        assert!(body.unwrap().starts_with(&sent), "{accept}");
    }
}

#[test]
fn no_frame_reports_success_after_an_error_in_the_head() {
    let (plugin, empty) = (plugin(), ServiceResponse::EMPTY);
    let check = |response: ServiceResponse<'_>, expected: &[u8]| {
        let mut fixture = request("POST /S/R", "application/grpc-web", b"");
        access(&*plugin, &mut fixture).unwrap();
        assert_eq!(response.filter(&*plugin, &mut fixture).1.unwrap(), expected);
    };
    check(ServiceResponse { headers: &[("grpc-status", "5")], ..empty }, b"");
    check(ServiceResponse { status: 503, body: b"busy", ..empty }, b"busy");
    check(ServiceResponse::OK, &frame(0x80, b"grpc-status:0\r\ngrpc-message:\r\n"));
}

#[test]
fn only_the_service_reports_success() {
    let (plugin, ok, one) = (plugin(), ServiceResponse::OK, &frame(0, MESSAGE)[..]);
    let check = |method: &str, response: ServiceResponse<'_>, expected: &str| {
        for (content_type, body) in
            [("application/grpc-web", Vec::new()), ("application/grpc-web+json", frame(0, JSON))]
        {
            let mut fixture = request(&format!("POST /S/{method}"), content_type, &body);
            access(&*plugin, &mut fixture).unwrap();
            let (head, body) = response.filter(&*plugin, &mut fixture);
            let body = String::from_utf8_lossy(&body.unwrap()).into_owned();
            assert!(body.contains(&format!("grpc-status:{expected}\r\n")), "{content_type}: {body}");
            assert!(!head.headers.contains_key("grpc-status"));
        }
    };
    check("U", ServiceResponse { body: one, ..ok }, "0");
    check("U", ok, "13");
    check("U", ServiceResponse { headers: ok.trailers, ..ServiceResponse::EMPTY }, "13");
    check("R", ServiceResponse::EMPTY, "13");
    check("R", ServiceResponse { body: one, ..ServiceResponse::EMPTY }, "13");
    check("R", ServiceResponse { body: one, trailers: &[("x-a", "1")], ..ok }, "13");
    check("R", ServiceResponse { body: one, trailers: &[("grpc-status", "")], ..ok }, "2");
    check("R", ServiceResponse { body: b"<html>", ..ok }, "13");
    let mut plain = request("POST /S/U", "application/json", JSON);
    access(&*plugin, &mut plain).unwrap();
    assert_eq!(ServiceResponse { trailers: &[("grpc-status", "5")], ..ok }.filter(&*plugin, &mut plain).0.status, 404);
}

#[test]
fn a_call_that_ends_within_a_message_is_aborted() {
    let (plugin, body) = (plugin(), [frame(1, &[0; 300]), frame(0, b"")].concat());
    for length in 0..=body.len() {
        let mut fixture = request("POST /S/R", "application/grpc-web", b"");
        access(&*plugin, &mut fixture).unwrap();
        let trailers = &[("grpc-status", "14")];
        let response = ServiceResponse { body: &body[..length], piece_bytes: 7, trailers, ..ServiceResponse::EMPTY };
        assert_eq!(response.filter(&*plugin, &mut fixture).1.is_ok(), [0, 305, 310].contains(&length), "{length}");
    }
}

#[test]
fn bad_requests_are_refused() {
    let plugin = plugin();
    let check = |line: &str, content_type: &str, body: &[u8], expected: &str| {
        let (status, text, _) = access(&*plugin, &mut request(line, content_type, body)).unwrap_err();
        assert!(format!("{status} {text}").starts_with(expected), "{content_type}: {status} {text}");
    };
    check("POST /S/X", "application/json", b"{}", r#"400 Unknown path "/S/X""#);
    check("POST /S/R", "application/json; charset=utf-8", b"{", "400 decode json err");
    check("POST /S/R", "application/grpc-web+json", b"{}", "400 the body is not one uncompressed gRPC-Web frame");
    check("POST /S/R", "application/grpc-web+thrift", b"", "415 this route does not serve application/grpc-web+thrift");
    check("POST /S/R", "application/grpc", b"", "415 this route does not serve application/grpc:");
    check("POST /S/R", "application/grpc-web-text", b"!", "400 the body of application/grpc-web-text is not valid");
    check("POST /S/R", "application/grpc-web-text", &vec![b'A'; 7 << 20], "413 the body is longer than 6 MiB");
}

#[test]
fn only_json_needs_the_file() {
    let plugin = build_validated("grpc-web", json!({"proto": "missing.proto", "pass_stripped_path": true})).unwrap();
    assert_eq!(access(&*plugin, &mut request("POST /S/R", "application/json", b"{}")).unwrap_err().0, 500);
    // A body that is too long to be read is streamed.
    let mut binary = request("POST /S/R", "application/grpc-web", b"");
    binary.body = None;
    access(&*plugin, &mut binary).unwrap();
    assert_eq!(binary.request_edits.path.unwrap(), b"/up/path");
}

#[test]
fn a_page_may_send_and_read_metadata() {
    let plugin = plugin();
    let mut preflight = request("OPTIONS /", "", b"").with_header("access-control-request-headers", "X-Grpc-Web, x-a");
    let headers = access(&*plugin, &mut preflight).unwrap_err().2;
    assert_eq!(headers["access-control-allow-headers"], "content-type,x-grpc-web,x-user-agent,x-a");
    let exposed = |headers| {
        let mut call = request("POST /S/R", "application/grpc-web", b"").with_header("origin", "http://a.test");
        let head = ServiceResponse { headers, ..ServiceResponse::EMPTY }.filter(&*plugin, &mut call).0;
        head.headers.get_all("access-control-expose-headers").iter().next_back().unwrap().to_str().unwrap().to_owned()
    };
    assert!(exposed(&[("x-a", "1"), ("set-cookie", "a=1")]).ends_with("grpc-status-details-bin,x-a"));
    assert!(exposed(&[("x-a", "1"), ("access-control-expose-headers", "x-b")]).ends_with("grpc-status-details-bin"));
}

#[test]
fn a_page_sees_the_refusal_of_an_earlier_plugin() {
    let mut call = request("POST /S/R", "application/grpc-web", b"").with_header("origin", "http://a.test");
    call.details.response_source = Some(ResponseSource::Exit);
    let (head, _) = ServiceResponse { status: 429, ..ServiceResponse::EMPTY }.filter(&*plugin(), &mut call);
    assert!(call.response_headers[0].1 == "*" && head.headers.contains_key("access-control-expose-headers"));
}
