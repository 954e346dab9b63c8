//! Limits on an amount that is known only when a request ends, such as the tokens of a language model.
//!
//! A request reserves the most that it may use. When it ends, it is *settled*: what it has used is counted, and the
//! rest is released (`reserved::hold`). A reservation exists only in the memory of its process, so none outlives its
//! request.
//!
//! - A strict budget takes permits for the reservation, and gets the unused ones back (`strict::reservation`).
//! - Other budgets count a request when it is settled, because a count never shrinks. Until then its reservation is
//!   subtracted from what is left in the window that admitted it. Near the limit, peers subtract it too. A reservation
//!   beyond this node's part of a shared budget waits until the peers have confirmed it (`burst`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::admission::held::{HeldAmounts, HoldTerm};
use crate::counter::admission::hit::{CounterHit, Gate, HitKind};
use crate::counter::calendar::Window;
use crate::counter::limit::{AnyLimit, Charge};
use crate::counter::period::Consistency;
use crate::counter::reserved::hold::{Hold, HoldClaim};
use crate::counter::reserved::wait::{WAIT_MAX_MS, WaitingSlot};
use crate::counter::strict::{CounterFamily, ReservationWait, StrictSubject};

/// One limit on an amount, such as tokens per day, for one subject.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Budget {
    /// From `Counters::subject`.
    pub subject: u64,
    pub family: CounterFamily,
    pub consistency: Consistency,
    pub limit: AnyLimit,
}

/// What a request wants to reserve of one budget.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BudgetClaim {
    pub budget: Budget,
    pub amount: u64,
    /// The part of `amount` that must be free in a budget that is not strict. A strict budget needs all of it.
    pub needed: u64,
}

/// The state of a budget in its current window, according to the counts that this node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetBalance {
    /// The limit minus the settled amounts. For a strict budget, permits that this node cannot obtain are subtracted
    /// too.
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
    /// Set if permits or a confirmation for the claim may come soon. The node asks its peers while this value exists.
    pub wait: Option<ReservationWait>,
}

/// The amounts that a request has reserved. Dropping the value gives them back unused.
#[derive(Debug)]
pub struct Reservation {
    hold: Hold,
    /// Whether the caller should provide display names through `Counters::set_name`.
    pub needs_name: bool,
}

impl Counters {
    /// Reserves the amounts of all claims, or of none. If the caller gives up after a shortage, it must call `refuse`.
    pub fn reserve(self: &Arc<Self>, claims: &[BudgetClaim], unix_ms: u64) -> Result<Reservation, BudgetShortage> {
        let mut reservation = Reservation::of(Hold::new(self));
        for (position, claim) in claims.iter().enumerate() {
            let reserved = self.hold_budget(&mut reservation.hold, (claim, claims), unix_ms);
            reservation.needs_name |= reserved.map_err(|wait| BudgetShortage { position, wait })?;
        }
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        Ok(reservation)
    }

    /// Returns a wait if this node must ask its peers before it admits one more unit of these shared limits, each given
    /// with its subject. For a caller that compares the usage with its limits itself, and counts later.
    pub fn await_confirmation(
        self: &Arc<Self>,
        limits: impl Iterator<Item = (u64, AnyLimit)>,
        unix_ms: u64,
    ) -> Option<ReservationWait> {
        // A draining process leaves all decisions to its successor.
        if self.has_successor() {
            return None;
        }
        let one_unit = |(subject, limit)| {
            let budget = Budget { subject, family: CounterFamily::UNKNOWN, consistency: Consistency::Cluster, limit };
            BudgetClaim { budget, amount: 1, needed: 1 }
        };
        let claims = SmallVec::<[_; 2]>::from_iter(limits.map(one_unit));

        for claim in &claims {
            let shard = self.reservations.of(claim.budget.subject);
            let free = self.balance_with(&shard.held, &claim.budget, unix_ms).free;
            if !self.is_within_cap(&shard.held, claim, free, unix_ms) {
                drop(shard);
                return wait_for_confirmation(self, (claim, &claims), free);
            }
        }
        None
    }

    /// Records that a request was refused for this claim. For a strict budget, the amount counts as demand for permits.
    pub fn refuse(&self, BudgetClaim { budget, amount, .. }: &BudgetClaim, unix_ms: u64) {
        match budget.consistency {
            Consistency::Strict => self.strict.refuse(budget.strict_subject(), budget.limit, *amount, unix_ms),
            Consistency::Local | Consistency::Cluster => self.estimated.stats.local().increment(|shard| &shard.refused),
        }
    }

    pub fn balance(&self, budget: &Budget, unix_ms: u64) -> BudgetBalance {
        self.balance_with(&self.reservations.of(budget.subject).held, budget, unix_ms)
    }

    /// Returns the time in ms until an exhausted budget has `amount` left again, if nothing more is counted. Returns 0
    /// if a strict budget has `amount` left in the cluster, and this node only lacks the permits.
    pub fn refill_ms(&self, budget: &Budget, amount: u64, unix_ms: u64) -> u64 {
        let is_strict = budget.consistency == Consistency::Strict;
        if is_strict && self.strict.unspent(budget.subject, budget.limit, 0, unix_ms) >= amount {
            return 0;
        }

        let period = budget.limit.period;
        let at_ms = self.cluster_ms(unix_ms);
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

    /// Reserves one of the `claims` and adds it to `hold`. Returns whether the counter needs a display name. On a shortage, the
    /// error contains a wait if the peers may soon end it.
    fn hold_budget(
        &self,
        hold: &mut Hold,
        (claim, claims): (&BudgetClaim, &[BudgetClaim]),
        unix_ms: u64,
    ) -> Result<bool, Option<ReservationWait>> {
        let Budget { subject, family, consistency, limit } = claim.budget;
        let units = HoldClaim { owner: subject, subject, consistency, limit, units: claim.amount };
        let mut shard = self.reservations.of(subject);
        self.estimated.close_gate(subject, limit.period);
        if consistency == Consistency::Strict {
            return hold.take_permits(&mut shard.held, units, family, unix_ms);
        }

        let free = self.balance_with(&shard.held, &claim.budget, unix_ms).free;
        if free < claim.needed {
            return Err(None);
        }
        if !self.is_within_cap(&shard.held, claim, free, unix_ms) {
            drop(shard);
            return Err(wait_for_confirmation(&hold.counters, (claim, claims), free));
        }

        let window = Window::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
        hold.add(&mut shard.held, units, HoldTerm::Window(window), free.saturating_sub(claim.amount));
        Ok(self.charge(subject, consistency, &[limit], Charge::spent(0), unix_ms))
    }

    /// Whether this node may reserve a claim without asking its peers. If not, makes the counter sync ask them.
    fn is_within_cap(&self, held: &HeldAmounts, claim: &BudgetClaim, free: u64, unix_ms: u64) -> bool {
        let Budget { subject, consistency, limit, .. } = claim.budget;
        let units = claim.amount.min(free);
        if consistency != Consistency::Cluster || units == 0 {
            return true;
        }

        let now_ms = self.cluster_ms(unix_ms);
        let raised = self.raised(subject, consistency, (limit.period, limit.max_requests()), unix_ms);
        let hit = CounterHit {
            amount: 0,
            units,
            // The demand of a budget is in its units, so a refusal must not add a hit to it. The age of the request is not
            // known here, so it yields to no other.
            kind: HitKind::Retry(0),
            held: self.with_peers(held).of(subject, consistency, limit.period, now_ms),
            gate: Gate::Closes,
            ..self.estimated.hit_at(subject, consistency, (limit.period, raised), now_ms)
        };
        limit.period.is_brief() || self.estimated.check(&hit).refusal.is_none()
    }

    fn balance_with(&self, held: &HeldAmounts, budget: &Budget, unix_ms: u64) -> BudgetBalance {
        let Budget { subject, consistency, limit, .. } = *budget;
        if consistency == Consistency::Strict {
            let [left, free, reserved] = self.strict_balance(held, budget.strict_subject(), limit, unix_ms);
            let at_peers = self.strict.at_peers(budget.strict_subject(), limit, true, unix_ms);
            return BudgetBalance { left: left.min(at_peers.saturating_add(free + reserved)), free, reserved };
        }

        let counts = self.estimated.counts(subject, consistency, limit.period, unix_ms);
        let raised = self.raised(subject, consistency, (limit.period, limit.max_requests()), unix_ms);
        let left = raised.saturating_sub(counts.usage());
        let held = self.with_peers(held).of(subject, consistency, limit.period, counts.at_ms);
        BudgetBalance { left, free: left.saturating_sub(held.beyond(&counts)), reserved: held.own().beyond(&counts) }
    }
}

/// Lets a request wait if `free` has room for what one of its `claims` needs, besides the requests that wait already.
fn wait_for_confirmation(
    counters: &Arc<Counters>,
    (claim, claims): (&BudgetClaim, &[BudgetClaim]),
    free: u64,
) -> Option<ReservationWait> {
    let wait = |units| WaitingSlot::take(counters, claim.budget.subject, units, free, WAIT_MAX_MS);
    let slot =
        wait(claim.amount.min(free)).or_else(|waiting| wait(free.saturating_sub(waiting).max(claim.needed).max(1)));
    let slot = slot.ok()?;
    let pause = Duration::from_millis(slot.pause_ms);
    let slots = slot.also_at(claims.iter().map(|claim| (claim.budget.subject, claim.amount)));
    Some(ReservationWait::for_confirmation(pause, Duration::from_millis(WAIT_MAX_MS), Box::new(slots)))
}

impl Budget {
    fn strict_subject(&self) -> StrictSubject {
        StrictSubject { hash: self.subject, family: self.family }
    }
}

impl Reservation {
    pub(super) fn of(hold: Hold) -> Self {
        hold.counters.reservations.open.fetch_add(1, Ordering::Relaxed);
        Self { hold, needs_name: false }
    }

    pub(super) fn into_hold(mut self) -> Hold {
        Hold { counters: Arc::clone(&self.hold.counters), parts: std::mem::take(&mut self.hold.parts) }
    }

    /// Counts what the request has used, and gives the rest back. `spent` returns the amount for the position of a
    /// claim; it counts in full even if it exceeds the claim.
    pub fn settle(mut self, spent: impl Fn(usize) -> u64, unix_ms: u64) {
        self.hold.settle(spent, unix_ms);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.hold.counters.reservations.open.fetch_sub(1, Ordering::Relaxed);
    }
}
