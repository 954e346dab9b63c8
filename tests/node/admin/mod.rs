//! The Admin API.

mod browser;
mod explain;
mod memory;
mod observe;
mod unsupported_plugins;
