//! Verifies server certificates of X.509 version 1, which rustls refuses.
//!
//! The commands in PostgreSQL's manual create such certificates with OpenSSL before 3.2. Only authorities that the
//! settings name are trusted for them. An authority with a restriction that is not checked here is refused.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::der_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Version};

/// Maximum number of intermediate certificates that are considered.
const INTERMEDIATES_MAX: usize = 6;

pub fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    X509Certificate::from_der(certificate).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

/// Checks that the certificate is one of `roots`, or that one of them has issued it, directly or through intermediates.
pub fn verify_chain(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let leaf = parse(end_entity)?;
    verify_time(&leaf, now)?;
    if roots.iter().any(|root| root.as_ref() == end_entity.as_ref()) {
        return Ok(());
    }
    let roots: Vec<_> = roots.iter().filter_map(|root| parse(root).ok()).collect();
    let intermediates: Vec<_> = intermediates.iter().take(INTERMEDIATES_MAX).filter_map(|it| parse(it).ok()).collect();
    let mut subject = &leaf;
    for below in 0..=intermediates.len() {
        let has_issued = |issuer: &X509Certificate<'_>| {
            issuer.subject().as_raw() == subject.issuer().as_raw()
                && verify_time(issuer, now).is_ok()
                && permits_server(issuer, below)
                && is_signed_by(issuer, subject.tbs_certificate.as_ref(), &subject.signature_value.data, algorithms)
        };
        // A root of version 1 cannot state that it is an authority.
        let is_old_root = |root: &X509Certificate<'_>| {
            root.version() == X509Version::V1 && root.subject().as_raw() == root.issuer().as_raw()
        };
        if roots.iter().any(|root| (root.is_ca() || is_old_root(root)) && has_issued(root)) {
            return Ok(());
        }
        let issuer = intermediates.iter().find(|issuer| issuer.is_ca() && has_issued(issuer));
        subject = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

/// Whether `signature` was made of `message` with the key of `signer` and one of the algorithms.
pub fn is_signed_by(
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let key = signer.public_key();
    // The encoded key is a sequence whose first member identifies its algorithm.
    let Ok((_, identifier)) = Any::from_der(key.raw).and_then(|(_, sequence)| Any::from_der(sequence.data)) else {
        return false;
    };
    algorithms.iter().any(|algorithm| {
        algorithm.public_key_alg_id().as_ref() == identifier.data
            && algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok()
    })
}

fn verify_time(certificate: &X509Certificate<'_>, now: i64) -> Result<(), CertificateError> {
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > validity.not_after.timestamp() { Err(CertificateError::Expired) } else { Ok(()) }
}

/// Whether the extensions of an authority permit a server's certificate with `below` intermediates between the two.
fn permits_server(authority: &X509Certificate<'_>, below: usize) -> bool {
    authority.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::BasicConstraints(basic) => basic.path_len_constraint.is_none_or(|max| below <= max as usize),
        ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
        ParsedExtension::ExtendedKeyUsage(usage) => usage.server_auth,
        ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
        _ => !extension.critical,
    })
}
