//! Counts requests per subject and time window, and decides whether a request is within its limits.
//!
//! A *subject* is the hash of what is limited, such as a consumer. A *counter* belongs to one subject and period, and a
//! *hit* is one request at one counter. Plugins call the methods in [`decision`]. The crate's front page has all terms.
//!
//! The *own count* of a window is what this process has counted; it only grows. The *counter sync*, a background task,
//! *publishes* the counts of peers into the counter, with a *forecast* of their unreported requests. These numbers
//! alone decide a hit. A hit on one existing counter takes no lock and allocates nothing, unless running requests
//! *hold* (have reserved) units of that counter. Limits that the cluster must never exceed are decided by [`strict`]
//! instead.
//!
//! A counter is reused from window to window: the forecast needs the previous count, and no window should begin with an
//! allocation. Each count shares one word with its window, so it is never read as the count of another window.
//!
//! A [`Period`] is a unit of the calendar. An [`AnyPeriod`] may also be a length in seconds, with fixed or sliding
//! windows, or a billing period. The types that contain a period are generic over both.

mod admission;
mod any_period;
mod atomic;
pub mod attempt;
pub mod budget;
mod calendar;
mod cold;
pub mod consumption;
pub mod decision;
mod estimated;
mod keys;
mod limit;
mod names;
mod packed;
mod parameters;
mod penalty;
mod period;
pub mod quota;
mod reserved;
mod shadow;
pub mod shift;
mod siphash;
mod sketch;
mod sliding;
mod state;
mod stats;
mod stored;
pub mod strict;
mod table;
pub mod users;
pub mod verdict;
mod view;

use std::hash::BuildHasher;
use std::hash::Hasher;
use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use smallvec::SmallVec;
use uuid::Uuid;

pub use crate::counter::admission::alert::{unread_max, withheld_max};
pub use crate::counter::admission::check::guest_cap;
pub use crate::counter::admission::running::RunningAmounts;
pub use crate::counter::any_period::AnyPeriod;
pub use crate::counter::calendar::AnyWindow;
pub use crate::counter::calendar::Window;
pub use crate::counter::limit::AUXILIARY_LIMIT;
pub use crate::counter::limit::AnyLimit;
pub use crate::counter::limit::Charge;
pub use crate::counter::limit::Limit;
pub use crate::counter::limit::LimitHit;
pub use crate::counter::limit::Verdict;
pub use crate::counter::period::{Consistency, Period};
pub use crate::counter::shadow::{ShadowEntry, ShadowRefusals, ShadowedOperation, ShadowedSubject};
pub use crate::counter::sliding::WindowCounts;
pub use crate::counter::table::recall::StoredCount;
pub use crate::counter::table::received::{ReceivedCount, Sender};
pub use crate::counter::table::row::{GROUPS_MAX, Row};
pub use crate::counter::view::AnyReading;
pub use crate::counter::view::ChangeMarks;
pub use crate::counter::view::ColdReading;
pub use crate::counter::view::CounterHandle;
pub use crate::counter::view::CounterName;
pub use crate::counter::view::CounterReading;
pub use crate::counter::view::CounterStats;
pub use crate::counter::view::DrainStatus;
pub use crate::counter::view::PeerCounts;
#[doc(hidden)]
pub use crate::counter::view::PendingUnits;
pub use crate::counter::view::ScanCursor;
pub use crate::counter::view::{AdmissionHints, AdmissionMode};

#[doc(hidden)]
pub use crate::compat::usage;
#[doc(hidden)]
pub use crate::counter::view::PeerCounts as PeerUsage;
#[doc(hidden)]
pub use crate::in_flight as in_progress;

use crate::counter::admission::hit::HitKind;
use crate::counter::admission::owners::Reservations;
use crate::counter::admission::questions::OpenQuestions;
use crate::counter::atomic::Counter;
use crate::counter::consumption::anchors::EarlierAnchors;
use crate::counter::consumption::credits::Credits;
use crate::counter::consumption::thresholds::Outbox;
use crate::counter::estimated::{EstimatedCounters, RefusingLimits};
use crate::counter::limit::AdjustedLimits;
use crate::counter::strict::{CounterFamily, StrictCounters, StrictSubject};
use crate::counter::users::RecentUsers;
use crate::in_flight::InProgress;
use crate::usage::UsageMeter;

#[derive(Clone, Copy, Debug)]
pub struct CounterOptions {
    /// Maximum number of counters that are not strict, one per subject and period. Strict counters come on top: a
    /// quarter of this number, but at least 131,072 if `capacity` is at least 131,072.
    pub capacity: usize,
    /// Key of the subject hash: the same on all nodes of a cluster, and secret, so that no client can choose
    /// identifiers whose hashes collide.
    pub key: [u8; 16],
}

/// All counters of a node, shared by its worker threads.
pub struct Counters {
    /// Key of the subject hash, the low half first.
    key: [AtomicU64; 2],
    estimated: Arc<EstimatedCounters>,
    strict: StrictCounters,
    shadow: ShadowRefusals,
    in_progress: Arc<InProgress>,
    credits: Arc<Credits>,
    reservations: Reservations,
    meter: UsageMeter,
    outbox: Outbox,
    anchors: EarlierAnchors,
    users: RecentUsers,
    questions: OpenQuestions,
}

impl Counters {
    pub fn new(options: CounterOptions) -> Self {
        let key = u128::from_le_bytes(options.key);
        let estimated = Arc::new(EstimatedCounters::new(options.capacity));
        let credits = Arc::<Credits>::default();
        let shared = credits.clone();
        let credit = Box::new(move |subject, window| if shared.exist() { shared.parts(subject, window) } else { None });
        Counters {
            key: [key as u64, (key >> 64) as u64].map(AtomicU64::new),
            strict: StrictCounters::beside(estimated.clone(), credit, strict_capacity(options.capacity)),
            outbox: Outbox::new(estimated.clone()),
            anchors: EarlierAnchors::default(),
            estimated,
            shadow: ShadowRefusals::default(),
            in_progress: Arc::default(),
            credits,
            reservations: Reservations::default(),
            meter: UsageMeter::default(),
            users: RecentUsers::default(),
            questions: OpenQuestions::default(),
        }
    }

    /// Returns the keyed hash of a subject: route and service (nil if the limit is not scoped to one) and the
    /// identifier of the client. It is equal on all nodes of a cluster.
    // Not `#[inline]`: in a crate that is optimized for size, the hash takes five times the instructions.
    pub fn subject(&self, route: Uuid, service: Uuid, identifier: &[u8]) -> u64 {
        siphash::hash(&self.hash_key(), route, service, identifier)
    }

    /// Returns the key of the counter for a subject and period; it is the same on all nodes of a cluster.
    pub fn key(subject: u64, period: impl Into<AnyPeriod>) -> u64 {
        keys::key_of(subject, period)
    }

    /// Returns the subject of a counter key; the inverse of `key`.
    pub fn subject_of(key: u64, period: impl Into<AnyPeriod>) -> u64 {
        keys::subject_of(key, period)
    }

    /// Admits a request if it is within every limit, and then counts it in all of them; otherwise counts it in none.
    /// `limits` contains each period at most once. There is one exception, for limits that are not strict: if a peer,
    /// or a request with only that limit, exhausts a limit during the call, this request is refused, but may remain
    /// counted in earlier limits of the list. Strict limits need fixed windows, and treat every charge as
    /// `Charge::ONE`.
    ///
    /// The request counts in the window that contains `unix_ms`, corrected to cluster time, or in the following window
    /// if other requests have already moved the counter there. A caller that can wait uses `decide_rate`.
    #[inline]
    pub fn hit_any<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        charge: Charge,
        unix_ms: u64,
    ) -> Verdict {
        if consistency == Consistency::Strict {
            return self.strict.hit(StrictSubject { hash: subject, family: CounterFamily::UNKNOWN }, limits, unix_ms);
        }
        let hit = LimitHit { subject, consistency, charge, is_held: false };
        let mut refusing = RefusingLimits::new();
        let mut verdict = self.hit_at_once((&hit, HitKind::Only), limits, unix_ms, &mut refusing);
        if !verdict.admitted {
            self.estimated.refuse(&hit, (&refusing, 0), &mut verdict, unix_ms);
        }
        verdict
    }

    /// Returns the limits plus the subject's credits, minus the requests that the current windows admitted while the
    /// limits were strict. `None` if no limit changes.
    #[inline]
    fn adjust<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        unix_ms: u64,
    ) -> Option<AdjustedLimits> {
        let may_differ = self.credits.exist() || self.strict.carryover.is_on();
        may_differ.then(|| self.adjusted(subject, consistency, limits, unix_ms)).flatten()
    }

    #[inline(never)]
    fn adjusted<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        unix_ms: u64,
    ) -> Option<AdjustedLimits> {
        let at_ms = self.cluster_ms(unix_ms);
        AdjustedLimits::new(limits, |period| {
            let credits =
                self.credits.exist().then(|| self.credits.here(subject, Window::at(period, at_ms / 1000), at_ms));
            let spent = self.strict.carryover.strict_count(subject, consistency, period, unix_ms);
            i64::try_from(credits.map_or(0, |credits| credits.usage())).unwrap_or(i64::MAX) - spent.cast_signed()
        })
    }

    /// Returns the usage of each limit in its current window without counting anything, in the order of the limits.
    /// Not for limits with `Consistency::Strict`.
    pub fn usage(&self, subject: u64, consistency: Consistency, limits: &[Limit], unix_ms: u64) -> SmallVec<[u64; 6]> {
        let Some(adjusted) = self.adjust(subject, consistency, limits, unix_ms) else {
            return self.estimated.usage(subject, consistency, limits, unix_ms);
        };
        let mut usage = self.estimated.usage(subject, consistency, &adjusted.limits, unix_ms);
        adjusted.restore(&mut usage);
        usage
    }

    /// Adds `charge.amount` to the counters, even if that exceeds a limit. A limit that is already reached is charged
    /// only with `charge.has_penalty`. Not for strict limits. Returns whether the caller should call `set_name`.
    pub fn charge<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit<P>],
        charge: Charge,
        unix_ms: u64,
    ) -> bool {
        match self.adjust(subject, consistency, limits, unix_ms) {
            None => self.estimated.add(subject, consistency, limits, charge, unix_ms),
            Some(adjusted) => self.estimated.add(subject, consistency, &adjusted.limits, charge, unix_ms),
        }
    }

    /// Returns the counts of a subject, less its credits, without counting anything. Not for strict limits.
    pub fn window_counts(
        &self,
        subject: u64,
        consistency: Consistency,
        period: AnyPeriod,
        unix_ms: u64,
    ) -> WindowCounts {
        let mut counts = self.estimated.counts(subject, consistency, period, unix_ms);
        if self.credits.exist() {
            let credits = self.credits.here(subject, counts.window, counts.at_ms);
            counts.current = counts.current.saturating_sub(credits.current);
            counts.previous = counts.previous.saturating_sub(credits.previous);
        }
        counts
    }

    /// Stores a display name for the counters of a subject. To be called after a verdict with `needs_name`. Up to 4,096
    /// names are kept.
    pub fn set_name<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: u64,
        limits: &[Limit<P>],
        name: impl FnOnce() -> CounterName,
    ) {
        let Some(name) = self.strict.set_name(subject, limits, name) else { return };
        let name = name();
        for limit in limits {
            let key = Self::key(subject, limit.period);
            let named = self.find(key).and_then(|handle| self.estimated.table.with(handle, Counter::set_named));
            if named.is_some() {
                self.estimated.table.names.add(key, &name);
            }
        }
    }

    /// Returns the display name of a counter. `None` if this node has admitted too few requests for a name, or already
    /// keeps the maximum number of names. The names of strict counters are in `StrictReading`.
    pub fn name_of(&self, key: u64) -> Option<CounterName> {
        self.estimated.table.names.find(key)
    }

    /// Appends up to `max` shared counters that were hit since the last call; once a `CounterSync` runs, only those
    /// that it watches (see `cold`). Read their counts after this call: a later hit queues the counter again.
    pub fn drain(&self, into: &mut Vec<CounterHandle>, max: usize) -> DrainStatus {
        let take = |entry| into.extend(self.estimated.table.take(entry));
        DrainStatus { overflowed: self.estimated.dirty.drain(max, take) }
    }

    /// Returns the numbers of a counter; `None` if it no longer exists. `now_ms` is cluster time.
    pub fn read_any(&self, handle: CounterHandle, now_ms: u64) -> Option<AnyReading> {
        self.estimated.table.with_period(handle, |counter, period| counter.read(period, now_ms))
    }

    /// Returns the handle of the counter with this key, if it exists. Does not find strict counters.
    pub fn find(&self, key: u64) -> Option<CounterHandle> {
        self.estimated.table.find(key).map(|(entry, _)| CounterHandle { entry, key })
    }

    /// Returns the counter of a key that a peer reported, creating it with `Consistency::Cluster` if this node has
    /// none. `None` if the table is full.
    pub fn open(&self, key: u64, period: impl Into<AnyPeriod>, limit: u64, now_ms: u64) -> Option<CounterHandle> {
        let window = AnyWindow::at(period.into(), now_ms / 1000);
        let (entry, _) = self.estimated.table.obtain(key, (window, limit, Consistency::Cluster), now_ms)?;
        Some(CounterHandle { entry, key })
    }

    /// Stores the counts that peers reported for a counter. Returns `false`, and changes nothing, if the counter no
    /// longer exists or has a different period, if the window has not begun, or if a later window was published.
    pub fn publish<P: Copy + Into<AnyPeriod>>(
        &self,
        handle: CounterHandle,
        usage: &PeerCounts<P>,
        now_ms: u64,
    ) -> bool {
        self.publish_with_hints(handle, (usage, AdmissionHints::default()), now_ms)
    }

    /// Stores what peers counted in the window before `window`, which must be the one that was published last. Does
    /// nothing if the counter is not sliding, or if a higher number was stored before.
    pub fn publish_previous(&self, handle: CounterHandle, window: AnyWindow, count: u64) {
        if window.period.is_sliding() {
            self.estimated.table.with_period(handle, |counter, period| {
                if period == window.period {
                    counter.publish_previous(window, count);
                }
            });
        }
    }

    /// Returns up to `entries_max` further counters of a pass over the whole table, and clears their dirty flags. An
    /// empty result ends the pass; the next call begins a new one.
    pub fn scan(&self, cursor: &mut ScanCursor, entries_max: usize) -> impl Iterator<Item = CounterHandle> + use<> {
        self.estimated.table.scan(cursor, entries_max).into_iter()
    }

    /// Frees counters whose window ended longer ago than `AnyPeriod::grace_s`.
    /// Checks at most `entries_max` entries and continues at `cursor` in the next call.
    pub fn expire(&self, cursor: &mut ScanCursor, now_ms: u64, entries_max: usize) {
        self.estimated.table.expire(cursor, now_ms, entries_max);
    }

    /// Sets the clock correction in ms: cluster time minus this node's Unix time. Cluster time follows the median clock
    /// of all nodes.
    pub fn set_offset_ms(&self, offset_ms: i64) {
        self.estimated.parameters.set_offset_ms(offset_ms);
    }

    /// Records the present cluster time. Request times that differ from it by more than 5 s are corrected towards it.
    #[doc(hidden)]
    pub fn set_time(&self, cluster_ms: u64) {
        self.estimated.parameters.set_time(cluster_ms);
    }

    /// Sets the number of nodes that share the limits, this one included. Until `guard_until_ms`, this node admits only
    /// its share in windows that began before `boot_ms`: peers may still have to report the requests that its previous
    /// process admitted. Both times are Unix ms of cluster time.
    pub fn set_peers(&self, nodes: u32, guard_until_ms: u64, boot_ms: u64) {
        self.estimated.parameters.set_peers(nodes, guard_until_ms, boot_ms);
    }

    /// Sets the callback that wakes the task which reports counts to peers. After `arm_wakeup`, the first hit that has
    /// to be reported calls it. Only the first callback that is set is used.
    pub fn on_wakeup(&self, wakeup: Arc<dyn Fn() + Send + Sync>) {
        self.strict.on_wakeup(wakeup.clone());
        self.estimated.dirty.on_wakeup(wakeup);
    }

    /// Arms the callback of `on_wakeup`. Returns `false`, and does not arm it, if changed counters are waiting to be
    /// drained.
    pub fn arm_wakeup(&self) -> bool {
        self.estimated.dirty.arm_wakeup() && self.strict.arm_wakeup()
    }

    pub fn stats(&self) -> CounterStats {
        let strict = self.strict.stats();
        CounterStats {
            admitted: self.estimated.stats.sum(|shard| &shard.admitted) + strict.admitted,
            refused: self.estimated.stats.sum(|shard| &shard.refused) + strict.refused,
            forecast_refused: self.estimated.stats.sum(|shard| &shard.forecast_refused),
            strict_refused: strict.refused,
            sketched: self.estimated.stats.sum(|shard| &shard.sketched),
            evicted: self.estimated.table.evicted(),
            counters: self.estimated.table.len() as u64 + strict.counters,
            capacity: self.estimated.table.capacity() as u64,
            names: self.estimated.table.names.len() as u64,
        }
    }

    /// Returns the subjects that limits in shadow mode would have refused.
    pub fn shadow(&self) -> &ShadowRefusals {
        &self.shadow
    }

    /// Returns the counters of limits with `Consistency::Strict`.
    pub fn strict(&self) -> &StrictCounters {
        &self.strict
    }

    /// Returns the credits and resets, which raise limits.
    pub fn credits(&self) -> &Credits {
        &self.credits
    }

    /// Returns the queue of undelivered webhooks that report a crossed quota threshold.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Returns the limit, plus credits, of a counter's last request. It reveals a plan that only a client's token
    /// names.
    pub fn last_limit(&self, key: u64, consistency: Consistency, now_ms: u64) -> Option<u64> {
        let key = if consistency == Consistency::Strict { StrictCounters::twin_of(key) } else { key };
        Some(self.read_any(self.find(key)?, now_ms)?.limit)
    }

    /// Returns the earlier billing dates of consumers whose billing date has changed.
    pub fn anchors(&self) -> &EarlierAnchors {
        &self.anchors
    }

    /// Returns the cluster time in ms for the present Unix time of this node. In a cluster, it is at most a few seconds
    /// off even if the clock has just jumped.
    pub fn cluster_ms(&self, unix_ms: u64) -> u64 {
        self.estimated.parameters.cluster_ms(unix_ms)
    }

    /// Returns the usage that is recorded for invoices.
    pub fn meter(&self) -> &UsageMeter {
        &self.meter
    }

    /// Returns the requests in progress.
    pub fn in_progress(&self) -> &Arc<InProgress> {
        &self.in_progress
    }
}

impl Default for Counters {
    /// Returns counters for a node without peers: at most a million, with a random key.
    fn default() -> Self {
        Counters::new(CounterOptions::default())
    }
}

impl Default for CounterOptions {
    /// Returns options for a million counters and a random key.
    fn default() -> Self {
        let half = || RandomState::new().build_hasher().finish().to_le_bytes();
        let mut key = [0; 16];
        key[..8].copy_from_slice(&half());
        key[8..].copy_from_slice(&half());
        CounterOptions { capacity: 1 << 20, key }
    }
}

impl std::fmt::Debug for Counters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Counters").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

/// Returns the capacity for strict counters. They are never evicted, so even a small machine gets room for 100,000.
fn strict_capacity(capacity: usize) -> usize {
    const USUAL_MIN: usize = 1 << 17;
    if capacity < USUAL_MIN { capacity / 4 } else { USUAL_MIN.max(capacity / 4) }
}

#[cfg(test)]
mod tests;
