//! Ends an exchange when its record is dropped: runs the phases `trace`, `measure` and `log` of the plugins, writes the
//! access-log line, and returns memory to the worker's pools. This also happens if the client closed the connection
//! early.

pub(super) mod access_line;
mod access_values;
pub mod log_entry;
mod plugin_variables;
mod report;
pub(super) mod trial;

use std::sync::Arc;
use std::time::Instant;

use tidegate_base::clock::unix_ms;
use tidegate_core::plugin::exchange::model_calls::ModelCalls;
use tidegate_core::plugin::exchange::response_control::BufferedTrailers;
use tidegate_core::plugin::exchange::settlement::SettledEnd;
use tidegate_core::plugin::trace::report::TraceReport;

use crate::exchange::finish::access_line::write_access_line;
use crate::exchange::finish::log_entry::{entry, milliseconds, summary};
use crate::exchange::finish::report::report;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::writes;
use crate::grpc::GrpcStatus;
use crate::hint::rarely;

impl Drop for ExchangeRecord {
    fn drop(&mut self) {
        if rarely(self.plugins.snapshot().has_cache) {
            writes::outdate_if_unanswered(self);
        }
        if rarely(self.is_twin) {
            return;
        }
        self.facts.connection.end_exchange();
        let ended_at = Instant::now();
        if let Some(calls) = self.plugins.take() {
            finish_model_calls(self, calls, ended_at);
        }
        if let Some(settlement) = self.plugins.settlement() {
            // A plugin may have replaced the body, and its trailers with it.
            let buffered = || GrpcStatus::of(&self.plugins.state().extensions.find::<BufferedTrailers>()?.0);
            let call_status = self.grpc_status.or_else(buffered).map(GrpcStatus::http_status);
            settlement.ended(
                SettledEnd { status: self.status(), call_status, body_bytes: self.response_body_bytes() },
                unix_ms,
            );
        }
        // `head` is captured whenever a plugin has one of the phases `trace`, `measure` and `log`, and in a rollout.
        if self.capture_needs().head && !self.plugins.is_skipped() {
            run_plugins(self, ended_at);
        }
        record_traffic(self, ended_at);
        let worker = &self.facts.connection.worker;
        if !worker.access_log.is_off() {
            write_access_line(self, ended_at, &worker.access_log);
        }
        self.plugins.drop_extensions();
        if self.head.is_small() {
            worker.request_heads.put(&self.head);
        }
    }
}

/// Ends the calls to language models, and records what they have used.
#[cold]
fn finish_model_calls(record: &ExchangeRecord, ModelCalls(calls): ModelCalls, ended_at: Instant) {
    let facts = &record.facts;
    let consumer = record.consumer();
    let now_s = (facts.now_ms + milliseconds(ended_at.saturating_duration_since(facts.started))) / 1_000;
    for call in calls.iter().filter_map(|call| record.plugins.finish_model_call(&**call, consumer)) {
        facts.connection.worker.traffic.models().record(consumer.map(|consumer| consumer.id), &call, now_s);
    }
}

fn run_plugins(record: &mut ExchangeRecord, ended_at: Instant) {
    let phases = record.plugins.phases();
    if rarely(record.plugins.is_observed()) {
        report_observation(record, ended_at);
    }
    if phases.measure {
        record.plugins.measure(|| record.request_view(), &summary(record, ended_at));
    }
    if phases.log {
        let format = record.facts.connection.worker.access_log.format();
        let is_read_later = format.needs.sent_headers || record.plugins.reads_response_variables();
        let headers = record.capture.log.as_mut().map(|capture| &mut capture.headers);
        let headers = headers.map(|headers| if is_read_later { headers.clone() } else { std::mem::take(headers) });
        let mut entry = Arc::new(entry(record, ended_at, headers.unwrap_or_default()));
        let (plugins, request) = record.plugins_and_request();
        plugins.log(request, &mut entry);
    }
}

/// Records the exchange in the traffic of the node, and reports it if it has failed or operators watch requests.
fn record_traffic(record: &mut ExchangeRecord, ended_at: Instant) {
    let has_answer = record.cause.has_answer();
    let status = record.outcome();
    let facts = &record.facts;
    let worker = &record.facts.connection.worker;
    let plan = record.plugins.plan();
    let duration = ended_at.saturating_duration_since(facts.started);
    let now_s = (facts.now_ms + milliseconds(duration)) / 1_000;
    let repeats = worker.history.count(plan.map(|plan| plan.route_id), status, duration, now_s);
    if rarely(status >= 400 || has_answer || worker.traffic.feed.is_watched()) {
        report(record, duration, repeats, now_s);
    }
}

/// Reports the trace of the exchange, and its end to the guard of a rollout.
fn report_observation(record: &ExchangeRecord, ended_at: Instant) {
    trial::end(record, ended_at);
    if record.plugins.is_traced() {
        report_trace(record, ended_at);
    }
}

fn report_trace(record: &ExchangeRecord, ended_at: Instant) {
    let summary = summary(record, ended_at);
    let capture = &record.capture;
    let report = TraceReport {
        summary: &summary,
        clock: record.facts.clock(),
        ended: ended_at,
        response_started: capture.sent_head.map(|sent| sent.started_at),
        steps: Vec::new(),
        tries: capture.log.as_ref().map_or(&[], |capture| &capture.tries),
    };
    record.plugins.trace(record.request_view(), report);
}
