//! Certificates of the configuration, whose private keys are parsed on first use.
//!
//! A parsed RSA key takes more memory than its text, and most of 10,000 certificates are rarely used. So only the
//! certificates that were parsed last are kept in this form. Parsing takes a fraction of the time of a TLS handshake.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use arc_swap::ArcSwapOption;
use aws_lc_rs::digest::{Context, SHA256};
use rustls::sign::CertifiedKey;
use tidegate_base::lock::Lock;

use crate::listen::tls::certificate_set::CertificateSet;

/// Maximum number of certificates that are kept in parsed form.
const PARSED_MAX: usize = 1_024;

/// A certificate with its alternative, ready for TLS handshakes.
#[derive(Clone, Debug)]
pub struct ParsedCertificate {
    /// The certificate without its alternative, for connections to upstreams.
    pub main: Arc<CertifiedKey>,
    /// All certificates, for connections from clients.
    pub set: CertificateSet,
}

/// Parses the certificate from its source. `None` if it cannot be used.
type Parse = dyn Fn() -> Option<ParsedCertificate> + Send + Sync;

/// A certificate of the configuration.
pub struct StoredCertificate {
    parse: Box<Parse>,
    /// `None` before the first use, and after later certificates have taken its place in `cache`.
    parsed: ArcSwapOption<ParsedCertificate>,
    cache: ParsedCertificates,
    /// SHA-256 of the main certificate and its chain.
    digest: [u8; 32],
}

/// The certificates that are kept in parsed form, in the order in which they were parsed.
#[derive(Clone, Default)]
pub struct ParsedCertificates(Arc<Mutex<VecDeque<Weak<StoredCertificate>>>>);

impl StoredCertificate {
    /// `parse` returns an equal value to `parsed` at any time.
    pub fn new(
        parsed: &ParsedCertificate,
        parse: impl Fn() -> Option<ParsedCertificate> + Send + Sync + 'static,
        cache: &ParsedCertificates,
    ) -> Arc<Self> {
        let mut hash = Context::new(&SHA256);
        for certificate in &parsed.main.cert {
            hash.update(&certificate.len().to_be_bytes());
            hash.update(certificate);
        }
        let mut digest = [0; 32];
        digest.copy_from_slice(hash.finish().as_ref());
        Arc::new(Self { parse: Box::new(parse), parsed: ArcSwapOption::empty(), cache: cache.clone(), digest })
    }

    /// Returns the SHA-256 of the main certificate and its chain.
    pub fn digest(&self) -> &[u8; 32] {
        &self.digest
    }

    /// Returns the parsed certificate.
    pub fn parsed(self: &Arc<Self>) -> Option<Arc<ParsedCertificate>> {
        if let Some(parsed) = self.parsed.load_full() {
            return Some(parsed);
        }
        let parsed = Arc::new((self.parse)()?);
        self.parsed.store(Some(Arc::clone(&parsed)));
        self.cache.add(self);
        Some(parsed)
    }
}

/// Does not show the private key.
impl fmt::Debug for StoredCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredCertificate").finish_non_exhaustive()
    }
}

impl ParsedCertificates {
    /// Adds a certificate that was just parsed. Drops the parsed form of the oldest one if there are too many.
    fn add(&self, certificate: &Arc<StoredCertificate>) {
        let mut certificates = self.0.locked();
        certificates.push_back(Arc::downgrade(certificate));
        let oldest = if certificates.len() > PARSED_MAX { certificates.pop_front() } else { None };
        drop(certificates);
        if let Some(oldest) = oldest.and_then(|oldest| oldest.upgrade()) {
            oldest.parsed.store(None);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn only_the_certificates_that_were_parsed_last_are_kept_parsed() {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap().self_signed(&key).unwrap();
        let certified = crate::listen::tls::certified_key(cert.pem().as_bytes(), key.serialize_pem().as_bytes());
        let main = Arc::new(certified.unwrap());
        let first = ParsedCertificate { set: vec![main.clone()], main };
        let (cache, count) = (ParsedCertificates::default(), Arc::new(AtomicUsize::new(0)));
        let certificate = || {
            let (again, count) = (first.clone(), Arc::clone(&count));
            let parse = move || {
                count.fetch_add(1, Ordering::Relaxed);
                Some(again.clone())
            };
            StoredCertificate::new(&first, parse, &cache)
        };
        let certificates: Vec<_> = (0..=PARSED_MAX).map(|_| certificate()).collect();
        // Returns how many certificates a use has parsed.
        let parsed_by_use = |at: usize| {
            let before = count.load(Ordering::Relaxed);
            assert_eq!(certificates[at].parsed().unwrap().set.len(), 1);
            count.load(Ordering::Relaxed) - before
        };
        assert_eq!((parsed_by_use(0), parsed_by_use(0)), (1, 0));
        (1..PARSED_MAX).for_each(|at| assert_eq!(parsed_by_use(at), 1));
        assert_eq!((parsed_by_use(0), parsed_by_use(PARSED_MAX)), (0, 1));
        assert_eq!((parsed_by_use(0), parsed_by_use(2)), (1, 0));
        assert_eq!(cache.0.lock().unwrap().len(), PARSED_MAX);
    }
}
