//! The spans and log records that `opentelemetry` sends.

use std::time::SystemTime;

use serde_json::json;
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::log_feed::LogLine;
use uuid::Uuid;

use super::*;
use crate::monitoring::opentelemetry::otlp::{LogRecord, Span};
use crate::testing::ExchangeFixture;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, config_with_defaults};
use crate::testing::trace::{STARTED_MS, run};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Builds an instance that reports all spans, or none.
fn build_plugin(config: Value, spans: Option<SpanSelection>, fake: &Arc<FakeTools>) -> (Box<dyn Plugin>, Tools) {
    let tools = Tools { tracing: TraceSettings { spans, sampling_rate: 1.0 }, ..fake.tools() };
    let config = config_with_defaults("opentelemetry", config);
    let context =
        BuildContext { id: Uuid::nil(), config: &config, scope: Scope::default(), tools: &tools, previous_state: None };
    (build(context).unwrap(), tools)
}

/// Returns the encoded items of all requests that the collector received.
async fn exported(fake: &FakeTools) -> Vec<Bytes> {
    fake.stop().await;
    let items = |call| match call {
        ToolCall::Http(call) => otlp::items_of(&call.body),
        other => panic!("{other:?}"),
    };
    fake.calls().into_iter().flat_map(items).collect()
}

fn traces(extra: Value) -> Value {
    let mut config = json!({ "traces_endpoint": "http://h.test/v1/traces?a=b", "queue": { "max_batch_size": 200 } });
    config.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    config
}

#[tokio::test(start_paused = true)]
async fn each_step_has_a_span() {
    let fake = FakeTools::new(ToolScript::default());
    let (plugin, _) = build_plugin(traces(json!({})), Some(SpanSelection::ALL), &fake);
    let mut fixture = ExchangeFixture::get("/a?b=1").with_header("traceparent", TRACEPARENT);
    run(&*plugin, &mut fixture);
    let spans: Vec<Span> = exported(&fake).await.into_iter().map(|span| Span::decode(span).unwrap()).collect();
    let names: Vec<_> = spans.iter().map(|span| span.name.as_str()).collect();
    let expected = [
        "kong",
        "kong.router",
        "kong.access.plugin.key-auth",
        "kong.dns",
        "kong.balancer",
        "kong.dns",
        "kong.balancer",
        "kong.connect",
    ];
    assert_eq!(names, expected);
    let milliseconds = |time: u64| time / 1_000_000 - STARTED_MS;
    let times = |at: usize| (milliseconds(spans[at].start_time_unix_nano), milliseconds(spans[at].end_time_unix_nano));
    assert_eq!([0, 1, 4, 6, 7].map(times), [(0, 100), (0, 1), (2, 10), (10, 100), (11, 15)]);
    let parent = |at: usize| spans.iter().position(|span| span.span_id == spans[at].parent_span_id);
    assert_eq!(
        (0..8).map(parent).collect::<Vec<_>>(),
        [None, Some(0), Some(0), Some(0), Some(0), Some(0), Some(0), Some(6)]
    );
    assert_eq!(&spans[0].parent_span_id[..], 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    let failed = &spans[4];
    assert_eq!((failed.status.as_ref().unwrap().code, failed.events[0].name.as_str()), (2, "retry"));
    // The upstream continues the trace below the last try.
    let last_try = SpanId(u64::from_be_bytes(spans[6].span_id[..].try_into().unwrap()));
    let sent = fixture.header("traceparent").unwrap();
    assert_eq!(sent, format!("00-4bf92f3577b34da6a3ce929d0e0e4736-{last_try}-01"));
    assert_eq!(fixture.log_members["trace_id"], json!({ "w3c": "4bf92f3577b34da6a3ce929d0e0e4736" }));
}

#[tokio::test(start_paused = true)]
async fn traces_that_are_not_sampled_are_forwarded_but_not_reported() {
    let check = async |config: Value, spans: Option<SpanSelection>, traceparent: &str| {
        let fake = FakeTools::new(ToolScript::default());
        let (plugin, _) = build_plugin(traces(config), spans, &fake);
        let mut fixture = ExchangeFixture::get("/").with_header("traceparent", traceparent);
        run(&*plugin, &mut fixture);
        let sent = fixture.header("traceparent").unwrap();
        assert!(sent.starts_with("00-4bf92f3577b34da6a3ce929d0e0e4736-") && sent.ends_with("-00"), "{sent}");
        assert_eq!(exported(&fake).await, Vec::<Bytes>::new());
    };
    check(json!({ "sampling_rate": 0 }), Some(SpanSelection::ALL), TRACEPARENT).await;
    check(json!({}), Some(SpanSelection::ALL), &TRACEPARENT.replace("-01", "-00")).await;
    check(json!({}), None, TRACEPARENT).await;
}

#[tokio::test(start_paused = true)]
async fn lines_of_the_error_log_are_sent() {
    let fake = FakeTools::new(ToolScript::default());
    let (_plugin, tools) = build_plugin(json!({ "logs_endpoint": "http://h.test/v1/logs" }), None, &fake);
    let id = "4bf92f3577b34da6a3ce929d0e0e4736";
    tools.log_feed.publish(|| LogLine {
        time: SystemTime::UNIX_EPOCH,
        level: "warn",
        message: "hello".to_owned(),
        fields: vec![("request_id", "1f".to_owned()), ("trace_id", id.to_owned())],
    });
    let records = exported(&fake).await;
    let record = LogRecord::decode(records[0].clone()).unwrap();
    assert_eq!((record.severity_number, record.severity_text.as_str(), records.len()), (13, "WARN", 1));
    assert_eq!(record.attributes, [otlp::text("request.id", "1f")]);
    assert_eq!(&record.trace_id[..], TraceId::parse(id).unwrap().0.to_be_bytes());
}
