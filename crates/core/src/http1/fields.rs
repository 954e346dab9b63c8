//! Reads the request header fields that control the body's framing and the connection.

use http::Version;
use http::header::{CONNECTION, HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::http1::framing::Framing;
use crate::http1::head_fields::HeadFields;
use crate::http1::header_name::{NameSet, StaticHeaderName, bloom_bit, is_spelling_of};
use crate::http1::{InvalidHead, parse_decimal};

/// Values of the framing and connection fields of one request. All fields are read in one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestFields {
    /// Value of `Content-Length`, in bytes.
    pub content_length: Option<u64>,
    /// Whether the request has `Transfer-Encoding: chunked`.
    pub chunked: bool,
    /// Number of `Host` fields.
    pub host_count: usize,
    /// Whether `Connection` lists `close`.
    pub close: bool,
    /// Whether `Connection` lists `keep-alive`.
    pub keep_alive: bool,
    /// Whether `Connection` lists names other than `keep-alive`, `close` and `upgrade`. These are names of hop-by-hop
    /// fields.
    pub lists_field_names: bool,
    /// Whether the request asks for a switch to WebSocket: HTTP/1.1, the first `Upgrade` field is `websocket`, and
    /// `Connection` lists `upgrade` (RFC 9110 §7.8).
    pub upgrades_to_websocket: bool,
    /// Whether `TE` lists `trailers`.
    pub accepts_trailers: bool,
    /// Whether the request has `Expect: 100-continue`.
    pub expects_continue: bool,
    /// Bloom filter of all field names; see `header_name::bloom_bit`.
    pub bloom_filter: u64,
}

impl RequestFields {
    /// Reads the fields of a request. Rejects framing that two servers could read differently (RFC 9112 §6.1 and §6.3).
    /// nginx, too, rejects `Content-Length` together with `Transfer-Encoding`.
    pub fn read(headers: &HeaderMap, version: Version) -> Result<Self, InvalidHead> {
        Self::of(HeadFields::Mapped(headers), version)
    }

    /// Reads and checks the fields like `read`, but needs no `HeaderMap`.
    pub fn of(headers: HeadFields<'_>, version: Version) -> Result<Self, InvalidHead> {
        let mut fields = Self::default();
        let mut upgrades = 0;
        let mut lists_upgrade = false;
        for line in headers.lines() {
            fields.bloom_filter |= line.bloom_bit;
            if HOP_BY_HOP.bloom_filter() & line.bloom_bit == 0 {
                continue;
            }
            let value = line.value;
            if line.is("host") {
                fields.host_count += 1;
            } else if line.is("content-length") {
                let length = parse_decimal(value).ok_or(InvalidHead::Malformed("invalid Content-Length"))?;
                if fields.content_length.replace(length).is_some() {
                    return Err(InvalidHead::Malformed("more than one Content-Length"));
                }
            } else if line.is("transfer-encoding") {
                let is_known = value.eq_ignore_ascii_case(b"chunked") && version == Version::HTTP_11;
                if !is_known || std::mem::replace(&mut fields.chunked, true) {
                    return Err(InvalidHead::Malformed("unsupported Transfer-Encoding"));
                }
            } else if line.is("connection") {
                lists_upgrade |= fields.read_connection(value);
            } else if line.is("upgrade") {
                fields.upgrades_to_websocket |= upgrades == 0 && value.eq_ignore_ascii_case(b"websocket");
                upgrades += 1;
            } else if line.is("te") {
                fields.accepts_trailers |= has_member(value, b"trailers");
            } else if line.is("expect") {
                fields.expects_continue |= value.eq_ignore_ascii_case(b"100-continue");
            }
        }
        if fields.chunked && fields.content_length.is_some() {
            return Err(InvalidHead::Malformed("both Content-Length and Transfer-Encoding"));
        }
        fields.upgrades_to_websocket &= lists_upgrade && version == Version::HTTP_11;
        Ok(fields)
    }

    /// Reads a `Connection` field. Returns whether it lists `upgrade`.
    fn read_connection(&mut self, value: &[u8]) -> bool {
        let mut lists_upgrade = false;
        for token in members(value) {
            if token.eq_ignore_ascii_case(b"close") {
                self.close = true;
            } else if token.eq_ignore_ascii_case(b"keep-alive") {
                self.keep_alive = true;
            } else if token.eq_ignore_ascii_case(b"upgrade") {
                lists_upgrade = true;
            } else {
                self.lists_field_names = true;
            }
        }
        lists_upgrade
    }

    /// Whether the request may have a field of this name. `false` is certain; `true` must be confirmed by a search.
    #[inline]
    pub fn may_have(&self, name: &StaticHeaderName) -> bool {
        self.bloom_filter & name.bloom_bit != 0
    }

    /// Returns the framing of the body. A request without a length has no body (RFC 9112 §6.3).
    #[inline]
    pub fn framing(&self) -> Framing {
        match self.content_length {
            _ if self.chunked => Framing::Chunked,
            Some(length) => Framing::Length(length),
            None => Framing::None,
        }
    }

    /// Whether the request declares a body, possibly an empty one.
    #[inline]
    pub fn announces_body(&self) -> bool {
        self.chunked || self.content_length.is_some()
    }

    /// Whether the client asks to close the connection after the response.
    #[inline]
    pub fn wants_close(&self, version: Version) -> bool {
        self.close || (version < Version::HTTP_11 && !self.keep_alive)
    }
}

/// Names of the request fields that are not forwarded to the upstream: hop-by-hop fields, and fields that the gateway
/// writes itself.
///
/// Kong removes these fields after the plugins ran. A client that lists `X-Consumer-ID` in `Connection` thereby removes
/// the header that an authentication plugin set. Here, headers set by plugins are kept.
#[derive(Clone, Debug, Default)]
pub struct HopByHop {
    /// Names listed in the request's `Connection` fields.
    listed: SmallVec<[HeaderName; 2]>,
    /// Bloom filter of all names; see `header_name::bloom_bit`.
    bloom_filter: u64,
}

/// Request fields that are never forwarded as received. The gateway writes some of them itself. They include all that
/// `RequestFields` reads.
const HOP_BY_HOP: NameSet = NameSet::new(&[
    // First, because every request has it.
    "host",
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
]);

impl HopByHop {
    /// Returns the names for a request with these headers.
    #[inline]
    pub fn of(headers: HeadFields<'_>, fields: &RequestFields) -> Self {
        let mut hop = Self { listed: SmallVec::new(), bloom_filter: HOP_BY_HOP.bloom_filter() };
        if fields.lists_field_names {
            let connection = CONNECTION;
            let names = headers.values(&connection).flat_map(members);
            for name in names.filter_map(|token| HeaderName::from_bytes(token).ok()) {
                hop.bloom_filter |= bloom_bit(name.as_str().as_bytes());
                hop.listed.push(name);
            }
        }
        hop
    }

    /// Returns the Bloom filter of all names; see `header_name::bloom_bit`.
    pub fn bloom_filter(&self) -> u64 {
        self.bloom_filter
    }

    /// Whether the field is not forwarded. `bloom_bit` is that of `name`.
    pub fn contains(&self, name: &HeaderName, bloom_bit: u64) -> bool {
        self.contains_spelled(name.as_str().as_bytes(), bloom_bit)
    }

    /// As `contains`, for a name in any letter case.
    #[inline]
    pub(super) fn contains_spelled(&self, name: &[u8], bloom_bit: u64) -> bool {
        let is_listed = || self.listed.iter().any(|listed| is_spelling_of(name, listed.as_str().as_bytes()));
        self.bloom_filter & bloom_bit != 0 && (HOP_BY_HOP.contains(name, bloom_bit) || is_listed())
    }
}

/// Whether a comma-separated list contains a token. Ignores case and parameters (`;q=0.5`).
pub fn list_contains(value: &HeaderValue, token: &[u8]) -> bool {
    has_member(value.as_bytes(), token)
}

/// As `list_contains`, for the bytes of a value.
pub fn has_member(value: &[u8], token: &[u8]) -> bool {
    members(value).any(|found| {
        let bare = found.split(|&byte| byte == b';').next().unwrap_or_default();
        bare.trim_ascii().eq_ignore_ascii_case(token)
    })
}

/// Returns the members of a comma-separated list.
pub fn list_members(value: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    members(value.as_bytes())
}

/// As `list_members`, for the bytes of a value.
pub fn members(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii).filter(|token| !token.is_empty())
}
