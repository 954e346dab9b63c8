//! Reports deleted routes and consumers to the metrics, which keep series for them.

use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;

use crate::compiled_kind::CompiledKind;
use crate::row_kind::RowKind;

/// Reports the routes and consumers that the last refresh has removed.
pub(super) fn report<R>(routes: &CompiledKind<R>, consumers: &RowKind, metrics: &ExchangeMetrics) {
    let deleted: Vec<_> = routes.removed().chain(consumers.deleted()).collect();
    metrics.record_deletions(&deleted, |id| routes.get(id).is_some() || consumers.contains(id));
}
