//! Patterns for host names (`hosts`) and TLS server names (`snis`) of a route.
//!
//! Like Kong, names are compared byte for byte: a request's name is not converted to lower case, and a trailing dot is
//! kept.

/// A host of a route: a name, which can have a wildcard, and an optional port.
#[derive(Debug)]
pub(crate) struct HostPattern {
    pub name: NamePattern,
    /// `None`: any port.
    pub port: Option<u32>,
}

/// A name with or without a wildcard.
#[derive(Clone, Debug)]
pub(crate) enum NamePattern {
    Plain(Box<str>),
    /// `*.example.com`, stored as `.example.com`: any number of labels before it.
    Suffix(Box<str>),
    /// `example.*`, stored as `example.`: any number of labels after it.
    Prefix(Box<str>),
}

impl HostPattern {
    pub(crate) fn parse(entry: &str) -> HostPattern {
        let (name, port) = split_port(entry);
        HostPattern { name: NamePattern::parse(name), port }
    }

    pub(crate) fn matches(&self, name: &str, port: u32) -> bool {
        self.port.is_none_or(|wanted| wanted == port) && self.name.matches(name)
    }
}

impl NamePattern {
    pub(crate) fn parse(entry: &str) -> NamePattern {
        if let Some(suffix) = entry.strip_prefix('*') {
            NamePattern::Suffix(suffix.into())
        } else if let Some(prefix) = entry.strip_suffix('*') {
            NamePattern::Prefix(prefix.into())
        } else {
            NamePattern::Plain(entry.into())
        }
    }

    /// Whether [`crate::router::host_index::HostIndex`] can look the pattern up: it has no wildcard, or one that stands
    /// for whole labels.
    pub(crate) fn is_indexed(&self) -> bool {
        match self {
            NamePattern::Plain(_) => true,
            NamePattern::Suffix(suffix) => suffix.starts_with('.'),
            NamePattern::Prefix(prefix) => prefix.ends_with('.'),
        }
    }

    /// Parses an entry of `snis`; a trailing dot is removed.
    pub(crate) fn parse_sni(entry: &str) -> NamePattern {
        NamePattern::parse(entry.strip_suffix('.').unwrap_or(entry))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        match self {
            NamePattern::Plain(plain) => **plain == *name,
            NamePattern::Suffix(suffix) => name.ends_with(&**suffix),
            NamePattern::Prefix(prefix) => name.starts_with(&**prefix),
        }
    }
}

/// Splits a host at the first colon if a number follows. A number above 32 bits becomes the largest 32-bit number,
/// which is no valid port. As in Kong, an IPv6 literal therefore never has a port.
#[inline]
pub(crate) fn split_port(host: &str) -> (&str, Option<u32>) {
    let colon = host.bytes().position(|byte| byte == b':');
    match colon.and_then(|colon| host.get(..colon).zip(host.get(colon + 1..))) {
        Some((name, port)) if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) => {
            (name, Some(port.parse().unwrap_or(u32::MAX)))
        }
        _ => (host, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_follows_the_first_colon() {
        for (host, expected) in [
            ("a.test", ("a.test", None)),
            ("a.test:80", ("a.test", Some(80))),
            ("a.test:", ("a.test:", None)),
            ("a.test:x", ("a.test:x", None)),
            ("[::1]:80", ("[::1]:80", None)),
            ("a.test:99999999999", ("a.test", Some(u32::MAX))),
            ("", ("", None)),
        ] {
            assert_eq!(split_port(host), expected, "{host}");
        }
    }

    #[test]
    fn an_entry_matches_whole_names_or_whole_labels() {
        for (entry, name, port, expected) in [
            ("a.test", "a.test", 80, true),
            ("a.test", "A.test", 80, false),
            ("a.test", "a.test.", 80, false),
            ("*.a.test", "b.a.test", 80, true),
            ("*.a.test", "c.b.a.test", 80, true),
            ("*.a.test", "a.test", 80, false),
            ("*.a.test", "xa.test", 80, false),
            ("a.*", "a.test", 80, true),
            ("a.*", "a.b.test", 80, true),
            ("a.*", "a", 80, false),
            ("a.test:81", "a.test", 80, false),
            ("*.a.test:81", "b.a.test", 81, true),
        ] {
            assert_eq!(HostPattern::parse(entry).matches(name, port), expected, "{entry} {name}:{port}");
        }
        assert!(NamePattern::parse_sni("a.test.").matches("a.test"));
    }
}
