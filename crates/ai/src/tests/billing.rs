//! Budgets count what a provider bills: also outside the top-level counts, without a report, and under any name.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tidegate_core::plugin::Plugin;
use tidegate_core::plugin::diversion::{Diversion, TryOutcome};
use tidegate_core::plugin::exchange::model_calls::ModelCalls;

use crate::testing::{ExchangeFixture, build_validated};
use crate::tests::{CHAT, access, access_at, answer, counted, end_try, proxy, request, respond, target};

const PIECE: &str = "data: {\"choices\":[{\"delta\":{\"content\":\"two word\"}}]}\n\n";
const FINISH: &str = "data: {\"choices\":[{\"delta\":{},\"finish_reason\":\"stop\"}]}\n\n";

/// Returns a limiter with one policy. `model`: the one that the policy lists.
fn limiter(limit: u64, model: Option<&str>) -> Box<dyn Plugin> {
    let conditions = model.map(|model| json!([{"type": "model", "values": [model], "partition_by": true}]));
    let policy = json!({"match": conditions, "limits": [{"limit": limit, "window_size": 3_600}]});
    build_validated("ai-rate-limiting-advanced", json!({"policies": [policy], "window_type": "fixed"})).unwrap()
}

/// Returns an exchange whose request `plugin` has admitted under a large budget.
fn admitted(plugin: &dyn Plugin, body: &Value) -> ExchangeFixture {
    let mut fixture = request(&body.to_string());
    assert_eq!([&*limiter(1_000_000, None), plugin].map(|it| access(it, &mut fixture)), ["continue"; 2]);
    fixture
}

/// Returns the counted output of a streamed chat with these further members, of which `events` arrive.
fn output(plugin: &dyn Plugin, mut members: Value, events: &[&str]) -> u64 {
    (members["messages"], members["stream"]) = (json!([{"role": "user", "content": "Hi"}]), true.into());
    let mut fixture = admitted(plugin, &members);
    if !events.is_empty() {
        respond(plugin, &mut fixture, "text/event-stream").filter(events.concat().as_bytes(), false, &mut Vec::new());
    }
    counted(&mut fixture).1
}

fn complete(plugin: &dyn Plugin, model: &str, tokens: u64) {
    let usage = json!({"choices": [], "usage": {"prompt_tokens": 10, "completion_tokens": tokens}});
    let end = format!("data: {usage}\n\ndata: [DONE]\n\n");
    assert_eq!(output(plugin, json!({"model": model}), &[PIECE, FINISH, &end]), tokens);
}

#[test]
fn all_iterations_count_at_the_price_of_their_model() {
    let priced = |name: &str, cost: u64| {
        let options = json!({"anthropic_version": "2023-06-01", "input_cost": cost, "output_cost": cost});
        target(json!({"model": {"provider": "anthropic", "name": name, "model_alias": name, "options": options}}))
    };
    let run = |kind: &str, model: Option<&str>, [input, output]: [u64; 2]| json!({"type": kind, "model": model, "input_tokens": input, "output_tokens": output});
    let own = run("message", None, [220, 8]);
    for (iterations, tokens, cost) in [
        (json!([run("compaction", None, [55_196, 125]), own]), (55_416, 133), 55_549),
        (json!([run("compaction", None, [100, 1])]), (320, 9), 329),
        (json!([run("message", None, [200, 6]), run("message", None, [20, 2])]), (220, 8), 228),
        (json!([own, run("advisor_message", Some("large-20260101"), [90, 10])]), (310, 18), 728),
        (json!([own, run("advisor_message", Some("unlisted"), [90, 10])]), (310, 18), 328),
        (
            json!([run("message", Some("small"), [99, 1]), run("fallback_message", Some("large"), [220, 8])]),
            (319, 9),
            1_240,
        ),
    ] {
        let usage = json!({"input_tokens": 220, "output_tokens": 8, "iterations": iterations});
        for (format, is_stream) in [("anthropic", false), ("anthropic", true), ("openai", false), ("openai", true)] {
            let config = json!({"llm_format": format, "targets": [priced("small", 1), priced("large", 5)]});
            let plugin = build_validated("ai-proxy-advanced", config).unwrap();
            let body = json!({"model": "small", "stream": is_stream, "messages": [{"role": "user", "content": "Hi"}]});
            let mut fixture = admitted(&*plugin, &body);
            if is_stream {
                let event = json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage});
                let mut filter = respond(&*plugin, &mut fixture, "text/event-stream");
                filter.filter(format!("data: {event}\n\n").as_bytes(), true, &mut Vec::new());
            } else {
                answer(&*plugin, &mut fixture, &json!({"stop_reason": "end_turn", "usage": usage}).to_string());
            }
            let ModelCalls(calls) = fixture.exchange().extensions.remove().unwrap();
            let call = calls[0].finish(None).unwrap();
            let found = ((call.tokens.prompt, call.tokens.completion), (call.cost * 1e6).round() as u64);
            assert_eq!(found, (tokens, cost), "{iterations} {format} {is_stream}");
        }
    }
}

#[test]
fn leaving_before_the_usage_is_cheap_only_if_the_model_shows_all_its_output() {
    let plugin = proxy(json!({"model": {"name": null}}));
    for events in [&[][..], &[PIECE], &[PIECE, FINISH]] {
        assert_eq!(output(&*plugin, json!({"model": "plain"}), events), 4_096);
        assert_eq!(output(&*plugin, json!({"model": "plain", "max_tokens": 900, "n": 2}), events), 1_800);
    }
    complete(&*plugin, "reasoner", 5_000);
    for model in ["plain", "reasoner", "gpt-5"] {
        (0..8).for_each(|_| complete(&*plugin, model, 3));
        let tokens = output(&*plugin, json!({"model": model}), &[PIECE]);
        assert_eq!(tokens < 1_000, model == "plain", "{model}: {tokens}");
    }
    (0..8).for_each(|_| complete(&*plugin, "plain", 3));
    for (name, value, is_shown) in [
        ("reasoning_effort", json!("none"), true),
        ("reasoning_effort", json!("high"), false),
        ("tools", json!([{"type": "function"}]), true),
        ("tools", json!([{"type": "web_search"}]), false),
    ] {
        let tokens = output(&*plugin, json!({"model": "plain", name: value}), &[PIECE]);
        assert_eq!(tokens < 1_000, is_shown, "{value}: {tokens}");
    }
    let summary = "data: {\"choices\":[{\"delta\":{\"reasoning\":\"Hm\"}}]}\n\n";
    assert_eq!(output(&*plugin, json!({"model": "plain"}), &[summary, PIECE]), 4_096);
    let whole = json!({"model": "plain", "messages": [{}]});
    assert_eq!(counted(&mut admitted(&*plugin, &whole)).1, 4_096);
    let mut failed = admitted(&*plugin, &whole);
    end_try(&mut failed, TryOutcome::Failure { is_timeout: false, was_sent: true });
    assert!(counted(&mut failed).1 < 1_000, "a failure of the provider is not the client's doing");
}

#[tokio::test(start_paused = true)]
async fn the_time_without_pieces_counts_as_reasoning() {
    let (plugin, mut fixture) = (proxy(json!({})), request(r#"{"stream":true,"messages":[{}]}"#));
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    let mut filter = respond(&*plugin, &mut fixture, "text/event-stream");
    for (wait_ms, events) in [(50_000, PIECE), (900, PIECE), (0, FINISH), (2_000, "")] {
        tokio::time::advance(Duration::from_millis(wait_ms)).await;
        filter.filter(events.as_bytes(), false, &mut Vec::new());
    }
    assert_eq!(counted(&mut fixture).1, 5_204);
}

#[test]
fn a_client_cannot_make_the_usage_unreadable() {
    let plugin = proxy(json!({"route_type": "llm/v1/responses"}));
    let usage = r#""usage":{"input_tokens":50,"output_tokens":9000}"#;
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let mut fixture = admitted(&*plugin, &json!({"input": "Hi", "stream": true}));
    let event = format!("data: {{\"type\":\"response.completed\",\"response\":{{\"tools\":{deep},{usage}}}}}\n\n");
    respond(&*plugin, &mut fixture, "text/event-stream").filter(event.as_bytes(), true, &mut Vec::new());
    assert_eq!(counted(&mut fixture), (50, 9_000));

    let long = format!(r#"{{"output":[{}0],{usage},"metadata":{{"usage":"none"}}}}"#, "0,".repeat(600_000));
    for (body, expected) in [(&*long, 9_000), ("not JSON", 4_096)] {
        let mut fixture = admitted(&*plugin, &json!({"input": "Hi"}));
        answer(&*plugin, &mut fixture, body);
        assert_eq!(counted(&mut fixture).1, expected);
    }

    let plugin = proxy(json!({"route_type": "preserve", "model": {"provider": "gemini"}}));
    let mut fixture = ExchangeFixture::get("/?alt=sse&%24fields=candidates&$alt=proto")
        .with_body("application/json", r#"{"contents":[]}"#)
        .with_header("x-goog-fieldmask", "candidates");
    assert_eq!([&limiter(1_000, None), &plugin].map(|it| access(&**it, &mut fixture)), ["continue"; 2]);
    let Diversion { query, headers, .. } = fixture.exchange().extensions.remove().unwrap();
    assert_eq!(query, "alt=sse");
    assert!(headers.iter().any(|(name, value)| name == "x-goog-fieldmask" && value.is_none()));
}

#[test]
fn a_budget_refuses_work_that_is_billed_after_the_response() {
    let plugin = proxy(json!({"route_type": "preserve", "model": {"name": null}}));
    for (path, body, expected) in [
        ("/v1/responses", r#"{"model":"m","input":"Hi","background":true}"#, "400"),
        ("/v1/responses", r#"{"model":"m","input":"Hi","background":false}"#, "continue"),
        ("/v1/responses", r#"{"model":"x","model":"m","input":"Hi"}"#, "400"),
        ("/v1/chat/completions", r#"{"model":"m","messages":[],"deferred":true}"#, "400"),
        ("/v1/batches", r#"{"input_file_id":"f"}"#, "400"),
        ("/v1/messages/%62atches/", r#"{"requests":[],"messages":[]}"#, "400"),
        ("/v1beta/models/m:batchGenerateContent", r#"{"batch":{}}"#, "400"),
        ("/v1/videos", r#"{"model":"m","prompt":"Hi"}"#, "400"),
        ("/v1/of-tomorrow", r#"{"job":"j"}"#, "400"),
        ("/v1/realtime", "", "400"),
        ("/v1/images/generations", r#"{"model":"m","prompt":"Hi","background":"opaque"}"#, "continue"),
        ("/api/chat", CHAT, "continue"),
        ("/v1/files", "--form", "continue"),
    ] {
        for (limiter, expected) in
            [(Some(limiter(1_000, None)), expected), (Some(limiter(1_000, Some("m"))), expected), (None, "continue")]
        {
            let mut fixture = request(body);
            if body.is_empty() {
                fixture = fixture.with_header("upgrade", "websocket");
                fixture.request.method = Method::GET;
            }
            limiter.iter().for_each(|limiter| assert_eq!(access(&**limiter, &mut fixture), "continue"));
            let result = access_at(path, &*plugin, &mut fixture);
            assert!(result.starts_with(expected), "{path} {body}: {result}");
        }
    }
}

#[test]
fn a_policy_for_a_model_applies_however_a_request_reaches_the_model() {
    let (limiter, chat) = (limiter(0, Some("large")), "llm/v1/chat");
    for (route_type, path, members, expected) in [
        (chat, "/", json!({"model": "models/large"}), "429"),
        (chat, "/", json!({"model": "LARGE-2026-01-01"}), "429"),
        (chat, "/", json!({"model": "large-mini"}), "continue"),
        (chat, "/", json!({"model": "small", "tools": [{"type": "advisor_20260301", "model": "large"}]}), "429"),
        (chat, "/", json!({"model": "small", "fallbacks": [{"model": "large"}]}), "429"),
        ("preserve", "/v1beta/models/large%3AgenerateContent/", json!({"model": "small"}), "429"),
        ("preserve", "/v1/projects/p/publishers/a/models/large@001:rawPredict", json!({}), "429"),
        ("preserve", "/model/eu.large/invoke", json!({}), "429"),
        ("preserve", "/openai/deployments/large/chat/completions", json!({"model": "small"}), "429"),
    ] {
        let (plugin, mut body) = (proxy(json!({"route_type": route_type, "model": {"name": null}})), members);
        body["messages"] = json!([{}]);
        let mut fixture = request(&body.to_string());
        assert_eq!(access(&*limiter, &mut fixture), "continue");
        let result = access_at(path, &*plugin, &mut fixture);
        assert!(result.starts_with(expected), "{path} {body}: {result}");
    }
}
