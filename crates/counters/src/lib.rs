//! The part of limits that requests use. Nothing here uses a socket or a file, and the time is an argument.
//!
//! `counter` admits or refuses a request, `places` counts requests in progress, and `meter` counts usage for invoices.
//! `policies` and `weights` are values from the configuration. `tidegate-limits` shares the counts with peers and stores
//! them; a change there compiles no plugin again. Methods that only it calls are `#[doc(hidden)]`, which keeps them out
//! of the stable interface.

mod compat;
pub mod counter;
pub mod meter;
pub mod places;
pub mod policies;
mod statement_periods;
pub mod weights;
