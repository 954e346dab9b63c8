//! Decides a request in the shard of its subject, or finds what it has to wait for.

use smallvec::SmallVec;
use tokio::sync::watch;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys;
use crate::counter::limit::Verdict;
use crate::counter::strict::account::PermitProspect;
use crate::counter::strict::family::{CounterFamily, StrictSubject};
use crate::counter::strict::shard::{OpenError, StrictCounter, StrictShard};

/// Number of admitted requests at which a counter without a display name asks the caller for one. It also asks at every
/// request once a tenth of its limit is used.
const NAMING_THRESHOLD: u64 = 8;
/// Maximum number of requests that wait for the permits of one counter, and of those that wait in one shard for their
/// windows to open. Further requests are refused at once.
pub(super) const WAITING_MAX: usize = 1_024;

/// One limit of a request, in its current window.
#[derive(Clone, Copy)]
pub(super) struct WindowLimit {
    pub subject: StrictSubject,
    pub window: AnyWindow,
    /// The limit in the configuration.
    pub configured: u64,
    /// Number of requests that were admitted while the limit was not strict.
    pub carried: u64,
    /// Unused credits that were given while the limit was not strict. They raise the limit that the shares divide.
    pub raised: u64,
    /// Unused credits whose permits were created separately, and so are not among the base permits.
    pub credit: u64,
    /// Number of requests that strict limits have admitted on all nodes, as far as it was reported.
    pub counted: u64,
}

/// Effects of a request that have to be reported to the task which exchanges permits with peers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StrictHitOutcome {
    /// Whether a counter was added to `StrictShard::changed`.
    pub newly_changed: bool,
    /// Length in seconds of the longest window of the request that may not be opened yet; 0 if there is none.
    pub early_length_s: u64,
}

/// Whether one limit admits a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    Permit,
    /// There is a permit, but the disk has not recorded it yet.
    Unrecorded,
    NoPermit,
    /// The limit was lowered, and the peers have not yet confirmed that none of them has overspent.
    Unsettled,
    /// The counts have reached the limit, so no permit would help.
    UsedUp,
}

impl WindowLimit {
    pub fn key(&self) -> u64 {
        keys::key_of(self.subject.hash, self.window.period)
    }

    /// Returns the number of base permits in the window, on all nodes.
    pub fn base_permits(&self) -> u64 {
        (self.configured + self.raised).saturating_sub(self.carried)
    }

    /// Returns the usage to report to the client if `spent` permits are spent: adds `carried`, and subtracts the
    /// credits.
    fn usage(&self, spent: u64) -> u64 {
        (self.carried + spent).saturating_sub(self.credit + self.raised)
    }
}

impl StrictCounter {
    /// Counts a request as admitted or refused in the window at index `at`. Returns whether the window's lease has to
    /// be renewed on the disk.
    #[inline]
    fn count(&mut self, at: usize, verdict: &mut Verdict) -> bool {
        let permits = &mut self.windows[at];
        if verdict.admitted {
            permits.admitted += 1;
            let counted = permits.admitted;
            verdict.needs_name |= self.name.is_none() && (counted == NAMING_THRESHOLD || counted * 10 >= permits.limit);
        } else {
            permits.refused += 1;
            verdict.needs_name |= self.name.is_none() && permits.refused == 1;
        }
        self.lease.claim = 1;
        self.is_record_due(at)
    }
}

impl StrictHitOutcome {
    pub fn came_early(&mut self, period: AnyPeriod) {
        self.early_length_s = self.early_length_s.max(period.length_s());
    }
}

impl StrictShard {
    /// Admits a request if there is an unspent permit for every limit, and then spends one of each.
    pub(super) fn hit(&mut self, limits: &[WindowLimit], now_ms: u64, outcome: &mut StrictHitOutcome) -> Verdict {
        let mut verdict = Verdict { admitted: true, at_ms: now_ms, ..Verdict::default() };
        let rooms: SmallVec<[_; 6]> = limits.iter().map(|limit| self.room(limit)).collect();
        // If a limit is used up, only the used-up limits are reported as reached. Their refusal lasts until the end of
        // the window, while a missing permit may arrive soon.
        let is_used_up = rooms.contains(&Ok(Room::UsedUp));
        for (limit, room) in limits.iter().zip(rooms) {
            match room {
                Ok(_) => {}
                Err(OpenError::Full) => self.stats.table_full += 1,
                Err(OpenError::NotYet | OpenError::Past | OpenError::Suspended) => self.stats.closed += 1,
            }
            if room == Err(OpenError::NotYet) {
                outcome.came_early(limit.window.period);
            }
            verdict.admitted &= room == Ok(Room::Permit);

            let admitted = self.permits(limit.key(), limit.window).map_or(0, |permits| permits.admitted);
            let usage = limit.usage(limit.counted.max(admitted));
            let refuses = if is_used_up { room == Ok(Room::UsedUp) } else { room != Ok(Room::Permit) };
            verdict.usage.push(if refuses { usage.max(limit.configured) } else { usage });
        }
        for limit in limits {
            self.record(limit, &mut verdict, outcome);
        }
        self.stats.admitted += u64::from(verdict.admitted);
        self.stats.refused += u64::from(!verdict.admitted);
        verdict
    }

    /// The fast path of `hit`, for a request with a single limit that is unchanged and has a permit. `None`: nothing
    /// was changed, and `hit` has to decide.
    #[inline]
    pub(super) fn hit_usual(&mut self, limit: &WindowLimit, now_ms: u64) -> Option<Verdict> {
        let (WindowLimit { subject, window, .. }, key) = (*limit, limit.key());
        let is_open = !self.suspended
            && self.lowerings.is_empty()
            && keys::subject_of(key, window.period) == subject.hash
            && self.is_recorded(key, window, 1);
        let counter = self.counters.get_mut(&key).filter(|_| is_open)?;
        let at = counter
            .windows
            .iter()
            .position(|permits| (permits.window, permits.limit) == (window, limit.base_permits()))?;
        let permits = &counter.windows[at];
        let is_usual = permits.spare() > 0
            && !counter.is_report_due(permits.spare() - 1)
            && (counter.family != CounterFamily::UNKNOWN
                || (subject.family == counter.family && self.families.contains(subject.family, window.period)))
            && counter.settlement_in(window).is_none()
            && limit.credit == 0
            && permits.admitted.max(limit.counted) < permits.limit;
        if !is_usual {
            return None;
        }
        let mut verdict = Verdict::admitted(limit.usage(limit.counted.max(permits.admitted)), now_ms);
        let is_record_due = counter.count(at, &mut verdict);
        if is_record_due {
            self.request_record(key, window.period);
        }
        self.stats.admitted += 1;
        Some(verdict)
    }

    /// Returns a channel for each limit that has no usable permit now but may get one soon. Empty if the request can be
    /// decided: it has all permits, or one limit refuses it in any case. If `awaits_permits` is false, the request
    /// waits only for permits that the node has and the disk has not recorded yet.
    pub(super) fn changes_to_await(
        &mut self,
        limits: &[WindowLimit],
        awaits_permits: bool,
        outcome: &mut StrictHitOutcome,
    ) -> SmallVec<[watch::Receiver<()>; 2]> {
        let mut changes = SmallVec::new();
        for limit in limits {
            let change = match self.room(limit) {
                Ok(Room::Permit) => continue,
                Ok(Room::Unrecorded) => self.await_permit(limit, true, outcome),
                _ if !awaits_permits => None,
                Ok(Room::NoPermit | Room::Unsettled) => self.await_permit(limit, false, outcome),
                Err(OpenError::NotYet) if self.opening.receiver_count() < WAITING_MAX => {
                    outcome.came_early(limit.window.period);
                    Some(self.opening.subscribe())
                }
                Ok(Room::UsedUp) | Err(_) => None,
            };
            let Some(change) = change else { return SmallVec::new() };
            changes.push(change);
        }
        changes
    }

    /// Opens the request's window if necessary, applies the limit to it, and returns whether a permit can be spent.
    pub(super) fn room(&mut self, limit: &WindowLimit) -> Result<Room, OpenError> {
        let (WindowLimit { subject, window, .. }, key) = (*limit, limit.key());
        if limit.base_permits() == 0 {
            return Ok(Room::UsedUp);
        }
        if self.suspended {
            return Err(OpenError::Suspended);
        }
        // Two of the 2^64 subjects have the same key. Operations by key look only in the shard of one of them, so the
        // requests of the other one are refused.
        if keys::subject_of(key, window.period) != subject.hash {
            return Err(OpenError::Full);
        }
        let permits = self.set_limit(key, window, subject.family, limit.base_permits())?;
        Ok(if self.spent_in_cluster(limit, permits.admitted) >= permits.limit + limit.credit {
            Room::UsedUp
        } else if self.is_unsettled(limit) {
            Room::Unsettled
        } else if permits.spare() == 0 {
            Room::NoPermit
        } else if self.is_recorded(key, window, 1) {
            Room::Permit
        } else {
            Room::Unrecorded
        })
    }

    /// Whether the limit was lowered in this window, and the connected peers have not confirmed that none of them has
    /// overspent. Records the lowering in the counter, so that the escrow task queries the peers.
    fn is_unsettled(&mut self, limit: &WindowLimit) -> bool {
        let period = limit.window.period.unshifted();
        let lowering = self.lowerings.get(&(limit.subject.family, period, limit.configured)).copied();
        let lowering = lowering.filter(|it| it.applies_to(limit.window) && self.prospect != PermitProspect::None);
        let Some(lowering) = lowering else { return false };
        let Some(counter) = self.counters.get_mut(&limit.key()) else { return false };
        let settlement = counter.settlement(limit.window);
        settlement.limit = limit.base_permits();
        if settlement.lowering.replace(lowering) == Some(lowering) {
            return !settlement.is_complete;
        }
        settlement.is_complete = false;
        counter.exhausted_in = None;
        true
    }

    /// Returns the channel on which a request waits for a permit, or with `has_permit` for the disk to record the
    /// permit. `None` if no permit can arrive, or if too many requests wait already.
    fn await_permit(
        &mut self,
        limit: &WindowLimit,
        has_permit: bool,
        outcome: &mut StrictHitOutcome,
    ) -> Option<watch::Receiver<()>> {
        let prospect = self.prospect;
        let spent = self.spent_in_cluster(limit, self.permits(limit.key(), limit.window)?.admitted);
        let counter = self.counters.get_mut(&limit.key())?;
        let may_come = match prospect {
            PermitProspect::None => false,
            PermitProspect::FromPeers => counter.exhausted_in != Some(limit.window.number),
            PermitProspect::FromShare => true,
        };
        // More requests than the limit has left cannot all get a permit.
        let left = (limit.base_permits() + limit.credit).saturating_sub(spent).min(WAITING_MAX as u64);
        if !(has_permit || may_come) || counter.waiting_count() >= left {
            return None;
        }
        let change = counter.waiting.get_or_insert_with(|| watch::Sender::new(())).subscribe();
        counter.lease.claim = 1;
        self.renew_lease(limit.key(), limit.window);
        self.list_changed(limit.key(), limit.window.period, outcome);
        Some(change)
    }

    /// Counts the request as admitted or refused, as the verdict says.
    fn record(&mut self, limit: &WindowLimit, verdict: &mut Verdict, outcome: &mut StrictHitOutcome) {
        let Some((counter, at)) = self.window_mut(limit.key(), limit.window) else { return };
        let is_record_due = counter.count(at, verdict);
        let is_report_due = !verdict.admitted || counter.is_report_due(counter.windows[at].spare());
        if is_record_due {
            self.request_record(limit.key(), limit.window.period);
        }
        if is_report_due {
            self.list_changed(limit.key(), limit.window.period, outcome);
        }
    }

    /// Adds a counter to `changed`, unless it is listed there already.
    pub(super) fn list_changed(&mut self, key: u64, period: AnyPeriod, outcome: &mut StrictHitOutcome) {
        if self.counters.get_mut(&key).is_some_and(|counter| !std::mem::replace(&mut counter.is_listed, true)) {
            self.changed.push((key, period));
            outcome.newly_changed = true;
        }
    }
}
