//! Properties of the verifier when a certificate chain consists of arbitrary bytes. `tests/fuzz` includes this file.

use std::sync::LazyLock;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CidrSubnet, DnType, ExtendedKeyUsagePurpose, GeneralSubtree,
    IsCa, KeyPair, KeyUsagePurpose, NameConstraints, SanType,
};
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};
use x509_parser::asn1_rs::{Any, FromDer};

use crate::listen::chain::extensions::ChainPurpose;
use crate::listen::chain::path::ChainRules;
use crate::listen::chain::signatures::parse;
use crate::listen::chain::trusted::TrustedCertificates;

const NOW_S: i64 = 1_800_000_000;

/// A leaf, an authority with name constraints, and a root. Ed25519 gives the same bytes in each run.
pub static CHAIN: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    let key = |seed: u8| {
        let pkcs8 = [&b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20"[..], &[seed; 32]].concat();
        KeyPair::try_from(pkcs8).unwrap()
    };
    let root = CertifiedIssuer::self_signed(authority("root"), key(1)).unwrap();

    let mut middle = authority("middle");
    middle.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("a.test".into()),
            GeneralSubtree::Rfc822Name("a.test".into()),
            GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([192, 0, 2, 0], 24)),
        ],
        excluded_subtrees: vec![GeneralSubtree::DnsName("c.a.test".into())],
    });
    let middle = CertifiedIssuer::signed_by(middle, key(2), &root).unwrap();

    let mut leaf = CertificateParams::new(["b.a.test", "*.b.a.test", "192.0.2.1"].map(String::from)).unwrap();
    leaf.subject_alt_names.push(SanType::Rfc822Name("b@a.test".try_into().unwrap()));
    leaf.subject_alt_names.push(SanType::URI("spiffe://a.test/b".try_into().unwrap()));
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    [leaf.signed_by(&key(3), &middle).unwrap().der(), middle.der(), root.der()].map(|der| der.to_vec())
});

/// Accepts every signature, so that changed certificates reach the checks behind it.
#[derive(Debug)]
struct Credulous(&'static dyn SignatureVerificationAlgorithm);

/// Checks consecutive certificates, from the leaf to the root. Returns whether they lead to the root of `CHAIN`.
pub fn check(bytes: &[u8]) -> bool {
    let certificates = split(bytes);
    let [leaf, sent @ .., root] = &certificates[..] else { return false };
    let reversed = Vec::from_iter(sent.iter().rev());
    let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let credulous = Vec::from_iter(algorithms.iter().copied().map(Credulous));
    let credulous = Vec::from_iter(credulous.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));

    // The end of the signature selects the purpose.
    let purpose = if leaf.last() < Some(&0x08) { ChainPurpose::Server } else { ChainPurpose::Client };
    let rules = ChainRules::new(Some(purpose), &credulous, NOW_S);
    let verdict = rules.verify(leaf, sent, &TrustedCertificates::from_iter([root.clone()]));
    let path = rules.path(leaf, &reversed, &[root]);
    assert_eq!(verdict.is_ok(), path.is_ok(), "the verdict depends on the order: {verdict:?}");
    for certificate in path.iter().flatten() {
        let validity = certificate.validity();
        assert!((validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&NOW_S));
    }

    let trusted = CertificateDer::from(&CHAIN[2][..]);
    let path = ChainRules::new(None, algorithms, NOW_S).path(leaf, &Vec::from_iter(&certificates), &[&trusted]);
    for certificate in path.iter().flatten() {
        let signed = certificate.tbs_certificate.as_ref();
        assert!(CHAIN.iter().any(|der| parse(der).unwrap().tbs_certificate.as_ref() == signed), "a forgery passes");
    }
    path.is_ok()
}

/// Returns the first elements of DER: so few that no limit of the search decides.
fn split(mut bytes: &[u8]) -> Vec<CertificateDer<'static>> {
    let next = || {
        let (rest, _) = Any::from_der(bytes).ok()?;
        Some(bytes.split_off(..bytes.len() - rest.len())?.to_vec().into())
    };
    std::iter::from_fn(next).take(5).collect()
}

fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.use_authority_key_identifier_extension = true;
    params
}

impl SignatureVerificationAlgorithm for Credulous {
    fn verify_signature(&self, _: &[u8], _: &[u8], _: &[u8]) -> Result<(), InvalidSignature> {
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
