//! Reads the request header fields that control the body's framing and the connection.

use http::Version;
use http::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue, TE, TRANSFER_ENCODING, UPGRADE,
};
use smallvec::SmallVec;

use crate::http1::framing::Framing;
use crate::http1::header_name::{StaticHeaderName, bloom_bit};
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
        let (mut fields, mut upgrades, mut lists_upgrade) = (Self::default(), 0, false);
        for (name, value) in headers {
            fields.bloom_filter |= bloom_bit(name.as_str().as_bytes());
            match *name {
                HOST => fields.host_count += 1,
                CONTENT_LENGTH => {
                    let length =
                        parse_decimal(value.as_bytes()).ok_or(InvalidHead::Malformed("invalid Content-Length"))?;
                    if fields.content_length.replace(length).is_some() {
                        return Err(InvalidHead::Malformed("more than one Content-Length"));
                    }
                }
                TRANSFER_ENCODING => {
                    let is_known = value.as_bytes().eq_ignore_ascii_case(b"chunked") && version == Version::HTTP_11;
                    if !is_known || std::mem::replace(&mut fields.chunked, true) {
                        return Err(InvalidHead::Malformed("unsupported Transfer-Encoding"));
                    }
                }
                CONNECTION => lists_upgrade |= fields.read_connection(value),
                UPGRADE => {
                    fields.upgrades_to_websocket |=
                        upgrades == 0 && value.as_bytes().eq_ignore_ascii_case(b"websocket");
                    upgrades += 1;
                }
                TE => fields.accepts_trailers |= list_contains(value, b"trailers"),
                EXPECT => fields.expects_continue |= value.as_bytes().eq_ignore_ascii_case(b"100-continue"),
                _ => {}
            }
        }
        if fields.chunked && fields.content_length.is_some() {
            return Err(InvalidHead::Malformed("both Content-Length and Transfer-Encoding"));
        }
        fields.upgrades_to_websocket &= lists_upgrade && version == Version::HTTP_11;
        Ok(fields)
    }

    /// Reads a `Connection` field. Returns whether it lists `upgrade`.
    fn read_connection(&mut self, value: &HeaderValue) -> bool {
        let mut lists_upgrade = false;
        for token in list_members(value) {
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
    pub fn may_have(&self, name: &StaticHeaderName) -> bool {
        self.bloom_filter & name.bloom_bit != 0
    }

    /// Returns the framing of the body. A request without a length has no body (RFC 9112 §6.3).
    pub fn framing(&self) -> Framing {
        match self.content_length {
            _ if self.chunked => Framing::Chunked,
            Some(length) => Framing::Length(length),
            None => Framing::None,
        }
    }

    /// Whether the request declares a body, possibly an empty one.
    pub fn announces_body(&self) -> bool {
        self.chunked || self.content_length.is_some()
    }

    /// Whether the client asks to close the connection after the response.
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

/// Request fields that are never forwarded as received. The gateway writes some of them itself.
const HOP_BY_HOP: [&str; 10] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Bloom filter of `HOP_BY_HOP`.
const HOP_BY_HOP_FILTER: u64 = {
    let (mut bloom_filter, mut index) = (0, 0);
    while index < HOP_BY_HOP.len() {
        bloom_filter |= bloom_bit(HOP_BY_HOP[index].as_bytes());
        index += 1;
    }
    bloom_filter
};

impl HopByHop {
    /// Returns the names for a request with these headers.
    pub fn new(headers: &HeaderMap, fields: &RequestFields) -> Self {
        let mut hop = Self { listed: SmallVec::new(), bloom_filter: HOP_BY_HOP_FILTER };
        if fields.lists_field_names {
            let names = headers.get_all(CONNECTION).iter().flat_map(list_members);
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
        self.bloom_filter & bloom_bit != 0 && (HOP_BY_HOP.contains(&name.as_str()) || self.listed.contains(name))
    }
}

/// Whether a comma-separated list contains a token. Ignores case and parameters (`;q=0.5`).
pub fn list_contains(value: &HeaderValue, token: &[u8]) -> bool {
    list_members(value).any(|found| {
        let bare = found.split(|&byte| byte == b';').next().unwrap_or_default();
        bare.trim_ascii().eq_ignore_ascii_case(token)
    })
}

/// Returns the members of a comma-separated list.
pub fn list_members(value: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    value.as_bytes().split(|&byte| byte == b',').map(<[u8]>::trim_ascii).filter(|token| !token.is_empty())
}
