//! Decides a request under limits in windows, whatever their consistency, and lets it wait where that can help.

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::{Instant, sleep, timeout};

use crate::counter::Counters;
use crate::counter::attempt::{CountHold, ReportWait, Ruling};
use crate::counter::calendar::AnyWindow;
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;
use crate::counter::limit::{AnyLimit, LimitHit, Verdict};
use crate::counter::period::Consistency;
use crate::counter::strict::{CounterFamily, PermitDeadline, PermitWait, StrictSubject};

/// The final decision about a request, or in `Err` the state of a request that has to wait.
pub type RateAttempt = Result<Ruling, Box<RateWait>>;

/// A request that waits for the counts of peers, for permits, or for the successor process. It is neither counted nor
/// refused yet. Dropping the value ends the wait.
#[derive(Debug)]
pub struct RateWait {
    request: RateRequest,
    awaited: Awaited,
}

/// The arguments of `Counters::decide_rate`.
#[derive(Debug)]
struct RateRequest {
    counters: Arc<Counters>,
    hit: LimitHit,
    limits: SmallVec<[AnyLimit; 2]>,
    strict: (CounterFamily, Duration),
    arrival_ms: u64,
}

#[derive(Debug)]
enum Awaited {
    /// The counts of peers, or the end of other requests that hold units.
    Reports(Box<ReportWait>),
    Permits(Box<PermitWait>, PermitDeadline),
    Successor(SuccessorWait<Ruling>),
}

impl Counters {
    /// Admits a request if it is within every limit, and then counts or holds it in all of them. `limits` contains each
    /// period at most once. `strict` matters only for strict limits: their family, and the longest wait for a permit.
    #[inline]
    pub fn decide_rate(
        self: &Arc<Self>,
        hit: &LimitHit,
        limits: &[AnyLimit],
        strict: (CounterFamily, Duration),
        unix_ms: u64,
    ) -> RateAttempt {
        let request = || RateRequest::new(self, hit, limits, strict, unix_ms);
        if self.has_successor() {
            return Err(request().ask());
        }
        if hit.consistency != Consistency::Strict {
            return self.try_hit(hit, limits, unix_ms).map_err(|wait| request().wait_for(Awaited::Reports(wait)));
        }

        // Running requests may hold units from before the limit became strict, for which no permits were spent.
        // `hold_rights` checks these units only for a held request, so treat this request as held.
        let is_held = hit.is_held || self.has_holds_without_rights(hit.subject, limits, unix_ms);
        let hit = &LimitHit { is_held, ..*hit };
        let request = || RateRequest::new(self, hit, limits, strict, unix_ms);
        let (family, permit_wait) = strict;
        let subject = StrictSubject { hash: hit.subject, family };
        match self.strict.try_hit(subject, limits, (!permit_wait.is_zero(), is_held), unix_ms) {
            Ok(verdict) if verdict.admitted => Ok(self.hold_rights(hit, limits, verdict)),
            Ok(verdict) => request().conclude_strict(verdict),
            Err(wait) => Err(request().wait_for(Awaited::Permits(wait, PermitDeadline::new(unix_ms, permit_wait)))),
        }
    }
}

impl RateWait {
    /// See [`ReportWait::ended_window`].
    #[doc(hidden)]
    pub fn ended_window(&self, unix_ms: u64) -> Option<AnyWindow> {
        let Awaited::Reports(wait) = &self.awaited else { return None };
        wait.ended_window(unix_ms)
    }

    /// Waits until the request is decided.
    pub async fn finish(mut self: Box<Self>) -> Ruling {
        let began = Instant::now();
        let arrival_ms = self.request.arrival_ms;
        loop {
            let pause = self.pause(began.elapsed());
            match self.awaited {
                Awaited::Reports(_) => sleep(pause).await,
                Awaited::Permits(ref mut wait, _) => _ = timeout(pause, wait.changed()).await,
                Awaited::Successor(wait) => return wait.finish().await,
            }
            match self.retry(arrival_ms + began.elapsed().as_millis() as u64) {
                Ok(ruling) => return ruling,
                Err(next) => self = next,
            }
        }
    }

    /// Decides the request again. For a caller with its own clock, instead of `finish`.
    pub fn retry(self, unix_ms: u64) -> RateAttempt {
        let Self { request, awaited } = self;
        let waited = Duration::from_millis(unix_ms.abs_diff(request.arrival_ms));
        match awaited {
            Awaited::Successor(wait) => wait.try_finish(waited).map_err(|it| request.wait_for(Awaited::Successor(it))),
            // A restart has begun. The reports and permits that the request awaits now go to the successor, so ask it.
            _ if request.counters.has_successor() => Err(request.ask()),
            Awaited::Reports(wait) => wait.retry(unix_ms).map_err(|wait| request.wait_for(Awaited::Reports(wait))),
            Awaited::Permits(wait, mut deadline) => match request.counters.strict.retry(*wait, &mut deadline, waited) {
                Ok(verdict) => request.conclude_strict(verdict),
                Err(wait) => Err(request.wait_for(Awaited::Permits(wait, deadline))),
            },
        }
    }

    /// Returns the time after which `retry` is due at the latest, for a request that has `waited` so far.
    #[doc(hidden)]
    pub fn pause(&self, waited: Duration) -> Duration {
        match &self.awaited {
            Awaited::Reports(wait) => Duration::from_millis(wait.pause_ms),
            Awaited::Permits(_, deadline) => deadline.left(waited),
            Awaited::Successor(_) => Duration::ZERO,
        }
    }

    /// For simulations: whether `retry` is due before the end of the `pause`.
    #[doc(hidden)]
    pub fn has_changed(&self) -> bool {
        matches!(&self.awaited, Awaited::Permits(wait, _) if wait.has_changed())
    }
}

impl RateRequest {
    #[cold]
    fn new(
        counters: &Arc<Counters>,
        hit: &LimitHit,
        limits: &[AnyLimit],
        strict: (CounterFamily, Duration),
        arrival_ms: u64,
    ) -> Self {
        Self { counters: Arc::clone(counters), hit: *hit, limits: limits.into(), strict, arrival_ms }
    }

    #[cold]
    fn wait_for(self, awaited: Awaited) -> Box<RateWait> {
        Box::new(RateWait { request: self, awaited })
    }

    fn conclude_strict(self, verdict: Verdict) -> RateAttempt {
        // A restart may have moved the permits to the successor during the call. If so, ask the successor instead.
        if !verdict.admitted && self.counters.has_successor() {
            return Err(self.ask());
        }
        Ok(self.counters.hold_rights(&self.hit, &self.limits, verdict))
    }

    #[cold]
    fn ask(self) -> Box<RateWait> {
        let (family, permit_wait) = self.strict;
        let wait_ms = permit_wait.as_millis() as u64;
        let question = Question::Rate { hit: self.hit, limits: self.limits.to_vec(), family, wait_ms };
        let unanswered = Verdict {
            usage: self.limits.iter().map(AnyLimit::max_requests).collect(),
            at_ms: self.counters.cluster_ms(self.arrival_ms),
            ..Verdict::default()
        };

        let wait = self.counters.ask(question, move |Grant { answer, hold, .. }| {
            let verdict = if answer.usage.len() == unanswered.usage.len() {
                Verdict {
                    admitted: answer.is_admitted,
                    usage: answer.usage.into(),
                    at_ms: answer.at_ms,
                    needs_name: false,
                }
            } else {
                unanswered
            };
            let units = hold.parts.first().map(|(claim, _)| claim.units);
            let hold = units.map(|units| Box::new(CountHold { hold, units }));
            Ruling { is_provisional: !verdict.admitted && !answer.is_used_up, verdict, hold }
        });
        self.wait_for(Awaited::Successor(wait))
    }
}
