//! Verifies a client's certificate against the authorities of an instance. The connection keeps the result, so that its
//! further requests verify no signature.

use std::rc::Rc;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tidegate_core::listen::chain::extensions::ChainPurpose;
use tidegate_core::listen::chain::fault::ChainFault;
use tidegate_core::listen::chain::name_constraints::IssuableNames;
use tidegate_core::listen::chain::path::ChainRules;
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;
use tidegate_core::plugin::exchange::details::ExchangeDetails;
use uuid::Uuid;
use webpki::ALL_VERIFICATION_ALGS;
use x509_parser::prelude::X509Certificate;

use crate::mtls_auth::declaration::MtlsConfig;
use crate::mtls_auth::source::Revocable;
use crate::mtls_auth::subject::{CertificateSubject, credential_key};

/// Maximum number of results that a connection keeps, each for other authorities. The oldest is replaced.
const RESULTS_MAX: usize = 4;
/// Time for which a failure is kept. A certificate that is not valid yet passes this much later.
const FAILURE_TTL_S: i64 = 5;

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
    let result = verify(certificate, &authorities, config, now_s).map(Rc::new);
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

/// Without `allow_partial_chain`, only roots are trusted, and the other authorities complete the chain.
fn verify(
    certificate: &ClientCertificate,
    authorities: &[TrustedAuthority],
    config: &MtlsConfig,
    now_s: i64,
) -> Result<VerifiedChain, &'static str> {
    if authorities.is_empty() {
        return Err("none of the ids in ca_certificates belongs to a stored authority");
    }

    let trusted: Vec<_> = authorities.iter().map(|(_, der)| &**der).collect();
    let sent = Vec::from_iter(&certificate.intermediates);
    let rules = ChainRules::new(Some(ChainPurpose::Client), ALL_VERIFICATION_ALGS, now_s)
        .with_partial_chain(config.allow_partial_chain);
    let path = rules.path(&certificate.leaf, &sent, &trusted).map_err(|fault| match fault {
        ChainFault::UnknownIssuer | ChainFault::NoRoot => "the chain leads to no valid root in ca_certificates",
        _ => fault.message(),
    })?;
    describe(&path, authorities, config.san_dirname_matcher.as_deref().unwrap_or_default())
}

fn describe(
    path: &[X509Certificate<'_>],
    authorities: &[TrustedAuthority],
    directory_types: &[String],
) -> Result<VerifiedChain, &'static str> {
    let (client, issuers) = path.split_first().ok_or(ChainFault::Unreadable.message())?;
    // A certificate that is itself trusted is its own authority.
    let issuers = if issuers.is_empty() { path } else { issuers };
    let issuable = issuers.iter().map(IssuableNames::of).collect::<Result<Vec<_>, _>>()?;
    let subject = CertificateSubject::of(client, &issuable, directory_types);
    let id_of = |issuer: &X509Certificate<'_>| Some(authorities.iter().find(|(_, der)| der[..] == *issuer.as_raw())?.0);
    let required = issuers.iter().filter_map(id_of).map(Some).chain([None]);
    let keys =
        required.flat_map(|authority| subject.names.iter().map(move |name| credential_key(authority, &name.text)));
    let ends = path.iter().map(|certificate| certificate.validity().not_after.timestamp());
    Ok(VerifiedChain {
        credential_keys: keys.collect(),
        revocable: path.iter().zip(issuers).map(|(certificate, issuer)| Revocable::new(certificate, issuer)).collect(),
        not_after_s: ends.min().unwrap_or_default(),
        subject,
    })
}
