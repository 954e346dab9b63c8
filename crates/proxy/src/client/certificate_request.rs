//! The TLS handshake that asks the client for a certificate.
//!
//! The route is not known yet, so any certificate passes, and so does none. The handshake only proves that the client
//! has the certificate's key; the plugin `mtls-auth` verifies the rest.

use std::io;
use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error, ServerConfig};
use tidegate_core::listen::chain::signatures::{verify_tls12, verify_tls13};
use tidegate_core::listen::tls::Certificates;
use tidegate_core::signature_methods;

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
    Arc::make_mut(&mut config).alpn_protocols.clone_from(&base.alpn_protocols);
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

    signature_methods!(verify_tls12, verify_tls13);
}
