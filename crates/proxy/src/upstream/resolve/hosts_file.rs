//! The hosts file: addresses of host names for which no name server is queried.

use std::net::IpAddr;
use std::path::Path;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_entity::syntax::saved_text;

/// Addresses by host name in lower case.
#[derive(Default)]
pub(super) struct HostsFile(HashMap<Box<str>, Vec<IpAddr>, RandomState>);

impl HostsFile {
    /// Reads the file. Without it, all names are queried.
    pub(super) fn read(path: &Path) -> Self {
        match std::fs::read(path) {
            // Comments may have any encoding.
            Ok(bytes) => Self::parse(&saved_text::read(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes))),
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "cannot read the hosts file");
                Self::default()
            }
        }
    }

    /// Parses lines such as `10.0.0.1 a.test b.test # comment`. Invalid lines are skipped.
    fn parse(text: &str) -> Self {
        let mut hosts = Self::default();
        for line in text.lines() {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let Some(address) = words.next().and_then(|word| word.parse().ok()) else { continue };
            for name in words {
                hosts.0.entry(name.to_ascii_lowercase().into()).or_default().push(address);
            }
        }
        hosts
    }

    /// Returns the addresses of a host: the IPv4 addresses, or else the IPv6 addresses.
    pub(super) fn addresses(&self, host: &str) -> Option<Vec<IpAddr>> {
        let all = self.0.get(host.trim_end_matches('.').to_ascii_lowercase().as_str())?;
        let (v4, v6): (Vec<_>, Vec<_>) = all.iter().copied().partition(IpAddr::is_ipv4);
        Some(if v4.is_empty() { v6 } else { v4 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_addresses_are_preferred() {
        let hosts = HostsFile::parse(
            "127.0.0.1\tlocalhost # this host\n::1 localhost\n\n#10.0.0.9 a.test\nfdaa::1 My_host six.test\n\
             10.0.0.1 a.test\n10.0.0.2 A.test b.test\nnonsense c.test\n10.0.0.3",
        );
        let table = [
            ("localhost", Some("127.0.0.1")),
            ("my_host", Some("fdaa::1")),
            ("a.test.", Some("10.0.0.1 10.0.0.2")),
            ("b.test", Some("10.0.0.2")),
            ("c.test", None),
        ];
        for (name, expected) in table {
            let found = hosts.addresses(name);
            let found = found.map(|all| all.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" "));
            assert_eq!(found.as_deref(), expected, "{name}");
        }
    }
}
