//! Sends the lines of this node's error log to a collector, among them those that Lua code writes with `kong.log`.
//!
//! Departure from Kong: every line of the node is sent, whatever the scope of the plugin instance is. Kong sends the
//! lines of the requests for which the instance runs, and those that the same worker wrote between them.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use prost::Message;
use tidegate_core::plugin::tools::log_feed::{LogLine, LogReceiver};
use tidegate_core::plugin::trace::report::nanoseconds;
use tidegate_core::plugin::values::trace_ids::TraceId;

use crate::delivery::queue::instance::InstanceQueue;
use crate::monitoring::opentelemetry::otlp::{AnyValue, AttributeValue, LogRecord, text, trace_bytes};

/// Pushes each line to the queue of a plugin instance.
pub struct LogExport(pub Arc<InstanceQueue<Bytes>>);

impl LogReceiver for LogExport {
    fn receive(&self, line: &LogLine) {
        let record = Bytes::from(record(line).encode_to_vec());
        let bytes = record.len();
        self.0.push(record, bytes);
    }
}

fn record(line: &LogLine) -> LogRecord {
    let time = nanoseconds(line.time.duration_since(UNIX_EPOCH).unwrap_or_default());
    let (severity_number, severity_text) = severity(line.level);
    let trace = line.fields.iter().find(|(name, _)| *name == "trace_id").and_then(|(_, id)| TraceId::parse(id));
    let attributes = line.fields.iter().filter(|(name, _)| *name != "trace_id").map(|(name, value)| match *name {
        "request_id" => text("request.id", value.as_str()),
        name => text(name, value.as_str()),
    });
    LogRecord {
        time_unix_nano: time,
        severity_number,
        severity_text: severity_text.to_owned(),
        body: Some(AnyValue { value: Some(AttributeValue::Text(line.message.clone())) }),
        attributes: attributes.collect(),
        trace_id: trace.map(trace_bytes).unwrap_or_default(),
        observed_time_unix_nano: time,
    }
}

/// Returns number and name of a level, as Kong sends them.
fn severity(level: &str) -> (i32, &'static str) {
    match level {
        "debug" => (5, "DEBUG"),
        "notice" => (11, "NOTICE"),
        "warn" => (13, "WARN"),
        _ => (17, "ERR"),
    }
}
