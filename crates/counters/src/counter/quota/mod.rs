//! Quotas: a request takes its units from several limits, from all of them or from none.
//!
//! The limits have different subjects and modes, so no single counter can decide. Instead, all requests of one *payer*,
//! the customer who is charged, take the same lock in `Reservations`. Under it, all limits are checked, and then all
//! are counted.
//!
//! The module `reserved` lets requests wait for room, and holds their units until these are counted.

mod hold;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::counter::Counters;
use crate::counter::admission::held::{HeldAmounts, HeldOfCounter, HoldTerm};
use crate::counter::admission::hit::{CounterHit, Gate, HitKind};
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::Window;
use crate::counter::limit::{AnyLimit, Limit};
use crate::counter::period::Consistency;
use crate::counter::reserved::hold::{Hold, HoldClaim};
use crate::counter::reserved::wait::{WAIT_MAX_MS, WaitingSlot, WaitingSlots};
use crate::counter::strict::{CounterFamily, ReservationWait, StrictSubject};

/// Maximum number of limits that the fast path `take_one_unit` handles.
const SIMPLE_LIMITS_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuotaMode {
    /// Refuses requests by the counts and forecasts of `Consistency::Cluster`, so the limit may be exceeded slightly.
    Hard,
    /// Refuses requests that get no permits, so the limit is never exceeded.
    Strict,
    /// Counts like `Hard`, and refuses nothing.
    Soft,
}

/// One quota limit of one payer, the customer who is charged.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct QuotaLimit {
    /// The subject of this limit's counter. Each limit of a payer has a different one.
    pub subject: u64,
    pub family: CounterFamily,
    /// The period, shifted so that it contains the payer's current billing window. Never sliding.
    pub period: AnyPeriod,
    pub limit: u64,
    pub mode: QuotaMode,
}

/// The arguments for one attempt to admit a request under a quota.
#[derive(Clone, Copy, Debug)]
pub struct QuotaRequest<'a> {
    /// From `Counters::subject`.
    pub payer: u64,
    pub limits: &'a [QuotaLimit],
    /// The price of the request; at least 1.
    pub units: u64,
    /// Whether an admitted request gets a `QuotaHold` instead of being counted.
    pub is_held: bool,
    /// Whether the quota is in shadow mode: the caller lets a refused request pass. The request then never waits, and
    /// `limits` has no strict limit.
    pub is_shadow: bool,
    /// Time since the first attempt; `None` in the first attempt.
    pub waited: Option<Duration>,
    /// Longest wait for permits.
    pub rights_wait: Duration,
}

/// The usage of one quota limit, according to the counts that this node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUse {
    /// The counted units less the credits.
    pub used: u64,
    /// The units that are neither counted nor held. For a strict limit, at most the permits that this node can obtain.
    pub remaining: u64,
    /// Whether the limit has refused the request.
    pub refuses: bool,
    /// Whether the caller should provide a display name through `Counters::set_name`.
    pub needs_name: bool,
}

#[derive(Debug)]
pub enum QuotaOutcome {
    /// The request is admitted. Contains its held units if `QuotaRequest::is_held` was set.
    Admitted(Option<Box<QuotaHold>>),
    /// `is_provisional`: the counts have room for the request, so it may pass in a moment.
    Refused { is_provisional: bool },
    /// Nothing was taken. The caller keeps the value while it waits, drops it, and tries again.
    Waits(Box<QuotaWait>),
}

#[derive(Debug)]
pub struct QuotaWait {
    /// Time until the next attempt is due. It is due earlier if `rights` signals a change.
    pub pause: Duration,
    pub rights: Option<ReservationWait>,
    _slots: WaitingSlots,
}

/// The units of an admitted request that is not counted yet. Dropping the value gives them back.
#[derive(Debug)]
pub struct QuotaHold {
    pub(super) hold: Hold,
    /// For each limit, the counter's key and packed own count at admission. They let settling use a plain increment.
    /// Only `take_one_unit` sets them.
    marks: [Option<(u64, u64)>; SIMPLE_LIMITS_MAX],
    admitted_ms: u64,
}

impl QuotaLimit {
    pub fn any(&self) -> AnyLimit {
        Limit { period: self.period, limit: self.limit as f64 }
    }

    pub fn consistency(&self) -> Consistency {
        if self.is_strict() { Consistency::Strict } else { Consistency::Cluster }
    }

    fn is_strict(&self) -> bool {
        self.mode == QuotaMode::Strict
    }

    fn strict_subject(&self) -> StrictSubject {
        StrictSubject { hash: self.subject, family: self.family }
    }

    fn claim(&self, request: &QuotaRequest<'_>) -> HoldClaim {
        HoldClaim {
            owner: request.payer,
            subject: self.subject,
            consistency: self.consistency(),
            limit: self.any(),
            units: request.units,
        }
    }

    /// Returns the usage of this limit for `counted` and `held` units. `raised` is the limit including credits.
    #[inline]
    fn state(&self, raised: u64, counted: u64, held: u64) -> QuotaUse {
        let used = (counted + self.limit).saturating_sub(raised);
        let remaining = raised.saturating_sub(counted + held);
        QuotaUse { used, remaining, refuses: false, needs_name: false }
    }
}

impl Counters {
    /// Decides a request. `uses` has one element for each limit, and receives their states after the decision.
    pub fn take_quota(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> QuotaOutcome {
        match self.take_one_unit(request, uses, unix_ms) {
            Some(hold) => QuotaOutcome::Admitted(Some(hold)),
            None => self.take_units(request, uses, unix_ms),
        }
    }

    /// The fast path, with one lookup per counter: admits a request that holds one unit, if no limit is strict, has
    /// held units or lacks room. `None`: nothing was taken, and `take_units` has to decide.
    #[inline]
    fn take_one_unit(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> Option<Box<QuotaHold>> {
        let QuotaRequest { payer, limits, units, is_held, .. } = *request;
        if units != 1 || !is_held || limits.len() > SIMPLE_LIMITS_MAX {
            return None;
        }
        let now_ms = self.cluster_ms(unix_ms);
        // Created before the lock is taken, so that a panic releases the lock first: dropping a hold takes the same
        // lock.
        let mut taken = QuotaHold::new(Hold::new(self), unix_ms);
        let mut shard = self.reservations.of(payer);
        for ((limit, state), mark) in limits.iter().zip(uses).zip(&mut taken.marks) {
            let raised = self.raised_quota(limit, unix_ms);
            let hit = self.quota_hit(limit, raised, now_ms);
            let is_simple = !limit.is_strict() && self.held_of_quota(&shard.held, limit, now_ms).is_empty();
            let ready = is_simple.then(|| self.estimated.ready(&hit)).flatten();
            let Some(ready) = ready.filter(|it| it.usage < raised) else {
                taken.hold.settle_locked(&mut shard.held, 0, unix_ms);
                return None;
            };
            *state = limit.state(raised, ready.usage, 1);
            *mark = Some((hit.key, ready.word));
            taken.hold.add(&mut shard.held, limit.claim(request), HoldTerm::Window(hit.window), state.remaining);
        }
        drop(shard);
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        Some(taken)
    }

    #[inline(never)]
    fn take_units(self: &Arc<Self>, request: &QuotaRequest<'_>, uses: &mut [QuotaUse], unix_ms: u64) -> QuotaOutcome {
        let QuotaRequest { payer, limits, units, is_held, .. } = *request;
        // Created before the lock is taken, so that a panic releases the lock first: dropping a hold takes the same
        // lock.
        let mut hold = Hold::new(self);
        let mut shard = self.reservations.of(payer);
        let held = &mut shard.held;

        if let Some(tightest) = self.check_counts(held, request, uses, unix_ms) {
            self.read_strict(held, limits, uses, unix_ms);
            drop(shard);
            return self.wait_for_room(request, tightest, uses);
        }

        for (at, limit) in limits.iter().enumerate().filter(|(_, limit)| limit.is_strict()) {
            match hold.take_permits(held, limit.claim(request), limit.family, unix_ms) {
                Ok(needs_name) => uses[at].needs_name = needs_name,
                Err(wait) => {
                    hold.settle_locked(held, 0, unix_ms);
                    self.read_strict(held, limits, uses, unix_ms);
                    return self.wait_for_permits(held, request, (at, wait), uses, unix_ms);
                }
            }
        }

        for (limit, state) in limits.iter().zip(&mut *uses).filter(|(limit, _)| !limit.is_strict()) {
            state.remaining = state.remaining.saturating_sub(units);
            if is_held {
                let window = Window::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
                hold.add(held, limit.claim(request), HoldTerm::Window(window), state.remaining);
            } else {
                let raised = self.raised_quota(limit, unix_ms);
                let hit = self.quota_hit(limit, raised, self.cluster_ms(unix_ms));
                let outcome = self.estimated.count(&CounterHit { amount: units, ..hit });
                state.needs_name |= outcome.needs_name;
                state.used = limit.state(raised, outcome.usage + units, 0).used;
            }
        }

        let hold = if is_held {
            Some(QuotaHold::new(hold, unix_ms))
        } else {
            hold.settle_locked(held, units, unix_ms);
            None
        };
        self.read_strict(held, limits, uses, unix_ms);
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        QuotaOutcome::Admitted(hold)
    }

    /// Checks the limits that are not strict, and writes their usage to `uses`. If any limit refuses the request,
    /// returns the room and the subject of the refusing limit that has the least room.
    fn check_counts(
        &self,
        held: &HeldAmounts,
        request: &QuotaRequest<'_>,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> Option<(u64, u64)> {
        let now_ms = self.cluster_ms(unix_ms);
        let kind = match request.waited {
            _ if request.is_shadow => HitKind::ByCounts,
            Some(waited) => HitKind::Retry(now_ms.saturating_sub(waited.as_millis() as u64)),
            None => HitKind::First,
        };

        let mut tightest = None;
        for (limit, state) in request.limits.iter().zip(uses).filter(|(limit, _)| !limit.is_strict()) {
            let is_soft = limit.mode == QuotaMode::Soft;
            let raised = self.raised_quota(limit, unix_ms);
            let hit = CounterHit {
                amount: 0,
                units: request.units,
                kind: if is_soft { HitKind::Spent } else { kind },
                held: self.held_of_quota(held, limit, now_ms),
                gate: Gate::Closes,
                ..self.quota_hit(limit, raised, now_ms)
            };
            let outcome = self.estimated.check(&hit);

            let held_units = hit.held.in_window(hit.window);
            let counted = outcome.usage.saturating_sub(held_units);
            *state = QuotaUse { needs_name: outcome.needs_name, ..limit.state(raised, counted, held_units) };
            if !is_soft && (outcome.refusal.is_some() || state.remaining < request.units) {
                state.refuses = true;
                let room = (raised.saturating_sub(counted), limit.subject);
                tightest = Some(room.min(tightest.unwrap_or(room)));
            }
        }
        tightest
    }

    /// Returns the state of a limit without counting anything.
    pub fn quota_use(&self, payer: u64, limit: &QuotaLimit, unix_ms: u64) -> QuotaUse {
        let shard = self.reservations.of(payer);
        if limit.is_strict() {
            return self.strict_use(&shard.held, limit, unix_ms);
        }

        let counts = self.estimated.counts(limit.subject, Consistency::Cluster, limit.period, unix_ms);
        let held = self.held_of_quota(&shard.held, limit, counts.at_ms).beyond(&counts);
        limit.state(self.raised_quota(limit, unix_ms), counts.current, held)
    }

    /// Returns the units that a limit has counted in its present window, and the total of its credits and resets.
    pub fn quota_totals(&self, payer: u64, limit: &QuotaLimit, unix_ms: u64) -> (u64, u64) {
        let counts = self.estimated.counts(limit.subject, Consistency::Cluster, limit.period, unix_ms);
        let credit = self.credits.here(limit.subject, counts.window, counts.at_ms).current;
        let strict = self.strict.carryover.strict_count(limit.subject, Consistency::Cluster, limit.period, unix_ms);
        // A strict window below a minute has no shared count, so its usage comes from the spent permits.
        ((counts.current + strict).max(self.quota_use(payer, limit, unix_ms).used), credit)
    }

    /// Returns the units that all nodes hold of a limit that is not strict.
    #[inline]
    fn held_of_quota<'a>(&'a self, held: &'a HeldAmounts, limit: &QuotaLimit, now_ms: u64) -> HeldOfCounter<'a> {
        self.with_peers(held).of(limit.subject, Consistency::Cluster, limit.period, now_ms)
    }

    #[inline]
    fn raised_quota(&self, limit: &QuotaLimit, unix_ms: u64) -> u64 {
        self.raised(limit.subject, Consistency::Cluster, (limit.period, limit.limit), unix_ms)
    }

    /// Returns a hit that is counted even if the limit is reached. Its limit is at least 1, or no counter would be
    /// created.
    #[inline]
    fn quota_hit(&self, limit: &QuotaLimit, raised: u64, now_ms: u64) -> CounterHit<'_> {
        let hit = self.estimated.hit_at(limit.subject, Consistency::Cluster, (limit.period, raised.max(1)), now_ms);
        CounterHit { kind: HitKind::Spent, ..hit }
    }

    /// Lets a request wait if the counts have room for it and for those that wait already. Otherwise refuses it.
    #[cold]
    fn wait_for_room(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        (room, subject): (u64, u64),
        uses: &mut [QuotaUse],
    ) -> QuotaOutcome {
        let QuotaRequest { units, is_shadow, waited, .. } = *request;
        let left_ms = WAIT_MAX_MS.saturating_sub(waited.unwrap_or_default().as_millis() as u64);
        let slot = if is_shadow { Err(0) } else { WaitingSlot::take(self, subject, units, room, left_ms) };
        let waiting = match slot {
            Ok(slot) => {
                let pause = Duration::from_millis(slot.pause_ms);
                let hard = request.limits.iter().filter(|limit| limit.mode == QuotaMode::Hard);
                let slots = slot.also_at(hard.map(|limit| (limit.subject, units)));
                return QuotaOutcome::Waits(Box::new(QuotaWait { pause, rights: None, _slots: slots }));
            }
            Err(waiting) => waiting,
        };

        // If no request holds units that it may give back, the waiting requests will use up the room.
        let tightest = request.limits.iter().position(|limit| limit.subject == subject);
        let filled = tightest.filter(|at| uses[*at].remaining == room && room < waiting + units);
        let room = if filled.is_some() { room.saturating_sub(waiting) } else { room };
        let is_provisional = refusal_is_provisional(request, uses, room);
        if let Some(at) = filled {
            uses[at].remaining = room;
            uses[at].refuses = true;
        }

        self.estimated.stats.local().increment(|shard| if is_shadow { &shard.admitted } else { &shard.refused });
        if is_provisional && !is_shadow {
            self.estimated.stats.local().increment(|shard| &shard.forecast_refused);
        }
        QuotaOutcome::Refused { is_provisional }
    }

    /// Lets a request wait for permits of the limit at position `at`, if they may arrive in time. Otherwise refuses it.
    #[cold]
    fn wait_for_permits(
        &self,
        held: &HeldAmounts,
        request: &QuotaRequest<'_>,
        (at, wait): (usize, Option<ReservationWait>),
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> QuotaOutcome {
        let time_limit = wait.as_ref().map(|wait| wait.time_limit(request.rights_wait)).unwrap_or_default();
        let pause = time_limit.saturating_sub(request.waited.unwrap_or_default());
        if !pause.is_zero() {
            return QuotaOutcome::Waits(Box::new(QuotaWait { pause, rights: wait, _slots: WaitingSlots::new() }));
        }

        let limit = &request.limits[at];
        self.strict.refuse(limit.strict_subject(), limit.any(), request.units, unix_ms);

        let [_, free, _] = self.strict_balance(held, limit.strict_subject(), limit.any(), unix_ms);
        let is_provisional = refusal_is_provisional(request, uses, u64::MAX);
        uses[at].refuses |= is_provisional;
        if uses[at].remaining >= request.units {
            uses[at].remaining = free.min(request.units.saturating_sub(1));
        }
        QuotaOutcome::Refused { is_provisional }
    }

    fn read_strict(&self, held: &HeldAmounts, limits: &[QuotaLimit], uses: &mut [QuotaUse], unix_ms: u64) {
        for (limit, state) in limits.iter().zip(uses).filter(|(limit, _)| limit.is_strict()) {
            *state = QuotaUse { needs_name: state.needs_name, ..self.strict_use(held, limit, unix_ms) };
        }
    }

    fn strict_use(&self, held: &HeldAmounts, limit: &QuotaLimit, unix_ms: u64) -> QuotaUse {
        let [left, free, reserved] = self.strict_balance(held, limit.strict_subject(), limit.any(), unix_ms);
        let at_peers = self.strict.at_peers(limit.strict_subject(), limit.any(), false, unix_ms);
        QuotaUse {
            used: limit.limit.saturating_sub(left),
            remaining: left.saturating_sub(reserved).min(at_peers.saturating_add(free)),
            ..Default::default()
        }
    }
}

/// Returns whether the counts of all limits have room for the request; `room` is what those that are not strict leave. If
/// not, marks exactly the limits that are used up as refusing, because the others would pass it in a moment.
fn refusal_is_provisional(request: &QuotaRequest<'_>, uses: &mut [QuotaUse], room: u64) -> bool {
    let is_used_up = |limit: &QuotaLimit, state: &QuotaUse| {
        limit.mode != QuotaMode::Soft && limit.limit.saturating_sub(state.used).max(state.remaining) < request.units
    };
    let mut strict = request.limits.iter().zip(&*uses).filter(|(limit, _)| limit.is_strict());
    let is_provisional = room >= request.units && !strict.any(|(limit, state)| is_used_up(limit, state));
    if !is_provisional {
        for (limit, state) in request.limits.iter().zip(uses) {
            state.refuses = is_used_up(limit, state);
        }
    }
    is_provisional
}
