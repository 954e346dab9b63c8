//! The plugins that send logs, and the servers that receive them.

mod capacity;
mod configs;
pub mod recorder;
