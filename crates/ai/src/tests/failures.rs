//! Answers that have failed, are blocked or have invalid tool calls, as clients of another format receive them.

use serde_json::{Value, json};
use tidegate_core::plugin::Step;

use crate::testing::build_with;
use crate::testing::tools::{FakeTools, ToolScript, config_with_defaults, reply};
use crate::tests::streams::{content, encode};
use crate::tests::{access, answer, counted, proxy, request, respond, sent, target};

/// Returns the provider `name` of `answers.json`, with a replacement in its JSON text.
fn provider(name: &str, replace: impl Fn(String) -> String) -> Value {
    let providers: Value = serde_json::from_str(include_str!("answers.json")).unwrap();
    serde_json::from_str(&replace(providers[name].to_string())).unwrap()
}

/// Returns what a client of this format receives, and the counted tokens.
fn received(provider: &Value, format: &str, is_stream: bool) -> (String, (u64, u64)) {
    let plugin = proxy(json!({"model": provider["model"], "llm_format": format}));
    let mut fixture =
        request(&json!({"stream": is_stream, "messages": [{"role": "user", "content": "Hi"}]}).to_string());
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    if !is_stream {
        return (answer(&*plugin, &mut fixture, &provider["whole"].to_string()), counted(&mut fixture));
    }
    let ((content_type, bytes), mut out) = (encode(provider), Vec::new());
    respond(&*plugin, &mut fixture, content_type).filter(&bytes, true, &mut out);
    (String::from_utf8(out).unwrap(), counted(&mut fixture))
}

/// Returns the reasons for the end in an answer of either format, and `error` for each error.
fn ends(answer: &str) -> Vec<String> {
    let documents = answer.lines().filter_map(|it| serde_json::from_str::<Value>(it.trim_start_matches("data: ")).ok());
    let end = |document: Value| {
        let places = ["/choices/0/finish_reason", "/stop_reason", "/delta/stop_reason"];
        let reason = places.iter().find_map(|place| document.pointer(place)?.as_str());
        reason.or(document.get("error").map(|_| "error")).map(str::to_owned)
    };
    documents.filter_map(end).collect()
}

/// Returns a provider with OpenAI's API whose stream has these choices, and whose whole answer has the first.
fn with_choices(choices: &[Value]) -> Value {
    let events = choices.iter().map(|choice| json!(["", {"choices": [choice]}])).chain([json!(["", "[DONE]"])]);
    let whole = json!({"choices": [{"message": choices[0]["delta"], "finish_reason": choices[0]["finish_reason"]}]});
    json!({"model": {"provider": "openai"}, "framing": "events", "stream": events.collect::<Vec<_>>(), "whole": whole})
}

#[test]
fn a_failed_or_unknown_reason_is_an_error_and_a_block_is_named_and_both_are_counted() {
    let (failed, blocked, cut) = (["error"; 2], ["content_filter", "refusal"], ["length", "max_tokens"]);
    for (name, usual, reason, expected) in [
        ("openai", "tool_calls", "error", failed),
        ("openai", "tool_calls", "content_filter", blocked),
        ("anthropic", "tool_use", "server_timeout", failed),
        ("anthropic", "tool_use", "pause_turn", cut),
        ("gemini", "STOP", "MALFORMED_FUNCTION_CALL", failed),
        ("gemini", "STOP", "OTHER", failed),
        ("gemini", "STOP", "MODEL_ARMOR", blocked),
        ("gemini", "STOP", "IMAGE_PROHIBITED_CONTENT", blocked),
        ("bedrock", "tool_use", "malformed_tool_use", failed),
        ("bedrock", "tool_use", "guardrail_intervened", blocked),
        ("cohere", "TOOL_CALL", "ERROR", failed),
        ("cohere-without-tools", "COMPLETE", "TIMEOUT", failed),
        ("cohere-without-tools", "COMPLETE", "ERROR_TOXIC", blocked),
        ("ollama", "stop", "of_tomorrow", failed),
    ] {
        let provider =
            provider(name, |it| it.replace(&format!("eason\":\"{usual}\""), &format!("eason\":\"{reason}\"")));
        for (format, expected) in ["openai", "anthropic"].into_iter().zip(expected).filter(|(it, _)| *it != name) {
            for is_stream in [false, true] {
                let (output, tokens) = received(&provider, format, is_stream);
                assert_eq!((ends(&output), tokens), (vec![expected.to_owned()], (11, 7)), "{name} {reason}: {output}");
            }
        }
    }
}

#[test]
fn a_missing_reason_and_a_refusal_are_no_normal_end() {
    for (choice, expected) in [
        (json!({"delta": {"content": "The sum is 1"}}), &[][..]),
        (json!({"delta": {"content": "The sum is 1"}, "finish_reason": 7}), &["error"]),
        (json!({"delta": {}}), &["error"]),
        (json!({"delta": {"refusal": "No"}, "finish_reason": "stop"}), &["refusal"]),
        (json!({"delta": {"tool_calls": [{"id": "t", "function": {"name": "delete_rows"}}]}}), &["error"]),
    ] {
        for is_stream in [false, true] {
            let (output, _) = received(&with_choices(std::slice::from_ref(&choice)), "anthropic", is_stream);
            assert_eq!(ends(&output), expected, "{output}");
        }
    }
}

#[test]
fn a_piece_that_cannot_be_decoded_fails_the_stream() {
    let mut provider = provider("openai", |text| text);
    provider["stream"][1][1] = r#"{"choices":[{"delta":{"content":"not"#.into();
    let (output, tokens) = received(&provider, "anthropic", true);
    assert_eq!((ends(&output), tokens), (vec!["error".to_owned()], (11, 7)), "{output}");
}

#[test]
fn a_piece_under_two_names_arrives_once() {
    let call = json!([{"index": 0, "id": "t", "function": {"name": "f", "arguments": ""}}]);
    let provider = with_choices(&[
        json!({"text": "Hm", "delta": {"reasoning": "Hm"}}),
        json!({"text": "Okay", "delta": {"content": "Okay"}}),
        json!({"text": ", "}),
        json!({"text": "<call>", "delta": {"tool_calls": call}}),
        json!({"delta": {"tool_calls": [{"index": 0, "function": {"name": "f", "arguments": "{\"a\":1}"}}]}}),
        json!({"text": "<end>", "delta": {"content": ""}, "finish_reason": "eos"}),
    ]);
    let (output, _) = received(&provider, "anthropic", true);
    assert_eq!((content(&output), ends(&output)), (r#"Okay, f{"a":1}"#.to_owned(), vec!["tool_use".to_owned()]));
}

#[test]
fn arguments_that_are_no_json_object_never_become_a_call() {
    for (arguments, reason, expected) in [
        (json!(r#"{"where": "id=7",}"#), "tool_calls", "error"),
        (json!(r#"{"where": "id"#), "length", "error"),
        (json!(""), "length", "error"),
        (json!("[7]"), "tool_calls", "error"),
        (json!([7]), "stop", "error"),
        (json!(r#""{}""#), "tool_calls", "error"),
        (json!("null"), "tool_calls", "tool_use"),
        (json!(""), "tool_calls", "tool_use"),
    ] {
        let call = |id: &str, arguments: &Value| json!({"id": id, "function": {"name": "f", "arguments": arguments}});
        let calls = [call("t", &arguments), call("u", &json!("{}"))];
        for count in if reason == "length" { 1..=1 } else { 1..=2 } {
            let provider = with_choices(&[json!({"delta": {"tool_calls": calls[..count]}, "finish_reason": reason})]);
            for is_stream in [false, true] {
                let (output, _) = received(&provider, "anthropic", is_stream);
                assert_eq!(ends(&output), [expected], "{output}");
                let has_call = output.contains(if is_stream { "content_block_stop" } else { r#""input":{}"# });
                assert_eq!(has_call, expected == "tool_use", "{output}");
            }
        }
    }
}

#[test]
fn a_client_of_openai_gets_incomplete_arguments_only_with_the_reason_length() {
    for name in ["anthropic", "bedrock"] {
        for (reason, expected) in [("tool_use", "error"), ("max_tokens", "length")] {
            let cut = |text: String| text.replace(r#"Paris\"}"#, "Par");
            let provider = provider(name, |it| cut(it).replace("eason\":\"tool_use", &format!("eason\":\"{reason}")));
            let (output, _) = received(&provider, "openai", true);
            assert_eq!(ends(&output), [expected], "{output}");
        }
    }
}

#[test]
fn arguments_in_the_history_are_kept_or_refused() {
    for format in ["openai", "anthropic"] {
        let plugin = proxy(json!({"llm_format": format, "model": {"provider": "gemini"}}));
        for (arguments, is_valid) in
            [(json!({"id": 7}), true), (json!("{\"id\""), false), (json!("7"), false), (json!([7]), false)]
        {
            let message = match format {
                "openai" => {
                    json!({"role": "assistant", "tool_calls": [{"id": "t", "function": {"name": "f", "arguments": arguments}}]})
                }
                _ => {
                    json!({"role": "assistant", "content": [{"type": "tool_use", "id": "t", "name": "f", "input": arguments}]})
                }
            };
            let mut fixture = request(&json!({"messages": [message]}).to_string());
            let result = access(&*plugin, &mut fixture);
            if is_valid {
                assert_eq!(sent(&fixture).1["contents"][0]["parts"][0]["functionCall"]["args"], arguments);
            } else {
                assert!(result.starts_with("400") && result.ends_with("'t' are no JSON object"), "{result}");
            }
        }
    }
}

#[tokio::test]
async fn a_transformer_does_not_forward_an_incomplete_answer() {
    for (reason, expected) in [("stop", Some("new")), ("length", None), ("error", None)] {
        let body = json!({"choices": [{"message": {"content": "new"}, "finish_reason": reason}]}).to_string();
        let tools = FakeTools::new(ToolScript { http: [Ok(reply(200, &body))].into(), ..ToolScript::default() });
        let config =
            config_with_defaults("ai-request-transformer", json!({"prompt": "Rewrite", "llm": target(json!({}))}));
        let plugin = build_with("ai-request-transformer", config.into(), &tools.tools()).unwrap();
        let mut fixture = request("old");
        let Step::Wait(wait) = plugin.access(&mut fixture.exchange()) else { panic!("no call") };
        let resume = wait.await;
        assert_eq!(matches!(resume(&mut fixture.exchange()), Step::Continue), expected.is_some(), "{reason}");
        assert_eq!(fixture.request_edits.body.as_deref(), expected.map(str::as_bytes));
    }
}
