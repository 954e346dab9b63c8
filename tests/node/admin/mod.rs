//! The Admin API.

mod browser;
mod console;
mod explain;
mod forms;
mod memory;
mod observe;
pub mod tokens;
mod unsupported_plugins;
