//! How nodes prove to each other that they belong to the cluster: secrets, certificates and their verification.

pub(super) mod derivation;
pub mod identity;
pub(super) mod key_exchange;
pub mod secret;
pub(super) mod verify;
