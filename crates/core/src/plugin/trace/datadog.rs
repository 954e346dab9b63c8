//! The format `datadog` of [Datadog's tracers](https://docs.datadoghq.com/tracing/trace_collection/trace_context_propagation/).
//!
//! `x-datadog-trace-id` and `x-datadog-parent-id` are decimal numbers of 64 bits; of longer trace ids, the last 64 bits
//! are sent. `x-datadog-sampling-priority` is positive if the sender reports the trace.

use http::{HeaderName, HeaderValue};

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::values::trace_ids::{SpanId, TraceId};

static TRACE: HeaderName = HeaderName::from_static("x-datadog-trace-id");
static PARENT: HeaderName = HeaderName::from_static("x-datadog-parent-id");
static PRIORITY: HeaderName = HeaderName::from_static("x-datadog-sampling-priority");

/// Returns the trace context of a request; `None` if it has none of the headers. A context without ids is still one, so
/// no other format is searched.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    if ![&TRACE, &PARENT, &PRIORITY].into_iter().any(|name| headers.has(name)) {
        return None;
    }
    let sampled = match headers.text(&PRIORITY) {
        Some("1" | "2") => Some(true),
        Some("0" | "-1") => Some(false),
        None if !headers.has(&PRIORITY) => None,
        _ => return None,
    };
    let trace_id = headers.text(&TRACE).and_then(number).map(|id| TraceId(id.into()));
    Some(ReceivedContext {
        trace_id,
        trace_id_bytes: trace_id.map(|_| 8),
        span_id: trace_id.and(headers.text(&PARENT).and_then(number)).map(SpanId),
        sampled,
        ..ReceivedContext::default()
    })
}

/// Parses a decimal number without a sign.
pub fn number(digits: &str) -> Option<u64> {
    let digits = digits.trim_ascii();
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// Sets the headers.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    edits.set(&TRACE, HeaderValue::from(context.trace_id.low()));
    edits.set(&PARENT, HeaderValue::from(context.span_id.0));
    edits.set(&PRIORITY, HeaderValue::from_static(if context.sampled { "1" } else { "0" }));
}
