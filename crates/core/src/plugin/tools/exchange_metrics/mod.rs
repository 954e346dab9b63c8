//! The Prometheus metrics of exchanges that Kong has. The plugin `prometheus` counts them, and `GET /metrics` shows
//! them.
//!
//! Each worker thread counts in a shard of its own, and `GET /metrics` adds the shards up. So the lock of a shard is
//! normally contended only while the metrics are read. One registry decides for all shards which series exist, and
//! bounds their text; further routes and consumers share the label `other`. Kong keeps the series of all deleted routes
//! and consumers. Here only those of the latest remain, so that deleted ones fill neither the memory nor the bounds.

mod budget;
mod counts;
pub mod families;
mod histogram;
mod labels;
mod models;
mod registry;
pub mod selection;
mod series;
mod shard;

use std::cell::Cell;
use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::tools::exchange_metrics::budget::Account;
use crate::plugin::tools::exchange_metrics::counts::Counts;
use crate::plugin::tools::exchange_metrics::families::{MetricFamily, Totals, families};
use crate::plugin::tools::exchange_metrics::labels::{LabelId, LabelSets, unescaped};
use crate::plugin::tools::exchange_metrics::models::ModelCounts;
use crate::plugin::tools::exchange_metrics::registry::Registry;
use crate::plugin::tools::exchange_metrics::selection::MetricSelection;
use crate::plugin::tools::exchange_metrics::series::Counted;
use crate::plugin::tools::exchange_metrics::shard::Shard;
use crate::traffic::models::ModelCall;

/// Number of shards. If there are more threads, some share a shard.
const SHARDS: usize = 64;
/// Number of the last deleted routes and consumers whose series are kept, so that a scrape gets their final counts.
/// Series are removed when there are twice as many, because a removal visits all series.
const DELETED_KEPT: usize = 1_000;

/// The metrics of all exchanges of this node.
pub struct ExchangeMetrics {
    shards: Box<[Mutex<Shard>]>,
    /// Locked last.
    registry: Mutex<Registry>,
    /// Deleted routes and consumers that may have series, the oldest first. Labels and slots are freed only under this
    /// lock, which is taken before that of any shard.
    deleted: Mutex<Vec<Uuid>>,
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
            registry: Mutex::default(),
            deleted: Mutex::default(),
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
        self.models.locked().count(call, consumer, &self.registry);
    }

    /// Returns the labels and the values of `kong_ai_llm_cost_total`. It is not in `families`, because it has fractions.
    pub fn model_costs(&self) -> Vec<(String, f64)> {
        let models = self.models.locked().clone();
        models.costs()
    }

    fn count_as(&self, counted: Counted, exchange: &ExchangeSummary<'_>, selection: MetricSelection) {
        if let Some(route) = exchange.route {
            self.shards[shard_of_thread()].locked().count(counted, route, exchange, selection, &self.registry);
        }
    }

    /// Records that routes or consumers were deleted, and removes the series of those that were deleted long before,
    /// unless `exists` shows that their id is in use again.
    pub fn record_deletions(&self, ids: &[Uuid], exists: impl Fn(Uuid) -> bool) {
        if ids.is_empty() {
            return;
        }
        let mut deleted = self.deleted.locked();
        deleted.extend(ids);
        if deleted.len() >= 2 * DELETED_KEPT {
            let first_kept = deleted.len() - DELETED_KEPT;
            let kept = deleted.split_off(first_kept);
            let mut old: HashSet<Uuid> = deleted.iter().copied().filter(|id| !exists(*id)).collect();
            kept.iter().for_each(|id| _ = old.remove(id));
            self.remove_deleted(&old);
            *deleted = kept;
        }
    }

    /// Removes the series of all other usernames.
    pub fn retain_consumers(&self, is_kept: &dyn Fn(&str) -> bool) {
        self.models.locked().retain_consumers(is_kept, &self.registry);

        let _stable_labels = self.deleted.locked();
        let all = self.registry.locked().labels.consumers.all();
        let others = all.into_iter().filter(|(text, id)| *id != LabelId::OVERFLOW && !is_kept(&unescaped(text)));
        let unused = LabelSets { consumers: others.map(|(_, id)| id).collect(), ..LabelSets::default() };
        self.remove_series(self.lock_shards(), &unused);
    }

    /// Returns the counters and histograms of all threads, without metrics that have no series.
    pub fn families(&self) -> Vec<MetricFamily> {
        let mut all = families(self.totals());
        let models = self.models.locked().clone();
        all.extend(models.families());
        all
    }

    /// Returns for `route` and `consumer` whether there are too many, so that further ones are counted as `other`.
    pub fn full_labels(&self) -> [(&'static str, bool); 2] {
        let Registry { labels, budget, .. } = &*self.registry.locked();
        [(Account::Route, &labels.routes), (Account::Consumer, &labels.consumers)]
            .map(|(account, table)| (account.label(), table.is_full() || budget.has_refused(account)))
    }

    /// As `full_labels`, for `model`.
    pub fn full_model_label(&self) -> (&'static str, bool) {
        (Account::Model.label(), self.registry.locked().budget.has_refused(Account::Model))
    }

    /// Copies the series and adds up the shards. Requests wait for these locks, so each is held only for a copy.
    fn totals(&self) -> Totals {
        let _stable_labels = self.deleted.locked();
        // In this order, each series has its first count, and each count has the texts of its labels.
        let mut series = self.registry.locked().series();
        let mut counts = Counts::default();
        for shard in &self.shards {
            counts.add(&shard.locked().counts);
        }
        let routes = self.registry.locked().labels.routes.texts();
        let consumers = self.registry.locked().labels.consumers.texts();

        series.sort_unstable_by_key(|(series, _)| *series);
        Totals { series, counts, routes, consumers }
    }

    fn remove_deleted(&self, deleted: &HashSet<Uuid>) {
        let mut shards = self.lock_shards();
        let mut unused = LabelSets::default();
        shards.iter_mut().for_each(|shard| shard.forget(deleted, &mut unused));
        shards.iter().for_each(|shard| shard.keep_used(&mut unused));
        unused.routes.remove(&LabelId::OVERFLOW);
        unused.consumers.remove(&LabelId::OVERFLOW);
        self.remove_series(shards, &unused);
    }

    /// Removes series from all shards at once, because a sum over only some of them would look like a reset.
    fn remove_series(&self, shards: Vec<MutexGuard<'_, Shard>>, unused: &LabelSets) {
        let slots = self.registry.locked().remove(unused);
        for mut shard in shards {
            shard.remove(unused, &slots);
        }
    }

    fn lock_shards(&self) -> Vec<MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.locked()).collect()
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
