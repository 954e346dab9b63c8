//! The part of limits that requests use. Nothing here uses a socket or a file, and the time is an argument.
//!
//! `counter` admits or refuses a request, `in_flight` counts requests in progress, and `usage` counts usage for invoices.
//! `policies` and `weights` are values from the configuration. `tidegate-limits` shares the counts with peers and stores
//! them; a change there compiles no plugin again. Methods that only it calls are `#[doc(hidden)]`, which keeps them out
//! of the stable interface.

mod compat;
pub mod counter;
pub mod in_flight;
pub mod policies;
mod statement_periods;
pub mod usage;
pub mod weights;

#[doc(hidden)]
pub use crate::in_flight as places;
#[doc(hidden)]
pub use crate::usage as meter;
