//! The sessions that a cluster keeps for plugins, and the right to refresh one of them.
//!
//! Every node has all records. Their content is encrypted with a key that only the client's cookie has. Of two records
//! with one id, the greater version and the later expiry win; the mark of a logout has the greatest version.
//!
//! A node sends its own records to all peers at once, and `reconcile` repairs what was lost. A node that lacks a record
//! asks its peers. Records are no entities, because a login must not wait for a store, nor change the configuration.
//!
//! A cookie with tokens is valid unless it has a mark. So marks are never just dropped (`marks`), and a node that may
//! have missed some asks its peers before it admits a session (`catch_up`).
//!
//! Before a refresh, a node asks all peers for a claim. Of two nodes that ask at the same time, the one with the greater
//! rank yields. So two nodes that reach each other never refresh one session at once.

mod catch_up;
pub mod file;
pub mod logouts;
pub mod marks;
pub mod peers;
pub mod replica;
pub mod table;

#[doc(hidden)]
pub use crate::compat::session_keeper as keeper;

#[cfg(test)]
mod file_laws;
