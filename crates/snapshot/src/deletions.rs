//! Reports deleted routes and consumers to the metrics, which keep series for them.

use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;

use crate::compiled_kind::CompiledKind;

/// Reports the routes and consumers that the last refresh has removed.
pub(super) fn report<R, C>(routes: &CompiledKind<R>, consumers: &CompiledKind<C>, metrics: &ExchangeMetrics) {
    let deleted: Vec<_> = routes.removed().chain(consumers.removed()).collect();
    metrics.record_deletions(&deleted, |id| routes.get(id).is_some() || consumers.get(id).is_some());
}
