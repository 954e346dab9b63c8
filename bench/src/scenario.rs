//! The HTTP client of the tests, which the harness uses.
#![allow(clippy::unwrap_used)]

#[path = "../shared/scenario/client.rs"]
pub mod client;
#[path = "../shared/scenario/http2.rs"]
pub mod http2;
#[path = "../shared/scenario/stream.rs"]
pub mod stream;
