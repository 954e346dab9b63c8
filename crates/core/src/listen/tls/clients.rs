//! Verifies the certificates of clients during the handshake, as the Admin API does.

use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error};
use tidegate_entity::syntax::pem::certificates;

use crate::listen::chain::extensions::ChainPurpose;
use crate::listen::chain::path::ChainRules;
use crate::listen::chain::signatures::{parse, verify_tls12, verify_tls13};
use crate::listen::chain::trusted::TrustedCertificates;
use crate::listen::tls::pem;
use crate::signature_methods;

#[derive(Debug)]
struct ClientVerifier {
    trusted: TrustedCertificates,
    /// The subjects of the trusted certificates, by which a client chooses its own.
    named: Vec<DistinguishedName>,
    required: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Returns a verifier that accepts certificates of the authorities in `source`: a path, PEM text, or base64-encoded
/// PEM. Unless `required`, it also accepts clients without a certificate.
pub fn client_verifier(source: &str, required: bool) -> Result<Arc<dyn ClientCertVerifier>, String> {
    match ClientVerifier::load(source, required) {
        Ok(verifier) => Ok(Arc::new(verifier)),
        Err(why) => Err(format!("failed loading certificates from {}: {why}", pem::redacted(source))),
    }
}

impl ClientVerifier {
    fn load(source: &str, required: bool) -> Result<Self, String> {
        let listed = certificates(&pem::fetch(source)?)?;
        let mut named = Vec::new();
        for der in &listed {
            let certificate = parse(der).map_err(|error| error.to_string())?;
            named.push(certificate.subject().as_raw().to_vec().into());
        }

        let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
        Ok(Self { trusted: TrustedCertificates::from_iter(listed), named, required, algorithms })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.named
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let rules = ChainRules::new(Some(ChainPurpose::Client), self.algorithms.all, now.as_secs().cast_signed());
        rules.verify(leaf, intermediates, &self.trusted)?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!(verify_tls12, verify_tls13);
}
