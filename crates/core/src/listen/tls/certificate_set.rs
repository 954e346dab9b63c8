//! Alternative certificates for the same server names, one per key type.

use std::sync::Arc;

use rustls::sign::CertifiedKey;
use rustls::{SignatureAlgorithm, SignatureScheme};
use tidegate_base::order::Order;

/// Alternative certificates for the same names, one per key type, ordered by the cost of a signature, cheapest first.
pub type CertificateSet = Vec<Arc<CertifiedKey>>;

/// Sorts certificates by the cost of a signature, cheapest first.
pub fn sort_by_cost(set: &mut CertificateSet) {
    set.order_by_key(|certified| certified.key.algorithm() == SignatureAlgorithm::RSA);
}

/// Returns the first certificate whose key supports a signature scheme of the client. If there is none, returns the
/// first certificate, and rustls rejects the handshake with the proper alert.
pub fn choose_for_client(set: &CertificateSet, offered: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
    set.iter().find(|certified| certified.key.choose_scheme(offered).is_some()).or_else(|| set.first()).cloned()
}
