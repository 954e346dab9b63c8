//! The TLS handshake that asks the client for a certificate.
//!
//! The route is not known yet, so any certificate passes, and so does none. The handshake only proves that the client
//! has the certificate's key; the plugin `mtls-auth` verifies the rest.

use std::io;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tidegate_core::listen::tls::Certificates;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// Maximum length in bytes of all certificates of a client, which its connection keeps.
const CHAIN_BYTES_MAX: usize = 16 * 1024;

#[derive(Debug)]
struct AnyCertificate {
    named: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Returns `base` with a request for a certificate of the authorities in `named`, or of any. As in Kong, such sessions
/// are not resumed: each connection proves its key.
pub(super) fn asking_config(
    base: &ServerConfig,
    certificates: &Certificates,
    named: Vec<DistinguishedName>,
) -> io::Result<Arc<ServerConfig>> {
    let verifier = AnyCertificate { named, algorithms: base.crypto_provider().signature_verification_algorithms };
    let mut config = certificates.build_config(Arc::clone(&base.cert_resolver), Arc::new(verifier), false)?;
    let edited = Arc::make_mut(&mut config);
    edited.alpn_protocols.clone_from(&base.alpn_protocols);
    (edited.session_storage, edited.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Ok(config)
}

impl ClientCertVerifier for AnyCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.named
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let bytes = intermediates.iter().chain([leaf]).map(|der| size_of_val(der) + der.len()).sum::<usize>();
        if bytes > CHAIN_BYTES_MAX {
            return Err(Error::General(format!("the client's certificates have more than {CHAIN_BYTES_MAX} bytes")));
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = of_version_1(leaf) else {
            return crypto::verify_tls12_signature(message, leaf, signed, &self.algorithms);
        };
        let key = &certificate.public_key().subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        let is_valid = algorithms.any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok());
        is_valid.then(HandshakeSignatureValid::assertion).ok_or_else(|| CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = of_version_1(leaf) else {
            return crypto::verify_tls13_signature(message, leaf, signed, &self.algorithms);
        };
        let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns a certificate of X.509 version 1, which rustls cannot read.
fn of_version_1(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    (certificate.version() == X509Version::V1).then_some(certificate)
}
