//! URLs in plugin configs, parsed once when the plugin instance is built.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use http::uri::Authority;
use percent_encoding::percent_decode_str;
use tidegate_entity::syntax::path;

use crate::plugin::tools::outbound::RemoteServer;
use crate::plugin::values::utf8_value::utf8_value;

/// An `http` or `https` URL, in the parts that a call needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpUrl {
    pub remote: RemoteServer,
    /// Path without the query; `/` if the URL has none.
    pub path: String,
    /// Query without `?`.
    pub query: Option<String>,
    /// Value of the header `Authorization` for the user name and password in the URL, if it has them.
    pub authorization: Option<HeaderValue>,
}

impl HttpUrl {
    /// Parses a URL. `verify` is whether the certificate of an `https` server is verified. Characters that a URL should
    /// have percent-encoded are accepted in the user name, the password, the path and the query.
    ///
    /// The error explains why the URL cannot be called. It contains no part of the URL, which can have a password or a
    /// token in any of them.
    pub fn parse(url: &str, verify: bool) -> Result<Self, String> {
        let refused = |reason: &str| format!("the URL cannot be called: {reason}");
        let (is_encrypted, rest) = match url.trim().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
            _ => return Err(refused("it must begin with http:// or https://")),
        };
        let (user, rest) = split_user(rest);
        let (server, target) = rest.split_at(authority_len(rest));
        let (host, port) = split_port(server).ok_or_else(|| refused("its port is not a number below 65,536"))?;
        if host.parse::<Authority>().is_err() {
            return Err(refused("its host is missing or has invalid characters"));
        }
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let remote = match is_encrypted {
            true => RemoteServer::tls(host, port.unwrap_or(443), verify),
            false => RemoteServer::plain(host, port.unwrap_or(80)),
        };
        let target = target.split_once('#').map_or(target, |(target, _)| target);
        let (path, query) = target.split_once('?').map_or((target, None), |(path, query)| (path, Some(query)));
        let escaped = |text: &str| path::escape(text.as_bytes()).into_owned();
        Ok(Self {
            remote,
            path: escaped(if path.is_empty() { "/" } else { path }),
            query: query.map(escaped),
            authorization: user.and_then(basic_authorization),
        })
    }

    /// Returns the path and the query, as a request target.
    pub fn target(&self) -> String {
        match &self.query {
            Some(query) => format!("{}?{query}", self.path),
            None => self.path.clone(),
        }
    }
}

/// Splits the text after `://` into `USER:PASSWORD`, if it has them, and the text from the host on.
fn split_user(text: &str) -> (Option<&str>, &str) {
    let authority = &text[..authority_len(text)];
    let end = match text.find('@') {
        // `USER:PASS/WORD@HOST`: the text before `/`, `?` or `#` is no host with a port, so it belongs to the password.
        Some(first) if first > authority.len() && split_port(authority).is_none() => {
            first + authority_len(&text[first..])
        }
        _ => authority.len(),
    };
    text[..end].rfind('@').map_or((None, text), |at| (Some(&text[..at]), &text[at + 1..]))
}

/// Returns the length of the text before the path, the query and the fragment.
fn authority_len(text: &str) -> usize {
    text.find(['/', '?', '#']).unwrap_or(text.len())
}

/// Splits `HOST` or `HOST:PORT`. Returns `None` if the port is invalid.
fn split_port(server: &str) -> Option<(&str, Option<u16>)> {
    match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
        None => Some((server, None)),
        Some((host, "")) => Some((host, None)),
        Some((host, port)) => Some((host, Some(port.parse().ok()?))),
    }
}

/// Returns `USER:PASSWORD`, percent-decoded, as the value of an `Authorization` header.
fn basic_authorization(user: &str) -> Option<HeaderValue> {
    let decoded: Vec<u8> = percent_decode_str(user).collect();
    let mut value = utf8_value(format!("Basic {}", STANDARD.encode(decoded))).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_into_server_and_target() {
        let check = |url: &str, remote: RemoteServer, target: &str| {
            let address = HttpUrl::parse(url, true).unwrap();
            assert_eq!((address.remote.clone(), address.target().as_str()), (remote, target), "{url}");
        };
        check("http://h.test", RemoteServer::plain("h.test", 80), "/");
        check("http://h.test:8080/a/b?c=d", RemoteServer::plain("h.test", 8080), "/a/b?c=d");
        check("https://h.test?x", RemoteServer::tls("h.test", 443, true), "/?x");
        check("https://[::1]:9/p", RemoteServer::tls("::1", 9, true), "/p");
        check("http://h.test:/", RemoteServer::plain("h.test", 80), "/");
        check("HTTP://[::1]#top\n", RemoteServer::plain("::1", 80), "/");
        check("http://h.test/a b%20\u{e4}@c?t=^|?#d", RemoteServer::plain("h.test", 80), "/a%20b%20%C3%A4@c?t=%5E%7C?");
        check("http://u:p@127.0.0.1/", RemoteServer::plain("127.0.0.1", 80), "/");
    }

    #[test]
    fn user_information_becomes_basic_credentials() {
        let check = |url: &str, expected: Option<&str>| {
            let address = HttpUrl::parse(url, false).unwrap();
            assert_eq!(address.authorization.as_ref().map(|value| value.to_str().unwrap()), expected, "{url}");
        };
        check("http://h.test/@", None);
        check("http://alice:secret@h.test/", Some("Basic YWxpY2U6c2VjcmV0"));
        check("http://a%3Ab@h.test/", Some("Basic YTpi"));
    }

    #[test]
    fn passwords_can_have_any_character() {
        for password in
            ["p^ssw0rd", "a|b", "\u{e4}", "a b", "a@b", "a:b", "[a]", "100%", "a/b", "a?b", "a#b@c", "\"<\\>"]
        {
            let url = HttpUrl::parse(&format!("http://me:{password}@h.test:81/in@x"), false).unwrap();
            assert_eq!((&url.remote, &*url.path), (&RemoteServer::plain("h.test", 81), "/in@x"), "{password}");
            let expected = format!("Basic {}", STANDARD.encode(format!("me:{password}")));
            assert_eq!(url.authorization.unwrap(), expected, "{password}");
        }
    }

    #[test]
    fn other_urls_are_rejected_without_being_shown() {
        for (urls, reason) in [
            (&["", "h.test", "/path", "ftp://me:secret@h.test/"][..], "it must begin with http:// or https://"),
            (&["http://", "http://me:secret@/", "http://a b/?secret"], "its host is missing or has invalid characters"),
            (&["http://me:secret@h.test:99999/", "http://me:secret"], "its port is not a number below 65,536"),
        ] {
            for url in urls {
                assert_eq!(HttpUrl::parse(url, false), Err(format!("the URL cannot be called: {reason}")), "{url}");
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn the_target_of_any_accepted_url_can_be_sent(rest in "[a:@/?#\\[\\]%1 \u{e4}^]{0,16}") {
            if let Ok(url) = HttpUrl::parse(&format!("http://{rest}"), false) {
                assert!(url.target().starts_with('/') && url.target().parse::<http::Uri>().is_ok(), "{url:?}");
            }
        }
    }
}
