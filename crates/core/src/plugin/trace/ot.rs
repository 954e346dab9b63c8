//! The format `ot` of OpenTracing.
//!
//! `ot-tracer-traceid` with 16 or 32 hexadecimal digits, `ot-tracer-spanid` with 16, and `ot-tracer-sampled`. Headers
//! `ot-baggage-NAME` have percent-encoded baggage.

use http::{HeaderName, HeaderValue};

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::{RequestHeaders, set_baggage};
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::plugin::values::utf8_value::utf8_value;

static TRACE: HeaderName = HeaderName::from_static("ot-tracer-traceid");
static SPAN: HeaderName = HeaderName::from_static("ot-tracer-spanid");
static SAMPLED: HeaderName = HeaderName::from_static("ot-tracer-sampled");
const BAGGAGE: &str = "ot-baggage-";

/// Returns the trace context of a request; `None` if it has none of the headers. A context without ids is still one, so
/// no other format is searched.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    if ![&TRACE, &SPAN, &SAMPLED].into_iter().any(|name| headers.has(name)) {
        return None;
    }
    let digits = headers.text(&TRACE).filter(|digits| matches!(digits.len(), 16 | 32));
    let trace_id = digits.and_then(TraceId::parse);
    let span_id = headers.text(&SPAN).filter(|digits| digits.len() == 16).and_then(SpanId::parse);
    Some(ReceivedContext {
        trace_id,
        trace_id_bytes: trace_id.and(digits).map(|digits| digits.len() / 2),
        span_id: trace_id.and(span_id),
        sampled: match headers.text(&SAMPLED) {
            Some("1" | "true") => Some(true),
            Some("0" | "false") => Some(false),
            _ => None,
        },
        baggage: headers.with_prefix(BAGGAGE),
        ..ReceivedContext::default()
    })
}

/// Sets the headers. The trace id has 16 digits, unless the client's request had 32.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let trace = logged_id(context);
    for (name, text) in [(&TRACE, trace), (&SPAN, context.span_id.to_string())] {
        if let Ok(value) = utf8_value(text) {
            edits.set(name, value);
        }
    }
    edits.set(&SAMPLED, HeaderValue::from_static(if context.sampled { "1" } else { "0" }));
    set_baggage(BAGGAGE, &context.baggage, edits);
}

/// Returns the trace id as the header has it.
pub fn logged_id(context: &SentContext) -> String {
    let digits = context.trace_id.to_string();
    if context.trace_id_bytes == Some(16) { digits } else { digits[16..].to_owned() }
}
