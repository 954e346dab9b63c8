//! Determines the value by which an upstream selects the target of a request: `hash_on`, `hash_fallback`, and the
//! cookies of `hash_on = cookie` and `sticky-sessions`.

use std::borrow::Cow;
use std::io::Write;
use std::net::IpAddr;

use http::header::{COOKIE, HeaderMap, HeaderValue};
use tidegate_core::balancer::pool::Algorithm;
use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::router::RouteMatch;
use tidegate_core::router::compiled::PathCaptures;
use uuid::Uuid;

use crate::compiled::Snapshot;
use crate::upstream_group::{HashInput, UpstreamGroup};

/// Selects the target of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct TargetKey {
    /// Hash of the value that `hash_on` names.
    pub hash: u32,
    /// Token of an address, from the cookie of `sticky-sessions`.
    pub token: Option<u64>,
}

/// The parts of a request that can determine its target.
#[derive(Clone, Copy)]
pub struct AffinityRequest<'a> {
    pub headers: &'a HeaderMap,
    /// The normalised path.
    pub path: &'a [u8],
    pub query: Option<&'a [u8]>,
    pub client_ip: IpAddr,
    /// Id of the consumer, or else of the credential.
    pub identity: Option<Uuid>,
    pub snapshot: &'a Snapshot,
    /// The matched route; `None` before a route has matched.
    pub matched: Option<RouteMatch>,
}

impl<'a> AffinityRequest<'a> {
    /// Returns the capture groups of the route's path.
    fn captures(&self) -> Option<PathCaptures<'a>> {
        self.snapshot.captures(self.matched.as_ref()?, self.path)
    }
}

/// Whether `target_key` depends on the request.
#[inline]
pub fn has_affinity(group: &UpstreamGroup) -> bool {
    matches!(group.settings.pool.algorithm, Algorithm::StickySessions | Algorithm::ConsistentHashing)
}

/// Returns the key that determines the target of a request, and a `Set-Cookie` value if the client must store a new
/// key. As in Kong, a request without the value that `hash_on` names has the hash of an empty text.
pub fn target_key(request: &AffinityRequest<'_>, group: &UpstreamGroup) -> (TargetKey, Option<Box<HeaderValue>>) {
    let settings = &group.settings;
    match settings.pool.algorithm {
        Algorithm::RoundRobin | Algorithm::LeastConnections | Algorithm::Latency => (TargetKey::default(), None),
        Algorithm::StickySessions => {
            let name = settings.sticky_cookie.as_ref().map(|(name, _)| name);
            let value = name.and_then(|name| cookie(request.headers, name));
            let token = value.and_then(|value| u64::from_str_radix(std::str::from_utf8(value).ok()?, 16).ok());
            (TargetKey { hash: 0, token }, None)
        }
        Algorithm::ConsistentHashing => {
            if let HashInput::Cookie { name, path } = &settings.hash_on
                && cookie(request.headers, name).is_none()
            {
                let value = Uuid::new_v4().to_string();
                let key = TargetKey { hash: xxhash32(value.as_bytes()), token: None };
                return (key, set_cookie(name, &value, path));
            }
            let hash = hash(request, &settings.hash_on).or_else(|| hash(request, &settings.hash_fallback));
            (TargetKey { hash: hash.unwrap_or_else(|| xxhash32(b"")), token: None }, None)
        }
    }
}

/// Returns the key that determines the target of a stream. Its client's address is the only value that a stream has for
/// `hash_on`. As in Kong, it has a new random value for a cookie.
pub fn stream_key(client_ip: IpAddr, group: &UpstreamGroup) -> TargetKey {
    let hash = match &group.settings.hash_on {
        HashInput::Cookie { .. } => xxhash32(Uuid::new_v4().as_bytes()),
        _ => xxhash32(client_ip.to_string().as_bytes()),
    };
    TargetKey { hash, token: None }
}

/// Returns the cookie of `sticky-sessions` that names the target with this token.
pub fn sticky_cookie(group: &UpstreamGroup, token: u64) -> Option<Box<HeaderValue>> {
    let (name, path) = group.settings.sticky_cookie.as_ref()?;
    set_cookie(name, &format!("{token:016x}"), path)
}

fn set_cookie(name: &str, value: &str, path: &str) -> Option<Box<HeaderValue>> {
    // The standard name is `SameSite`, but Kong writes `Same-Site`.
    utf8_value(format!("{name}={value}; Path={path}; Same-Site=Lax; HttpOnly")).ok().map(Box::new)
}

/// Returns the hash of the value that `input` names; `None` if the request has none.
fn hash(request: &AffinityRequest<'_>, input: &HashInput) -> Option<u32> {
    match input {
        HashInput::None => None,
        HashInput::Consumer => {
            Some(xxhash32(request.identity?.hyphenated().encode_lower(&mut Uuid::encode_buffer()).as_bytes()))
        }
        HashInput::Ip => {
            let mut text = [0; 48];
            let mut rest = &mut text[..];
            write!(rest, "{}", request.client_ip).ok()?;
            let length = 48 - rest.len();
            Some(xxhash32(&text[..length]))
        }
        HashInput::Header(name) => {
            let headers = request.headers;
            let mut values = headers.get_all(name).iter().map(HeaderValue::as_bytes);
            let first = values.next()?;
            match values.next() {
                None => Some(xxhash32(first)),
                Some(second) => {
                    let all: Vec<&[u8]> = [first, second].into_iter().chain(values).collect();
                    Some(xxhash32(&all.join(&b", "[..])))
                }
            }
        }
        HashInput::Cookie { name, .. } => cookie(request.headers, name).map(xxhash32),
        HashInput::Path => Some(xxhash32(request.path)),
        HashInput::QueryArgument(name) => query_argument(request.query?, name).map(|value| xxhash32(&value)),
        HashInput::UriCapture(name) => {
            let captures = request.captures()?;
            let group = match name.parse::<usize>() {
                Ok(number) => captures.by_number(number),
                Err(_) => captures.by_name(name),
            };
            group.map(xxhash32)
        }
    }
}

/// Returns the value of a cookie.
fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    let cookies = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    cookies.map(<[u8]>::trim_ascii).find_map(|cookie| {
        let rest = cookie.strip_prefix(name.as_bytes())?;
        rest.strip_prefix(b"=")
    })
}

/// Returns the value of a query argument. Several values are sorted and joined, and an argument without a value counts
/// as `true`.
fn query_argument<'a>(query: &'a [u8], name: &str) -> Option<Cow<'a, [u8]>> {
    let arguments = query.split(|byte| *byte == b'&').filter_map(|argument| {
        let (key, value) = form_urlencoded::parse(argument).next().filter(|(key, _)| key == name)?;
        let _ = key;
        let value = if argument.contains(&b'=') { value } else { Cow::Borrowed("true") };
        Some(match value {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        })
    });
    let mut values: smallvec::SmallVec<[Cow<'a, [u8]>; 1]> = arguments.collect();
    match values.len() {
        0 | 1 => values.pop(),
        _ => {
            values.sort_unstable();
            Some(Cow::Owned(values.join(&b","[..])))
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn cookies_are_found_by_name() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, HeaderValue::from_static("a=1; session=x=y;b=2"));
        headers.append(COOKIE, HeaderValue::from_static("last=3"));
        let table = [("a", Some("1")), ("session", Some("x=y")), ("b", Some("2")), ("last", Some("3")), ("sess", None)];
        for (name, value) in table {
            assert_eq!(cookie(&headers, name), value.map(str::as_bytes), "{name}");
        }
    }

    #[test]
    fn query_arguments_are_decoded_sorted_and_joined() {
        let table = [
            ("k=1", Some("1")),
            ("x=1&k=a%20b&y", Some("a b")),
            ("k=2&k=1", Some("1,2")),
            ("k", Some("true")),
            ("k=", Some("")),
            ("kk=1", None),
            ("", None),
        ];
        for (query, value) in table {
            assert_eq!(query_argument(query.as_bytes(), "k").as_deref(), value.map(str::as_bytes), "{query}");
        }
    }

    #[test]
    fn cookies_have_the_attributes_of_kong() {
        let cookie = set_cookie("stick", "1", "/base").unwrap();
        assert_eq!(*cookie, "stick=1; Path=/base; Same-Site=Lax; HttpOnly");
        assert!(set_cookie("stick", "1", "/\n").is_none());
    }
}
