//! What identifies a series of exchanges, how long its text can be, and where it is counted if it has no room.

use crate::plugin::tools::exchange_metrics::budget::{Account, Charge, VALUE_LEN_MAX};
use crate::plugin::tools::exchange_metrics::labels::{LabelId, Labels};

/// Upper bounds in milliseconds of the histogram buckets of the gateway's own latency.
pub(super) const KONG_BUCKETS: [u64; 17] =
    [1, 2, 5, 7, 10, 15, 20, 30, 50, 75, 100, 200, 500, 750, 1_000, 3_000, 6_000];
/// Upper bounds in milliseconds of the histogram buckets of the upstream's latency and of the total latency.
pub(super) const TOTAL_BUCKETS: [u64; 13] =
    [25, 50, 80, 100, 250, 400, 700, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000];

/// The longest lines of each kind, without the route, the consumer and the value.
const STATUS_LINE: &str = r#"kong_http_requests_total{,code="999",source="service",workspace="default",consumer=""}"#;
const BANDWIDTH_LINE: &str = r#"kong_bandwidth_bytes{,direction="ingress",workspace="default",consumer=""}"#;
const BUCKET_LINE: &str = r#"kong_upstream_latency_ms_bucket{,workspace="default",le="60000"}"#;
/// Maximum length in bytes of an exemplar: a trace id, a value and a time.
const EXEMPLAR_LEN_MAX: usize = 96;

/// A counter, or all histograms of a route. Series are shown in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Series {
    pub route: LabelId,
    /// `None`: the exchanges have no consumer, or are not counted by consumer.
    pub consumer: Option<LabelId>,
    pub measure: Measure,
}

/// What a series counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Measure {
    Status(Outcome),
    /// Bytes from the gateway to clients.
    Egress,
    /// Bytes from clients to the gateway.
    Ingress,
    Latencies(Counted),
}

/// How an exchange has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Outcome {
    pub counted: Counted,
    pub status: u16,
    /// Whether the response came from an upstream.
    pub is_proxied: bool,
}

/// What an `ExchangeSummary` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum Counted {
    Request,
    /// A stream.
    Session,
}

impl Series {
    /// Returns the series that counts in place of this one if there is no room: first the consumer becomes `other`, so
    /// that the sums by route stay right, and then the route.
    pub(super) fn folded(self) -> Self {
        match self.names_consumer() {
            true => Self { consumer: Some(LabelId::OVERFLOW), ..self },
            false => Self { route: LabelId::OVERFLOW, ..self },
        }
    }

    /// Returns the room that the series takes. `None` for a series that cannot be folded: these always have room,
    /// because the number of statuses bounds them.
    pub(super) fn charge(self, labels: &Labels) -> Option<Charge> {
        if self == self.folded() {
            return None;
        }
        let account = if self.names_consumer() { Account::Consumer } else { Account::Route };
        let consumer_len = self.consumer.map_or(0, |consumer| labels.consumers.text(consumer).len());
        let variable_len = labels.routes.text(self.route).len() + consumer_len + VALUE_LEN_MAX;
        // A histogram also has the lines `+Inf`, `_count` and `_sum`.
        let histogram_len = |buckets: &[u64]| (buckets.len() + 3) * (BUCKET_LINE.len() + variable_len);

        let len = match self.measure {
            Measure::Status(_) => STATUS_LINE.len() + variable_len,
            Measure::Egress | Measure::Ingress => BANDWIDTH_LINE.len() + variable_len,
            Measure::Latencies(Counted::Session) => histogram_len(&KONG_BUCKETS) + histogram_len(&TOTAL_BUCKETS),
            Measure::Latencies(Counted::Request) => {
                let exemplars_len = (TOTAL_BUCKETS.len() + 1) * EXEMPLAR_LEN_MAX;
                histogram_len(&KONG_BUCKETS) + 2 * histogram_len(&TOTAL_BUCKETS) + exemplars_len
            }
        };
        Some(Charge { account, len })
    }

    fn names_consumer(self) -> bool {
        self.consumer.is_some_and(|consumer| consumer != LabelId::OVERFLOW)
    }
}
