//! One shard of the strict counters: everything that is protected by one lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::fast::FixedState;
use smallvec::SmallVec;
use tokio::sync::{Notify, watch};

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::strict::account::Donation;
use crate::counter::strict::account::PermitProspect;
use crate::counter::strict::account::ReturnedPermits;
use crate::counter::strict::account::STRICT_LIMIT_MAX;
use crate::counter::strict::account::ShareSchedule;
use crate::counter::strict::account::StrictReading;
use crate::counter::strict::account::StrictStats;
use crate::counter::strict::account::WindowPermits;
use crate::counter::strict::family::CounterFamily;
use crate::counter::strict::family::RecordedFamilies;
use crate::counter::strict::lowering::Lowerings;
use crate::counter::strict::lowering::Settlement;
use crate::counter::strict::saved::InheritedShare;
use crate::counter::strict::saved::LostWindows;
use crate::counter::strict::share::Share;
use crate::counter::view::CounterName;

/// Time in seconds for which a counter is kept after its last window ended, for late requests and late permits from
/// peers.
const GRACE_S: u64 = 10;
/// Number of windows that a counter keeps.
const WINDOWS_MAX: usize = 2;
/// Admitted requests are reported to the escrow once the unspent permits have changed by their number divided by this.
const REPORT_DIVISOR: u64 = 8;

pub(crate) struct StrictShard {
    /// The schedule of this node's shares; every shard has a copy.
    pub schedule: ShareSchedule,
    /// Windows that are longer than this many seconds must not be opened yet.
    pub longest_s: u64,
    /// Windows in which the schedule gives no permits.
    pub lost: LostWindows,
    pub inherited: Vec<InheritedShare>,
    pub families: Arc<RecordedFamilies>,
    pub lowerings: Arc<Lowerings>,
    /// Whether `close` has removed all permits, because the process stops.
    pub is_closed: bool,
    pub prospect: PermitProspect,
    /// The unshifted periods in whose current windows part of the limit belongs to no connected node. Each has the
    /// combined size of the connected peers' shares, out of `SHARE_PLACES`.
    pub shortages: Vec<(AnyPeriod, u32)>,
    /// Whether all requests are refused, even if there are permits.
    pub suspended: bool,
    pub stats: StrictStats,
    /// The counters by key. Keys are keyed hashes already, so clients cannot cause collisions and a fast hasher is
    /// safe.
    pub(super) counters: HashMap<u64, StrictCounter, FixedState>,
    /// The permits that peers have reported as spent, by key and window. Only windows with transfers have an entry.
    pub(super) spent_at_peers: HashMap<(u64, AnyWindow), u64, FixedState>,
    /// The admitted permits that requests in draining processes may still return, by key and window.
    pub(super) lent: HashMap<(u64, AnyWindow), u64, FixedState>,
    /// Finished reservations whose windows are not open in this process. They wait for `restore`, or after `close` for
    /// being sent to the successor.
    pub(super) returned: Vec<ReturnedPermits>,
    /// Counters that changed since they were last drained.
    pub changed: Vec<(u64, AnyPeriod)>,
    /// For each `AnyPeriod::class`, the end in Unix seconds of the newest window whose counter was freed. Windows that
    /// end no later are not opened again.
    pub(super) dropped_until_s: [u64; 6],
    /// Wakes the requests that wait for their windows to open.
    pub opening: watch::Sender<()>,
    pub(super) leases: ShardLeases,
    /// Maximum number of counters.
    pub(super) capacity: usize,
}

#[derive(Default)]
pub(super) struct StrictCounter {
    /// Newest first, at most two: clocks of nodes differ slightly, so a window may begin before the previous one has
    /// ended.
    pub windows: SmallVec<[WindowPermits<AnyPeriod>; WINDOWS_MAX]>,
    /// The counter's family. `UNKNOWN` until `StrictShard::set_limit` has checked that the family is recorded on the
    /// disk.
    pub family: CounterFamily,
    /// Number of the newest window that was removed from `windows`.
    newest_dropped: Option<u32>,
    /// Whether the counter is in `StrictShard::changed`.
    pub is_listed: bool,
    /// The unspent permits of the newest window when it was opened, or when the counter was last drained.
    seen_spare: u64,
    /// Number of the window in which no permit is expected from a peer.
    pub exhausted_in: Option<u32>,
    /// Wakes the requests that wait for a permit; each of them has a receiver.
    pub waiting: Option<watch::Sender<()>>,
    pub name: Option<Box<CounterName>>,
    /// `None` unless requests have tried to reserve permits.
    pub reserved: Option<Box<ReservedPermits>>,
    pub lease: CounterLease,
    settlement: Option<Box<Settlement>>,
}

/// The reservations of one counter.
#[derive(Default)]
pub(super) struct ReservedPermits {
    /// The part of the admitted permits that requests may still return, by the number of the window; newest last.
    by_window: SmallVec<[(u32, u64); WINDOWS_MAX]>,
    /// Number of permits for which requests wait.
    pub awaited: Arc<AtomicU64>,
}

/// The state of a shard's lease writes, which record permits on the disk before they are spent (see `lease`).
#[derive(Default)]
pub(super) struct ShardLeases {
    /// Whether permits of long windows must be recorded on the disk before they are spent.
    pub is_on: bool,
    /// Keys of the counters whose lease has to be written to the disk.
    pub due: Vec<u64>,
    /// The windows of the write in progress, each with the value that `CounterLease::recorded` gets when it is
    /// confirmed.
    pub writing: Vec<(u64, AnyWindow, u64)>,
    /// Notified when a key is added to `due`.
    pub wake: Arc<Notify>,
}

/// How many permits one counter may use before it needs another disk write (see `lease`).
#[derive(Default)]
pub(super) struct CounterLease {
    /// For each window of the counter, the maximum of admitted plus given permits that the record on the disk allows.
    pub recorded: [u64; 2],
    /// Number of permits that the latest request asked for. 0 if there was no request; the counter then needs no lease.
    pub claim: u64,
    /// Whether the counter is in `ShardLeases::due`.
    pub is_due: bool,
}

/// Why a window cannot be opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpenError {
    /// The window starts at or after `ShareSchedule::until_s`, or is longer than `StrictShard::longest_s`, or the
    /// counter's family is not recorded on the disk yet.
    NotYet,
    /// The window is older than those that the counter keeps, or it was dropped before, or the shard is closed.
    Past,
    /// The shard has reached its capacity.
    Full,
    /// The node is suspended.
    Suspended,
}

impl StrictShard {
    pub fn new(capacity: usize) -> StrictShard {
        StrictShard {
            schedule: ShareSchedule::default(),
            longest_s: u64::MAX,
            lost: LostWindows::default(),
            inherited: Vec::new(),
            families: Arc::new(RecordedFamilies::all()),
            lowerings: Arc::default(),
            is_closed: false,
            prospect: PermitProspect::None,
            shortages: Vec::new(),
            suspended: false,
            stats: StrictStats::default(),
            counters: HashMap::default(),
            spent_at_peers: HashMap::default(),
            lent: HashMap::default(),
            returned: Vec::new(),
            changed: Vec::new(),
            dropped_until_s: [0; 6],
            opening: watch::Sender::new(()),
            leases: ShardLeases::default(),
            capacity,
        }
    }

    pub fn len(&self) -> u64 {
        self.counters.len() as u64
    }

    pub fn contains(&self, key: u64) -> bool {
        self.counters.contains_key(&key)
    }

    /// Replaces the schedule. Where the share of an open window has grown, the window gets the additional base permits.
    pub fn set_schedule(&mut self, schedule: &ShareSchedule) {
        let has_other_shares = self.schedule.shares != schedule.shares;
        self.schedule.clone_from(schedule);
        self.opening.send_replace(());
        if !has_other_shares {
            return;
        }
        for counter in self.counters.values_mut() {
            let family = counter.family;
            let is_lost = |window| self.lost.contains(window) || self.families.is_lost(family, window);
            for permits in counter.windows.iter_mut().filter(|permits| !is_lost(permits.window)) {
                permits.base = permits.base.max(schedule.share(permits.window.start_s()).rights(permits.limit));
            }
            counter.wake();
        }
    }

    pub fn set_prospect(&mut self, prospect: PermitProspect) {
        self.prospect = prospect;
        self.counters.values().for_each(StrictCounter::wake);
    }

    /// Returns the number of permits of a counter for which requests wait.
    pub fn waiting(&self, key: u64) -> u64 {
        self.counters.get(&key).map_or(0, StrictCounter::awaited)
    }

    pub fn set_exhausted(&mut self, key: u64, window: AnyWindow, is_exhausted: bool) {
        let Some((counter, _)) = self.window_mut(key, window) else { return };
        if !is_exhausted {
            counter.exhausted_in = counter.exhausted_in.filter(|number| *number != window.number);
        } else if counter.exhausted_in < Some(window.number) {
            counter.exhausted_in = Some(window.number);
            counter.wake();
        }
    }

    /// Appends changed counters until `into` has `max` elements. Returns `false` if there are more.
    pub fn drain_changed(&mut self, into: &mut Vec<(u64, AnyPeriod)>, max: usize) -> bool {
        while into.len() < max
            && let Some((key, period)) = self.changed.pop()
        {
            if let Some(counter) = self.counters.get_mut(&key) {
                counter.is_listed = false;
                counter.seen_spare = counter.windows.first().map_or(0, WindowPermits::spare);
                into.push((key, period));
            }
        }
        self.changed.is_empty()
    }

    pub fn read(&self, key: u64) -> Option<StrictReading<AnyPeriod>> {
        self.counters.get(&key).map(|counter| counter.reading(key))
    }

    pub fn all(&self) -> Vec<StrictReading<AnyPeriod>> {
        self.counters.iter().map(|(key, counter)| counter.reading(*key)).collect()
    }

    pub fn permits(&self, key: u64, window: AnyWindow) -> Option<WindowPermits<AnyPeriod>> {
        let counter = self.counters.get(&key)?;
        counter.windows.iter().find(|permits| permits.window == window).copied()
    }

    /// Adds permits that a peer gave to this node. Returns `false` if the window is not open.
    pub fn receive(&mut self, key: u64, window: AnyWindow, more: u64) -> bool {
        let Some((counter, at)) = self.window_mut(key, window) else { return false };
        let permits = &mut counter.windows[at];
        permits.received = permits.received.saturating_add(more).min(STRICT_LIMIT_MAX);
        counter.wake();
        self.request_record(key, window.period);
        true
    }

    /// Removes up to `wish` unspent permits, to be given to a peer. At least `need` of them remain, or half if that is
    /// less. `None` if the window cannot be opened, or if the counter's family is not known to be recorded on the disk.
    pub fn give(&mut self, key: u64, window: AnyWindow, limit: u64, wish: u64, need: u64) -> Option<Donation> {
        self.open(key, window, limit.min(STRICT_LIMIT_MAX)).ok()?;
        let is_any_recorded = self.families.contains(CounterFamily::UNKNOWN, window.period);
        let (counter, at) = self.window_mut(key, window)?;
        if counter.family == CounterFamily::UNKNOWN && !is_any_recorded {
            return None;
        }
        let permits = &mut counter.windows[at];
        let spare = permits.spare();
        let given = wish.min(spare - need.min(spare.div_ceil(2)));
        permits.given += given;
        self.renew_lease(key, window);
        Some(Donation { given, spare: spare - given })
    }

    /// Frees expired counters. Returns how many of them had a display name.
    pub fn expire(&mut self, now_ms: u64) -> u64 {
        self.spent_at_peers.retain(|(_, window), _| window.end_s().saturating_add(GRACE_S) > now_ms / 1000);
        self.returned.retain(|returned| returned.window.end_s() > now_ms / 1000);

        let dropped_until_s = &mut self.dropped_until_s;
        let mut dropped_names = 0;
        self.counters.retain(|_, counter| {
            let Some(newest) = counter.windows.first().map(|permits| permits.window) else { return false };
            let over = newest.end_s().saturating_add(GRACE_S) <= now_ms / 1000;
            if over {
                let until_s = &mut dropped_until_s[newest.period.class()];
                *until_s = (*until_s).max(newest.end_s());
                dropped_names += u64::from(counter.name.is_some());
            }
            !over
        });
        dropped_names
    }

    /// Returns the admitted permits of a window that requests in draining processes may still return.
    pub fn lent(&self, key: u64, window: AnyWindow) -> u64 {
        self.lent.get(&(key, window)).copied().unwrap_or(0)
    }

    /// Names a counter unless it has a name. Returns whether it had none.
    pub fn set_name(&mut self, key: u64, name: &CounterName) -> bool {
        let Some(counter) = self.counters.get_mut(&key) else { return false };
        let was_unnamed = counter.name.is_none();
        counter.name.get_or_insert_with(|| Box::new(name.clone()));
        was_unnamed
    }

    /// Returns a counter and the position of one of its windows.
    pub(super) fn window_mut(&mut self, key: u64, window: AnyWindow) -> Option<(&mut StrictCounter, usize)> {
        let counter = self.counters.get_mut(&key)?;
        let at = counter.windows.iter().position(|permits| permits.window == window)?;
        Some((counter, at))
    }

    /// Opens a window unless it is open, and sets its limit, capped by `Settlement::ceiling`. Returns its permits.
    pub fn set_limit(
        &mut self,
        key: u64,
        window: AnyWindow,
        family: CounterFamily,
        limit: u64,
    ) -> Result<WindowPermits<AnyPeriod>, OpenError> {
        let counter = self.counters.get(&key);
        let known = counter.map(|counter| counter.family).filter(|known| *known != CounterFamily::UNKNOWN);
        if known.is_none() && !self.families.contains(family, window.period) {
            return Err(OpenError::NotYet);
        }
        let ceiling = counter.and_then(|counter| counter.settlement_in(window)?.ceiling);
        let family = known.unwrap_or(family);
        let limit = limit.min(ceiling.unwrap_or(STRICT_LIMIT_MAX));
        let unchanged = |permits: &&WindowPermits<AnyPeriod>| (permits.window, permits.limit) == (window, limit);
        if let Some(permits) = counter.filter(|it| it.family == family).and_then(|it| it.windows.iter().find(unchanged))
        {
            return Ok(*permits);
        }
        self.open(key, window, limit)?;
        let permits = self.permits_with(key, window, family, limit);
        let (counter, at) = self.window_mut(key, window).ok_or(OpenError::Past)?;
        if limit > counter.windows[at].limit {
            counter.exhausted_in = None;
        }
        counter.family = family;
        counter.windows[at] = permits;
        Ok(permits)
    }

    /// Opens a window unless it is open.
    pub fn open(&mut self, key: u64, window: AnyWindow, limit: u64) -> Result<(), OpenError> {
        let counter = self.counters.get(&key);
        let family = counter.map_or(CounterFamily::UNKNOWN, |counter| counter.family);
        let (windows, newest_dropped) =
            counter.map_or((&[][..], None), |counter| (&counter.windows[..], counter.newest_dropped));
        if windows.iter().any(|permits| permits.window == window) {
            return Ok(());
        }
        let oldest = windows.get(WINDOWS_MAX - 1).map(|permits| permits.window.number);
        if newest_dropped.max(oldest) >= Some(window.number)
            || window.end_s() <= self.dropped_until_s[window.period.class()]
            || self.is_closed
        {
            return Err(OpenError::Past);
        }
        if window.start_s() >= self.schedule.until_s || window.period.length_s() > self.longest_s {
            return Err(OpenError::NotYet);
        }
        self.insert(key, self.permits_with(key, window, family, limit))
    }

    /// Returns the permits that a window has under this limit, whether it is open or not.
    pub(super) fn permits_with(
        &self,
        key: u64,
        window: AnyWindow,
        family: CounterFamily,
        limit: u64,
    ) -> WindowPermits<AnyPeriod> {
        let none = WindowPermits { window, limit: 0, base: 0, received: 0, given: 0, admitted: 0, refused: 0 };
        let before = self.permits(key, window).unwrap_or(none);
        let base = self.own_share(family, window).map_or(before.base, |share| share.rights(limit));
        let inherited = |limit| inherited_permits(&self.inherited, window, limit);
        WindowPermits { limit, base, ..before }.plus(inherited(limit) - inherited(before.limit))
    }

    /// Returns this node's share in a window; `None` if the node has lost the share, for example in a crash.
    pub(super) fn own_share(&self, family: CounterFamily, window: AnyWindow) -> Option<Share> {
        let is_lost = self.lost.contains(window) || self.families.is_lost(family, window);
        (!is_lost).then(|| self.schedule.share(window.start_s()))
    }

    /// Adds a window that is not open, and its counter if necessary.
    pub(super) fn insert(&mut self, key: u64, permits: WindowPermits<AnyPeriod>) -> Result<(), OpenError> {
        if self.counters.len() >= self.capacity && !self.counters.contains_key(&key) {
            return Err(OpenError::Full);
        }
        self.counters.entry(key).or_default().open(permits);
        Ok(())
    }
}

/// Returns the permits that inherited shares give in a window.
pub(super) fn inherited_permits(shares: &[InheritedShare], window: AnyWindow, limit: u64) -> i64 {
    let shares = shares.iter().map(|share| share.in_window(window)).filter(|share| *share != Share::EMPTY);
    shares.map(|share| share.rights(limit)).sum::<u64>().min(limit).cast_signed()
}

impl ReservedPermits {
    pub fn in_window(&self, window: AnyWindow) -> u64 {
        self.by_window.iter().find(|(number, _)| *number == window.number).map_or(0, |(_, reserved)| *reserved)
    }

    /// Applies `change` to the number of reserved permits in an open window.
    pub fn change(&mut self, window: AnyWindow, change: impl FnOnce(u64) -> u64) {
        let reserved = change(self.in_window(window));
        self.by_window.retain(|(number, _)| *number != window.number);
        if self.by_window.len() == WINDOWS_MAX {
            self.by_window.remove(0);
        }
        let at = self.by_window.partition_point(|(number, _)| *number < window.number);
        self.by_window.insert(at, (window.number, reserved));
    }
}

impl StrictCounter {
    /// Makes the waiting requests try again.
    pub fn wake(&self) {
        if let Some(waiting) = &self.waiting {
            waiting.send_replace(());
        }
    }

    /// Whether the escrow has to see the counter, which has `spare` unspent permits after it has admitted a request. The
    /// fewer permits are left, the more often it does; for the last few, after each request.
    #[inline]
    pub fn is_report_due(&self, spare: u64) -> bool {
        !self.is_listed && spare.abs_diff(self.seen_spare).saturating_mul(REPORT_DIVISOR) >= self.seen_spare
    }

    /// Returns the `Settlement` of a window, creating it if necessary. A counter has only one, so that of another
    /// window is dropped.
    pub fn settlement(&mut self, window: AnyWindow) -> &mut Settlement {
        self.settlement.take_if(|settlement| settlement.window_number != window.number);
        let new = || Box::new(Settlement { window_number: window.number, ..Settlement::default() });
        self.settlement.get_or_insert_with(new)
    }

    pub fn settlement_in(&self, window: AnyWindow) -> Option<&Settlement> {
        self.settlement.as_deref().filter(|settlement| settlement.window_number == window.number)
    }

    pub fn waiting_count(&self) -> u64 {
        self.waiting.as_ref().map_or(0, |waiting| waiting.receiver_count() as u64)
    }

    /// Returns the number of permits for which requests wait. Each waits for one, unless it is a reservation.
    pub fn awaited(&self) -> u64 {
        let reserved = self.reserved.as_ref().map_or(0, |reserved| reserved.awaited.load(Ordering::Relaxed));
        reserved.max(self.waiting_count())
    }

    /// Adds a window. If the counter already has two, the older one is removed; the new window must be newer than that
    /// one.
    fn open(&mut self, permits: WindowPermits<AnyPeriod>) {
        if self.windows.len() == WINDOWS_MAX
            && let Some(dropped) = self.windows.pop()
        {
            self.newest_dropped = Some(dropped.window.number);
        }
        let at = self.windows.partition_point(|other| other.window.number > permits.window.number);
        self.windows.insert(at, permits);
        self.seen_spare = self.windows[0].spare();
        let [newest, _] = self.lease.recorded;
        self.lease.recorded = if at == 0 { [0, newest] } else { [newest, 0] };
    }

    fn reading(&self, key: u64) -> StrictReading<AnyPeriod> {
        StrictReading { key, windows: self.windows.to_vec(), name: self.name.as_deref().cloned() }
    }
}
