//! Verification of peer certificates. A peer needs a certificate that an authority of the cluster issued for a node of
//! this cluster, or a self-signed one. With the latter, the peer still has to prove that it knows the secret (`proof`).
//!
//! Both nodes of a connection apply the same check. Addresses and host names are ignored, because private networks
//! reuse addresses for different machines.
//!
//! The verifiers of rustls are not used, because they require a host name in server certificates, and identify clients
//! in another way.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::transport::auth::identity::Credentials;
use crate::transport::auth::identity::certificate_name;
use crate::transport::auth::identity::crypto_provider;

/// Verifies the certificates of peers, and chooses the certificate that this node presents.
#[derive(Debug)]
pub struct PeerVerifier {
    credentials: Arc<Credentials>,
    /// Names of the trusted authorities in certificate files. Sent to peers, so that they present a certificate of one
    /// of these authorities. Empty with a secret: the name of an authority that is derived from it would allow offline
    /// guessing.
    authority_names: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    pub fn new(credentials: Arc<Credentials>) -> Self {
        let has_secret = !credentials.exchange_keys.is_empty();
        let authority_names = if has_secret { Vec::new() } else { credentials.roots.subjects() };
        Self { credentials, authority_names, algorithms: crypto_provider().signature_verification_algorithms }
    }

    /// Checks that a certificate chains up to a trusted authority and names a node of this cluster. If the cluster has
    /// a secret, self-signed certificates are accepted as well: their owner has to prove later that it knows the
    /// secret.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let name = certificate_name(leaf).ok_or(Error::InvalidCertificate(CertificateError::BadEncoding))?;
        if self.credentials.requires_proof(&name) {
            return Ok(());
        }
        let parsed = ParsedCertificate::try_from(leaf)?;
        let roots = &self.credentials.roots;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)?;
        let is_member = self.credentials.exchange_keys.is_empty()
            || name.cluster.is_some_and(|cluster| self.credentials.cluster_ids.contains(&cluster));
        if is_member {
            Ok(())
        } else {
            Err(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure))
        }
    }

    /// Returns the first certificate of this node whose issuer the peer trusts; if there is none, the first
    /// certificate.
    fn choose_certificate(&self, mut trusted: impl FnMut(&[u8]) -> bool) -> Option<Arc<CertifiedKey>> {
        let leaves = &self.credentials.leaves;
        let leaf = leaves.iter().find(|leaf| trusted(&leaf.issuer)).or(leaves.first())?;
        Some(leaf.certified.clone())
    }

    fn verify_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(leaf, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }

    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        (!self.authority_names.is_empty()).then_some(&self.authority_names)
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authority_names
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(leaf, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ResolvesServerCert for PeerVerifier {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let authority_names = hello.certificate_authorities().unwrap_or_default();
        self.choose_certificate(|issuer| authority_names.iter().any(|hint| hint.as_ref() == issuer))
    }
}

impl ResolvesClientCert for PeerVerifier {
    fn resolve(&self, authority_names: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose_certificate(|issuer| authority_names.contains(&issuer))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn only_tls13() -> Error {
    Error::General("TLS 1.3 only".into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::time::Duration;

    use super::*;
    use crate::transport::Identity;
    use crate::transport::auth::secret::ClusterSecret;

    fn credentials(secret: &str, previous: Option<&str>) -> Arc<Credentials> {
        let identity = Identity::Secret {
            secret: ClusterSecret::for_tests(secret),
            previous: previous.map(ClusterSecret::for_tests),
        };
        Arc::new(Credentials::load(&identity, "node").unwrap())
    }

    fn accepts(me: &Arc<Credentials>, peer: &Arc<Credentials>, leaf: usize, years: u64) -> bool {
        let now = UnixTime::now().as_secs() + years * 365 * 24 * 3600;
        let certificate = &peer.leaves[leaf].certified.cert[0];
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        PeerVerifier::new(me.clone()).check(certificate, &[], now).is_ok()
    }

    #[test]
    fn certificates_are_valid_for_at_least_twenty_years() {
        assert!(accepts(&credentials("s", None), &credentials("s", None), 1, 20));
    }

    #[test]
    fn certificates_of_another_secret_are_rejected() {
        assert!(!accepts(&credentials("s", None), &credentials("t", None), 1, 0));
    }

    #[test]
    fn a_node_presents_the_certificate_that_a_peer_of_an_earlier_version_trusts() {
        let rotating = PeerVerifier::new(credentials("new", Some("old")));
        let old = credentials("old", None);
        let names = old.roots.subjects();
        let names: Vec<&[u8]> = names.iter().map(AsRef::as_ref).collect();
        let shown = ResolvesClientCert::resolve(&rotating, &names, &[]).unwrap();
        let shown = certificate_name(&shown.cert[0]).unwrap();
        assert_eq!(shown.cluster.as_ref(), Some(&old.cluster_ids[0]));
    }

    #[test]
    fn nothing_that_depends_on_the_secret_is_shown_to_peers_that_do_not_know_it() {
        let verifier = PeerVerifier::new(credentials("s", Some("t")));
        assert!(ServerCertVerifier::root_hint_subjects(&verifier).is_none());
        assert!(ClientCertVerifier::root_hint_subjects(&verifier).is_empty());
        let other = credentials("another", None).roots.subjects();
        for names in [&[][..], &[other[0].as_ref()]] {
            let shown = ResolvesClientCert::resolve(&verifier, names, &[]).unwrap();
            assert_eq!(certificate_name(&shown.cert[0]).unwrap().cluster, None);
            let parsed = ParsedCertificate::try_from(&shown.cert[0]).unwrap();
            let (roots, algorithms) = (&verifier.credentials.roots, verifier.algorithms.all);
            let verified = verify_server_cert_signed_by_trust_anchor(&parsed, roots, &[], UnixTime::now(), algorithms);
            assert!(verified.is_err(), "a key that is derived from the secret must not sign the certificate");
        }
    }
}
