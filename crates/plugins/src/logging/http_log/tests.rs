//! The requests that `http-log` sends, and how its queue behaves.

use serde_json::{Value, json};
use tidegate_core::plugin::tools::outbound::{RemoteServer, SHOWN_BYTES_MAX};

use super::*;
use crate::testing::log::{log, log_entry};
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, reply};

/// Logs one exchange per element of `statuses`, which is the exchange's response status, and stops the node. `script`:
/// the responses of the log server. Returns the requests that the log server received.
async fn calls(config: Value, statuses: &[u16], script: ToolScript) -> Vec<HttpCall> {
    let fake = FakeTools::new(script);
    let plugin = build_with("http-log", config, &fake, None);
    for status in statuses {
        log(&*plugin, log_entry(|http| http.response.status = *status));
    }
    fake.stop().await;
    let http = |call| match call {
        ToolCall::Http(call) => call,
        other => panic!("{other:?}"),
    };
    fake.calls().into_iter().map(http).collect()
}

/// Returns the response status in each log document of a request: a list for a list of documents, otherwise a number.
fn statuses(call: &HttpCall) -> Value {
    let status = |document: &Value| document["response"]["status"].clone();
    match serde_json::from_slice(&call.body).unwrap() {
        Value::Array(documents) => documents.iter().map(status).collect(),
        document => status(&document),
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_has_one_document_and_the_configured_headers() {
    let config = json!({
        "http_endpoint": "http://me:pw@h.test:81/log?token=abc", "method": "PUT", "timeout": 5, "keepalive": 6,
        "headers": {"X-Key": "v1"}
    });
    let calls = calls(config, &[201, 202], ToolScript::default()).await;
    assert_eq!(calls.iter().map(statuses).collect::<Vec<_>>(), [json!(201), json!(202)]);
    let call = &calls[0];
    assert_eq!((call.remote.to_string().as_str(), call.target.as_str()), ("h.test:81", "/log?token=abc"));
    assert_eq!((&call.method, call.timeout.as_millis(), call.keepalive.as_millis()), (&Method::PUT, 5, 6));
    let header = |name: &str| call.headers[name].to_str().unwrap();
    assert_eq!([header("x-key"), header("content-type")], ["v1", "application/json"]);
    assert_eq!(header("authorization"), "Basic bWU6cHc=");
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_a_list() {
    let config = json!({"http_endpoint": "http://h.test", "queue": {"max_batch_size": 2}});
    let calls = calls(config, &[201, 202, 203], ToolScript::default()).await;
    assert_eq!(calls.iter().map(statuses).collect::<Vec<_>>(), [json!([201, 202]), json!([203])]);
}

#[tokio::test(start_paused = true)]
async fn refused_documents_are_sent_again() {
    let script = ToolScript { http: [Ok(reply(500, "")), Ok(reply(302, ""))].into(), ..ToolScript::default() };
    let calls = calls(json!({"http_endpoint": "http://h.test"}), &[201], script).await;
    assert_eq!(calls.iter().map(statuses).collect::<Vec<_>>(), [json!(201), json!(201), json!(201)]);
}

#[tokio::test(start_paused = true)]
async fn the_queue_survives_a_change_of_the_endpoint() {
    let fake = FakeTools::new(ToolScript::default());
    let batches = json!({"max_batch_size": 2});
    let config = |host: &str| json!({"http_endpoint": format!("http://{host}"), "queue": batches});
    let old = build_with("http-log", config("old.test"), &fake, None);
    log(&*old, log_entry(|_| ()));
    let new = build_with("http-log", config("new.test"), &fake, old.state());
    drop(old);
    log(&*new, log_entry(|_| ()));
    fake.stop().await;
    let [ToolCall::Http(call)] = &fake.calls()[..] else { panic!("not one call") };
    assert_eq!(call.remote.to_string(), "new.test:80");
}

#[tokio::test(start_paused = true)]
async fn with_an_unusable_config_documents_are_dropped() {
    let config = json!({"http_endpoint": "http://h.test", "headers": {"X-Key": "line\nbreak"}});
    assert_eq!(calls(config, &[201], ToolScript::default()).await, []);
}

#[test]
fn errors_show_the_start_of_the_response() {
    assert_eq!(outcome(&call(), &reply(299, "")), DeliveryOutcome::Accepted);
    let error = outcome(&call(), &reply(300, &"x".repeat(10_000))).into_result().unwrap_err();
    assert_eq!(error, format!("request to h:1 returned status code 300 and body {}", "x".repeat(SHOWN_BYTES_MAX)));
}

#[test]
fn the_log_server_can_request_a_pause() {
    let mut reply = reply(429, "");
    reply.headers.insert("retry-after", HeaderValue::from(7));
    assert!(matches!(outcome(&call(), &reply), DeliveryOutcome::Failed { pause, .. } if pause.as_secs() == 7));
}

fn call() -> HttpCall {
    HttpCall::post(RemoteServer::plain("h", 1), "/", "")
}

#[tokio::test(start_paused = true)]
async fn the_certificate_is_verified_only_with_ssl_verify() {
    for (ssl_verify, verify) in [(json!(null), false), (json!(false), false), (json!(true), true)] {
        let config = json!({"http_endpoint": "https://h.test", "ssl_verify": ssl_verify});
        assert_eq!(
            calls(config, &[200], ToolScript::default()).await[0].remote,
            RemoteServer::tls("h.test", 443, verify)
        );
    }
}
