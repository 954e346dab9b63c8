//! What holds for any bytes in place of a revocation list. `tests/fuzz` includes this file.

use std::sync::{Arc, LazyLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    CrlIssuingDistributionPoint, CrlScope, KeyIdMethod, KeyPair, RevocationReason, RevokedCertParams, SigningKey,
    date_time_ymd,
};
use tidegate_base::random::Random;
use uuid::Uuid;
use x509_parser::prelude::{CertificateRevocationList, FromDer, ReasonCode};

use crate::mtls_auth::source::ListSource;

const NOW_S: i64 = 1_800_000_000;
const URL: &str = "http://lists.test/a.crl";

/// Ed25519 has one signature for each message, so a signature is checked by making it again.
static ISSUER: LazyLock<CertifiedIssuer<'static, KeyPair>> = LazyLock::new(|| {
    let pkcs8 = [&b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20"[..], &[7; 32]].concat();
    CertifiedIssuer::self_signed(CertificateParams::default(), KeyPair::try_from(pkcs8).unwrap()).unwrap()
});

/// Returns a valid list as DER.
pub fn sample(random: &mut Random) -> Vec<u8> {
    let this_update = date_time_ymd(2026, 1, 1);
    let reasons = [None, Some(RevocationReason::KeyCompromise), Some(RevocationReason::CertificateHold)];
    let revoked = (0..random.below(5)).map(|_| RevokedCertParams {
        serial_number: (random.next_u64() >> random.below(64)).into(),
        revocation_time: this_update,
        reason_code: random.pick(&reasons),
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        revoked_certs: revoked.collect(),
        this_update,
        next_update: date_time_ymd(random.pick(&[2030, 2060]), 1, 1),
        crl_number: random.next_u64().into(),
        issuing_distribution_point: random.chance(0.5).then(|| CrlIssuingDistributionPoint {
            distribution_point: CrlDistributionPoint { uris: vec![URL.to_owned()] },
            scope: Some(CrlScope::UserCertsOnly),
        }),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&*ISSUER).unwrap().der().to_vec()
}

/// Checks a download, and the same with the issuer's signature. Returns whether the download is believed.
pub fn check(body: &[u8]) -> bool {
    let is_believed = source(None).read(body, NOW_S).is_ok();
    if body.windows(10).any(|word| word == b"-----BEGIN") {
        return is_believed;
    }
    let Ok((rest, list)) = CertificateRevocationList::from_der(body) else {
        assert!(!is_believed, "something else than a list is believed");
        return false;
    };
    let signature = ISSUER.key().sign(list.tbs_cert_list.as_ref()).unwrap();
    assert!(!is_believed || *list.signature_value.data == *signature, "a forgery is believed");

    let der = &body[..body.len() - rest.len()];
    let signed = [&der[..der.len().saturating_sub(signature.len())], &signature].concat();
    if let Ok((_, same)) = CertificateRevocationList::from_der(&signed)
        && *same.signature_value.data == *signature
    {
        check_signed(&signed, &same, &source(None));
        check_signed(&signed, &same, &source(Some(source(None))));
    }
    is_believed
}

/// Whatever else is wrong with a list of the issuer, it revokes its certificates and no others, as DER and as PEM.
fn check_signed(der: &[u8], list: &CertificateRevocationList<'_>, source: &Arc<ListSource>) {
    let read = |body: &[u8]| match source.read(body, NOW_S) {
        Ok(list) => (true, list.serials),
        Err(failure) => (false, failure.serials),
    };
    let (is_believed, serials) = read(der);
    for entry in list.iter_revoked_certificates() {
        let is_removal = entry.reason_code().is_some_and(|(_, reason)| reason == ReasonCode::RemoveFromCRL);
        assert!(is_removal || serials.contains(entry.serial()), "{} is not revoked", entry.serial());
    }
    assert!(serials.iter().all(|serial| list.iter_revoked_certificates().any(|entry| entry.serial() == serial)));
    assert!(!is_believed || list.last_update().timestamp() <= NOW_S, "a list of the future is believed");

    let pem = format!("Text\n-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\nText", STANDARD.encode(der));
    assert_eq!(read(pem.as_bytes()), (is_believed, serials));
}

fn source(base: Option<Arc<ListSource>>) -> Arc<ListSource> {
    let issuer = ISSUER.der().clone();
    Arc::new(ListSource { id: Uuid::nil(), urls: vec![URL.to_owned()], issuer, is_for_authority: false, base })
}

#[test]
fn valid_and_damaged_lists_obey_the_laws() {
    use tidegate_core::testing::{damaged, seeds};

    for ref mut random in seeds(30) {
        let list = sample(random);
        assert!(check(&list));
        for _ in 0..8 {
            check(&damaged(random, &list));
        }
    }
}
