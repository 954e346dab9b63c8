//! `tests/counterparts/certificates` compares the verdicts with those of OpenSSL.

use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::Index;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair};
use rustls::pki_types::CertificateDer;

use crate::listen::chain::extensions::{ChainPurpose, IssuerPlace, check_issuer};
use crate::listen::chain::fault::ChainFault;
use crate::listen::chain::laws;
use crate::listen::chain::link::ChainLink;
use crate::listen::chain::path::ChainRules;
use crate::listen::chain::trusted::TrustedCertificates;
use crate::testing::{damaged, seeds};

type TestAuthority = CertifiedIssuer<'static, KeyPair>;

static ROOT: LazyLock<TestAuthority> =
    LazyLock::new(|| CertifiedIssuer::self_signed(params("root"), KeyPair::generate().unwrap()).unwrap());

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.use_authority_key_identifier_extension = true;
    params
}

fn issue(params: CertificateParams, issuer: &TestAuthority) -> TestAuthority {
    CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), issuer).unwrap()
}

fn verify(chain: &[CertificateDer<'_>], listed: &[&TestAuthority], depth: usize) -> Result<(), ChainFault> {
    let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let rules = ChainRules::new(Some(ChainPurpose::Server), algorithms, 1_800_000_000).with_depth(depth);
    let trusted: TrustedCertificates = listed.iter().map(|it| it.der().clone()).collect();
    rules.verify(&chain[0], &chain[1..], &trusted)
}

#[test]
fn the_depth_counts_the_authorities_of_the_path_that_are_not_listed() {
    let middle = issue(params("middle"), &ROOT);
    let renewed = issue(params("middle"), &middle);
    let leaf = issue(params("leaf"), &renewed);
    let chain = [&leaf, &leaf, &*ROOT, &middle, &renewed].map(|it| it.der().clone());

    assert_eq!(verify(&chain, &[&ROOT], 1), Ok(()));
    assert!(verify(&chain, &[&ROOT], 0).unwrap_err().message().contains("tls_verify_depth"));
    assert_eq!(verify(&chain, &[&ROOT, &middle], 0), Ok(()));
}

#[test]
fn a_trusted_intermediate_is_an_anchor_and_is_checked_as_an_issuer() {
    let verdict = |params: CertificateParams| {
        let middle = issue(params, &ROOT);
        verify(&[issue(self::params("leaf"), &middle).der().clone()], &[&middle], 0)
    };
    assert_eq!(verdict(params("middle")), Ok(()));

    let mut expired = params("middle");
    expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
    assert_eq!(verdict(expired), Err(ChainFault::Expired));

    let mut no_authority = params("middle");
    no_authority.is_ca = IsCa::ExplicitNoCa;
    assert!(verdict(no_authority).is_err());
}

#[test]
fn an_issuer_that_leads_nowhere_does_not_hide_its_valid_twin() {
    let middle = issue(params("middle"), &ROOT);
    let twin = params("middle").signed_by(middle.key(), &issue(params("unknown"), &ROOT)).unwrap();
    let leaf = issue(params("leaf"), &middle);

    assert_eq!(verify(&[leaf.der(), twin.der(), middle.der()].map(Clone::clone), &[&ROOT], 1), Ok(()));
}

#[test]
#[ignore = "suite endurance: needs the package ca-certificates"]
fn the_roots_of_the_system_can_end_a_chain() {
    let roots = rustls_native_certs::load_native_certs().certs;
    assert!(!roots.is_empty(), "this test needs the package ca-certificates");
    for der in roots {
        let link = ChainLink::read(&der, true).unwrap();
        if link.is_self_issued() && link.certificate.is_ca() {
            assert!(link.is_root(), "{}", link.certificate.subject());
            assert_eq!(
                check_issuer(&link.certificate, None, 0, IssuerPlace::Root),
                Ok(()),
                "{}",
                link.certificate.subject()
            );
        }
    }
}

#[test]
fn damaged_chains_obey_the_laws() {
    let chain = laws::CHAIN.concat();
    assert!(laws::check(&chain));
    for ref mut random in seeds(200) {
        laws::check(&damaged(random, &chain));
    }
}

proptest! {
    #[test]
    fn a_changed_bit_in_the_signed_part_ends_the_trust(position in 0..2_usize, byte: Index, bit in 0..8_u8) {
        let middle = issue(params("middle"), &ROOT);
        let mut chain = [issue(params("leaf"), &middle).der().to_vec(), middle.der().to_vec()];
        let signed_len = ChainLink::read(&chain[position], false).unwrap().certificate.tbs_certificate.as_ref().len();
        chain[position][4 + byte.index(signed_len)] ^= 1 << bit;

        prop_assert!(verify(&chain.map(CertificateDer::from), &[&ROOT], 1).is_err());
    }

    #[test]
    fn no_content_of_an_extension_causes_a_panic(
        number in prop::sample::select(vec![15, 17, 30, 31, 37]),
        tags in prop::collection::vec(prop::sample::select(vec![0x30, 0xa0, 0xa1, 0xa4, 0x81, 0x82, 0x87]), 0..5),
        mut content in prop::collection::vec(any::<u8>(), 0..40),
    ) {
        for tag in tags {
            content = [vec![tag, u8::try_from(content.len()).unwrap()], content].concat();
        }
        let mut middle = params("middle");
        middle.custom_extensions.push(CustomExtension::from_oid_content(&[2, 5, 29, number], content));
        let middle = issue(middle, &ROOT);

        let _ = verify(&[issue(params("a.test"), &middle).der().clone(), middle.der().clone()], &[&ROOT], 1);
    }
}
