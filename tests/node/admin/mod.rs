//! The Admin API.

mod conditions;
mod console;
mod explain;
mod forms;
mod labels;
mod memory;
mod observe;
mod other_sites;
mod route_table;
pub mod tokens;
mod unsupported_plugins;
