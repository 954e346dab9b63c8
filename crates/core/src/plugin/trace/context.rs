//! The trace context: what the headers of a request say about its trace.

use crate::plugin::values::trace_ids::{SpanId, TraceId};

/// The context in the headers of a client's request. A header format provides some of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedContext {
    pub trace_id: Option<TraceId>,
    /// Number of bytes of the trace id in the headers.
    pub trace_id_bytes: Option<usize>,
    /// The span of the sender.
    pub span_id: Option<SpanId>,
    /// The parent of that span. Only formats with shared spans have it.
    pub parent_id: Option<SpanId>,
    /// Whether the sender and the receiver of a request share one span, as in B3 and Jaeger. In other formats the
    /// receiver creates a child of the sender's span.
    pub shares_span: bool,
    /// Whether the sender reports the trace; `None` leaves the decision to the receiver.
    pub sampled: Option<bool>,
    /// Whether all receivers have to report the trace (B3).
    pub is_debug: bool,
    /// Whether the context was in the single header `b3`.
    pub is_single_header: bool,
    /// Names and values that travel with the trace (Jaeger and OpenTracing).
    pub baggage: Vec<(Box<str>, Box<str>)>,
}

/// The context for the request to the upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentContext {
    pub trace_id: TraceId,
    /// Number of bytes that the trace id had in the client's request; `None` for a new id.
    pub trace_id_bytes: Option<usize>,
    pub span_id: SpanId,
    pub parent_id: Option<SpanId>,
    pub sampled: bool,
    /// Whether all receivers have to report the trace (B3).
    pub is_debug: bool,
    pub baggage: Vec<(Box<str>, Box<str>)>,
}

impl SentContext {
    /// Returns the trace id as 16 or 32 hexadecimal digits: with the length that it had in the client's request. A new
    /// id has 32 digits.
    pub fn trace_id_of_received_length(&self) -> String {
        let digits = self.trace_id.to_string();
        if self.trace_id_bytes == Some(8) { digits[16..].to_owned() } else { digits }
    }
}
