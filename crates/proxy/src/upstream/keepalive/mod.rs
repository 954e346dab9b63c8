//! Decides which idle connections may be used, and how many are opened in advance. No socket or clock: the time is an
//! argument.
//!
//! A server closes a connection that has been idle for some time. A request that leaves less than a round trip before
//! the close arrives is lost, and a POST cannot be repeated. So the node learns each server's idle time (`times`), and
//! stops using a connection in good time (`server_pool`).
//!
//! For a far server the node also opens connections in advance, which all workers share (`spares`). Their number follows
//! the requests of the last minutes (`demand`), and they pause when the server shows signs of overload (`strain`).

pub(super) mod demand;
pub(super) mod recipe;
pub(super) mod server_pool;
pub(super) mod spares;
pub(super) mod strain;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub(super) mod times;
