//! Decides which responses are compressed, by the rules of nginx's directives `gzip_*`, and changes their headers.

use std::time::SystemTime;

use fancy_regex::Regex;
use http::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG, EXPIRES,
    HeaderMap, HeaderValue, LAST_MODIFIED, USER_AGENT, VARY, VIA,
};
use http::{StatusCode, Version};
use tidegate_core::http1::fields::{list_contains, list_members};
use tidegate_core::http1::request::RequestHead;

use crate::representation;

/// The options of compression.
#[derive(Clone, Debug)]
pub struct GzipOptions {
    /// From 1, the fastest, to 9.
    pub level: u32,
    /// The media types that are compressed; `*` stands for all.
    pub types: Vec<String>,
    /// Bodies with fewer bytes are not compressed. Does not apply to a body of unknown length.
    pub min_length: u64,
    /// Whether responses that could be compressed get `Vary: Accept-Encoding`.
    pub vary: bool,
    /// The conditions for requests with `Via`; empty: their responses are not compressed.
    pub proxied: Vec<ProxiedCondition>,
    /// The lowest HTTP version of a request.
    pub http_version: Version,
    /// Patterns for the `User-Agent` of clients that get no compressed responses.
    pub disable: Vec<Regex>,
}

/// A condition under which the response to a request that came through a proxy is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxiedCondition {
    Any,
    /// The request has `Authorization`.
    Auth,
    /// The response's `Expires` is in the past.
    Expired,
    /// The response's `Cache-Control` has this directive.
    CacheControl(&'static str),
    NoLastModified,
    NoEtag,
}

impl GzipOptions {
    /// Whether a response is compressed for clients that accept that. `length`: that of its body, if it is known.
    pub fn applies_to(&self, status: StatusCode, response: &HeaderMap, length: Option<u64>) -> bool {
        let stated = response.get(CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
        let media_type = stated.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
        matches!(status, StatusCode::OK | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)
            && response.get_all(CONTENT_ENCODING).iter().all(HeaderValue::is_empty)
            && !forbids_transformation(response)
            && length.is_none_or(|length| length >= self.min_length)
            && self.types.iter().any(|listed| listed == "*" || media_type.eq_ignore_ascii_case(listed.as_bytes()))
    }

    /// Adds `Vary` to a response to which the options apply, if they ask for that.
    pub fn add_vary(&self, response: &mut HeaderMap) {
        if self.vary && !response.get_all(VARY).iter().any(|value| list_contains(value, b"accept-encoding")) {
            response.append(VARY, HeaderValue::from_static("Accept-Encoding"));
        }
    }

    /// Whether the client of a request gets a response with these headers compressed.
    pub fn is_accepted(&self, request: &RequestHead, response: &HeaderMap, now: SystemTime) -> bool {
        let headers = request.header_map();
        request.version >= self.http_version
            && accepts_gzip(headers)
            && !forbids_transformation(headers)
            && (!headers.contains_key(VIA) || self.allows_proxied(headers, response, now))
            && !headers.get(USER_AGENT).is_some_and(|agent| self.is_disabled_for(agent))
    }

    /// Applies `proxied` in nginx's order: `Expires` decides if the response has it, and otherwise `Cache-Control`.
    fn allows_proxied(&self, request: &HeaderMap, response: &HeaderMap, now: SystemTime) -> bool {
        let has = |condition| self.proxied.contains(&condition);
        if has(ProxiedCondition::Any) || (has(ProxiedCondition::Auth) && request.contains_key(AUTHORIZATION)) {
            return true;
        }
        if let Some(expires) = response.get(EXPIRES) {
            let date = |value: &HeaderValue| httpdate::parse_http_date(value.to_str().ok()?).ok();
            let times = date(expires).zip(response.get(DATE).map_or(Some(now), date));
            return has(ProxiedCondition::Expired) && times.is_some_and(|(expires, date)| expires < date);
        }
        if response.contains_key(CACHE_CONTROL) {
            let directives = || response.get_all(CACHE_CONTROL).iter().flat_map(list_members);
            let lists = |name: &str| directives().any(|directive| directive.eq_ignore_ascii_case(name.as_bytes()));
            return self.proxied.iter().any(|it| matches!(it, ProxiedCondition::CacheControl(name) if lists(name)));
        }
        let is_excluded = (has(ProxiedCondition::NoLastModified) && response.contains_key(LAST_MODIFIED))
            || (has(ProxiedCondition::NoEtag) && response.contains_key(ETAG));
        !self.proxied.is_empty() && !is_excluded
    }

    /// A search that exceeds its limit counts as a match.
    fn is_disabled_for(&self, agent: &HeaderValue) -> bool {
        self.disable.iter().any(|pattern| pattern.is_match(&String::from_utf8_lossy(agent.as_bytes())).unwrap_or(true))
    }
}

/// Changes the headers of a response whose body is compressed.
pub fn mark_compressed(response: &mut HeaderMap) {
    response.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response.remove(CONTENT_LENGTH);
    representation::mark_changed(response, None);
}

/// Whether a message has `Cache-Control: no-transform` (RFC 9111 §5.2). nginx ignores it.
fn forbids_transformation(headers: &HeaderMap) -> bool {
    headers.get_all(CACHE_CONTROL).iter().any(|value| list_contains(value, b"no-transform"))
}

/// Whether `Accept-Encoding` names gzip with a valid weight above 0. As in nginx, `*` does not count.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let weight = request.get_all(ACCEPT_ENCODING).iter().flat_map(list_members).find_map(|member| {
        let mut parts = member.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
        parts.next()?.eq_ignore_ascii_case(b"gzip").then(|| parts.next().unwrap_or_default())
    });
    match weight {
        Some([] | [b'q' | b'Q', b'=', b'1']) => true,
        Some([b'q' | b'Q', b'=', whole @ (b'0' | b'1'), b'.', decimals @ ..]) => {
            let has_fraction = decimals.iter().any(|digit| *digit != b'0');
            decimals.len() <= 3 && decimals.iter().all(u8::is_ascii_digit) && has_fraction == (*whole == b'0')
        }
        _ => false,
    }
}
