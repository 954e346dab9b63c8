//! Shares scarce CPU time among clients.

pub mod fair_queue;
#[cfg(test)]
mod simulation;
