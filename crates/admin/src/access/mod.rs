//! Who has sent a request to the Admin API. `tidegate_access` decides what it may do.

pub(crate) mod identity;
pub(crate) mod team;
pub(crate) mod token_auth;
