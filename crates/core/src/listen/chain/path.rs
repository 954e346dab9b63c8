//! Searches the path from a certificate to a trusted one.
//!
//! The search follows names. Signatures are verified when a path is complete, and from its trusted end, so that a peer
//! cannot make the node compute with keys of its own choice.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::asn1_rs::Oid;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::entity::syntax::x509::name::ComparableName;
use crate::listen::chain::extensions::{self, ChainPurpose};
use crate::listen::chain::name_constraints;
use crate::listen::chain::signatures::{is_signed_by, parse};

/// Maximum number of certificates of a path below the trusted one.
const LEN_MAX: usize = 10;
/// Maximum numbers of issuers that one search tries, and of signatures that it verifies.
const STEPS_MAX: usize = 1_000;
const SIGNATURES_MAX: usize = 100;

pub const UNREADABLE: &str = "the certificate cannot be read";
pub const UNKNOWN_ISSUER: &str = "the chain leads to no valid trusted authority";
pub(in crate::listen) const EXPIRED: &str = "a certificate has expired";
pub(in crate::listen) const NOT_VALID_YET: &str = "a certificate is not valid yet";
const TOO_MANY_PATHS: &str = "the certificates can be chained in too many ways";

/// What a path must meet.
pub struct PathRules<'a> {
    /// The certificates at which a path can end.
    pub trusted: &'a [&'a CertificateDer<'a>],
    pub purpose: ChainPurpose,
    pub algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    /// Unix time in seconds.
    pub now_s: i64,
}

struct ChainLink<'a> {
    certificate: X509Certificate<'a>,
    subject: ComparableName,
    issuer: ComparableName,
}

struct PathSearch<'s, 'a> {
    rules: &'s PathRules<'a>,
    trusted: &'s [ChainLink<'a>],
    intermediates: &'s [ChainLink<'a>],
    path: Vec<&'s ChainLink<'a>>,
    steps: usize,
    signatures: usize,
    /// Why no path is valid so far. A fault of a path with correct signatures replaces any other reason.
    reason: &'static str,
}

impl<'a> PathRules<'a> {
    /// Returns the certificates from `leaf` to a trusted one, or the reason why there is no valid path. A certificate
    /// that is itself trusted is the whole path.
    pub fn path(
        &self,
        leaf: &'a CertificateDer<'a>,
        intermediates: &[&'a CertificateDer<'a>],
    ) -> Result<Vec<X509Certificate<'a>>, &'static str> {
        let own = ChainLink::read(leaf).ok_or(UNREADABLE)?;
        if self.trusted.contains(&leaf) {
            self.check(&[&own])?;
            return Ok(vec![own.certificate]);
        }
        let read = |all: &[&'a CertificateDer<'a>]| Vec::from_iter(all.iter().filter_map(|der| ChainLink::read(der)));
        let (trusted, intermediates) = (&read(self.trusted), &read(intermediates));
        let (path, reason) = (vec![&own], UNKNOWN_ISSUER);
        let mut search = PathSearch { rules: self, trusted, intermediates, path, steps: 0, signatures: 0, reason };
        match search.complete()? {
            true => Ok(search.path.iter().map(|link| link.certificate.clone()).collect()),
            false => Err(search.reason),
        }
    }

    /// Checks all but the signatures.
    fn check(&self, path: &[&ChainLink<'_>]) -> Result<(), &'static str> {
        let mut authorities_below = 0;
        for (at, link) in path.iter().enumerate() {
            check_time(&link.certificate, self.now_s)?;
            if at == 0 {
                extensions::check_leaf(&link.certificate, self.purpose)?;
            } else {
                let is_root = at + 1 == path.len() && link.is_self_issued();
                extensions::check_issuer(&link.certificate, self.purpose, authorities_below, is_root)?;
            }
            // A certificate that only replaces the key of an authority is exempt (RFC 5280 §6.1.3 b, §6.1.4 l).
            if at == 0 || !link.is_self_issued() {
                authorities_below += u32::from(at > 0);
                let issuers = path[at + 1..].iter().map(|issuer| &issuer.certificate);
                name_constraints::check(&link.certificate, (at == 0).then_some(self.purpose), issuers)?;
            }
        }
        Ok(())
    }
}

impl<'a> ChainLink<'a> {
    fn read(der: &'a [u8]) -> Option<Self> {
        let certificate = parse(der).ok()?;
        let (subject, issuer) = (ComparableName::of(certificate.subject()), ComparableName::of(certificate.issuer()));
        Some(Self { certificate, subject, issuer })
    }

    fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    fn is_same_holder(&self, other: &Self) -> bool {
        self.certificate.public_key().raw == other.certificate.public_key().raw && self.subject == other.subject
    }
}

impl PathSearch<'_, '_> {
    /// Extends the path to a valid one. Returns false, with the path unchanged, if there is none.
    fn complete(&mut self) -> Result<bool, &'static str> {
        let Some(last) = self.path.last().copied() else { return Ok(false) };
        let (trusted, intermediates) = (self.trusted.iter(), self.intermediates.iter());
        let candidates = trusted.map(|link| (link, true)).chain(intermediates.map(|link| (link, false)));
        for (issuer, is_trusted) in candidates.filter(|(issuer, _)| issuer.subject == last.issuer) {
            if !is_trusted && (self.path.len() >= LEN_MAX || self.path.iter().any(|link| link.is_same_holder(issuer))) {
                continue;
            }
            self.steps += 1;
            if self.steps > STEPS_MAX || self.signatures > SIGNATURES_MAX {
                return Err(TOO_MANY_PATHS);
            }
            self.path.push(issuer);
            if if is_trusted { self.is_valid() } else { self.complete()? } {
                return Ok(true);
            }
            self.path.pop();
        }
        Ok(false)
    }

    fn is_valid(&mut self) -> bool {
        for pair in self.path.windows(2).rev() {
            self.signatures += 1;
            if let Err(reason) = check_signature(&pair[0].certificate, &pair[1].certificate, self.rules.algorithms) {
                if self.reason == UNKNOWN_ISSUER {
                    self.reason = reason;
                }
                return false;
            }
        }
        self.rules.check(&self.path).map_err(|reason| self.reason = reason).is_ok()
    }
}

/// Checks the validity period.
pub(in crate::listen) fn check_time(certificate: &X509Certificate<'_>, now_s: i64) -> Result<(), &'static str> {
    let validity = certificate.validity();
    if now_s < validity.not_before.timestamp() {
        return Err(NOT_VALID_YET);
    }
    if now_s > validity.not_after.timestamp() { Err(EXPIRED) } else { Ok(()) }
}

fn check_signature(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), &'static str> {
    let (content, signature) = (&certificate.tbs_certificate, &certificate.signature_value);
    if content.signature != certificate.signature_algorithm || signature.unused_bits != 0 {
        return Err(UNREADABLE);
    }
    let is_named = |algorithm: &&dyn SignatureVerificationAlgorithm| {
        Oid::from_der(algorithm.signature_alg_id().as_ref()).is_ok_and(|(_, oid)| oid == content.signature.algorithm)
    };
    let named: Vec<_> = algorithms.iter().copied().filter(is_named).collect();
    if named.is_empty() {
        return Err("a signature has an unsupported algorithm, such as SHA-1");
    }
    match is_signed_by(issuer, content.as_ref(), &signature.data, &named) {
        true => Ok(()),
        false => Err("a signature is wrong, or its key is too short or of an unsupported type"),
    }
}
