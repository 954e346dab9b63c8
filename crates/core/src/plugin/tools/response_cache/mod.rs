//! Stored responses in memory, for the plugin `proxy-cache`. All instances of the plugin on a node share one cache.
//!
//! The plugin decides what is stored and served. This module keeps the entries within their bound, coalesces fills, and
//! guarantees that no response is returned after a purge that selects it and is younger than its request.

pub mod body_copy;
pub mod entry;
pub mod fills;
pub mod key;
pub mod outlook;
pub mod purge_entity;
mod purge_log;
pub mod purge_marks;
mod recent_keys;
mod released;
mod shard;
pub mod statistics;
mod store;
pub mod url;
mod write_times;
pub mod written_paths;

pub use crate::plugin::tools::response_cache::entry::{CacheContent, EntryNotes, StoredResponse};
#[doc(hidden)]
pub use crate::plugin::tools::response_cache::released::{FetchDecision, FetchGuard};
pub use crate::plugin::tools::response_cache::store::{BODY_BYTES_MAX, CACHE_BYTES_MAX, CacheOccupancy, ResponseCache};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
