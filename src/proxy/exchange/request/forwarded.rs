//! Adds the headers that describe the client and its request to the upstream: `X-Forwarded-*`, `X-Real-IP`, `Via`, and
//! others.
//!
//! `X-Forwarded-*` headers from a trusted peer are forwarded, and missing ones are added. Headers from other peers are
//! replaced, except for `X-Forwarded-For`, to which the gateway always appends the peer's address, as Kong does. Values
//! that are the same for all requests of a connection are created once and shared.

use std::net::IpAddr;

use http::header::{HeaderMap, HeaderValue};

use crate::http1::added::{AddedHeaders, AddedValue, append_to_list};
use crate::http1::fields::{HopByHop, RequestFields};
use crate::http1::header_name::StaticHeaderName;
use crate::plugin::exchange::variables::VariableEdits;
use crate::proxy::exchange::request::request_id::RequestId;
use crate::proxy::header_names::{
    CONNECTION, REQUEST_ID, TE, UPGRADE, VIA, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PATH, X_FORWARDED_PORT,
    X_FORWARDED_PREFIX, X_FORWARDED_PROTO, X_REAL_IP,
};

/// Data of one request from which the headers are built.
pub struct ForwardedFacts<'a> {
    /// Whether the TCP peer is in `trusted_ips`.
    pub is_peer_trusted: bool,
    /// `peer_ip` as a header value.
    pub peer_value: &'a HeaderValue,
    pub peer_ip: IpAddr,
    pub client_ip: IpAddr,
    pub is_tls: bool,
    pub port: &'a HeaderValue,
    /// The requested host as the client sent it.
    pub host: &'a HeaderValue,
    /// The path before normalisation, without the query.
    pub path: &'a [u8],
    /// The prefix that `strip_path` removed from the path.
    pub prefix: Option<&'a [u8]>,
    /// The gateway's entry for `Via`, such as `1.1 tidegate/0.2.0`.
    pub via: &'a HeaderValue,
    /// `None` if `X-Kong-Request-Id` is not sent to upstreams.
    pub request_id: Option<&'a RequestId>,
    pub fields: RequestFields,
    /// Hop-by-hop headers of the request, which are not forwarded.
    pub hop_by_hop: &'a HopByHop,
}

/// Adds all headers of this module to `added`. `headers`: the request's headers as the client sent them.
pub fn add_forwarded<'a>(added: &mut AddedHeaders<'a>, headers: &HeaderMap, facts: &ForwardedFacts<'a>) {
    add_addresses(added, headers, facts);
    let mut set = |name: &'static StaticHeaderName, default| {
        let is_forwarded = facts.is_peer_trusted && is_forwarded(name, facts);
        added.push(name, forwarded_or_default(headers, name, is_forwarded, default));
    };
    set(&X_FORWARDED_PROTO, Some(AddedValue::Static(if facts.is_tls { "https" } else { "http" })));
    set(&X_FORWARDED_HOST, host_value(facts.host));
    set(&X_FORWARDED_PORT, Some(AddedValue::Borrowed(facts.port)));
    set(&X_FORWARDED_PATH, AddedValue::text(facts.path));
    set(&X_FORWARDED_PREFIX, facts.prefix.and_then(AddedValue::text));
    added.push(&VIA, append_to_list(forwarded_values(headers, &VIA, facts), facts.via));
    if let Some(id) = facts.request_id {
        added.push(&REQUEST_ID, id.value());
    }
    add_connection(added, &facts.fields);
}

/// Replaces the headers whose variables plugins have set, such as `upstream_x_forwarded_proto`.
#[cold]
pub fn apply_edits(added: &mut AddedHeaders<'_>, edits: &VariableEdits) {
    let addresses = [&X_FORWARDED_FOR, &X_FORWARDED_HOST, &X_FORWARDED_PORT, &VIA];
    for name in addresses.into_iter().chain([&X_FORWARDED_PROTO, &X_FORWARDED_PATH, &X_FORWARDED_PREFIX]) {
        if let Some((_, value)) = edits.added_headers.iter().find(|(set, _)| *set == name.lower) {
            added.set(name, value.clone().map_or(AddedValue::Removed, AddedValue::Owned));
        }
    }
}

/// Returns the client's values of a header, or none if the header is hop-by-hop.
fn forwarded_values<'h>(
    headers: &'h HeaderMap,
    name: &'static StaticHeaderName,
    facts: &ForwardedFacts<'_>,
) -> impl Iterator<Item = &'h HeaderValue> {
    is_forwarded(name, facts).then(|| headers.get_all(&name.header).iter()).into_iter().flatten()
}

/// Whether the request may have the field and it is not hop-by-hop.
fn is_forwarded(name: &StaticHeaderName, facts: &ForwardedFacts<'_>) -> bool {
    facts.fields.may_have(name) && !facts.hop_by_hop.contains(&name.header, name.bloom_bit)
}

/// Whether the client uses HTTPS, according to `X-Forwarded-Proto` from a trusted peer, or else to the connection.
pub fn is_https(headers: &HeaderMap, is_peer_trusted: bool, is_tls: bool) -> bool {
    match is_peer_trusted.then(|| headers.get(&X_FORWARDED_PROTO.header)).flatten() {
        Some(stated) => stated == "https",
        None => is_tls,
    }
}

/// Returns the requested host: `X-Forwarded-Host` from a trusted peer, or else `host` in lower case and without the
/// port.
pub fn host(headers: &HeaderMap, is_peer_trusted: bool, host: &str) -> String {
    let stated = headers.get(&X_FORWARDED_HOST.header).filter(|_| is_peer_trusted);
    let stated = stated.and_then(|stated| stated.to_str().ok());
    stated.map_or_else(|| String::from_utf8_lossy(without_port(host.as_bytes())).to_ascii_lowercase(), str::to_owned)
}

/// Adds `X-Forwarded-For` and `X-Real-IP`.
fn add_addresses<'a>(added: &mut AddedHeaders<'a>, headers: &HeaderMap, facts: &ForwardedFacts<'a>) {
    let client = if facts.client_ip == facts.peer_ip {
        AddedValue::Borrowed(facts.peer_value)
    } else {
        let text = HeaderValue::try_from(facts.client_ip.to_string());
        text.map_or(AddedValue::Borrowed(facts.peer_value), AddedValue::Owned)
    };
    let forwarded_for = match append_to_list(forwarded_values(headers, &X_FORWARDED_FOR, facts), facts.peer_value) {
        // The client sent no list.
        AddedValue::Borrowed(_) => client.clone(),
        list => list,
    };
    added.push(&X_FORWARDED_FOR, forwarded_for);
    added.push(&X_REAL_IP, client);
}

/// Adds the hop-by-hop headers of the connection to the upstream.
fn add_connection(added: &mut AddedHeaders<'_>, fields: &RequestFields) {
    if fields.upgrades_to_websocket {
        added.push(&CONNECTION, AddedValue::Static("keep-alive, Upgrade"));
        added.push(&UPGRADE, AddedValue::Static("websocket"));
    } else {
        added.push(&CONNECTION, AddedValue::Static("keep-alive"));
    }
    if fields.accepts_trailers {
        added.push(&TE, AddedValue::Static("trailers"));
    }
}

/// Returns the first value that a trusted peer sent, or else `default`. Without either, the header is removed.
fn forwarded_or_default<'a>(
    headers: &HeaderMap,
    name: &StaticHeaderName,
    is_peer_trusted: bool,
    default: Option<AddedValue<'a>>,
) -> AddedValue<'a> {
    let stated = is_peer_trusted.then(|| headers.get(&name.header)).flatten();
    stated.map(|stated| AddedValue::Owned(stated.clone())).or(default).unwrap_or(AddedValue::Removed)
}

/// Returns the host in lower case and without the port. Borrows in the usual case that the host is in lower case.
fn host_value(host: &HeaderValue) -> Option<AddedValue<'_>> {
    let host = without_port(host.as_bytes());
    if host.iter().any(u8::is_ascii_uppercase) {
        return HeaderValue::from_bytes(&host.to_ascii_lowercase()).ok().map(AddedValue::Owned);
    }
    AddedValue::text(host)
}

fn without_port(host: &[u8]) -> &[u8] {
    match host.iter().rposition(|&byte| byte == b':') {
        Some(colon) if !host[colon..].contains(&b']') => &host[..colon],
        _ => host,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const ID: &str = "77777777777777777777777777777777";

    fn written(is_peer_trusted: bool, client: &str, sent: &[(&'static str, &str)], prefix: Option<&str>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in sent {
            headers.append(*name, value.parse().unwrap());
        }
        let fields = RequestFields::read(&headers, http::Version::HTTP_11).unwrap();
        let facts = ForwardedFacts {
            is_peer_trusted,
            peer_value: &HeaderValue::from_static("127.0.0.1"),
            peer_ip: "127.0.0.1".parse().unwrap(),
            client_ip: client.parse().unwrap(),
            is_tls: false,
            port: &HeaderValue::from_static("8000"),
            host: &HeaderValue::from_static("Web.Test:8080"),
            path: b"/pre/x%20y",
            prefix: prefix.map(str::as_bytes),
            via: &HeaderValue::from_static("1.1 tidegate/0"),
            request_id: Some(&RequestId([b'7'; 32])),
            fields,
            hop_by_hop: &HopByHop::new(&headers, &fields),
        };
        let mut added = AddedHeaders::default();
        add_forwarded(&mut added, &headers, &facts);
        added.drain_into(&mut headers);
        headers
    }

    fn check(headers: &HeaderMap, expected: &[(&str, Option<&str>)]) {
        for (name, value) in expected {
            let found = headers.get_all(*name).iter().map(|value| value.to_str().unwrap()).collect::<Vec<_>>();
            assert_eq!(found, value.iter().copied().collect::<Vec<_>>(), "{name}");
        }
    }

    #[test]
    fn client_and_request_are_described_to_the_upstream() {
        let headers = written(false, "127.0.0.1", &[], Some("/pre"));
        let expected = [
            ("x-real-ip", Some("127.0.0.1")),
            ("x-forwarded-for", Some("127.0.0.1")),
            ("x-forwarded-proto", Some("http")),
            ("x-forwarded-host", Some("web.test")),
            ("x-forwarded-port", Some("8000")),
            ("x-forwarded-path", Some("/pre/x%20y")),
            ("x-forwarded-prefix", Some("/pre")),
            ("via", Some("1.1 tidegate/0")),
            ("x-kong-request-id", Some(ID)),
            ("connection", Some("keep-alive")),
            ("upgrade", None),
            ("te", None),
        ];
        check(&headers, &expected);
    }

    const SENT: &[(&str, &str)] = &[
        ("x-forwarded-for", "10.1.2.3"),
        ("x-forwarded-proto", "https"),
        ("x-forwarded-host", "other.test"),
        ("x-forwarded-port", "443"),
        ("x-forwarded-path", "/other"),
        ("x-forwarded-prefix", "/pfx"),
        ("x-real-ip", "10.9.9.9"),
        ("x-kong-request-id", "mine"),
        ("via", "1.0 first"),
    ];

    #[test]
    fn headers_from_untrusted_peers_are_replaced() {
        let headers = written(false, "127.0.0.1", SENT, None);
        let expected = [
            ("x-forwarded-for", Some("10.1.2.3, 127.0.0.1")),
            ("x-real-ip", Some("127.0.0.1")),
            ("x-forwarded-proto", Some("http")),
            ("x-forwarded-host", Some("web.test")),
            ("x-forwarded-port", Some("8000")),
            ("x-forwarded-path", Some("/pre/x%20y")),
            ("x-forwarded-prefix", None),
            ("x-kong-request-id", Some(ID)),
            ("via", Some("1.0 first, 1.1 tidegate/0")),
        ];
        check(&headers, &expected);
    }

    #[test]
    fn headers_from_trusted_peers_are_forwarded() {
        let headers = written(true, "10.1.2.3", SENT, Some("/ours"));
        let expected = [
            ("x-forwarded-for", Some("10.1.2.3, 127.0.0.1")),
            ("x-real-ip", Some("10.1.2.3")),
            ("x-forwarded-proto", Some("https")),
            ("x-forwarded-host", Some("other.test")),
            ("x-forwarded-port", Some("443")),
            ("x-forwarded-path", Some("/other")),
            ("x-forwarded-prefix", Some("/pfx")),
        ];
        check(&headers, &expected);
        check(&written(true, "127.0.0.1", &[], Some("/ours")), &[("x-forwarded-prefix", Some("/ours"))]);
    }

    #[test]
    fn first_value_is_forwarded_and_lists_are_joined() {
        let sent = [
            ("x-forwarded-proto", "https"),
            ("x-forwarded-proto", "http"),
            ("x-forwarded-for", "1.1.1.1"),
            ("x-forwarded-for", "2.2.2.2"),
        ];
        let headers = written(true, "127.0.0.1", &sent, None);
        check(
            &headers,
            &[("x-forwarded-proto", Some("https")), ("x-forwarded-for", Some("1.1.1.1, 2.2.2.2, 127.0.0.1"))],
        );
    }

    #[test]
    fn websocket_upgrade_and_trailers_are_requested_from_the_upstream() {
        let mut headers = HeaderMap::new();
        let mut added = AddedHeaders::default();
        let fields = RequestFields { upgrades_to_websocket: true, accepts_trailers: true, ..RequestFields::default() };
        add_connection(&mut added, &fields);
        added.drain_into(&mut headers);
        check(
            &headers,
            &[("connection", Some("keep-alive, Upgrade")), ("upgrade", Some("websocket")), ("te", Some("trailers"))],
        );
    }

    #[test]
    fn scheme_and_host_headers_are_accepted_from_trusted_peers_only() {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-proto", HeaderValue::from_static("https"));
        headers.insert("x-forwarded-host", HeaderValue::from_static("front.test"));
        assert!(
            is_https(&headers, true, false) && !is_https(&headers, false, false) && is_https(&headers, false, true)
        );
        assert_eq!(host(&headers, true, "a:1"), "front.test");
        assert_eq!(host(&headers, false, "A.test:1"), "a.test");
        assert_eq!(host(&headers, false, "[::1]:8000"), "[::1]");
        assert_eq!(host(&headers, false, "[::1]"), "[::1]");
    }
}
