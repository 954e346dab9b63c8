//! Rate limits for a caller that can wait, or whose request a later plugin may still refuse.
//!
//! **Waiting.** The forecast, or a cap on this node's count, may block a request although the known counts are below
//! the limit. The counter then records a refusal, which makes the node exchange counts with its peers and take its part
//! of the remaining room (`sync::caps`). Meanwhile the request waits (`reserved::wait`). It also waits if other
//! requests hold the remaining room. If its window ends first, the request is *overdue*, and is still decided in that
//! window (`reserved::overdue`).
//!
//! **Holding.** A request that may still be refused holds its unit, or its permit of a strict limit (`reserved::hold`).

use std::sync::Arc;

use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::admission::check::{CONNECTING_MS, RefusalReason};
use crate::counter::admission::held::{HeldAmounts, HoldTerm};
use crate::counter::admission::hit::HitKind;
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::estimated::RefusingLimits;
use crate::counter::keys::{key_of, subject_of};
use crate::counter::limit::{AnyLimit, Charge, Limit, LimitHit, Verdict};
use crate::counter::period::Consistency;
use crate::counter::reserved::hold::{Hold, HoldClaim};
use crate::counter::reserved::overdue::overdue_owner;
use crate::counter::reserved::wait::{WAIT_MAX_MS, WaitingSlot};

/// The final decision about a request, or in `Err` the state of a request that has to wait and retry.
pub type HitAttempt = Result<Ruling, Box<ReportWait>>;

/// The final decision about a request.
#[derive(Debug)]
pub struct Ruling {
    pub verdict: Verdict,
    /// Whether the request was refused although the counts are below the limit. No penalty is charged then, and a retry
    /// may pass in a moment.
    pub is_provisional: bool,
    /// The units that the request holds. `Some` if the request is admitted and `LimitHit::is_held` was set.
    pub hold: Option<Box<CountHold>>,
}

/// A request that waits for the counts of peers, or for held units to be released. Dropping the value ends the wait.
#[derive(Debug)]
pub struct ReportWait {
    /// Time in ms after which `retry` is due.
    pub pause_ms: u64,
    arrival_ms: u64,
    /// Which checks apply to the next try.
    kind: HitKind,
    hit: LimitHit,
    limits: SmallVec<[AnyLimit; 2]>,
    /// The position and the window of the limit for which the request awaits the counts of peers. `None` unless the
    /// request is to be decided in that window even after the window has ended (`reserved::overdue`).
    awaited: Option<(usize, AnyWindow)>,
    slot: WaitingSlot,
}

/// The units that an admitted request holds until `settle` counts them. Dropping the value releases them uncounted.
#[derive(Debug)]
pub struct CountHold {
    pub(super) hold: Hold,
    pub(super) units: u64,
}

impl Counters {
    /// Decides a request like `hit_any`, but returns a wait if the counts are below the limit and only the forecast, a
    /// cap or held units block the request. Not for strict limits.
    pub fn try_hit(self: &Arc<Self>, hit: &LimitHit, limits: &[AnyLimit], unix_ms: u64) -> HitAttempt {
        self.attempt((hit, HitKind::First), limits, (unix_ms, unix_ms))
    }

    /// Whether running requests still hold units that they took before these limits became strict. No permits were
    /// spent for those units, so the caller must set `LimitHit::is_held`, and `hold_rights` then checks them.
    pub fn has_holds_without_rights(&self, subject: u64, limits: &[AnyLimit], unix_ms: u64) -> bool {
        let shard = self.reservations.of(subject);
        limits.iter().any(|limit| self.held_without_permits(&shard.held, subject, limit.period, unix_ms) > 0)
    }

    /// Turns a verdict of `StrictCounters::try_hit` into a ruling. An admitted request with `hit.is_held` gets a hold
    /// on its permits, or is refused if units that were held before the limit became strict use up the limit.
    pub fn hold_rights(self: &Arc<Self>, hit: &LimitHit, limits: &[AnyLimit], mut verdict: Verdict) -> Ruling {
        if verdict.admitted && !hit.is_held {
            return verdict.into();
        }

        let strict = LimitHit { consistency: Consistency::Strict, charge: Charge::ONE, ..*hit };
        let mut shard = self.reservations.of(hit.subject);
        let has_permits = verdict.admitted;
        let window = |limit: &AnyLimit| Window::at(limit.period, verdict.at_ms / 1_000);
        for (limit, usage) in limits.iter().zip(&mut verdict.usage) {
            let without_permits = shard.held.of(hit.subject, limit.period).without_rights(window(limit));
            *usage += without_permits;
            verdict.admitted &= without_permits == 0 || *usage < limit.max_requests();
        }
        let hold = has_permits.then(|| self.hold_request(&mut shard.held, &strict, limits, &verdict));

        let has_room = |limit: &AnyLimit| {
            let held = shard.held.of(hit.subject, limit.period);
            let held_permits = held.in_window(window(limit)) - held.without_rights(window(limit));
            let unix_ms = self.estimated.parameters.unix_ms(verdict.at_ms);
            self.strict.unspent(hit.subject, *limit, held_permits, unix_ms) > 0
        };
        let is_provisional = !verdict.admitted && limits.iter().all(has_room);
        drop(shard);

        Ruling { is_provisional, hold: hold.filter(|_| verdict.admitted), verdict }
    }

    /// Returns the number of permits of a strict counter that this node has spent, without those that requests hold.
    #[doc(hidden)]
    pub fn spent_permits(&self, key: u64, window: AnyWindow) -> u64 {
        let subject = subject_of(key, window.period);
        let shard = self.reservations.of(subject);
        self.strict.spent_here(key, window, shard.held.of(subject, window.period).in_window(window))
    }

    /// Counts a request that was refused without the penalty, in each limit that `verdict` shows as used up.
    pub fn penalize(&self, hit: &LimitHit, limits: &[AnyLimit], verdict: &Verdict, unix_ms: u64) {
        let exceeded = limits.iter().zip(&verdict.usage).filter(|(limit, usage)| **usage >= limit.max_requests());
        exceeded.for_each(|(limit, _)| self.estimated.penalize(hit, limit, 1, unix_ms));
    }

    /// Makes one try to decide a request. `arrival_ms` is the time of its first try.
    #[inline]
    fn attempt(
        self: &Arc<Self>,
        (hit, kind): (&LimitHit, HitKind),
        limits: &[AnyLimit],
        (arrival_ms, unix_ms): (u64, u64),
    ) -> HitAttempt {
        let mut refusing = RefusingLimits::new();
        let ruling = match hit.holds_units() {
            true => self.hit_and_hold((hit, kind), limits, unix_ms, &mut refusing),
            false => self.hit_at_once((hit, kind), limits, unix_ms, &mut refusing).into(),
        };
        if ruling.verdict.admitted {
            return Ok(ruling);
        }
        self.wait_or_refuse((hit, kind), limits, (ruling.verdict, &refusing), (arrival_ms, unix_ms))
    }

    /// Decides a request that holds no units, if possible without a lock.
    #[inline]
    pub(super) fn hit_at_once<P: Copy + Into<AnyPeriod>>(
        &self,
        (hit, kind): (&LimitHit, HitKind),
        limits: &[Limit<P>],
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Verdict {
        if let [limit] = limits
            && !self.in_progress.peer_units.may_have(hit.subject)
            && self.adjust(hit.subject, hit.consistency, limits, unix_ms).is_none()
            && let Some(verdict) = self.estimated.hit_unlocked((hit, kind), &limit.any(), unix_ms, refusing)
        {
            return verdict;
        }
        self.hit_locked((hit, kind), limits, unix_ms, refusing)
    }

    #[inline(never)]
    fn hit_locked<P: Copy + Into<AnyPeriod>>(
        &self,
        (hit, kind): (&LimitHit, HitKind),
        limits: &[Limit<P>],
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Verdict {
        let shard = self.reservations.of(hit.subject);
        self.hit_adjusted((hit, kind, &shard.held), limits, unix_ms, refusing)
    }

    /// Calls `EstimatedCounters::hit` with the limits as `adjust` changes them, and with the held units of all nodes.
    #[inline]
    fn hit_adjusted<P: Copy + Into<AnyPeriod>>(
        &self,
        (request, kind, held): (&LimitHit, HitKind, &HeldAmounts),
        limits: &[Limit<P>],
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Verdict {
        let hit = (request, kind, self.with_peers(held));
        let Some(adjusted) = self.adjust(request.subject, request.consistency, limits, unix_ms) else {
            return self.estimated.hit(hit, limits, unix_ms, refusing);
        };
        let mut verdict = self.estimated.hit(hit, &adjusted.limits, unix_ms, refusing);
        adjusted.restore(&mut verdict.usage);
        verdict
    }

    #[inline(never)]
    fn hit_and_hold(
        self: &Arc<Self>,
        (hit, kind): (&LimitHit, HitKind),
        limits: &[AnyLimit],
        unix_ms: u64,
        refusing: &mut RefusingLimits,
    ) -> Ruling {
        let mut shard = self.reservations.of(hit.subject);
        let verdict = self.hit_adjusted((hit, kind, &shard.held), limits, unix_ms, refusing);
        let hold = verdict.admitted.then(|| self.hold_request(&mut shard.held, hit, limits, &verdict));
        Ruling { verdict, is_provisional: false, hold }
    }

    /// Holds the units of an admitted request in each of its limits, without counting them yet.
    fn hold_request(
        self: &Arc<Self>,
        held: &mut HeldAmounts,
        hit: &LimitHit,
        limits: &[AnyLimit],
        verdict: &Verdict,
    ) -> Box<CountHold> {
        let LimitHit { subject, consistency, charge: Charge { amount: units, .. }, .. } = *hit;
        let mut hold = Hold::new(self);
        for (at, &limit) in limits.iter().enumerate() {
            let window = Window::at(limit.period, verdict.at_ms / 1_000);
            let term = match consistency {
                Consistency::Strict => {
                    // The limit may cease to be strict while the request runs. Hits on the estimated counter must then
                    // take the lock, so that they see this hold.
                    self.estimated.close_gate(subject, limit.period);
                    HoldTerm::Rights(window)
                }
                Consistency::Cluster | Consistency::Local => HoldTerm::Window(window),
            };
            let usage = verdict.usage.get(at).map_or(units, |usage| usage.saturating_add(units));
            let spare = limit.max_requests().saturating_sub(usage);
            hold.add(held, HoldClaim { owner: subject, subject, consistency, limit, units }, term, spare);
        }
        Box::new(CountHold { hold, units })
    }

    #[cold]
    fn wait_or_refuse(
        self: &Arc<Self>,
        (hit, kind): (&LimitHit, HitKind),
        limits: &[AnyLimit],
        (mut verdict, refusing): (Verdict, &RefusingLimits),
        (arrival_ms, unix_ms): (u64, u64),
    ) -> HitAttempt {
        let left_ms = WAIT_MAX_MS.saturating_sub(unix_ms.abs_diff(arrival_ms));
        let room = refusing.iter().map(|it| it.outcome.room).min().unwrap_or(u64::MAX);
        let may_wait = room > 0 && !hit.charge.is_shadow;
        let slot = if may_wait { WaitingSlot::take(self, hit.subject, 1, room, left_ms) } else { Err(0) };

        match slot {
            Ok(slot) => {
                // The counters record a refusal as demand only once, so later tries are marked as retries. A refusal
                // that held units caused was not recorded.
                let is_recorded = refusing.iter().any(|it| it.outcome.refusal != Some(RefusalReason::Held));
                let kind = if is_recorded { HitKind::Retry(self.cluster_ms(arrival_ms)) } else { kind };
                let pause_ms = slot.pause_ms;
                let awaited = self.awaited_window(refusing, verdict.at_ms);
                Err(Box::new(ReportWait {
                    pause_ms,
                    arrival_ms,
                    kind,
                    hit: *hit,
                    limits: limits.into(),
                    awaited,
                    slot,
                }))
            }
            Err(waiting) => {
                let is_provisional = self.estimated.refuse(hit, (refusing, waiting), &mut verdict, unix_ms);
                Ok(Ruling { verdict, is_provisional, hold: None })
            }
        }
    }

    /// Returns the position and the window of the first limit that refuses by its forecast or cap, and whose period
    /// lets a waiting request be decided after the window's end (`reserved::overdue`).
    fn awaited_window(&self, refusing: &RefusingLimits, at_ms: u64) -> Option<(usize, AnyWindow)> {
        let parameters = &self.estimated.parameters;
        // A process that has just started may never receive the counts of this window.
        if at_ms < parameters.guard_until_ms().max(parameters.boot_ms() + CONNECTING_MS) {
            return None;
        }
        let mut estimated = refusing.iter().filter(|it| it.outcome.refusal != Some(RefusalReason::Held));
        let awaited = estimated.find(|it| it.limit.period.has_overdue_requests())?;
        Some((awaited.position, Window::at(awaited.limit.period, at_ms / 1_000)))
    }
}

impl ReportWait {
    /// Decides the request again. The result is final 2 s after the first try.
    pub fn retry(self, unix_ms: u64) -> HitAttempt {
        let counters = Arc::clone(&self.slot.counters);
        if let Some(awaited) = self.awaited.filter(|_| self.ended_window(unix_ms).is_some()) {
            return self.retry_overdue(&counters, awaited, unix_ms);
        }

        let ReportWait { arrival_ms, kind, hit, limits, slot, .. } = self;
        drop(slot);
        counters.attempt((&hit, kind), &limits, (arrival_ms, unix_ms))
    }

    /// Returns the window that the request waits in, if that window has ended. The request is still decided in the
    /// ended window, but its verdict reports the usage of the current one.
    #[doc(hidden)]
    pub fn ended_window(&self, unix_ms: u64) -> Option<AnyWindow> {
        let (_, window) = self.awaited?;
        (window.end_s() * 1_000 <= self.slot.counters.cluster_ms(unix_ms)).then_some(window)
    }

    fn retry_overdue(
        mut self,
        counters: &Arc<Counters>,
        (position, window): (usize, AnyWindow),
        unix_ms: u64,
    ) -> HitAttempt {
        let key = key_of(self.hit.subject, window.period);
        let owner = overdue_owner(key, window);
        let left_ms = WAIT_MAX_MS.saturating_sub(unix_ms.abs_diff(self.arrival_ms));

        match counters.take_grant(key, window) {
            Some(true) => return self.admit_overdue(counters, position, unix_ms),
            Some(false) => {}
            None => {
                if let Ok(slot) = WaitingSlot::take(counters, owner, 1, u64::MAX, left_ms) {
                    self.pause_ms = slot.pause_ms;
                    self.slot = slot;
                    return Err(Box::new(self));
                }
            }
        }

        counters.estimated.stats.local().increment(|shard| &shard.refused);
        let mut usage = SmallVec::from_iter(self.limits.iter().map(|limit| self.usage(limit.period, unix_ms)));
        usage[position] = self.limits[position].max_requests();
        let verdict = Verdict { admitted: false, usage, at_ms: counters.cluster_ms(unix_ms), needs_name: false };
        Ok(Ruling { verdict, is_provisional: true, hold: None })
    }

    /// Finishes a request that the limit at `position` has admitted in its ended window. The other limits decide now,
    /// by their counts and without a further wait.
    fn admit_overdue(mut self, counters: &Arc<Counters>, position: usize, unix_ms: u64) -> HitAttempt {
        let granted = self.limits.remove(position);
        let expired_ms = unix_ms.saturating_sub(WAIT_MAX_MS);
        let mut ruling = counters.attempt((&self.hit, HitKind::ByCounts), &self.limits, (expired_ms, unix_ms))?;

        let usage = self.usage(granted.period, unix_ms).min(granted.max_requests().saturating_sub(1));
        ruling.verdict.usage.insert(position, usage);
        Ok(ruling)
    }

    fn usage(&self, period: AnyPeriod, unix_ms: u64) -> u64 {
        self.slot.counters.window_counts(self.hit.subject, self.hit.consistency, period, unix_ms).usage()
    }
}

impl CountHold {
    /// Counts the held units, and ends the hold.
    pub fn settle(mut self, unix_ms: u64) {
        self.hold.settle(|_| self.units, unix_ms);
    }
}

impl From<Verdict> for Ruling {
    fn from(verdict: Verdict) -> Self {
        Ruling { verdict, is_provisional: false, hold: None }
    }
}
