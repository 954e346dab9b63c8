//! OpenResty's sockets: `ngx.socket.tcp` and `ngx.socket.udp`.
//!
//! A socket belongs to the worker and to the call that has connected it, and closes when that call ends, unless the
//! code has put its connection into a pool. As in OpenResty, failures of the network are results and not errors.

mod connection;
mod failure;
mod pattern;
mod pool;
mod tcp;
mod tcp_functions;
mod tls;
mod udp;

use crate::engine::library::{Library, Script};

pub(super) const LIBRARY: Library = Library {
    functions: &[tcp_functions::FUNCTIONS, udp::FUNCTIONS],
    scripts: &[Script::new("socket", include_str!("socket.lua"))],
    modules: &[],
};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
