//! Shares the CPU time of a worker among clients when it is scarce, and refuses the excess.
//!
//! In one *round* of its event loop, a worker polls every task that is ready. A request needs several rounds, so a client
//! that keeps thousands of tasks ready delays all others by seconds. A worker whose round is long *lags*. It then still
//! accepts and reads everything, which is cheap, but each request waits for its turn before routing. That moves the
//! backlog from the kernel and the runtime into `fair_queue`, where its clients and its age are known.
//!
//! `turns` notices the lag and drives the queue. `overload` decides when waiting is no longer enough.

mod fair_queue;
mod overload;
#[cfg(test)]
mod simulation;
pub mod turns;
