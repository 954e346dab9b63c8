//! Ranks this node's rate-limit counters by how close each is to its limit.
//!
//! Counters have no index, so a ranking reads all of them. It looks up stored counts and names only for the fullest ones.

use std::collections::HashSet;

use tidegate_base::clock::unix_ms;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::counter::{AnyPeriod, Consistency, Counters, ScanCursor, Window};
use tidegate_limits::report::{CounterSummary, MostUsed, keep_most_used};

/// Number of its own counters among which a node looks for the fullest, if limits of the first ones have changed.
pub(crate) const RANKED_MAX: usize = 10_000;

/// Returns the fullest counters of this node. Each is measured against the limit that applied at its last request. Blocks.
pub(crate) fn most_used(cluster: &dyn Cluster, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
    let mut usages = cluster.top_counters_any(max);
    let Some(counters) = cluster.counters() else { return usages };
    let now_ms = counters.cluster_ms(unix_ms());
    // With a mesh, `usages` has only the shared counters.
    let mut local = if cluster.view().has_mesh() { most_used_local(counters, max, now_ms) } else { Vec::new() };
    for (reading, remote) in counters.fullest_stored(max, now_ms) {
        let usage = CounterSummary::from_reading(&reading, None);
        if usage.own + remote > 0 && counters.strict().counted_by(usage.key, usage.period).is_none() {
            local.push(CounterSummary { remote, remaining: usage.remaining.saturating_sub(remote), ..usage });
        }
    }
    let mut listed: HashSet<u64> = usages.iter().map(|usage| usage.key).collect();
    local.retain(|usage| listed.insert(usage.key));
    usages.extend(local.into_iter().map(|usage| CounterSummary { name: counters.name_of(usage.key), ..usage }));
    keep_most_used(&mut usages, max);
    usages
}

fn most_used_local(counters: &Counters, max: usize, now_ms: u64) -> Vec<CounterSummary<AnyPeriod>> {
    let mut fullest = MostUsed::new(max);
    let mut cursor = ScanCursor::default();
    while let Some(readings) = counters.read_chunk(&mut cursor, now_ms) {
        let local =
            readings.iter().map(|it| &it.counts).filter(|it| it.consistency == Consistency::Local && it.own > 0);
        for reading in local.filter(|it| it.window == Window::at(it.window.period, now_ms / 1000)) {
            fullest.add(CounterSummary::from_reading(reading, None));
        }
    }
    fullest.into_rows()
}
