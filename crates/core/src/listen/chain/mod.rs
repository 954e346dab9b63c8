//! Verifies chains of certificates with the verdicts of `openssl verify`.
//!
//! Not webpki, which implements the profile of the public web: it refuses version 1, critical policies, and name
//! constraints on e-mail addresses, URIs and directory names, all of which the authorities of companies use.

pub mod extensions;
pub mod name_constraints;
pub mod path;
pub mod signatures;
