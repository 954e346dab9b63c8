//! Supplies plugins with the variables of the access log while the exchange is in progress.
//!
//! A plugin phase has borrowed the state of the plugins, so nothing here may read it.

use std::time::Instant;

use http::HeaderMap;
use tidegate_core::http1::fields::HopByHop;
use tidegate_core::listen::access_log::values::ExchangeValue;
use tidegate_core::listen::access_log::variable::DeclaredVariables;
use tidegate_core::plugin::exchange::variables::{ExchangeProgress, VariableSource};

use crate::exchange::finish::access_line::upstream_tries;
use crate::exchange::finish::access_values::value;
use crate::exchange::finish::log_entry::{latencies, request_head_bytes};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::forwarded::ForwardedHeaders;

impl VariableSource for ExchangeRecord {
    fn value(&self, variable: &ExchangeValue) -> Option<Vec<u8>> {
        if let ExchangeValue::UpstreamAdded(name) = variable { added_header(self, name) } else { value(self, variable) }
    }

    fn progress(&self) -> ExchangeProgress {
        let now = Instant::now();
        ExchangeProgress {
            started_at_ms: self.facts.now_ms,
            tries: upstream_tries(self, now),
            request_bytes: request_head_bytes(&self.head) + self.request_body_bytes,
            response_bytes: self.capture.sent_head.map_or(0, |sent| sent.bytes) + self.response_body_bytes(),
            response_body_bytes: self.response_body_bytes(),
            latencies: latencies(self, now),
        }
    }

    fn upstream_headers(&self) -> Option<&HeaderMap> {
        self.capture.log.as_ref()?.upstream_headers.as_ref()
    }

    fn declared(&self) -> &DeclaredVariables {
        &self.facts.connection.worker.options.access_log.format().declared
    }
}

/// Returns a header that the gateway adds to the request for the upstream; `None` before a route has matched.
fn added_header(record: &ExchangeRecord, name: &str) -> Option<Vec<u8>> {
    let head = &record.head;
    let fields = &record.facts.fields;
    let hop_by_hop = HopByHop::of(head.fields(), fields);
    let added = ForwardedHeaders::new(head.fields(), &record.forwarded_facts(record.plugins.plan()?, &hop_by_hop));
    added.lines().find(|(added, _)| added.lower == name).map(|(_, value)| value.to_vec())
}
