//! Removes credentials from request targets before a log, a trace or an operator gets them.
//!
//! The Admin API addresses some entities by their secret, as in `/key-auths/KEY`. A mistyped path has a valid secret
//! too, so the functions here do not depend on the endpoint that a path names.

use std::borrow::Cow;

use percent_encoding::{percent_decode, percent_decode_str};
use tidegate_entity::Kind;
use uuid::Uuid;

/// What logs show in place of a secret.
pub const REDACTED: &str = "REDACTED";

/// The kinds whose `endpoint_key` is a secret.
pub const ADDRESSED_BY_SECRET: [Kind; 3] = [Kind::KEYAUTH_CREDENTIALS, Kind::OAUTH2_TOKENS, Kind::SESSIONS];

/// Segments that can follow the secret in a path of the Admin API or the console, or stand in its place.
const PUBLIC_SEGMENTS: [&str; 8] = ["", "consumer", "credential", "service", "new", "edit", "delete", "validate"];

/// Length in bytes of the shortest path with the name of a collection and a secret.
const PATH_LEN_MIN: usize = "/key-auth/k".len();

/// Returns a path of the Admin API or the console without the segments that follow a collection of
/// `ADDRESSED_BY_SECRET`. An id stays if `exists` confirms it, because API keys can have the form of a UUID.
pub fn admin_path(path: &str, exists: impl Fn(Kind, Uuid) -> bool) -> String {
    let mut collection = None;
    let shown = path.split('/').map(|segment| {
        // Twice, for clients that encode an encoded path.
        let once = percent_decode_str(segment).decode_utf8_lossy();
        let decoded = percent_decode_str(&once).decode_utf8_lossy();
        let is_separator = |char: char| char.is_whitespace() || "/\\;:,?&=#".contains(char);
        if let Some(kind) = decoded.split(is_separator).find_map(collection_named) {
            collection = Some(kind);
            return if decoded.contains(is_separator) { REDACTED } else { segment };
        }
        let is_public = |kind| PUBLIC_SEGMENTS.contains(&segment) || segment.parse().is_ok_and(|id| exists(kind, id));
        if collection.is_none_or(is_public) { segment } else { REDACTED }
    });
    shown.collect::<Vec<_>>().join("/")
}

/// Returns the path and query of a request to the proxy without credentials: see `proxy_query`, and `admin_path` for a
/// route that leads to the Admin API.
#[inline]
pub(crate) fn proxy_target(target: &[u8], is_secret: impl Fn(&[u8], &[u8]) -> bool) -> Cow<'_, [u8]> {
    let (path, query) = target.split_at(memchr::memchr(b'?', target).unwrap_or(target.len()));
    let shown_query = query.get(1..).map(|query| proxy_query(query, is_secret));
    match (proxy_path(path), shown_query) {
        (Cow::Borrowed(_), None | Some(Cow::Borrowed(_))) => target.into(),
        (path, None) => path,
        (path, Some(query)) => [&path[..], b"?", &query[..]].concat().into(),
    }
}

/// As `admin_path`, if the path has API keys or tokens. Not for sessions alone: many services have such paths.
#[inline]
pub fn proxy_path(path: &[u8]) -> Cow<'_, [u8]> {
    let is_collection = |at: usize| {
        let before = &path[..at];
        let after = &path[at + 1..];
        (before.ends_with(b"/key") && after.starts_with(b"auth"))
            || (before.ends_with(b"/oauth2") && after.starts_with(b"tokens"))
    };
    if path.len() < PATH_LEN_MIN || !memchr::memchr2_iter(b'-', b'_', path).any(is_collection) {
        return path.into();
    }
    admin_path(&String::from_utf8_lossy(path), |_, _| false).into_bytes().into()
}

/// Returns a query without the values of the arguments in which authentication plugins expect a credential by default,
/// and without those of the arguments for whose encoded name and value `is_secret` is true.
pub(crate) fn proxy_query(query: &[u8], is_secret: impl Fn(&[u8], &[u8]) -> bool) -> Cow<'_, [u8]> {
    let mut shown = Vec::new();
    let mut copied = 0;
    let mut start = 0;
    for end in memchr::memchr_iter(b'&', query).chain([query.len()]) {
        let argument = &query[start..end];
        if let Some(at) = argument.iter().position(|byte| *byte == b'=') {
            let name = &argument[..at];
            let value = &argument[at + 1..];
            if !value.is_empty() && (names_credential(name) || is_secret(name, value)) {
                shown.extend([&query[copied..=start + at], REDACTED.as_bytes()].concat());
                copied = end;
            }
        }
        start = end + 1;
    }
    if copied == 0 { query.into() } else { [&shown[..], &query[copied..]].concat().into() }
}

fn names_credential(argument: &[u8]) -> bool {
    let decoded: Cow<'_, [u8]> = percent_decode(argument).into();
    matches!(
        &*decoded,
        b"apikey" | b"jwt" | b"access_token" | b"refresh_token" | b"id_token" | b"client_secret" | b"provision_key"
    )
}

/// Returns the kind of `ADDRESSED_BY_SECRET` that has this name, in any letter case, with any punctuation, in the
/// singular or the plural.
fn collection_named(word: &str) -> Option<Kind> {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        let singular = name.strip_suffix(['s', 'S']).unwrap_or(name);
        singular.chars().filter(|char| !"-_".contains(*char)).map(|char| char.to_ascii_lowercase())
    }
    let is_named = |kind: &Kind| [kind.name, kind.nested_path].into_iter().any(|name| letters(name).eq(letters(word)));
    ADDRESSED_BY_SECRET.into_iter().find(is_named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_paths_of_the_admin_api_are_redacted() {
        let (id, key) = (Uuid::from_u128(1), Uuid::from_u128(2));
        for (path, expected) in [
            ("/key-auths/k", "/key-auths/*"),
            ("/default/key-auths/k/", "/default/key-auths/*/"),
            ("/key-auths/k/consumer", "/key-auths/*/consumer"),
            ("/key-auths//a/b", "/key-auths//*/*"),
            ("/consumers/ann/key-auth/k", "/consumers/ann/key-auth/*"),
            ("/consumers/key-auth/key-auth/k", "/consumers/key-auth/key-auth/*"),
            ("/Key%2dAuths/%6b", "/Key%2dAuths/*"),
            ("/key-auths%2Fk/x", "/*/*"),
            ("/key-auths%252Fk", "/*"),
            ("/cache/keyauth_credentials:k::::", "/cache/*"),
            ("/oauth2/client/oauth2_tokens/k", "/oauth2/client/oauth2_tokens/*"),
            ("/oauth2-tokens/k", "/oauth2-tokens/*"),
            ("/console/config/sessions/k/edit", "/console/config/sessions/*/edit"),
            (&format!("/key-auths/{key}"), "/key-auths/*"),
            (&format!("/key-auths/{id}"), &format!("/key-auths/{id}")),
            ("/routes/user-sessions/plugins", "/routes/user-sessions/plugins"),
        ] {
            assert_eq!(admin_path(path, |_, other| other == id), expected.replace('*', REDACTED));
        }
        for kind in ADDRESSED_BY_SECRET {
            assert_eq!(kind.path.and_then(collection_named), Some(kind));
        }
    }

    #[test]
    fn credentials_in_targets_of_the_proxy_are_redacted() {
        for (target, expected) in [
            ("/sessions/1?a=b&c&apikey=&", "/sessions/1?a=b&c&apikey=&"),
            ("/a?", "/a?"),
            ("/a?apikey=x", "/a?apikey=*"),
            ("/a?b=1&own=the-key&jwt=x=&c=2", "/a?b=1&own=*&jwt=*&c=2"),
            ("/admin-api/key-auths/k?a=1", "/admin-api/key-auths/*?a=1"),
            ("/admin-api/oauth2_tokens/k", "/admin-api/oauth2_tokens/*"),
        ] {
            let shown = proxy_target(target.as_bytes(), |_, value| value == b"the-key");
            assert_eq!(String::from_utf8_lossy(&shown), expected.replace('*', REDACTED));
        }
    }
}
