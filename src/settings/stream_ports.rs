//! Warns about entities for streams that no listener of this node serves.

use serde_json::Value;
use tidegate_entity::kind::plugin_declaration::EntityReview;
use tidegate_entity::kinds::streams::has_stream_protocol;
use tidegate_entity::kinds::upstream::tcp_checks_notice;
use tidegate_entity::{Doc, Kind};

use crate::settings::streams::StreamEntry;

/// The ports of `stream_listen` after `port_maps`, each with the protocols of the routes that it serves.
#[derive(Debug, Default)]
pub(super) struct StreamPorts(Vec<(u16, &'static [&'static str])>);

impl StreamPorts {
    pub(super) fn new<'a>(listen: impl Iterator<Item = &'a StreamEntry>, port_maps: &[(u16, u16)]) -> Self {
        let served = |listener: &StreamEntry| {
            let port = listener.entry.port();
            let mapped = port_maps.iter().find(|(_, listening)| *listening == port);
            let protocols: &[&str] = match (listener.is_udp, listener.entry.ssl()) {
                (true, _) => &["udp"],
                (false, true) => &["tls", "tls_passthrough"],
                (false, false) => &["tcp"],
            };
            (mapped.map_or(port, |(external, _)| *external), protocols)
        };
        Self(listen.map(served).collect())
    }

    fn route_notice(&self, route: &Doc) -> Option<&'static str> {
        let list = |field: &str| route.get(field).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let protocols = list("protocols");
        let destinations = list("destinations");
        let serves = |(port, served): &(u16, &[&str])| {
            let has_port = |destination: &Value| destination["port"].is_null() || destination["port"] == *port;
            served.iter().any(|name| protocols.iter().any(|protocol| protocol == name))
                && (destinations.is_empty() || destinations.iter().any(has_port))
        };
        if self.0.is_empty() {
            return Some("this node has no listener for tcp, tls and udp routes: set stream_listen");
        }
        (!self.0.iter().any(serves)).then_some(
            "no listener of this node has the port and the protocol of this route: add one to stream_listen, with the \
             flag ssl for tls and tls_passthrough, or udp for udp",
        )
    }
}

impl EntityReview for StreamPorts {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str> {
        if kind == Kind::ROUTES && has_stream_protocol(doc) {
            self.route_notice(doc)
        } else if kind == Kind::UPSTREAMS && self.0.is_empty() {
            tcp_checks_notice(doc)
        } else {
            None
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_route_needs_a_listener_with_its_port_and_its_protocol() {
        let listen = ["0.0.0.0:5432", "0.0.0.0:9443 ssl"].map(|text| StreamEntry::parse(text).unwrap());
        let ports = StreamPorts::new(listen.iter(), &[(443, 9443)]);
        for (protocol, destinations, is_served) in [
            ("tcp", json!([{"port": 1}, {"port": 5432}]), true),
            ("tcp", json!([{"ip": "10.0.0.1", "port": null}]), true),
            ("tcp", json!([{"port": 443}]), false),
            ("tls", json!([{"port": 443}]), true),
            ("tls", json!([{"port": 9443}]), false),
            ("tls_passthrough", Value::Null, true),
            ("udp", Value::Null, false),
            ("http", Value::Null, true),
        ] {
            let route = json!({"protocols": [protocol], "destinations": destinations});
            assert_eq!(ports.notice(Kind::ROUTES, route.as_object().unwrap()).is_none(), is_served, "{route}");
        }
    }
}
