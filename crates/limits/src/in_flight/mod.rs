//! The protocol by which nodes share their amounts in flight: concurrency slots, and the units of requests whose price
//! is still open. `tidegate_counters::in_flight` holds the amounts, and decides requests by them.
//!
//! A node keeps one call open to each peer. The answer is a stream of *parts*, each a list of rows with absolute
//! values:
//!
//! 1. all amounts of the peer, and then an empty part;
//! 2. the rows that have changed, with a short pause after each report;
//! 3. while the peer has amounts that do not change, an empty part as a keep-alive.
//!
//! While a request waits for the confirmation of its slot, each report ends with a *question*. Every peer puts the answer
//! behind its next report (`tidegate_counters::burst`).
//!
//! A peer's amounts expire a few seconds after its last part, so a node that has crashed or is cut off frees them
//! without a message. They do not expire when the stream ends, because after a restart the successor reports them
//! again. A node without amounts has nothing that could expire, and sends no keep-alives.

mod receiver;
mod sender;

pub use crate::in_flight::receiver::InFlightReceiver;
pub use crate::in_flight::sender::{InFlightSender, KEEP_ALIVE_MS};
