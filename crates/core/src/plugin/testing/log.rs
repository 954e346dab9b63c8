//! Log entries for the tests of log plugins.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method};
use serde_json::{Value, json};
use tidegate_entity::{Entity, Kind};

use crate::plugin::Plugin;
use crate::plugin::entry::{
    HttpLatencies, LogEntry, LogSource, LoggedHttp, LoggedRequest, LoggedResponse, LoggedTraffic,
};
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::testing::ExchangeFixture;
use crate::plugin::values::header_lines::HeaderLines;

/// Creates the entry of a request without a route, changed by `change`.
pub fn log_entry(change: impl FnOnce(&mut LoggedHttp)) -> LogEntry {
    let mut http = LoggedHttp::default();
    change(&mut http);
    LogEntry { traffic: LoggedTraffic::Http(Box::new(http)), ..LogEntry::default() }
}

/// Runs the phase `log` of a plugin.
pub fn log(plugin: &dyn Plugin, entry: LogEntry) {
    plugin.log(&mut ExchangeFixture::get("/").exchange(), &mut Arc::new(entry));
}

/// Creates an entity with these members.
pub fn logged_entity(kind: Kind, doc: Value) -> Arc<Entity> {
    Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
}

/// Creates the entry of a proxied request without a consumer. Its route is `r` and its service `s.test`.
pub fn proxied_entry() -> LogEntry {
    let request = LoggedRequest {
        method: Method::POST,
        uri: Bytes::from_static(b"/a/p%20q?x=1"),
        query: Bytes::from_static(b"x=1"),
        size: 220,
        headers: HeaderMap::from_iter([("x-a".parse().unwrap(), HeaderValue::from_static("v"))]).into(),
        ..LoggedRequest::default()
    };
    let http = LoggedHttp {
        request,
        response: LoggedResponse { status: 200, size: 300, headers: HeaderLines::default() },
        source: LogSource::Upstream,
        latencies: HttpLatencies { kong_ms: 3, proxy_ms: Some(20), request_ms: 25, receive_ms: 2 },
        ..LoggedHttp::default()
    };
    let (route, service) = ("0123abcd-0000-4000-8000-000000000001", "0123abcd-0000-4000-8000-000000000002");
    LogEntry {
        client_ip: "192.0.2.7".parse().unwrap(),
        traffic: LoggedTraffic::Http(Box::new(http)),
        route: Some(logged_entity(Kind::ROUTES, json!({"id": route, "name": "r"}))),
        service: Some(logged_entity(Kind::SERVICES, json!({"id": service, "name": "s.test", "host": "up.test"}))),
        ..LogEntry::default()
    }
}

/// Returns the summary of the exchange that a log entry describes.
pub fn summary(entry: &LogEntry) -> ExchangeSummary<'_> {
    let http = entry.http().unwrap();
    ExchangeSummary {
        route: entry.route.as_ref(),
        service: entry.service.as_ref(),
        consumer: entry.consumer.as_ref(),
        status: http.response.status,
        source: http.source,
        request_bytes: http.request.size,
        response_bytes: http.response.size,
        started_at_ms: entry.started_at_ms,
        latencies: http.latencies,
        trace_id: None,
    }
}
