//! What routes, services and plugins have to do with TCP, TLS and UDP streams.

use serde_json::Value;

#[doc(hidden)]
pub use crate::compat::runs_for_streams;
use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kinds::setting_tags::PROXY_PROTOCOL;

/// The protocols of streams. All others are those of HTTP requests.
pub const STREAM_PROTOCOLS: &[&str] = &["tcp", "tls", "tls_passthrough", "udp"];
/// Texts of which the JSON of an entity with one of these protocols contains one.
pub const STREAM_MARKERS: &[&str] = &["\"tcp", "\"tls", "\"udp"];

/// The header with which a connection to a service begins, to state the address of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    Off,
    /// A line of text.
    V1,
    /// A binary block.
    V2,
}

impl ProxyProtocol {
    /// Returns the value of a service's tag `proxy-protocol`, if it has a valid one.
    pub fn of_service(service: &Doc) -> Option<Self> {
        match PROXY_PROTOCOL.values(service).next()? {
            "off" => Some(Self::Off),
            "v1" => Some(Self::V1),
            "v2" => Some(Self::V2),
            _ => None,
        }
    }
}

/// Whether `protocols` of a route or a plugin contains one of streams.
pub fn has_stream_protocol(entity: &Doc) -> bool {
    strings(entity, "protocols").any(|protocol| STREAM_PROTOCOLS.contains(&protocol))
}

/// Whether the protocol of a service is one of streams.
pub(crate) fn is_for_streams(service: &Doc) -> bool {
    value_at(service, "protocol").as_str().is_some_and(|protocol| STREAM_PROTOCOLS.contains(&protocol))
}

/// Returns the warning about a service whose tag `proxy-protocol` has no effect.
pub(crate) fn service_notice(service: &Doc) -> Option<&'static str> {
    PROXY_PROTOCOL.values(service).next()?;
    if !matches!(value_at(service, "protocol").as_str(), Some("tcp" | "tls" | "tls_passthrough")) {
        return Some("the tag proxy-protocol has an effect only on tcp and tls services");
    }
    ProxyProtocol::of_service(service).is_none().then_some(PROXY_PROTOCOL.warning)
}

/// Returns the elements of a set of strings.
pub(super) fn strings<'a>(doc: &'a Doc, field: &str) -> impl Iterator<Item = &'a str> {
    doc.get(field).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_tag_selects_the_proxy_protocol_or_causes_a_warning() {
        for (protocol, tag, version, warns) in [
            ("tcp", "proxy-protocol:v2", Some(ProxyProtocol::V2), false),
            ("tls", "proxy-protocol:off", Some(ProxyProtocol::Off), false),
            ("tcp", "proxy-protocol:on", None, true),
            ("udp", "proxy-protocol:v1", Some(ProxyProtocol::V1), true),
            ("http", "team:a", None, false),
        ] {
            let service = json!({"protocol": protocol, "tags": [tag]});
            let service = service.as_object().unwrap();
            assert_eq!((ProxyProtocol::of_service(service), service_notice(service).is_some()), (version, warns));
        }
    }
}
