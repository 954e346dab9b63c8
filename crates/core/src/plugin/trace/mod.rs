//! Distributed tracing, shared by `opentelemetry` and `zipkin`.
//!
//! A trace consists of spans: operations with a start, an end and a parent. The headers of a request name the trace and
//! the span of the sender (`propagation`, with a module for each header format). While the request is served, the
//! `recorder` notes the times of the gateway's own steps. After the last byte of the response, the plugins that trace
//! the exchange get a `report` and turn it into spans.
//!
//! Facts about Kong's headers and spans: Kong 3.9, `kong/observability/tracing`.

pub mod aws;
pub mod b3;
pub mod context;
pub mod datadog;
pub mod gcp;
pub mod jaeger;
pub mod ot;
pub mod propagation;
pub mod recorder;
pub mod report;
pub mod request_headers;
pub mod sampling;
pub mod w3c;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
