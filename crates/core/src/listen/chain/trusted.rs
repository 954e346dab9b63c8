//! A set of trusted certificates, in which a verification finds issuers by their names.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, OnceLock};

use rustls::pki_types::CertificateDer;
use tidegate_entity::syntax::x509::name::ComparableName;

use crate::listen::chain::link::ChainLink;

/// The certificate authorities of the system. Read once for all threads, because there are hundreds of files.
static SYSTEM_CERTIFICATES: LazyLock<Arc<TrustedCertificates>> =
    LazyLock::new(|| Arc::new(TrustedCertificates::from_iter(rustls_native_certs::load_native_certs().certs)));

/// Trusted certificates: roots, at which a chain ends, and intermediate ones that a peer need not send.
#[derive(Clone, Debug)]
pub struct TrustedCertificates {
    certificates: Vec<CertificateDer<'static>>,
    /// Positions in `certificates`. Built by the first verification, because many nodes never verify.
    by_subject: OnceLock<HashMap<ComparableName, Vec<usize>>>,
}

impl TrustedCertificates {
    pub fn none() -> Self {
        Self::from_iter([])
    }

    /// Returns the certificate authorities of the system, and `more`.
    pub fn of_system_and(more: Vec<CertificateDer<'static>>) -> Arc<Self> {
        let mut trusted = Arc::clone(&SYSTEM_CERTIFICATES);
        if !more.is_empty() {
            Arc::make_mut(&mut trusted).add(more);
        }
        trusted
    }

    /// Adds certificates. Invalid ones are skipped.
    pub fn add(&mut self, certificates: impl IntoIterator<Item = CertificateDer<'static>>) {
        self.certificates.extend(certificates);
        self.by_subject.take();
    }

    /// Returns the certificates that have one of these subjects, their issuers, and so on.
    pub(super) fn reachable_from(&self, mut subjects: Vec<ComparableName>) -> Vec<ChainLink<'_>> {
        let by_subject = self.by_subject.get_or_init(|| self.index());
        let mut visited = Vec::new();
        let mut links = Vec::new();
        while let Some(subject) = subjects.pop() {
            let Some(positions) = by_subject.get(&subject).filter(|_| !visited.contains(&subject)) else { continue };
            visited.push(subject);
            for link in positions.iter().filter_map(|at| ChainLink::read(&self.certificates[*at], true)) {
                subjects.push(link.issuer.clone());
                links.push(link);
            }
        }
        links
    }

    fn index(&self) -> HashMap<ComparableName, Vec<usize>> {
        let mut by_subject: HashMap<_, Vec<_>> = HashMap::new();
        for (at, der) in self.certificates.iter().enumerate() {
            if let Some(link) = ChainLink::read(der, true) {
                by_subject.entry(link.subject).or_default().push(at);
            }
        }
        by_subject
    }
}

impl FromIterator<CertificateDer<'static>> for TrustedCertificates {
    fn from_iter<I: IntoIterator<Item = CertificateDer<'static>>>(certificates: I) -> Self {
        Self { certificates: certificates.into_iter().collect(), by_subject: OnceLock::new() }
    }
}
