//! The format `jaeger` of [Jaeger's clients](https://www.jaegertracing.io/docs/1.76/architecture/apis/).
//!
//! `uber-trace-id: TRACE:SPAN:PARENT:FLAGS` with hexadecimal numbers. Bit 0 of the flags means that the sender reports
//! the trace; a parent 0 means none. Headers `uberctx-NAME` have percent-encoded baggage. The sender and the receiver
//! of a request share one span.

use http::HeaderName;

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::{RequestHeaders, set_baggage};
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::plugin::values::utf8_value::utf8_value;

static HEADER: HeaderName = HeaderName::from_static("uber-trace-id");
const BAGGAGE: &str = "uberctx-";

/// Returns the trace context of a request; `None` if the header is missing or invalid.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    let context = parse(headers.text(&HEADER)?)?;
    Some(ReceivedContext { baggage: headers.with_prefix(BAGGAGE), ..context })
}

fn parse(text: &str) -> Option<ReceivedContext> {
    let mut parts = text.split(':');
    let trace = parts.next()?;
    let span = parts.next()?;
    let parent = parts.next()?;
    let flags = parts.next()?;
    if flags.len() > 2 || parts.next().is_some() {
        return None;
    }
    Some(ReceivedContext {
        trace_id: Some(TraceId::parse(trace).filter(|id| id.0 != 0)?),
        trace_id_bytes: Some(trace.len().div_ceil(2)),
        span_id: Some(SpanId::parse(span).filter(|id| id.0 != 0)?),
        parent_id: SpanId::parse(parent).filter(|id| id.0 != 0),
        shares_span: true,
        sampled: Some(SpanId::parse(flags)?.0 & 1 == 1),
        ..ReceivedContext::default()
    })
}

/// Sets the headers.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let parent = context.parent_id.map_or_else(|| "0".to_owned(), |parent| parent.to_string());
    let trace = context.trace_id_of_received_length();
    let flags = u8::from(context.sampled);
    if let Ok(value) = utf8_value(format!("{trace}:{}:{parent}:{flags:02}", context.span_id)) {
        edits.set(&HEADER, value);
    }
    set_baggage(BAGGAGE, &context.baggage, edits);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn numbers_can_be_short() {
        let context = parse("a3ce929d0e0e473:f067aa0ba902b7:0:1").unwrap();
        assert_eq!((context.trace_id_bytes, context.parent_id, context.sampled), (Some(8), None, Some(true)));
        assert_eq!(context.span_id, Some(SpanId(0x00f0_67aa_0ba9_02b7)));
    }

    #[test]
    fn invalid_headers_have_no_context() {
        for text in ["", "1:2:0", "1:2:0:1:0", "0:2:0:1", "1:0:0:1", "1:2:0:", "1:2:0:001", "x:2:0:1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
