//! Requests whose count is not settled at once: those that wait for the reports of peers, and those that are held.
//!
//! **Waiting.** If only the forecast or a cap refuses a request, the counts may well have room for it. The counter
//! records it like a refused one, so the node tells its peers, receives their counts, and takes its part of the rest
//! (`tally::caps`). Meanwhile the request is decided again at intervals. No more requests wait than the counts have room
//! for; further ones exceed the limit in any case, and are refused at once.
//!
//! **Holding.** A count never shrinks. So a request that a later plugin may still refuse is not counted, but uses the
//! limit on this node until it is settled. Peers do not see it before. Under a strict limit it takes its rights, and
//! returns them if it is refused.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;
use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::admission::hit::HitKind;
use crate::counter::calendar::Window;
use crate::counter::estimated::{RefusingLimit, RefusingLimits};
use crate::counter::limit::{AnyLimit, Charge, LimitHit, Verdict};
use crate::counter::period::Consistency;

/// Longest wait of a request in ms: several rounds of reports between the most distant regions.
pub(super) const REPORT_WAIT_MS: u64 = 2_000;
/// Maximum number of requests that wait on a node. Further ones are refused provisionally.
pub(super) const WAITING_MAX: u64 = 8_192;
/// Shortest time in ms between two tries of a request.
pub(super) const PAUSE_MS: u64 = 25;
/// Time in ms at the start of a fixed window in which requests of the previous one are not tried. A flood fills the window
/// meanwhile, and they are refused without making the node divide it by quotas.
const LATE_PAUSE_MS: u64 = 300;
/// Maximum number of tries per ms on a node; the pauses grow with the number of waiting requests.
pub(super) const TRIES_PER_MS: u64 = 40;
/// Exclusive or of a subject and the keys of its waiting and its held requests among the reserved amounts.
pub(super) const WAITING: u64 = 0x3d4f_6a1b_92c7_e805;
const HELD: u64 = 0xc81e_2f97_5ab3_640d;
/// Exclusive or of a subject and that of a local counter of its requests that have waited into the next window.
const LATE: u64 = 0x1b87_d3e9_46fa_2c51;

/// The decision about a request, or its wait.
pub type HitAttempt = Result<Ruling, Box<ReportWait>>;

/// The final decision about a request.
#[derive(Debug)]
pub struct Ruling {
    pub verdict: Verdict,
    /// Whether the request is refused although the counts have room for it. It has no penalty, and may pass in a moment.
    pub is_provisional: bool,
    /// Set if the request is admitted and `LimitHit::is_held`.
    pub hold: Option<Box<CountHold>>,
}

/// A request that is neither counted nor refused yet. Dropping the value withdraws it.
#[derive(Debug)]
pub struct ReportWait {
    /// Time in ms after which `retry` is due.
    pub pause_ms: u64,
    arrival_ms: u64,
    request: OpenRequest,
}

/// An admitted request that is not counted yet. Dropping the value gives its part of the limits back.
#[derive(Debug)]
pub struct CountHold {
    request: OpenRequest,
    /// For strict limits, until the request counts: the cluster time at which it took its rights.
    rights_ms: Option<u64>,
}

/// A request that is one of the waiting or held ones of its subject while this value exists.
#[derive(Debug)]
struct OpenRequest {
    counters: Arc<Counters>,
    hit: LimitHit,
    limits: SmallVec<[AnyLimit; 2]>,
    /// `WAITING` or `HELD`.
    list: u64,
}

impl Counters {
    /// Decides a request like `hit_any`, unless the counts have room for it and only an estimate refuses it. Not for
    /// strict limits.
    pub fn try_hit(self: &Arc<Self>, hit: &LimitHit, limits: &[AnyLimit], unix_ms: u64) -> HitAttempt {
        self.attempt(hit, limits, None, unix_ms)
    }

    /// Returns the ruling for a verdict of `StrictCounters::try_hit`.
    pub fn hold_rights(self: &Arc<Self>, hit: &LimitHit, limits: &[AnyLimit], verdict: Verdict) -> Ruling {
        let hold = (hit.is_held && verdict.admitted).then(|| {
            let request = self.open_request(hit, limits, HELD, &mut self.reservations.of(hit.subject));
            Box::new(CountHold { request, rights_ms: Some(verdict.at_ms) })
        });
        Ruling { hold, ..verdict.into() }
    }

    /// Charges the penalty for a refusal that had none, in the limits that the verdict shows as used up.
    pub fn penalize(&self, hit: &LimitHit, limits: &[AnyLimit], verdict: &Verdict, unix_ms: u64) {
        let exceeded = limits.iter().zip(&verdict.usage).filter(|(limit, usage)| **usage >= limit.max_requests());
        exceeded.for_each(|(limit, _)| self.estimated.penalize(hit, limit, 1, unix_ms));
    }

    /// `arrival_ms`: the time of the first try, if this is a later one.
    #[inline]
    fn attempt(
        self: &Arc<Self>,
        hit: &LimitHit,
        limits: &[AnyLimit],
        arrival_ms: Option<u64>,
        unix_ms: u64,
    ) -> HitAttempt {
        let kind = arrival_ms.map_or(HitKind::First, |unix_ms| HitKind::Retry(self.cluster_ms(unix_ms)));
        // The counts are read under the lock, so that a request that settles meanwhile is in one of both numbers.
        let amounts = (hit.is_held && hit.charge.amount > 0).then(|| self.reservations.of(hit.subject));
        let held = amounts.as_ref().map(|amounts| amounts.get(&(hit.subject ^ HELD)).copied().unwrap_or(0));
        let mut refusing = RefusingLimits::new();
        let verdict = self.hit_adjusted((hit, kind, held), limits, unix_ms, &mut refusing);
        if !verdict.admitted {
            drop(amounts);
            return self.wait_or_refuse(hit, limits, (verdict, &refusing), (arrival_ms.unwrap_or(unix_ms), unix_ms));
        }
        let hold = amounts.map(|mut amounts| {
            Box::new(CountHold { request: self.open_request(hit, limits, HELD, &mut amounts), rights_ms: None })
        });
        Ok(Ruling { verdict, is_provisional: false, hold })
    }

    #[cold]
    fn wait_or_refuse(
        self: &Arc<Self>,
        hit: &LimitHit,
        limits: &[AnyLimit],
        (mut verdict, refusing): (Verdict, &RefusingLimits),
        (arrival_ms, unix_ms): (u64, u64),
    ) -> HitAttempt {
        let left_ms = REPORT_WAIT_MS.saturating_sub(unix_ms.abs_diff(arrival_ms));
        let rooms = refusing.iter().map(|it| it.outcome.room + self.displaced(hit, it, left_ms, unix_ms));
        let (room, mut waiting) = (rooms.min().unwrap_or(u64::MAX), 0);
        if room > 0 && !hit.charge.is_shadow {
            let (mut amounts, all) = (self.reservations.of(hit.subject), self.reservations.waiting.load(Relaxed));
            waiting = amounts.get(&(hit.subject ^ WAITING)).copied().unwrap_or(0);
            if waiting < room && left_ms > 0 && all < WAITING_MAX {
                let (now_ms, pause_ms) = (self.cluster_ms(unix_ms), PAUSE_MS.max(all / TRIES_PER_MS));
                let fixed = limits.iter().filter(|limit| !limit.period.is_sliding());
                let start_ms =
                    fixed.map(|limit| Window::at(limit.period, (now_ms + pause_ms) / 1_000).start_s() * 1_000);
                let late_ms = start_ms.filter(|start_ms| *start_ms > self.cluster_ms(arrival_ms)).max();
                let pause_ms = late_ms.map_or(0, |ms| (ms + LATE_PAUSE_MS).saturating_sub(now_ms)).max(pause_ms);
                let request = self.open_request(hit, limits, WAITING, &mut amounts);
                return Err(Box::new(ReportWait { pause_ms: pause_ms.min(left_ms), arrival_ms, request }));
            }
        }
        let is_provisional = self.estimated.refuse(hit, (refusing, waiting), &mut verdict, unix_ms);
        Ok(Ruling { verdict, is_provisional, hold: None })
    }

    /// Returns how many requests may wait for the next window, because requests of the previous one have waited and
    /// taken their room. None after a refusal, which shows that the client is above its limit.
    fn displaced(&self, hit: &LimitHit, it: &RefusingLimit, left_ms: u64, unix_ms: u64) -> u64 {
        if it.outcome.is_shown_full || !counts_late_requests(hit, &it.limit) {
            return 0;
        }
        let late = self.estimated.counts(hit.subject ^ LATE, Consistency::Local, it.limit.period, unix_ms);
        if late.window.end_s() * 1_000 <= late.at_ms + left_ms { late.current } else { 0 }
    }

    fn open_request(
        self: &Arc<Self>,
        hit: &LimitHit,
        limits: &[AnyLimit],
        list: u64,
        amounts: &mut HashMap<u64, u64, FixedState>,
    ) -> OpenRequest {
        *amounts.entry(hit.subject ^ list).or_default() += 1;
        if list == WAITING {
            self.reservations.waiting.fetch_add(1, Relaxed);
        }
        OpenRequest { counters: Arc::clone(self), hit: *hit, limits: SmallVec::from_slice(limits), list }
    }
}

/// Whether requests that wait into the next window of this limit are counted apart. In longer windows they are too rare.
fn counts_late_requests(hit: &LimitHit, limit: &AnyLimit) -> bool {
    hit.consistency == Consistency::Cluster && !limit.period.is_sliding() && limit.period.length_s() <= 60
}

impl ReportWait {
    /// Decides the request again. The result is final `REPORT_WAIT_MS` after the first try.
    pub fn retry(self, unix_ms: u64) -> HitAttempt {
        let ReportWait { arrival_ms, mut request, .. } = self;
        let (counters, hit, limits) = (Arc::clone(&request.counters), request.hit, std::mem::take(&mut request.limits));
        drop(request);
        let ruling = counters.attempt(&hit, &limits, Some(arrival_ms), unix_ms)?;
        for limit in limits.iter().filter(|limit| ruling.verdict.admitted && counts_late_requests(&hit, limit)) {
            let [first, last] =
                [arrival_ms, unix_ms].map(|ms| Window::at(limit.period, counters.cluster_ms(ms) / 1_000));
            if first != last {
                let (late, amount) = (hit.subject ^ LATE, hit.charge.amount);
                counters.estimated.add_auxiliary(late, Consistency::Local, limit.period, amount, unix_ms);
            }
        }
        Ok(ruling)
    }
}

impl CountHold {
    /// Counts the request.
    pub fn settle(mut self, unix_ms: u64) {
        let OpenRequest { counters, hit, limits, .. } = &self.request;
        let Some(rights_ms) = self.rights_ms.take() else {
            counters.charge(hit.subject, hit.consistency, limits, Charge::spent(hit.charge.amount), unix_ms);
            return;
        };
        let now_ms = counters.cluster_ms(unix_ms);
        for limit in
            limits.iter().filter(|it| Window::at(it.period, rights_ms / 1_000) == Window::at(it.period, now_ms / 1_000))
        {
            counters.strict.carryover.add(hit.subject, &[*limit], 1, unix_ms);
        }
    }
}

impl Drop for CountHold {
    fn drop(&mut self) {
        let (OpenRequest { counters, hit, limits, .. }, Some(rights_ms)) = (&self.request, self.rights_ms) else {
            return;
        };
        limits.iter().for_each(|it| counters.strict.give_back(hit.subject, Window::at(it.period, rights_ms / 1_000)));
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let (reservations, key) = (&self.counters.reservations, self.hit.subject ^ self.list);
        let mut amounts = reservations.of(self.hit.subject);
        let rest = amounts.remove(&key).map_or(0, |number| number - 1);
        amounts.extend((rest > 0).then_some((key, rest)));
        if self.list == WAITING {
            reservations.waiting.fetch_sub(1, Relaxed);
        }
    }
}

impl From<Verdict> for Ruling {
    fn from(verdict: Verdict) -> Self {
        Ruling { verdict, is_provisional: false, hold: None }
    }
}
