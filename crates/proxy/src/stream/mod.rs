//! Proxies streams: TCP connections, TLS connections and the datagrams of UDP clients, from the listeners of
//! `stream_listen`.
//!
//! Streams run on the workers of the HTTP proxy and count against the same limits for connections and memory. A
//! `session` finds the route of a stream and runs its plugins. `tcp` and `udp` then forward bytes until the stream ends,
//! and `finish` reports it to plugins and logs.

pub(super) mod context;
mod finish;
mod hello;
pub(super) mod listener;
pub mod options;
mod phases;
mod session;
pub(super) mod tcp;
pub(super) mod udp;
mod udp_flows;
