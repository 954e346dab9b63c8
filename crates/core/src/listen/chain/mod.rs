//! The verifier of all chains of certificates, with the verdicts of `openssl verify -partial_chain`. Its entry is [`path::ChainRules`].
//!
//! Not webpki, which implements the profile of the public web: it refuses version 1, critical policies, and name
//! constraints on e-mail addresses, URIs and directory names, all of which the authorities of companies use. It also
//! ignores key usages, common names, and whether a trusted certificate is an authority or has expired.

mod encoding;
pub mod extensions;
pub mod fault;
mod link;
pub mod name_constraints;
pub mod path;
pub mod signatures;
pub mod trusted;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
