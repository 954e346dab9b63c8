//! Verification of client certificates.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use crate::entity::syntax::pem::certificates;
use crate::listen::tls::pem;

/// Returns a verifier that accepts certificates of the authorities in `source`: a path, PEM text, or base64-encoded
/// PEM. Unless `required`, it also accepts clients without a certificate.
pub fn client_verifier(source: &str, required: bool) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let load = || {
        let mut authorities = RootCertStore::empty();
        for certificate in certificates(&pem::fetch(source)?)? {
            authorities.add(certificate).map_err(|error| error.to_string())?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), provider);
        let builder = if required { builder } else { builder.allow_unauthenticated() };
        builder.build().map_err(|error| error.to_string())
    };
    load().map_err(|why: String| format!("failed loading certificates from {}: {why}", pem::redacted(source)))
}
