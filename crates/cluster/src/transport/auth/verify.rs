//! Verification of peer certificates. A peer needs a certificate that an authority of the cluster issued for a node of
//! this cluster, or a self-signed one. With the latter, the peer still has to prove that it knows the secret (`proof`).
//!
//! Both nodes of a connection apply the same check. Addresses and host names are ignored, because private networks
//! reuse addresses for different machines.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use tidegate_core::listen::chain::extensions::ChainPurpose;
use tidegate_core::listen::chain::path::ChainRules;
use tidegate_core::listen::chain::trusted::TrustedCertificates;
use tidegate_core::signature_methods;

use crate::transport::auth::identity::Credentials;
use crate::transport::auth::identity::certificate_name;
use crate::transport::auth::identity::crypto_provider;

/// Verifies the certificates of peers, and chooses the certificate that this node presents.
#[derive(Debug)]
pub struct PeerVerifier {
    credentials: Arc<Credentials>,
    trusted: TrustedCertificates,
    /// Names of the trusted authorities in certificate files. Sent to peers, so that they present a certificate of one
    /// of these authorities. Empty with a secret: the name of an authority that is derived from it would allow offline
    /// guessing.
    authority_names: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    pub fn new(credentials: Arc<Credentials>, trusted: TrustedCertificates) -> Self {
        let has_secret = !credentials.exchange_keys.is_empty();
        let authority_names = if has_secret { Vec::new() } else { credentials.roots.subjects() };
        Self { credentials, trusted, authority_names, algorithms: crypto_provider().signature_verification_algorithms }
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

        // The authority may be an intermediate one: to trust its root would make all certificates of a company members.
        let rules = ChainRules::new(Some(ChainPurpose::Server), self.algorithms.all, now.as_secs().cast_signed());
        rules.verify(leaf, intermediates, &self.trusted)?;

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

    signature_methods!(refuse_tls12, verify_tls13_signature);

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

    signature_methods!(refuse_tls12, verify_tls13_signature);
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

fn refuse_tls12(
    _: &[u8],
    _: &CertificateDer<'_>,
    _: &DigitallySignedStruct,
    _: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    Err(Error::General("TLS 1.3 only".into()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
    use rustls::client::verify_server_cert_signed_by_trust_anchor;
    use rustls::server::ParsedCertificate;

    use super::*;
    use crate::transport::Identity;
    use crate::transport::auth::secret::ClusterSecret;

    fn verifier_of(secret: &str, previous: Option<&str>) -> PeerVerifier {
        let identity = Identity::Secret {
            secret: ClusterSecret::for_tests(secret),
            previous: previous.map(ClusterSecret::for_tests),
        };
        let (credentials, trusted) = Credentials::load_with_authorities(&identity, "node").unwrap();
        PeerVerifier::new(Arc::new(credentials), trusted)
    }

    fn accepts(me: &PeerVerifier, peer: &PeerVerifier, leaf: usize, years: u64) -> bool {
        let now = UnixTime::now().as_secs() + years * 365 * 24 * 3600;
        let certificate = &peer.credentials.leaves[leaf].certified.cert[0];
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        me.check(certificate, &[], now).is_ok()
    }

    #[test]
    fn certificates_are_valid_for_at_least_twenty_years() {
        assert!(accepts(&verifier_of("s", None), &verifier_of("s", None), 1, 20));
    }

    #[test]
    fn certificates_of_another_secret_are_rejected() {
        assert!(!accepts(&verifier_of("s", None), &verifier_of("t", None), 1, 0));
    }

    #[test]
    fn the_authority_in_a_file_must_be_a_current_one_and_need_not_be_a_root() {
        let authority = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = CertifiedIssuer::self_signed(CertificateParams::default(), KeyPair::generate().unwrap()).unwrap();
        for (is_ca, last_year, is_accepted) in
            [(authority, 4000, true), (authority, 2020, false), (IsCa::ExplicitNoCa, 4000, false)]
        {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, "cluster");
            params.is_ca = is_ca;
            params.not_after = date_time_ymd(last_year, 1, 1);
            let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
            let key = KeyPair::generate().unwrap();
            let own = CertificateParams::new(["node".to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();

            let folder = tempfile::tempdir().unwrap();
            let file = |name: &str, text: String| {
                std::fs::write(folder.path().join(name), text).unwrap();
                folder.path().join(name)
            };
            let identity = Identity::Files {
                cert: file("cert", own.pem()),
                key: file("key", key.serialize_pem()),
                authority: file("authority", issuer.pem()),
            };
            let (credentials, trusted) = Credentials::load_with_authorities(&identity, "node").unwrap();
            let verifier = PeerVerifier::new(Arc::new(credentials), trusted);

            assert_eq!(accepts(&verifier, &verifier, 0, 0), is_accepted, "{is_ca:?} until {last_year}");
        }
    }

    #[test]
    fn a_node_presents_the_certificate_that_a_peer_of_an_earlier_version_trusts() {
        let rotating = verifier_of("new", Some("old"));
        let old = verifier_of("old", None).credentials;
        let names = old.roots.subjects();
        let names: Vec<&[u8]> = names.iter().map(AsRef::as_ref).collect();
        let shown = ResolvesClientCert::resolve(&rotating, &names, &[]).unwrap();
        let shown = certificate_name(&shown.cert[0]).unwrap();
        assert_eq!(shown.cluster.as_ref(), Some(&old.cluster_ids[0]));
    }

    #[test]
    fn nothing_that_depends_on_the_secret_is_shown_to_peers_that_do_not_know_it() {
        let verifier = verifier_of("s", Some("t"));
        assert!(ServerCertVerifier::root_hint_subjects(&verifier).is_none());
        assert!(ClientCertVerifier::root_hint_subjects(&verifier).is_empty());
        let other = verifier_of("another", None).credentials.roots.subjects();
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
