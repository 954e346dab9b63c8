//! Selects the certificate of each TLS handshake.

use std::fmt;
use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tidegate_core::listen::tls::Certificates;
use tidegate_core::listen::tls::certificate_set::choose_for_client;
use tidegate_snapshot::live::LiveSnapshot;

/// Selects the certificate for the server name in the current configuration, or else the default certificate. A change
/// of the configuration applies to the next handshake, on all workers.
pub struct CertificateSelection {
    live: Arc<LiveSnapshot>,
    default: Arc<Certificates>,
}

impl CertificateSelection {
    pub fn new(live: Arc<LiveSnapshot>, default: Arc<Certificates>) -> Self {
        Self { live, default }
    }
}

impl ResolvesServerCert for CertificateSelection {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if let Some(ordered) = hello.server_name().and_then(|name| self.live.acme.certificate(name)) {
            return Some(ordered);
        }
        let snapshot = self.live.load();
        let named = hello.server_name().zip(snapshot.as_ref());
        match named.and_then(|(name, snapshot)| snapshot.certificates.find(name)) {
            Some(found) => choose_for_client(&found?.parsed()?.set, hello.signature_schemes()),
            None => self.default.resolve(hello),
        }
    }
}

impl fmt::Debug for CertificateSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateSelection").field("default", &self.default).finish_non_exhaustive()
    }
}
