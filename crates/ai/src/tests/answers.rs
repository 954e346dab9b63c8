//! What clients of another format receive of reasoning, images, parallel calls and errors.

use http::StatusCode;
use http::header::CONTENT_ENCODING;
use serde_json::{Value, json};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::diversion::TryOutcome;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::model_calls::ModelCalls;

use crate::tests::{CHAT, access, answer, end_try, model, proxy, request, respond, respond_with};

/// Returns the whole answer that a client of this format gets.
fn whole(format: &str, provider: &str, document: Value) -> Value {
    let plugin = proxy(json!({"llm_format": format, "model": model(provider, "m")}));
    let mut fixture = request(r#"{"messages":[{"role":"user","content":"Hi"}],"thinking":{"type":"adaptive"}}"#);
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    serde_json::from_str(&answer(&*plugin, &mut fixture, &document.to_string())).unwrap()
}

/// Returns what a client of this format gets for each event, and then for the loss of the connection.
fn streamed(format: &str, provider: &str, events: &[Value]) -> Vec<String> {
    let plugin = proxy(json!({"llm_format": format, "model": model(provider, "m")}));
    let mut fixture = request(r#"{"messages":[{"role":"user","content":"Hi"}],"stream":true}"#);
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    let (mut filter, mut outputs) =
        (respond(&*plugin, &mut fixture, "text/event-stream"), vec![Vec::new(); events.len() + 1]);
    for (event, out) in events.iter().zip(&mut outputs) {
        let data = event.as_str().map_or_else(|| event.to_string(), str::to_owned);
        filter.filter(format!("data: {data}\n\n").as_bytes(), false, out);
    }
    assert!(filter.report_break(&mut outputs[events.len()]));
    outputs.into_iter().map(|out| String::from_utf8(out).unwrap()).collect()
}

fn delta(delta: Value) -> Value {
    json!({"choices": [{"delta": delta}]})
}

#[test]
fn signed_reasoning_reaches_both_clients() {
    let content = json!([
        {"reasoningContent": {"reasoningText": {"text": "Hm", "signature": "sig"}}},
        {"reasoningContent": {"redactedContent": "AA=="}},
        {"toolUse": {"toolUseId": "s", "name": "nova_grounding", "input": {"a": 1}, "type": "server_tool_use"}},
        {"text": "Ho"},
    ]);
    let document = json!({
        "output": {"message": {"content": content}}, "stopReason": "stop_sequence",
        "additionalModelResponseFields": {"stop_sequence": "END"},
    });
    let message = whole("anthropic", "bedrock", document.clone());
    let expected = json!([
        {"type": "thinking", "thinking": "Hm", "signature": "sig"},
        {"type": "redacted_thinking", "data": "AA=="},
        {"type": "text", "text": "Ho"},
    ]);
    assert_eq!(
        [&message["content"], &message["stop_reason"], &message["stop_sequence"]],
        [&expected, &json!("stop_sequence"), &json!("END")]
    );
    let message = &whole("openai", "bedrock", document)["choices"][0]["message"];
    assert_eq!(
        [
            &message["reasoning_content"],
            &message["thinking_blocks"][0]["signature"],
            &message["thinking_blocks"][1]["data"]
        ],
        ["Hm", "sig", "AA=="]
    );
}

#[test]
fn a_stream_shows_reasoning_and_is_never_silent() {
    let piece = |delta: Value| json!({"type": "content_block_delta", "delta": delta});
    let events = [
        json!({"type": "ping"}),
        piece(json!({"type": "thinking_delta", "thinking": "Hm"})),
        piece(json!({"type": "signature_delta", "signature": "sig"})),
    ];
    let outputs = streamed("openai", "anthropic", &events);
    assert_eq!(outputs[0], ": ping\n\n");
    assert!(outputs[2].contains(r#""thinking":"Hm","signature":"sig""#), "{outputs:?}");
    assert!(outputs[3].contains("broke off"), "{outputs:?}");
    let events = [delta(json!({"reasoning_content": "Hm"})), delta(json!({})), delta(json!({"content": "Ho"}))];
    let outputs = streamed("anthropic", "openai", &events);
    assert!(outputs[0].contains(r#""thinking":"Hm""#) && outputs[1].starts_with("event: ping\n"), "{outputs:?}");
    assert!(outputs[2].contains("signature_delta") && outputs[3].starts_with("event: error\n"), "{outputs:?}");
}

#[test]
fn interleaved_arguments_arrive_before_the_end_of_their_block() {
    let begin = |index: u8| {
        delta(json!({"tool_calls": [{"index": index, "id": format!("t{index}"), "function": {"name": "f"}}]}))
    };
    let add = |index: u8, text: &str| delta(json!({"tool_calls": [{"index": index, "function": {"arguments": text}}]}));
    let end = json!({"choices": [{"finish_reason": "tool_calls"}]});
    let events =
        [begin(0), begin(1), add(1, r#"{"b":"#), add(0, r#"{"a":"#), add(1, "2}"), add(0, "1}"), end, "[DONE]".into()];
    let output = streamed("anthropic", "openai", &events).concat();
    let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    let step = |event: Value| {
        let text =
            event["delta"]["partial_json"].as_str().or(event["type"].as_str()?.strip_prefix("content_block_"))?;
        Some(format!("{} {text}", event["index"]))
    };
    let expected = ["0 start", r#"0 {"a":"#, "0 1}", "0 stop", "1 start", r#"1 {"b":2}"#, "1 stop"];
    assert_eq!(events.filter_map(step).collect::<Vec<_>>(), expected);
}

#[test]
fn an_image_or_a_signature_of_gemini_is_shown_or_is_an_error() {
    let of = |part: Value| json!({"candidates": [{"content": {"parts": [part]}, "finishReason": "STOP"}]});
    let image = of(json!({"inlineData": {"mimeType": "image/png", "data": "AA=="}}));
    let message = &whole("openai", "gemini", image.clone())["choices"][0]["message"];
    assert_eq!(message["images"][0]["image_url"]["url"], "data:image/png;base64,AA==");
    assert!(whole("anthropic", "gemini", image)["error"]["message"].as_str().unwrap().contains("'image/png'"));
    let call = of(json!({"functionCall": {"name": "f"}, "thoughtSignature": "c2ln"}));
    assert_eq!(whole("anthropic", "gemini", call)["content"][0]["data"], "tidegate:gemini:c2ln");
}

#[test]
fn the_date_of_ollama_becomes_unix_seconds() {
    let document = json!({"created_at": "2026-01-02T03:04:05.6Z", "message": {"content": "Ho"}, "done": true});
    assert_eq!(whole("openai", "ollama", document)["created"], 1_767_323_045);
}

#[test]
fn an_error_keeps_its_text_or_names_the_coding_that_hides_it() {
    let plugin = proxy(json!({"llm_format": "anthropic"}));
    let (mut fixture, mut out) = (request(CHAT), Vec::new());
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    let mut filter = respond_with(StatusCode::UNPROCESSABLE_ENTITY, &*plugin, &mut fixture, "application/json");
    filter.filter(br#"{"object":"error","message":{"detail":[{"msg":"Extra inputs"}]}}"#, true, &mut out);
    assert!(String::from_utf8(out).unwrap().contains("Extra inputs"));
    for (format, status, expected) in [("anthropic", 200, 502), ("anthropic", 429, 429), ("openai", 429, 429)] {
        let (plugin, mut fixture) = (proxy(json!({"llm_format": format})), request(CHAT));
        let (mut head, mut out) = (ResponseHead::default(), Vec::new());
        head.status = StatusCode::from_u16(status).unwrap();
        head.headers.insert(CONTENT_ENCODING, "br".try_into().unwrap());
        assert_eq!(access(&*plugin, &mut fixture), "continue");
        end_try(&mut fixture, TryOutcome::Response(head.status));
        fixture.details.response_source = Some(ResponseSource::Service);
        plugin.header_filter(&mut fixture.exchange(), &mut head);
        plugin.body_filter(&mut fixture.exchange(), &head).unwrap().filter(b"\x0b", true, &mut out);
        assert_eq!((head.status.as_u16(), head.headers.get(CONTENT_ENCODING)), (expected, None));
        assert!(String::from_utf8(out).unwrap().contains("the coding 'br'"));
    }
}

#[test]
fn a_stream_that_has_only_an_error_counts_nothing() {
    for format in ["openai", "anthropic"] {
        let plugin = proxy(json!({"llm_format": format, "model": model("anthropic", "m")}));
        let mut fixture = request(r#"{"messages":[{"role":"user","content":"Hi"}],"stream":true}"#);
        assert_eq!(access(&*plugin, &mut fixture), "continue");
        let event =
            b"data: {\"type\":\"error\",\"error\":{\"type\":\"overloaded_error\",\"message\":\"Overloaded\"}}\n\n";
        respond(&*plugin, &mut fixture, "text/event-stream").filter(event, true, &mut Vec::new());
        let ModelCalls(calls) = fixture.exchange().extensions.remove().unwrap();
        assert!(calls[0].finish(None).is_none());
    }
}
