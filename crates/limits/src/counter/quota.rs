//! Quotas: a request takes its units from several limits, from all of them or from none.
//!
//! The limits have different subjects and modes, so no single counter can decide. The requests of one payer take turns
//! under the lock of its reservations instead: all limits are checked, and then all are counted. Not as in `estimated`,
//! where a concurrent request can leave a refused one counted in some limits, because these counts are sold.
//!
//! Requests wait and are held as in `attempt`. Strict limits reserve rights as those of `budget` do.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use foldhash::fast::FixedState;
use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::admission::hit::{CounterHit, HitKind};
use crate::counter::any_period::AnyPeriod;
use crate::counter::attempt::{PAUSE_MS, REPORT_WAIT_MS, TRIES_PER_MS, WAITING, WAITING_MAX};
use crate::counter::calendar::AnyWindow;
use crate::counter::limit::{AnyLimit, Limit};
use crate::counter::period::Consistency;
use crate::counter::strict::{CounterFamily, ReservationWait, StrictSubject};

/// Maximum number of limits for `take_one_unit`.
const SIMPLE_LIMITS_MAX: usize = 4;

type Amounts = HashMap<u64, u64, FixedState>;
/// The windows in which a request has reserved rights, in the order of its strict limits.
type RightWindows = Vec<AnyWindow>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaMode {
    /// Refuses by the counts and forecasts of `Consistency::Cluster`.
    Hard,
    /// Refuses by rights.
    Strict,
    /// Counts like `Hard`, and refuses nothing.
    Soft,
}

/// One limit of one payer.
#[derive(Clone, Copy, Debug)]
pub struct QuotaLimit {
    /// Differs from those of the payer's other limits.
    pub subject: u64,
    pub family: CounterFamily,
    /// Has the present window, and is not sliding.
    pub period: AnyPeriod,
    pub limit: u64,
    pub mode: QuotaMode,
}

/// One try of a request.
#[derive(Clone, Copy, Debug)]
pub struct QuotaRequest<'a> {
    /// From `Counters::subject`.
    pub payer: u64,
    pub limits: &'a [QuotaLimit],
    /// At least 1.
    pub units: u64,
    /// Whether an admitted request gets a `QuotaHold` instead of being counted.
    pub is_held: bool,
    /// Whether the caller lets a refused request pass. It then never waits, and has no strict limits.
    pub is_shadow: bool,
    /// Time since the first try; `None` in that one.
    pub waited: Option<Duration>,
    /// Longest wait for rights.
    pub rights_wait: Duration,
}

/// The state of one limit, as far as this node has the counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaUse {
    /// The counted units less the credits.
    pub used: u64,
    /// The units that are neither counted nor held.
    pub remaining: u64,
    /// Whether the limit has refused the request.
    pub refuses: bool,
    /// Whether the caller should provide a display name through `Counters::set_name`.
    pub needs_name: bool,
}

#[derive(Debug)]
pub enum QuotaOutcome {
    /// With a hold if `QuotaRequest::is_held`.
    Admitted(Option<Box<QuotaHold>>),
    /// `is_provisional`: the counts have room for the request, so it may pass in a moment.
    Refused { is_provisional: bool },
    /// Nothing was taken. The caller keeps the value while it waits, drops it, and tries again.
    Waits(Box<QuotaWait>),
}

#[derive(Debug)]
pub struct QuotaWait {
    /// The next try is due after this time, or when `rights` has changed.
    pub pause: Duration,
    pub rights: Option<ReservationWait>,
    _place: Option<WaitingPlace>,
}

/// The units of an admitted request that is not counted yet. Dropping the value gives them back.
#[derive(Debug)]
pub struct QuotaHold {
    counters: Arc<Counters>,
    payer: u64,
    /// Empty once the units are counted or given back.
    limits: SmallVec<[QuotaLimit; 2]>,
    rights: RightWindows,
    units: u64,
}

/// A request that is among those that wait for reports while this value exists.
#[derive(Debug)]
struct WaitingPlace {
    counters: Arc<Counters>,
    payer: u64,
    units: u64,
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

    /// Returns the state with this count, where credits make the limit `raised`.
    #[inline]
    fn state(&self, raised: u64, counted: u64, held: u64) -> QuotaUse {
        let (used, remaining) = ((counted + self.limit).saturating_sub(raised), raised.saturating_sub(counted + held));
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
            Some(()) => QuotaOutcome::Admitted(None),
            None => self.take_units(request, uses, unix_ms),
        }
    }

    /// Admits and counts the most frequent request, with one search for each counter: one unit, and limits that are not
    /// strict, hold nothing and have room. `None`: nothing was counted, and `take_units` has to decide.
    #[inline]
    fn take_one_unit(&self, request: &QuotaRequest<'_>, uses: &mut [QuotaUse], unix_ms: u64) -> Option<()> {
        let (QuotaRequest { payer, limits, units, is_held, .. }, now_ms) = (*request, self.cluster_ms(unix_ms));
        if units != 1 || is_held || limits.len() > SIMPLE_LIMITS_MAX {
            return None;
        }
        let (amounts, mut counters) = (self.reservations.of(payer), [None; SIMPLE_LIMITS_MAX]);
        for ((limit, state), counter) in limits.iter().zip(uses).zip(&mut counters) {
            if limit.is_strict() || amounts.contains_key(&limit.subject) {
                return None;
            }
            let raised = self.raised(limit, unix_ms);
            let ready = self.estimated.ready(&self.quota_hit(limit, raised, now_ms)).filter(|it| it.usage < raised)?;
            (*state, *counter) = (limit.state(raised, ready.usage + 1, 0), Some(ready));
        }
        for (limit, counter) in limits.iter().zip(&counters) {
            if !counter.is_some_and(|ready| self.estimated.count_ready(ready)) {
                self.spend(limit, 1, unix_ms);
            }
        }
        drop(amounts);
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        Some(())
    }

    /// Counts units in a limit that is not strict, even if that exceeds it.
    #[inline(never)]
    fn spend(&self, limit: &QuotaLimit, units: u64, unix_ms: u64) {
        let hit = self.quota_hit(limit, self.raised(limit, unix_ms), self.cluster_ms(unix_ms));
        self.estimated.count(&CounterHit { amount: units, ..hit });
    }

    #[inline(never)]
    fn take_units(self: &Arc<Self>, request: &QuotaRequest<'_>, uses: &mut [QuotaUse], unix_ms: u64) -> QuotaOutcome {
        let (QuotaRequest { payer, limits, units, .. }, now_ms) = (*request, self.cluster_ms(unix_ms));
        let kind = match request.waited {
            _ if request.is_shadow => HitKind::ByCounts,
            Some(_) => HitKind::Retry(now_ms),
            None => HitKind::First,
        };
        let mut amounts = self.reservations.of(payer);
        // The least room that the counts leave in a limit that refuses.
        let (mut room, mut has_strict) = (None::<u64>, false);
        // The hits that count the request, each with the units that are used afterwards.
        let mut hits = SmallVec::<[(CounterHit<'_>, u64); 4]>::new();
        for (limit, state) in limits.iter().zip(&mut *uses) {
            if limit.is_strict() {
                has_strict = true;
                continue;
            }
            let (raised, held) = (self.raised(limit, unix_ms), amounts.get(&limit.subject).copied().unwrap_or(0));
            let is_soft = limit.mode == QuotaMode::Soft;
            let hit = self.quota_hit(limit, raised, now_ms);
            let outcome = self.estimated.check(&CounterHit {
                amount: 0,
                kind: if is_soft { HitKind::Spent } else { kind },
                held: Some(held),
                ..hit
            });
            let counted = outcome.usage.saturating_sub(held);
            hits.push((CounterHit { amount: units, ..hit }, limit.state(raised, counted + units, held).used));
            *state = QuotaUse { needs_name: outcome.needs_name, ..limit.state(raised, counted, held) };
            if !is_soft && (outcome.refusal.is_some() || state.remaining < units) {
                state.refuses = true;
                room = Some(raised.saturating_sub(counted).min(room.unwrap_or(u64::MAX)));
            }
        }
        if let Some(room) = room {
            return self.wait_for_reports(request, (room, &mut amounts), uses, unix_ms);
        }
        let rights = match has_strict.then(|| self.reserve_rights(request, uses, unix_ms)) {
            Some(Err(outcome)) => return outcome,
            Some(Ok(rights)) => rights,
            None => RightWindows::new(),
        };
        let estimated = limits.iter().zip(&mut *uses).filter(|(limit, _)| !limit.is_strict());
        for ((limit, state), (hit, used)) in estimated.zip(&hits) {
            if request.is_held {
                *amounts.entry(limit.subject).or_default() += units;
            } else {
                state.needs_name |= self.estimated.count(hit).needs_name;
                state.used = *used;
            }
            state.remaining = state.remaining.saturating_sub(units);
        }
        if has_strict && !request.is_held {
            self.release_rights(limits, &rights, (units, units), unix_ms);
        }
        if has_strict {
            self.read_strict(limits, uses, unix_ms);
        }
        drop(amounts);
        self.estimated.stats.local().increment(|shard| &shard.admitted);
        let hold = || Box::new(QuotaHold { counters: Arc::clone(self), payer, limits: limits.into(), rights, units });
        QuotaOutcome::Admitted(request.is_held.then(hold))
    }

    /// Returns the state of a limit without counting anything.
    pub fn quota_use(&self, payer: u64, limit: &QuotaLimit, unix_ms: u64) -> QuotaUse {
        if limit.is_strict() {
            return self.strict_use(limit, unix_ms);
        }
        let amounts = self.reservations.of(payer);
        let counted = self.estimated.counts(limit.subject, Consistency::Cluster, limit.period, unix_ms).current;
        limit.state(self.raised(limit, unix_ms), counted, amounts.get(&limit.subject).copied().unwrap_or(0))
    }

    /// Returns a limit with its credits, less what it has admitted while it was strict.
    #[inline]
    fn raised(&self, limit: &QuotaLimit, unix_ms: u64) -> u64 {
        let adjusted = self.adjust(limit.subject, Consistency::Cluster, &[limit.any()], unix_ms);
        adjusted.and_then(|adjusted| adjusted.limits.first().map(Limit::max_requests)).unwrap_or(limit.limit)
    }

    /// Returns a hit that counts whatever the limit is. A counter needs a limit above 0 to exist.
    #[inline]
    fn quota_hit(&self, limit: &QuotaLimit, raised: u64, now_ms: u64) -> CounterHit<'_> {
        let hit = self.estimated.hit_at(limit.subject, Consistency::Cluster, (limit.period, raised.max(1)), now_ms);
        CounterHit { kind: HitKind::Spent, ..hit }
    }

    /// Lets a request wait if the counts have room for it and for those that wait already. Otherwise refuses it.
    #[cold]
    fn wait_for_reports(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        (room, amounts): (u64, &mut Amounts),
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> QuotaOutcome {
        let QuotaRequest { payer, units, is_shadow, .. } = *request;
        let (waiting, all) = (amounts.get(&(payer ^ WAITING)).copied(), self.reservations.waiting.load(Relaxed));
        let left = Duration::from_millis(REPORT_WAIT_MS).saturating_sub(request.waited.unwrap_or_default());
        if waiting.unwrap_or(0) + units <= room && !is_shadow && !left.is_zero() && all < WAITING_MAX {
            *amounts.entry(payer ^ WAITING).or_default() += units;
            self.reservations.waiting.fetch_add(1, Relaxed);
            let pause = Duration::from_millis(PAUSE_MS.max(all / TRIES_PER_MS)).min(left);
            let place = WaitingPlace { counters: Arc::clone(self), payer, units };
            return QuotaOutcome::Waits(Box::new(QuotaWait { pause, rights: None, _place: Some(place) }));
        }
        self.estimated.stats.local().increment(|shard| if is_shadow { &shard.admitted } else { &shard.refused });
        self.read_strict(request.limits, uses, unix_ms);
        let is_provisional = refusal_is_provisional(request, uses, room);
        if is_provisional && !is_shadow {
            self.estimated.stats.local().increment(|shard| &shard.forecast_refused);
        }
        QuotaOutcome::Refused { is_provisional }
    }

    /// Reserves the rights of all strict limits, or of none.
    #[inline(never)]
    fn reserve_rights(
        &self,
        request: &QuotaRequest<'_>,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> Result<RightWindows, QuotaOutcome> {
        let (QuotaRequest { limits, units, .. }, mut rights) = (*request, RightWindows::new());
        for (at, limit) in limits.iter().enumerate().filter(|(_, limit)| limit.is_strict()) {
            let wait = match self.strict.reserve(limit.strict_subject(), limit.any(), units, unix_ms) {
                Ok((window, needs_name)) => {
                    rights.push(window);
                    uses[at] = QuotaUse { needs_name, ..QuotaUse::default() };
                    continue;
                }
                Err(wait) => wait,
            };
            self.release_rights(limits, &rights, (units, 0), unix_ms);
            let time_limit = wait.as_ref().map(|wait| wait.time_limit(request.rights_wait)).unwrap_or_default();
            let pause = time_limit.saturating_sub(request.waited.unwrap_or_default());
            if !pause.is_zero() {
                return Err(QuotaOutcome::Waits(Box::new(QuotaWait { pause, rights: wait, _place: None })));
            }
            self.strict.refuse(limit.strict_subject(), limit.any(), units, unix_ms);
            self.read_strict(limits, uses, unix_ms);
            uses[at].refuses = true;
            let is_provisional = refusal_is_provisional(request, uses, u64::MAX);
            return Err(QuotaOutcome::Refused { is_provisional });
        }
        Ok(rights)
    }

    /// Ends reservations of `units` rights, of which the request has used `spent`.
    fn release_rights(&self, limits: &[QuotaLimit], rights: &[AnyWindow], (units, spent): (u64, u64), unix_ms: u64) {
        for (limit, window) in limits.iter().filter(|limit| limit.is_strict()).zip(rights) {
            self.strict.release(limit.subject, (limit.any(), *window), (units, spent), unix_ms);
        }
    }

    fn read_strict(&self, limits: &[QuotaLimit], uses: &mut [QuotaUse], unix_ms: u64) {
        for (limit, state) in limits.iter().zip(uses).filter(|(limit, _)| limit.is_strict()) {
            *state = QuotaUse { needs_name: state.needs_name, ..self.strict_use(limit, unix_ms) };
        }
    }

    fn strict_use(&self, limit: &QuotaLimit, unix_ms: u64) -> QuotaUse {
        let [left, _, reserved] = self.strict.balance(limit.strict_subject(), limit.any(), unix_ms);
        QuotaUse {
            used: limit.limit.saturating_sub(left),
            remaining: left.saturating_sub(reserved),
            ..Default::default()
        }
    }
}

/// Marks the strict limits that are used up as refusing. Returns whether the counts of all limits have room for the
/// request; `room` is the least of those that are not strict.
fn refusal_is_provisional(request: &QuotaRequest<'_>, uses: &mut [QuotaUse], mut room: u64) -> bool {
    for (limit, state) in request.limits.iter().zip(uses).filter(|(limit, _)| limit.is_strict()) {
        let left = limit.limit.saturating_sub(state.used).max(state.remaining);
        state.refuses |= left < request.units;
        room = room.min(left);
    }
    room >= request.units
}

impl QuotaHold {
    /// Counts `spent` in all limits, even if that exceeds them. `current` has the limits of the request with the periods
    /// of the present time; rights are spent in the window from which they came.
    pub fn settle(mut self, current: &[QuotaLimit], spent: u64, unix_ms: u64) {
        self.release(current, spent, unix_ms);
    }

    fn release(&mut self, current: &[QuotaLimit], spent: u64, unix_ms: u64) {
        let (counters, limits) = (&self.counters, std::mem::take(&mut self.limits));
        let mut amounts = counters.reservations.of(self.payer);
        for limit in current.iter().filter(|limit| spent > 0 && !limit.is_strict()) {
            counters.spend(limit, spent, unix_ms);
        }
        for limit in limits.iter().filter(|limit| !limit.is_strict()) {
            subtract(&mut amounts, limit.subject, self.units);
        }
        counters.release_rights(&limits, &self.rights, (self.units, spent), unix_ms);
    }
}

impl Drop for QuotaHold {
    fn drop(&mut self) {
        if !self.limits.is_empty() {
            // Nothing is counted, so the time does not matter.
            self.release(&[], 0, 0);
        }
    }
}

impl Drop for WaitingPlace {
    fn drop(&mut self) {
        let reservations = &self.counters.reservations;
        subtract(&mut reservations.of(self.payer), self.payer ^ WAITING, self.units);
        reservations.waiting.fetch_sub(1, Relaxed);
    }
}

fn subtract(amounts: &mut Amounts, key: u64, units: u64) {
    let rest = amounts.remove(&key).map_or(0, |amount| amount.saturating_sub(units));
    amounts.extend((rest > 0).then_some((key, rest)));
}
