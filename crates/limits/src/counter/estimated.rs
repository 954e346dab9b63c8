//! Decides requests by counts and forecasts: limits with `Consistency::Local` and `Consistency::Cluster`.
//!
//! With one limit, its counter decides and counts in one step. With several, all counters are read first, so that a
//! request which one limit refuses is not counted in the others; then each counter counts the request. If a concurrent
//! request exhausts a limit between the two steps, this request is refused, but may remain counted in limits that are
//! earlier in the list. Those counters are not decremented again, because peers may have received the higher count
//! already. With the penalty, every counter counts the request whatever the others decide.

use smallvec::SmallVec;

use crate::counter::admission::check::RefusalReason;
use crate::counter::admission::hit::CounterHit;
use crate::counter::admission::hit::HitOutcome;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::calendar::Window;
use crate::counter::dirty_queue::DirtyQueue;
use crate::counter::keys::key_of;
use crate::counter::limit::AnyLimit;
use crate::counter::limit::Charge;
use crate::counter::limit::Limit;
use crate::counter::limit::Verdict;
use crate::counter::packed::WindowTag;
use crate::counter::parameters::ClusterParameters;
use crate::counter::period::Consistency;
use crate::counter::sketch::CountMinSketch;
use crate::counter::sliding::WindowCounts;
use crate::counter::stats::HitStats;
use crate::counter::table::CounterTable;

/// Maximum length of the queue of changed counters; a smaller table has a queue as long as itself.
const DIRTY_QUEUE_LEN_MAX: usize = 1 << 16;

/// Maximum number of attempts to count in a counter whose entry is given to another key at the same moment. After that,
/// the count-min sketch decides.
const ENTRY_TRIES_MAX: usize = 4;

/// The counters of a node for limits that are not strict.
pub(crate) struct EstimatedCounters {
    pub table: CounterTable,
    pub parameters: ClusterParameters,
    pub dirty: DirtyQueue,
    pub stats: HitStats,
    sketch: CountMinSketch,
}

impl EstimatedCounters {
    /// `capacity` is the maximum number of counters; there is one per subject and period.
    pub(crate) fn new(capacity: usize) -> EstimatedCounters {
        EstimatedCounters {
            table: CounterTable::new(capacity),
            parameters: ClusterParameters::default(),
            dirty: DirtyQueue::new(capacity.min(DIRTY_QUEUE_LEN_MAX)),
            stats: HitStats::default(),
            sketch: CountMinSketch::default(),
        }
    }

    /// Decides a request and counts it in all limits if it is admitted; see [`crate::counter::Counters::hit_any`].
    pub(crate) fn hit<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        charge: Charge,
        unix_ms: u64,
    ) -> Verdict {
        let now_ms = self.parameters.cluster_ms(unix_ms);
        let Charge { amount, has_penalty, is_shadow } = charge;
        let hit = |limit: &Limit<P>| CounterHit {
            amount,
            has_penalty,
            ..self.one_hit(subject, consistency, &limit.any(), now_ms)
        };
        let empty_verdict = || Verdict { admitted: true, at_ms: now_ms, ..Verdict::default() };
        let mut verdict = empty_verdict();
        if let [limit] = limits {
            let hit = hit(limit);
            let outcome = hit_counter(self, &hit);
            add_outcome(&mut verdict, hit.window, &outcome);
            verdict.admitted = record_decision(self, &[outcome.refusal], is_shadow);
            verdict.needs_name = outcome.needs_name;
            return verdict;
        }
        let mut refusals: SmallVec<[Option<RefusalReason>; 6]> = SmallVec::new();
        for limit in limits.iter().filter(|_| !has_penalty) {
            let hit = hit(limit);
            let outcome = peek(self, &hit);
            add_outcome(&mut verdict, hit.window, &outcome);
            refusals.push(outcome.refusal);
        }
        if refusals.iter().any(Option::is_some) {
            for (limit, _) in limits.iter().zip(&refusals).filter(|(_, refusal)| refusal.is_some()) {
                verdict.needs_name |= hit_counter(self, &CounterHit { amount: 0, ..hit(limit) }).needs_name;
            }
            verdict.admitted = record_decision(self, &refusals, is_shadow);
            return verdict;
        }
        refusals.clear();
        verdict = empty_verdict();
        let mut amount = amount;
        for limit in limits {
            let hit = CounterHit { amount, ..hit(limit) };
            let outcome = hit_counter(self, &hit);
            amount *= u64::from(outcome.refusal.is_none() || has_penalty);
            add_outcome(&mut verdict, hit.window, &outcome);
            verdict.needs_name |= outcome.needs_name;
            refusals.push(outcome.refusal);
        }
        verdict.admitted = record_decision(self, &refusals, is_shadow);
        verdict
    }

    /// See [`crate::counter::Counters::usage`].
    pub(crate) fn usage<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        unix_ms: u64,
    ) -> SmallVec<[u64; 6]> {
        let now_ms = self.parameters.cluster_ms(unix_ms);
        limits.iter().map(|limit| peek(self, &self.one_hit(subject, consistency, &limit.any(), now_ms)).usage).collect()
    }

    /// See [`crate::counter::Counters::window_counts`].
    pub(crate) fn counts(
        &self,
        subject: u64,
        consistency: Consistency,
        period: AnyPeriod,
        unix_ms: u64,
    ) -> WindowCounts {
        let at_ms = self.parameters.cluster_ms(unix_ms);
        let hit = self.one_hit(subject, consistency, &Limit { period, limit: 0.0 }, at_ms);
        let found = self.table.find(hit.key).and_then(|(_, counter)| counter.counts(&hit));
        found.unwrap_or(WindowCounts { window: hit.window, current: 0, previous: 0, at_ms })
    }

    /// See [`crate::counter::Counters::charge`].
    pub(crate) fn add<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        Charge { amount, has_penalty, .. }: Charge,
        unix_ms: u64,
    ) -> bool {
        let now_ms = self.parameters.cluster_ms(unix_ms);
        let mut needs_name = false;
        for limit in limits {
            let hit = CounterHit { amount, has_penalty, ..self.one_hit(subject, consistency, &limit.any(), now_ms) };
            needs_name |= hit_counter(self, &hit).needs_name;
        }
        needs_name
    }

    /// Returns the hit of one request on the counter of one limit. `now_ms` is cluster time.
    #[inline]
    fn one_hit(&self, subject: u64, consistency: Consistency, limit: &AnyLimit, now_ms: u64) -> CounterHit<'_> {
        let window = Window::at(limit.period, now_ms / 1000);
        CounterHit {
            key: key_of(subject, limit.period),
            window,
            tag: WindowTag::of(window.number),
            limit: limit.max_requests(),
            consistency,
            now_ms,
            amount: 1,
            has_penalty: false,
            parameters: &self.parameters,
        }
    }
}

/// Adds the outcome for one limit to the verdict. A request that was counted in the next window is reported as decided
/// at the start of that window.
#[inline]
fn add_outcome(verdict: &mut Verdict, window: AnyWindow, outcome: &HitOutcome) {
    verdict.usage.push(outcome.usage);
    if outcome.in_next_window {
        verdict.at_ms = verdict.at_ms.max(window.end_s().saturating_mul(1000));
    }
}

/// Updates the statistics with the decision of one request. Returns whether it is admitted.
#[inline]
fn record_decision(counters: &EstimatedCounters, refusals: &[Option<RefusalReason>], is_shadow: bool) -> bool {
    let (shard, admitted) = (counters.stats.local(), refusals.iter().all(Option::is_none));
    if admitted || is_shadow {
        shard.increment(|shard| &shard.admitted);
        return admitted;
    }
    shard.increment(|shard| &shard.refused);
    if refusals.iter().flatten().all(|refusal| matches!(refusal, RefusalReason::Forecast | RefusalReason::NodeCap)) {
        shard.increment(|shard| &shard.forecast_refused);
    }
    false
}

/// Returns the outcome of a hit without counting it. A counter that does not exist yet counts as 0.
fn peek(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    let found = counters.table.find(hit.key).and_then(|(_, counter)| counter.peek(hit));
    found.unwrap_or(HitOutcome::new(0, (hit.limit == 0).then_some(RefusalReason::LimitReached)))
}

/// Lets the counter decide the request, and counts it or records its refusal. Creates the counter if necessary. If the
/// table is full, the count-min sketch decides.
fn hit_counter(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    if let Some((entry, counter)) = counters.table.find(hit.key)
        && let Some(outcome) = hit_entry(counters, entry, counter, hit)
    {
        return outcome;
    }
    if hit.limit == 0 {
        return HitOutcome::new(0, Some(RefusalReason::LimitReached));
    }
    for _ in 0..ENTRY_TRIES_MAX {
        let initial = (hit.window, hit.limit, hit.consistency);
        let Some((entry, counter)) = counters.table.obtain(hit.key, initial, hit.now_ms) else { break };
        if let Some(outcome) = hit_entry(counters, entry, counter, hit) {
            return outcome;
        }
    }
    hit_sketch(counters, hit)
}

/// Counts in an existing entry, and queues the counter if it changed; `None` if the entry belongs to another key.
fn hit_entry(counters: &EstimatedCounters, entry: u32, counter: &Counter, hit: &CounterHit<'_>) -> Option<HitOutcome> {
    let outcome = counter.hit(hit)?;
    if outcome.newly_dirty {
        counters.dirty.push(entry);
    }
    Some(outcome)
}

/// Decides and counts by the count-min sketch, because the table is full.
fn hit_sketch(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    counters.stats.local().increment(|shard| &shard.sketched);
    let (usage, admitted) = counters
        .table
        .with_shard_locked(hit.key, || counters.sketch.hit(hit.key, hit.window, hit.limit, hit.amount, hit.now_ms));
    HitOutcome::new(usage, (!admitted).then_some(RefusalReason::LimitReached))
}
