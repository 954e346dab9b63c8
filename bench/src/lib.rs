//! Code shared by the benchmark programs. `harness` and `scenario` are the kit of the tests; the other modules add loads,
//! other gateways, and counts of instructions.

pub mod baseline;
pub mod cluster;
pub mod cores;
pub mod event_loop;
pub mod gateway;
pub mod harness;
pub mod interrupt;
pub mod load;
mod message;
pub mod random;
pub mod scenario;
pub mod summary;
pub mod valgrind;
pub mod workload;

/// The result of a benchmark function. Errors end the program and are printed.
pub type BenchResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
