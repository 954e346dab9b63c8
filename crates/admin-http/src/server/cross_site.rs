//! Protects the Admin API from web pages that run in a browser on the same network or machine.
//!
//! A browser sends requests to any address that a page names, also to loopback addresses. Three rules keep pages of
//! other sites out, whether or not a token is required:
//!
//! - Writes that come from a page of another origin are rejected.
//! - Reads from such a page get no CORS headers, so the browser does not show the response to the page.
//! - On loopback listeners, `Host` must be a name that no other site can have. A site can otherwise let its own name
//!   resolve to a loopback address (DNS rebinding), and the browser then treats the Admin API as part of the site.
//!
//! Programs such as curl and decK send neither `Origin` nor `Sec-Fetch-Site`. The setting `admin_gui_url` lists origins
//! whose pages may use the Admin API, and `admin_hosts` lists further names for `Host`.
//!
//! There are no anti-CSRF tokens, because clients such as decK would have to fetch one before they write.

use std::net::{Ipv4Addr, Ipv6Addr};

use http::header::{HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN};
use http::request::Parts;
use http::{Method, StatusCode};

use crate::reply::{self, Reply};

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Which pages and host names the Admin API or the status listener accepts.
#[derive(Debug, Default)]
pub struct SitePolicy {
    /// Origins of `admin_gui_url`, as returned by [`web_origin`].
    pub gui_origins: Vec<HeaderValue>,
    /// Names that `Host` can have on loopback listeners, without port.
    pub hosts: Vec<String>,
}

/// The page that a request comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PageOrigin {
    /// The request comes from a program such as curl, or from a page that this Admin API served.
    Own,
    /// A page whose origin `admin_gui_url` lists.
    Gui(HeaderValue),
    /// A page of any other origin.
    Foreign,
}

impl SitePolicy {
    /// Returns the origin of the page that sent a request, by the headers that browsers add.
    pub(crate) fn page_origin(&self, head: &Parts) -> PageOrigin {
        let mut origins = head.headers.get_all(ORIGIN).iter();
        match (origins.next(), origins.next()) {
            (None, _) if is_sent_by_own_page(&head.headers) => PageOrigin::Own,
            (Some(origin), None) if self.gui_origins.contains(origin) => PageOrigin::Gui(origin.clone()),
            (Some(origin), None) if is_origin_of(origin, head) => PageOrigin::Own,
            _ => PageOrigin::Foreign,
        }
    }

    /// Returns the response to a request that must not be executed, or `None`. `is_loopback` is whether the listener
    /// has a loopback address.
    pub fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        if is_loopback && let Some(host) = hosts_of(head).find(|host| !self.is_own_name(host)) {
            return Some(forbidden(&format!(
                "request rejected: Host {host}: use an IP address or localhost, or add the name to admin_hosts"
            )));
        }
        let is_read = matches!(head.method, Method::GET | Method::HEAD | Method::OPTIONS);
        if is_read || self.page_origin(head) != PageOrigin::Foreign {
            return None;
        }
        let origin =
            head.headers.get(ORIGIN).map_or("unknown".into(), |origin| String::from_utf8_lossy(origin.as_bytes()));
        Some(forbidden(&format!(
            "cross-site request rejected: Origin {origin}: add the origin to admin_gui_url if its pages may write"
        )))
    }

    /// Whether a value of `Host` is an IP address, `localhost` or one of `hosts`. The port is ignored.
    fn is_own_name(&self, host: &str) -> bool {
        if let Some(rest) = host.strip_prefix('[') {
            return rest.split_once(']').is_some_and(|(address, port)| {
                address.parse::<Ipv6Addr>().is_ok() && (port.is_empty() || port.starts_with(':'))
            });
        }
        let name = host.split_once(':').map_or(host, |(name, _)| name);
        name.parse::<Ipv4Addr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

/// Returns the origin of a URL as browsers send it in `Origin`: scheme, host and port, in lower case and without the
/// scheme's default port. `None` if the URL has no scheme or host.
pub fn web_origin(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let scheme = scheme.to_ascii_lowercase();
    let authority = authority.to_ascii_lowercase();
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let authority = authority.strip_suffix(default_port).unwrap_or(&authority);
    let is_valid = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'@');
    (is_valid(&scheme) && is_valid(authority)).then(|| format!("{scheme}://{authority}"))
}

/// Whether a write comes from a browser, whatever the page is.
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN) || headers.contains_key(SEC_FETCH_SITE)
}

/// Whether a request without `Origin` comes from a program, from a page of this Admin API, or from an address that a
/// person typed.
fn is_sent_by_own_page(headers: &HeaderMap) -> bool {
    headers.get_all(SEC_FETCH_SITE).iter().all(|site| site == "same-origin" || site == "none")
}

/// Whether `origin` is the origin of the Admin API itself. Schemes are not compared, because a proxy in front of the
/// Admin API may terminate TLS.
fn is_origin_of(origin: &HeaderValue, head: &Parts) -> bool {
    let authority = origin.to_str().ok().and_then(|origin| Some(origin.split_once("://")?.1));
    let mut hosts = hosts_of(head).peekable();
    hosts.peek().is_some() && authority.is_some_and(|own| hosts.all(|host| host.eq_ignore_ascii_case(own)))
}

/// Returns the hosts that a request names, with their ports: the authority in the request target, as in HTTP/2, and the
/// values of `Host`. A value that is not ASCII is returned as `?`, which `is_own_name` never accepts.
fn hosts_of(head: &Parts) -> impl Iterator<Item = &str> {
    let in_target = head.uri.authority().map(|authority| authority.as_str());
    in_target.into_iter().chain(head.headers.get_all(HOST).iter().map(|host| host.to_str().unwrap_or("?")))
}

fn forbidden(text: &str) -> Reply {
    reply::message(StatusCode::FORBIDDEN, text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::Request;

    use super::*;

    fn policy() -> SitePolicy {
        SitePolicy { gui_origins: vec![HeaderValue::from_static("http://gui.test")], hosts: vec!["Box".to_owned()] }
    }

    fn head(method: &str, headers: &[(&str, &str)]) -> Parts {
        let request = headers.iter().fold(Request::builder().method(method).uri("/services"), |request, header| {
            request.header(header.0, header.1)
        });
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn page_origin_is_derived_from_browser_headers() {
        let gui = PageOrigin::Gui(HeaderValue::from_static("http://gui.test"));
        for (headers, expected) in [
            (&[][..], PageOrigin::Own),
            (&[("sec-fetch-site", "same-origin")], PageOrigin::Own),
            (&[("sec-fetch-site", "none")], PageOrigin::Own),
            (&[("sec-fetch-site", "same-site")], PageOrigin::Foreign),
            (&[("sec-fetch-site", "cross-site")], PageOrigin::Foreign),
            (&[("origin", "http://localhost:8001")], PageOrigin::Own),
            (&[("origin", "https://localhost:8001")], PageOrigin::Own),
            (&[("origin", "http://localhost:8002")], PageOrigin::Foreign),
            (&[("origin", "http://evil.test")], PageOrigin::Foreign),
            (&[("origin", "null")], PageOrigin::Foreign),
            (&[("origin", "")], PageOrigin::Foreign),
            (&[("origin", "http://gui.test"), ("sec-fetch-site", "cross-site")], gui),
            (&[("origin", "http://gui.test.evil.test")], PageOrigin::Foreign),
            (&[("origin", "http://gui.test"), ("origin", "http://evil.test")], PageOrigin::Foreign),
        ] {
            let headers = [&[("host", "localhost:8001")], headers].concat();
            assert_eq!(policy().page_origin(&head("POST", &headers)), expected, "{headers:?}");
        }
    }

    #[test]
    fn loopback_listeners_accept_only_ip_addresses_localhost_and_configured_names() {
        for (host, accepted) in [
            ("127.0.0.1:8001", true),
            ("169.254.169.254", true),
            ("[::1]:8001", true),
            ("localhost", true),
            ("LocalHost:8001", true),
            ("box:8001", true),
            ("evil.test", false),
            ("evil.test:8001", false),
            ("localhost.evil.test", false),
            ("127.0.0.1.evil.test", false),
            ("[::1].evil.test", false),
            ("[evil.test]", false),
            ("2130706433", false),
            ("", false),
        ] {
            let head = head("GET", &[("host", host)]);
            assert_eq!(policy().rejection(&head, true).is_none(), accepted, "{host}");
            assert!(policy().rejection(&head, false).is_none(), "{host}");
        }
        let mut http2 = head("GET", &[]);
        http2.uri = "https://evil.test:8444/services".parse().unwrap();
        assert!(policy().rejection(&http2, true).is_some());
    }

    #[test]
    fn web_origin_has_the_format_that_browsers_send() {
        for (url, expected) in [
            ("http://localhost:8002", Some("http://localhost:8002")),
            ("HTTPS://Gui.Test:443/manager?x", Some("https://gui.test")),
            ("http://gui.test:80/", Some("http://gui.test")),
            ("http://gui.test:443", Some("http://gui.test:443")),
            ("http://[::1]:8002/", Some("http://[::1]:8002")),
            ("localhost:8002", None),
            ("http://", None),
            ("http://user@gui.test", None),
            ("*", None),
        ] {
            assert_eq!(web_origin(url).as_deref(), expected, "{url}");
        }
    }
}
