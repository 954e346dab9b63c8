//! Determines the client's IP address: the address of the TCP peer, or the address that a trusted peer states in a
//! header or by the PROXY protocol. Addresses that other peers state are ignored.
//!
//! IPv4-mapped IPv6 addresses (`::ffff:a.b.c.d`) are converted to IPv4, so that `trusted_ips = 0.0.0.0/0` covers all
//! IPv4 peers.

use std::net::{IpAddr, SocketAddr};

use http::HeaderName;
use ipnet::IpNet;
use smallvec::SmallVec;
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::listen::address_text::write_address;

/// Rules for determining the client's address.
pub struct RealIp {
    /// Networks whose peers may state another client address.
    pub trusted: Vec<IpNet>,
    /// The header with a list of addresses, each appended by one proxy.
    pub header: HeaderName,
    /// Whether the client is the last address in the list that is not trusted. Otherwise it is the last address.
    pub recursive: bool,
    /// Whether the address is taken from the PROXY protocol header instead of an HTTP header.
    pub from_proxy_protocol: bool,
}

impl RealIp {
    /// Whether a peer may state another client address.
    pub fn trusts(&self, peer: IpAddr) -> bool {
        self.trusted.iter().any(|net| net.contains(&peer))
    }

    /// Returns the client's address as far as it is known before a request.
    pub(crate) fn of_connection(&self, peer: IpAddr, proxied: Option<IpAddr>) -> IpAddr {
        proxied.filter(|_| self.from_proxy_protocol && self.trusts(peer)).unwrap_or(peer)
    }

    /// Returns the client's address. `peer`: the canonical address of the TCP peer; `proxied`: the address from the
    /// PROXY protocol header.
    #[inline]
    pub fn resolve(&self, peer: IpAddr, proxied: Option<IpAddr>, headers: HeadFields<'_>) -> IpAddr {
        if self.trusted.is_empty() {
            return peer;
        }
        if self.from_proxy_protocol {
            return proxied.filter(|_| self.trusts(peer)).unwrap_or(peer);
        }
        let mut current = peer;
        for value in headers.values(&self.header).collect::<SmallVec<[&[u8]; 4]>>().into_iter().rev() {
            for entry in value.rsplit(|byte| matches!(byte, b',' | b' ')).filter(|entry| !entry.is_empty()) {
                if !self.trusts(current) {
                    return current;
                }
                let Some(address) = parse(entry) else { return current };
                current = address;
                if !self.recursive {
                    return current;
                }
            }
        }
        current
    }
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
pub fn canonical(address: IpAddr) -> IpAddr {
    address.to_canonical()
}

/// Returns an address as text.
pub fn address_text(address: IpAddr) -> Vec<u8> {
    let mut text = Vec::with_capacity("255.255.255.255".len());
    write_address(&mut text, address);
    text
}

/// Parses `ADDRESS`, `[ADDRESS]`, `ADDRESS:PORT` or `[ADDRESS]:PORT`.
fn parse(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?;
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().or_else(|_| text.parse::<SocketAddr>().map(|socket| socket.ip())).ok()?;
    Some(canonical(address))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::HeaderMap;

    use super::*;
    use tidegate_core::plugin::values::utf8_value::utf8_value;

    fn check(recursive: bool, peer: &str, lines: &[&str], expected: &str) {
        let real_ip = RealIp {
            trusted: ["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()].to_vec(),
            header: HeaderName::from_static("x-forwarded-for"),
            recursive,
            from_proxy_protocol: false,
        };
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append("x-forwarded-for", utf8_value(*line).unwrap());
        }
        let found = real_ip.resolve(canonical(peer.parse().unwrap()), None, HeadFields::Mapped(&headers));
        assert_eq!(found, expected.parse::<IpAddr>().unwrap(), "{peer} {lines:?} recursive: {recursive}");
    }

    #[test]
    fn headers_of_untrusted_peers_are_ignored() {
        check(false, "192.0.2.1", &["1.1.1.1"], "192.0.2.1");
        check(true, "192.0.2.1", &["1.1.1.1"], "192.0.2.1");
    }

    #[test]
    fn client_is_the_last_address_that_a_trusted_peer_sends() {
        check(false, "10.0.0.1", &["1.1.1.1, 2.2.2.2"], "2.2.2.2");
        check(false, "10.0.0.1", &["1.1.1.1", "2.2.2.2"], "2.2.2.2");
        check(false, "10.0.0.1", &["1.1.1.1, 10.0.0.9"], "10.0.0.9");
        check(false, "10.0.0.1", &[], "10.0.0.1");
        check(false, "fd00::1", &["2001:db8::5"], "2001:db8::5");
    }

    #[test]
    fn proxy_protocol_address_is_used_from_trusted_peers_only() {
        let real_ip = RealIp {
            trusted: vec!["10.0.0.0/8".parse().unwrap()],
            header: HeaderName::from_static("x-real-ip"),
            recursive: false,
            from_proxy_protocol: true,
        };
        let mut headers = HeaderMap::new();
        headers.insert("x-real-ip", "7.7.7.7".parse().unwrap());
        let resolve = |peer: &str, proxied: Option<&str>| {
            let proxied = proxied.map(|address| address.parse().unwrap());
            real_ip.resolve(peer.parse().unwrap(), proxied, HeadFields::Mapped(&headers)).to_string()
        };
        assert_eq!(resolve("10.0.0.1", Some("1.1.1.1")), "1.1.1.1");
        assert_eq!(resolve("192.0.2.1", Some("1.1.1.1")), "192.0.2.1");
        assert_eq!(resolve("10.0.0.1", None), "10.0.0.1");
    }

    #[test]
    fn recursive_lookup_skips_trusted_addresses() {
        check(true, "10.0.0.1", &["1.1.1.1, 2.2.2.2, 10.0.0.9"], "2.2.2.2");
        check(true, "10.0.0.1", &["1.1.1.1", "10.0.0.8,10.0.0.9"], "1.1.1.1");
        check(true, "10.0.0.1", &["10.0.0.7"], "10.0.0.7");
    }

    #[test]
    fn invalid_address_ends_the_lookup() {
        check(false, "10.0.0.1", &["unknown"], "10.0.0.1");
        check(true, "10.0.0.1", &["1.1.1.1, nonsense, 10.0.0.9"], "10.0.0.9");
        check(false, "10.0.0.1", &["\u{fc}"], "10.0.0.1");
    }

    #[test]
    fn ports_and_brackets_are_removed() {
        check(false, "10.0.0.1", &["1.2.3.4:5678"], "1.2.3.4");
        check(false, "10.0.0.1", &["[2001:db8::1]:443"], "2001:db8::1");
        check(false, "10.0.0.1", &["[2001:db8::1]"], "2001:db8::1");
    }

    #[test]
    fn ipv4_mapped_addresses_are_converted_to_ipv4() {
        check(false, "::ffff:10.0.0.1", &["::ffff:9.9.9.9"], "9.9.9.9");
    }
}
