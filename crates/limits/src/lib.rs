//! All that decides about a limit or a count. Nothing here uses a socket or a file: frames and the time are arguments,
//! and `tidegate-cluster` drives the state machines. Only a request that waits uses the timer of its runtime.
//!
//! `counter` decides on the request path. `tally` shares its counts with peers, `rights` does the same for strict limits,
//! `books` is the stored form of counts, `keeper` stores and compares them, `places` counts requests in progress, and
//! `metering` keeps the usage for invoices that `meter` counts. Both keepers time their calls with `pacing`.
//!
//! `counter`, `meter` and `places` are compiled in `tidegate-counters`, so that plugins do not depend on the protocols.

pub mod books;
mod compat;
pub mod database_poll;
pub mod keeper;
pub mod late;
pub mod metering;
mod node_name;
mod pacing;
pub mod report;
pub mod rights;
pub mod tally;

pub use tidegate_counters::{counter, meter, places};

#[doc(hidden)]
pub use crate::compat::lock;
