//! Shares scarce CPU time among clients.
//!
//! `fair_queue` decides whose turn it is. Each worker of the proxy drives one such queue for its own thread, and
//! `request_threads` drives those for the work that requests move to other threads.

pub mod fair_queue;
pub mod request_threads;
#[cfg(test)]
mod simulation;
