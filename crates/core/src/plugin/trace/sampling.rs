//! Which traces are reported, and which of their spans.

use crate::plugin::values::trace_ids::TraceId;

/// The settings `tracing_instrumentations` and `tracing_sampling_rate`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TraceSettings {
    /// `None`: `opentelemetry` reports no traces, and only forwards the trace context of requests.
    pub spans: Option<SpanSelection>,
    /// The part of the traces that `opentelemetry` reports, from 0 to 1, if its config sets no other.
    pub sampling_rate: f64,
}

/// The spans that `opentelemetry` reports in addition to that of the whole exchange.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpanSelection {
    pub router: bool,
    /// The tries, and the connections that were opened for them.
    pub balancer: bool,
    pub dns_query: bool,
    pub plugin_rewrite: bool,
    pub plugin_access: bool,
    pub plugin_header_filter: bool,
}

impl SpanSelection {
    pub const ALL: Self = Self {
        router: true,
        balancer: true,
        dns_query: true,
        plugin_rewrite: true,
        plugin_access: true,
        plugin_header_filter: true,
    };
}

/// Kong's defaults.
impl Default for TraceSettings {
    fn default() -> Self {
        Self { spans: None, sampling_rate: 0.01 }
    }
}

/// Whether a trace is reported at this rate. All nodes that use the same rate decide equally for a trace.
///
/// The last 8 bytes of the id decide. Not the first 8 as in Kong, because they are zeros in short ids and a time in those
/// of Datadog. Fibonacci hashing spreads them evenly also if some bits are fixed, as in a UUID, or if ids are sequential.
pub fn is_sampled(trace: TraceId, rate: f64) -> bool {
    let number = trace.low().wrapping_mul(0x9e37_79b9_7f4a_7c15);
    // The conversion saturates: from a rate of 1 on, all traces are reported.
    rate >= 1.0 || number < (rate * 2_f64.powi(64)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rates_0_and_1_select_no_trace_and_all() {
        for id in [0, 1, u128::MAX].map(TraceId) {
            assert!(is_sampled(id, 1.0) && !is_sampled(id, 0.0), "{id}");
        }
    }

    #[test]
    fn the_rate_is_the_part_of_all_traces_for_each_layout_of_ids() {
        let check = |layout: &str, id: fn(u128) -> u128| {
            let sampled = (0..100_000).filter(|number| is_sampled(TraceId(id(*number)), 0.1)).count();
            assert!((9_000..11_000).contains(&sampled), "{layout}: {sampled}");
        };
        check("random", |_| TraceId::new().0);
        check("8 bytes", |_| TraceId::new().low().into());
        check("time, zeros, random", |_| (0x6924_8114 << 96) | u128::from(TraceId::new().low() >> 1));
        check("UUID", |_| uuid::Uuid::new_v4().as_u128());
        check("sequential", |number| number);
    }
}
