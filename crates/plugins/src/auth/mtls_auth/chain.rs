//! Verifies a client's certificate against the authorities of an instance. The connection keeps the result, so that its
//! further requests verify no signature.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;
use tidegate_core::plugin::exchange::details::ExchangeDetails;
use uuid::Uuid;
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::auth::mtls_auth::constraints::{self, FOREIGN_NAME, NO_AUTHORITY, NO_CLIENT_AUTH, UNKNOWN_EXTENSION};
use crate::auth::mtls_auth::declaration::MtlsConfig;
use crate::auth::mtls_auth::lists::is_signed_by;
use crate::auth::mtls_auth::revocation::Revocable;
use crate::auth::mtls_auth::subject::{CertificateSubject, credential_key};

/// Maximum number of results that a connection keeps, each for other authorities. The oldest is replaced.
const RESULTS_MAX: usize = 4;
/// Time for which a failure is kept. A certificate that is not valid yet passes this much later.
const FAILURE_TTL_S: i64 = 5;

const UNREADABLE: &str = "the certificate cannot be read";
const UNKNOWN_ISSUER: &str = "the chain leads to no valid root in ca_certificates";
const NOT_VALID_NOW: &str = "a certificate has expired or is not valid yet";

/// A chain that leads to a trusted authority.
pub(super) struct VerifiedChain {
    pub subject: CertificateSubject,
    /// The keys of the credentials that match, in order of precedence.
    pub credential_keys: Vec<String>,
    /// The certificates below the authority, the client's own first.
    pub revocable: Vec<Revocable>,
    /// Unix time in seconds at which the first of the certificates expires.
    not_after_s: i64,
}

/// An entity of `ca_certificates`.
type TrustedAuthority = (Uuid, Arc<CertificateDer<'static>>);

/// The result of a verification, with all that it depends on.
struct KeptVerification {
    authorities: Vec<TrustedAuthority>,
    allows_partial_chain: bool,
    directory_types: Vec<String>,
    until_s: i64,
    result: Result<Rc<VerifiedChain>, &'static str>,
}

/// Returns the verified chain of a certificate, or the reason why it is not valid.
pub(super) fn verified(
    certificate: &ClientCertificate,
    config: &MtlsConfig,
    details: &dyn ExchangeDetails,
    now_s: i64,
) -> Result<Rc<VerifiedChain>, &'static str> {
    let current = || config.ca_certificates.iter().filter_map(|id| Some((*id, details.ca_certificate(*id)?)));
    let directory_types = config.san_dirname_matcher.as_deref().unwrap_or_default();
    let applies = |kept: &&KeptVerification| {
        now_s <= kept.until_s
            && kept.allows_partial_chain == config.allow_partial_chain
            && kept.directory_types == directory_types
            && kept.authorities.iter().map(|(_, der)| Arc::as_ptr(der)).eq(current().map(|(_, der)| Arc::as_ptr(der)))
    };
    let mut extensions = certificate.extensions.borrow_mut();
    if let Some(kept) = extensions.find::<Vec<KeptVerification>>().and_then(|all| all.iter().find(applies)) {
        return kept.result.clone();
    }
    let authorities: Vec<_> = current().map(|(id, der)| (id, Arc::clone(der))).collect();
    let path = path(certificate, &authorities, config.allow_partial_chain, now_s);
    let result = path.and_then(|path| describe(&path, &authorities, directory_types)).map(Rc::new);
    let mut all: Vec<KeptVerification> = extensions.remove().unwrap_or_default();
    all.truncate(RESULTS_MAX - 1);
    let kept = KeptVerification {
        authorities,
        allows_partial_chain: config.allow_partial_chain,
        directory_types: directory_types.to_vec(),
        until_s: result.as_ref().map_or(now_s + FAILURE_TTL_S, |chain| chain.not_after_s),
        result: result.clone(),
    };
    all.insert(0, kept);
    extensions.insert(all);
    result
}

/// Returns the certificates from the client's own to a trusted one. Without `allows_partial_chain`, only roots are
/// trusted, and the other authorities complete the chain.
fn path(
    certificate: &ClientCertificate,
    authorities: &[TrustedAuthority],
    allows_partial_chain: bool,
    now_s: i64,
) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    if authorities.is_empty() {
        return Err("none of the ids in ca_certificates belongs to a stored authority");
    }
    let is_trusted = |der: &&CertificateDer<'_>| {
        parsed(der).is_ok_and(|authority| {
            is_valid_at(&authority, now_s) && (allows_partial_chain || authority.subject() == authority.issuer())
        })
    };
    let (trusted, others): (Vec<_>, Vec<_>) = authorities.iter().map(|(_, der)| &**der).partition(is_trusted);
    let leaf = parsed(&certificate.leaf)?;
    if leaf.version() == X509Version::V1 {
        return constrained(vec![certificate.leaf.clone(), issuer_of_version_1(&leaf, &trusted, now_s)?.clone()]);
    }
    let anchors: Vec<_> = trusted.iter().filter_map(|der| anchor_from_trusted_cert(der).ok()).collect();
    let intermediates: Vec<_> = certificate.intermediates.iter().chain(others).cloned().collect();
    let end_entity = EndEntityCert::try_from(&certificate.leaf).map_err(|error| reason(&error))?;
    let (now, usage) = (UnixTime::since_unix_epoch(Duration::from_secs(now_s.unsigned_abs())), KeyUsage::client_auth());
    // After a path that breaks a constraint, webpki tries the others, such as those through a renewed authority.
    let last = Cell::new(None);
    let check = |found: &VerifiedPath<'_>| {
        let path = completed(found, &trusted);
        let result = if path.is_ok() { Ok(()) } else { Err(webpki::Error::UnknownIssuer) };
        last.set(Some(path));
        result
    };
    let found =
        end_entity.verify_for_usage(ALL_VERIFICATION_ALGS, &anchors, &intermediates, now, usage, None, Some(&check));
    last.take().unwrap_or_else(|| Err(found.err().as_ref().map_or(UNKNOWN_ISSUER, reason)))
}

/// Returns a path with the first trusted certificate for its anchor whose constraints it meets.
fn completed(
    found: &VerifiedPath<'_>,
    trusted: &[&CertificateDer<'static>],
) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let mut below = vec![found.end_entity().der().into_owned()];
    below.extend(found.intermediate_certificates().map(|intermediate| intermediate.der().into_owned()));
    let anchors = trusted.iter().filter(|der| anchor_from_trusted_cert(der).is_ok_and(|it| it == *found.anchor()));
    let paths = anchors.map(|anchor| constrained([&below[..], std::slice::from_ref(*anchor)].concat()));
    paths.reduce(Result::or).unwrap_or(Err(UNKNOWN_ISSUER))
}

/// Returns the path if it meets the constraints that webpki does not check.
fn constrained(path: Vec<CertificateDer<'static>>) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    constraints::check(&path.iter().map(|der| parsed(der)).collect::<Result<Vec<_>, _>>()?)?;
    Ok(path)
}

/// Returns the trusted authority that has signed a certificate of X.509 version 1. webpki cannot read these, but
/// `openssl x509 -req` writes them unless it gets extensions.
fn issuer_of_version_1<'a>(
    leaf: &X509Certificate<'_>,
    trusted: &[&'a CertificateDer<'static>],
    now_s: i64,
) -> Result<&'a CertificateDer<'static>, &'static str> {
    if !leaf.extensions().is_empty() {
        return Err(UNREADABLE);
    }
    if !is_valid_at(leaf, now_s) {
        return Err(NOT_VALID_NOW);
    }
    let has_signed = |authority: X509Certificate<'_>| {
        authority.subject().as_raw() == leaf.issuer().as_raw()
            && matches!(authority.name_constraints(), Ok(None))
            && is_signed_by(&authority, leaf.tbs_certificate.as_ref(), &leaf.signature_value.data)
    };
    let issuer = trusted.iter().copied().find(|der| parsed(der).is_ok_and(has_signed));
    issuer.ok_or("no trusted authority without name constraints has itself signed this certificate of version 1")
}

fn describe(
    path: &[CertificateDer<'static>],
    authorities: &[TrustedAuthority],
    directory_types: &[String],
) -> Result<VerifiedChain, &'static str> {
    let certificates = path.iter().map(|der| parsed(der)).collect::<Result<Vec<_>, _>>()?;
    let (client, issuers) = certificates.split_first().ok_or(UNREADABLE)?;
    let subject = CertificateSubject::of(client, issuers, directory_types);
    let id_of = |der: &CertificateDer<'_>| Some(authorities.iter().find(|(_, known)| **known == *der)?.0);
    let required = path.iter().skip(1).filter_map(id_of).map(Some).chain([None]);
    let keys =
        required.flat_map(|authority| subject.names.iter().map(move |name| credential_key(authority, &name.text)));
    let issued = certificates.iter().zip(path.iter().skip(1));
    let ends = certificates.iter().map(|certificate| certificate.validity().not_after.timestamp());
    Ok(VerifiedChain {
        credential_keys: keys.collect(),
        revocable: issued.map(|(certificate, issuer)| Revocable::new(certificate, issuer)).collect(),
        not_after_s: ends.min().unwrap_or_default(),
        subject,
    })
}

fn parsed(der: &[u8]) -> Result<X509Certificate<'_>, &'static str> {
    X509Certificate::from_der(der).map(|(_, certificate)| certificate).map_err(|_| UNREADABLE)
}

fn is_valid_at(certificate: &X509Certificate<'_>, now_s: i64) -> bool {
    let validity = certificate.validity();
    (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now_s)
}

fn reason(error: &webpki::Error) -> &'static str {
    use webpki::Error;
    match error {
        Error::UnknownIssuer => UNKNOWN_ISSUER,
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } => NOT_VALID_NOW,
        Error::RequiredEkuNotFoundContext(_) => NO_CLIENT_AUTH,
        Error::CaUsedAsEndEntity => "the certificate is that of an authority",
        Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => NO_AUTHORITY,
        Error::NameConstraintViolation => FOREIGN_NAME,
        Error::InvalidSignatureForPublicKey => "a signature is wrong, or its key is too short",
        Error::UnsupportedSignatureAlgorithmContext(_) | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "a signature has an unsupported algorithm, such as SHA-1"
        }
        Error::UnsupportedCriticalExtension => UNKNOWN_EXTENSION,
        _ => "the chain is not valid",
    }
}
