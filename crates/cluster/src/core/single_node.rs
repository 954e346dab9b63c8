//! The `Cluster` of a node that runs without peers, so that the Admin API needs no special case for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_limits::counter::{AnyPeriod, AnyWindow, Consistency, Counters, ScanCursor};
use tidegate_limits::escrow::StrictStatus;
use tidegate_limits::report::{CounterSummary, MostUsed, of_calendar};
use tidegate_proto::VersionVector;
use uuid::Uuid;

use crate::core::view::{Cluster, ClusterStats, ClusterView, LimitStats, Member};

/// A cluster whose only member is this node.
pub struct SingleNodeCluster {
    me: Member,
    is_drain_requested: AtomicBool,
    counters: Arc<Counters>,
    vector: Box<dyn Fn() -> VersionVector + Send + Sync>,
    unix_ms: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl SingleNodeCluster {
    /// `me` has no address, because peers cannot connect. `vector` returns the current version vector, `unix_ms` the
    /// current time.
    pub fn new(
        me: Member,
        counters: Arc<Counters>,
        vector: impl Fn() -> VersionVector + Send + Sync + 'static,
        unix_ms: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self {
            me,
            is_drain_requested: AtomicBool::new(false),
            counters,
            vector: Box::new(vector),
            unix_ms: Box::new(unix_ms),
        }
    }
}

impl Cluster for SingleNodeCluster {
    fn view(&self) -> ClusterView {
        let vector = (self.vector)();
        let draining = self.me.draining || self.is_drain_requested.load(Ordering::Relaxed);
        let me = Member { revision: vector.revision(), draining, ..self.me.clone() };
        ClusterView { cluster_id: me.node_id.clone(), me: me.node_id.clone(), vector, converged: true, nodes: vec![me] }
    }

    fn stats(&self) -> ClusterStats {
        let limits = LimitStats {
            strict_status: StrictStatus::Standalone.name(),
            strict_share: self.counters.strict().share((self.unix_ms)() / 1000).fraction(),
            ..LimitStats::from_counters(&self.counters.stats())
        };
        ClusterStats { limits, ..ClusterStats::default() }
    }

    fn top_counters(&self, max: usize) -> Vec<CounterSummary> {
        of_calendar(self.top_counters_any(max))
    }

    fn top_counters_any(&self, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
        let now_ms = (self.unix_ms)();
        let mut cursor = ScanCursor::default();
        let mut fullest = MostUsed::new(max);
        while let Some(readings) = self.counters.read_chunk(&mut cursor, now_ms) {
            for cold in &readings {
                let reading = &cold.counts;
                let period = reading.window.period;
                if !fullest.is_candidate(cold, now_ms) || reading.window != AnyWindow::at(period, now_ms / 1000) {
                    continue;
                }
                let mut usage = CounterSummary::from_reading(reading, None);
                if period.is_lasting() {
                    // What earlier processes admitted.
                    let subject = Counters::subject_of(reading.key, period);
                    let all = self.counters.window_counts(subject, reading.consistency, period, now_ms).current;
                    usage.remote = all.saturating_sub(reading.own);
                    usage.remaining = usage.remaining.saturating_sub(usage.remote);
                }
                if usage.own + usage.remote > 0 {
                    fullest.add(usage);
                }
            }
        }

        let mut rows = fullest.into_rows();
        for row in &mut rows {
            row.name = self.counters.name_of(row.key);
            if let Some(strict) = self.counters.strict().counted_by(row.key, row.period) {
                row.remaining = strict.windows.first().map_or(0, |rights| rights.spare());
                row.key = strict.key;
                row.name = strict.name;
                row.strict = true;
            }
            if row.period.is_sliding() {
                let subject = Counters::subject_of(row.key, row.period);
                let counts = self.counters.window_counts(subject, Consistency::Cluster, row.period, now_ms);
                row.remaining = row.limit.saturating_sub(counts.usage());
            }
        }
        rows
    }

    fn counters(&self) -> Option<&Arc<Counters>> {
        Some(&self.counters)
    }

    fn wait_until_applied(&self, _: VersionVector, _: Duration) -> BoxFuture<'_, Result<(), Vec<String>>> {
        Box::pin(async { Ok(()) })
    }

    fn send_health_change(&self, _: Uuid, _: ManualHealth) {}

    fn set_drain_requested(&self, is_requested: bool) {
        self.is_drain_requested.store(is_requested, Ordering::Relaxed);
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tidegate_limits::counter::{Limit, Period};

    use super::*;
    use crate::core::view::{MemberState, Reachability};

    const NOW_MS: u64 = 1_795_519_399_500;

    #[test]
    fn top_counters_are_those_of_current_windows_that_used_most_of_their_limit() {
        let counters = Arc::new(Counters::default());
        let minute = |limit: f64| [Limit { period: Period::Minute, limit }];
        let hit = |identifier: &str, limit: f64, hits: u64, at_ms: u64| {
            let subject = counters.subject(Uuid::nil(), Uuid::nil(), identifier.as_bytes());
            for _ in 0..hits {
                counters.hit(subject, Consistency::Cluster, &minute(limit), at_ms);
            }
            Counters::key(subject, Period::Minute)
        };
        hit("an hour ago", 10.0, 10, NOW_MS - 3_600_000);
        let half = hit("half", 10.0, 5, NOW_MS);
        let full = hit("full", 10.0, 12, NOW_MS);
        let little = hit("little", 1_000.0, 50, NOW_MS);

        let cluster = SingleNodeCluster::new(member(), counters.clone(), VersionVector::default, || NOW_MS);
        let top = |max| {
            let rows = cluster.top_counters(max).into_iter();
            rows.map(|row| (row.key, row.own, row.remaining)).collect::<Vec<_>>()
        };
        assert_eq!(top(9), [(full, 10, 0), (half, 5, 5), (little, 50, 950)]);
        assert_eq!(top(1), [(full, 10, 0)]);
        let stats = cluster.stats().limits;
        assert_eq!((stats.admitted, stats.refused), (75, 2));
    }

    fn member() -> Member {
        Member {
            node_id: "me".into(),
            region: "fra".into(),
            address: String::new(),
            state: MemberState::Alive,
            incarnation: 1,
            version: "0".into(),
            revision: tidegate_proto::Revision::default(),
            digest: 0,
            rtt_ms: None,
            since_last_heard_ms: 0,
            reachable: Reachability::Direct,
            hostname: "h".into(),
            draining: false,
        }
    }
}
