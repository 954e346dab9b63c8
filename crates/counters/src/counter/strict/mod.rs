//! Counters of limits with `Consistency::Strict`: the whole cluster never admits more than the limit.
//!
//! A request spends a *permit*. A node that *opens* a window of a counter gets *base permits*: its *share* of the
//! limit. Nodes give permits to each other; one that has used more than it has is in *debt*. A share is *lost* in
//! windows whose permits may be spent already, as after a crash. `family`, `lease`, `lowering` and `carry` define
//! further terms. `tidegate_limits::escrow` moves the permits. Its proof that no limit is exceeded relies on these
//! properties:
//!
//! - A window that was dropped, or that is older than the two windows a counter keeps, is never opened again.
//! - A window that starts at or after `ShareSchedule::until_s`, or is longer than `set_longest` permits, is not opened.
//! - A window has the base permits of its latest limit. Spent and given permits are unchanged by a new limit.
//! - No permit is spent or given unless `set_families` has recorded the family of its counter.
//! - A request returns reserved permits at most once, and only to the window from which it took them. After a
//!   zero-downtime restart, the successor has that window (`predecessors`).
//! - With leases, no permit of a long window is spent unless the disk has recorded it (`lease`).
//! - After `close`, no permit is spent or given.
//!
//! All numbers of a counter, and the schedule, change under one lock per shard, so no permit can be spent twice.
//! Atomics would not do, because five numbers change together. The number of counters follows from
//! `CounterOptions::capacity`. When the table is full, further subjects are refused; no counter is evicted.

pub mod share;

mod account;
pub(super) mod carry;
mod credit;
mod decision;
mod division;
mod family;
mod lease;
mod lowering;
mod predecessors;
mod requests;
mod reservation;
mod saved;
mod shard;
mod shortage;
mod spent;
mod succession;
mod wait;

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

use smallvec::SmallVec;

pub use crate::counter::strict::account::CreditPermits;
pub use crate::counter::strict::account::Donation;
pub use crate::counter::strict::account::PermitProspect;
pub use crate::counter::strict::account::PermitReturns;
pub use crate::counter::strict::account::STRICT_LIMIT_MAX;
pub use crate::counter::strict::account::ShareSchedule;
pub use crate::counter::strict::account::StrictReading;
pub use crate::counter::strict::account::StrictStats;
pub use crate::counter::strict::account::WindowPermits;
pub use crate::counter::strict::carry::is_long;
pub use crate::counter::strict::family::{CounterFamily, RecordedFamilies, StrictSubject};
pub use crate::counter::strict::lowering::{ConfiguredLimit, Lowering, Lowerings};
pub use crate::counter::strict::saved::InheritedShare;
pub use crate::counter::strict::saved::LostWindows;
pub use crate::counter::strict::saved::SavedPermits;
pub use crate::counter::strict::saved::SavedWindow;
pub(crate) use crate::counter::strict::wait::PermitDeadline;
pub use crate::counter::strict::wait::PermitWait;
pub use crate::counter::strict::wait::ReservationWait;

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::Window;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::keys;
use crate::counter::limit::Limit;
use crate::counter::period::Period;
use crate::counter::strict::carry::{Carryover, CreditLookup, TWIN_MASK};
use crate::counter::strict::shard::StrictShard;
use crate::counter::strict::share::Share;
use crate::counter::strict::succession::ShardWindows;
use crate::counter::view::CounterName;

#[doc(hidden)]
pub use crate::counter::strict::{
    CreditPermits as CreditRights, PermitProspect as RightProspect, PermitWait as RightWait,
    SavedPermits as SavedRights, WindowPermits as WindowRights,
};

/// Number of shards. A lock is held for tens of nanoseconds, so with 64 shards two threads seldom need the same one.
const SHARDS: usize = 64;
/// Maximum number of display names.
const NAMES_MAX: u64 = 4_096;

/// The strict counters of a node, shared by its worker threads.
pub struct StrictCounters {
    shards: Box<[Mutex<StrictShard>]>,
    /// Whether a counter has changed since the last call of `drain_changed`.
    has_changes: AtomicBool,
    /// Whether the next change has to call `wakeup`.
    sleeping: AtomicBool,
    /// Length in seconds of the longest window that a request needed and that may not be opened yet; 0 if none.
    early_length_s: AtomicU64,
    /// Number of requests that were refused because their wait for a permit timed out.
    timed_out: AtomicU64,
    /// Cluster time in ms until which requests wait longer, because a node restarts.
    restart_until_ms: AtomicU64,
    /// Number of display names.
    names: AtomicU64,
    wakeup: OnceLock<Arc<dyn Fn() + Send + Sync>>,
    pub(super) carryover: Carryover,
}

impl StrictCounters {
    pub fn new(capacity: usize) -> StrictCounters {
        let share = capacity.div_ceil(SHARDS).max(Period::ALL.len());
        StrictCounters {
            shards: (0..SHARDS).map(|_| Mutex::new(StrictShard::new(share))).collect(),
            has_changes: AtomicBool::new(false),
            sleeping: AtomicBool::new(false),
            early_length_s: AtomicU64::new(0),
            timed_out: AtomicU64::new(0),
            restart_until_ms: AtomicU64::new(0),
            names: AtomicU64::new(0),
            wakeup: OnceLock::new(),
            carryover: Carryover::default(),
        }
    }

    /// Creates strict counters linked to `estimated`, so that a window keeps its count if its consistency changes.
    pub(super) fn beside(estimated: Arc<EstimatedCounters>, credit: CreditLookup, capacity: usize) -> StrictCounters {
        StrictCounters { carryover: Carryover::new(estimated, credit), ..StrictCounters::new(capacity) }
    }

    /// Returns the number of requests whose wait for a permit timed out, except while the node awaited its share.
    pub fn timed_out(&self) -> u64 {
        self.timed_out.load(Ordering::Relaxed)
    }

    /// Replaces the schedule. For windows that start before the current `until_s`, each share of the new schedule must
    /// contain that of the current one: they may be open already. Open windows get the additional base permits.
    pub fn set_schedule(&self, schedule: &ShareSchedule) {
        for shard in &self.shards {
            shard.locked().set_schedule(schedule);
        }
    }

    /// Sets the length in seconds of the longest window that may be opened, and adds `lost` to the windows in which
    /// this node gets no base permits. Waiting requests are woken only by the next `set_schedule`.
    pub fn set_longest(&self, longest_s: u64, lost: LostWindows) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            (shard.longest_s, shard.lost) = (longest_s, shard.lost.union(lost));
        }
    }

    /// Sets the counter families whose permits may be spent and given. Only `set_schedule` wakes waiting requests.
    pub fn set_families(&self, families: &RecordedFamilies) {
        let families = Arc::new(families.clone());
        self.shards.iter().for_each(|shard| shard.locked().families = families.clone());
    }

    /// Sets the recently lowered limits. A counter under one of them admits nothing until `settle` is called for it.
    pub fn set_lowerings(&self, lowerings: &Lowerings) {
        let lowerings = Arc::new(lowerings.clone());
        self.shards.iter().for_each(|shard| shard.locked().lowerings = lowerings.clone());
    }

    /// Returns the lowering of a limit that blocks a window until `settle` is called, and the window's new limit.
    pub fn unsettled(&self, key: u64, window: Window<AnyPeriod>) -> Option<(Lowering, u64)> {
        let shard = self.shard_by(key, window.period);
        let settlement =
            shard.counters.get(&key)?.settlement_in(window).filter(|settlement| !settlement.is_complete)?;
        let is_current = |it: &Lowering| shard.lowerings.get(&(it.to.family, it.to.period, it.to.limit)) == Some(it);
        Some((settlement.lowering.filter(is_current)?, settlement.limit))
    }

    /// Unblocks a window after its limit was lowered: the peers have confirmed that none of them has overspent.
    pub fn settle(&self, key: u64, window: Window<AnyPeriod>, lowering: Lowering) {
        if let Some((counter, _)) = self.shard_by(key, window.period).window_mut(key, window) {
            let settlement = counter.settlement(window);
            settlement.is_complete |= settlement.lowering == Some(lowering);
            counter.exhausted_in = None;
            counter.wake();
        }
    }

    /// Sets an upper bound for the limit of an open window; `None` removes the bound.
    pub fn set_ceiling(&self, key: u64, window: Window<AnyPeriod>, ceiling: Option<u64>) {
        if let Some((counter, _)) = self.shard_by(key, window.period).window_mut(key, window) {
            counter.settlement(window).ceiling = ceiling;
        }
    }

    /// Opens a window unless it is open, and gives it this limit. Returns its permits; `None` if it may not be opened
    /// or the table is full.
    pub fn set_limit(
        &self,
        key: u64,
        window: Window<AnyPeriod>,
        family: CounterFamily,
        limit: u64,
    ) -> Option<WindowPermits<AnyPeriod>> {
        self.shard_by(key, window.period).set_limit(key, window, family, limit).ok()
    }

    pub fn family(&self, key: u64, period: AnyPeriod) -> CounterFamily {
        self.shard_by(key, period).counters.get(&key).map_or(CounterFamily::UNKNOWN, |counter| counter.family)
    }

    /// Whether this node has lost its share in a window, as after a crash, and has inherited none from a peer.
    pub fn is_lost(&self, family: CounterFamily, window: Window<AnyPeriod>) -> bool {
        self.shards.iter().any(|shard| shard.locked().own_share(family, window).is_none())
            && self.inherited().iter().all(|share| share.in_window(window) == Share::EMPTY)
    }

    /// Enables `carry`: from now on, a window keeps its count when a limit becomes strict or ceases to be strict.
    pub fn carry_counts_over(&self) {
        self.carryover.turn_on();
    }

    /// The reverse of `twin_of`: returns the strict counter whose requests the estimated counter `key` also counts.
    pub fn counted_by(&self, key: u64, period: AnyPeriod) -> Option<StrictReading<AnyPeriod>> {
        self.read(key ^ TWIN_MASK, period).filter(|reading| reading.windows.iter().any(|permits| permits.limit > 0))
    }

    /// Returns the key of the estimated counter that also counts the requests of the strict counter with this key.
    pub fn twin_of(key: u64) -> u64 {
        key ^ TWIN_MASK
    }

    /// Returns the windows in which this node has lost its share in at least one shard, for counters of every family.
    pub fn lost(&self) -> LostWindows {
        self.shards.iter().fold(LostWindows::default(), |lost, shard| lost.union(shard.locked().lost))
    }

    /// Gives up this node's shares in all windows that may be open, unless there are no counters. Call it before the
    /// hash key changes: each subject then gets new counters, which would get the same base permits again.
    pub fn lose_open_windows(&self) {
        if self.stats().counters > 0 {
            for shard in &self.shards {
                let mut shard = shard.locked();
                let until_s = shard.schedule.until_s;
                shard.lose(until_s);
            }
        }
    }

    /// Sets where missing permits may come from, and thereby whether requests wait for them.
    pub fn set_prospect(&self, prospect: PermitProspect) {
        for shard in &self.shards {
            shard.locked().set_prospect(prospect);
        }
    }

    /// Returns the number of permits of a counter for which requests wait.
    pub fn waiting(&self, key: u64, period: AnyPeriod) -> u64 {
        self.shard_by(key, period).waiting(key)
    }

    /// Sets whether no permit of a window is expected from a peer. Requests without a permit are then refused at once.
    pub fn set_exhausted(&self, key: u64, window: Window<AnyPeriod>, is_exhausted: bool) {
        self.shard_by(key, window.period).set_exhausted(key, window, is_exhausted);
    }

    /// Removes and returns all permits when the process stops. Afterwards, no permit is spent or given.
    pub fn close(&self) -> SavedPermits {
        let mut saved = SavedPermits::default();
        for shard in &self.shards {
            shard.locked().close(&mut saved);
        }
        saved.inherited = self.inherited();
        saved
    }

    /// Restores the permits that `close` returned in the previous process, before any window is opened. `until_s` is
    /// from that process's schedule. If the permits are invalid or do not fit, the shares before `until_s` are lost.
    pub fn restore(&self, saved: &SavedPermits, until_s: u64) {
        let Some(windows) = by_shard(saved) else {
            return self.shards.iter().for_each(|shard| shard.locked().lose(until_s));
        };
        for (shard, windows) in self.shards.iter().zip(windows) {
            shard.locked().restore(windows, saved, until_s);
        }
        self.take_back_early_returns();
    }

    /// Adds the permits of a peer that has stopped. The peer's own shares must be among `saved.inherited`. Returns
    /// `false`, and adds nothing, if a saved window is invalid.
    pub fn inherit(&self, saved: &SavedPermits) -> bool {
        let Some(windows) = by_shard(saved) else { return false };
        let limited = |share: &InheritedShare| InheritedShare { ended_s: share.ended_s.max(saved.ended_s), ..*share };
        let shares: Vec<InheritedShare> = saved.inherited.iter().map(limited).collect();
        for (shard, windows) in self.shards.iter().zip(windows) {
            shard.locked().inherit(windows, &shares);
        }
        true
    }

    /// Returns the shares taken over from other processes, as far as every shard has them.
    pub fn inherited(&self) -> Vec<InheritedShare> {
        let mut shares = self.shards.first().map(|shard| shard.locked().inherited.clone()).unwrap_or_default();
        for shard in &self.shards {
            let shard = shard.locked();
            if shard.inherited != shares {
                shares.retain(|share| shard.inherited.contains(share));
            }
        }
        shares
    }

    /// While suspended, the node refuses all requests with strict limits, because its clock differs too much from the
    /// cluster's. The node keeps its permits, and can still give them to peers.
    pub fn suspend(&self, suspended: bool) {
        for shard in &self.shards {
            shard.locked().suspended = suspended;
        }
    }

    /// Returns this node's share in windows that start at `start_s`.
    pub fn share(&self, start_s: u64) -> Share {
        self.shards.first().map_or(Share::EMPTY, |shard| shard.locked().schedule.share(start_s))
    }

    /// Returns the length of the longest window that a request needed since the last call and that may not be opened
    /// yet; 0 if there was none.
    pub fn take_early_length_s(&self) -> u64 {
        self.early_length_s.swap(0, Ordering::AcqRel)
    }

    /// Appends the counters that may need permits, until `into` has `max` elements: those that have refused a request or
    /// let it wait, or have spent an eighth of their permits since they were last returned. Returns `false` if there
    /// are more.
    pub fn drain_changed_any(&self, into: &mut Vec<(u64, AnyPeriod)>, max: usize) -> bool {
        if !self.has_changes.swap(false, Ordering::AcqRel) {
            return true;
        }
        for shard in &self.shards {
            if !shard.locked().drain_changed(into, max) {
                self.has_changes.store(true, Ordering::Release);
                return false;
            }
        }
        true
    }

    /// Returns the numbers of a counter; `None` if it does not exist.
    pub fn read<P: Copy + Into<AnyPeriod>>(&self, key: u64, period: P) -> Option<StrictReading<P>> {
        self.shard_by(key, period).read(key).map(|reading| reading.with_period(period))
    }

    /// Returns this node's permits in one window of a counter; `None` if this node has not opened it.
    pub fn rights<P: Copy + Into<AnyPeriod>>(&self, key: u64, window: Window<P>) -> Option<WindowPermits<P>> {
        self.shard_by(key, window.period).permits(key, window.any()).map(|permits| permits.with_period(window.period))
    }

    /// Opens a window with the limit `limit` unless it is open. Returns `false` if it may not be opened or the table is
    /// full.
    pub fn open<P: Copy + Into<AnyPeriod>>(&self, key: u64, window: Window<P>, limit: u64) -> bool {
        self.shard_by(key, window.period).open(key, window.any(), limit.min(STRICT_LIMIT_MAX)).is_ok()
    }

    /// Adds permits that a peer gave to this node. Returns `false` if the window is not open here; the permits are lost
    /// then.
    pub fn receive<P: Copy + Into<AnyPeriod>>(&self, key: u64, window: Window<P>, more: u64) -> bool {
        self.shard_by(key, window.period).receive(key, window.any(), more)
    }

    /// Removes up to `wish` unspent permits from this node, to be given to a peer. This node keeps at least `need`
    /// unspent ones, or half of them if that is less. If this node has not opened the window, it is opened with the
    /// limit `limit`. `None` if it may not be opened or the table is full.
    pub fn give<P: Copy + Into<AnyPeriod>>(
        &self,
        key: u64,
        window: Window<P>,
        limit: u64,
        wish: u64,
        need: u64,
    ) -> Option<Donation> {
        self.shard_by(key, window.period).give(key, window.any(), limit, wish, need)
    }

    /// Frees the counters whose windows all ended at least 10 s ago. `now_ms` is cluster time.
    pub fn expire(&self, now_ms: u64) {
        for shard in &self.shards {
            let dropped_names = shard.locked().expire(now_ms);
            self.names.fetch_sub(dropped_names, Ordering::Relaxed);
        }
    }

    /// Calls `visit` with each counter until it returns `false`. One shard is locked at a time, and none during the
    /// calls.
    pub fn for_each_any(&self, mut visit: impl FnMut(&StrictReading<AnyPeriod>) -> bool) {
        for shard in &self.shards {
            let readings = shard.locked().all();
            if !readings.iter().all(&mut visit) {
                return;
            }
        }
    }

    pub fn stats(&self) -> StrictStats {
        let mut sum = StrictStats::default();
        for shard in &self.shards {
            let shard = shard.locked();
            sum.admitted += shard.stats.admitted;
            sum.refused += shard.stats.refused;
            sum.table_full += shard.stats.table_full;
            sum.closed += shard.stats.closed;
            sum.counters += shard.len();
        }
        sum
    }

    pub(crate) fn retain_names(&self, is_kept: &dyn Fn(&CounterName) -> bool) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            let removed = shard.counters.values_mut().filter_map(|it| it.name.take_if(|name| !is_kept(name)));
            self.names.fetch_sub(removed.count() as u64, Ordering::Relaxed);
        }
    }

    /// Gives the strict counters of a subject a display name, unless `NAMES_MAX` names exist. Returns `name` unused if
    /// the subject has no strict counter.
    pub(crate) fn set_name<P: Copy + Into<AnyPeriod>, N: FnOnce() -> CounterName>(
        &self,
        subject: u64,
        limits: &[Limit<P>],
        name: N,
    ) -> Option<N> {
        let mut shard = self.shard_of(subject);
        let keys = limits.iter().map(|limit| keys::key_of(subject, limit.period));
        let mut keys = keys.filter(|key| shard.contains(*key)).peekable();
        if keys.peek().is_none() {
            return Some(name);
        }
        if self.names.load(Ordering::Relaxed) < NAMES_MAX {
            let keys: SmallVec<[u64; 6]> = keys.collect();
            let name = name();
            let named = keys.iter().filter(|key| shard.set_name(**key, &name)).count();
            self.names.fetch_add(named as u64, Ordering::Relaxed);
        }
        None
    }

    pub(crate) fn on_wakeup(&self, wakeup: Arc<dyn Fn() + Send + Sync>) {
        let _ = self.wakeup.set(wakeup);
    }

    /// Makes the next change call the callback of `on_wakeup`. Returns `false`, and arms nothing, if a change is
    /// waiting already.
    pub(crate) fn arm_wakeup(&self) -> bool {
        self.sleeping.store(true, Ordering::SeqCst);
        let is_idle = !self.has_changes.load(Ordering::SeqCst);
        if !is_idle {
            self.sleeping.store(false, Ordering::SeqCst);
        }
        is_idle
    }

    /// Calls the callback of `on_wakeup` if it is armed.
    fn wake(&self) {
        if self.sleeping.swap(false, Ordering::SeqCst)
            && let Some(wakeup) = self.wakeup.get()
        {
            wakeup();
        }
    }

    fn shard_of(&self, subject: u64) -> MutexGuard<'_, StrictShard> {
        self.shards[shard_index(subject)].locked()
    }

    fn shard_by(&self, key: u64, period: impl Into<AnyPeriod>) -> MutexGuard<'_, StrictShard> {
        self.shard_of(keys::subject_of(key, period))
    }
}

fn shard_index(subject: u64) -> usize {
    // Not the lowest bits: they select a counter's place in the hash table of its shard.
    (subject >> 40) as usize % SHARDS
}

/// Returns the saved windows by the index of their shard; `None` if one is invalid.
fn by_shard(saved: &SavedPermits) -> Option<Vec<ShardWindows>> {
    let mut shards = vec![Vec::new(); SHARDS];
    for window in &saved.windows {
        let (key, permits) = window.read()?;
        shards[shard_index(keys::subject_of(key, permits.window.period))].push((key, permits));
    }
    Some(shards)
}

#[cfg(test)]
mod tests;
