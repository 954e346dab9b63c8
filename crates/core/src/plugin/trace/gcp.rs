//! The format `gcp` of [Google Cloud](https://docs.cloud.google.com/trace/docs/trace-context).
//!
//! `x-cloud-trace-context: TRACE/SPAN;o=1`: 32 hexadecimal digits in lower case, a decimal number, and whether the
//! sender reports the trace. Without the last part, it does not.

use http::HeaderName;

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::datadog::number;
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::plugin::values::utf8_value::utf8_value;

static HEADER: HeaderName = HeaderName::from_static("x-cloud-trace-context");

/// Returns the trace context of a request; `None` if the header is missing or invalid.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    parse(headers.text(&HEADER)?)
}

fn parse(text: &str) -> Option<ReceivedContext> {
    let (trace, rest) = text.split_once('/')?;
    let (span, options) = rest.split_once(';').unwrap_or((rest, "o=0"));
    let option = options.strip_prefix("o=").filter(|option| option.len() == 1)?;
    if trace.len() != 32 || trace.bytes().any(|digit| digit.is_ascii_uppercase()) || span.is_empty() {
        return None;
    }
    Some(ReceivedContext {
        trace_id: Some(TraceId::parse(trace)?),
        trace_id_bytes: Some(16),
        span_id: Some(SpanId(number(span)?)),
        sampled: Some(number(option)? == 1),
        ..ReceivedContext::default()
    })
}

/// Sets the header.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let text = format!("{}/{};o={}", context.trace_id, context.span_id.0, u8::from(context.sampled));
    if let Ok(value) = utf8_value(text) {
        edits.set(&HEADER, value);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_optional() {
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        for (text, sampled) in [("", false), (";o=1", true), (";o=0", false)] {
            let context = parse(&format!("{trace}/987654321{text}")).unwrap();
            assert_eq!((context.span_id, context.sampled), (Some(SpanId(987_654_321)), Some(sampled)));
        }
        for text in [format!("{trace}/"), format!("{trace}/x"), format!("{trace}/1;o="), "1/1".to_owned()] {
            assert_eq!(parse(&text), None, "{text}");
        }
        assert_eq!(parse(&format!("{}/1", trace.to_uppercase())), None);
    }
}
