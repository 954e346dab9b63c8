//! Searches the path from a certificate to a trusted one.
//!
//! The search follows names. Signatures are verified when a path is complete, and from its trusted end, so that a peer
//! cannot make the node compute with keys of its own choice.

use std::collections::HashSet;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::prelude::X509Certificate;

#[doc(hidden)]
pub use crate::compat::{PathRules, UNKNOWN_ISSUER, UNREADABLE};
use crate::listen::chain::extensions::{self, ChainPurpose, IssuerPlace};
use crate::listen::chain::fault::ChainFault;
use crate::listen::chain::link::ChainLink;
use crate::listen::chain::name_constraints::{self, IssuableNames};
use crate::listen::chain::trusted::TrustedCertificates;

/// Maximum number of certificates of a path below the trusted one.
const LEN_MAX: usize = 10;
/// Maximum numbers of issuers that one search tries, and of signatures that it verifies.
const STEPS_MAX: usize = 1_000;
const SIGNATURES_MAX: usize = 100;

/// What a chain must meet.
pub struct ChainRules<'r> {
    purpose: Option<ChainPurpose>,
    algorithms: &'r [&'r dyn SignatureVerificationAlgorithm],
    now_s: i64,
    depth: usize,
    allows_partial_chain: bool,
}

struct PathSearch<'s, 'a> {
    rules: &'s ChainRules<'s>,
    /// The possible issuers, the listed ones first.
    candidates: &'s [ChainLink<'a>],
    path: Vec<&'s ChainLink<'a>>,
    steps: usize,
    signatures: usize,
    /// Why no path is valid so far. A fault of a path with correct signatures replaces any other reason.
    reason: ChainFault,
}

impl<'r> ChainRules<'r> {
    /// Returns the rules for a chain that ends at any trusted certificate. `purpose` is `None` outside of TLS; `now_s` is a Unix time.
    pub fn new(
        purpose: Option<ChainPurpose>,
        algorithms: &'r [&'r dyn SignatureVerificationAlgorithm],
        now_s: i64,
    ) -> Self {
        Self { purpose, algorithms, now_s, depth: usize::MAX, allows_partial_chain: true }
    }

    /// Sets whether a path can end at any trusted certificate, and not only at a root.
    pub fn with_partial_chain(self, allows_partial_chain: bool) -> Self {
        Self { allows_partial_chain, ..self }
    }

    /// Sets the maximum number of authorities in a path that are not themselves trusted.
    pub(in crate::listen) fn with_depth(self, depth: usize) -> Self {
        Self { depth, ..self }
    }

    /// Checks that a valid path leads from `leaf` to a trusted certificate. `sent` can have any order, and certificates
    /// that the path does not need (RFC 8446 §4.4.2).
    pub fn verify(
        &self,
        leaf: &[u8],
        sent: &[CertificateDer<'_>],
        trusted: &TrustedCertificates,
    ) -> Result<(), ChainFault> {
        let own = ChainLink::read(leaf, false).ok_or(ChainFault::Unreadable)?;
        let sent: Vec<_> = sent.iter().filter_map(|der| ChainLink::read(der, false)).collect();

        let subjects = sent.iter().map(|link| &link.issuer).chain([&own.issuer, &own.subject]);
        let mut candidates = trusted.reachable_from(subjects.cloned().collect());
        candidates.extend(sent);
        self.search(own, candidates).map(drop)
    }

    /// Like `verify`, for a few trusted certificates. Returns the certificates from `leaf` to the trusted one.
    pub fn path<'a>(
        &self,
        leaf: &'a [u8],
        sent: &[&'a CertificateDer<'a>],
        trusted: &[&'a CertificateDer<'a>],
    ) -> Result<Vec<X509Certificate<'a>>, ChainFault> {
        let own = ChainLink::read(leaf, false).ok_or(ChainFault::Unreadable)?;
        let trusted = trusted.iter().copied().filter_map(|der| ChainLink::read(der, true));
        let sent = sent.iter().copied().filter_map(|der| ChainLink::read(der, false));
        self.search(own, trusted.chain(sent).collect())
    }

    fn search<'a>(
        &self,
        mut own: ChainLink<'a>,
        mut candidates: Vec<ChainLink<'a>>,
    ) -> Result<Vec<X509Certificate<'a>>, ChainFault> {
        let leaf = own.certificate.as_raw();
        own.is_listed = candidates.iter().any(|link| link.is_listed && link.certificate.as_raw() == leaf);

        let mut seen = HashSet::from([leaf]);
        candidates.retain(|link| seen.insert(link.certificate.as_raw()));

        let mut search = PathSearch {
            rules: self,
            candidates: &candidates,
            path: vec![&own],
            steps: 0,
            signatures: 0,
            reason: ChainFault::UnknownIssuer,
        };
        match search.complete()? {
            true => Ok(search.path.iter().map(|link| link.certificate.clone()).collect()),
            false => Err(search.reason),
        }
    }

    fn can_end_at(&self, link: &ChainLink<'_>) -> bool {
        link.is_listed && (self.allows_partial_chain || link.is_root())
    }

    /// Checks all but the signatures.
    fn check(&self, path: &[&ChainLink<'_>]) -> Result<(), ChainFault> {
        let issuable = path.iter().map(|link| IssuableNames::of(&link.certificate));
        let issuable = issuable.collect::<Result<Vec<_>, _>>().map_err(ChainFault::Other)?;
        let mut authorities_below = 0;
        for (at, link) in path.iter().enumerate() {
            check_time(&link.certificate, self.now_s)?;
            if at == 0 {
                extensions::check_leaf(&link.certificate, self.purpose).map_err(ChainFault::Other)?;
                name_constraints::check_leaf(&link.certificate, self.purpose, &issuable[1..])
                    .map_err(ChainFault::Other)?;
                continue;
            }

            let place = match (link.is_root(), at + 1 == path.len()) {
                (true, _) => IssuerPlace::Root,
                (false, true) => IssuerPlace::End,
                (false, false) => IssuerPlace::Middle,
            };
            extensions::check_issuer(&link.certificate, self.purpose, authorities_below, place)
                .map_err(ChainFault::Other)?;
            // A certificate that only replaces the key of an authority is exempt (RFC 5280 §6.1.3 b, §6.1.4 l).
            if !link.is_self_issued() {
                authorities_below += 1;
                name_constraints::check_issuer(&link.certificate, &issuable[at + 1..]).map_err(ChainFault::Other)?;
            }
        }

        if path.iter().rev().skip(1).any(|link| link.is_root()) {
            return Err(ChainFault::Other(
                "a certificate counts as self-signed, because it has the subject of its issuer",
            ));
        }
        if path.iter().skip(1).filter(|link| !link.is_listed && !link.is_self_issued()).count() > self.depth {
            return Err(ChainFault::Other("the chain has too many intermediate certificates: raise tls_verify_depth"));
        }
        Ok(())
    }
}

impl PathSearch<'_, '_> {
    /// Extends the path to a valid one. Returns false, with the path unchanged, if there is none.
    fn complete(&mut self) -> Result<bool, ChainFault> {
        let Some(last) = self.path.last().copied() else { return Ok(false) };
        if self.rules.can_end_at(last) {
            return Ok(self.is_valid());
        }

        for issuer in self.candidates.iter().filter(|issuer| last.names_as_issuer(issuer)) {
            let is_loop = self.path.iter().any(|link| link.is_same_holder(issuer));
            if (is_loop || self.path.len() >= LEN_MAX) && !self.rules.can_end_at(issuer) {
                continue;
            }

            self.steps += 1;
            if self.steps > STEPS_MAX || self.signatures > SIGNATURES_MAX {
                return Err(ChainFault::Other("the certificates can be chained in too many ways"));
            }

            self.path.push(issuer);
            if self.complete()? {
                return Ok(true);
            }
            self.path.pop();
        }

        if last.is_listed && self.reason == ChainFault::UnknownIssuer {
            self.reason = ChainFault::NoRoot;
        }
        Ok(false)
    }

    fn is_valid(&mut self) -> bool {
        for pair in self.path.windows(2).rev() {
            self.signatures += 1;
            if let Err(reason) = pair[0].check_signature(pair[1], self.rules.algorithms) {
                // A root with the name of a trusted one is an unknown issuer, not a forgery.
                if self.reason == ChainFault::UnknownIssuer && !pair[0].is_root() {
                    self.reason = reason;
                }
                return false;
            }
        }
        self.rules.check(&self.path).map_err(|reason| self.reason = reason).is_ok()
    }
}

fn check_time(certificate: &X509Certificate<'_>, now_s: i64) -> Result<(), ChainFault> {
    let validity = certificate.validity();
    if now_s < validity.not_before.timestamp() {
        return Err(ChainFault::NotValidYet);
    }
    if now_s > validity.not_after.timestamp() { Err(ChainFault::Expired) } else { Ok(()) }
}
