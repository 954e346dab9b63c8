//! Certificates by server name (SNI).

use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::listen::tls::stored_certificate::StoredCertificate;

/// Certificates by server name. A name is complete (`host.test`) or has a wildcard in place of its first or last label
/// (`*.test.org`, `host.*`), or is only a wildcard (`*`). `None`: the certificate for the name cannot be used.
#[derive(Debug, Default)]
pub struct CertificatesByName(HashMap<Box<str>, Option<Arc<StoredCertificate>>, RandomState>);

impl CertificatesByName {
    /// Returns the certificate for a server name: that of the complete name, then of the name with a wildcard in place
    /// of the first label, then of the last label, then of `*`. `None` if no name matches, and `Some(None)` if the
    /// certificate for the name cannot be used.
    ///
    /// As in Kong, a wildcard covers one label, and the first label is replaced only in names with three labels or
    /// more: `*.test` never matches `host.test`.
    pub fn find(&self, name: &str) -> Option<Option<&Arc<StoredCertificate>>> {
        if self.0.is_empty() {
            return None;
        }
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let get = |name: &str| self.0.get(name).map(Option::as_ref);
        let without_first = || {
            let (_, rest) = name.split_once('.').filter(|(_, rest)| rest.contains('.'))?;
            get(&format!("*.{rest}"))
        };
        let without_last = || get(&format!("{}.*", name.rsplit_once('.')?.0));
        get(&name).or_else(without_first).or_else(without_last).or_else(|| get("*"))
    }
}

impl FromIterator<(Box<str>, Option<Arc<StoredCertificate>>)> for CertificatesByName {
    fn from_iter<I: IntoIterator<Item = (Box<str>, Option<Arc<StoredCertificate>>)>>(names: I) -> Self {
        Self(names.into_iter().map(|(name, found)| (name.to_ascii_lowercase().into(), found)).collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::listen::tls::stored_certificate::{ParsedCertificate, ParsedCertificates};

    #[test]
    fn a_server_name_matches_exactly_then_by_wildcards() {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap().self_signed(&key).unwrap();
        let certified = crate::listen::tls::certified_key(cert.pem().as_bytes(), key.serialize_pem().as_bytes());
        let parsed = ParsedCertificate { main: Arc::new(certified.unwrap()), set: Vec::new() };
        let names = ["a.one.test", "*.One.test", "a.two.*", "*.test", "*"];
        let certificates = names.map(|_| StoredCertificate::new(&parsed, || None, &ParsedCertificates::default()));
        let all = |count: usize| -> CertificatesByName {
            let certificates = certificates.iter().cloned().map(Some);
            names.iter().zip(certificates).take(count).map(|(name, found)| (Box::from(*name), found)).collect()
        };
        let found = |by_name: &CertificatesByName, name: &str| {
            let found = by_name.find(name)?.unwrap();
            let position = certificates.iter().position(|certificate| Arc::ptr_eq(certificate, found));
            Some(names[position.unwrap()])
        };
        let table = [
            ("a.one.test", Some("a.one.test")),
            ("A.ONE.test.", Some("a.one.test")),
            ("b.one.test", Some("*.One.test")),
            ("a.two.org", Some("a.two.*")),
            ("x.y.one.test", None),
            ("one.test", None),
            ("elsewhere", None),
            ("", None),
        ];
        for (name, expected) in table {
            assert_eq!(found(&all(4), name), expected, "{name}");
            assert_eq!(found(&all(5), name), expected.or(Some("*")), "{name}");
            assert_eq!(found(&all(0), name), None, "{name}");
        }
    }
}
