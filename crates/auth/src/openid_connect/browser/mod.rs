//! The login of users in a browser, their sessions, and the logout. All state is in the browser or on all nodes, so any
//! node can take any step.

pub(crate) mod cookies;
pub(crate) mod kept;
pub(crate) mod login;
pub(crate) mod login_action;
mod login_keys;
pub(crate) mod logout;
mod packing;
pub(crate) mod sessions;
