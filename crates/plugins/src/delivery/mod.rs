//! The queues through which plugins send logs, metrics and traces to other servers.

pub mod custom_fields;
pub mod export_sink;
pub mod log_plugin;
pub mod queue;
