//! Collects the data for the access-log line of an exchange that has ended.

use std::time::Instant;

use http::header::{HeaderValue, REFERER, USER_AGENT};
use tidegate_core::listen::access_log::values::joined_header;
use tidegate_core::listen::access_log::{AccessDetails, AccessLog, BorrowedLine, LogFormat, UpstreamTry};
use tidegate_core::plugin::entry::LogSource;
use uuid::Uuid;

use crate::exchange::finish::access_values::line_values;
use crate::exchange::finish::log_entry::{redaction, summary};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request_view::host_name;

/// Writes the access-log line of an exchange that ended at `ended_at`. Details that are slow to collect are included only
/// if the format shows them.
pub fn write_access_line(record: &ExchangeRecord, ended_at: Instant, log: &AccessLog) {
    let format = log.format();
    let fields = record.head.fields();
    let details = format.has_details.then(|| details(record, ended_at, format));
    let target = redaction(record).target(&record.head.target);
    let line = BorrowedLine {
        client_ip: record.facts.client_ip,
        time: record.facts.started_at,
        method: &record.head.method,
        target: &target,
        version: record.facts.version,
        status: record.status(),
        body_bytes: record.response_body_bytes(),
        referer: fields.first(&REFERER),
        user_agent: fields.first(&USER_AGENT),
        request_id: &record.facts.id.0,
        details: details.as_ref(),
    };
    log.write_borrowed(&line, line_values(record, format).as_deref(), ended_at);
}

fn details(record: &ExchangeRecord, ended_at: Instant, format: &LogFormat) -> AccessDetails {
    let connection = &record.facts.connection;
    let summary = summary(record, ended_at);
    let plan = record.plugins.plan();
    let name = |name: Option<&str>, id: Uuid| name.map_or_else(|| id.to_string(), str::to_owned);
    let service = plan.and_then(|plan| plan.service.as_ref());
    let header = |name: &str| HeaderValue::from_bytes(&joined_header(record.head.header_map(), name)?).ok();
    AccessDetails {
        remote_port: connection.peer_port,
        server_port: connection.listener.port,
        scheme: if connection.is_tls() { "https" } else { "http" },
        host: host_name(&record.head),
        headers: format.headers.iter().map(|name| header(name.as_str())).collect(),
        duration: ended_at.saturating_duration_since(record.facts.started),
        request_bytes: summary.request_bytes,
        response_bytes: summary.response_bytes,
        tries: upstream_tries(record, ended_at),
        trace_id: record.plugins.state().trace.trace_id.map(|id| id.hex()),
        route: plan.map(|plan| name(plan.route_name.as_deref(), plan.route_id)),
        service: service.map(|service| name(service.name.as_deref(), service.id)),
        consumer: record.consumer().map(|consumer| name(consumer.username.as_deref(), consumer.id)),
    }
}

/// Returns the tries of an exchange that has lasted until `ended_at`.
pub fn upstream_tries(record: &ExchangeRecord, ended_at: Instant) -> Vec<UpstreamTry> {
    let tries = record.capture.log.as_ref().map_or(&[][..], |capture| &capture.tries);
    // The try whose response was forwarded lasts until the service's last byte.
    let ended_at = record.service_ended_at.unwrap_or(ended_at);
    let is_forwarded = record.capture.sent_head.is_some_and(|sent| sent.source == LogSource::Upstream);
    let end = |at: usize| if is_forwarded && at + 1 == tries.len() { ended_at } else { tries[at].ended };
    let logged = tries.iter().enumerate().map(|(at, tried)| UpstreamTry {
        address: tried.address,
        status: tried.status,
        duration: end(at).saturating_duration_since(tried.selected),
    });
    logged.collect()
}
