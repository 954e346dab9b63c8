//! One shard of the strict counters: everything that is protected by one lock.

use std::collections::HashMap;

use foldhash::fast::FixedState;
use smallvec::SmallVec;
use tokio::sync::watch;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys;
use crate::counter::limit::Limit;
use crate::counter::limit::Verdict;
use crate::counter::strict::account::Donation;
use crate::counter::strict::account::RightProspect;
use crate::counter::strict::account::STRICT_LIMIT_MAX;
use crate::counter::strict::account::ShareSchedule;
use crate::counter::strict::account::StrictReading;
use crate::counter::strict::account::StrictStats;
use crate::counter::strict::account::WindowRights;
use crate::counter::strict::saved::InheritedShare;
use crate::counter::strict::saved::LostWindows;
use crate::counter::view::CounterName;

/// Time in seconds for which a counter is kept after its last window ended, for late requests and late rights from
/// peers.
const GRACE_S: u64 = 10;
/// Number of windows that a counter keeps.
const WINDOWS_MAX: usize = 2;
/// Number of admitted requests at which a counter without a display name requests one. It also requests one at each
/// request from a tenth of its limit on.
const NAMING_THRESHOLD: u64 = 8;
/// Maximum number of requests that wait for the rights of one counter, and of those that wait in one shard for their
/// windows to open. Further requests are refused at once.
const WAITING_MAX: usize = 1_024;

pub(crate) struct StrictShard {
    /// The schedule of this node's shares; every shard has a copy.
    pub schedule: ShareSchedule,
    /// Windows that are longer than this many seconds must not be opened yet.
    pub longest_s: u64,
    /// Windows in which the schedule gives no rights.
    pub lost: LostWindows,
    pub inherited: Vec<InheritedShare>,
    /// Whether the rights were taken out, because the process stops.
    pub is_closed: bool,
    prospect: RightProspect,
    /// Whether all requests are refused, even if there are rights.
    pub suspended: bool,
    pub stats: StrictStats,
    /// The counters by key. Keys are keyed hashes already, so clients cannot cause collisions and a fast hasher is
    /// safe.
    pub(super) counters: HashMap<u64, StrictCounter, FixedState>,
    /// Counters that changed since they were last drained.
    changed: Vec<(u64, AnyPeriod)>,
    /// For each class of periods, the end in Unix seconds of the newest window whose counter was freed. Windows that
    /// end no later are not opened again.
    pub(super) dropped_until_s: [u64; 6],
    /// Wakes the requests that wait for their windows to open.
    opening: watch::Sender<()>,
    /// Maximum number of counters.
    capacity: usize,
}

/// Effects of a request that have to be reported to the task which exchanges rights with peers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StrictHitOutcome {
    /// Whether a counter was added to `StrictShard::changed`.
    pub newly_changed: bool,
    /// Length in seconds of the longest window of the request that may not be opened yet; 0 if there is none.
    pub early_length_s: u64,
}

#[derive(Default)]
pub(super) struct StrictCounter {
    /// Newest first, at most two: clocks of nodes differ slightly, so a window may begin before the previous one has
    /// ended.
    pub windows: SmallVec<[WindowRights<AnyPeriod>; WINDOWS_MAX]>,
    /// Number of the newest window that was removed from `windows`.
    newest_dropped: Option<u32>,
    /// Whether the counter is in `StrictShard::changed`.
    is_listed: bool,
    /// Number of the latest window in which a request was refused.
    refused_in: Option<u32>,
    /// Number of the window in which no peer has a right to give.
    exhausted_in: Option<u32>,
    /// Wakes the requests that wait for a right; each of them has a receiver.
    waiting: Option<watch::Sender<()>>,
    name: Option<Box<CounterName>>,
}

/// Why a window cannot be opened.
pub(crate) enum OpenError {
    /// The window starts at or after `ShareSchedule::until_s`, or is longer than `StrictShard::longest_s`.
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
            is_closed: false,
            prospect: RightProspect::None,
            suspended: false,
            stats: StrictStats::default(),
            counters: HashMap::default(),
            changed: Vec::new(),
            dropped_until_s: [0; 6],
            opening: watch::Sender::new(()),
            capacity,
        }
    }

    pub fn len(&self) -> u64 {
        self.counters.len() as u64
    }

    pub fn contains(&self, key: u64) -> bool {
        self.counters.contains_key(&key)
    }

    /// Admits a request if there is an unspent right for every limit, and then spends one of each.
    pub fn hit<P: Copy + Into<AnyPeriod>>(
        &mut self,
        subject: u64,
        limits: &[Limit<P>],
        now_ms: u64,
    ) -> (Verdict, StrictHitOutcome) {
        let mut verdict = Verdict { admitted: true, at_ms: now_ms, ..Verdict::default() };
        let mut outcome = StrictHitOutcome::default();
        for limit in limits {
            let window = AnyWindow::at(limit.period.into(), now_ms / 1000);
            let limit = limit.max_requests().min(STRICT_LIMIT_MAX);
            let admits = self.check(subject, window, limit, &mut verdict, &mut outcome);
            verdict.admitted &= admits;
        }
        for limit in limits {
            let window = AnyWindow::at(limit.period.into(), now_ms / 1000);
            self.record(keys::key_of(subject, limit.period), window, &mut verdict, &mut outcome);
        }
        self.stats.admitted += u64::from(verdict.admitted);
        self.stats.refused += u64::from(!verdict.admitted);
        (verdict, outcome)
    }

    /// Returns a channel for each limit that has no right now but may get one soon. Empty if the request can be decided:
    /// it has all rights, or one limit refuses it in any case.
    pub fn changes_to_await<P: Copy + Into<AnyPeriod>>(
        &mut self,
        subject: u64,
        limits: &[Limit<P>],
        now_ms: u64,
        outcome: &mut StrictHitOutcome,
    ) -> SmallVec<[watch::Receiver<()>; 2]> {
        let (mut changes, prospect) = (SmallVec::new(), self.prospect);
        for limit in limits {
            let window = AnyWindow::at(limit.period.into(), now_ms / 1000);
            let (key, limit) = (keys::key_of(subject, window.period), limit.max_requests().min(STRICT_LIMIT_MAX));
            match self.open_for(subject, window, limit) {
                Ok(()) => {}
                Err(OpenError::NotYet) if self.opening.receiver_count() < WAITING_MAX => {
                    outcome.early_length_s = outcome.early_length_s.max(window.period.length_s());
                    changes.push(self.opening.subscribe());
                    continue;
                }
                Err(_) => return SmallVec::new(),
            }
            let Some((counter, at)) = self.window_mut(key, window) else { return SmallVec::new() };
            let rights = counter.windows[at];
            if rights.spare() > 0 && rights.admitted < limit {
                continue;
            }
            let may_come = match prospect {
                RightProspect::None => false,
                RightProspect::FromPeers => counter.exhausted_in != Some(window.number),
                RightProspect::FromShare => true,
            };
            // More requests than the limit has left cannot all get a right.
            let room = limit.saturating_sub(rights.admitted).min(WAITING_MAX as u64);
            if !may_come || counter.waiting_count() >= room {
                return SmallVec::new();
            }
            changes.push(counter.waiting.get_or_insert_with(|| watch::Sender::new(())).subscribe());
            if !std::mem::replace(&mut counter.is_listed, true) {
                self.changed.push((key, window.period));
                outcome.newly_changed = true;
            }
        }
        changes
    }

    /// Opens the window of a request unless it is open.
    fn open_for(&mut self, subject: u64, window: AnyWindow, limit: u64) -> Result<(), OpenError> {
        let key = keys::key_of(subject, window.period);
        if self.suspended || limit == 0 {
            Err(OpenError::Suspended)
        } else if keys::subject_of(key, window.period) == subject {
            self.open(key, window, limit)
        } else {
            // Two of the 2^64 subjects have the same key. Operations by key look only in the shard of one of them, so
            // the requests of the other one are refused.
            Err(OpenError::Full)
        }
    }

    /// Returns whether there is an unspent right for one limit, opening the window if necessary. Adds the usage to the
    /// verdict.
    fn check(
        &mut self,
        subject: u64,
        window: AnyWindow,
        limit: u64,
        verdict: &mut Verdict,
        outcome: &mut StrictHitOutcome,
    ) -> bool {
        let key = keys::key_of(subject, window.period);
        if limit == 0 {
            verdict.usage.push(0);
            return false;
        }
        match self.open_for(subject, window, limit) {
            Ok(()) => {}
            Err(error) => {
                if matches!(error, OpenError::NotYet) {
                    outcome.early_length_s = outcome.early_length_s.max(window.period.length_s());
                }
                match error {
                    OpenError::NotYet | OpenError::Past | OpenError::Suspended => self.stats.closed += 1,
                    OpenError::Full => self.stats.table_full += 1,
                }
                verdict.usage.push(limit);
                return false;
            }
        }
        let Some((counter, at)) = self.window_mut(key, window) else { return false };
        let rights = &counter.windows[at];
        let admits = rights.spare() > 0 && rights.admitted < limit;
        let used = rights.admitted + rights.given;
        if !admits {
            counter.refused_in = counter.refused_in.max(Some(window.number));
        }
        let reported = if counter.refused_in == Some(window.number) { used.max(limit) } else { used };
        verdict.usage.push(reported);
        admits
    }

    /// Counts the request as admitted or refused, as the verdict says.
    fn record(&mut self, key: u64, window: AnyWindow, verdict: &mut Verdict, outcome: &mut StrictHitOutcome) {
        let Some((counter, at)) = self.window_mut(key, window) else { return };
        let rights = &mut counter.windows[at];
        if verdict.admitted {
            rights.admitted += 1;
            let counted = rights.admitted;
            verdict.needs_name |=
                counter.name.is_none() && (counted == NAMING_THRESHOLD || counted * 10 >= rights.limit);
        } else {
            rights.refused += 1;
        }
        if !std::mem::replace(&mut counter.is_listed, true) {
            self.changed.push((key, window.period));
            outcome.newly_changed = true;
        }
    }

    /// Replaces the schedule. Where the share of an open window has grown, the window gets the additional base rights.
    pub fn set_schedule(&mut self, schedule: &ShareSchedule) {
        let has_other_shares = self.schedule.shares != schedule.shares;
        self.schedule.clone_from(schedule);
        self.opening.send_replace(());
        if !has_other_shares {
            return;
        }
        for counter in self.counters.values_mut() {
            for rights in counter.windows.iter_mut().filter(|rights| !self.lost.contains(rights.window)) {
                rights.base = rights.base.max(schedule.share(rights.window.start_s()).rights(rights.limit));
            }
            counter.wake();
        }
    }

    pub fn set_prospect(&mut self, prospect: RightProspect) {
        self.prospect = prospect;
        self.counters.values().for_each(StrictCounter::wake);
    }

    /// Returns the number of requests that wait for a right of a counter.
    pub fn waiting(&self, key: u64) -> u64 {
        self.counters.get(&key).map_or(0, StrictCounter::waiting_count)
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

    pub fn rights(&self, key: u64, window: AnyWindow) -> Option<WindowRights<AnyPeriod>> {
        let counter = self.counters.get(&key)?;
        counter.windows.iter().find(|rights| rights.window == window).copied()
    }

    /// Adds rights that a peer gave to this node. Returns `false` if the window is not open.
    pub fn receive(&mut self, key: u64, window: AnyWindow, more: u64) -> bool {
        let Some((counter, at)) = self.window_mut(key, window) else { return false };
        let rights = &mut counter.windows[at];
        rights.received = rights.received.saturating_add(more).min(STRICT_LIMIT_MAX);
        counter.wake();
        true
    }

    /// Removes up to `wish` unspent rights, to be given to a peer. At least `need` of them remain, or half if that is
    /// less. `None` if the window cannot be opened.
    pub fn give(&mut self, key: u64, window: AnyWindow, limit: u64, wish: u64, need: u64) -> Option<Donation> {
        self.open(key, window, limit.min(STRICT_LIMIT_MAX)).ok()?;
        let (counter, at) = self.window_mut(key, window)?;
        let rights = &mut counter.windows[at];
        let spare = rights.spare();
        let given = wish.min(spare - need.min(spare.div_ceil(2)));
        rights.given += given;
        Some(Donation { given, spare: spare - given })
    }

    /// Frees expired counters. Returns how many of them had a display name.
    pub fn expire(&mut self, now_ms: u64) -> u64 {
        let dropped_until_s = &mut self.dropped_until_s;
        let mut dropped_names = 0;
        self.counters.retain(|_, counter| {
            let Some(newest) = counter.windows.first().map(|rights| rights.window) else { return false };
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

    /// Names a counter unless it has a name. Returns whether it had none.
    pub fn set_name(&mut self, key: u64, name: &CounterName) -> bool {
        let Some(counter) = self.counters.get_mut(&key) else { return false };
        let was_unnamed = counter.name.is_none();
        counter.name.get_or_insert_with(|| Box::new(name.clone()));
        was_unnamed
    }

    /// Returns a counter and the position of one of its windows.
    fn window_mut(&mut self, key: u64, window: AnyWindow) -> Option<(&mut StrictCounter, usize)> {
        let counter = self.counters.get_mut(&key)?;
        let at = counter.windows.iter().position(|rights| rights.window == window)?;
        Some((counter, at))
    }

    /// Opens a window unless it is open. Only this and `set_schedule` assign base rights.
    pub fn open(&mut self, key: u64, window: AnyWindow, limit: u64) -> Result<(), OpenError> {
        let counter = self.counters.get(&key);
        let (windows, newest_dropped) =
            counter.map_or((&[][..], None), |counter| (&counter.windows[..], counter.newest_dropped));
        if windows.iter().any(|rights| rights.window == window) {
            return Ok(());
        }
        let oldest = windows.get(WINDOWS_MAX - 1).map(|rights| rights.window.number);
        if newest_dropped.max(oldest) >= Some(window.number)
            || window.end_s() <= self.dropped_until_s[window.period.class()]
            || self.is_closed
        {
            return Err(OpenError::Past);
        }
        if window.start_s() >= self.schedule.until_s || window.period.length_s() > self.longest_s {
            return Err(OpenError::NotYet);
        }
        self.insert(key, self.initial_rights(window, limit))
    }

    /// Returns the rights with which a window is opened.
    pub(super) fn initial_rights(&self, window: AnyWindow, limit: u64) -> WindowRights<AnyPeriod> {
        let base = if self.lost.contains(window) { 0 } else { self.schedule.share(window.start_s()).rights(limit) };
        let received = inherited_rights(&self.inherited, window, limit);
        WindowRights { window, limit, base, received, given: 0, admitted: 0, refused: 0 }
    }

    /// Adds a window that is not open, and its counter if necessary.
    pub(super) fn insert(&mut self, key: u64, rights: WindowRights<AnyPeriod>) -> Result<(), OpenError> {
        if self.counters.len() >= self.capacity && !self.counters.contains_key(&key) {
            return Err(OpenError::Full);
        }
        self.counters.entry(key).or_default().open(rights);
        Ok(())
    }
}

/// Returns the rights that inherited shares give in a window.
pub(super) fn inherited_rights(shares: &[InheritedShare], window: AnyWindow, limit: u64) -> u64 {
    shares.iter().map(|share| share.in_window(window).rights(limit)).sum::<u64>().min(limit)
}

impl StrictCounter {
    /// Makes the waiting requests try again.
    pub fn wake(&self) {
        if let Some(waiting) = &self.waiting {
            waiting.send_replace(());
        }
    }

    fn waiting_count(&self) -> u64 {
        self.waiting.as_ref().map_or(0, |waiting| waiting.receiver_count() as u64)
    }

    /// Adds a window, which must be newer than the older of two existing ones; that one is removed.
    fn open(&mut self, rights: WindowRights<AnyPeriod>) {
        if self.windows.len() == WINDOWS_MAX
            && let Some(dropped) = self.windows.pop()
        {
            self.newest_dropped = Some(dropped.window.number);
        }
        let at = self.windows.partition_point(|other| other.window.number > rights.window.number);
        self.windows.insert(at, rights);
    }

    fn reading(&self, key: u64) -> StrictReading<AnyPeriod> {
        StrictReading { key, windows: self.windows.to_vec(), name: self.name.as_deref().cloned() }
    }
}
