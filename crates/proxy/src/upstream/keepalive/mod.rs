//! Decides which idle connections may be used, and how many are opened in advance. No socket or clock: the time is an
//! argument.
//!
//! A server closes a connection that has been idle for some time. A request that leaves less than a round trip before
//! the close arrives is lost, and a POST cannot be repeated. So the node learns each server's idle time (`times`), and
//! stops using a connection in good time (`server_pool`).
//!
//! For a far server it also keeps as many connections ready as the last minutes needed (`demand`). A *spare* is such a
//! connection that has had no request yet.

pub(super) mod demand;
pub(super) mod recipe;
pub(super) mod server_pool;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub(super) mod times;
