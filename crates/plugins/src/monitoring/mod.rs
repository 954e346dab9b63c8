//! Plugins that report metrics and traces.

pub mod datadog;
pub mod opentelemetry;
pub mod prometheus;
pub mod stat_line;
pub mod statsd;
pub mod zipkin;
