//! Reads a downloaded revocation list (CRL), and decides how far it is believed.

use std::collections::HashSet;
use std::sync::Arc;

use aws_lc_rs::signature::{
    ECDSA_P256_SHA1_ASN1, RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey, VerificationAlgorithm,
};
use memchr::memmem;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use tidegate_core::listen::chain::signatures::is_signed_by;
use tidegate_entity::syntax::x509::name::ComparableName;
use webpki::ALL_VERIFICATION_ALGS;
use x509_parser::der_parser::der::parse_der_integer;
use x509_parser::extensions::ParsedExtension;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::{
    OID_PKCS1_SHA1WITHRSA, OID_PKCS1_SHA256WITHRSA, OID_PKCS1_SHA384WITHRSA, OID_PKCS1_SHA512WITHRSA,
    OID_SIG_ECDSA_WITH_SHA256, OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512, OID_SIG_ED25519,
    OID_X509_EXT_DELTA_CRL_INDICATOR,
};
use x509_parser::prelude::{CertificateRevocationList, FromDer, ReasonCode, X509Certificate, X509Extension};

use crate::mtls_auth::source::ListSource;

/// Maximum length of a list in bytes, which is about 400,000 certificates.
pub(super) const LIST_BYTES_MAX: usize = 16 << 20;
/// Maximum number of lists that are read from one file of PEM.
const BLOCKS_MAX: usize = 16;

/// The issuer's list of all revoked certificates of a source, or for a delta source of all changes.
pub(super) struct RevocationList {
    pub serials: HashSet<BigUint>,
    /// The certificates whose hold a delta list ends.
    released: HashSet<BigUint>,
    pub edition: ListEdition,
    /// Until when a certificate that is not listed counts as not revoked.
    pub next_update_s: i64,
    /// For a delta list, the number of the oldest complete list that it extends.
    base_number: Option<BigUint>,
    /// The delta list that this one names.
    pub delta: Option<Arc<ListSource>>,
}

/// Orders the lists of a source by their age.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListEdition {
    pub issued_s: i64,
    number: Option<BigUint>,
}

/// Why a download gave no `RevocationList`, and what it shows nevertheless.
#[derive(Default)]
pub(super) struct ListFailure {
    pub reason: String,
    /// The certificates in a list that is incomplete, is dated ahead, or has a signature that cannot be checked. They
    /// count as revoked.
    pub serials: HashSet<BigUint>,
    /// Whether the server has a list that cannot be read, so that any certificate may be in it.
    pub is_unreadable: bool,
}

impl RevocationList {
    /// Whether this is a delta list with all changes since `base` (RFC 5280 §5.2.4).
    pub(super) fn extends(&self, base: &Self) -> bool {
        self.base_number.is_some() && self.base_number <= base.edition.number
    }

    /// Whether this delta list removes a certificate from `base`.
    pub(super) fn releases(&self, serial: &BigUint, base: &Self) -> bool {
        self.edition.number > base.edition.number && self.released.contains(serial)
    }
}

impl ListSource {
    /// Reads a list as DER, or as PEM with any text and other blocks around it (RFC 7468 §2).
    pub(super) fn read(self: &Arc<Self>, body: &[u8], now_s: i64) -> Result<RevocationList, ListFailure> {
        let is_der = matches!(body, [0x30, 0x81..=0x84, ..]);
        let Some(start) = memmem::find(body, b"-----BEGIN X509 CRL-----").filter(|_| !is_der) else {
            return match CertificateRevocationList::from_der(body) {
                Err(_) if !is_der => Err(ListFailure::new("the response is not a CRL")),
                _ => self.read_der(body, now_s),
            };
        };
        let mut lists = Vec::new();
        let mut failure = ListFailure::default();
        for block in CertificateRevocationListDer::pem_slice_iter(&body[start..]).take(BLOCKS_MAX) {
            match block
                .map_err(|_| ListFailure::unreadable("its PEM is damaged"))
                .and_then(|der| self.read_der(&der, now_s))
            {
                Ok(list) => lists.push(list),
                Err(other) => failure.merge(other),
            }
        }

        let Some(mut newest) = lists.into_iter().max_by(|a, b| a.edition.cmp(&b.edition)) else { return Err(failure) };
        newest.serials.extend(failure.serials);
        Ok(newest)
    }

    fn read_der(self: &Arc<Self>, der: &[u8], now_s: i64) -> Result<RevocationList, ListFailure> {
        let (_, list) =
            CertificateRevocationList::from_der(der).map_err(|_| ListFailure::unreadable("it is damaged"))?;
        let (_, issuer) = X509Certificate::from_der(&self.issuer)
            .map_err(|_| ListFailure::unreadable("the issuer cannot be read"))?;
        let is_signed = has_signed(&issuer, &list);
        let has_name = ComparableName::of(list.issuer()) == ComparableName::of(issuer.subject());
        if !is_signed && (!has_name || has_known_algorithm(&list)) {
            return Err(ListFailure::new("the issuer of the certificate has not signed it"));
        }

        let content = self.content_of(&list);
        let reason = if !is_signed {
            "its signature cannot be checked: sign it with SHA-256"
        } else if !issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.crl_sign())) {
            "its issuer lacks the key usage cRLSign"
        } else if self.base.is_some() && content.base_number.is_none() {
            "it is named as a delta CRL, and is none"
        } else if !has_name || !list.extensions().iter().all(|extension| self.is_covered(extension)) {
            "it is a delta or indirect CRL, or covers other certificates"
        } else if list.iter_revoked_certificates().any(|entry| entry.extensions().iter().any(|it| it.critical)) {
            "one of its entries has a critical extension"
        } else if content.edition.issued_s > now_s {
            "its date is in the future: check the clocks of the authority and of this node"
        } else {
            return Ok(content);
        };
        Err(ListFailure { serials: content.serials, ..ListFailure::new(reason) })
    }

    fn content_of(self: &Arc<Self>, list: &CertificateRevocationList<'_>) -> RevocationList {
        let indicator = list.extensions().iter().find(|extension| extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR);
        let mut content = RevocationList {
            serials: HashSet::new(),
            released: HashSet::new(),
            edition: ListEdition { issued_s: list.last_update().timestamp(), number: list.crl_number().cloned() },
            next_update_s: list.next_update().map_or(i64::MAX, |time| time.timestamp()),
            base_number: indicator.and_then(|extension| parse_der_integer(extension.value).ok()?.1.as_biguint().ok()),
            delta: self.delta_in(list.extensions()),
        };

        for entry in list.iter_revoked_certificates() {
            let is_removal = entry.reason_code().is_some_and(|(_, reason)| reason == ReasonCode::RemoveFromCRL);
            let serials = if is_removal && indicator.is_some() { &mut content.released } else { &mut content.serials };
            serials.insert(entry.serial().clone());
        }
        content
    }

    /// Whether a list with this extension has all revoked certificates of the source.
    fn is_covered(&self, extension: &X509Extension<'_>) -> bool {
        if extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR {
            return self.base.is_some();
        }
        let ParsedExtension::IssuingDistributionPoint(scope) = extension.parsed_extension() else {
            return !extension.critical;
        };
        let is_for_others =
            if self.is_for_authority { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
        scope.distribution_point.as_ref().is_none_or(|name| self.is_named(name))
            && scope.only_some_reasons.is_none()
            && !(is_for_others || scope.indirect_crl || scope.only_contains_attribute_certs)
    }
}

impl ListFailure {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }

    pub(super) fn unreadable(reason: impl Into<String>) -> Self {
        Self { is_unreadable: true, ..Self::new(reason) }
    }

    /// Whether the server has sent a list that may be the issuer's.
    fn has_list(&self) -> bool {
        self.is_unreadable || !self.serials.is_empty()
    }

    /// Adds the failure of another list for the same source.
    pub(super) fn merge(&mut self, other: Self) {
        if !self.has_list() {
            self.reason = other.reason;
        }
        self.serials.extend(other.serials);
        self.is_unreadable |= other.is_unreadable;
    }
}

/// Unlike a certificate, a list may be signed with SHA-1: to ignore it would admit all certificates in it.
fn has_signed(issuer: &X509Certificate<'_>, list: &CertificateRevocationList<'_>) -> bool {
    let message = list.tbs_cert_list.as_ref();
    let signature = &*list.signature_value.data;
    let key = &*issuer.public_key().subject_public_key.data;
    let with_sha1: [&'static dyn VerificationAlgorithm; 2] =
        [&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, &ECDSA_P256_SHA1_ASN1];
    is_signed_by(issuer, message, signature, ALL_VERIFICATION_ALGS)
        || with_sha1
            .into_iter()
            .any(|algorithm| UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok())
}

/// Whether `has_signed` verifies the algorithm of a list with every key, so that a failure proves another signer.
fn has_known_algorithm(list: &CertificateRevocationList<'_>) -> bool {
    let known = [
        OID_PKCS1_SHA1WITHRSA,
        OID_PKCS1_SHA256WITHRSA,
        OID_PKCS1_SHA384WITHRSA,
        OID_PKCS1_SHA512WITHRSA,
        OID_SIG_ECDSA_WITH_SHA256,
        OID_SIG_ECDSA_WITH_SHA384,
        OID_SIG_ECDSA_WITH_SHA512,
        OID_SIG_ED25519,
    ];
    known.contains(&list.signature_algorithm.algorithm)
}
