//! The figures of an exchange that has ended, for plugins that only count. A summary costs much less than a `LogEntry`.

use std::sync::Arc;

use tidegate_entity::Entity;

use crate::plugin::entry::{HttpLatencies, LogSource};
use crate::plugin::values::trace_ids::TraceId;

/// The figures of one exchange.
#[derive(Clone, Copy, Debug)]
pub struct ExchangeSummary<'a> {
    /// `None`: no route matched.
    pub route: Option<&'a Arc<Entity>>,
    /// `None`: no route matched, or the route has no service.
    pub service: Option<&'a Arc<Entity>>,
    /// The consumer that an authentication plugin identified; may be the anonymous consumer.
    pub consumer: Option<&'a Arc<Entity>>,
    /// Status of the response; 499 if the client closed the connection before.
    pub status: u16,
    pub source: LogSource,
    /// Size of the request's head and body in bytes.
    pub request_bytes: u64,
    /// Size of the response's head and body in bytes, as sent to the client.
    pub response_bytes: u64,
    /// Start of the exchange in Unix milliseconds.
    pub started_at_ms: u64,
    pub latencies: HttpLatencies,
    /// The trace of the exchange, if a plugin reports it.
    pub trace_id: Option<TraceId>,
}
