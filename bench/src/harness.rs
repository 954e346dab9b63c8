//! The modules of the tests that start, connect and measure processes.
#![allow(clippy::unwrap_used)]

#[path = "../shared/harness/claim.rs"]
pub mod claim;
#[path = "../shared/harness/clock.rs"]
pub mod clock;
#[path = "../shared/harness/customers.rs"]
pub mod customers;
#[path = "../shared/harness/fleet.rs"]
pub mod fleet;
#[path = "../shared/harness/gauges.rs"]
pub mod gauges;
#[path = "../shared/harness/nginx.rs"]
pub mod nginx;
#[path = "../shared/harness/process.rs"]
pub mod process;
#[path = "../shared/harness/relay.rs"]
pub mod relay;
#[path = "../shared/harness/signal.rs"]
pub mod signal;
#[path = "../shared/harness/time_limits.rs"]
pub mod time_limits;
#[path = "../shared/harness/tools.rs"]
pub mod tools;

/// `process` names this type. The benchmarks start no database server.
pub mod postgres {
    pub enum Database {}

    impl Database {
        pub fn env(&self) -> Vec<(&'static str, String)> {
            match *self {}
        }
    }
}
