//! The headers that describe the client and its request to the upstream: `X-Forwarded-*`, `X-Real-IP`, `Via`, and
//! others.
//!
//! `X-Forwarded-*` headers from a trusted peer are forwarded, and missing ones are added. Headers from other peers are
//! replaced, except for `X-Forwarded-For`, to which the gateway always appends the peer's address, as Kong does.

use std::borrow::Cow;
use std::net::IpAddr;

use http::HeaderValue;
use smallvec::SmallVec;
use tidegate_core::http1::added::AddedValue;
use tidegate_core::http1::edits::HeaderEdits;
use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::fields::{HopByHop, RequestFields};
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::http1::header_name::{NameSet, StaticHeaderName};
use tidegate_core::http1::write::PassedFields;
use tidegate_core::plugin::exchange::variables::VariableEdits;

use crate::exchange::request::client_address::address_text;
use crate::exchange::request::request_id::RequestId;
use crate::header_names::{
    CONNECTION, REQUEST_ID, TE, UPGRADE, VIA, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PATH, X_FORWARDED_PORT,
    X_FORWARDED_PREFIX, X_FORWARDED_PROTO, X_REAL_IP,
};

/// The text of a header, without control characters. `None`: the header is not sent.
type Value<'a> = Option<Cow<'a, [u8]>>;

/// Declares `ForwardedHeaders` with a member for each header, so that its writer copies constant names.
macro_rules! forwarded_headers {
    ($($member:ident: $name:ident $lower:literal $spelled:literal,)*) => {
        /// The headers that the gateway adds to one request.
        pub struct ForwardedHeaders<'a> {
            $($member: Value<'a>,)*
        }

        const NAMES: NameSet = NameSet::new(&[$($lower),*]);

        impl<'a> ForwardedHeaders<'a> {
            /// Appends the header lines in the format of HTTP/1.1.
            pub fn write(&self, out: &mut Vec<u8>) {
                $(if let Some(value) = &self.$member {
                    out.extend_from_slice(concat!($spelled, ": ").as_bytes());
                    out.extend_from_slice(value);
                    out.extend_from_slice(b"\r\n");
                })*
            }

            /// Returns the headers that are sent.
            pub fn lines(&self) -> impl Iterator<Item = (&'static StaticHeaderName, &[u8])> {
                [$((&$name, &self.$member)),*].into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)))
            }

            fn value_mut(&mut self, lower: &str) -> Option<&mut Value<'a>> {
                match lower {
                    $($lower => Some(&mut self.$member),)*
                    _ => None,
                }
            }
        }
    };
}

forwarded_headers! {
    forwarded_for: X_FORWARDED_FOR "x-forwarded-for" "X-Forwarded-For",
    real_ip: X_REAL_IP "x-real-ip" "X-Real-IP",
    proto: X_FORWARDED_PROTO "x-forwarded-proto" "X-Forwarded-Proto",
    host: X_FORWARDED_HOST "x-forwarded-host" "X-Forwarded-Host",
    port: X_FORWARDED_PORT "x-forwarded-port" "X-Forwarded-Port",
    path: X_FORWARDED_PATH "x-forwarded-path" "X-Forwarded-Path",
    prefix: X_FORWARDED_PREFIX "x-forwarded-prefix" "X-Forwarded-Prefix",
    via: VIA "via" "Via",
    request_id: REQUEST_ID "x-kong-request-id" "X-Kong-Request-Id",
    connection: CONNECTION "connection" "Connection",
    upgrade: UPGRADE "upgrade" "Upgrade",
    te: TE "te" "TE",
}

/// Data of one request from which the headers are built.
pub struct ForwardedFacts<'a> {
    /// Whether the TCP peer is in `trusted_ips`.
    pub is_peer_trusted: bool,
    /// `peer_ip` as text.
    pub peer_text: &'a [u8],
    pub peer_ip: IpAddr,
    pub client_ip: IpAddr,
    pub is_tls: bool,
    pub port: &'a HeaderValue,
    /// The requested host as the client sent it, after `admit` has checked it.
    pub host: &'a [u8],
    /// The path before normalisation, without the query.
    pub path: &'a [u8],
    /// The prefix that `strip_path` removed from the path. It is percent-decoded, so it may have control characters.
    pub prefix: Option<&'a [u8]>,
    /// The gateway's entry for `Via`, such as `1.1 tidegate/0.2.0`.
    pub via: &'a HeaderValue,
    /// `None` if `X-Kong-Request-Id` is not sent to upstreams.
    pub request_id: Option<&'a RequestId>,
    pub fields: RequestFields,
    /// Hop-by-hop headers of the request, which are not forwarded.
    pub hop_by_hop: &'a HopByHop,
}

impl<'a> ForwardedHeaders<'a> {
    /// `headers`: the request's headers as the client sent them.
    #[inline(always)]
    pub fn new(headers: HeadFields<'a>, facts: &ForwardedFacts<'a>) -> Self {
        let text = |text: &'a [u8]| Some(Cow::Borrowed(text));
        let peer = facts.peer_text;
        let is_upgrade = facts.fields.upgrades_to_websocket;
        let client =
            if facts.client_ip == facts.peer_ip { Cow::Borrowed(peer) } else { address_text(facts.client_ip).into() };
        let mut added = Self {
            forwarded_for: Some(client.clone()),
            real_ip: Some(client),
            proto: text(if facts.is_tls { b"https" } else { b"http" }),
            host: Some(host_value(facts.host)),
            port: text(facts.port.as_bytes()),
            path: text(facts.path),
            prefix: facts.prefix.filter(|prefix| AddedValue::text(prefix).is_some()).and_then(text),
            via: text(facts.via.as_bytes()),
            request_id: facts.request_id.and_then(|id| text(&id.0)),
            connection: text(if is_upgrade { b"keep-alive, Upgrade" } else { b"keep-alive" }),
            upgrade: text(b"websocket").filter(|_| is_upgrade),
            te: text(b"trailers").filter(|_| facts.fields.accepts_trailers),
        };
        if facts.is_peer_trusted || facts.fields.may_have(&X_FORWARDED_FOR) || facts.fields.may_have(&VIA) {
            added.adopt_received(headers, facts);
        }
        added
    }

    /// Extends the client's lists, and takes over the first value of each header that a trusted peer has sent.
    #[inline(never)]
    fn adopt_received(&mut self, headers: HeadFields<'a>, facts: &ForwardedFacts<'a>) {
        let is_passed = |name: &StaticHeaderName| {
            facts.fields.may_have(name) && !facts.hop_by_hop.contains(&name.header, name.bloom_bit)
        };
        let lists =
            [(&X_FORWARDED_FOR, &mut self.forwarded_for, facts.peer_text), (&VIA, &mut self.via, facts.via.as_bytes())];
        for (name, value, own) in lists.into_iter().filter(|(name, ..)| is_passed(name)) {
            let members: SmallVec<[&[u8]; 4]> = headers.values(&name.header).chain([own]).collect();
            if members.len() > 1 {
                *value = Some(Cow::Owned(members.join(&b", "[..])));
            }
        }
        let stated = [
            (&X_FORWARDED_PROTO, &mut self.proto),
            (&X_FORWARDED_HOST, &mut self.host),
            (&X_FORWARDED_PORT, &mut self.port),
            (&X_FORWARDED_PATH, &mut self.path),
            (&X_FORWARDED_PREFIX, &mut self.prefix),
        ];
        for (name, value) in stated.into_iter().filter(|(name, _)| facts.is_peer_trusted && is_passed(name)) {
            if let Some(first) = headers.first(&name.header) {
                *value = Some(Cow::Borrowed(first));
            }
        }
    }

    /// Replaces the headers whose variables plugins have set, such as `upstream_x_forwarded_proto`.
    #[cold]
    pub fn apply_edits(&mut self, edits: &VariableEdits) {
        let addresses = [&X_FORWARDED_FOR, &X_FORWARDED_HOST, &X_FORWARDED_PORT, &VIA];
        for name in addresses.into_iter().chain([&X_FORWARDED_PROTO, &X_FORWARDED_PATH, &X_FORWARDED_PREFIX]) {
            let edited = edits.added_headers.iter().find(|(set, _)| *set == name.lower);
            if let Some(((_, edited), value)) = edited.zip(self.value_mut(name.lower)) {
                *value = edited.as_ref().map(|edited| edited.as_bytes().to_vec().into());
            }
        }
    }

    /// Whether a field of the client or of a plugin gives way to these headers.
    pub fn replaces(&self, line: FieldLine<'_>) -> bool {
        let optional = [(REQUEST_ID.lower, &self.request_id), (UPGRADE.lower, &self.upgrade), (TE.lower, &self.te)];
        if NAMES.contains(line.name, line.bloom_bit) {
            return !optional.iter().any(|(name, value)| value.is_none() && line.is(name));
        }
        // Only the names that begin with `x` have hyphens.
        matches!(line.name.first(), Some(b'x' | b'X')) && line.name.iter().any(is_odd) && is_spelled_oddly(line)
    }
}

/// Whether a byte of a header name is punctuation that servers may read as `-`: CGI and WSGI read `_` so, and PHP `.`.
fn is_odd(byte: &u8) -> bool {
    *byte != b'-' && !byte.is_ascii_alphanumeric()
}

/// Whether a field is one of the gateway's with other punctuation in place of `-`.
#[cold]
fn is_spelled_oddly(line: FieldLine<'_>) -> bool {
    let dashed: SmallVec<[u8; 32]> = line.name.iter().map(|byte| if is_odd(byte) { b'-' } else { *byte }).collect();
    NAMES.contains(&dashed, line.bloom_bit)
}

/// Returns the other fields for the upstream. `replaces` calls `ForwardedHeaders::replaces`.
pub fn passed_fields<'a>(
    hop_by_hop: &'a HopByHop,
    edits: &'a HeaderEdits,
    replaces: &'a dyn Fn(FieldLine<'_>) -> bool,
) -> PassedFields<'a> {
    PassedFields { hop_by_hop, edits, added_filter: NAMES.bloom_filter(), is_added: replaces }
}

/// Whether the client uses HTTPS, according to `X-Forwarded-Proto` from a trusted peer, or else to the connection.
#[inline(always)]
pub fn is_https(headers: HeadFields<'_>, is_peer_trusted: bool, is_tls: bool) -> bool {
    match is_peer_trusted.then(|| headers.first(&X_FORWARDED_PROTO.header)).flatten() {
        Some(stated) => stated == b"https",
        None => is_tls,
    }
}

/// Returns the requested host: `X-Forwarded-Host` from a trusted peer, or else `host` in lower case and without the
/// port.
pub fn host(headers: HeadFields<'_>, is_peer_trusted: bool, host: &str) -> String {
    let stated = headers.first(&X_FORWARDED_HOST.header).filter(|stated| is_peer_trusted && stated.is_ascii());
    let stated = stated.and_then(|stated| str::from_utf8(stated).ok());
    stated.map_or_else(|| String::from_utf8_lossy(without_port(host.as_bytes())).to_ascii_lowercase(), str::to_owned)
}

/// Returns the host in lower case and without the port. Borrows in the usual case that the host is in lower case.
#[inline(always)]
fn host_value(host: &[u8]) -> Cow<'_, [u8]> {
    let host = without_port(host);
    if host.iter().any(u8::is_ascii_uppercase) { Cow::Owned(host.to_ascii_lowercase()) } else { Cow::Borrowed(host) }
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
    use http::HeaderMap;
    use tidegate_core::http1::write::write_line;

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
            peer_text: b"127.0.0.1",
            peer_ip: "127.0.0.1".parse().unwrap(),
            client_ip: client.parse().unwrap(),
            is_tls: false,
            port: &HeaderValue::from_static("8000"),
            host: b"Web.Test:8080",
            path: b"/pre/x%20y",
            prefix: prefix.map(str::as_bytes),
            via: &HeaderValue::from_static("1.1 tidegate/0"),
            request_id: Some(&RequestId([b'7'; 32])),
            fields,
            hop_by_hop: &HopByHop::new(&headers, &fields),
        };
        let added = ForwardedHeaders::new(HeadFields::Mapped(&headers), &facts);
        let kept = headers.iter().filter(|(name, value)| !added.replaces(FieldLine::of(name, value)));
        let lines = added.lines().map(|(name, value)| (name.header.clone(), value.try_into().unwrap()));
        let (mut text, mut expected) = (Vec::new(), Vec::new());
        added.write(&mut text);
        added.lines().for_each(|(name, value)| write_line(&mut expected, name.capitalised.as_bytes(), value));
        assert_eq!(text, expected);
        kept.map(|(name, value)| (name.clone(), value.clone())).chain(lines).collect()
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
    fn a_prefix_with_control_characters_is_not_sent() {
        check(&written(false, "127.0.0.1", SENT, Some("/a\r\nb: c")), &[("x-forwarded-prefix", None)]);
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
        let headers = written(
            false,
            "127.0.0.1",
            &[("connection", "upgrade"), ("upgrade", "WebSocket"), ("te", "trailers")],
            None,
        );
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
        let headers = HeadFields::Mapped(&headers);
        assert!(is_https(headers, true, false) && !is_https(headers, false, false) && is_https(headers, false, true));
        assert_eq!(host(headers, true, "a:1"), "front.test");
        assert_eq!(host(headers, false, "A.test:1"), "a.test");
        assert_eq!(host(headers, false, "[::1]:8000"), "[::1]");
        assert_eq!(host(headers, false, "[::1]"), "[::1]");
    }
}
