//! Builds the summary and the log document of an exchange for plugins, after the exchange has ended.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::entry::redaction::{RequestRedaction, RouteRedaction};
use tidegate_core::plugin::entry::{
    HttpLatencies, LogEntry, LogSource, LoggedCredential, LoggedHttp, LoggedRequest, LoggedResponse, LoggedTraffic,
    LoggedTry, TryFailure,
};
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::exchange::summary::ExchangeSummary;
use tidegate_core::plugin::trace::report::{ExchangeClock, TryRecord, nanoseconds};
use tidegate_core::plugin::values::header_lines::HeaderLines;
use tidegate_entity::Doc;

use crate::exchange::connection::TlsSession;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request_view::host_name;

/// Returns the summary of an exchange that ended at this time.
pub fn summary(record: &ExchangeRecord, ended_at: Instant) -> ExchangeSummary<'_> {
    let plan = record.plugins.plan();
    let sent_head = record.capture.sent_head;
    ExchangeSummary {
        route: plan.map(|plan| &plan.entity),
        service: plan.and_then(|plan| Some(&plan.service.as_ref()?.entity)),
        consumer: record.consumer().map(|consumer| &consumer.entity),
        status: record.status(),
        source: sent_head.map_or_else(LogSource::default, |sent| sent.source),
        request_bytes: request_head_bytes(&record.head) + record.request_body_bytes,
        response_bytes: sent_head.map_or(0, |sent| sent.bytes) + record.response_body_bytes(),
        started_at_ms: record.facts.now_ms,
        latencies: latencies(record, ended_at),
        trace_id: record.plugins.state().trace.reported_trace(),
    }
}

/// Returns the log document of an exchange that ended at this time, and whose response had these headers.
pub fn entry(record: &ExchangeRecord, ended_at: Instant, headers: HeaderLines) -> LogEntry {
    let facts = &record.facts;
    let summary = summary(record, ended_at);
    let state = record.plugins.state();
    let tries = record.capture.log.as_ref().map_or(&[][..], |capture| &capture.tries);
    let http = LoggedHttp {
        request: request(record, &state.request_edits, summary.request_bytes),
        response: LoggedResponse { status: summary.status, size: summary.response_bytes, headers },
        upstream_uri: redacted_upstream_uri(record),
        upstream_status: tries.iter().map(|record| record.status).collect(),
        source: summary.source,
        latencies: summary.latencies,
    };
    let credential = |id: uuid::Uuid| LoggedCredential { id: id.to_string(), consumer_id: None };
    let mut entry = LogEntry {
        started_at_ms: facts.now_ms,
        client_ip: facts.client_ip,
        traffic: LoggedTraffic::Http(Box::new(http)),
        tries: tries.iter().map(|record| logged_try(record, facts.clock())).collect(),
        route: summary.route.cloned(),
        service: summary.service.cloned(),
        consumer: summary.consumer.cloned(),
        authenticated_entity: state.credential.map(|found| credential(found.id)),
        added: Doc::new(),
    };
    for (name, value) in &state.log_members {
        entry.set_member(name, value.clone());
    }
    entry
}

/// Returns what removes the credentials from the request of an exchange.
#[inline]
pub(super) fn redaction(record: &ExchangeRecord) -> RouteRedaction<'_> {
    let snapshot = record.plugins.snapshot();
    let chain = record.plugins.plan().map_or(&snapshot.unmatched, |plan| &plan.chain);
    let keys = RequestRedaction { directory: &snapshot.directory, credential: record.plugins.state().credential };
    keys.on_route(Some(chain.credential_names()))
}

/// Returns the path and query for the upstream; `None` if the request has no route with a service.
pub fn upstream_uri(record: &ExchangeRecord) -> Option<Vec<u8>> {
    let plan = record.plugins.plan()?;
    let request_edits = record.plugins.request_edits();
    let mut uri = Vec::with_capacity(record.head.target.as_bytes().len());
    record.upstream_path(plan, plan.service.as_ref()?, &request_edits)?.write(&mut uri);
    Some(uri)
}

fn redacted_upstream_uri(record: &ExchangeRecord) -> Bytes {
    let uri = upstream_uri(record).unwrap_or_default();
    match redaction(record).uri(&uri) {
        Cow::Borrowed(same) if same.len() == uri.len() => uri.into(),
        changed => changed.into_owned().into(),
    }
}

pub fn logged_try(record: &TryRecord, clock: ExchangeClock) -> LoggedTry {
    LoggedTry {
        ip: record.address.ip(),
        port: record.address.port(),
        balancer_start_ns: clock.unix_ns(record.began),
        balancer_latency_ns: nanoseconds(record.selected - record.began),
        failure: record.failure.map(|kind| TryFailure { kind, code: record.status }),
    }
}

fn request(record: &ExchangeRecord, request_edits: &RequestEdits, size: u64) -> LoggedRequest {
    let facts = &record.facts;
    let head = &record.head;
    let connection = &record.facts.connection;
    let query = request_edits.query.as_deref().map(str::as_bytes).or(head.target.query()).unwrap_or_default();
    let redaction = redaction(record);
    LoggedRequest {
        id: facts.id.as_str().to_owned(),
        method: head.method.clone(),
        scheme: if connection.is_tls() { "https" } else { "http" },
        host: host_name(head),
        port: connection.listener.port,
        uri: Bytes::copy_from_slice(&redaction.target(&head.target)),
        query: if query.is_empty() { Bytes::new() } else { Bytes::copy_from_slice(&redaction.query(query)) },
        size,
        headers: redaction.headers(request_edits.header_lines_of(head)),
        tls: connection.tls_session.as_ref().map(TlsSession::logged),
    }
}

/// Returns the latencies as Kong defines them. `kong_ms` lasts until the last selection of a target, or until the start
/// of a local response; `proxy_ms` from there until the upstream's response; `receive_ms` until its last byte.
pub fn latencies(record: &ExchangeRecord, ended_at: Instant) -> HttpLatencies {
    let started = record.facts.started;
    let timing = record.timing;
    let sent_head = record.capture.sent_head;
    let since_start = |at: Instant| at.saturating_duration_since(started);
    let decided_at = timing.map(|timing| timing.target_chosen_at);
    let decided_at = decided_at.or(sent_head.map(|sent| sent.started_at)).unwrap_or(ended_at);
    let is_proxied = sent_head.is_some_and(|sent| sent.source == LogSource::Upstream);
    let decided = since_start(decided_at);
    let ended = since_start(ended_at);
    let received = record.service_ended_at.map_or(ended, since_start);
    let responded = timing.map(|timing| since_start(timing.responded_at));
    let receive_ms = match responded {
        Some(responded) if is_proxied => milliseconds(received.saturating_sub(responded)),
        _ => 0,
    };
    HttpLatencies {
        kong_ms: milliseconds(decided),
        proxy_ms: responded.map(|responded| milliseconds(responded.saturating_sub(decided))),
        request_ms: milliseconds(ended),
        receive_ms,
    }
}

/// Like `Duration::as_millis`, without its division of 128-bit numbers.
pub fn milliseconds(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000).saturating_add(duration.subsec_millis().into())
}

/// Returns the size of a request's head in bytes in the format of HTTP/1.1, also for HTTP/2 clients.
pub fn request_head_bytes(head: &RequestHead) -> u64 {
    // `GET /path HTTP/1.1` and CR LF.
    let line = head.method.as_str().len() + head.target.as_bytes().len() + " HTTP/1.1\r\n ".len();
    (line + head.fields().bytes(|_| false) + "\r\n".len()) as u64
}
