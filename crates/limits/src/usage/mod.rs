//! Usage to invoice from: what each consumer has used in each hour, kept long after the windows of limits have ended.
//!
//! Usage is replicated like the counts in a checkpoint: only one process adds to a total, and a newer copy replaces an
//! older one. Usage cannot be stored in checkpoints, because their counters are identified by keyed hashes, expire, are
//! evicted, and start from 0 when the hash key changes.
//!
//! Terms:
//!
//! - A *part* holds the usage of one process on one day (`part`). Its *head* names the process, the day and the
//!   version.
//! - A *line* of a part holds the hourly totals of one consumer, credential and service, under one route and plan.
//! - An *increment* holds the lines that take a part from one version to the next.
//! - A *piece* is the unit of transfer: an encoded increment, or an encoded whole part.
//! - A *copy* is a node or the database, as a holder of parts; also its version of one part.
//! - A process *closes* an hour when it will add no more usage to that hour.
//! - A *cut* is a time of day at which totals are split, so that the period of a quota can begin there.
//! - *Folding* an old part replaces its hourly totals with one sum for each interval between two cuts.
//!
//! Requests add to the *meter* in `tidegate_counters::usage`. The `persister` turns the meter's counts into increments,
//! writes them to the *segment store*, which has one file for each part (`segments`), and exchanges parts with peers
//! and the database. A `report` reads the segment store, and `finality` decides whether the report's period is final.
//! Old parts that do not fit on the disk are kept only in the database (`eviction`).
//!
//! A *note* is a line without usage. It records the plan and credits of a customer (`terms`), from which `statements`
//! are made, or that the customer's names are erased (`erasures`). Notes are replicated and expire with their parts.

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
