//! Parser for `proxy_listen`, `admin_listen` and `status_listen`: `HOST:PORT [FLAG …], …` or `off`.
//!
//! Host names are resolved only when the listeners start, so `tidegate check` needs no network.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use tidegate_core::listen::bind::ListenAddress;

/// One entry of a listener setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenEntry {
    pub host: IpOrName,
    /// Port and flags. The IP address is unspecified if `host` is a name.
    address: ListenAddress,
}

/// A host as given in a setting. A name is not resolved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IpOrName {
    Ip(IpAddr),
    Name(String),
}

/// Parses the comma-separated entries of the listener setting `name`. The error has Kong's wording, followed by the
/// value.
pub fn parse(name: &str, items: &[String]) -> Result<Vec<ListenEntry>, String> {
    if !is_on(items) {
        return Ok(Vec::new());
    }
    let entries: Option<Vec<_>> = items.iter().map(|item| entry(item)).collect();
    let mut entries = entries.ok_or_else(|| {
        format!(
            "{name} must be of form: [off] | <ip>:<port> [ssl] [http2] [proxy_protocol] [deferred] [bind] [reuseport] \
             [backlog=N] [ipv6only=on|off] [so_keepalive=on|off|IDLE:INTERVAL:COUNT], [... next entry ...], got '{}'",
            items.join(", ")
        )
    })?;
    // In Kong, `http2` on one entry enables it for the whole server. Here it applies to all TLS entries, where the
    // client can negotiate the protocol. The proxy applies it to the others while it has gRPC services.
    let http2 = entries.iter().any(|entry| entry.address.http2);
    entries.iter_mut().filter(|entry| entry.address.ssl).for_each(|entry| entry.address.http2 = http2);
    Ok(entries)
}

/// Whether the items of a listener setting name a listener.
pub(super) fn is_on(items: &[String]) -> bool {
    items.first().is_some_and(|first| first != "off")
}

impl ListenEntry {
    /// Whether only this machine can connect to the listener.
    pub fn is_loopback(&self) -> bool {
        match &self.host {
            IpOrName::Ip(ip) => ip.is_loopback(),
            IpOrName::Name(name) => name == "localhost",
        }
    }

    pub fn ssl(&self) -> bool {
        self.address.ssl
    }

    pub(super) fn proxy_protocol(&self) -> bool {
        self.address.proxy_protocol
    }

    pub fn port(&self) -> u16 {
        self.address.socket.port()
    }

    /// Returns the entry as Kong's Admin API shows it. `bind` and `deferred` have no effect here, so they are false.
    pub fn document(&self) -> serde_json::Value {
        let host = match &self.host {
            IpOrName::Ip(ip) => ip.to_string(),
            IpOrName::Name(name) => name.clone(),
        };
        serde_json::json!({
            "listener": self.to_string(),
            "ip": host,
            "port": self.port(),
            "ssl": self.address.ssl,
            "http2": self.address.http2,
            "proxy_protocol": self.address.proxy_protocol,
            "reuseport": self.address.reuseport,
            "bind": false,
            "deferred": false,
        })
    }

    /// Returns the addresses to bind. For a host name these are all its IPv4 addresses, or its IPv6 addresses if it has
    /// no others. Both together would fail on machines without IPv6 whose `localhost` includes `::1`.
    pub fn addresses(&self) -> io::Result<Vec<ListenAddress>> {
        let name = match &self.host {
            IpOrName::Ip(_) => return Ok(vec![self.address.clone()]),
            IpOrName::Name(name) => name,
        };
        let mut found: Vec<SocketAddr> = (name.as_str(), self.port()).to_socket_addrs()?.collect();
        found.sort_unstable();
        found.dedup();
        let any_v4 = found.iter().any(SocketAddr::is_ipv4);
        found.retain(|socket| !any_v4 || socket.is_ipv4());
        if found.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{name} has no address")));
        }
        Ok(found.into_iter().map(|socket| ListenAddress { socket, ..self.address.clone() }).collect())
    }
}

impl std::fmt::Display for ListenEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.host {
            IpOrName::Ip(_) => write!(f, "{}", self.address.socket)?,
            IpOrName::Name(name) => write!(f, "{name}:{}", self.port())?,
        }
        f.write_str(if self.address.ssl { " ssl" } else { "" })
    }
}

/// Parses one entry, such as `0.0.0.0:8443 ssl http2`.
pub(super) fn entry(text: &str) -> Option<ListenEntry> {
    let mut words = text.split_whitespace();
    let (host, port) = host_and_port(words.next()?)?;
    let ip = match &host {
        IpOrName::Ip(ip) => *ip,
        IpOrName::Name(_) => IpAddr::from([0, 0, 0, 0]),
    };
    let mut address = ListenAddress::plain(SocketAddr::new(ip, port));
    // As in nginx, so that `0.0.0.0:8000, [::]:8000` can both be bound.
    address.ipv6only = true;
    for word in words {
        take_flag(&mut address, word)?;
    }
    Some(ListenEntry { host, address })
}

/// Applies a flag after the address, such as `ssl`. Returns `None` if the flag is invalid.
fn take_flag(address: &mut ListenAddress, word: &str) -> Option<()> {
    match word.split_once('=') {
        None => match word {
            "ssl" => address.ssl = true,
            "http2" => address.http2 = true,
            "reuseport" => address.reuseport = true,
            "proxy_protocol" => address.proxy_protocol = true,
            // Valid in nginx, without effect here.
            "deferred" | "bind" => {}
            _ => return None,
        },
        Some(("backlog", number)) => address.backlog = number.parse().ok().filter(|backlog| *backlog > 0)?,
        Some(("ipv6only", "on")) => address.ipv6only = true,
        Some(("ipv6only", "off")) => address.ipv6only = false,
        Some(("so_keepalive", value)) if keepalive(value) => {}
        Some(_) => return None,
    }
    Some(())
}

/// Whether `value` is `on`, `off` or `IDLE:INTERVAL:COUNT`, each part of which may be empty.
fn keepalive(value: &str) -> bool {
    let parts: Vec<_> = value.split(':').collect();
    let digits = |part: &&str| part.chars().all(|c| c.is_ascii_alphanumeric());
    matches!(value, "on" | "off") || (parts.len() == 3 && parts.iter().all(digits))
}

/// Parses `1.2.3.4:80`, `[::]:80` or `name:80`.
pub fn host_and_port(text: &str) -> Option<(IpOrName, u16)> {
    if let Ok(socket) = text.parse::<SocketAddr>() {
        return Some((IpOrName::Ip(socket.ip()), socket.port()));
    }
    let (name, port) = text.rsplit_once(':')?;
    Some((IpOrName::Name(host_name(name)?.to_owned()), port.parse().ok()?))
}

/// Returns `text` if it could be a host name. A text that consists only of digits and dots is rejected: it is meant as
/// an IPv4 address.
pub fn host_name(text: &str) -> Option<&str> {
    let label = |label: &str| {
        !label.is_empty() && label.len() <= 63 && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    let numeric = text.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    (text.len() <= 253 && !numeric && text.split('.').all(label)).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::value::items;

    fn parsed(text: &str) -> Result<Vec<ListenEntry>, String> {
        parse("proxy_listen", &items(text))
    }

    fn good(text: &str) -> Vec<ListenAddress> {
        parsed(text).unwrap().iter().flat_map(|entry| entry.addresses().unwrap()).collect()
    }

    #[test]
    fn kongs_default_is_accepted() {
        let addresses = good("0.0.0.0:8000 reuseport backlog=16384, 0.0.0.0:8443 http2 ssl reuseport backlog=100");
        assert_eq!(addresses.len(), 2);
        assert_eq!((addresses[0].ssl, addresses[0].http2, addresses[0].reuseport), (false, false, true));
        assert_eq!((addresses[1].ssl, addresses[1].http2, addresses[1].backlog), (true, true, 100));
    }

    #[test]
    fn off_means_no_listener() {
        assert_eq!(parsed("off"), Ok(vec![]));
        assert_eq!(parsed("off, 0.0.0.0:1"), Ok(vec![]));
    }

    #[test]
    fn host_names_and_ipv6_addresses_are_accepted() {
        assert_eq!(good("[::1]:8001 ipv6only=off")[0].socket, "[::1]:8001".parse().unwrap());
        assert!(good("[::]:8001")[0].ipv6only);
        assert_eq!(parsed("fly-local-6pn:8001").unwrap()[0].host, IpOrName::Name("fly-local-6pn".into()));
        assert!(good("localhost:8001")[0].socket.ip().is_loopback());
    }

    #[test]
    fn invalid_entry_is_rejected_with_the_syntax() {
        for text in
            ["8000", "1.2.3:80", "1.2.3.4:99999", "0.0.0.0:80 sssl", "0.0.0.0:80 backlog=x", "[::1", "a b:1", ":80"]
        {
            let error = parsed(text).unwrap_err();
            assert!(error.starts_with("proxy_listen must be of form: [off] | <ip>:<port>"), "{text}: {error}");
            assert!(error.ends_with(&format!("got '{text}'")), "{error}");
        }
    }

    #[test]
    fn entries_are_shown_as_in_kongs_admin_api() {
        let document = parsed("0.0.0.0:8443 ssl http2 reuseport").unwrap()[0].document();
        let expected = serde_json::json!({
            "listener": "0.0.0.0:8443 ssl", "ip": "0.0.0.0", "port": 8443, "ssl": true, "http2": true, "reuseport": true,
            "proxy_protocol": false, "bind": false, "deferred": false,
        });
        assert_eq!(document, expected);
        assert_eq!(parsed("localhost:80").unwrap()[0].document()["ip"], "localhost");
    }

    #[test]
    fn http2_on_one_entry_applies_to_all_tls_entries() {
        let addresses = good("127.0.0.1:1, 127.0.0.1:2 ssl, 127.0.0.1:3 ssl http2");
        assert_eq!(addresses.iter().map(|address| address.http2).collect::<Vec<_>>(), [false, true, true]);
    }
}
