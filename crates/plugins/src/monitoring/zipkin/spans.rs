//! Writes the spans of one exchange in Zipkin's JSON format (version 2), with Kong's names and tags.
//!
//! The span of the exchange has the kind `SERVER`. It has children of the kind `CLIENT`: one for each try, and one for
//! the proxying, which begins with the phase `access` and includes all tries. The upstream gets the id of the latter.
//! With `phase_duration_flavor`, starts and ends of the phases are annotations, or their durations are tags.

use std::net::SocketAddr;
use std::time::Instant;

use http::Version;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::recorder::{ExchangePart, TracedPhase};
use tidegate_core::plugin::trace::report::TraceReport;
use tidegate_core::plugin::values::trace_ids::SpanId;
use tidegate_core::traffic::redaction::proxy_path;
use tidegate_entity::{Doc, Entity};

use crate::monitoring::zipkin::config::{PhaseFlavor, SpanName, ZipkinConfig};

/// The ids of a trace that is reported.
pub struct ZipkinIds {
    /// The trace id in hexadecimal digits.
    pub trace: String,
    /// The span of the whole exchange.
    pub request: SpanId,
    /// Its parent.
    pub parent: Option<SpanId>,
    /// The span that the request to the upstream names.
    pub proxy: SpanId,
}

/// Writes the spans of one exchange.
pub struct SpanWriter<'a, 'e> {
    pub config: &'a ZipkinConfig,
    /// Id of this node.
    pub node: &'a str,
    pub ids: &'a ZipkinIds,
    pub exchange: &'a Exchange<'e>,
    pub report: &'a TraceReport<'a>,
}

/// The parts of a span that differ.
struct SpanParts {
    id: SpanId,
    parent: Option<SpanId>,
    kind: &'static str,
    name: String,
    times: (Instant, Instant),
    /// Port and address of the other side.
    peer: Option<SocketAddr>,
    /// Name of the service on the other side.
    service: Option<String>,
    tags: Doc,
    annotations: Vec<Value>,
}

impl SpanWriter<'_, '_> {
    /// Returns the spans as JSON objects, separated by commas.
    pub fn spans(&self) -> String {
        let name = match self.config.http_span_name {
            SpanName::Method => self.exchange.request.method.to_string(),
            SpanName::MethodPath => format!("{} {}", self.exchange.request.method, self.path()),
        };
        let tries = (1..=self.report.tries.len()).map(|number| self.balancer(&name, number));
        let spans: Vec<_> =
            tries.chain([self.proxy(&name), self.request(name.clone())]).map(|span| self.json(span)).collect();
        spans.join(",")
    }

    fn path(&self) -> String {
        String::from_utf8_lossy(&proxy_path(self.exchange.request.target.path())).into_owned()
    }

    /// Returns the span of the whole exchange.
    fn request(&self, name: String) -> SpanParts {
        let config = self.config;
        let exchange = self.exchange;
        let details = self.exchange.details;
        let protocol = if exchange.request.version == Version::HTTP_2 { "HTTP/2" } else { "HTTP/1.1" };
        let mut tags = Doc::new();
        set(&mut tags, "lc", "kong");
        set(&mut tags, "http.method", exchange.request.method.as_str());
        set(&mut tags, "http.host", details.host());
        set(&mut tags, "http.path", self.path());
        set(&mut tags, "http.protocol", protocol);
        for tag in config.static_tags.iter().flatten() {
            set(&mut tags, &tag.name, tag.value.as_str());
        }
        for value in exchange.request.header_map().get_all(&config.tags_header) {
            request_tags(&String::from_utf8_lossy(value.as_bytes()), &mut tags);
        }
        set(&mut tags, "http.status_code", self.report.summary.status.to_string());
        set(&mut tags, "kong.node.id", self.node);
        if let Some(consumer) = exchange.consumer {
            set(&mut tags, "kong.consumer", consumer.id.to_string());
        }
        if let Some(credential) = exchange.credential.filter(|_| config.include_credential) {
            set(&mut tags, "kong.credential", credential.id.to_string());
        }
        let started = self.report.clock.started;
        let rewrite = self.phase(TracedPhase::Rewrite).unwrap_or((started, started));
        let mut annotations = Vec::new();
        self.add_phase("rewrite", ["krs", "krf"], rewrite, &mut tags, &mut annotations);
        SpanParts {
            id: self.ids.request,
            parent: self.ids.parent,
            kind: "SERVER",
            name,
            times: (self.report.clock.started, self.report.ended),
            peer: Some(SocketAddr::new(exchange.client_ip, details.peer_port())),
            service: None,
            tags,
            annotations,
        }
    }

    /// Returns the span of the proxying: from the phase `access` to the end of the response.
    fn proxy(&self, name: &str) -> SpanParts {
        let last = self.report.tries.last();
        let mut tags = Doc::new();
        let service = self.add_route(&mut tags);
        set(&mut tags, "peer.hostname", last.map_or("", |tried| &tried.host));
        let ended = self.report.ended;
        let access = self.phase(TracedPhase::Access).unwrap_or((ended, ended));
        let response = self.report.response_started.unwrap_or(ended);
        let header_filter = self.phase(TracedPhase::HeaderFilter).unwrap_or((response, response));
        let mut annotations = Vec::new();
        for (phase, names, times) in [
            ("access", ["kas", "kaf"], access),
            ("header_filter", ["khs", "khf"], header_filter),
            ("body_filter", ["kbs", "kbf"], (response, ended)),
        ] {
            self.add_phase(phase, names, times, &mut tags, &mut annotations);
        }
        SpanParts {
            id: self.ids.proxy,
            parent: Some(self.ids.request),
            kind: "CLIENT",
            name: format!("{name} (proxy)"),
            times: (access.0, ended),
            peer: last.map(|tried| tried.address),
            service,
            tags,
            annotations,
        }
    }

    /// Returns the span of a try. `number` is 1 for the first one.
    fn balancer(&self, name: &str, number: usize) -> SpanParts {
        let tried = &self.report.tries[number - 1];
        let mut tags = Doc::new();
        set(&mut tags, "kong.balancer.try", number.to_string());
        if number < self.report.tries.len() {
            set(&mut tags, "error", "true");
            set(&mut tags, "kong.balancer.state", tried.failure.map_or("", TryFailureKind::name));
            set(&mut tags, "http.status_code", tried.status.to_string());
        }
        let service = self.add_route(&mut tags);
        SpanParts {
            id: SpanId::new(),
            parent: Some(self.ids.request),
            kind: "CLIENT",
            name: format!("{name} (balancer try {number})"),
            times: (tried.began, tried.ended),
            peer: Some(tried.address),
            service,
            tags,
            annotations: Vec::new(),
        }
    }

    fn phase(&self, phase: TracedPhase) -> Option<(Instant, Instant)> {
        self.report.times_of(ExchangePart::Phase(phase))
    }

    /// Adds start and end of a phase as annotations, or its duration as a tag.
    fn add_phase(
        &self,
        phase: &str,
        [start_name, end_name]: [&str; 2],
        (start, end): (Instant, Instant),
        tags: &mut Doc,
        annotations: &mut Vec<Value>,
    ) {
        match self.config.phase_duration_flavor {
            PhaseFlavor::Annotations => {
                let annotation = |value: &str, time| json!({ "value": value, "timestamp": self.microseconds(time) });
                annotations.extend([annotation(start_name, start), annotation(end_name, end)]);
            }
            PhaseFlavor::Tags => {
                let duration = end.saturating_duration_since(start).as_millis().to_string();
                set(tags, &format!("kong.{phase}.duration_ms"), duration);
            }
        }
    }

    /// Adds tags with ids and names of the route and its service. Returns the name of the service.
    fn add_route(&self, tags: &mut Doc) -> Option<String> {
        let name = |entity: &Entity| Some(entity.doc().get("name")?.as_str()?.to_owned());
        let mut service_name = None;
        if let Some(service) = self.exchange.details.service() {
            set(tags, "kong.service", service.id().to_string());
            service_name = name(service);
            set(tags, "kong.service_name", service_name.clone().unwrap_or_default());
        }
        if let Some(route) = self.exchange.details.route() {
            set(tags, "kong.route", route.id().to_string());
            set(tags, "kong.route_name", name(route).unwrap_or_default());
        }
        service_name
    }

    fn microseconds(&self, time: Instant) -> u64 {
        self.report.clock.unix_ns(time) / 1_000
    }

    fn json(&self, span: SpanParts) -> String {
        let start = self.microseconds(span.times.0);
        let end = self.microseconds(span.times.1);
        let mut json = json!({
            "traceId": self.ids.trace,
            "id": span.id.to_string(),
            "name": span.name,
            "kind": span.kind,
            "timestamp": start,
            "duration": end.saturating_sub(start),
            "localEndpoint": { "serviceName": self.config.local_service_name },
            "remoteEndpoint": self.endpoint(span.peer, span.service),
        });
        if let Some(parent) = span.parent {
            json["parentId"] = parent.to_string().into();
        }
        if !span.tags.is_empty() {
            json["tags"] = span.tags.into();
        }
        if !span.annotations.is_empty() {
            json["annotations"] = span.annotations.into();
        }
        json.to_string()
    }

    /// Returns the other side of a span; null if nothing is known about it.
    fn endpoint(&self, peer: Option<SocketAddr>, service: Option<String>) -> Value {
        let mut endpoint = Doc::new();
        if let Some(name) = service.or_else(|| self.config.default_service_name.clone()) {
            endpoint.insert("serviceName".to_owned(), name.into());
        }
        if let Some(peer) = peer {
            let family = if peer.is_ipv4() { "ipv4" } else { "ipv6" };
            endpoint.insert(family.to_owned(), peer.ip().to_string().into());
            endpoint.insert("port".to_owned(), peer.port().into());
        }
        if endpoint.is_empty() { Value::Null } else { endpoint.into() }
    }
}

/// Sets a tag, unless the value is empty: Zipkin does not accept empty values.
fn set(tags: &mut Doc, name: &str, value: impl Into<String>) {
    let value = value.into();
    if !value.is_empty() {
        tags.insert(name.to_owned(), value.into());
    }
}

/// Adds the tags of a client's request, such as `a=b; c = d`. Parts of another form are ignored.
fn request_tags(header: &str, tags: &mut Doc) {
    for (name, value) in header.split(';').filter_map(|tag| tag.split_once('=')) {
        let name = name.trim();
        if !name.is_empty() && !name.contains(char::is_whitespace) {
            set(tags, name, value.trim());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_of_requests_are_pairs() {
        let mut tags = Doc::new();
        request_tags(" a=b; c = d e ;x;=1;f g=2;h=", &mut tags);
        assert_eq!(Value::from(tags), json!({ "a": "b", "c": "d e" }));
    }
}
