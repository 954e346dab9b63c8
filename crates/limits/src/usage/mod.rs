//! Usage to invoice from: what each consumer has used in each hour, kept long after the windows of limits have ended.
//!
//! Usage is replicated like the counts in a checkpoint: only one process adds to a total; peers, disks and the database
//! hold copies; and the greater copy replaces the smaller. It cannot be stored in checkpoints, because their counters
//! are keyed hashes that expire, are evicted, and start again under another key.
//!
//! The totals of one process on one day are a *part* (`part`). The process numbers its states, so the greater copy is
//! the one with the greater version, and a copy follows by *increments* that each apply to exactly one version.
//!
//! Requests add to `tidegate_counters::usage`. The `persister` turns those counts into increments, writes them to the
//! segment store (`segments`), and exchanges parts with peers and the database. A `report` reads the segment store, and
//! `finality` decides whether its period is final. Old parts that do not fit on the disk are kept only in the database
//! (`eviction`).
//!
//! Parts also have *notes*, which spread, close and expire like the usage: the `terms` of plans, from which `statements` are
//! made, and `erasures`.

mod compat;
mod copies;
pub mod drain_deltas;
mod erasures;
pub mod eviction;
pub mod files;
pub mod finality;
pub mod head;
mod index;
pub mod message;
mod month_sums;
mod own;
pub mod part;
mod periods;
pub mod persister;
mod reading;
pub mod record;
pub mod report;
pub mod segments;
pub mod statements;
pub mod terms;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

#[doc(hidden)]
pub use crate::usage::finality as standing;
#[doc(hidden)]
pub use crate::usage::persister as keeper;
#[doc(hidden)]
pub use crate::usage::segments as shelf;
