//! Code shared by the benchmark programs: other gateways, load generator and backend, an HTTP client, CPU time,
//! counts of instructions and their baselines, medians, deterministic permutations, and signals.

pub mod baseline;
pub mod client;
pub mod cpu;
pub mod event_loop;
pub mod gateway;
pub mod interrupt;
pub mod load;
pub mod message;
pub mod random;
pub mod summary;
pub mod valgrind;
pub mod workload;

/// The result of a benchmark function. Errors end the program and are printed.
pub type BenchResult<T> = Result<T, Box<dyn std::error::Error>>;
