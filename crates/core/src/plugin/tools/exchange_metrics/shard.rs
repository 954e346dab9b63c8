//! The counts of one thread, and the caches with which it finds them without the lock of the registry.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tidegate_entity::Entity;
use uuid::Uuid;

use crate::plugin::entry::LogSource;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::tools::exchange_metrics::counts::{Counts, Slot, Slots};
use crate::plugin::tools::exchange_metrics::labels::{
    CONSUMERS_MAX, LabelId, LabelSets, ROUTES_MAX, consumer_label, route_labels,
};
use crate::plugin::tools::exchange_metrics::registry::{ExchangeClass, Registry};
use crate::plugin::tools::exchange_metrics::selection::MetricSelection;
use crate::plugin::tools::exchange_metrics::series::{Counted, Outcome};

/// Maximum number of classes whose slots a shard caches; fits a hash table of 32,768 entries.
const CLASSES_MAX: usize = 28_000;
/// Approximate memory of a cached class in bytes. A very small machine has room for fewer than `CLASSES_MAX`.
const CLASS_BYTES: usize = 64;

/// The counts of one thread. Aligned, so that two threads share no cache line. A cache is cleared when it is full.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Shard {
    /// Cached labels by route id.
    known_routes: HashMap<Uuid, KnownRoute, RandomState>,
    /// Cached labels by consumer id.
    known_consumers: HashMap<Uuid, KnownConsumer, RandomState>,
    /// Cached slots, also those of series that were folded.
    known_classes: HashMap<ExchangeClass, Slots, RandomState>,
    pub counts: Counts,
}

/// The cached label of a route, and the entities that it was made from. Other entities with the same id make the label
/// outdated.
struct KnownRoute {
    route: Arc<Entity>,
    service: Option<Arc<Entity>>,
    label: LabelId,
}

/// The cached label of a consumer.
struct KnownConsumer {
    consumer: Arc<Entity>,
    /// `None`: the consumer has no username.
    label: Option<LabelId>,
}

impl Shard {
    pub(super) fn count(
        &mut self,
        counted: Counted,
        route: &Arc<Entity>,
        exchange: &ExchangeSummary<'_>,
        selection: MetricSelection,
        registry: &Mutex<Registry>,
    ) {
        let consumer = exchange.consumer.filter(|_| selection.per_consumer);
        let class = ExchangeClass {
            route: self.route_label(route, exchange.service, registry),
            consumer: consumer.and_then(|consumer| self.consumer_label(consumer, registry)),
            outcome: Outcome { counted, status: exchange.status, is_proxied: exchange.source == LogSource::Upstream },
            has_status: selection.status_codes,
            has_bandwidth: selection.bandwidth,
            has_latencies: selection.latencies,
        };
        let slots = match self.known_classes.get(&class) {
            Some(slots) => *slots,
            None => self.look_up(class, registry),
        };
        self.counts.record(slots, counted, exchange);
    }

    /// Removes deleted entities from the cache, and adds their labels to `unused`.
    pub(super) fn forget(&mut self, deleted: &HashSet<Uuid>, unused: &mut LabelSets) {
        let routes = self.known_routes.extract_if(|id, _| deleted.contains(id));
        unused.routes.extend(routes.map(|(_, known)| known.label));
        let consumers = self.known_consumers.extract_if(|id, _| deleted.contains(id));
        unused.consumers.extend(consumers.filter_map(|(_, known)| known.label));
    }

    /// Removes the labels of cached entities from `unused`: a new entity may have the name of a deleted one.
    pub(super) fn keep_used(&self, unused: &mut LabelSets) {
        for known in self.known_routes.values() {
            unused.routes.remove(&known.label);
        }
        for label in self.known_consumers.values().filter_map(|known| known.label) {
            unused.consumers.remove(&label);
        }
    }

    /// Removes all that refers to labels and slots that the registry has freed. No cached route has such a label.
    pub(super) fn remove(&mut self, labels: &LabelSets, slots: &[Slot]) {
        self.known_consumers.retain(|_, known| known.label.is_none_or(|label| !labels.consumers.contains(&label)));
        self.known_classes.clear();
        self.counts.reset(labels, slots);
    }

    #[cold]
    fn look_up(&mut self, class: ExchangeClass, registry: &Mutex<Registry>) -> Slots {
        let slots = registry.locked().slots(class);
        self.counts.make_room(slots);
        if self.known_classes.len() >= CLASSES_MAX.min(MemoryShare::Metrics.current_bytes() / CLASS_BYTES) {
            self.known_classes.clear();
        }
        self.known_classes.insert(class, slots);
        slots
    }

    fn route_label(
        &mut self,
        route: &Arc<Entity>,
        service: Option<&Arc<Entity>>,
        registry: &Mutex<Registry>,
    ) -> LabelId {
        let is_current = |known: &&KnownRoute| {
            let same_service = match (&known.service, service) {
                (Some(known), Some(service)) => Arc::ptr_eq(known, service),
                (known, service) => known.is_none() && service.is_none(),
            };
            same_service && Arc::ptr_eq(&known.route, route)
        };
        if let Some(known) = self.known_routes.get(&route.id()).filter(is_current) {
            return known.label;
        }
        let text = route_labels(route, service.map(|service| &**service));
        let label = registry.locked().labels.routes.id(&text);
        if self.known_routes.len() >= ROUTES_MAX {
            self.known_routes.clear();
        }
        self.known_routes.insert(route.id(), KnownRoute { route: route.clone(), service: service.cloned(), label });
        label
    }

    fn consumer_label(&mut self, consumer: &Arc<Entity>, registry: &Mutex<Registry>) -> Option<LabelId> {
        let known = self.known_consumers.get(&consumer.id()).filter(|known| Arc::ptr_eq(&known.consumer, consumer));
        if let Some(known) = known {
            return known.label;
        }
        let text = consumer_label(consumer);
        let label = text.map(|text| registry.locked().labels.consumers.id(&text));
        if self.known_consumers.len() >= CONSUMERS_MAX {
            self.known_consumers.clear();
        }
        self.known_consumers.insert(consumer.id(), KnownConsumer { consumer: consumer.clone(), label });
        label
    }
}
