//! Authorization by tokens in `Kong-Admin-Token` or `Authorization: Bearer`.
//!
//! Only SHA-256 digests of the tokens are kept, and they are compared in constant time. Without any token, every
//! request is allowed, as in Kong. With only a read-only token, all writes are rejected.
//!
//! Only the settings decide whether a token is required: otherwise the expiry of the last named token would open the API.
//! A request that does send a named token has only the rights of that token, on any node.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, HeaderMap, HeaderName, ORIGIN};
use http::{Method, StatusCode};
use tidegate_access::right::Right;
use tidegate_access::token::TokenSecret;
use tidegate_admin_http::reply::{self, Reply};

use crate::access::identity::{Identity, NamedTokens};

const TOKEN: HeaderName = HeaderName::from_static("kong-admin-token");

const WAITING: &str =
    "this node is starting, and accepts no named tokens until it has caught up: retry, or ask another node";

/// The tokens that authorize requests to the Admin API.
pub(crate) struct TokenAuth {
    /// Digest of the token that permits all requests.
    full: Option<Digest>,
    /// Digest of the token that permits only GET, HEAD and OPTIONS.
    readonly: Option<Digest>,
    pub named: NamedTokens,
}

type Digest = [u8; 32];

impl TokenAuth {
    pub(crate) fn new(full: Option<&str>, readonly: Option<&str>, named: NamedTokens) -> Self {
        Self { full: full.map(digest_of), readonly: readonly.map(digest_of), named }
    }

    /// Whether no token is required.
    pub(crate) fn is_open(&self) -> bool {
        self.full.is_none() && self.readonly.is_none()
    }

    /// Whether a request presents a token that can be revoked.
    pub(crate) fn has_named_token(headers: &HeaderMap) -> bool {
        presented(headers).and_then(TokenSecret::parse).is_some()
    }

    /// Whether a request has a valid token with which it may read what needs `right`.
    pub(crate) fn accepts_token(&self, headers: &HeaderMap, right: Right) -> bool {
        self.identify(headers).is_ok_and(|it| !matches!(it, Identity::Anonymous) && it.has(right, false))
    }

    /// Returns who sends a request, or the response if it lacks a valid token.
    pub(crate) fn identify(&self, headers: &HeaderMap) -> Result<Identity, Reply> {
        let Some(text) = presented(headers) else {
            let wanted = "this Admin API wants a token in Kong-Admin-Token or Authorization: Bearer";
            return if self.is_open() { Ok(Identity::Anonymous) } else { Err(reply::unauthorized(wanted)) };
        };
        let digest = digest_of(text);
        match TokenSecret::parse(text) {
            _ if matches(&self.full, &digest) => Ok(Identity::AdminToken),
            _ if matches(&self.readonly, &digest) => Ok(Identity::ReadonlyToken),
            Some(_) if self.named.is_waiting() => Err(reply::message(StatusCode::SERVICE_UNAVAILABLE, WAITING)),
            Some(secret) => self.named.by_secret(secret).ok_or_else(|| {
                reply::unauthorized("the token is not valid: it may have expired, or have been deleted")
            }),
            None if self.is_open() => Ok(Identity::Anonymous),
            None => Err(reply::unauthorized("the token is not valid")),
        }
    }

    /// Returns the response to a request that its token allows for no path, or else `None`.
    pub(crate) fn rejection(&self, method: &Method, headers: &HeaderMap) -> Option<Reply> {
        if is_preflight(method, headers) {
            return None;
        }
        let is_write = !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        self.identify(headers).and_then(|identity| identity.require(Right::ANY, is_write)).err()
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

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use crate::tests::token_auth as auth;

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
        check(&auth(None, None), Method::DELETE, &[], None);
    }

    #[test]
    fn token_is_accepted_in_either_header() {
        let tokens = auth(Some("secret"), None);
        check(&tokens, Method::POST, &[], Some(401));
        check(&tokens, Method::POST, &[("kong-admin-token", "secret")], None);
        check(&tokens, Method::POST, &[("authorization", "Bearer secret")], None);
        check(&tokens, Method::POST, &[("authorization", "bearer  secret")], None);
        for wrong in ["secre", "secrets", "", "SECRET"] {
            check(&tokens, Method::GET, &[("kong-admin-token", wrong)], Some(401));
        }
        check(&tokens, Method::GET, &[("authorization", "Basic secret")], Some(401));
        check(&tokens, Method::GET, &[("authorization", "Bearer")], Some(401));
    }

    #[test]
    fn readonly_token_permits_reads_only() {
        let tokens = auth(Some("secret"), Some("look"));
        for method in [Method::GET, Method::HEAD, Method::OPTIONS] {
            check(&tokens, method, &[("kong-admin-token", "look")], None);
        }
        for method in [Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
            check(&tokens, method, &[("kong-admin-token", "look")], Some(403));
        }
    }

    #[test]
    fn writes_are_rejected_with_only_a_readonly_token() {
        let tokens = auth(None, Some("look"));
        check(&tokens, Method::POST, &[], Some(401));
        check(&tokens, Method::POST, &[("kong-admin-token", "look")], Some(403));
        check(&tokens, Method::GET, &[], Some(401));
    }

    #[test]
    fn preflight_requires_no_token() {
        let tokens = auth(Some("secret"), None);
        let preflight = [("origin", "http://a.test"), ("access-control-request-method", "POST")];
        check(&tokens, Method::OPTIONS, &preflight, None);
        check(&tokens, Method::OPTIONS, &[("origin", "http://a.test")], Some(401));
        check(&tokens, Method::GET, &preflight, Some(401));
    }
}
