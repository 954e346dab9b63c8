//! Builds the spans of one exchange, with Kong's names and attributes.
//!
//! | span | parent | time |
//! |---|---|---|
//! | `kong` | the sender's span | the whole exchange |
//! | `kong.rewrite.plugin.NAME` and so on | `kong` | one phase of a plugin |
//! | `kong.router` | `kong` | the search for the route |
//! | `kong.dns` | `kong` | the selection of a target whose host is a name |
//! | `kong.balancer` | `kong` | one try; the last one until the end of the exchange |
//! | `kong.connect` | `kong.balancer` | the opening of a connection; Kong does not have this span |
//!
//! The upstream gets the id of the last `kong.balancer`, which is therefore assigned before the first try.

use std::net::IpAddr;
use std::time::Instant;

use http::Version;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::redaction::RequestRedaction;
use tidegate_core::plugin::trace::recorder::{ExchangePart, TracedPhase};
use tidegate_core::plugin::trace::report::{TraceReport, TryRecord};
use tidegate_core::plugin::trace::sampling::SpanSelection;
use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};

use crate::monitoring::opentelemetry::otlp::{
    AttributeValue, Event, KeyValue, Span, SpanKind, Status, StatusCode, attribute, span_bytes, text, trace_bytes,
};

/// The ids that were assigned before the request was sent to the upstream.
#[derive(Clone, Copy, Debug)]
pub struct TraceIds {
    pub trace: TraceId,
    /// The span of the sender.
    pub parent: Option<SpanId>,
    /// The span of the whole exchange.
    pub root: SpanId,
    /// The span that the request to the upstream names as its parent.
    pub upstream: SpanId,
}

/// Builds the spans of one exchange.
pub struct SpanBuilder<'a> {
    pub ids: TraceIds,
    pub report: &'a TraceReport<'a>,
    pub selection: SpanSelection,
}

impl SpanBuilder<'_> {
    /// Returns the spans; that of the whole exchange is the first one.
    pub fn spans(&self, exchange: &Exchange<'_>) -> Vec<Span> {
        let mut spans = vec![self.root(exchange)];
        spans.extend(self.report.steps.iter().filter_map(|step| {
            let (name, is_selected) = match step.part {
                ExchangePart::Router => ("kong.router".to_owned(), self.selection.router),
                ExchangePart::Phase(_) => return None,
                ExchangePart::Plugin(phase, plugin) => {
                    let (phase, is_selected) = match phase {
                        TracedPhase::Rewrite => ("rewrite", self.selection.plugin_rewrite),
                        TracedPhase::Access => ("access", self.selection.plugin_access),
                        TracedPhase::HeaderFilter => ("header_filter", self.selection.plugin_header_filter),
                    };
                    (format!("kong.{phase}.plugin.{plugin}"), is_selected)
                }
            };
            let times = (step.started, step.ended.unwrap_or(self.report.ended));
            let span = self.span(SpanId::new(), self.ids.root, name, SpanKind::Internal, times);
            let has_failed = step.part == ExchangePart::Router && exchange.route_id.is_none();
            is_selected.then(|| Span { status: has_failed.then(|| error("no route matched")), ..span })
        }));
        for (number, tried) in (1..).zip(self.report.tries) {
            self.add_try(number, tried, &mut spans);
        }
        spans
    }

    fn span(&self, id: SpanId, parent: SpanId, name: String, kind: SpanKind, (start, end): (Instant, Instant)) -> Span {
        Span {
            trace_id: trace_bytes(self.ids.trace),
            span_id: span_bytes(id),
            parent_span_id: span_bytes(parent),
            name,
            kind: kind.into(),
            start_time_unix_nano: self.report.clock.unix_ns(start),
            end_time_unix_nano: self.report.clock.unix_ns(end),
            ..Span::default()
        }
    }

    fn root(&self, exchange: &Exchange<'_>) -> Span {
        let request = exchange.request;
        let details = exchange.details;
        let scheme = details.scheme();
        let host = details.host();
        let redaction = RequestRedaction { directory: exchange.directory, credential: exchange.credential };
        let target = redaction.on_route(details.credential_names()).target(&request.target);
        let target = String::from_utf8_lossy(&target);
        let route = details.route().and_then(|route| {
            let doc = route.doc();
            Some(doc.get("paths")?.get(0)?.as_str()?.to_owned())
        });
        let mut attributes = vec![
            text("http.method", request.method.as_str()),
            text("http.url", format!("{scheme}://{host}{target}")),
            text("http.host", host),
            text("http.scheme", scheme),
            text("http.flavor", if request.version == Version::HTTP_2 { "2.0" } else { "1.1" }),
            text("http.client_ip", exchange.client_ip.to_string()),
            text("net.peer.ip", details.peer_ip().to_string()),
            text("kong.request.id", details.request_id()),
            text("http.route", route.unwrap_or_default()),
        ];
        attributes.push(attribute("http.status_code", AttributeValue::Integer(self.report.summary.status.into())));
        let times = (self.report.clock.started, self.report.ended);
        let span = self.span(self.ids.root, SpanId::default(), "kong".to_owned(), SpanKind::Server, times);
        Span { parent_span_id: self.ids.parent.map(span_bytes).unwrap_or_default(), attributes, ..span }
    }

    /// Adds the spans of a try. `number` is 1 for the first one.
    fn add_try(&self, number: usize, tried: &TryRecord, spans: &mut Vec<Span>) {
        let peer = || {
            let number = |key, value: f64| attribute(key, AttributeValue::Number(value));
            (text("net.peer.ip", tried.address.ip().to_string()), number("net.peer.port", tried.address.port().into()))
        };
        if self.selection.dns_query && tried.host.parse::<IpAddr>().is_err() {
            let times = (tried.began, tried.selected);
            let span = self.span(SpanId::new(), self.ids.root, "kong.dns".to_owned(), SpanKind::Client, times);
            let attributes = vec![
                text("dns.record.domain", &*tried.host),
                attribute("dns.record.port", AttributeValue::Number(tried.address.port().into())),
                text("dns.record.ip", tried.address.ip().to_string()),
            ];
            spans.push(Span { attributes, ..span });
        }
        if !self.selection.balancer {
            return;
        }
        let is_last = number == self.report.tries.len();
        let id = if is_last { self.ids.upstream } else { SpanId::new() };
        let end = if is_last && tried.failure.is_none() { self.report.ended } else { tried.ended };
        let span = self.span(id, self.ids.root, "kong.balancer".to_owned(), SpanKind::Client, (tried.began, end));
        let (ip, port) = peer();
        let try_count = attribute("try_count", AttributeValue::Number(number as f64));
        let mut attributes = vec![try_count, ip, port, text("net.peer.name", &*tried.host)];
        let mut events = Vec::new();
        if tried.failure.is_some() {
            attributes.push(attribute("http.status_code", AttributeValue::Integer(tried.status.into())));
            events.extend((!is_last).then(|| self.event(tried.ended, "retry")));
        }
        let status = tried.failure.map(|_| error("the try failed"));
        spans.push(Span { attributes, events, status, ..span });
        if let Some(times) = tried.connecting {
            let span = self.span(SpanId::new(), id, "kong.connect".to_owned(), SpanKind::Client, times);
            let (ip, port) = peer();
            spans.push(Span { attributes: vec![ip, port], ..span });
        }
    }

    fn event(&self, time: Instant, name: &str) -> Event {
        let attributes: Vec<KeyValue> = Vec::new();
        Event { time_unix_nano: self.report.clock.unix_ns(time), name: name.to_owned(), attributes }
    }
}

fn error(message: &str) -> Status {
    Status { message: message.to_owned(), code: StatusCode::Error.into() }
}
