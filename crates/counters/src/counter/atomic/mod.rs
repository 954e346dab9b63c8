//! A counter of one subject and period: eight 64-bit words in one cache line, updated without a lock.
//!
//! A hit loads the words, decides, and increments the own count with one compare-and-swap. The word of the own count
//! also contains its window, a *gate* bit that is open only while no request holds units (`Gate`), and a *generation*
//! that changes when the entry is given to another key. So the compare-and-swap fails, and the hit starts again, if the
//! count, the window or the key has changed since the words were loaded, or if another request has begun to hold units.
//!
//! The own count only grows, so it can be reported to peers at any moment.
//! A count is never incremented first and decremented after a refusal, because a peer may receive the higher number in
//! between, and it keeps the highest number it receives.
//!
//! A hit checks the dirty flag after it has counted, and a task that reports counts clears the flag before it reads
//! the count. All four operations are sequentially consistent, so the task sees the hit, or the hit queues the counter
//! again.
//!
//! One task writes the counts and forecasts of peers, under a sequence lock: the word `peers` contains a version, which
//! is odd while the task writes. Entries are assigned and freed under the lock of their table shard.

mod attention;
mod publishing;

use std::hint::spin_loop;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::fence;

use zerocopy::{FromBytes, IntoBytes, KnownLayout};

use crate::counter::admission::alert::AlertCheck;
use crate::counter::admission::check::{CONNECTING_MS, RefusalReason};
use crate::counter::admission::hit::{CounterHit, Gate, HitKind, HitOutcome};
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::packed::{
    CounterHistory, CounterMetadata, ONE_REFUSAL, PackedRate, TaggedCount, WindowTag, mode_in, noted_in, pack_mode,
};
use crate::counter::period::{Consistency, Period};
use crate::counter::sliding::WindowCounts;
use crate::counter::state::CounterState;
use crate::counter::view::AdmissionMode;
use crate::counter::view::AnyReading;
use crate::counter::view::CounterReading;

/// Maximum number of attempts to read the words of the sequence lock while the task writes them. Then the hit uses the
/// words as it read them last, which may belong to two different publications.
const READS_MAX: usize = 64;
/// The previous window is recorded only if it was less than this many windows ago. The distance is stored in 8 bits,
/// where 128 means "no previous window". The margin between 120 and 128 is for the moment in which the own count
/// already belongs to a new window, but the history does not yet.
const HISTORY_DISTANCE_MAX: i8 = 120;

#[derive(Debug, Default, FromBytes, IntoBytes, KnownLayout)]
#[repr(C, align(64))]
pub(crate) struct Counter {
    /// Key of the counter; 0 if the entry is free.
    key: AtomicU64,
    /// Latest window with a hit on this node and the number of requests admitted in it; a `TaggedCount` with the
    /// gate and the generation.
    own: AtomicU64,
    /// Sum of the counts that peers reported, a `TaggedCount` with the version of the sequence lock. Version 0: nothing
    /// was published yet.
    peers: AtomicU64,
    /// Rate at which peers admit requests, and the time since which the forecast accumulates at this rate; a
    /// `PackedRate`.
    forecast: AtomicU64,
    /// Which caps apply in addition to the limit (`AdmissionMode`), and in which window. Without a cap: the own
    /// count that the counter sync has read last.
    mode: AtomicU64,
    /// Forecast rate of peers in the next window, and the maximum own count before they report; a `PackedRate`. A
    /// sliding counter has the count of peers in the previous window instead of that maximum.
    next_window: AtomicU64,
    /// Limit, period, consistency and flags; a `CounterMetadata`.
    metadata: AtomicU64,
    /// Number of refused requests, and the count of the previous window; a `CounterHistory`.
    history: AtomicU64,
}

impl Counter {
    pub(crate) fn key(&self) -> u64 {
        self.key.load(Acquire)
    }

    /// Assigns a free entry to a key. The caller holds the shard's lock.
    pub(crate) fn assign(&self, key: u64, window: AnyWindow, limit: u64, consistency: Consistency) {
        let tag = WindowTag::of(window.number);
        let generation = TaggedCount::unpack(self.own.load(Relaxed)).next_generation();
        self.own.store(TaggedCount { tag, extra: generation, count: 0 }.pack(), Relaxed);
        for word in [&self.peers, &self.forecast, &self.mode, &self.next_window] {
            word.store(0, Relaxed);
        }
        let period = window.period.calendar().unwrap_or(Period::Second);
        let refused_tag = tag.no_window_15();
        let metadata = CounterMetadata {
            limit,
            period,
            consistency,
            dirty: false,
            is_watched: false,
            named: false,
            closed_by_forecast: false,
            is_shown_full: false,
            refused_tag,
        };
        self.metadata.store(metadata.pack(), Relaxed);
        self.history.store(CounterHistory { refusals: 0, tag: tag.no_window_8(), count: 0 }.pack(), Relaxed);
        self.key.store(key, Release);
    }

    /// Frees the entry unless it was hit since the caller read `own`. Returns whether the entry was freed. The caller
    /// holds the shard's lock.
    pub(crate) fn free(&self, own: u64) -> bool {
        let key = self.key.swap(0, AcqRel);
        let seen = TaggedCount::unpack(own);
        let freed = TaggedCount { extra: seen.next_generation(), ..seen }.pack();
        let done = self.own.compare_exchange(own, freed, AcqRel, Relaxed).is_ok();
        if !done {
            self.key.store(key, Release);
        }
        done
    }

    /// Returns the packed own count, which `free` compares.
    pub(crate) fn own(&self) -> u64 {
        self.own.load(Acquire)
    }

    /// Whether the own count belongs to the window `tag` and is above 0.
    #[inline]
    pub(crate) fn is_hit_in(&self, tag: WindowTag) -> bool {
        TaggedCount::unpack(self.own.load(Relaxed)).in_window(tag).is_some_and(|count| count > 0)
    }

    /// Restores the stored own counts of `window` and of the window before it, for example after an eviction. An own
    /// count above 0 is kept. The caller holds the shard's lock.
    pub(crate) fn raise_own(&self, window: AnyWindow, [previous, count]: [u64; 2]) {
        let tag = WindowTag::of(window.number);
        if previous > 0 {
            self.announce_previous(TaggedCount { tag: tag.previous(), extra: 0, count: previous }, tag);
        }
        update(&self.own, |word| match TaggedCount::unpack(word) {
            own if own.count == 0 && tag.after(own.tag) >= 0 => TaggedCount { tag, count, ..own }.pack(),
            _ => word,
        });
        let _ = self.mode.compare_exchange(0, pack_mode(tag, AdmissionMode::Forecast, count), Relaxed, Relaxed);
    }

    /// Adds to the own count of `window`, after the counter has moved on to the next one.
    pub(crate) fn add_to_previous(&self, window: AnyWindow, amount: u64) {
        let tag = WindowTag::of(window.number).low_8();
        let amount = u32::try_from(amount).unwrap_or(u32::MAX);
        update(&self.history, |word| {
            let history = CounterHistory::unpack(word);
            let before = if history.tag == tag { history.count } else { 0 };
            CounterHistory { tag, count: before.saturating_add(amount), ..history }.pack()
        });
    }

    pub(crate) fn close_gate(&self) {
        update(&self.own, |word| TaggedCount::unpack(word).with_gate(false).pack());
    }

    pub(crate) fn metadata(&self) -> CounterMetadata {
        CounterMetadata::unpack(self.metadata.load(Acquire))
    }

    /// Returns the outcome that a hit would have, without counting it; `None` if the entry belongs to another key.
    pub(crate) fn peek(&self, hit: &CounterHit<'_>) -> Option<HitOutcome> {
        Some(self.load_state(hit)?.outcome(hit))
    }

    /// Returns the counts that would decide a hit; `None` if the entry belongs to another key.
    pub(crate) fn counts(&self, hit: &CounterHit<'_>) -> Option<WindowCounts> {
        Some(self.load_state(hit)?.counts(hit.now_ms))
    }

    /// Returns the forecast that a hit would meet; `None` if the entry belongs to another key.
    pub(crate) fn forecast(&self, hit: &CounterHit<'_>) -> Option<f64> {
        Some(self.load_state(hit)?.forecast(hit))
    }

    /// Counts the request or records its refusal. Returns `None` if the entry belongs to another key, or if the caller
    /// lacks the lock (`Gate::Needs`) and requests may hold units of the counter.
    #[inline]
    pub(crate) fn hit(&self, hit: &CounterHit<'_>) -> Option<HitOutcome> {
        self.hit_fast(hit).map(|usage| HitOutcome::new(usage, None)).or_else(|| self.hit_slow(hit))
    }

    /// Increments the own count if it still equals `word`, which `simple_usage` returned. Returns whether it did.
    #[inline]
    pub(crate) fn count_simple(&self, word: u64) -> bool {
        self.own.compare_exchange(word, word + 1, SeqCst, Relaxed).is_ok()
    }

    /// The fast path: counts one request if `simple_usage` allows it, and returns the usage before it. `None`: nothing
    /// was changed, and `hit_slow` has to decide. A test checks that both paths decide alike.
    #[inline]
    fn hit_fast(&self, hit: &CounterHit<'_>) -> Option<u64> {
        let (word, usage) = self.simple_usage(hit).filter(|_| hit.amount == 1)?;
        self.count_simple(word).then_some(usage)
    }

    /// Returns the packed own count and the usage if a plain increment can admit the request; otherwise `None`.
    ///
    /// That is the most frequent case: the window is fixed, was hit before and has no refusals, no units are held, gate
    /// and metadata stay the same, counts and forecast leave room, and the hit need not make the counter watched.
    #[inline(always)]
    pub(crate) fn simple_usage(&self, hit: &CounterHit<'_>) -> Option<(u64, u64)> {
        if hit.window.period.is_sliding() || !hit.held.is_empty() {
            return None;
        }
        let word = self.own.load(Acquire);
        let metadata = CounterMetadata::unpack(self.metadata.load(Relaxed));
        let [peers, forecast, mode, _] =
            if hit.consistency == Consistency::Local { [0; 4] } else { self.load_published() };
        fence(Acquire);
        let own = TaggedCount::unpack(word);
        let peers = TaggedCount::unpack(peers);
        let peer_count = if peers.extra == 0 { 0 } else { peers.in_window(hit.tag)? };
        let usage = own.in_window(hit.tag)? + peer_count;
        // While peers have reported nothing, one-second windows have an additional cap, which `hit_slow` checks.
        let is_unreported =
            peers.extra == 0 && hit.consistency == Consistency::Cluster && hit.window.period == Period::Second;
        let is_restricted = is_unreported
            || mode_in(mode, hit.tag) != AdmissionMode::Forecast
            || hit.now_ms < hit.parameters.guard_until_ms().max(hit.parameters.boot_ms() + CONNECTING_MS);
        let is_simple = self.key.load(Acquire) == hit.key
            && !is_restricted
            && hit.gate.is_open_after(own.is_open()) == own.is_open()
            && metadata.unchanged_by(hit.limit, hit.consistency)
            && !metadata.refused_in(hit.tag)
            && (metadata.named || own.count + 1 < naming_threshold(hit.limit))
            && usage < hit.limit
            && usage as f64 + PackedRate::unpack(forecast).accumulated(hit.now_ms) < hit.limit as f64;
        if !is_simple || hit.consistency == Consistency::Local {
            return is_simple.then_some((word, usage));
        }

        let counts = AlertCheck {
            limit: hit.limit,
            room: hit.limit - usage - 1,
            own: own.count + 1,
            noted: noted_in(mode, hit.tag),
            mode: AdmissionMode::Forecast,
            is_brief: hit.window.period.is_brief(),
            divisor: hit.parameters.allowance_divisor(),
        };
        may_stay_unreported(&counts, metadata.is_watched, hit).then_some((word, usage))
    }

    /// Decides and counts a hit that `hit_fast` left undecided, and updates metadata and history. Returns `None` in the
    /// same cases as `hit`.
    fn hit_slow(&self, hit: &CounterHit<'_>) -> Option<HitOutcome> {
        loop {
            let state = self.load_state(hit)?;
            if hit.gate == Gate::Needs && !state.own.is_open() {
                return None;
            }

            let outcome @ HitOutcome { refusal, .. } = state.outcome(hit);
            let is_first = state.tag != state.own.tag;
            let before = if is_first { 0 } else { state.own.count };
            let added = if refusal.is_none() || hit.kind == HitKind::Spent { hit.amount } else { 0 };
            let after = TaggedCount { tag: state.tag, extra: state.own.extra, count: before.saturating_add(added) };
            let after = after.with_gate(hit.gate.is_open_after(state.own.is_open()));
            if is_first && hit.window.period.is_sliding() {
                self.announce_previous(state.own, state.tag);
            }
            if after != state.own && self.own.compare_exchange(state.own.pack(), after.pack(), SeqCst, Relaxed).is_err()
            {
                continue;
            }
            if is_first {
                self.start_window(state.own, state.tag);
            }
            self.update_metadata(hit, state.tag, refusal.filter(|refusal| hit.records(*refusal)));
            let held = if hit.gate == Gate::Closes { hit.held.in_window(state.window) + 1 } else { 0 };
            let count = after.count + held;
            let needs_name = !state.metadata.named && (refusal.is_some() || count >= naming_threshold(hit.limit));
            return Some(HitOutcome { needs_name, alerts: state.alerts(hit, &outcome, added), ..outcome });
        }
    }

    /// Copies the count of the previous window to `history` before the own count moves on to the window `tag`.
    /// Otherwise a concurrent hit could find that count in neither word, and would admit a request too many.
    fn announce_previous(&self, before: TaggedCount, tag: WindowTag) {
        let Some(count) = before.in_window(tag.previous()) else { return };
        let low = before.tag.low_8();
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        update(&self.history, |word| match CounterHistory::unpack(word) {
            history if history.tag == low => word,
            history => CounterHistory { tag: low, count, ..history }.pack(),
        });
    }

    /// Records the count of the previous window and clears its refusals, after the first hit of a new window.
    fn start_window(&self, before: TaggedCount, tag: WindowTag) {
        // A distance that does not fit the history's 8 bits is stored as "no previous window".
        let is_recent = tag.after(before.tag).abs() < HISTORY_DISTANCE_MAX.into();
        let (low, count) = if is_recent { (before.tag.low_8(), before.count) } else { (tag.no_window_8(), 0) };
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        update(&self.history, |word| CounterHistory { tag: low, count, ..CounterHistory::unpack(word) }.pack());
        update(&self.metadata, |word| {
            let metadata = CounterMetadata::unpack(word);
            let updated = if metadata.refused_in(tag) { metadata } else { metadata.without_refusals(tag) };
            updated.pack()
        });
    }

    /// Updates limit, consistency and refusals if they have changed.
    fn update_metadata(&self, hit: &CounterHit<'_>, tag: WindowTag, refusal: Option<RefusalReason>) {
        if refusal.is_some() && !matches!(hit.kind, HitKind::Retry(_)) {
            self.history.fetch_add(ONE_REFUSAL, Relaxed);
        }
        let mut word = self.metadata.load(SeqCst);
        loop {
            let old = CounterMetadata::unpack(word);
            if refusal.is_none() && old.unchanged_by(hit.limit, hit.consistency) {
                return;
            }
            // The consistency determines whether changes are sent to peers. If it has changed, clear the dirty flag, so
            // that this hit queues the counter again for the right readers.
            let dirty = old.dirty && hit.consistency == old.consistency;
            let mut new = CounterMetadata { limit: hit.limit, consistency: hit.consistency, dirty, ..old };
            if hit.limit > old.limit {
                new = new.without_refusals(tag);
            }
            if let Some(refusal) = refusal {
                new = if new.refused_in(tag) { new } else { new.without_refusals(tag) };
                new.closed_by_forecast |= refusal == RefusalReason::Forecast;
                new.refused_tag = tag.low_15();
            }
            if new == old {
                return;
            }
            match self.metadata.compare_exchange_weak(word, new.pack(), AcqRel, Relaxed) {
                Ok(_) => {
                    if hit.limit > old.limit && old.limit != 0 {
                        // Drop the published cap, because it was computed from the lower limit; the counter sync will
                        // publish a new one. Do so whatever its window is: after a clock jump, that may not be the
                        // current one.
                        let has_cap = |word| mode_in(word, TaggedCount::unpack(word).tag) != AdmissionMode::Forecast;
                        update(&self.mode, |word| if has_cap(word) { 0 } else { word });
                    }
                    return;
                }
                Err(other) => word = other,
            }
        }
    }

    /// Loads all words for one hit; `None` if the entry belongs to another key.
    fn load_state(&self, hit: &CounterHit<'_>) -> Option<CounterState> {
        let own = TaggedCount::unpack(self.own.load(Acquire));
        let metadata = CounterMetadata::unpack(self.metadata.load(Relaxed));
        let history = self.history.load(Relaxed);
        let [peers, forecast, mode, next_window] =
            if hit.consistency == Consistency::Local { [0; 4] } else { self.load_published() };
        fence(Acquire);
        if self.key.load(Acquire) != hit.key {
            return None;
        }
        let peers = TaggedCount::unpack(peers);
        let published = peers.extra != 0 && peers.tag.after(own.tag) > 0;
        let latest = if published { peers.tag } else { own.tag };
        // Another thread with a slightly later time has already moved the counter to the next window.
        let in_next_window = hit.tag.after(latest) == -1;
        let (window, tag) = if in_next_window { (hit.window.next(), latest) } else { (hit.window, hit.tag) };
        Some(CounterState { own, metadata, peers, forecast, mode, next_window, history, window, tag })
    }

    /// Returns the words `peers`, `forecast`, `mode` and `next_window` as one publication wrote them. After `READS_MAX`
    /// attempts the words may be from two publications.
    fn load_published(&self) -> [u64; 4] {
        let mut reads = 0;
        loop {
            let peers = self.peers.load(Acquire);
            let forecast = self.forecast.load(Relaxed);
            let mode = self.mode.load(Relaxed);
            let next_window = self.next_window.load(Relaxed);
            fence(Acquire);
            reads += 1;
            let is_consistent = TaggedCount::unpack(peers).extra & 1 == 0 && self.peers.load(Relaxed) == peers;
            if is_consistent || reads >= READS_MAX {
                return [peers, forecast, mode, next_window];
            }
            spin_loop();
        }
    }

    /// Records that a client was refused for good in this window, so that later responses report nothing remaining.
    pub(crate) fn set_shown_full(&self) {
        update(&self.metadata, |word| CounterMetadata { is_shown_full: true, ..CounterMetadata::unpack(word) }.pack());
    }

    /// Turns a local counter into a shared one, and returns whether it was local. Clears the dirty flag, so the caller
    /// must mark the counter as changed again.
    pub(crate) fn share(&self) -> bool {
        let shared = |old: CounterMetadata| CounterMetadata { consistency: Consistency::Cluster, dirty: false, ..old };
        let change = |word| Some(CounterMetadata::unpack(word)).filter(|old| old.consistency == Consistency::Local);
        self.metadata.try_update(AcqRel, Relaxed, |word| change(word).map(|old| shared(old).pack())).is_ok()
    }

    pub(crate) fn set_named(&self) {
        update(&self.metadata, |word| CounterMetadata { named: true, ..CounterMetadata::unpack(word) }.pack());
    }

    /// Returns the counter's numbers. The caller holds the shard's lock.
    pub(crate) fn read(&self, period: AnyPeriod, now_ms: u64) -> AnyReading {
        let own = TaggedCount::unpack(self.own.load(SeqCst));
        let metadata = self.metadata();
        let history = CounterHistory::unpack(self.history.load(Acquire));
        let running = Window::at(period, now_ms / 1000);
        let number = own.tag.number_near(running.number);
        let window = if own.count == 0 { running } else { Window { number, ..running } };
        let back = history.tag.wrapping_sub(own.tag.low_8()) as i8;
        let is_recent = back != 0 && back.saturating_abs() < HISTORY_DISTANCE_MAX;
        let previous = is_recent.then(|| Window { number: number.saturating_add_signed(back.into()), ..running });
        CounterReading {
            key: self.key(),
            window,
            own: own.count,
            previous: previous.map(|window| (window, u64::from(history.count))),
            refused: history.refusals,
            limit: metadata.limit,
            consistency: metadata.consistency,
            has_refusals: metadata.refused_in(WindowTag::of(window.number)),
        }
    }

    /// Returns the latest window in which this node or a peer has counted a request. The caller holds the shard's lock.
    pub(crate) fn latest_window(&self, period: AnyPeriod, now_ms: u64) -> AnyWindow {
        let own = TaggedCount::unpack(self.own.load(Acquire));
        let peers = TaggedCount::unpack(self.peers.load(Relaxed));
        let later = peers.extra != 0 && peers.tag.after(own.tag) > 0;
        let running = Window::at(period, now_ms / 1000);
        Window { number: if later { peers.tag } else { own.tag }.number_near(running.number), ..running }
    }

    /// Returns the usage by this node and its peers in the latest window, divided by the limit. The caller holds the
    /// shard's lock.
    pub(crate) fn usage_ratio(&self, period: AnyPeriod, now_ms: u64) -> f64 {
        let running = Window::at(period, now_ms / 1000);
        let window = self.latest_window(period, now_ms).max(running);
        let state = CounterState {
            own: TaggedCount::unpack(self.own.load(Acquire)),
            metadata: self.metadata(),
            peers: TaggedCount::unpack(self.peers.load(Relaxed)),
            forecast: 0,
            mode: 0,
            next_window: self.next_window.load(Relaxed),
            history: self.history.load(Relaxed),
            window,
            tag: WindowTag::of(window.number),
        };
        let count = state.counts(now_ms).usage();
        let limit = self.metadata().limit;
        // Peers may report a counter without its limit.
        if limit == 0 { 0.0 } else { count as f64 / limit as f64 }
    }
}

/// Whether a hit need not wake the counter sync, and is within this node's part of the room in any role.
#[inline(always)]
fn may_stay_unreported(counts: &AlertCheck, is_watched: bool, hit: &CounterHit<'_>) -> bool {
    let unreported = counts.own.saturating_sub(counts.noted) + hit.units;
    (is_watched || !counts.is_due()) && unreported.saturating_mul(hit.parameters.safe_divisor()) <= counts.room
}

/// Returns the own count from which on a counter should get a display name: 8, or a tenth of the limit if that is less.
fn naming_threshold(limit: u64) -> u64 {
    limit.div_ceil(10).min(8)
}

fn update(word: &AtomicU64, change: impl Fn(u64) -> u64) {
    let _ = word.try_update(AcqRel, Relaxed, |old| Some(change(old)));
}
