//! The spans that `zipkin` sends.

use serde_json::{Value, json};

use crate::testing::ExchangeFixture;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with};
use crate::testing::trace::{STARTED_MS, run};

/// Returns the spans that the server received for one exchange.
async fn spans(config: Value, fixture: &mut ExchangeFixture) -> Vec<Value> {
    let fake = FakeTools::new(ToolScript::default());
    let plugin = build_with("zipkin", config, &fake, None);
    run(&*plugin, fixture);
    fake.stop().await;
    let spans = |call| match call {
        ToolCall::Http(call) => serde_json::from_slice::<Vec<Value>>(&call.body).unwrap(),
        other => panic!("{other:?}"),
    };
    fake.calls().into_iter().flat_map(spans).collect()
}

#[tokio::test(start_paused = true)]
async fn an_exchange_has_a_span_for_each_try_and_two_others() {
    let config = json!({ "http_endpoint": "http://h.test/api/v2/spans", "http_span_name": "method_path" });
    let mut fixture = ExchangeFixture::get("/a?b=1")
        .with_header("b3", "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-1-1111111111111111");
    let spans = spans(config, &mut fixture).await;
    let column = |member: &str| spans.iter().map(|span| span[member].clone()).collect::<Vec<_>>();
    let expected = ["GET /a (balancer try 1)", "GET /a (balancer try 2)", "GET /a (proxy)", "GET /a"];
    assert_eq!(column("name"), expected);
    assert_eq!(column("duration"), [8_000, 40_000, 99_000, 100_000]);
    // The client and the gateway share the span of the request.
    let request = "00f067aa0ba902b7";
    assert_eq!(column("parentId"), [request, request, request, "1111111111111111"]);
    assert_eq!((&spans[3]["id"], &spans[3]["timestamp"]), (&json!(request), &json!(STARTED_MS * 1000)));
    assert_eq!(
        spans[0]["tags"],
        json!({
            "kong.balancer.try": "1", "error": "true", "kong.balancer.state": "failed", "http.status_code": "502"
        })
    );
    assert_eq!(spans[2]["annotations"][0], json!({ "value": "kas", "timestamp": STARTED_MS * 1000 + 1000 }));
    let sent = fixture.header("b3").unwrap();
    let proxy = spans[2]["id"].as_str().unwrap();
    assert_eq!(sent, format!("4bf92f3577b34da6a3ce929d0e0e4736-{proxy}-1-{request}"));
}

#[tokio::test(start_paused = true)]
async fn the_client_or_the_ratio_decides_whether_a_trace_is_reported() {
    let endpoint = "http://h.test/";
    let header = |sampled: &str| ExchangeFixture::get("/").with_header("x-b3-sampled", sampled);
    for (ratio, mut fixture, count) in
        [(0, ExchangeFixture::get("/"), 0), (1, ExchangeFixture::get("/"), 4), (0, header("1"), 4), (1, header("0"), 0)]
    {
        let config = json!({ "http_endpoint": endpoint, "sample_ratio": ratio });
        assert_eq!(spans(config, &mut fixture).await.len(), count);
        let sampled = if count > 0 { "1" } else { "0" };
        assert_eq!(fixture.header("x-b3-sampled").unwrap(), sampled);
    }
}

#[tokio::test(start_paused = true)]
async fn phases_can_be_tags_and_new_ids_short() {
    let config = json!({
        "http_endpoint": "http://h.test/", "sample_ratio": 1, "traceid_byte_count": 8, "phase_duration_flavor": "tags"
    });
    let spans = spans(config, &mut ExchangeFixture::get("/")).await;
    assert_eq!(spans[2]["tags"]["kong.access.duration_ms"], "1");
    assert!(
        spans.iter().all(|span| span["traceId"].as_str().unwrap().len() == 16 && span.get("annotations").is_none())
    );
}
