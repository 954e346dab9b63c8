//! The format `w3c`: [Trace Context](https://www.w3.org/TR/trace-context/), version 00.
//!
//! `traceparent: 00-TRACE-SPAN-FLAGS` with 32, 16 and 2 hexadecimal digits. Bit 0 of the flags means that the sender
//! reports the trace. `tracestate` is forwarded unchanged if the trace of `traceparent` continues.

use http::HeaderName;

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::values::short_value;
use crate::plugin::values::trace_ids::{SpanId, TraceId};

static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
pub(super) static TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// Returns the trace context of a request; `None` if the header is missing or invalid.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    parse(headers.text(&TRACEPARENT)?)
}

/// Whether the request has a `tracestate` that does not belong to `trace`, because its `traceparent` is missing, is
/// invalid or names another trace.
pub(super) fn has_foreign_state(headers: RequestHeaders<'_>, trace: TraceId) -> bool {
    headers.have_context()
        && headers.has(&TRACESTATE)
        && extract(headers).and_then(|context| context.trace_id) != Some(trace)
}

fn parse(traceparent: &str) -> Option<ReceivedContext> {
    let mut parts = traceparent.split('-');
    let version = parts.next()?;
    let trace = parts.next()?;
    let span = parts.next()?;
    let flags = parts.next()?;
    if version != "00" || (trace.len(), span.len(), flags.len()) != (32, 16, 2) || parts.next().is_some() {
        return None;
    }
    Some(ReceivedContext {
        trace_id: Some(TraceId::parse(trace).filter(|id| id.0 != 0)?),
        trace_id_bytes: Some(16),
        span_id: Some(SpanId::parse(span).filter(|id| id.0 != 0)?),
        sampled: Some(SpanId::parse(flags)?.0 & 1 == 1),
        ..ReceivedContext::default()
    })
}

/// Sets the header.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let mut text = *b"00-00000000000000000000000000000000-0000000000000000-00";
    text[3..35].copy_from_slice(&context.trace_id.hex());
    text[36..52].copy_from_slice(&context.span_id.hex());
    text[54] += u8::from(context.sampled);
    if let Some(value) = short_value::text_of(&[&text]) {
        edits.set_static(&TRACEPARENT, Some(value));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn invalid_headers_have_no_context() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert_eq!(parse(valid).unwrap().sampled, Some(true));
        let changes = [
            ("00-4", "01-4"),
            ("4bf92f3577b34da6a3ce929d0e0e4736", "00000000000000000000000000000000"),
            ("00f067aa0ba902b7", "0000000000000000"),
            ("00f067aa0ba902b7", "f067aa0ba902b7"),
            ("4bf9", "+bf9"),
            ("-01", "-1"),
            ("-01", "-01-"),
            ("-01", ""),
        ];
        for (part, other) in changes {
            assert_eq!(parse(&valid.replacen(part, other, 1)), None, "{part} {other}");
        }
    }
}
