//! The streams of all providers, wherever reads divide them and wherever they break off.
//!
//! The streams in `answers.json` were written for these tests. Those in `recorded/` are the unchanged responses of
//! llama.cpp's server, build 9222, with the model SmolLM2-135M-Instruct.

use serde_json::{Map, Value, json};
use tidegate_core::plugin::Plugin;

use crate::testing::{ExchangeFixture, build_validated};
use crate::tests::answer_laws::aws_frame;
use crate::tests::{CHAT, access, counted, proxy, request, respond};

/// A stream of one provider for the clients of one format.
struct StreamCase {
    name: String,
    plugin: Box<dyn Plugin>,
    question: String,
    content_type: &'static str,
    bytes: Vec<u8>,
}

fn cases() -> Vec<StreamCase> {
    let providers: Map<String, Value> = serde_json::from_str(include_str!("answers.json")).unwrap();
    let case = |name: &str, provider: &Value, format: &str| {
        let mut question = json!({"stream": true, "max_tokens": 50, "messages": [{"role": "user", "content": "Hi"}]});
        if name == "cohere" {
            question["tools"] = json!([{"type": "function", "function": {"name": "weather"}}]);
            if format == "anthropic" {
                question["tools"] = json!([{"name": "weather", "input_schema": {"type": "object"}}]);
            }
        }
        let (content_type, bytes) = encode(provider);
        let plugin = proxy(json!({"model": provider["model"], "llm_format": format}));
        StreamCase { name: format!("{name} to {format}"), plugin, question: question.to_string(), content_type, bytes }
    };
    providers.iter().flat_map(|(name, provider)| ["openai", "anthropic"].map(|it| case(name, provider, it))).collect()
}

/// Returns the `Content-Type` and the body of a provider's stream.
pub(super) fn encode(provider: &Value) -> (&'static str, Vec<u8>) {
    let (content_type, frame): (_, fn(&str, &str) -> Vec<u8>) = match provider["framing"].as_str().unwrap() {
        "aws" => ("application/vnd.amazon.eventstream", aws_frame),
        "lines" => ("application/x-ndjson", |_, data| format!("{data}\n").into()),
        _ => ("text/event-stream", |_, data| format!(": comment\r\ndata: {data}\r\n\r\n").into()),
    };
    let bytes = provider["stream"].as_array().unwrap().iter().flat_map(|event| {
        frame(event[0].as_str().unwrap(), &event[1].as_str().map_or_else(|| event[1].to_string(), str::to_owned))
    });
    (content_type, bytes.collect())
}

impl StreamCase {
    /// Returns a stream of `recorded/` for a proxy with these changes of its config.
    fn recorded(name: &str, stream: &str, changes: Value, mut question: Value) -> Self {
        (question["stream"], question["stream_options"]) = (true.into(), json!({"include_usage": true}));
        let (name, question) = (format!("{name} with {changes}"), question.to_string());
        Self { name, plugin: proxy(changes), question, content_type: "text/event-stream", bytes: stream.into() }
    }

    /// Returns what the client receives if the stream arrives in these pieces, and the counted tokens.
    fn output<'a>(
        &self,
        fixture: &mut ExchangeFixture,
        pieces: impl IntoIterator<Item = &'a [u8]>,
    ) -> (String, (u64, u64)) {
        fixture.request_edits.clear();
        fixture.response_headers.clear();
        assert_eq!(access(&*self.plugin, fixture), "continue", "{}", self.name);
        let (mut filter, mut out) = (respond(&*self.plugin, fixture, self.content_type), Vec::new());
        pieces.into_iter().for_each(|piece| filter.filter(piece, false, &mut out));
        filter.filter(&[], true, &mut out);
        assert_eq!(filter.failure(), None, "{}", self.name);
        (String::from_utf8(out).unwrap(), counted(fixture))
    }

    /// Returns the result of `output`, which must be the same wherever the stream is split.
    fn output_of_any_split(&self) -> (String, (u64, u64)) {
        let fixture = &mut request(&self.question);
        let whole = self.output(fixture, [&*self.bytes]);
        assert_eq!(self.output(fixture, self.bytes.chunks(1)), whole, "{}", self.name);
        for at in 0..self.bytes.len() {
            let pieces: [&[u8]; 2] = self.bytes.split_at(at).into();
            assert_eq!(self.output(fixture, pieces), whole, "{} at {at}", self.name);
        }
        whole
    }
}

#[test]
fn the_ids_and_names_of_calls_count_as_kept_memory() {
    let plugin = proxy(json!({"llm_format": "anthropic"}));
    let fixture = &mut request(r#"{"stream":true,"max_tokens":9,"messages":[{"role":"user","content":"Hi"}]}"#);
    assert_eq!(access(&*plugin, fixture), "continue");
    let mut filter = respond(&*plugin, fixture, "text/event-stream");
    let long = "a".repeat(1_000);
    for index in 0..20 {
        let call = json!({"index": index, "id": long, "function": {"name": long, "arguments": "{}"}});
        let chunk = json!({"choices": [{"index": 0, "delta": {"tool_calls": [call]}}]});
        filter.filter(format!("data: {chunk}\n\n").as_bytes(), false, &mut Vec::new());
    }
    assert!(filter.buffered_bytes() >= 40_000, "{}", filter.buffered_bytes());
}

/// Joins the text, the names of tools and their arguments in a stream of either format.
pub(super) fn content(stream: &str) -> String {
    let places = [
        "/choices/0/delta/content",
        "/choices/0/delta/tool_calls/0/function/name",
        "/choices/0/delta/tool_calls/0/function/arguments",
        "/content_block/name",
        "/delta/text",
        "/delta/partial_json",
    ];
    let events = stream.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    events.flat_map(|event| places.map(|place| Some(event.pointer(place)?.as_str()?.to_owned()))).flatten().collect()
}

#[test]
fn a_stream_that_is_split_at_any_byte_has_the_same_output() {
    for case in cases() {
        let (output, tokens) = case.output_of_any_split();
        assert!(content(&output).starts_with("Héllo 🌍") && !output.contains("error"), "{}: {output}", case.name);
        assert_eq!(tokens, (11, 7), "{}", case.name);
    }
}

#[test]
fn recorded_chats_have_the_same_content_and_tokens_in_both_formats_wherever_they_are_split() {
    let (text, call) = ("Grüße 👋", r#"weather{"city": "Paris"}"#);
    for (name, provider, stream, expected, tokens) in [
        ("text", "openai", include_str!("recorded/chat.sse"), text, (39, 8)),
        ("call", "openai", include_str!("recorded/chat-tool.sse"), call, (65, 29)),
        ("text", "anthropic", include_str!("recorded/messages.sse"), text, (39, 8)),
        ("call", "anthropic", include_str!("recorded/messages-tool.sse"), call, (65, 29)),
    ] {
        for format in ["openai", "anthropic"] {
            let model = json!({"provider": provider, "options": {"anthropic_version": "2023-06-01"}});
            let changes = json!({"model": model, "llm_format": format});
            let case = StreamCase::recorded(name, stream, changes, serde_json::from_str(CHAT).unwrap());
            let (output, counted) = case.output_of_any_split();
            assert_eq!((content(&output).as_str(), counted), (expected, tokens), "{}", case.name);
            assert_eq!(output == stream, format == provider, "{}", case.name);
        }
    }
}

#[test]
fn recorded_responses_and_completions_pass_unchanged_and_are_counted_wherever_they_are_split() {
    for (route_type, question, stream, tokens) in [
        ("llm/v1/responses", json!({"input": "Hi"}), include_str!("recorded/responses.sse"), (31, 3)),
        ("llm/v1/completions", json!({"prompt": "Hi"}), include_str!("recorded/completions.sse"), (4, 3)),
    ] {
        let case = StreamCase::recorded("text", stream, json!({"route_type": route_type}), question);
        assert_eq!(case.output_of_any_split(), (stream.to_owned(), tokens), "{}", case.name);
    }
}

#[test]
fn a_translated_stream_that_breaks_off_ends_with_an_error() {
    let is_translated = |case: &&StreamCase| !["openai to openai", "anthropic to anthropic"].contains(&&*case.name);
    for case in cases().iter().filter(is_translated) {
        let (output, _) = case.output(&mut request(&case.question), [&case.bytes[..case.bytes.len() / 3]]);
        assert!(output.contains("\"error\"") && !output.contains("[DONE]"), "{}: {output}", case.name);
    }
}

#[test]
fn nothing_stays_reserved_wherever_a_stream_is_dropped() {
    let limits = json!({"llm_providers": [{"name": "openai", "limit": [1_000_000], "window_size": [3_600]}]});
    let limiter = build_validated("ai-rate-limiting-advanced", limits).unwrap();
    let case = cases().into_iter().find(|case| case.name == "openai to anthropic").unwrap();
    for at in (0..=case.bytes.len()).step_by(50) {
        let mut fixture = request(&case.question);
        let counters = fixture.counters.clone();
        assert_eq!([&limiter, &case.plugin].map(|plugin| access(&**plugin, &mut fixture)), ["continue"; 2]);
        assert_eq!(counters.open_reservations(), 1);
        if at > 0 {
            respond(&*case.plugin, &mut fixture, case.content_type).filter(&case.bytes[..at], false, &mut Vec::new());
        }
        drop(fixture);
        assert_eq!(counters.open_reservations(), 0, "{at}");
    }
}
