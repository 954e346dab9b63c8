//! The HTTP responses of the console: their security headers, cookies and compression.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION,
    REFERRER_POLICY, SET_COOKIE, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, StatusCode};
use maud::Html;
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::server::service::OwnPagesOnly;
use tidegate_core::plugin::values::utf8_value::utf8_value;

use crate::console::parts::Tone;
use crate::console::session::cookies;
use crate::negotiation::accepts_gzip;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The cookie that carries the notice of a redirect to the next page.
const NOTICE_COOKIE: &str = "tidegate_notice";
/// Maximum number of characters of such a notice, which then fits the 4 KiB of a cookie.
const NOTICE_LEN_MAX: usize = 300;
/// Time in seconds within which the browser has to follow the redirect.
const NOTICE_S: u64 = 30;

/// Returns a response with the headers that all of the console have. It is not cached.
pub(super) fn of_type(status: StatusCode, media_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Reply::new(body.into());
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    for_own_pages(reply)
}

/// Adds these headers to another response.
pub(super) fn for_own_pages(mut reply: Reply) -> Reply {
    let headers = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // Not `no-referrer`, with which browsers send `Origin: null` for forms.
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
        (VARY, "Accept, Accept-Encoding"),
    ];
    reply.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    reply.extensions_mut().insert(OwnPagesOnly);
    reply
}

/// Returns a page, compressed if the request permits it.
pub(super) fn html(status: StatusCode, page: Html, request: &HeaderMap) -> Reply {
    let reply = of_type(status, "text/html; charset=utf-8", page.into_string());
    let compressed = accepts_gzip(request).then(|| gzip(reply.body(), Compression::fast())).flatten();
    compressed.into_iter().fold(reply, with_gzip)
}

pub(super) fn redirect(href: &str) -> Reply {
    with_header(of_type(StatusCode::SEE_OTHER, "text/plain", ""), LOCATION, href)
}

pub(super) fn with_header(mut reply: Reply, name: HeaderName, value: &str) -> Reply {
    if let Ok(value) = utf8_value(value) {
        reply.headers_mut().insert(name, value);
    }
    reply
}

/// Sets a cookie that neither scripts nor other sites can use. With `lifetime_s` 0, the browser deletes it.
pub(super) fn with_cookie(reply: Reply, (name, value): (&str, &str), lifetime_s: u64, is_https: bool) -> Reply {
    let secure = if is_https { "; Secure" } else { "" };
    let line = format!("{name}={value}; Path=/console; Max-Age={lifetime_s}; HttpOnly; SameSite=Strict{secure}");
    with_header(reply, SET_COOKIE, &line)
}

/// Adds a notice for the next page to a redirect.
pub(super) fn with_notice(reply: Reply, (tone, sentence): (Tone, String)) -> Reply {
    let sentence: String = sentence.chars().take(NOTICE_LEN_MAX).collect();
    let value = format!("{}.{}", tone.class(), URL_SAFE_NO_PAD.encode(sentence));
    with_cookie(reply, (NOTICE_COOKIE, &value), NOTICE_S, false)
}

/// Returns the notice that the redirect to this page has left.
pub(super) fn notice(request: &HeaderMap) -> Option<(Tone, String)> {
    let (class, sentence) = cookies(request, NOTICE_COOKIE).next()?.split_once('.')?;
    let tone = [Tone::Good, Tone::Warn, Tone::Bad, Tone::Neutral].into_iter().find(|tone| tone.class() == class)?;
    Some((tone, String::from_utf8(URL_SAFE_NO_PAD.decode(sentence).ok()?).ok()?))
}

/// Deletes the notice that a page has shown.
pub(super) fn without_notice(reply: Reply) -> Reply {
    with_cookie(reply, (NOTICE_COOKIE, ""), 0, false)
}

pub(super) fn gzip(bytes: &[u8], level: Compression) -> Option<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(bytes).ok()?;
    encoder.finish().ok().map(Bytes::from)
}

/// Replaces the body with its compressed form.
pub(super) fn with_gzip(reply: Reply, compressed: Bytes) -> Reply {
    with_header(reply.map(|_| compressed), CONTENT_ENCODING, "gzip")
}
