//! The streams of all providers, wherever reads divide them and wherever they break off.

use regex::Regex;
use serde_json::{Map, Value, json};
use tidegate_core::plugin::Plugin;

use crate::ai::tests::{access, proxy, request, respond};
use crate::testing::build_validated;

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
        let plugin = proxy(provider["model"].clone(), format);
        StreamCase { name: format!("{name} to {format}"), plugin, question: question.to_string(), content_type, bytes }
    };
    providers.iter().flat_map(|(name, provider)| ["openai", "anthropic"].map(|it| case(name, provider, it))).collect()
}

/// Returns the `Content-Type` and the body of a provider's stream.
fn encode(provider: &Value) -> (&'static str, Vec<u8>) {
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

fn aws_frame(name: &str, data: &str) -> Vec<u8> {
    let with_checksum = |bytes: Vec<u8>| {
        let mut crc = flate2::Crc::new();
        crc.update(&bytes);
        [bytes, crc.sum().to_be_bytes().to_vec()].concat()
    };
    let headers = [&b"\x0b:event-type\x07\x00"[..], &[name.len() as u8], name.as_bytes()].concat();
    let lengths = [16 + headers.len() + data.len(), headers.len()].map(|length| (length as u32).to_be_bytes());
    with_checksum([with_checksum(lengths.concat()), headers, data.as_bytes().to_vec()].concat())
}

impl StreamCase {
    /// Returns what the client receives if the stream arrives in these pieces.
    fn output<'a>(&self, pieces: impl IntoIterator<Item = &'a [u8]>) -> String {
        let mut fixture = request(&self.question);
        assert_eq!(access(&*self.plugin, &mut fixture), "continue", "{}", self.name);
        let (mut filter, mut out) = (respond(&*self.plugin, &mut fixture, self.content_type), Vec::new());
        pieces.into_iter().for_each(|piece| filter.filter(piece, false, &mut out));
        filter.filter(&[], true, &mut out);
        assert_eq!(filter.failure(), None, "{}", self.name);
        String::from_utf8(out).unwrap()
    }
}

#[test]
fn a_stream_that_is_split_at_any_byte_has_the_same_output() {
    let generated = Regex::new(r#""id":"[^"]*"|"created":[0-9]+"#).unwrap();
    for case in cases() {
        let comparable = |output: String| generated.replace_all(&output, "").into_owned();
        let whole = comparable(case.output([&*case.bytes]));
        assert!(whole.contains("🌍") && !whole.contains("error"), "{}: {whole}", case.name);
        assert_eq!(comparable(case.output(case.bytes.chunks(1))), whole, "{}", case.name);
        for at in 0..case.bytes.len() {
            let pieces: [&[u8]; 2] = case.bytes.split_at(at).into();
            assert_eq!(comparable(case.output(pieces)), whole, "{} at {at}", case.name);
        }
    }
}

#[test]
fn a_translated_stream_that_breaks_off_ends_with_an_error() {
    let is_translated = |case: &&StreamCase| !["openai to openai", "anthropic to anthropic"].contains(&&*case.name);
    for case in cases().iter().filter(is_translated) {
        let output = case.output([&case.bytes[..case.bytes.len() / 3]]);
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
