//! HTTP/2 to upstreams, implemented with `h2`. The exchanges of a worker share connections.
//!
//! `pool` lends a place on a `connection`, whose `driver` task transfers the frames. The exchange's own task sends the
//! `request` and its `upload` over a `stream`, and reads the `download`.

pub(super) mod connection;
pub(super) mod download;
mod driver;
mod liveness;
pub(super) mod pool;
pub(crate) mod request;
mod socket;
pub(super) mod stream;
pub(super) mod upload;
