//! Holds the units of an admitted request, and counts them or gives them back.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::admission::held::{HeldAmount, HeldAmounts, HoldTerm, Visibility, unit_window};
use crate::counter::admission::hit::{CounterHit, HitKind};
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::limit::{AnyLimit, Limit};
use crate::counter::period::Consistency;
use crate::counter::strict::{CounterFamily, ReservationWait, StrictSubject};

/// The units that one request holds in its counters. Dropping the value releases them, which takes locks of
/// `Reservations`.
#[derive(Debug)]
pub(crate) struct Hold {
    pub counters: Arc<Counters>,
    pub parts: SmallVec<[(HoldClaim, HoldTerm); 2]>,
}

/// The units that a request holds, or wants to hold, in one counter.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HoldClaim {
    pub owner: u64,
    pub subject: u64,
    pub consistency: Consistency,
    pub limit: AnyLimit,
    pub units: u64,
}

impl Hold {
    pub(crate) fn new(counters: &Arc<Counters>) -> Self {
        Self { counters: Arc::clone(counters), parts: SmallVec::new() }
    }

    /// Holds the units of `claim`, which the caller has checked to be free. `spare` is the room that they leave in the
    /// limit. `held` must be from the locked shard of `claim.owner`.
    #[inline]
    pub(crate) fn add(&mut self, held: &mut HeldAmounts, claim: HoldClaim, term: HoldTerm, spare: u64) {
        let is_shared = claim.consistency == Consistency::Cluster;
        let visibility = if is_shared { Visibility::Withheld } else { Visibility::Private };
        let added = HeldAmount { term, units: claim.units, limit: claim.limit.limit as u64, spare, visibility };
        let amount = held.add(claim.subject, claim.limit.period, added);
        if is_shared {
            self.counters.on_shared_hold(amount);
        }
        self.parts.push((claim, term));
    }

    /// Takes and holds permits of a strict limit. Returns whether the counter needs a display name. If permits are
    /// missing, the error contains a wait when they may arrive soon.
    pub(crate) fn take_permits(
        &mut self,
        held: &mut HeldAmounts,
        claim: HoldClaim,
        family: CounterFamily,
        unix_ms: u64,
    ) -> Result<bool, Option<ReservationWait>> {
        let counters = &self.counters;
        let subject = StrictSubject { hash: claim.subject, family };
        if counters.held_without_permits(held, claim.subject, claim.limit.period, unix_ms) > 0 {
            let [left, _, reserved] = counters.strict_balance(held, subject, claim.limit, unix_ms);
            if left.saturating_sub(reserved) < claim.units {
                return Err(None);
            }
        }

        let (window, needs_name) = counters.strict.reserve(subject, claim.limit, claim.units, unix_ms)?;
        self.add(held, claim, HoldTerm::Rights(window), 0);
        Ok(needs_name)
    }

    /// Ends the hold, and counts `spent(position)` for each claim, even if that exceeds the limit.
    pub(crate) fn settle(&mut self, spent: impl Fn(usize) -> u64, unix_ms: u64) {
        for (position, (claim, term)) in self.parts.drain(..).enumerate() {
            let spent = spent(position);
            let mut shard = self.counters.reservations.of(claim.owner);
            self.counters.settle_claim(&mut shard.held, &claim, term, spent, unix_ms);
        }
    }

    /// Ends the hold because another process continues it. Nothing is counted, and no permit returns.
    pub(crate) fn pass_on(mut self) {
        for (HoldClaim { owner, subject, limit, units, .. }, term) in self.parts.drain(..) {
            let mut shard = self.counters.reservations.of(owner);
            shard.held.settle(subject, limit.period, term, (units, units));
            if let HoldTerm::Rights(window) = term {
                self.counters.strict.pass_on(subject, window, units);
            }
        }
    }

    /// Like `settle`, for a caller that already holds the lock. All claims must have the same owner.
    pub(crate) fn settle_locked(mut self, held: &mut HeldAmounts, spent: u64, unix_ms: u64) {
        for (claim, term) in self.parts.drain(..) {
            self.counters.settle_claim(held, &claim, term, spent, unix_ms);
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // Nothing is counted, so the time does not matter.
        if !self.parts.is_empty() {
            self.settle(|_| 0, 0);
        }
    }
}

impl Counters {
    /// Returns the effective value of a limit that is not strict: `limit` plus credits, minus the requests that the
    /// current window admitted while the limit was strict.
    #[inline]
    pub(crate) fn raised(
        &self,
        subject: u64,
        consistency: Consistency,
        (period, limit): (AnyPeriod, u64),
        unix_ms: u64,
    ) -> u64 {
        let adjusted = self.adjust(subject, consistency, &[Limit { period, limit: limit as f64 }], unix_ms);
        adjusted.and_then(|adjusted| adjusted.limits.first().map(Limit::max_requests)).unwrap_or(limit)
    }

    /// Returns the units held in the current window by requests that were admitted before the limit became strict.
    pub(crate) fn held_without_permits(
        &self,
        held: &HeldAmounts,
        subject: u64,
        period: AnyPeriod,
        unix_ms: u64,
    ) -> u64 {
        let held = held.of(subject, period);
        if held.is_empty() { 0 } else { held.without_rights(Window::at(period, self.cluster_ms(unix_ms) / 1_000)) }
    }

    /// Returns `[left, free, reserved]` of a strict limit, like `StrictCounters::balance`. Units that were held before
    /// the limit became strict count as reserved too.
    pub(crate) fn strict_balance(
        &self,
        held: &HeldAmounts,
        subject: StrictSubject,
        limit: AnyLimit,
        unix_ms: u64,
    ) -> [u64; 3] {
        let [left, free, rights] = self.strict.balance(subject, limit, unix_ms);
        let reserved = rights.saturating_add(self.held_without_permits(held, subject.hash, limit.period, unix_ms));
        [left, free.min(left.saturating_sub(reserved)), reserved]
    }

    /// Returns the hit that counts the units of a claim that is not strict, even if they exceed the limit.
    pub(crate) fn spending_hit(&self, claim: &HoldClaim, unix_ms: u64) -> CounterHit<'_> {
        let HoldClaim { subject, consistency, limit, units, .. } = *claim;
        // A counter needs a limit above 0 to exist.
        let raised = self.raised(subject, consistency, (limit.period, limit.max_requests()), unix_ms).max(1);
        let hit = self.estimated.hit_at(subject, consistency, (limit.period, raised), self.cluster_ms(unix_ms));
        CounterHit { amount: units, kind: HitKind::Spent, ..hit }
    }

    /// Ends the hold of a claim, and counts `spent` in the window that admitted it.
    ///
    /// A count in an ended window limits nothing. So if requests last longer than windows, a price above the held units
    /// would never be limited. Therefore the part of `spent` that exceeds the limit of the ended window is counted in
    /// the present one. Windows of an hour and longer are exempt, because their counts must match the usage report.
    pub(crate) fn settle_claim(
        &self,
        held: &mut HeldAmounts,
        claim: &HoldClaim,
        term: HoldTerm,
        spent: u64,
        unix_ms: u64,
    ) {
        let overdraft = held.settle(claim.subject, claim.limit.period, term, (claim.units, spent));

        let hit = |units| self.spending_hit(&HoldClaim { units, ..*claim }, unix_ms);
        match term {
            HoldTerm::Rights(window) => {
                self.strict.release(claim.subject, (claim.limit, window), (claim.units, spent), unix_ms);
            }
            HoldTerm::Window(_) if spent == 0 => {}
            HoldTerm::Window(window) if window.period.is_sliding() && !self.has_ended(window.next(), unix_ms) => {
                self.estimated.count_in(window, &hit(spent));
            }
            // Not `count_in`, which counts nothing while the clock is behind the counter.
            HoldTerm::Window(window) if !self.has_ended(window, unix_ms) => {
                self.estimated.count(&hit(spent));
            }
            HoldTerm::Window(window) if overdraft > 0 && !window.period.is_lasting() => {
                self.estimated.count(&hit(overdraft));
            }
            HoldTerm::Window(_) => {}
        }

        if let HoldTerm::Window(window) = term
            && spent > 0
            && self.in_progress.peer_units.has(claim.subject)
        {
            self.expedite(unit_window(claim.subject, window));
        }
    }

    pub(crate) fn has_ended(&self, window: AnyWindow, unix_ms: u64) -> bool {
        window.end_s() <= self.cluster_ms(unix_ms) / 1_000
    }
}
