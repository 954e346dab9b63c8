//! Limits on an amount that is known only when a request ends, such as the tokens of a language model.
//!
//! A request reserves what it may use, and settles once what it has used. A reservation exists only in the memory of
//! its process, so none outlives its request.
//!
//! - A strict budget takes rights for the reservation, and gets the unused ones back (`strict::reservation`).
//! - Other budgets count a request when it is settled, because a count never shrinks. Until then its reservation is
//!   subtracted from what is left on this node, in whichever window. Peers do not see it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::keys::key_of;
use crate::counter::limit::{AnyLimit, Charge};
use crate::counter::period::Consistency;
use crate::counter::strict::{CounterFamily, ReservationWait, StrictSubject};

/// The counter of one subject under one limit.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// From `Counters::subject`.
    pub subject: u64,
    pub family: CounterFamily,
    pub consistency: Consistency,
    pub limit: AnyLimit,
}

/// What a request wants to reserve of one budget.
#[derive(Clone, Copy, Debug)]
pub struct BudgetClaim {
    pub budget: Budget,
    pub amount: u64,
    /// The part of `amount` that must be free in a budget that is not strict. A strict budget needs all of it.
    pub needed: u64,
}

/// The state of a budget in its current window, as far as this node has the counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetBalance {
    /// The limit less the settled amounts.
    pub left: u64,
    /// The part of `left` that a request to this node can reserve now.
    pub free: u64,
    /// The sum of the reservations on this node.
    pub reserved: u64,
}

/// Why nothing was reserved.
#[derive(Debug)]
pub struct BudgetShortage {
    /// Position of the first claim that its budget does not cover.
    pub position: usize,
    /// Set if rights for the claim may come soon. The node requests them from its peers while this value exists.
    pub wait: Option<ReservationWait>,
}

/// The amounts that a request has reserved. Dropping the value gives them back unused.
#[derive(Debug)]
pub struct Reservation {
    counters: Arc<Counters>,
    /// In the order of the claims, each with the window in which it was reserved.
    parts: SmallVec<[(BudgetClaim, AnyWindow); 2]>,
    /// Whether the caller should provide display names through `Counters::set_name`.
    pub needs_name: bool,
}

impl Counters {
    /// Reserves all claims, or none. A request that is given up after a shortage must be passed to `refuse`.
    pub fn reserve(self: &Arc<Self>, claims: &[BudgetClaim], unix_ms: u64) -> Result<Reservation, BudgetShortage> {
        self.reservations.open.fetch_add(1, Ordering::Relaxed);
        let mut reservation = Reservation { counters: Arc::clone(self), parts: SmallVec::new(), needs_name: false };
        for (position, claim) in claims.iter().enumerate() {
            let Budget { consistency, limit, .. } = claim.budget;
            let reserved = match consistency {
                Consistency::Strict => self.strict.reserve(claim.budget.strict_subject(), limit, claim.amount, unix_ms),
                Consistency::Local | Consistency::Cluster => self.hold(claim, unix_ms).ok_or(None),
            };
            let (window, needs_name) = reserved.map_err(|wait| BudgetShortage { position, wait })?;
            reservation.parts.push((*claim, window));
            reservation.needs_name |= needs_name;
        }
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        Ok(reservation)
    }

    /// Records that a request was refused for this claim. That is demand for the rights of a strict budget.
    pub fn refuse(&self, BudgetClaim { budget, amount, .. }: &BudgetClaim, unix_ms: u64) {
        match budget.consistency {
            Consistency::Strict => self.strict.refuse(budget.strict_subject(), budget.limit, *amount, unix_ms),
            Consistency::Local | Consistency::Cluster => self.estimated.stats.local().increment(|shard| &shard.refused),
        }
    }

    pub fn balance(&self, budget: &Budget, unix_ms: u64) -> BudgetBalance {
        if budget.consistency == Consistency::Strict {
            let [left, free, reserved] = self.strict.balance(budget.strict_subject(), budget.limit, unix_ms);
            return BudgetBalance { left, free, reserved };
        }
        let reserved = self.reservations.of(budget.subject).get(&budget.key()).copied().unwrap_or(0);
        let left = self.left(budget, unix_ms);
        BudgetBalance { left, free: left.saturating_sub(reserved), reserved }
    }

    /// Returns the time in ms until `amount` is left of a budget that has less now, if nothing more is counted.
    pub fn refill_ms(&self, budget: &Budget, amount: u64, unix_ms: u64) -> u64 {
        let (period, at_ms) = (budget.limit.period, self.cluster_ms(unix_ms));
        if !period.is_sliding() {
            return (Window::at(period, at_ms / 1000).end_s() * 1000).saturating_sub(at_ms);
        }
        let counts = self.window_counts(budget.subject, budget.consistency, period, unix_ms);
        counts.wait_ms((budget.limit.max_requests() + 1).saturating_sub(amount))
    }

    /// Returns the number of requests that have a reservation.
    pub fn open_reservations(&self) -> u64 {
        self.reservations.open.load(Ordering::Relaxed)
    }

    /// Reserves a claim on a budget that is not strict. Returns the current window, and whether the counter needs a
    /// name; `None` if too little is free.
    fn hold(&self, BudgetClaim { budget, amount, needed }: &BudgetClaim, unix_ms: u64) -> Option<(AnyWindow, bool)> {
        // The count is read under the lock, so that a request that settles meanwhile is in one of both numbers.
        let mut amounts = self.reservations.of(budget.subject);
        let reserved = amounts.get(&budget.key()).copied().unwrap_or(0);
        if self.left(budget, unix_ms).saturating_sub(reserved) < *needed {
            return None;
        }
        amounts.insert(budget.key(), reserved.saturating_add(*amount));
        drop(amounts);
        let window = Window::at(budget.limit.period, self.cluster_ms(unix_ms) / 1000);
        Some((window, self.charge(budget.subject, budget.consistency, &[budget.limit], Charge::spent(0), unix_ms)))
    }

    /// Returns what is left of a budget that is not strict, with its credits and less what it admitted while it was.
    fn left(&self, &Budget { subject, consistency, limit, .. }: &Budget, unix_ms: u64) -> u64 {
        let adjusted = self.adjust(subject, consistency, &[limit], unix_ms);
        let limit = adjusted.and_then(|adjusted| adjusted.limits.first().copied()).unwrap_or(limit);
        limit.max_requests().saturating_sub(self.estimated.counts(subject, consistency, limit.period, unix_ms).usage())
    }

    /// Ends one part of a reservation, and counts `spent`.
    fn release(
        &self,
        (BudgetClaim { budget, amount, .. }, window): (BudgetClaim, AnyWindow),
        spent: u64,
        unix_ms: u64,
    ) {
        if budget.consistency == Consistency::Strict {
            return self.strict.release(budget.subject, (budget.limit, window), (amount, spent), unix_ms);
        }
        if spent > 0 {
            self.charge(budget.subject, budget.consistency, &[budget.limit], Charge::spent(spent), unix_ms);
        }
        let mut amounts = self.reservations.of(budget.subject);
        let rest = amounts.remove(&budget.key()).map_or(0, |reserved| reserved.saturating_sub(amount));
        amounts.extend((rest > 0).then(|| (budget.key(), rest)));
    }
}

impl Budget {
    fn key(&self) -> u64 {
        key_of(self.subject, self.limit.period)
    }

    fn strict_subject(&self) -> StrictSubject {
        StrictSubject { hash: self.subject, family: self.family }
    }
}

impl Reservation {
    /// Counts what the request has used, and gives the rest back. `spent` returns the amount for the position of a
    /// claim; it counts in full even if it exceeds the claim.
    pub fn settle(mut self, spent: impl Fn(usize) -> u64, unix_ms: u64) {
        for (position, part) in self.parts.drain(..).enumerate() {
            self.counters.release(part, spent(position), unix_ms);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // Nothing is counted, so the time does not matter.
        self.parts.drain(..).for_each(|part| self.counters.release(part, 0, 0));
        self.counters.reservations.open.fetch_sub(1, Ordering::Relaxed);
    }
}
