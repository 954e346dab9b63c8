//! Who uses the console: the cookie that a token is exchanged for, and the token against cross-site requests.
//!
//! A cookie is `EXPIRY.NONCE.SIGNATURE`, signed with a key that is derived from the token of the Admin API. Nodes store
//! no sessions. So a cookie is valid on every node with the same token, also after a restart, and changing the token
//! ends all sessions.
//!
//! The cookie of a named token is `EXPIRY.NONCE.ID.SIGNATURE`. The entity with this id has the key that verifies it, so the
//! session ends with the token.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use http::HeaderMap;
use http::header::COOKIE;
use tidegate_access::token::TokenSecret;
use tidegate_base::hex::hex;
use uuid::Uuid;

use crate::access::identity::{Identity, NamedTokens};
use crate::access::token_auth;

pub(super) const SESSION_COOKIE: &str = "tidegate_session";
/// Time in seconds after which a person has to sign in again: a long working day.
pub(super) const SESSION_S: u64 = 12 * 3600;

/// What a visitor may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// See the cluster page on the status listener.
    Status,
    Read,
    Write,
}

/// An authorized visitor.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub access: Access,
    pub identity: Identity,
    /// Whether the visitor has signed in, and so can sign out.
    pub has_cookie: bool,
    /// The value that forms send in the field `csrf`. Pages of other sites cannot read it.
    pub csrf: String,
}

/// Issues and verifies cookies.
pub(super) struct SessionKeys {
    /// The key of each token that is set.
    keys: Vec<(Identity, hmac::Key)>,
    named: NamedTokens,
    /// The session of all visitors if no token is set.
    open: Option<Session>,
}

impl SessionKeys {
    pub(super) fn new(full: Option<&str>, readonly: Option<&str>, named: NamedTokens) -> Self {
        let tokens = [(Identity::AdminToken, full), (Identity::ReadonlyToken, readonly)].into_iter();
        let keys: Vec<_> = tokens.filter_map(|(identity, token)| Some((identity, key_of(token?.as_bytes())))).collect();
        let open = keys.is_empty().then(|| Session::new(Identity::Anonymous, false, nonce()));
        Self { keys, named, open }
    }

    /// Whether no token is set.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the value of a new cookie, or `None` if the token is wrong.
    pub(super) fn sign_in(&self, token: &str, now_s: u64) -> Option<String> {
        let claim = format!("{}.{}", now_s + SESSION_S, nonce());
        if let Some((_, key)) = self.of_token(token.as_bytes()) {
            return Some(format!("{claim}.{}", sign(key, "cookie", &claim)));
        }
        let secret = TokenSecret::parse(token.as_bytes())?;
        let claim = format!("{claim}.{}", self.named.by_secret(secret)?.token()?.id);
        Some(format!("{claim}.{}", secret.sign(&claim)?))
    }

    /// Returns the session of a request that has a valid cookie, or a token in the headers of the Admin API.
    pub(super) fn session(&self, headers: &HeaderMap, now_s: u64) -> Option<Session> {
        let of_cookie = || cookies(headers, SESSION_COOKIE).find_map(|value| self.of_cookie(value, now_s));
        of_cookie()
            .or_else(|| token_auth::presented(headers).map_or_else(|| self.open.clone(), |text| self.of_header(text)))
    }

    fn of_cookie(&self, value: &str, now_s: u64) -> Option<Session> {
        let (claim, signature) = value.rsplit_once('.')?;
        let mut parts = claim.split('.');
        parts.next()?.parse::<u64>().ok().filter(|expiry_s| now_s < *expiry_s)?;
        if let Some(id) = parts.nth(1) {
            let identity = self.named.by_id(id.parse().ok()?)?;
            let csrf = sign(&key_of(signature.as_bytes()), "form", claim);
            return identity.token()?.has_signed(claim, signature).then(|| Session::new(identity, true, csrf));
        }
        let (identity, key) = self.keys.iter().find(|(_, key)| is_same(&sign(key, "cookie", claim), signature))?;
        Some(Session::new(identity.clone(), true, sign(key, "form", claim)))
    }

    fn of_header(&self, token: &[u8]) -> Option<Session> {
        let identity = match (self.of_token(token), TokenSecret::parse(token)) {
            (Some((identity, _)), _) => identity.clone(),
            (None, Some(secret)) => self.named.by_secret(secret)?,
            (None, None) => return self.open.clone(),
        };
        Some(Session::new(identity, false, sign(&key_of(token), "form", "")))
    }

    fn of_token(&self, token: &[u8]) -> Option<&(Identity, hmac::Key)> {
        let proof = sign(&key_of(token), "token", "");
        self.keys.iter().find(|(_, key)| is_same(&sign(key, "token", ""), &proof))
    }
}

impl Session {
    fn new(identity: Identity, has_cookie: bool, csrf: String) -> Self {
        Self { access: if identity.may_write() { Access::Write } else { Access::Read }, identity, has_cookie, csrf }
    }

    pub(super) fn of_status_listener() -> Self {
        Self { access: Access::Status, ..Self::new(Identity::ReadonlyToken, false, String::new()) }
    }

    /// Whether a posted form was rendered for this session.
    pub(super) fn has_issued(&self, csrf: Option<&str>) -> bool {
        csrf.is_some_and(|csrf| is_same(&self.csrf, csrf))
    }
}

/// Returns the values of the cookies with this name.
pub(super) fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    // Other programs on the same host may have set cookies that are not text.
    let pairs = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(move |pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
}

fn key_of(token: &[u8]) -> hmac::Key {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"tidegate console"), token);
    hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
}

fn sign(key: &hmac::Key, purpose: &str, text: &str) -> String {
    hex(hmac::sign(key, format!("{purpose}:{text}").as_bytes()).as_ref())
}

fn is_same(one: &str, other: &str) -> bool {
    verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
}

fn nonce() -> String {
    Uuid::new_v4().simple().to_string()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::token_auth;
    use tidegate_core::plugin::values::utf8_value::utf8_value;

    fn keys_of(full: Option<&str>, readonly: Option<&str>) -> SessionKeys {
        SessionKeys::new(full, readonly, token_auth(None, None).named)
    }

    fn access(keys: &SessionKeys, cookie: &str, now_s: u64) -> Option<Access> {
        let line = format!("other=é; {SESSION_COOKIE}={cookie}");
        let headers = HeaderMap::from_iter([(COOKIE, utf8_value(line).unwrap())]);
        keys.session(&headers, now_s).map(|session| session.access)
    }

    #[test]
    fn cookie_is_valid_on_nodes_with_its_token_until_it_expires() {
        let node = || keys_of(Some("secret"), Some("look"));
        let [full, readonly] = ["secret", "look"].map(|token| node().sign_in(token, 100).unwrap());
        assert_eq!(access(&node(), &full, 99 + SESSION_S), Some(Access::Write));
        assert_eq!(access(&node(), &readonly, 100), Some(Access::Read));
        assert_eq!(access(&node(), &full, 100 + SESSION_S), None);
        assert_eq!(access(&node(), &format!("9{full}"), 100), None);
        assert_eq!(access(&keys_of(Some("changed"), Some("look")), &full, 100), None);
    }

    #[test]
    fn wrong_tokens_get_no_cookie() {
        let keys = keys_of(Some("secret"), None);
        for token in ["", "secre", "secret\0", "SECRET"] {
            assert_eq!(keys.sign_in(token, 100), None, "{token:?}");
        }
        assert_eq!(keys_of(None, None).sign_in("", 100), None);
    }
}
