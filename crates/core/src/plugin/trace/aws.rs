//! The format `aws` of [AWS X-Ray](https://docs.aws.amazon.com/xray/latest/devguide/xray-concepts.html).
//!
//! `x-amzn-trace-id: Root=1-TIME-REST;Parent=SPAN;Sampled=1`. `TIME` and `REST` are the first 8 and the last 24
//! hexadecimal digits of the trace id. The parts can have any order, and others are ignored.

use http::HeaderName;

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::plugin::values::utf8_value::utf8_value;

static HEADER: HeaderName = HeaderName::from_static("x-amzn-trace-id");

/// Returns the trace context of a request; `None` if the header is missing or invalid.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    parse(headers.text(&HEADER)?)
}

fn parse(text: &str) -> Option<ReceivedContext> {
    let mut context = ReceivedContext::default();
    for (name, value) in text.split(';').filter_map(|part| part.split_once('=')) {
        let value = value.trim_ascii();
        match name.trim_ascii() {
            "Root" => (context.trace_id, context.trace_id_bytes) = (Some(root(value)?), Some(16)),
            "Parent" => context.span_id = Some(SpanId::parse(value).filter(|_| value.len() == 16)?),
            "Sampled" if value == "1" => context.sampled = Some(true),
            "Sampled" if value == "0" => context.sampled = Some(false),
            "Sampled" => return None,
            _ => {}
        }
    }
    Some(context)
}

fn root(value: &str) -> Option<TraceId> {
    let (time, rest) = value.strip_prefix("1-")?.split_once('-')?;
    if (time.len(), rest.len()) != (8, 24) {
        return None;
    }
    TraceId::parse(&[time, rest].concat())
}

/// Sets the header.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let trace = context.trace_id.to_string();
    let sampled = u8::from(context.sampled);
    let (time, rest) = trace.split_at(8);
    if let Ok(value) = utf8_value(format!("Root=1-{time}-{rest};Parent={};Sampled={sampled}", context.span_id)) {
        edits.set(&HEADER, value);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_any_order() {
        let context =
            parse("Sampled=0; Self=x ;Parent=00f067aa0ba902b7;Root=1-4bf92f35-77b34da6a3ce929d0e0e4736").unwrap();
        assert_eq!(context.trace_id.unwrap().to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
        assert_eq!((context.span_id, context.sampled), (SpanId::parse("00f067aa0ba902b7"), Some(false)));
    }

    #[test]
    fn invalid_parts_invalidate_the_header() {
        for text in ["Root=2-4bf92f35-77b34da6a3ce929d0e0e4736", "Root=1-4bf9-1", "Parent=1", "Sampled=x"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
