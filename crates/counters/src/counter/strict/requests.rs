//! The entry points for requests: they look up limits and counts, decide in the subject's shard, and wait.

use std::sync::atomic::Ordering;
use std::time::Duration;

use smallvec::SmallVec;
use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::keys::subject_of;
use crate::counter::limit::{Limit, Verdict};
use crate::counter::period::Consistency;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::{PermitProspect, STRICT_LIMIT_MAX, WindowPermits};
use crate::counter::strict::decision::{StrictHitOutcome, WindowLimit};
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::wait::{PermitDeadline, PermitWait, RECORD_WAIT};

/// While a node restarts, a request waits this many times as long for permits. The usual wait covers two round trips,
/// and the new connection takes four more.
const RESTART_FACTOR: u32 = 3;

impl StrictCounters {
    /// Decides a request and spends its permits if it is admitted; see [`crate::counter::Counters::hit_any`].
    pub fn hit<P: Copy + Into<AnyPeriod>>(&self, subject: StrictSubject, limits: &[Limit<P>], unix_ms: u64) -> Verdict {
        self.hit_usual(subject, limits, false, unix_ms).unwrap_or_else(|| self.decide(subject, limits, false, unix_ms))
    }

    /// Admits a request that has one limit and a permit to spend, with one lookup of its counter. `None`: nothing was
    /// changed, and the general path has to decide.
    #[inline]
    fn hit_usual<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        is_held: bool,
        unix_ms: u64,
    ) -> Option<Verdict> {
        let [limit] = limits else { return None };
        let window = self.window_limit(subject, limit.period.into(), limit.max_requests(), unix_ms);
        let verdict = self.shard_of(subject.hash).hit_usual(&window, self.cluster_ms(unix_ms))?;
        if !is_held {
            self.carryover.add(subject.hash, limits, 1, unix_ms);
        }
        Some(verdict)
    }

    #[inline(never)]
    fn decide<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        is_held: bool,
        unix_ms: u64,
    ) -> Verdict {
        let windows = self.window_limits(subject, limits, unix_ms);
        let mut outcome = StrictHitOutcome::default();
        let verdict = self.shard_of(subject.hash).hit(&windows, self.cluster_ms(unix_ms), &mut outcome);
        if verdict.admitted && !is_held {
            self.carryover.add(subject.hash, limits, 1, unix_ms);
        }
        self.report(outcome);
        verdict
    }

    /// Decides a request like `hit`, but returns a wait if a missing permit may arrive soon. If `awaits_permits` is
    /// false, the request waits only for the disk to record permits that the node has. If `is_held` is true, the caller
    /// must pass an admitted request to `Counters::hold_rights`.
    pub fn try_hit<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        (awaits_permits, is_held): (bool, bool),
        unix_ms: u64,
    ) -> Result<Verdict, Box<PermitWait>> {
        if let Some(verdict) = self.hit_usual(subject, limits, is_held, unix_ms) {
            return Ok(verdict);
        }
        let windows = self.window_limits(subject, limits, unix_ms);
        let mut outcome = StrictHitOutcome::default();
        let mut shard = self.shard_of(subject.hash);
        let changes = shard.changes_to_await(&windows, awaits_permits, &mut outcome);
        let verdict = changes.is_empty().then(|| shard.hit(&windows, self.cluster_ms(unix_ms), &mut outcome));
        drop(shard);
        if verdict.as_ref().is_some_and(|verdict| verdict.admitted) && !is_held {
            self.carryover.add(subject.hash, limits, 1, unix_ms);
        }
        self.report(outcome);
        let limits = limits.iter().map(Limit::any);
        verdict.ok_or_else(|| Box::new(PermitWait { subject, limits: limits.collect(), is_held, unix_ms, changes }))
    }

    /// Retries a request that has `waited` for permits. The request is decided as soon as it has its permits or cannot
    /// get them, and at its time limit at the latest. If only the disk write is missing then, it waits up to
    /// `RECORD_WAIT` longer.
    pub(crate) fn retry(
        &self,
        mut wait: PermitWait,
        deadline: &mut PermitDeadline,
        waited: Duration,
    ) -> Result<Verdict, Box<PermitWait>> {
        // Drop the receivers first. They count as waiting requests, so this request would compete with itself.
        wait.changes.clear();
        let unix_ms = deadline.arrival_ms.saturating_add(u64::try_from(waited.as_millis()).unwrap_or(u64::MAX));
        let timeout = deadline.timeout.saturating_mul(self.wait_factor(deadline.arrival_ms));
        let is_late = waited >= deadline.next.max(timeout);
        deadline.next = if waited < timeout { timeout } else { timeout + RECORD_WAIT };

        let verdict = if waited < deadline.next {
            self.try_hit(wait.subject, &wait.limits, (waited < timeout, wait.is_held), unix_ms)?
        } else {
            self.decide(wait.subject, &wait.limits, wait.is_held, unix_ms)
        };
        let has_share = || self.shards.iter().any(|it| it.locked().prospect != PermitProspect::FromShare);
        self.timed_out.fetch_add(u64::from(is_late && !verdict.admitted && has_share()), Ordering::Relaxed);
        Ok(verdict)
    }

    /// Lets requests wait longer for permits until this cluster time, because a node restarts.
    pub fn extend_waits(&self, until_ms: u64) {
        self.restart_until_ms.store(until_ms, Ordering::Relaxed);
    }

    /// Returns the multiplier for the time limit of a wait that begins at `unix_ms`: `RESTART_FACTOR` while a node
    /// restarts, else 1.
    pub(super) fn wait_factor(&self, unix_ms: u64) -> u32 {
        if self.cluster_ms(unix_ms) < self.restart_until_ms.load(Ordering::Relaxed) { RESTART_FACTOR } else { 1 }
    }

    /// Returns the permits that a request under this limit would find, and changes nothing.
    pub(crate) fn available(
        &self,
        subject: StrictSubject,
        period: AnyPeriod,
        limit: u64,
        unix_ms: u64,
    ) -> WindowPermits<AnyPeriod> {
        let limit = self.window_limit(subject, period, limit, unix_ms);
        self.shard_of(subject.hash).permits_with(limit.key(), limit.window, subject.family, limit.base_permits())
    }

    /// Returns how much of a strict limit is left in the cluster: `base_permits` plus credits, minus the reported
    /// count.
    #[doc(hidden)]
    pub fn left(&self, key: u64, window: AnyWindow, base_permits: u64, now_ms: u64) -> u64 {
        let unix_ms = self.carryover.estimated.as_ref().map_or(now_ms, |it| it.parameters.unix_ms(now_ms));
        let subject = subject_of(key, window.period);
        let credit = self.carryover.amounts(subject, window, unix_ms).credit;
        let counted = self.carryover.strict_count(subject, Consistency::Cluster, window.period, unix_ms);
        base_permits.saturating_add(credit).saturating_sub(counted)
    }

    /// Returns the unused credits of a window whose permits were created separately from the base permits.
    #[doc(hidden)]
    pub fn credit(&self, key: u64, window: AnyWindow, now_ms: u64) -> u64 {
        let unix_ms = self.carryover.estimated.as_ref().map_or(now_ms, |it| it.parameters.unix_ms(now_ms));
        self.carryover.amounts(subject_of(key, window.period), window, unix_ms).credit.min(STRICT_LIMIT_MAX)
    }

    pub(super) fn cluster_ms(&self, unix_ms: u64) -> u64 {
        self.carryover.estimated.as_ref().map_or(unix_ms, |estimated| estimated.parameters.past_cluster_ms(unix_ms))
    }

    #[inline]
    pub(super) fn window_limit(
        &self,
        subject: StrictSubject,
        period: AnyPeriod,
        limit: u64,
        unix_ms: u64,
    ) -> WindowLimit {
        let window = Window::at(period, self.cluster_ms(unix_ms) / 1000);
        let (amounts, counted) = self.carryover.amounts_and_count(subject.hash, window, unix_ms);
        let configured = limit.min(STRICT_LIMIT_MAX);
        WindowLimit {
            subject,
            window,
            configured,
            carried: amounts.carried,
            raised: amounts.raised.min(STRICT_LIMIT_MAX - configured),
            credit: amounts.credit.min(STRICT_LIMIT_MAX),
            counted,
        }
    }

    fn window_limits<P: Copy + Into<AnyPeriod>>(
        &self,
        subject: StrictSubject,
        limits: &[Limit<P>],
        unix_ms: u64,
    ) -> SmallVec<[WindowLimit; 6]> {
        limits.iter().map(|it| self.window_limit(subject, it.period.into(), it.max_requests(), unix_ms)).collect()
    }

    /// Reports the effects of a request to the task that exchanges permits with peers.
    pub(super) fn report(&self, outcome: StrictHitOutcome) {
        if outcome.early_length_s > 0 {
            self.early_length_s.fetch_max(outcome.early_length_s, Ordering::AcqRel);
        }
        if outcome.newly_changed || outcome.early_length_s > 0 {
            self.has_changes.store(true, Ordering::Release);
            self.wake();
        }
    }
}
