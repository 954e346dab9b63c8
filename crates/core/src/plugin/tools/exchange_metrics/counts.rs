//! The values of series: those of one thread, or their sum over all threads.

use crate::plugin::entry::HttpLatencies;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::tools::exchange_metrics::histogram::{Exemplar, Histogram};
use crate::plugin::tools::exchange_metrics::labels::{LabelId, LabelSets};
use crate::plugin::tools::exchange_metrics::series::{Counted, KONG_BUCKETS, TOTAL_BUCKETS};

/// The position of a counter, which is the same in all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(pub u32);

/// Where an exchange is counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slots {
    pub status: Slot,
    pub egress: Slot,
    pub ingress: Slot,
    /// The route whose histograms record the exchange, if any do.
    pub latencies: Option<LabelId>,
}

#[derive(Default)]
pub(super) struct Counts {
    /// By slot.
    counters: Vec<u64>,
    /// By the position of the route's label.
    latencies: Vec<Option<Box<RouteLatencies>>>,
}

/// The latencies of one route.
#[derive(Default)]
pub(super) struct RouteLatencies {
    /// Time that the gateway itself needed.
    pub kong: Histogram<{ KONG_BUCKETS.len() }>,
    /// Time until the upstream responded.
    pub upstream: Histogram<{ TOTAL_BUCKETS.len() }>,
    /// Duration of the whole exchange.
    pub request: Histogram<{ TOTAL_BUCKETS.len() }>,
    /// Duration of streams; `None` until one has ended.
    pub session: Option<Box<Histogram<{ TOTAL_BUCKETS.len() }>>>,
}

impl Slot {
    /// The slot of no series. It takes the counts of metrics that are not enabled.
    pub(super) const DISCARD: Self = Self(0);

    fn position(self) -> usize {
        self.0 as usize
    }
}

impl Counts {
    /// Must be called before `record` is first called with these slots.
    pub(super) fn make_room(&mut self, slots: Slots) {
        let last = slots.status.max(slots.egress).max(slots.ingress);
        self.grow(last.position() + 1, slots.latencies.map_or(0, |route| route.position() + 1));
    }

    pub(super) fn record(&mut self, slots: Slots, counted: Counted, exchange: &ExchangeSummary<'_>) {
        self.counters[slots.status.position()] += 1;
        self.counters[slots.egress.position()] += exchange.response_bytes;
        self.counters[slots.ingress.position()] += exchange.request_bytes;
        if let Some(route) = slots.latencies {
            self.latencies[route.position()].get_or_insert_default().record(counted, exchange);
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.grow(other.counters.len(), other.latencies.len());
        for (sum, more) in self.counters.iter_mut().zip(&other.counters) {
            *sum += more;
        }
        for (sum, more) in self.latencies.iter_mut().zip(&other.latencies) {
            if let Some(more) = more {
                sum.get_or_insert_default().add(more);
            }
        }
    }

    /// Resets the values of removed series, so that other series can use their labels and slots.
    pub(super) fn reset(&mut self, labels: &LabelSets, slots: &[Slot]) {
        for slot in slots {
            if let Some(counter) = self.counters.get_mut(slot.position()) {
                *counter = 0;
            }
        }
        for route in &labels.routes {
            if let Some(latencies) = self.latencies.get_mut(route.position()) {
                *latencies = None;
            }
        }
    }

    pub(super) fn counter(&self, slot: Slot) -> u64 {
        self.counters.get(slot.position()).copied().unwrap_or_default()
    }

    /// Returns the latencies of the route whose label has this position.
    pub(super) fn latencies(&self, position: usize) -> Option<&RouteLatencies> {
        self.latencies.get(position)?.as_deref()
    }

    fn grow(&mut self, counters: usize, routes: usize) {
        self.counters.resize(self.counters.len().max(counters), 0);
        self.latencies.resize_with(self.latencies.len().max(routes), || None);
    }
}

impl RouteLatencies {
    fn record(&mut self, counted: Counted, exchange: &ExchangeSummary<'_>) {
        let HttpLatencies { kong_ms, proxy_ms, request_ms, .. } = exchange.latencies;
        self.kong.record(&KONG_BUCKETS, kong_ms);
        if counted == Counted::Session {
            self.session.get_or_insert_default().record(&TOTAL_BUCKETS, request_ms);
            return;
        }
        let bucket = self.request.record(&TOTAL_BUCKETS, request_ms);
        if let Some(trace_id) = exchange.trace_id {
            let ended_at_ms = exchange.started_at_ms + request_ms;
            self.request.set_exemplar(bucket, Exemplar { trace_id, value: request_ms, time_ms: ended_at_ms });
        }
        if let Some(proxy_ms) = proxy_ms {
            self.upstream.record(&TOTAL_BUCKETS, proxy_ms);
        }
    }

    fn add(&mut self, other: &Self) {
        self.kong.add(&other.kong);
        self.upstream.add(&other.upstream);
        self.request.add(&other.request);
        if let Some(session) = &other.session {
            self.session.get_or_insert_default().add(session);
        }
    }
}
