//! Starts nodes, databases, backends and networks for the tests.

pub mod backend;
pub mod claim;
pub mod clock;
pub mod curl;
pub mod customers;
pub mod fleet;
pub mod fly_app;
#[allow(dead_code, reason = "the benchmarks use the rest")]
pub mod gauges;
pub mod http2_frames;
pub mod load;
pub mod manual;
pub mod name_server;
pub mod nginx;
pub mod postgres;
pub mod postgres_copies;
pub mod process;
pub mod relay;
pub mod requests;
pub mod signal;
pub mod streams;
pub mod tcp_relay;
pub mod time_limits;
pub mod tools;
