//! What holds for any bytes in place of a provider's response. `tests/fuzz` includes this file, so it uses no other
//! fixtures of this crate.

use std::sync::LazyLock;

use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::diversion::{Diversion, TryOutcome};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::model_calls::ModelCalls;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::testing::pieces;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_plugin_kit::testing::{ExchangeFixture, describe, instances};

use crate::ai_proxy::PLUGIN;

const SECRET: &str = "the-secret";
const EVENTS: &str = "text/event-stream";
const AWS_EVENTS: &str = "application/vnd.amazon.eventstream";

/// The stream, the whole answer and the error of each provider, for clients of both formats.
pub static CASES: LazyLock<Vec<AnswerCase>> = LazyLock::new(|| {
    let providers: Doc = serde_json::from_str(&include_str!("answers.json").replace("MESSAGE", SECRET)).unwrap();
    let mut cases = Vec::new();
    for (name, provider) in &providers {
        for format in ["openai", "anthropic"] {
            cases.extend(["stream", "whole", "error"].map(|kind| AnswerCase::new(name, provider, format, kind)));
        }
    }
    cases
});

pub struct AnswerCase {
    config: Doc,
    question: Value,
    is_translated: bool,
    status: StatusCode,
    pub content_type: &'static str,
    /// The names and documents of a valid response.
    pub events: Vec<(String, Value)>,
}

#[derive(Debug, PartialEq)]
struct Received {
    body: Vec<u8>,
    failure: Option<&'static str>,
    /// Those of the prompt, and all that the provider has reported.
    tokens: Option<(u64, u64)>,
}

impl AnswerCase {
    fn new(name: &str, provider: &Value, format: &str, kind: &str) -> Self {
        let mut config = json!({"route_type": "llm/v1/chat", "llm_format": format, "model": provider["model"]});
        config["model"]["name"] = "m".into();
        config["model"]["options"]["upstream_url"] = "http://127.0.0.1:9".into();
        config["auth"] = json!({"header_name": "x-key", "header_value": SECRET});

        let is_stream = kind == "stream";
        let mut question =
            json!({"stream": is_stream, "max_tokens": 50, "messages": [{"role": "user", "content": "Hi"}]});
        if is_stream && format == "openai" {
            question["stream_options"] = json!({"include_usage": true});
        }

        Self {
            config: instances::validated(&Plugins::new([PLUGIN.declaration]), "ai-proxy", config),
            question,
            is_translated: name != format,
            status: if kind == "error" { StatusCode::BAD_REQUEST } else { StatusCode::OK },
            content_type: match provider["framing"].as_str() {
                Some("events") if is_stream => EVENTS,
                Some("aws") if is_stream => AWS_EVENTS,
                _ => "application/json",
            },
            events: match is_stream {
                true => serde_json::from_value(provider[kind].clone()).unwrap(),
                false => vec![(String::new(), provider[kind].clone())],
            },
        }
    }

    /// Returns the input of `check` for these events.
    pub fn input(&self, events: &[(String, Value)]) -> Vec<u8> {
        let write = |(name, document): &(String, Value)| {
            let data = document.as_str().map_or_else(|| document.to_string(), str::to_owned);
            match self.content_type {
                EVENTS => format!("event: {name}\ndata: {data}\n\n"),
                AWS_EVENTS => format!("{name} {data}\n"),
                _ => format!("{data}\n"),
            }
        };
        events.iter().map(write).collect::<String>().into()
    }

    pub fn check(&self, input: &[u8]) {
        let body = self.body(input);
        let received = self.receive(&[&body]);
        let divided = self.receive(&pieces(&mut Random(body.len() as u64), &body));
        assert_eq!(divided, received, "the result depends on the reads");

        let text = String::from_utf8_lossy(&received.body);
        assert!(self.status.is_success() || !text.contains(SECRET), "an error shows the key: {text}");
        if received.failure.is_some() {
            return;
        }
        if !self.is_translated {
            let has_secret = String::from_utf8_lossy(&body).contains(SECRET);
            assert!(has_secret || received.body == body, "the answer was changed: {text}");
        } else if self.question["stream"] == true {
            check_events(&text);
        } else {
            serde_json::from_slice::<IgnoredAny>(&received.body).expect(&text);
        }
    }

    /// For AWS, lines of a name and a document become frames, because no changed frame would have its checksum.
    fn body(&self, input: &[u8]) -> Vec<u8> {
        let frame = |line: &str| line.split_once(' ').map_or(line.into(), |(name, data)| aws_frame(name, data));
        match str::from_utf8(input) {
            Ok(text) if self.content_type == AWS_EVENTS => text.lines().flat_map(frame).collect(),
            _ => input.to_vec(),
        }
    }

    fn receive(&self, pieces: &[&[u8]]) -> Received {
        // A new instance, because one learns from the usage of each answer.
        let plugin = instances::build_global(&PLUGIN, &self.config, &Tools::none(), None).unwrap();
        let mut fixture = ExchangeFixture::get("/").with_body("application/json", &self.question.to_string());
        fixture.request.method = Method::POST;
        fixture.details.response_source = Some(ResponseSource::Service);
        let exchange = &mut fixture.exchange();
        assert_eq!(describe(&plugin.access(exchange)), "continue");
        let Diversion { after_try, .. } = exchange.extensions.remove().unwrap();
        assert_eq!(describe(&after_try(exchange, TryOutcome::Response(self.status))), "continue");

        let mut head = ResponseHead::default();
        head.headers.insert(CONTENT_TYPE, self.content_type.try_into().unwrap());
        head.status = self.status;
        plugin.header_filter(exchange, &mut head);
        let mut filter = plugin.body_filter(exchange, &head).unwrap();
        let mut body = Vec::new();
        for (piece, is_last) in pieces.iter().map(|piece| (*piece, false)).chain([(&[][..], true)]) {
            if filter.failure().is_none() {
                filter.filter(piece, is_last, &mut body);
            }
        }

        let ModelCalls(calls) = exchange.extensions.remove().unwrap();
        let invoiced = calls[0].finish(None).map(|call| calls[0].invoiced(&call));
        // The estimate for an answer that broke off grows with the time.
        let tokens = invoiced.map(|call| (call.tokens.prompt, call.tokens.total() - call.estimated_tokens));
        Received { body, failure: filter.failure(), tokens }
    }
}

/// A translated stream consists of JSON, and its last event, and no other, is its end or an error.
fn check_events(stream: &str) {
    let is_end = |data: &str| {
        data == "[DONE]" || {
            let event: Value = serde_json::from_str(data).expect(data);
            event["type"] == "message_stop" || event["error"].is_object()
        }
    };
    let mut events = stream.lines().filter_map(|line| line.strip_prefix("data: "));
    assert!(events.any(is_end), "the stream has no end: {stream}");
    assert_eq!(events.next(), None, "an event follows the end: {stream}");
}

pub fn aws_frame(name: &str, data: &str) -> Vec<u8> {
    let with_checksum = |bytes: Vec<u8>| {
        let mut crc = flate2::Crc::new();
        crc.update(&bytes);
        [bytes, crc.sum().to_be_bytes().to_vec()].concat()
    };
    let headers = [&b"\x0b:event-type\x07\x00"[..], &[name.len() as u8], name.as_bytes()].concat();
    let lengths = [16 + headers.len() + data.len(), headers.len()].map(|length| (length as u32).to_be_bytes());
    with_checksum([with_checksum(lengths.concat()), headers, data.as_bytes().to_vec()].concat())
}

#[test]
fn changed_and_damaged_answers_obey_the_laws() {
    use tidegate_core::testing::{damaged, replace_value, seeds};

    for ref mut random in seeds(8) {
        for case in &*CASES {
            let mut events = case.events.clone();
            for _ in 0..random.below(4) {
                let [one, other] = [(); 2].map(|()| random.below(events.len()));
                match random.below(4) {
                    0 => events.swap(one, other),
                    1 => events.insert(one, events[other].clone()),
                    _ => replace_value(random, &mut events[one].1),
                }
            }
            let input = case.input(&events);
            case.check(&if random.chance(0.3) { damaged(random, &input) } else { input });
        }
    }
}
