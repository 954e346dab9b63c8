//! Everything that talks to the identity provider.

pub(crate) mod clients;
pub(crate) mod discovery;
pub(crate) mod endpoints;
pub(crate) mod extras;
pub(crate) mod issuers;
pub(crate) mod keys;
pub(crate) mod lookups;
mod sources;
mod stored;
mod transport;
