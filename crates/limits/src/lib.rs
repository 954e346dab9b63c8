//! All that decides about a limit or a count. Nothing here uses a socket or a file: frames and the time are arguments,
//! and `tidegate-cluster` drives the state machines. Only a request that waits uses the timer of its runtime.
//!
//! `counter` decides on the request path. `sync` shares its counts with peers, `rights` does the same for strict limits,
//! `books` is the stored form of counts, `persister` stores and compares them, `places` counts requests in progress, and
//! `metering` keeps the usage for invoices that `meter` counts. Both persisters time their calls with `pacing`.
//!
//! `counter`, `meter` and `places` are compiled in `tidegate-counters`, so that plugins do not depend on the protocols.

pub mod checkpoint;
mod compat;
pub mod database_poll;
pub mod escrow;
pub mod in_flight;
mod node_name;
mod pacing;
pub mod report;
pub mod sync;
pub mod usage;

pub use tidegate_counters::counter;

#[doc(hidden)]
pub use crate::checkpoint as books;
#[doc(hidden)]
pub use crate::checkpoint::persister as keeper;
#[doc(hidden)]
pub use crate::compat::lock;
#[doc(hidden)]
pub use crate::escrow as rights;
#[doc(hidden)]
pub use crate::sync as tally;
#[doc(hidden)]
pub use crate::usage as metering;
#[doc(hidden)]
pub use crate::usage::drain_deltas as late;
#[doc(hidden)]
pub use tidegate_counters::{in_flight as places, usage as meter};
