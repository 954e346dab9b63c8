//! Requests that take many permits at once, and return those that they do not use.
//!
//! Reserved permits count as admitted, so they can be neither spent again nor given to a peer. Returning permits lowers
//! `admitted` in the window from which they came. If neither this process nor its successor has that window open, the
//! permits stay spent.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::watch;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::keys::key_of;
use crate::counter::limit::AnyLimit;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::ReturnedPermits;
use crate::counter::strict::decision::{Room, StrictHitOutcome, WAITING_MAX, WindowLimit};
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::shard::{OpenError, StrictShard};
use crate::counter::strict::wait::{AwaitedPermits, ReservationWait};

impl StrictCounters {
    /// Returns the number of permits for which reservations wait; `None` if no request on this node has tried to
    /// reserve permits of the counter.
    pub fn awaited(&self, key: u64, period: AnyPeriod) -> Option<u64> {
        let shard = self.shard_by(key, period);
        Some(shard.counters.get(&key)?.reserved.as_ref()?.awaited.load(Ordering::Relaxed))
    }

    /// Reserves `amount` permits. Returns their window, and whether the counter needs a display name. If permits are
    /// missing, the error contains a wait when they may arrive soon.
    pub(crate) fn reserve(
        &self,
        subject: StrictSubject,
        limit: AnyLimit,
        amount: u64,
        unix_ms: u64,
    ) -> Result<(AnyWindow, bool), Option<ReservationWait>> {
        let limit = self.window_limit(subject, limit.period, limit.max_requests(), unix_ms);
        let mut outcome = StrictHitOutcome::default();
        let mut reserved = self.shard_of(subject.hash).reserve(&limit, amount, &mut outcome);
        self.report(outcome);
        if let Err(Some(wait)) = &mut reserved {
            wait.prolong(self.wait_factor(unix_ms));
        }
        reserved.map(|needs_name| (limit.window, needs_name))
    }

    /// Ends a reservation of `amount` permits in a window, of which the request has used `spent`. If `spent` exceeds
    /// `amount`, the excess takes further permits, or becomes a debt.
    pub(crate) fn release(
        &self,
        subject: u64,
        (limit, window): (AnyLimit, AnyWindow),
        (amount, spent): (u64, u64),
        unix_ms: u64,
    ) {
        let key = key_of(subject, window.period);
        let mut outcome = StrictHitOutcome::default();
        if spent > 0 && Window::at(window.period, self.cluster_ms(unix_ms) / 1000) == window {
            self.carryover.add(subject, &[limit], spent, unix_ms);
        }
        let mut shard = self.shard_of(subject);
        match shard.window_mut(key, window).and_then(|(counter, _)| counter.reserved.as_mut()) {
            Some(permits) => permits.change(window, |reserved| reserved.saturating_sub(amount)),
            // Nothing to return: all permits were used, and they have counted as admitted since they were taken.
            None if spent == amount => return,
            None => {}
        }

        let returned = ReturnedPermits { subject, window, taken: amount, spent };
        if shard.is_closed {
            shard.returned.push(returned);
        } else {
            shard.end_reservation(returned, &mut outcome);
        }
        drop(shard);
        self.report(outcome);
    }

    /// Records a refused reservation. Its amount counts as demand when the node requests permits from peers.
    pub(crate) fn refuse(&self, subject: StrictSubject, limit: AnyLimit, amount: u64, unix_ms: u64) {
        let window = Window::at(limit.period, self.cluster_ms(unix_ms) / 1000);
        let key = key_of(subject.hash, limit.period);
        let mut outcome = StrictHitOutcome::default();
        let mut shard = self.shard_of(subject.hash);
        shard.stats.refused += 1;
        if let Some((counter, at)) = shard.window_mut(key, window) {
            let permits = &mut counter.windows[at];
            permits.refused = permits.refused.saturating_add(amount.min(permits.limit));
            shard.list_changed(key, window.period, &mut outcome);
        }
        drop(shard);
        self.report(outcome);
    }

    /// Returns the numbers of `BudgetBalance`: left, free and reserved.
    pub(crate) fn balance(&self, subject: StrictSubject, limit: AnyLimit, unix_ms: u64) -> [u64; 3] {
        let limit = self.window_limit(subject, limit.period, limit.max_requests(), unix_ms);
        self.shard_of(subject.hash).balance(&limit)
    }
}

impl StrictShard {
    fn balance(&self, limit: &WindowLimit) -> [u64; 3] {
        let permits = self.permits_with(limit.key(), limit.window, limit.subject.family, limit.base_permits());
        let counter = self.counters.get(&limit.key()).and_then(|counter| counter.reserved.as_ref());
        let reserved =
            counter.map_or(0, |counter| counter.in_window(limit.window)) + self.lent(limit.key(), limit.window);
        let spent = self.spent_in_cluster(limit, permits.admitted.saturating_sub(reserved));
        let left = (permits.limit + limit.credit).saturating_sub(spent);
        [left, permits.spare().min(left.saturating_sub(reserved)), reserved]
    }

    /// As `StrictCounters::reserve`, without the window.
    fn reserve(
        &mut self,
        limit: &WindowLimit,
        amount: u64,
        outcome: &mut StrictHitOutcome,
    ) -> Result<bool, Option<ReservationWait>> {
        let room = match self.room(limit) {
            Ok(room) => room,
            Err(OpenError::NotYet) if self.opening.receiver_count() < WAITING_MAX => {
                outcome.came_early(limit.window.period);
                return Err(Some(ReservationWait::for_permits(AwaitedPermits {
                    change: self.opening.subscribe(),
                    awaited: None,
                    has_permits: false,
                    factor: 1,
                })));
            }
            Err(error) => {
                self.stats.table_full += u64::from(error == OpenError::Full);
                self.stats.closed += u64::from(error != OpenError::Full);
                return Err(None);
            }
        };
        let [left, free, reserved] = self.balance(limit);
        let peers_may_give = !self.is_out_of_reach(limit.key(), limit.window, true);
        let is_recorded = self.is_recorded(limit.key(), limit.window, amount);
        let (counter, at) = self.window_mut(limit.key(), limit.window).ok_or(None)?;
        // `balance` uses the configured limit, but `Settlement::ceiling` may have lowered the window's limit. So check
        // the window's unspent permits too.
        let has_permits =
            matches!(room, Room::Permit | Room::Unrecorded) && amount <= free.min(counter.windows[at].spare());
        let may_come = amount <= left && (peers_may_give || reserved > 0);
        let may_wait = (has_permits || may_come) && counter.waiting_count() < WAITING_MAX as u64;
        if has_permits || may_come {
            counter.lease.claim = amount;
        }
        let permits = counter.reserved.get_or_insert_default();
        let result = if has_permits && is_recorded {
            permits.change(limit.window, |reserved| reserved + amount);
            counter.windows[at].admitted += amount;
            Ok(counter.name.is_none())
        } else if may_wait {
            permits.awaited.fetch_add(amount, Ordering::Relaxed);
            let awaited = Some((Arc::clone(&permits.awaited), amount));
            let change = counter.waiting.get_or_insert_with(|| watch::Sender::new(())).subscribe();
            Err(Some(ReservationWait::for_permits(AwaitedPermits { change, awaited, has_permits, factor: 1 })))
        } else {
            Err(None)
        };
        self.renew_lease(limit.key(), limit.window);
        // `renew_lease` writes only when half of the lease is used, but this reservation may need more than is left.
        if has_permits && !is_recorded && !self.is_recording(limit.key()) {
            self.request_record(limit.key(), limit.window.period);
        }
        self.list_changed(limit.key(), limit.window.period, outcome);
        result
    }
}
