//! The URL of a node's Admin API or status listener.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use http::Uri;

/// Where a command sends its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AdminUrl {
    pub is_https: bool,
    /// A name, or an IP address without brackets.
    pub host: String,
    pub port: u16,
    /// The value of the header `Host`.
    pub authority: String,
    /// The path below which a proxy offers the API, without a final slash.
    pub base: String,
}

impl AdminUrl {
    pub(crate) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

impl From<SocketAddr> for AdminUrl {
    fn from(address: SocketAddr) -> Self {
        let host = address.ip().to_string();
        let port = address.port();
        Self { is_https: false, host, port, authority: address.to_string(), base: String::new() }
    }
}

impl FromStr for AdminUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "expected http://HOST:PORT or https://HOST:PORT, optionally with a path";
        let uri: Uri = text.parse().map_err(|_| FORM)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(FORM);
        };
        if authority.as_str().contains('@') {
            return Err("a URL cannot have a user or a password: use --token-file");
        }
        if uri.query().is_some() || authority.host().is_empty() {
            return Err(FORM);
        }
        let is_https = scheme == "https";
        let default_port = (authority.as_str() == authority.host()).then_some(if is_https { 443 } else { 80 });
        Ok(Self {
            is_https,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().or(default_port).ok_or("the port must be a number up to 65535")?,
            authority: authority.to_string(),
            base: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for AdminUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.is_https { "https" } else { "http" }, self.authority, self.base)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_a_host_a_port_and_a_path() {
        let check = |text: &str, expected: (&str, u16, &str, bool)| {
            let url: AdminUrl = text.parse().unwrap();
            assert_eq!((url.host.as_str(), url.port, url.base.as_str(), url.is_loopback()), expected, "{text}");
        };
        check("http://localhost:8001/", ("localhost", 8001, "", true));
        check("https://a.test/admin-api/", ("a.test", 443, "/admin-api", false));
        check("http://[::1]", ("::1", 80, "", true));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "a.test:8001", "ftp://a.test", "http://u:p@a.test", "http://a.test:99999", "http://a.test?x"] {
            assert!(text.parse::<AdminUrl>().is_err(), "{text}");
        }
    }
}
