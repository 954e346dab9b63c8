//! The login of users in a browser, their sessions, and the logout. All state is in the browser, so any node can take any
//! step.

pub(crate) mod cookies;
pub(crate) mod login;
pub(crate) mod login_action;
pub(crate) mod logout;
pub(crate) mod sessions;
