//! TLS versions, cipher suites and session resumption of the listeners.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{CipherSuite, NamedGroup, SupportedCipherSuite, SupportedProtocolVersion, version};
use tidegate_base::order::Order;

/// What the listeners accept in TLS handshakes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerTlsOptions {
    /// Cipher suites for TLS 1.2 in order of preference; without any, TLS 1.2 is disabled.
    pub tls12_suites: Vec<CipherSuite>,
    /// Whether TLS 1.3 is enabled, with all of its cipher suites.
    pub tls13: bool,
    /// Whether only key exchanges over curves of NIST are accepted.
    pub only_nist_curves: bool,
    /// Whether the order of the server's cipher suites decides, and not that of the client's.
    pub prefer_server_order: bool,
    /// Whether clients get session tickets. Without them, sessions can only be resumed while the listener has them in
    /// its cache of 256 sessions.
    pub session_tickets: bool,
}

/// The cipher suites for TLS 1.2 that rustls supports, with their names in OpenSSL.
pub const TLS12_SUITES: [(&str, CipherSuite); 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-AES256-GCM-SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES128-GCM-SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

impl Default for ServerTlsOptions {
    /// TLS 1.2 and 1.3 with all cipher suites: Kong's profile `intermediate`.
    fn default() -> Self {
        Self {
            tls12_suites: TLS12_SUITES.map(|(_, suite)| suite).into(),
            tls13: true,
            only_nist_curves: false,
            prefer_server_order: false,
            session_tickets: true,
        }
    }
}

impl ServerTlsOptions {
    pub(super) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let versions = [(self.tls13, &version::TLS13), (!self.tls12_suites.is_empty(), &version::TLS12)];
        versions.into_iter().filter(|(is_enabled, _)| *is_enabled).map(|(_, version)| version).collect()
    }

    /// Returns the cryptography provider with the enabled cipher suites and key exchanges.
    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        let preference = |suite: &SupportedCipherSuite| match suite {
            SupportedCipherSuite::Tls13(_) => Some(0),
            other => self.tls12_suites.iter().position(|enabled| *enabled == other.suite()).map(|at| at + 1),
        };
        provider.cipher_suites.retain(|suite| preference(suite).is_some());
        provider.cipher_suites.order_by_key(preference);
        if self.only_nist_curves {
            provider.kx_groups.retain(|group| matches!(group.name(), NamedGroup::secp256r1 | NamedGroup::secp384r1));
        }
        Arc::new(provider)
    }
}
