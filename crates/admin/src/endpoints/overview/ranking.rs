//! Ranks the rate-limit counters of this node by the used part of their limit.
//!
//! Counters have no index, so a ranking reads all of them. That runs in the background, once for all requests of some
//! seconds. If a large table takes long, requests get the previous ranking meanwhile.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::counter::{AnyPeriod, Consistency, ScanCursor, Window};
use tidegate_limits::report::{CounterSummary, keep_most_used};
use tokio::task::JoinError;

use crate::background::BackgroundLane;

/// Number of counters in a ranking. It is longer than any answer, because the limits of the first ones may have changed.
pub(crate) const RANKED_MAX: usize = 10_000;
/// Number of counters that are read at a time.
const PART_LEN: usize = 4_096;
/// Time for which a ranking of a large table is reused.
const REUSE: Duration = Duration::from_secs(5);
/// Time for which a request waits for a new ranking if there is a previous one.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum age of a previous ranking. An open console asks once a minute at least.
const AGE_MAX: Duration = Duration::from_secs(90);

static RANKING: BackgroundLane = BackgroundLane::new(1);
/// The last ranking, if it has `RANKED_MAX` counters. Smaller tables are read for each request.
static LAST: Mutex<Option<KeptRanking>> = Mutex::new(None);

/// The fullest counter is first. Each is measured against the limit that applied at its last request.
pub(crate) type CounterRanking = Arc<[CounterSummary<AnyPeriod>]>;

struct KeptRanking {
    /// The node to which the counters belong.
    cluster: Weak<dyn Cluster>,
    ranking: CounterRanking,
    ended: Instant,
}

/// Returns the fullest counters of this node.
pub(crate) async fn of_node(cluster: &Arc<dyn Cluster>) -> Result<CounterRanking, JoinError> {
    let previous = kept(cluster, AGE_MAX);
    let cluster = Arc::clone(cluster);
    let current = RANKING.run(move || kept(&cluster, REUSE).unwrap_or_else(|| rank_and_keep(&cluster)));
    let Some(previous) = previous else { return current.await };

    tokio::time::timeout(WAIT_MAX, current).await.unwrap_or_else(|_| {
        let now_s = unix_ms() / 1_000;
        let running = previous.iter().filter(|it| Window::at(it.period, it.window_start_s).end_s() > now_s);
        Ok(running.cloned().collect())
    })
}

/// Whether the node has so many counters that a ranking may take seconds.
pub(crate) fn is_slow(cluster: &dyn Cluster) -> bool {
    cluster.stats().limits.counters >= RANKED_MAX as u64
}

fn kept(cluster: &Arc<dyn Cluster>, age_max: Duration) -> Option<CounterRanking> {
    let last = LAST.locked();
    let last = last.as_ref().filter(|last| last.cluster.ptr_eq(&Arc::downgrade(cluster)))?;
    (last.ended.elapsed() < age_max).then(|| Arc::clone(&last.ranking))
}

fn rank_and_keep(cluster: &Arc<dyn Cluster>) -> CounterRanking {
    let ranking = CounterRanking::from(most_used(&**cluster, RANKED_MAX));
    let last = KeptRanking { cluster: Arc::downgrade(cluster), ranking: Arc::clone(&ranking), ended: Instant::now() };
    *LAST.locked() = Some(last).filter(|_| ranking.len() == RANKED_MAX);
    ranking
}

fn most_used(cluster: &dyn Cluster, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
    let mut usages = cluster.top_counters_any(max);
    let Some(counters) = cluster.counters() else { return usages };
    // With a mesh, these are only the shared ones.
    let has_mesh = cluster.view().has_mesh();
    let now_ms = counters.cluster_ms(unix_ms());
    let mut cursor = ScanCursor::default();
    let mut local = Vec::new();
    let parts = std::iter::repeat_with(|| Vec::from_iter(counters.scan(&mut cursor, PART_LEN)));
    for part in parts.take_while(|part| has_mesh && !part.is_empty()) {
        let readings = part.into_iter().filter_map(|handle| counters.read_any(handle, now_ms));
        let readings = readings.filter(|it| it.consistency == Consistency::Local && it.own > 0);
        let current = readings.filter(|it| it.window == Window::at(it.window.period, now_ms / 1000));
        local.extend(current.map(|reading| CounterSummary::from_reading(&reading, None)));
        if local.len() > 2 * max {
            keep_most_used(&mut local, max);
        }
    }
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
