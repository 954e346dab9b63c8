//! Tests of the documents that functions receive, and of the responses to clients.

use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use serde_json::{Value, json};
use tidegate_core::plugin::tools::outbound::HttpReply;
use tidegate_entity::Doc;

use super::*;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, reply};
use crate::testing::{ExchangeFixture, NOW_S, describe};

/// Returns a config with the required members and those of `more`.
fn config(more: Value) -> Value {
    let mut config = json!({"aws_key": "AKID", "aws_secret": "s", "aws_region": "eu-west-1", "function_name": "f"});
    config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    config
}

/// Sends a request to a function that replies with `reply`. Returns the call and the result.
async fn invoke(more: Value, mut fixture: ExchangeFixture, reply: HttpReply) -> (HttpCall, Step) {
    let fake = FakeTools::new(ToolScript { http: [Ok(reply)].into(), ..ToolScript::default() });
    let plugin = build_with("aws-lambda", config(more), &fake, None);
    let Step::Wait(wait) = plugin.access(&mut fixture.exchange()) else { panic!("no call") };
    let step = wait.await(&mut fixture.exchange());
    let [ToolCall::Http(call)] = &fake.calls()[..] else { panic!("not one call") };
    (call.clone(), step)
}

/// Returns the document that the function receives.
async fn payload_of(more: Value, fixture: ExchangeFixture) -> Value {
    serde_json::from_slice(&invoke(more, fixture, reply(200, "")).await.0.body).unwrap()
}

/// Returns the status, the headers as `NAME: VALUE`, and the body of the response to the client.
async fn response(more: Value, content_type: &str, body: &str) -> (u16, Vec<String>, String) {
    let mut reply = reply(200, body);
    reply.headers.insert(CONTENT_TYPE, content_type.parse().unwrap());
    reply.headers.insert("x-amz-function-error", HeaderValue::from_static("Unhandled"));
    reply.headers.insert(CONTENT_LENGTH, HeaderValue::from_static("999"));
    let (status, headers, body) = match invoke(more, ExchangeFixture::get("/"), reply).await.1 {
        Step::Respond(
            PluginResponse::Relayed { status, headers, body, .. } | PluginResponse::Exit { status, headers, body },
        ) => (status, headers, body),
        step => panic!("{step:?}"),
    };
    let headers = headers.iter().filter(|(name, _)| name != "x-amz-function-error");
    let headers = headers.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
    (status.as_u16(), headers, String::from_utf8(body.into()).unwrap())
}

#[tokio::test]
async fn the_call_is_signed_and_names_the_function() {
    let more = json!({"qualifier": "a/b", "invocation_type": "Event", "log_type": "None", "timeout": 5});
    let (call, _) = invoke(more, ExchangeFixture::get("/?a=1"), reply(200, "")).await;
    assert_eq!(call.remote, RemoteServer::tls("lambda.eu-west-1.amazonaws.com", 443, true));
    assert_eq!(call.target, "/2015-03-31/functions/f/invocations?Qualifier=a%2Fb");
    assert_eq!((call.headers["x-amz-invocation-type"].as_bytes(), call.timeout.as_millis()), (&b"Event"[..], 5));
    let authorization = call.headers[AUTHORIZATION].to_str().unwrap();
    let expected = "AWS4-HMAC-SHA256 Credential=AKID/20251124/eu-west-1/lambda/aws4_request, \
        SignedHeaders=content-length;host;x-amz-date;x-amz-invocation-type;x-amz-log-type, Signature=";
    assert!(authorization.starts_with(expected), "{authorization}");
}

#[tokio::test]
async fn a_configured_host_is_called_through_the_proxy() {
    let more = json!({"host": "h.test", "port": 81, "disable_https": true, "proxy_url": "http://u:p@proxy.test:3128"});
    let (call, _) = invoke(more, ExchangeFixture::get("/"), reply(200, "")).await;
    let proxy = call.remote.proxy.clone().unwrap();
    assert_eq!((&*proxy.host, proxy.port, proxy.authorization.is_some()), ("proxy.test", 3128, true));
    assert_eq!(RemoteServer { proxy: None, ..call.remote }, RemoteServer::plain("h.test", 81));
}

#[tokio::test]
async fn arguments_of_the_query_and_the_body_are_merged() {
    let check = async |target: &str, content_type: &str, body: &str, expected: Value| {
        let fixture = ExchangeFixture::get(target).with_body(content_type, body);
        assert_eq!(payload_of(json!({}), fixture).await, expected, "{target} {body}");
    };
    check("/?a=1&b=2&b&c", "application/x-www-form-urlencoded", "a=3", json!({"a": "3", "b": ["2", true], "c": true}))
        .await;
    check("/?a=1", "Application/JSON; charset=utf-8", r#"{"j":[1,true]}"#, json!({"a": "1", "j": [1, true]})).await;
    check("/", "application/json", "[{},[]]", json!([{}, []])).await;
    check("/?a=1", "application/json", "[5]", json!({"a": "1", "1": 5})).await;
    check("/", "application/json", "[]", json!({})).await;
    check("/?a=1", "application/json", "{broken", json!({"a": "1"})).await;
    check("/?a=1", "text/plain", "a=3", json!({"a": "1"})).await;
}

#[tokio::test]
async fn selected_parts_of_the_request_are_forwarded() {
    let get = || ExchangeFixture::get("/p?x=1").with_header("x-a", "1").with_header("x-a", "2");
    let more = json!({"forward_request_method": true, "forward_request_uri": true, "forward_request_headers": true});
    let expected = json!({"request_method": "GET", "request_headers": {"x-a": ["1", "2"]},
        "request_uri": "/p?x=1", "request_uri_args": {"x": "1"}});
    assert_eq!(payload_of(more, get()).await, expected);

    let check = async |content_type: &str, encodes: bool, expected: Value| {
        let more = json!({"forward_request_body": true, "base64_encode_body": encodes});
        let body = ExchangeFixture::get("/").with_body(content_type, "k=v");
        assert_eq!(payload_of(more, body).await, expected, "{content_type}");
    };
    let encoded = json!({"request_body": "az12", "request_body_base64": true, "request_body_args": {}});
    check("image/png", true, encoded.clone()).await;
    check("text/plain; charset=utf-8", true, encoded).await;
    check("image/png", false, json!({"request_body": "k=v", "request_body_args": {}})).await;
    check("text/plain", true, json!({"request_body": "k=v", "request_body_args": {}})).await;
    check("application/json", true, json!({"request_body": "k=v"})).await;
    let form = json!({"request_body": "k=v", "request_body_args": {"k": "v"}});
    check("application/x-www-form-urlencoded", true, form).await;
}

#[tokio::test]
async fn the_event_is_that_of_the_api_gateway() {
    let fixture = ExchangeFixture::get("/a/7?x=1&x=2&y=").with_route_path("~/a/(?<id>.*)", "/a/7");
    let fixture = fixture.with_header("user-agent", "me").with_body("text/plain", "hello");
    let path = "/up/path";
    let expected = json!({
        "version": "1.0",
        "resource": path,
        "path": path,
        "httpMethod": "GET",
        "headers": {"user-agent": "me", "content-type": "text/plain"},
        "multiValueHeaders": {"user-agent": ["me"], "content-type": ["text/plain"]},
        "pathParameters": {"id": "7"},
        "queryStringParameters": {"x": "1", "y": ""},
        "multiValueQueryStringParameters": {"x": ["1", "2"], "y": [""]},
        "body": "aGVsbG8=",
        "isBase64Encoded": true,
        "requestContext": {
            "path": path,
            "resourcePath": path,
            "protocol": "HTTP/1.1",
            "httpMethod": "GET",
            "domainName": "a.test",
            "domainPrefix": "a",
            "identity": {"sourceIp": "10.0.0.9", "userAgent": "me"},
            "requestId": "0123456789abcdef0123456789abcdef",
            "requestTime": "24/Nov/2025:16:00:20 +0000",
            "requestTimeEpoch": NOW_S * 1000,
        },
    });
    assert_eq!(payload_of(json!({"awsgateway_compatible": true}), fixture).await, expected);
    let event = payload_of(
        json!({"awsgateway_compatible": true, "base64_encode_body": false}),
        ExchangeFixture::get("/").with_body("text/plain", "hello"),
    );
    let event = event.await;
    assert_eq!((&event["body"], &event["isBase64Encoded"]), (&json!("hello"), &json!(false)));
}

#[tokio::test]
async fn large_bodies_are_left_out_or_refused() {
    let large = |bytes: usize| ExchangeFixture::get("/").with_body("text/plain", &"x".repeat(bytes));
    let more = json!({"forward_request_body": true});
    assert_eq!(payload_of(more.clone(), large(8 << 10)).await["request_body"].as_str().unwrap().len(), 8 << 10);
    assert_eq!(payload_of(more, large((8 << 10) + 1)).await, json!({"request_body_args": {}}));
    let more = json!({"forward_request_body": true, "skip_large_bodies": false});
    assert_eq!(payload_of(more.clone(), large(1 << 20)).await["request_body"].as_str().unwrap().len(), 1 << 20);
    let plugin = build_with("aws-lambda", config(more), &FakeTools::new(ToolScript::default()), None);
    assert_eq!(describe(&plugin.access(&mut large(PAYLOAD_BYTES_MAX + 1).exchange())), "413 ");
}

#[tokio::test]
async fn the_result_of_the_function_is_the_response() {
    let check = async |more: Value, content_type: &str, body: &str, expected: (u16, &str)| {
        let (status, headers, received) = response(more, content_type, body).await;
        assert_eq!((status, &*received), expected, "{body}");
        assert_eq!(headers, [format!("content-type: {content_type}")]);
    };
    check(json!({}), "text/plain", "hello []", (200, "hello []")).await;
    check(json!({"unhandled_status": 412}), "text/plain", "hello", (412, "hello")).await;
    check(json!({}), "application/json", r#""a text""#, (200, "a text")).await;
    check(json!({}), "application/json", r#"{"b": [], "a": [[]]}"#, (200, r#"{"b":{},"a":[{}]}"#)).await;
    check(json!({}), "application/json", "{broken", (200, "{broken")).await;
    check(json!({"empty_arrays_mode": "correct"}), "application/x-json", r#"{"b": []}"#, (200, r#"{"b": []}"#)).await;
}

#[tokio::test]
async fn errors_of_the_service_are_logged_and_not_shown() {
    let refused = reply(403, r#"{"Message":"not you"}"#);
    match invoke(json!({}), ExchangeFixture::get("/"), refused).await.1 {
        Step::Fail(reason) => assert_eq!(reason, "aws-lambda: the service returned status code 403: not you"),
        step => panic!("{step:?}"),
    }
}

#[tokio::test]
async fn a_proxy_integration_describes_the_response() {
    let proxied = || json!({"is_proxy_integration": true, "unhandled_status": 412});
    let check = async |description: Value, expected: (u16, &[&str], &str)| {
        for (content_type, text) in [
            ("application/json", description.to_string()),
            ("application/json", Value::from(description.to_string()).to_string()),
            ("text/plain", description.to_string()),
        ] {
            let (status, mut headers, body) = response(proxied(), content_type, &text).await;
            headers.retain(|header| *header != format!("content-type: {content_type}"));
            assert_eq!(
                (status, headers, &*body),
                (expected.0, expected.1.iter().map(|it| (*it).to_owned()).collect(), expected.2)
            );
        }
    };
    check(json!({"statusCode": 201}), (201, &[], "")).await;
    check(json!({"statusCode": "404", "body": "made", "multiValueHeaders": null}), (404, &[], "made")).await;
    check(json!({"statusCode": 200, "body": "dGVzdA==", "isBase64Encoded": true}), (200, &[], "test")).await;
    let headers = json!({"statusCode": 200, "headers": {"X_A": 1, "Transfer-Encoding": "chunked", "x-b": "2"},
        "multiValueHeaders": {"x-b": ["1", "2"]}});
    check(headers, (200, &["x-a: 1", "x-b: 1", "x-b: 2"], "")).await;
}

#[tokio::test]
async fn an_unusable_description_is_a_bad_gateway() {
    let check = async |description: &str, expected: &str| {
        let (status, _, body) = response(json!({"is_proxy_integration": true}), "application/json", description).await;
        let body: Doc = serde_json::from_str(&body).unwrap();
        assert_eq!((status, &body["message"]), (502, &json!("Bad Gateway")));
        let error = body["error"].as_str().unwrap();
        let reason = error.strip_prefix("could not JSON decode Lambda function response: ").unwrap();
        assert!(reason.starts_with(expected), "{description}: {reason}");
    };
    check("{}", "statusCode validation failed").await;
    check(r#"{"statusCode": 600}"#, "statusCode validation failed").await;
    check(r#"{"statusCode": 101}"#, "statusCode validation failed").await;
    check(r#"{"statusCode": 200, "headers": "x"}"#, "headers must be a table").await;
    check(r#"{"statusCode": 200, "headers": {"a b": "x"}}"#, "\"a b\" cannot name a header").await;
    check(r#"{"statusCode": 200, "headers": {"a": "x\ny"}}"#, "\"x\\ny\" cannot be the value").await;
    check(r#"{"statusCode": 200, "body": 1}"#, "body must be a string").await;
    check(r#"{"statusCode": 200, "isBase64Encoded": "x"}"#, "isBase64Encoded must be a boolean").await;
    check("5", "proxy response must be json format").await;
    check("", "EOF while parsing").await;
}

#[tokio::test]
async fn null_members_of_a_description_are_ignored() {
    let description = json!({"statusCode": 200, "headers": null, "multiValueHeaders": null, "body": null,
        "isBase64Encoded": null});
    let found = response(json!({"is_proxy_integration": true}), "application/json", &description.to_string()).await;
    assert_eq!(found, (200, vec!["content-type: application/json".to_owned()], String::new()));
}

#[tokio::test]
async fn both_maps_of_headers_are_merged() {
    let description = json!({"statusCode": 200,
        "headers": {"Set-Cookie": "a=1", "set-cookie": "b=2", "Content-Type": "a/b", "X-A": null},
        "multiValueHeaders": {"Set-Cookie": ["b=2", "c=3", null], "Content-Type": ["c/d"]}});
    let (_, headers, _) = response(json!({"is_proxy_integration": true}), "text/plain", &description.to_string()).await;
    assert_eq!(headers, ["content-type: c/d", "set-cookie: a=1", "set-cookie: b=2", "set-cookie: c=3"]);
}

#[tokio::test]
async fn numbers_keep_their_text_in_both_directions() {
    let numbers = "[94.52706955539223,123456789012345678901234567890,1.10,1e400,-0]";
    let result = format!(r#"{{ "x": {numbers}, "a\" [ ]\\": [ ] }}"#);
    let expected = format!(r#"{{"x":{numbers},"a\" [ ]\\":{{}}}}"#);
    assert_eq!(response(json!({}), "application/json", &result).await.2, expected);
    let description = r#"{"statusCode": 200, "headers": {"x-id": 18446744073709551616}}"#;
    let (_, headers, _) = response(json!({"is_proxy_integration": true}), "text/plain", description).await;
    assert_eq!(headers[1], "x-id: 18446744073709551616");

    let sent = async |more: Value, target: &str, body: &str| {
        let fixture = ExchangeFixture::get(target).with_body("application/json", body);
        String::from_utf8(invoke(more, fixture, reply(200, "")).await.0.body.into()).unwrap()
    };
    let body = format!(r#"{{"x":{numbers}}}"#);
    assert_eq!(sent(json!({}), "/?x=1&y=2", &body).await, format!(r#"{{"y":"2","x":{numbers}}}"#));
    assert_eq!(sent(json!({}), "/?y=2", " { } ").await, r#"{"y":"2"}"#);
    assert_eq!(sent(json!({}), "/", &numbers.replace(',', ", ")).await, numbers);
    let forwarded = sent(json!({"forward_request_body": true}), "/", &body).await;
    assert!(forwarded.ends_with(&format!(r#"","request_body_args":{body}}}"#)), "{forwarded}");
}

#[tokio::test]
async fn the_function_gets_the_body_and_the_query_as_plugins_have_edited_them() {
    let parts = json!({"forward_request_uri": true, "forward_request_body": true});
    for more in [json!({}), parts, json!({"awsgateway_compatible": true, "base64_encode_body": false})] {
        let mut fixture =
            ExchangeFixture::get("/?apikey=removed&a=1").with_body("application/json", r#"{"b":"removed"}"#);
        (fixture.request_edits.query, fixture.request_edits.body) =
            (Some("a=1".into()), Some(r#"{"b":"edited"}"#.into()));
        let payload = payload_of(more, fixture).await.to_string();
        assert!(payload.contains("edited") && !payload.contains("removed"), "{payload}");
    }
}

proptest::proptest! {
    #[test]
    fn any_request_and_any_result_have_a_response(
        target in "/[!-~]{0,20}",
        content_type in "(application/json|text/plain|multipart/form-data; boundary=x|[ -~]{0,20})",
        body in ".{0,60}",
        result in "(.{0,40}|\\{\"statusCode\": ?[0-9\"]{1,5}, ?\"headers\": ?\\{\".{0,5}\": ?\".{0,5}\"\\}\\})",
        flags in 0u8..16,
    ) {
        let flag = |bit: u8| flags & (1 << bit) != 0;
        let more = json!({"is_proxy_integration": flag(0), "awsgateway_compatible": flag(1),
            "forward_request_body": flag(2), "base64_encode_body": flag(3)});
        let fixture = ExchangeFixture::get(&target).with_body(&content_type, &body);
        let mut result = reply(200, &result);
        result.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (_, step) = runtime.block_on(invoke(more, fixture, result));
        assert!(matches!(step, Step::Respond(_)), "{step:?}");
    }
}
