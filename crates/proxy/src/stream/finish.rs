//! Ends a stream when its record is dropped: reports it to plugins, to operators who watch, and to the access log.

use std::time::{Instant, SystemTime};

use http::{Method, Version};
use tidegate_base::clock::unix_ms;
use tidegate_core::listen::access_log::values::{ExchangeValue, LineValues};
use tidegate_core::listen::access_log::{AccessDetails, AccessLine, UpstreamTry};
use tidegate_core::plugin::entry::{HttpLatencies, LogEntry, LogSource, LoggedSession, LoggedTraffic};
use tidegate_core::plugin::exchange::summary::ExchangeSummary;
use tidegate_core::router::stream::StreamProtocol;
use tidegate_core::traffic::cause::Responder;
use tidegate_core::traffic::failures::FailureClass;
use tidegate_core::traffic::requests::{FinishedRequest, NamedId};

use crate::exchange::finish::log_entry::{logged_try, milliseconds};
use crate::stream::session::StreamRecord;

impl Drop for StreamRecord {
    fn drop(&mut self) {
        let ended = Instant::now();
        self.note_transfer();
        self.release();
        let repeats = self.record_history();
        run_plugins(self, ended);
        if self.cause.has_answer() || self.context.worker.traffic.feed.is_watched() {
            report(self, ended, repeats);
        }
        let access_log = &self.context.options.access_log;
        if !access_log.is_off() {
            let mut values = Box::<LineValues>::default();
            values.values = access_log.format().values.iter().map(|it| Some(value(self, it)?.into_bytes())).collect();
            access_log.write_with(access_line(self, ended), Some(values));
        }
    }
}

fn run_plugins(session: &mut StreamRecord, ended: Instant) {
    let facts = &session.facts;
    let tries = session.tries.borrow();
    let clock = session.clock;
    let since_start = |time: Instant| milliseconds(time.saturating_duration_since(clock.started));
    let kong_ms = since_start(tries.last().map_or(ended, |tried| tried.selected));
    let session_ms = since_start(ended);
    let is_proxied = tries.last().is_some_and(|tried| tried.failure.is_none());
    let summary = ExchangeSummary {
        route: facts.route(),
        service: facts.service(),
        consumer: None,
        status: session.status.get(),
        source: if is_proxied { LogSource::Upstream } else { LogSource::Kong },
        request_bytes: session.upload.read.get(),
        response_bytes: session.download.written.get(),
        started_at_ms: clock.unix_ns(clock.started) / 1_000_000,
        latencies: HttpLatencies { kong_ms, request_ms: session_ms, ..HttpLatencies::default() },
        trace_id: None,
    };
    let entry = || LogEntry {
        started_at_ms: summary.started_at_ms,
        client_ip: facts.client.ip(),
        traffic: LoggedTraffic::Stream(LoggedSession {
            tls: session.tls.clone(),
            received: summary.request_bytes,
            sent: summary.response_bytes,
            status: summary.status,
            server_port: (facts.protocol != StreamProtocol::Tls).then_some(facts.local.port()),
            upstream_received: session.download.read.get(),
            upstream_sent: session.upload.written.get(),
            kong_ms,
            session_ms,
        }),
        tries: tries.iter().map(|tried| logged_try(tried, clock)).collect(),
        route: summary.route.cloned(),
        service: summary.service.cloned(),
        ..LogEntry::default()
    };
    session.phases.finish(&session.context.worker, facts, &summary, entry);
}

/// Shows the stream as a request whose method is its protocol, and whose target is its port. Keeps it if it has failed.
fn report(session: &StreamRecord, ended: Instant, repeats: u32) {
    let traffic = &session.context.worker.traffic;
    let status = session.status.get();
    let answer = session.cause.take_answer();
    let class = if status >= 500 { FailureClass::Error } else { FailureClass::Refusal };
    let is_kept = answer.is_some() && status >= 400 && traffic.failures().admits(class, repeats, unix_ms() / 1_000);
    if !is_kept && !traffic.feed.is_watched() {
        return;
    }
    let facts = &session.facts;
    let duration = ended.saturating_duration_since(session.clock.started);
    let (route, service) = route_and_service(session);
    let port = format!(":{}", facts.local.port());
    let request = FinishedRequest {
        time_ms: unix_ms().saturating_sub(milliseconds(duration)),
        method: &facts.protocol.name().to_ascii_uppercase(),
        host: facts.server_name.as_deref().unwrap_or_default(),
        target: port.as_bytes(),
        status,
        duration,
        client_ip: facts.client.ip(),
        route,
        service,
        consumer: None,
        upstream: session.tries.borrow().last().map(|tried| tried.address),
        request_id: facts.id.as_str(),
    };
    let cause = || {
        let unnoted = if status == 200 { Responder::Service } else { Responder::Nobody };
        let by = answer.as_ref().map_or(unnoted, |answer| answer.by);
        let plugin = session.phases.ended_by();
        let reason = answer.as_ref().and_then(|answer| answer.reason.text());
        session.cause.shown((facts.protocol.name(), facts.local.port()), (by, plugin), reason)
    };
    if is_kept {
        traffic.failures().keep(class, &request, cause());
    }
    if traffic.feed.is_watched() {
        traffic.feed.report(&request, &|| Some(cause()));
    }
}

fn access_line(session: &StreamRecord, ended: Instant) -> AccessLine {
    let facts = &session.facts;
    let (route, service) = route_and_service(session);
    let name = |entity: NamedId<'_>| entity.name.map_or_else(|| entity.id.to_string(), str::to_owned);
    let tries = session.tries.borrow();
    let tries = tries.iter().map(|tried| UpstreamTry {
        address: tried.address,
        status: tried.status,
        duration: tried.failure.map_or(ended, |_| tried.ended).saturating_duration_since(tried.selected),
    });
    let details = AccessDetails {
        remote_port: facts.client.port(),
        server_port: facts.local.port(),
        scheme: if facts.protocol == StreamProtocol::Udp { "UDP" } else { "TCP" },
        host: String::new(),
        headers: Vec::new(),
        duration: ended.saturating_duration_since(session.clock.started),
        request_bytes: session.upload.read.get(),
        response_bytes: session.download.written.get(),
        tries: tries.collect(),
        trace_id: None,
        route: route.map(name),
        service: service.map(name),
        consumer: None,
    };
    // The formats of streams have no variables for the fields of a request.
    AccessLine {
        client_ip: facts.client.ip(),
        time: SystemTime::now(),
        method: Method::CONNECT,
        target: Default::default(),
        version: Version::default(),
        status: session.status.get(),
        body_bytes: 0,
        referer: None,
        user_agent: None,
        request_id: facts.id.0,
        details: Some(Box::new(details)),
    }
}

/// Returns the value of a variable of the access log that `AccessLine` has no field for.
fn value(session: &StreamRecord, variable: &ExchangeValue) -> Option<String> {
    let facts = &session.facts;
    Some(match variable {
        ExchangeValue::Connection => facts.number.to_string(),
        ExchangeValue::ServerAddr => facts.local.ip().to_string(),
        ExchangeValue::RealipRemoteAddr => facts.peer.ip().to_string(),
        ExchangeValue::RealipRemotePort => facts.peer.port().to_string(),
        ExchangeValue::ProxyProtocolAddr => session.proxied?.source.ip().to_string(),
        ExchangeValue::SslProtocol => session.tls.as_ref()?.version.to_owned(),
        ExchangeValue::SslCipher => session.tls.as_ref()?.cipher.to_owned(),
        ExchangeValue::SslServerName => facts.server_name.as_deref()?.to_owned(),
        ExchangeValue::UpstreamBytesSent => session.upload.written.get().to_string(),
        ExchangeValue::UpstreamBytesReceived => session.download.read.get().to_string(),
        ExchangeValue::UpstreamConnectTime => {
            let (began, ended) = session.tries.borrow().last()?.connecting?;
            format!("{:.3}", ended.saturating_duration_since(began).as_secs_f64())
        }
        _ => return None,
    })
}

fn route_and_service(session: &StreamRecord) -> (Option<NamedId<'_>>, Option<NamedId<'_>>) {
    let route = session.facts.plan.as_ref().map(|plan| &plan.route);
    let service = route.and_then(|route| route.service.as_ref());
    (
        route.map(|route| NamedId { id: route.route_id, name: route.route_name.as_deref() }),
        service.map(|service| NamedId { id: service.id, name: service.name.as_deref() }),
    )
}
