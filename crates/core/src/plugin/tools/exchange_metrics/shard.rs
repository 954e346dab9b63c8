//! The counts of one thread, and their sum over all threads.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tidegate_entity::Entity;
use uuid::Uuid;

use crate::plugin::entry::{HttpLatencies, LogSource};
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::tools::exchange_metrics::histogram::{Exemplar, Histogram};
use crate::plugin::tools::exchange_metrics::labels::{
    CONSUMERS_MAX, LabelId, LabelSets, Labels, ROUTES_MAX, consumer_label, route_labels,
};
use crate::plugin::tools::exchange_metrics::selection::MetricSelection;

/// Upper bounds in milliseconds of the histogram buckets of the gateway's own latency.
pub(super) const KONG_BUCKETS: [u64; 17] =
    [1, 2, 5, 7, 10, 15, 20, 30, 50, 75, 100, 200, 500, 750, 1_000, 3_000, 6_000];
/// Upper bounds in milliseconds of the histogram buckets of the upstream's latency and of the total latency.
pub(super) const TOTAL_BUCKETS: [u64; 13] =
    [25, 50, 80, 100, 250, 400, 700, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000];

/// Maximum number of series by consumer or status in a shard. Further ones are counted for the route and the consumer
/// `other`.
const SERIES_MAX: usize = 500_000;
/// Approximate memory of a series in bytes. A small machine has room for fewer than `SERIES_MAX`.
const SERIES_BYTES: usize = 128;

/// The counts of one thread, and a cache of labels. Aligned, so that two threads share no cache line.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Shard {
    /// Cached labels by route id.
    known_routes: HashMap<Uuid, KnownRoute, RandomState>,
    /// Cached labels by consumer id.
    known_consumers: HashMap<Uuid, KnownConsumer, RandomState>,
    routes: Vec<RouteCounts>,
    /// Positions in `routes` by label.
    positions: HashMap<LabelId, usize, RandomState>,
    /// Traffic of requests with a consumer, by the labels of route and consumer.
    consumers: HashMap<(LabelId, LabelId), TrafficCounts, RandomState>,
    /// Number of statuses in `routes` and `consumers`.
    statuses: usize,
}

/// The position of a route in `Shard::routes`, and the entities that its labels were made from. Other entities with the
/// same id make the labels outdated.
struct KnownRoute {
    route: Arc<Entity>,
    service: Option<Arc<Entity>>,
    position: usize,
}

/// The cached label of a consumer.
struct KnownConsumer {
    consumer: Arc<Entity>,
    /// `None`: the consumer has no username.
    label: Option<LabelId>,
}

/// The counts of one route.
struct RouteCounts {
    label: LabelId,
    latencies: RouteLatencies,
    /// Requests without a consumer, or that are not counted by consumer.
    traffic: TrafficCounts,
}

/// Requests and bytes of a route, or of a consumer on a route.
#[derive(Clone, Debug, Default)]
pub(super) struct TrafficCounts {
    /// Bytes from clients to the gateway.
    pub ingress: u64,
    /// Bytes from the gateway to clients.
    pub egress: u64,
    pub statuses: Vec<StatusCount>,
}

/// What an `ExchangeSummary` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counted {
    Request,
    /// A stream.
    Session,
}

/// Number of requests or streams with the same status and origin.
#[derive(Clone, Copy, Debug)]
pub(super) struct StatusCount {
    pub counted: Counted,
    pub status: u16,
    /// Whether the response came from an upstream.
    pub is_proxied: bool,
    pub count: u64,
}

/// The latencies of one route.
#[derive(Clone, Debug, Default)]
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

/// The sums of all shards.
#[derive(Default)]
pub(super) struct Totals {
    /// By the label of the route.
    pub latencies: HashMap<LabelId, RouteLatencies, RandomState>,
    /// By the labels of route and consumer.
    pub traffic: HashMap<(LabelId, Option<LabelId>), TrafficCounts, RandomState>,
}

impl Shard {
    pub(super) fn count(
        &mut self,
        counted: Counted,
        route: &Arc<Entity>,
        exchange: &ExchangeSummary<'_>,
        selection: MetricSelection,
        labels: &Mutex<Labels>,
    ) {
        let position = self.position(route, exchange.service, labels);
        let consumer = exchange.consumer.filter(|_| selection.per_consumer);
        let consumer = consumer.and_then(|consumer| self.consumer_label(consumer, labels));
        if selection.latencies {
            self.routes[position].latencies.record(counted, exchange);
        }
        let has_room =
            self.statuses + self.consumers.len() < SERIES_MAX.min(MemoryShare::Metrics.bytes() / SERIES_BYTES);
        let traffic = match consumer {
            None => &mut self.routes[position].traffic,
            Some(consumer) => {
                let labels = (self.routes[position].label, consumer);
                let is_counted = has_room || self.consumers.contains_key(&labels);
                self.consumers.entry(if is_counted { labels } else { OVERFLOW }).or_default()
            }
        };
        if selection.bandwidth {
            traffic.ingress += exchange.request_bytes;
            traffic.egress += exchange.response_bytes;
        }
        if selection.status_codes {
            let status = exchange.status;
            let is_proxied = exchange.source == LogSource::Upstream;
            let one = StatusCount { counted, status, is_proxied, count: 1 };
            match traffic.status(one) {
                Some(known) => known.count += 1,
                None if has_room => {
                    traffic.statuses.push(one);
                    self.statuses += 1;
                }
                None => self.consumers.entry(OVERFLOW).or_default().add_status(one),
            }
        }
    }

    /// Removes deleted entities from the cache, and adds their labels to `unused`.
    pub(super) fn forget(&mut self, deleted: &HashSet<Uuid>, unused: &mut LabelSets) {
        let routes = self.known_routes.extract_if(|id, _| deleted.contains(id));
        unused.routes.extend(routes.map(|(_, known)| self.routes[known.position].label));
        let consumers = self.known_consumers.extract_if(|id, _| deleted.contains(id));
        unused.consumers.extend(consumers.filter_map(|(_, known)| known.label));
    }

    /// Removes the labels of cached entities from `unused`: a new entity may have the name of a deleted one.
    pub(super) fn keep_used(&self, unused: &mut LabelSets) {
        for known in self.known_routes.values() {
            unused.routes.remove(&self.routes[known.position].label);
        }
        for label in self.known_consumers.values().filter_map(|known| known.label) {
            unused.consumers.remove(&label);
        }
    }

    /// Removes the series with these labels of consumers, and the cached consumers that have one.
    pub(super) fn remove_consumers(&mut self, unused: &LabelSets) {
        self.known_consumers.retain(|_, known| known.label.is_none_or(|label| !unused.consumers.contains(&label)));
        self.remove_series(unused);
    }

    /// Removes the series with one of these labels, which no cached entity has.
    pub(super) fn remove_series(&mut self, unused: &LabelSets) {
        let labels: Vec<LabelId> = self.routes.iter().map(|route| route.label).collect();
        self.routes.retain(|route| !unused.routes.contains(&route.label));
        self.positions = self.routes.iter().zip(0..).map(|(route, position)| (route.label, position)).collect();
        for known in self.known_routes.values_mut() {
            known.position = self.positions[&labels[known.position]];
        }
        self.consumers
            .retain(|(route, consumer), _| !unused.routes.contains(route) && !unused.consumers.contains(consumer));
        let traffic = self.routes.iter().map(|route| &route.traffic).chain(self.consumers.values());
        self.statuses = traffic.map(|traffic| traffic.statuses.len()).sum();
    }

    /// Returns the position of a route in `routes`.
    fn position(&mut self, route: &Arc<Entity>, service: Option<&Arc<Entity>>, labels: &Mutex<Labels>) -> usize {
        let is_current = |known: &&KnownRoute| {
            let same_service = match (&known.service, service) {
                (Some(known), Some(service)) => Arc::ptr_eq(known, service),
                (known, service) => known.is_none() && service.is_none(),
            };
            same_service && Arc::ptr_eq(&known.route, route)
        };
        if let Some(known) = self.known_routes.get(&route.id()).filter(is_current) {
            return known.position;
        }
        let text = route_labels(route, service.map(|service| &**service));
        let label = labels.locked().routes.id(&text);
        let position = *self.positions.entry(label).or_insert_with(|| {
            self.routes.push(RouteCounts { label, latencies: RouteLatencies::default(), traffic: Default::default() });
            self.routes.len() - 1
        });
        // Clearing the cache bounds its size. Labels are looked up again when they are needed.
        if self.known_routes.len() >= ROUTES_MAX {
            self.known_routes.clear();
        }
        let known = KnownRoute { route: route.clone(), service: service.cloned(), position };
        self.known_routes.insert(route.id(), known);
        position
    }

    fn consumer_label(&mut self, consumer: &Arc<Entity>, labels: &Mutex<Labels>) -> Option<LabelId> {
        let known = self.known_consumers.get(&consumer.id()).filter(|known| Arc::ptr_eq(&known.consumer, consumer));
        if let Some(known) = known {
            return known.label;
        }
        let text = consumer_label(consumer);
        let label = text.map(|text| labels.locked().consumers.id(&text));
        if self.known_consumers.len() >= CONSUMERS_MAX {
            self.known_consumers.clear();
        }
        self.known_consumers.insert(consumer.id(), KnownConsumer { consumer: consumer.clone(), label });
        label
    }
}

/// The labels of all series for which a shard has no room.
const OVERFLOW: (LabelId, LabelId) = (LabelId::OVERFLOW, LabelId::OVERFLOW);

impl TrafficCounts {
    /// Returns the count of the same series as `like`.
    fn status(&mut self, like: StatusCount) -> Option<&mut StatusCount> {
        let series = |count: &StatusCount| (count.status, count.is_proxied, count.counted);
        self.statuses.iter_mut().find(|known| series(known) == series(&like))
    }

    fn add_status(&mut self, more: StatusCount) {
        match self.status(more) {
            Some(known) => known.count += more.count,
            None => self.statuses.push(more),
        }
    }

    fn add(&mut self, other: &Self) {
        self.ingress += other.ingress;
        self.egress += other.egress;
        other.statuses.iter().for_each(|other| self.add_status(*other));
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

impl Totals {
    pub(super) fn add(&mut self, shard: &Shard) {
        for route in &shard.routes {
            if route.latencies.kong.count() > 0 {
                self.latencies.entry(route.label).or_default().add(&route.latencies);
            }
            self.traffic.entry((route.label, None)).or_default().add(&route.traffic);
        }
        for ((route, consumer), traffic) in &shard.consumers {
            self.traffic.entry((*route, Some(*consumer))).or_default().add(traffic);
        }
    }
}
