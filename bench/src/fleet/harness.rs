//! The modules of the tests that start nodes and connect them.
// The tests use the parts of these modules that the benchmarks do not.
#![allow(dead_code, clippy::unwrap_used)]

#[path = "../../shared/harness/claim.rs"]
pub mod claim;
#[path = "../../shared/harness/clock.rs"]
pub mod clock;
#[path = "../../shared/harness/fleet.rs"]
pub mod fleet;
#[path = "../../shared/harness/process.rs"]
pub mod process;
#[path = "../../shared/harness/relay.rs"]
pub mod relay;
#[path = "../../shared/harness/signal.rs"]
pub mod signal;
#[path = "../../shared/harness/time_limits.rs"]
pub mod time_limits;

/// `process` names this type. The benchmarks start no database server.
pub mod postgres {
    pub enum Database {}

    impl Database {
        pub fn env(&self) -> Vec<(&'static str, String)> {
            match *self {}
        }
    }
}
