//! The HTTP client of the tests, which the harness uses.
// The tests use the parts of these modules that the benchmarks do not.
#![allow(dead_code, clippy::unwrap_used)]

#[path = "../../shared/scenario/client.rs"]
pub mod client;
#[path = "../../shared/scenario/http2.rs"]
pub mod http2;
#[path = "../../shared/scenario/stream.rs"]
pub mod stream;
