//! `Cache-Control` (RFC 9111 §5.2) and the lifetime of responses.
//!
//! Not the library `http-cache-semantics`: it keeps all headers of the request with each response, and has neither
//! `stale-while-revalidate` nor `CDN-Cache-Control`.

use std::time::UNIX_EPOCH;

use http::header::{AGE, CACHE_CONTROL, DATE, EXPIRES, HeaderMap, HeaderName, HeaderValue};
use tidegate_core::http1::head_fields::HeadFields;

static CDN_CACHE_CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

/// Greater numbers of seconds count as this one (RFC 9111 §1.2.2).
const SECONDS_MAX: u64 = 1 << 31;

/// The directives that the cache obeys. Times are in seconds.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CacheDirectives {
    pub(super) no_store: bool,
    pub(super) no_cache: bool,
    pub(super) private: bool,
    pub(super) public: bool,
    /// `must-revalidate` or `proxy-revalidate`.
    pub(super) must_revalidate: bool,
    pub(super) only_if_cached: bool,
    pub(super) max_age: Option<u64>,
    pub(super) shared_max_age: Option<u64>,
    /// `u64::MAX` if the directive has no value, which accepts any staleness.
    pub(super) max_stale: Option<u64>,
    pub(super) min_fresh: Option<u64>,
    /// `stale-while-revalidate`; 0 if it is missing.
    pub(super) while_revalidate: u64,
    /// `stale-if-error`; 0 if it is missing.
    pub(super) if_error: u64,
}

impl CacheDirectives {
    pub(super) fn read(headers: HeadFields<'_>) -> Self {
        Self::read_field(headers, &CACHE_CONTROL)
    }

    /// Returns the directives for gateways (RFC 9213) if they state a lifetime, and else those for all caches.
    pub(super) fn of_response(headers: &HeaderMap) -> Self {
        let headers = HeadFields::Mapped(headers);
        let for_all = Self::read(headers);
        let targeted = Self::read_field(headers, &CDN_CACHE_CONTROL);
        let directives = match targeted.max_age.or(targeted.shared_max_age) {
            Some(_) => Self { public: targeted.public || for_all.public, ..targeted },
            None => for_all,
        };
        if directives.must_revalidate { Self { while_revalidate: 0, if_error: 0, ..directives } } else { directives }
    }

    fn read_field(headers: HeadFields<'_>, name: &HeaderName) -> Self {
        let mut directives = Self::default();
        let listed = headers.values(name).flat_map(|value| value.split(|byte| *byte == b','));
        for directive in listed.map(String::from_utf8_lossy) {
            let (name, value) = directive.split_once('=').unwrap_or((&directive, ""));
            let seconds = || parse_seconds(value.trim().trim_matches('"'));
            // An invalid lifetime is 0, and of several the shortest counts (RFC 9111 §4.2.1).
            let shortest = |other: Option<u64>| Some(seconds().unwrap_or(0).min(other.unwrap_or(u64::MAX)));
            match name.trim().to_ascii_lowercase().as_str() {
                "no-store" => directives.no_store = true,
                "no-cache" => directives.no_cache = true,
                "private" => directives.private = true,
                "public" => directives.public = true,
                "must-revalidate" | "proxy-revalidate" => directives.must_revalidate = true,
                "only-if-cached" => directives.only_if_cached = true,
                "max-age" => directives.max_age = shortest(directives.max_age),
                "s-maxage" => directives.shared_max_age = shortest(directives.shared_max_age),
                "max-stale" => directives.max_stale = seconds().or(Some(u64::MAX)),
                "min-fresh" => directives.min_fresh = seconds(),
                "stale-while-revalidate" => directives.while_revalidate = seconds().unwrap_or(0),
                "stale-if-error" => directives.if_error = seconds().unwrap_or(0),
                _ => {}
            }
        }
        directives
    }

    /// Whether a response with these directives may be used after its lifetime, if a request accepts that.
    pub(super) fn allows_stale(&self) -> bool {
        !self.must_revalidate && self.shared_max_age.is_none()
    }

    /// Returns the number of seconds after its lifetime in which a response with these directives offers to be used.
    pub(super) fn stale_s(&self) -> u64 {
        self.while_revalidate.max(self.if_error)
    }

    /// Whether a response with these directives is declared to be the same for all users.
    pub(super) fn is_public(&self) -> bool {
        self.public && !self.private
    }

    /// Whether a stored response of this age is within the limits that a request with these directives sets. `ttl_s`:
    /// number of seconds for which the response is fresh.
    pub(super) fn accept(&self, age_s: u64, ttl_s: u64) -> bool {
        self.max_age.is_none_or(|max_age| age_s <= max_age)
            && self.max_stale.is_none_or(|max_stale| age_s.saturating_sub(ttl_s) <= max_stale)
            && self.min_fresh.is_none_or(|min_fresh| ttl_s.saturating_sub(age_s) >= min_fresh)
    }
}

/// Returns the age in seconds up to which a response is fresh according to its headers; 0 if they do not state it.
pub(super) fn lifetime_s(directives: &CacheDirectives, headers: &HeaderMap, now_s: u64) -> u64 {
    let stated = directives.shared_max_age.or(directives.max_age);
    let made_s = || headers.get(DATE).and_then(parse_date_s).unwrap_or(now_s.saturating_sub(received_age_s(headers)));
    stated.or_else(|| Some(expiry_s(headers)?.saturating_sub(made_s()))).unwrap_or(0)
}

/// Whether a response has `public` or a lifetime, and is not fresh when it arrives. Frameworks mark files as
/// `public, max-age=0`, also those for one user, and rely on being asked before each reuse (RFC 9111 §4.2.4).
pub(super) fn arrives_stale(headers: &HeaderMap, now_s: u64) -> bool {
    let directives = CacheDirectives::of_response(headers);
    let has_lifetime = directives.max_age.or(directives.shared_max_age).is_some() || headers.contains_key(EXPIRES);
    (directives.public || has_lifetime) && lifetime_s(&directives, headers, now_s) <= received_age_s(headers)
}

/// Returns the number of seconds that a response has spent in other caches. Not derived from `Date`, because a service
/// whose clock is slow would then have no response stored.
pub(super) fn received_age_s(headers: &HeaderMap) -> u64 {
    let first = headers.get(AGE).and_then(|value| value.to_str().ok()?.split(',').next());
    first.and_then(|text| parse_seconds(text.trim())).unwrap_or(0)
}

fn parse_seconds(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(SECONDS_MAX).min(SECONDS_MAX))
}

/// Returns the time in the header `Expires` in Unix seconds; `None` if it is invalid or repeated.
fn expiry_s(headers: &HeaderMap) -> Option<u64> {
    let mut lines = headers.get_all(EXPIRES).iter();
    parse_date_s(lines.next()?).filter(|_| lines.next().is_none())
}

/// Parses a date in one of the three formats of HTTP to Unix seconds. Letter case does not matter (RFC 9111 §4.2).
pub(super) fn parse_date_s(value: &HeaderValue) -> Option<u64> {
    let text = value.to_str().ok()?;
    let time = httpdate::parse_http_date(text).or_else(|_| httpdate::parse_http_date(&with_usual_case(text)));
    Some(time.ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

fn with_usual_case(date: &str) -> String {
    let mut usual = String::with_capacity(date.len());
    for letter in date.chars() {
        let is_within_word = usual.ends_with(char::is_alphabetic);
        usual.push(if is_within_word { letter.to_ascii_lowercase() } else { letter.to_ascii_uppercase() });
    }
    usual.replace("Gmt", "GMT")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn directives_are_read_from_all_fields() {
        let lines =
            [("cache-control", "No-Cache , max-age=5, x"), ("cache-control", "s-maxage=\"7\",max-stale,min-fresh=a")];
        let expected = CacheDirectives {
            no_cache: true,
            max_age: Some(5),
            shared_max_age: Some(7),
            max_stale: Some(u64::MAX),
            ..CacheDirectives::default()
        };
        assert_eq!(CacheDirectives::read(HeadFields::Mapped(&headers(&lines))), expected);
    }

    #[test]
    fn the_lifetime_comes_from_the_most_specific_header() {
        let check = |lines: &[(&'static str, &str)], expected: u64| {
            let headers = headers(lines);
            assert_eq!(
                lifetime_s(&CacheDirectives::of_response(&headers), &headers, 784_111_770),
                expected,
                "{lines:?}"
            );
        };
        let expires = ("expires", "Sun, 06 Nov 1994 08:49:37 GMT");
        check(&[], 0);
        check(&[expires], 7);
        check(&[("expires", "Sunday, 06-Nov-94 08:49:37 GMT")], 7);
        check(&[("expires", "Sun Nov  6 08:49:37 1994")], 7);
        check(&[("expires", "Sun, 6 Nov 1994 09:49:37 +0100")], 0);
        check(&[("expires", "SUN, 06 nov 1994 08:49:37 gmt")], 7);
        check(&[expires, expires], 0);
        check(&[expires, ("date", "Sun, 06 Nov 1994 08:48:37 GMT"), ("age", "9")], 60);
        check(&[("cache-control", "max-age=5"), ("cdn-cache-control", "max-age=60")], 60);
        check(&[expires, ("age", "100")], 107);
        check(&[("cache-control", "max-age=99999999999999999999999")], SECONDS_MAX);
        check(&[("cache-control", "max-age=5, max-age=60")], 5);
        check(&[("cache-control", "max-age=-1"), expires], 0);
        check(&[("expires", "0")], 0);
        check(&[("expires", "Sun, 06 Nov 1994 08:49:20 GMT")], 0);
        check(&[("cache-control", "max-age=5"), expires], 5);
        check(&[("cache-control", "max-age=5, s-maxage=0"), expires], 0);
    }

    #[test]
    fn requests_limit_the_age_of_stored_responses() {
        let check = |control: &str, age_s: u64, expected: bool| {
            let directives = CacheDirectives::read(HeadFields::Mapped(&headers(&[("cache-control", control)])));
            assert_eq!(directives.accept(age_s, 10), expected, "{control} {age_s}");
        };
        check("", 10, true);
        check("max-age=5", 5, true);
        check("max-age=5", 6, false);
        check("max-stale=2", 12, true);
        check("max-stale=2", 13, false);
        check("max-stale", 1_000, true);
        check("min-fresh=4", 6, true);
        check("min-fresh=4", 7, false);
    }
}
