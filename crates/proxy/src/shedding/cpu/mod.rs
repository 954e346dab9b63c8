//! Shares the CPU time of a worker among clients when it is scarce.
//!
//! In one *round* of its event loop, a worker polls every task that is ready. A request needs several rounds, so a client
//! that keeps many tasks ready delays all others by seconds. A worker whose round is long *lags*. It then still accepts
//! and reads everything, which is cheap. But it measures the CPU time of each *step*, which is one poll of an exchange, and
//! lets steps wait for their turn. That moves the backlog from the kernel and the runtime into a `FairQueue`, where its
//! clients and its age are known.
//!
//! `turns` notices the lag and drives the queue, and `meter` applies both to one exchange.

pub mod meter;
pub mod turns;
