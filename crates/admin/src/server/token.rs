//! Authorization by tokens in `Kong-Admin-Token` or `Authorization: Bearer`.
//!
//! Only SHA-256 digests of the tokens are kept, and they are compared in constant time. Without any token, every
//! request is allowed, as in Kong. With only a read-only token, all writes are rejected.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use http::header::{
    ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, ORIGIN, WWW_AUTHENTICATE,
};
use http::{Method, StatusCode};

use crate::message::reply::{self, Reply};

const TOKEN: HeaderName = HeaderName::from_static("kong-admin-token");

/// The tokens that authorize requests to the Admin API. Without any token, all requests are allowed.
#[derive(Default)]
pub(crate) struct TokenAuth {
    /// Digest of the token that permits all requests.
    full: Option<Digest>,
    /// Digest of the token that permits only GET, HEAD and OPTIONS.
    readonly: Option<Digest>,
}

type Digest = [u8; 32];

impl TokenAuth {
    pub(crate) fn new(full: Option<&str>, readonly: Option<&str>) -> Self {
        Self { full: full.map(digest_of), readonly: readonly.map(digest_of) }
    }

    /// Whether no token is required.
    pub(crate) fn is_open(&self) -> bool {
        self.full.is_none() && self.readonly.is_none()
    }

    /// Whether a request has a valid token that permits reading. `false` if no token is configured.
    pub(crate) fn accepts_token(&self, headers: &HeaderMap) -> bool {
        let presented = presented(headers).map(digest_of);
        presented.is_some_and(|presented| matches(&self.full, &presented) || matches(&self.readonly, &presented))
    }

    /// Returns the response to an unauthorized request, or `None` if the request is authorized.
    pub(crate) fn rejection(&self, method: &Method, headers: &HeaderMap) -> Option<Reply> {
        if self.is_open() || is_preflight(method, headers) {
            return None;
        }
        let Some(presented) = presented(headers).map(digest_of) else {
            return Some(unauthorized("this Admin API wants a token in Kong-Admin-Token or Authorization: Bearer"));
        };
        if matches(&self.full, &presented) {
            return None;
        }
        if !matches(&self.readonly, &presented) {
            return Some(unauthorized("the token is not valid"));
        }
        if matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS) {
            return None;
        }
        Some(reply::message(StatusCode::FORBIDDEN, "the token may only read"))
    }
}

/// Whether the request is a CORS preflight. Browsers send these without credentials, and the response contains only
/// methods.
fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::OPTIONS && headers.contains_key(ORIGIN) && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// Returns the token that a request sends, or `None` if it sends none.
pub(crate) fn presented(headers: &HeaderMap) -> Option<&[u8]> {
    if let Some(token) = headers.get(TOKEN) {
        return Some(token.as_bytes());
    }
    let (scheme, token) = headers.get(AUTHORIZATION)?.as_bytes().split_first_chunk::<7>()?;
    scheme.eq_ignore_ascii_case(b"bearer ").then_some(token.trim_ascii())
}

fn digest_of(token: impl AsRef<[u8]>) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, token.as_ref()).as_ref());
    bytes
}

fn matches(expected: &Option<Digest>, presented: &Digest) -> bool {
    expected.as_ref().is_some_and(|expected| verify_slices_are_equal(expected, presented).is_ok())
}

fn unauthorized(text: &str) -> Reply {
    let mut reply = reply::message(StatusCode::UNAUTHORIZED, text);
    reply.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(auth: &TokenAuth, method: Method, headers: &[(&'static str, &'static str)], expected: Option<u16>) {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect();
        let got = auth.rejection(&method, &headers).map(|reply| reply.status().as_u16());
        assert_eq!(got, expected, "{method} {headers:?}");
    }

    #[test]
    fn every_request_is_allowed_without_tokens() {
        check(&TokenAuth::default(), Method::DELETE, &[], None);
    }

    #[test]
    fn token_is_accepted_in_either_header() {
        let auth = TokenAuth::new(Some("secret"), None);
        check(&auth, Method::POST, &[], Some(401));
        check(&auth, Method::POST, &[("kong-admin-token", "secret")], None);
        check(&auth, Method::POST, &[("authorization", "Bearer secret")], None);
        check(&auth, Method::POST, &[("authorization", "bearer  secret")], None);
        for wrong in ["secre", "secrets", "", "SECRET"] {
            check(&auth, Method::GET, &[("kong-admin-token", wrong)], Some(401));
        }
        check(&auth, Method::GET, &[("authorization", "Basic secret")], Some(401));
        check(&auth, Method::GET, &[("authorization", "Bearer")], Some(401));
    }

    #[test]
    fn readonly_token_permits_reads_only() {
        let auth = TokenAuth::new(Some("secret"), Some("look"));
        for method in [Method::GET, Method::HEAD, Method::OPTIONS] {
            check(&auth, method, &[("kong-admin-token", "look")], None);
        }
        for method in [Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
            check(&auth, method, &[("kong-admin-token", "look")], Some(403));
        }
    }

    #[test]
    fn writes_are_rejected_with_only_a_readonly_token() {
        let auth = TokenAuth::new(None, Some("look"));
        check(&auth, Method::POST, &[], Some(401));
        check(&auth, Method::POST, &[("kong-admin-token", "look")], Some(403));
        check(&auth, Method::GET, &[], Some(401));
    }

    #[test]
    fn preflight_requires_no_token() {
        let auth = TokenAuth::new(Some("secret"), None);
        let preflight = [("origin", "http://a.test"), ("access-control-request-method", "POST")];
        check(&auth, Method::OPTIONS, &preflight, None);
        check(&auth, Method::OPTIONS, &[("origin", "http://a.test")], Some(401));
        check(&auth, Method::GET, &preflight, Some(401));
    }
}
