//! The header `Set-Cookie` (RFC 6265 §4.1).

use std::time::{Duration, UNIX_EPOCH};

use http::HeaderValue;
use tidegate_core::plugin::values::utf8_value::utf8_value;

/// The name of a cookie, and its attributes in the form of the header.
pub(crate) struct CookieTemplate {
    pub(crate) name: Box<str>,
    /// Begins with `; ` unless it is empty.
    attributes: Box<str>,
}

/// The options that become attributes.
#[derive(Clone, Copy)]
pub(crate) struct CookieOptions<'a> {
    pub(crate) domain: Option<&'a str>,
    pub(crate) path: Option<&'a str>,
    /// `Default`: no attribute.
    pub(crate) same_site: &'a str,
    pub(crate) secure: bool,
    pub(crate) http_only: bool,
}

impl CookieTemplate {
    pub(crate) fn new(name: &str, options: CookieOptions<'_>) -> Self {
        let mut attributes = String::new();
        let mut add = |name: &str, value: Option<&str>| attributes.extend(["; ", name, value.unwrap_or_default()]);
        if let Some(domain) = options.domain.filter(|domain| !["", "localhost"].contains(domain)) {
            add("Domain=", Some(domain));
        }
        if let Some(path) = options.path {
            add("Path=", Some(path));
        }
        if options.same_site != "Default" {
            add("SameSite=", Some(options.same_site));
        }
        // Browsers reject SameSite=None without Secure.
        if options.secure || options.same_site == "None" {
            add("Secure", None);
        }
        if options.http_only {
            add("HttpOnly", None);
        }
        Self { name: name.into(), attributes: attributes.into() }
    }

    /// Returns the header that sets the cookie. `lifetime`: the current time and the lifetime, both in seconds; without
    /// it, the browser deletes the cookie when it is closed.
    pub(crate) fn set(&self, value: &str, lifetime: Option<(u64, u64)>) -> Option<HeaderValue> {
        let lifetime = lifetime.map(|(now_s, max_age_s)| {
            let end = UNIX_EPOCH.checked_add(Duration::from_secs(now_s.saturating_add(max_age_s)));
            let expires = end.map(|end| format!("; Expires={}", httpdate::fmt_http_date(end)));
            format!("{}; Max-Age={max_age_s}", expires.unwrap_or_default())
        });
        let text = [&*self.name, "=", value, &*self.attributes, &lifetime.unwrap_or_default()].concat();
        utf8_value(text).ok()
    }

    /// Returns the header that deletes the cookie.
    pub(crate) fn delete(&self) -> Option<HeaderValue> {
        self.set("", Some((1, 0)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn attributes_have_the_order_of_kong() {
        let options =
            CookieOptions { domain: None, path: Some("/"), same_site: "Strict", secure: true, http_only: true };
        let check = |options: CookieOptions<'_>, lifetime: Option<(u64, u64)>, expected: &str| {
            assert_eq!(CookieTemplate::new("s", options).set("v", lifetime).unwrap(), expected);
        };
        check(options, None, "s=v; Path=/; SameSite=Strict; Secure; HttpOnly");
        let plain = CookieOptions { secure: false, http_only: false, same_site: "Default", path: None, ..options };
        check(plain, None, "s=v");
        check(CookieOptions { domain: Some("localhost"), ..plain }, None, "s=v");
        let none = CookieOptions { domain: Some("a.test"), same_site: "None", ..plain };
        check(none, None, "s=v; Domain=a.test; SameSite=None; Secure");
        check(plain, Some((1_764_000_000, 20)), "s=v; Expires=Mon, 24 Nov 2025 16:00:20 GMT; Max-Age=20");
        assert_eq!(
            CookieTemplate::new("s", options).delete().unwrap(),
            "s=; Path=/; SameSite=Strict; Secure; HttpOnly; Expires=Thu, 01 Jan 1970 00:00:01 GMT; Max-Age=0"
        );
    }
}
