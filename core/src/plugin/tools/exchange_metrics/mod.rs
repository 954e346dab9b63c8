//! The Prometheus metrics of exchanges that Kong has. The plugin `prometheus` counts them, and `GET /metrics` shows
//! them.
//!
//! Each worker thread counts in a shard of its own, and `GET /metrics` adds the shards up. So the lock of a shard is
//! normally contended only while the metrics are read. As in Kong, the counts of deleted routes and consumers are kept.
//! Upper bounds limit the number of series; further routes and consumers share one series.

pub mod families;
mod histogram;
mod labels;
mod models;
pub mod selection;
mod shard;

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use crate::lock::Lock;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::tools::exchange_metrics::families::{MetricFamily, families};
use crate::plugin::tools::exchange_metrics::labels::Labels;
use crate::plugin::tools::exchange_metrics::models::ModelCounts;
use crate::plugin::tools::exchange_metrics::selection::MetricSelection;
use crate::plugin::tools::exchange_metrics::shard::{Counted, Shard, Totals};
use crate::traffic::models::ModelCall;

/// Number of shards. If there are more threads, some share a shard.
const SHARDS: usize = 64;

/// The metrics of all exchanges of this node.
pub struct ExchangeMetrics {
    shards: Box<[Mutex<Shard>]>,
    labels: Mutex<Labels>,
    /// Not by thread, because calls to language models are rare compared with other exchanges.
    models: Mutex<ModelCounts>,
    /// Cloned by each instance of the plugin, so that its reference count shows whether instances exist.
    instance: Arc<()>,
    /// Cloned by each instance whose config has `upstream_health`.
    health_instance: Arc<()>,
}

/// Proof that an instance of the plugin exists; `GET /metrics` shows the counters only while there is one.
#[derive(Debug)]
pub struct ActiveInstance {
    _instance: Arc<()>,
    _health_instance: Option<Arc<()>>,
}

impl Default for ExchangeMetrics {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            labels: Mutex::default(),
            models: Mutex::default(),
            instance: Arc::default(),
            health_instance: Arc::default(),
        }
    }
}

impl ExchangeMetrics {
    /// Registers an instance of the plugin until the returned value is dropped.
    pub fn activate(&self, selection: MetricSelection) -> ActiveInstance {
        ActiveInstance {
            _instance: self.instance.clone(),
            _health_instance: selection.upstream_health.then(|| self.health_instance.clone()),
        }
    }

    /// Whether an instance of the plugin exists.
    pub fn is_active(&self) -> bool {
        Arc::strong_count(&self.instance) > 1
    }

    /// Whether an instance of the plugin exists whose config has `upstream_health`.
    pub fn shows_upstream_health(&self) -> bool {
        Arc::strong_count(&self.health_instance) > 1
    }

    /// Counts an exchange in the metrics that `selection` enables. As in Kong, exchanges without a route are not
    /// counted.
    pub fn count(&self, exchange: &ExchangeSummary<'_>, selection: MetricSelection) {
        self.count_as(Counted::Request, exchange, selection);
    }

    /// As `count`, for a stream.
    pub fn count_session(&self, session: &ExchangeSummary<'_>, selection: MetricSelection) {
        self.count_as(Counted::Session, session, MetricSelection { per_consumer: false, ..selection });
    }

    /// Counts a call to a language model, by the name of a consumer if one is given.
    pub fn count_model_call(&self, call: &ModelCall, consumer: Option<Arc<str>>) {
        self.models.locked().count(call, consumer);
    }

    /// Returns the labels and the values of `kong_ai_llm_cost_total`. It is not in `families`, because it has fractions.
    pub fn model_costs(&self) -> Vec<(String, f64)> {
        let models = self.models.locked().clone();
        models.costs()
    }

    fn count_as(&self, counted: Counted, exchange: &ExchangeSummary<'_>, selection: MetricSelection) {
        if let Some(route) = exchange.route {
            self.shards[shard_of_thread()].locked().count(counted, route, exchange, selection, &self.labels);
        }
    }

    /// Returns the counters and histograms of all threads, without metrics that have no series.
    pub fn families(&self) -> Vec<MetricFamily> {
        let mut totals = Totals::default();
        self.shards.iter().for_each(|shard| totals.add(&shard.locked()));
        let (mut all, models) = (families(totals, &self.labels.locked()), self.models.locked().clone());
        all.extend(models.families());
        all
    }

    /// Returns for `route` and `consumer` whether there are too many, so that further ones are counted as `other`.
    pub fn full_labels(&self) -> [(&'static str, bool); 2] {
        let labels = self.labels.locked();
        [("route", labels.routes.is_full()), ("consumer", labels.consumers.is_full())]
    }
}

/// Returns the index of this thread's shard. Threads are assigned to shards in turn.
fn shard_of_thread() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static SHARD: Cell<Option<usize>> = const { Cell::new(None) };
    }
    SHARD.get().unwrap_or_else(|| {
        let shard = NEXT.fetch_add(1, Ordering::Relaxed) % SHARDS;
        SHARD.set(Some(shard));
        shard
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
