//! Sends requests to upstreams: name resolution, connections, keep-alive pool, TLS, timeouts and retries.
//!
//! Each worker thread has its own `UpstreamConnector`, so pools and timers need no locks. The workers of a node share
//! the cache of resolved names, their measurements of servers, and the connections that are opened in advance.

mod attempt;
pub mod body_source;
mod connect;
pub mod connection_count;
mod connection_key;
pub mod connector;
pub(crate) mod dial;
pub mod dns_options;
pub mod download;
pub mod edited_destinations;
pub mod failure;
mod http1;
mod http1_download;
pub(crate) mod http2;
mod keepalive;
pub mod monitor;
pub mod node_resolver;
pub mod options;
pub mod origin;
pub(crate) mod pool;
pub(crate) mod received_body;
mod resolve;
pub(crate) mod retry;
pub mod stream;
#[cfg(test)]
mod tests;
mod tls;
pub mod tries;
mod upload;
pub mod upstream_targets;

pub use crate::upstream::resolve::SharedNameCache;
