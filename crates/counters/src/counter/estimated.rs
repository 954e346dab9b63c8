//! Decides requests by counts and forecasts: limits with `Consistency::Local` and `Consistency::Cluster`.
//!
//! With one limit, its counter decides and counts in one step. With several, all counters are read first, so that a
//! request which one limit refuses is not counted in the others; then each counter counts the request. The subject's
//! lock in `Reservations` serializes these requests. If a peer, or a request with only one of the limits, exhausts a
//! limit between the two steps, this request is refused, but may remain counted in limits that are earlier in the list.
//! Those counters are not decremented again, because peers may have received the higher count already.

use smallvec::SmallVec;

use crate::counter::admission::check::RefusalReason;
use crate::counter::admission::held::{ClusterHolds, HeldOfCounter};
use crate::counter::admission::hit::CounterHit;
use crate::counter::admission::hit::Gate;
use crate::counter::admission::hit::HitKind;
use crate::counter::admission::hit::HitOutcome;
use crate::counter::admission::retry_queues::RetryQueues;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::calendar::Window;
use crate::counter::keys::key_of;
use crate::counter::limit::AUXILIARY_LIMIT;
use crate::counter::limit::AnyLimit;
use crate::counter::limit::Charge;
use crate::counter::limit::Limit;
use crate::counter::limit::LimitHit;
use crate::counter::limit::Verdict;
use crate::counter::packed::WindowTag;
use crate::counter::parameters::ClusterParameters;
use crate::counter::period::Consistency;
use crate::counter::sketch::CountMinSketch;
use crate::counter::sliding::WindowCounts;
use crate::counter::stats::HitStats;
use crate::counter::table::CounterTable;
use crate::counter::table::dirty_queue::DirtyQueue;

/// Maximum length of the queue of changed counters; a smaller table has a queue as long as itself.
const DIRTY_QUEUE_LEN_MAX: usize = 1 << 16;

/// Maximum number of attempts to count in a counter whose entry is given to another key at the same moment. After that,
/// the count-min sketch decides.
const ENTRY_TRIES_MAX: usize = 4;

/// The limits that refuse a request, each already raised by the subject's credits.
pub(crate) type RefusingLimits = SmallVec<[RefusingLimit; 2]>;

pub(crate) struct RefusingLimit {
    /// Position among the limits of the request.
    pub position: usize,
    pub limit: AnyLimit,
    pub outcome: HitOutcome,
}

/// A counter that can admit one more request on the fast path. `word` is its packed own count at the time of the check.
#[derive(Clone, Copy)]
pub(crate) struct ReadyCounter<'a> {
    entry: u32,
    counter: &'a Counter,
    pub word: u64,
    period: AnyPeriod,
    consistency: Consistency,
    pub usage: u64,
}

/// The counters of a node for limits that are not strict.
pub(crate) struct EstimatedCounters {
    pub table: CounterTable,
    pub parameters: ClusterParameters,
    pub dirty: DirtyQueue,
    pub stats: HitStats,
    pub retry_queues: RetryQueues,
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
            retry_queues: RetryQueues::default(),
            sketch: CountMinSketch::default(),
        }
    }

    /// The lock-free path of `hit`, for a request that has one limit and holds no units. Returns `None`, and changes
    /// nothing, if `hit` has to decide under the lock.
    #[inline]
    pub(crate) fn hit_unlocked(
        &self,
        (request, kind): (&LimitHit, HitKind),
        limit: &AnyLimit,
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Option<Verdict> {
        let now_ms = self.parameters.cluster_ms(unix_ms);
        let hit = CounterHit { gate: Gate::Needs, ..self.one_hit(request.subject, request.consistency, limit, now_ms) };
        // The most frequent case: the counter exists and has room.
        if request.charge.amount == 1
            && let Some(ready) = self.ready(&hit)
            && self.count_ready(ready)
        {
            self.stats.local().increment(|shard| &shard.admitted);
            return Some(Verdict::admitted(ready.usage, now_ms));
        }
        self.hit_open_counter((request, kind), limit, now_ms, refusing)
    }

    #[inline(never)]
    fn hit_open_counter(
        &self,
        (request, kind): (&LimitHit, HitKind),
        limit: &AnyLimit,
        now_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Option<Verdict> {
        let hit = CounterHit { gate: Gate::Needs, ..self.request_hit(request, kind, limit, now_ms) };
        let (entry, counter) = self.table.find(hit.key).filter(|(_, counter)| counter.is_hit_in(hit.tag))?;
        let outcome = hit_entry(self, entry, counter, &hit)?;

        let mut verdict = Verdict { admitted: outcome.refusal.is_none(), at_ms: now_ms, ..Verdict::default() };
        add_outcome(&mut verdict, hit.window, &outcome);
        if verdict.admitted {
            self.stats.local().increment(|shard| &shard.admitted);
        } else {
            refusing.push(RefusingLimit { position: 0, limit: *limit, outcome });
        }
        Some(verdict)
    }

    /// Decides a request, and counts it in all limits if it is admitted and not held. Otherwise adds to `refusing`, and
    /// the caller lets the request wait or passes it to `refuse`.
    #[inline(never)]
    pub(crate) fn hit<P: Copy + Into<AnyPeriod>>(
        &self,
        (request, kind, held): (&LimitHit, HitKind, ClusterHolds<'_>),
        limits: &[Limit<P>],
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Verdict {
        let now_ms = self.parameters.cluster_ms(unix_ms);
        let hit = |limit: &Limit<P>| {
            let held = held.of(request.subject, request.consistency, limit.period.into(), now_ms);
            let hit = CounterHit { held, ..self.request_hit(request, kind, &limit.any(), now_ms) };
            match (request.holds_units(), held.is_empty()) {
                (true, _) => CounterHit { amount: 0, gate: Gate::Closes, ..hit },
                (false, true) => CounterHit { gate: Gate::Opens, ..hit },
                (false, false) => hit,
            }
        };

        let mut is_refused = limits.len() > 1 && limits.iter().any(|limit| peek(self, &hit(limit)).refusal.is_some());
        let mut verdict = Verdict { admitted: true, at_ms: now_ms, ..Verdict::default() };
        for (position, limit) in limits.iter().enumerate() {
            let mut hit = hit(limit);
            if is_refused {
                hit.amount = 0;
            } else if position > 0 && hit.amount > 0 {
                // The first limit has counted the request, so it must not wait and count again.
                hit.kind = HitKind::ByCounts;
            }
            let unchanged = is_refused.then(|| peek(self, &hit)).filter(|outcome| outcome.refusal.is_none());
            let outcome = unchanged.unwrap_or_else(|| hit_counter(self, &hit));
            add_outcome(&mut verdict, hit.window, &outcome);
            if outcome.refusal.is_some() {
                is_refused = true;
                refusing.push(RefusingLimit { position, limit: limit.any(), outcome });
            }
        }
        if is_refused {
            verdict.admitted = false;
        } else {
            self.stats.local().increment(|shard| &shard.admitted);
        }
        verdict
    }

    /// Finalizes a refusal: charges the penalty and updates the statistics. `waiting` is the number of requests that
    /// wait. Returns whether the refusal is provisional, that is, the counts leave room for those and for this one.
    pub(crate) fn refuse(
        &self,
        request: &LimitHit,
        (refusing, waiting): (&RefusingLimits, u64),
        verdict: &mut Verdict,
        unix_ms: u64,
    ) -> bool {
        let is_provisional = refusing.iter().all(|it| it.outcome.room > waiting);
        for RefusingLimit { position, limit, outcome } in refusing {
            if !is_provisional && outcome.room > waiting {
                continue;
            }
            if let Some(usage) = verdict.usage.get_mut(*position) {
                *usage += limit.max_requests().saturating_sub(outcome.usage);
            }
            // A penalty takes room from waiting requests, so it is charged only in the last tenth of the limit. Waiting
            // for the limit itself would spare a flood in many regions, because a node's counts lack the reports in
            // flight.
            if request.charge.has_penalty && !is_provisional && outcome.room <= limit.max_requests() / 10 {
                self.penalize(request, limit, request.charge.amount, unix_ms);
            } else if !outcome.is_shown_full
                && !limit.period.is_sliding()
                && outcome.refusal != Some(RefusalReason::Held)
                && let Some((_, counter)) = self.table.find(key_of(request.subject, limit.period))
            {
                counter.set_shown_full();
            }
        }
        let stats = self.stats.local();
        stats.increment(|shard| if request.charge.is_shadow { &shard.admitted } else { &shard.refused });
        if is_provisional && !request.charge.is_shadow {
            stats.increment(|shard| &shard.forecast_refused);
        }
        is_provisional
    }

    /// Adds `amount` to an auxiliary counter: one that only keeps a number and limits nothing.
    pub(crate) fn add_auxiliary(
        &self,
        subject: u64,
        consistency: Consistency,
        period: AnyPeriod,
        amount: u64,
        unix_ms: u64,
    ) {
        let limits = [Limit { period, limit: AUXILIARY_LIMIT as f64 }];
        self.add(subject, consistency, &limits, Charge::spent(amount), unix_ms);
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
        let hit = |limit: &Limit<P>| self.one_hit(subject, consistency, &limit.any(), now_ms);
        limits.iter().map(|limit| peek(self, &hit(limit)).usage).collect()
    }

    /// Returns the outcome that a hit would have, and the forecast of the peers' unreported requests. Counts nothing.
    pub(crate) fn foresee(&self, hit: &CounterHit<'_>) -> (HitOutcome, f64) {
        let outcome = peek(self, hit);
        (outcome, self.table.find(hit.key).and_then(|(_, counter)| counter.forecast(hit)).unwrap_or(0.0))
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
        let found = self.table.find_recalled(hit.key, hit.window, at_ms).and_then(|(_, counter)| counter.counts(&hit));
        found.unwrap_or_else(|| stored_counts(self, &hit))
    }

    /// See [`crate::counter::Counters::charge`].
    pub(crate) fn add<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        charge: Charge,
        unix_ms: u64,
    ) -> bool {
        self.add_at(subject, consistency, limits, charge, self.parameters.cluster_ms(unix_ms))
    }

    /// Like `add`, at a cluster time, which may be long ago.
    pub(crate) fn add_at<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        Charge { amount, has_penalty, .. }: Charge,
        now_ms: u64,
    ) -> bool {
        let kind = if has_penalty { HitKind::Spent } else { HitKind::ByCounts };
        let mut needs_name = false;
        for limit in limits {
            let hit = CounterHit { amount, kind, ..self.one_hit(subject, consistency, &limit.any(), now_ms) };
            needs_name |= hit_counter(self, &hit).needs_name;
        }
        needs_name
    }

    /// Checks a hit whose amount is 0: counts nothing, but records a refusal in the counter.
    #[inline]
    pub(crate) fn check(&self, hit: &CounterHit<'_>) -> HitOutcome {
        self.ready(hit).map_or_else(|| hit_counter(self, hit), |ready| HitOutcome::new(ready.usage, None))
    }

    #[inline(always)]
    pub(crate) fn ready(&self, hit: &CounterHit<'_>) -> Option<ReadyCounter<'_>> {
        let (entry, counter) = self.table.find(hit.key).filter(|(_, counter)| counter.is_hit_in(hit.tag))?;
        let (word, usage) = counter.simple_usage(hit)?;
        Some(ReadyCounter { entry, counter, word, period: hit.window.period, consistency: hit.consistency, usage })
    }

    /// Counts one request, unless the counter has changed since `ready`.
    #[inline]
    pub(crate) fn count_ready(&self, ready: ReadyCounter<'_>) -> bool {
        let is_counted = ready.counter.count_simple(ready.word);
        if is_counted {
            self.announce((ready.entry, ready.counter), ready.period, ready.consistency, false);
        }
        is_counted
    }

    /// Like `count_ready`, for a shared counter given by its key and by the `ReadyCounter::word` read at admission.
    #[inline]
    pub(crate) fn count_marked(&self, (key, word): (u64, u64), period: AnyPeriod) -> bool {
        let Some((entry, counter)) = self.table.find(key) else { return false };
        self.count_ready(ReadyCounter { entry, counter, word, period, consistency: Consistency::Cluster, usage: 0 })
    }

    /// Marks a counter as changed, so that it is stored and sent to peers. With `alerts`, wakes the counter sync at
    /// once.
    #[inline]
    pub(crate) fn announce(
        &self,
        (entry, counter): (u32, &Counter),
        period: AnyPeriod,
        consistency: Consistency,
        alerts: bool,
    ) {
        let Some(attention) = counter.set_dirty(alerts) else { return };
        if attention.is_newly_dirty {
            self.table.on_changed(entry, period, consistency);
        }
        if attention.wakes && consistency != Consistency::Local {
            self.dirty.push(entry);
        }
    }

    /// Decides a hit, and counts it or records its refusal.
    #[inline]
    pub(crate) fn count(&self, hit: &CounterHit<'_>) -> HitOutcome {
        hit_counter(self, hit)
    }

    /// Counts the amount of `hit` in `window`, which admitted the request. If `window` has ended, the amount counts
    /// only while it is the previous window of a sliding period. The caller holds the counter's lock in `Reservations`.
    pub(crate) fn count_in(&self, window: AnyWindow, hit: &CounterHit<'_>) {
        // This also moves the counter to the present window.
        let outcome = self.check(&CounterHit { amount: 0, ..*hit });
        let present = if outcome.in_next_window { hit.window.next() } else { hit.window };
        if present <= window {
            hit_counter(self, hit);
        } else if window.period.is_sliding() && present == window.next() {
            let Some((entry, counter)) = self.table.find(hit.key) else {
                hit_sketch(self, hit);
                return;
            };
            counter.add_to_previous(window, hit.amount);
            self.announce((entry, counter), window.period, hit.consistency, hit.consistency == Consistency::Cluster);
        }
    }

    /// Disables the lock-free path of a counter, so that its hits see held units. The caller holds its `Reservations`
    /// lock.
    pub(crate) fn close_gate(&self, subject: u64, period: AnyPeriod) {
        if let Some((_, counter)) = self.table.find(key_of(subject, period)) {
            counter.close_gate();
        }
    }

    /// Like `one_hit`, with the charge of a request.
    #[inline]
    fn request_hit(&self, request: &LimitHit, kind: HitKind, limit: &AnyLimit, now_ms: u64) -> CounterHit<'_> {
        let Charge { amount, is_shadow, .. } = request.charge;
        // A limit in shadow mode must not delay a request, so the known counts decide without the forecast.
        let kind = if is_shadow { HitKind::ByCounts } else { kind };
        CounterHit { amount, kind, ..self.one_hit(request.subject, request.consistency, limit, now_ms) }
    }

    /// Returns the hit of one request on the counter of one limit. `now_ms` is cluster time.
    #[inline]
    fn one_hit(&self, subject: u64, consistency: Consistency, limit: &AnyLimit, now_ms: u64) -> CounterHit<'_> {
        self.hit_at(subject, consistency, (limit.period, limit.max_requests()), now_ms)
    }

    /// Like `one_hit`, for a limit that is a whole number.
    #[inline]
    pub(crate) fn hit_at(
        &self,
        subject: u64,
        consistency: Consistency,
        (period, limit): (AnyPeriod, u64),
        now_ms: u64,
    ) -> CounterHit<'_> {
        let window = Window::at(period, now_ms / 1000);
        CounterHit {
            key: key_of(subject, period),
            window,
            tag: WindowTag::of(window.number),
            limit,
            consistency,
            now_ms,
            amount: 1,
            units: 1,
            kind: HitKind::ByCounts,
            held: HeldOfCounter::NONE,
            gate: Gate::Ignores,
            parameters: &self.parameters,
        }
    }
}

/// Adds the outcome for one limit to the verdict. A request that was counted in the next window is reported as decided
/// at the start of that window.
#[inline]
fn add_outcome(verdict: &mut Verdict, window: AnyWindow, outcome: &HitOutcome) {
    verdict.usage.push(outcome.usage);
    verdict.needs_name |= outcome.needs_name;
    if outcome.in_next_window {
        verdict.at_ms = verdict.at_ms.max(window.end_s().saturating_mul(1000));
    }
}

/// Returns the counts of a counter that has no entry in the table.
fn stored_counts(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> WindowCounts {
    let stored = counters.table.stored(hit.key, hit.window);
    let count = |at: usize| {
        stored.map_or(0, |it| it.own[at] + it.others[at] * u64::from(hit.consistency != Consistency::Local))
    };
    WindowCounts { window: hit.window, current: count(1), previous: count(0), at_ms: hit.now_ms }
}

/// Returns the outcome of a hit without counting it. A counter that does not exist yet counts as 0.
fn peek(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    let found =
        counters.table.find_recalled(hit.key, hit.window, hit.now_ms).and_then(|(_, counter)| counter.peek(hit));
    found.unwrap_or_else(|| {
        let held = hit.held.beyond(&WindowCounts { window: hit.window, current: 0, previous: 0, at_ms: hit.now_ms });
        outcome_without_entry(hit, 0, held)
    })
}

/// Returns the outcome at a counter that has no entry in the table, and so no forecast.
fn outcome_without_entry(hit: &CounterHit<'_>, counted: u64, held: u64) -> HitOutcome {
    let room = hit.limit.saturating_sub(counted);
    let reason = if room == 0 { RefusalReason::LimitReached } else { RefusalReason::Held };
    HitOutcome { room, ..HitOutcome::new(counted + held, (held >= room).then_some(reason)) }
}

/// Lets the counter decide the request, and counts it or records its refusal. Creates the counter if necessary. If the
/// table is full, the count-min sketch decides.
fn hit_counter(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    let version = counters.table.recall.version();
    if let Some((entry, counter)) = counters.table.find_recalled(hit.key, hit.window, hit.now_ms)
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
        if counters.table.recall.version() != version {
            counters.table.find_recalled(hit.key, hit.window, hit.now_ms);
        }
        if let Some(outcome) = hit_entry(counters, entry, counter, hit) {
            return outcome;
        }
    }
    hit_sketch(counters, hit)
}

/// Applies a hit to an existing entry, and marks the entry as changed. Returns `None` if `Counter::hit` does.
fn hit_entry(counters: &EstimatedCounters, entry: u32, counter: &Counter, hit: &CounterHit<'_>) -> Option<HitOutcome> {
    let outcome = counter.hit(hit)?;
    counters.announce((entry, counter), hit.window.period, hit.consistency, outcome.alerts);
    Some(outcome)
}

/// Decides and counts by the count-min sketch, because the table is full.
fn hit_sketch(counters: &EstimatedCounters, hit: &CounterHit<'_>) -> HitOutcome {
    counters.stats.local().increment(|shard| &shard.sketched);
    let stored = stored_counts(counters, hit);
    let held = hit.held.beyond(&stored);
    let limit = hit.limit.saturating_sub(stored.usage() + held);
    let count = || counters.sketch.hit(hit.key, hit.window, limit, hit.amount, hit.now_ms);
    let (sketched, _) = counters.table.with_shard_locked(hit.key, count);
    outcome_without_entry(hit, stored.usage() + sketched, held)
}
