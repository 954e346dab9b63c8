//! Carries the count of a window over when a limit becomes strict, or ceases to be.
//!
//! Each request that a strict limit admits is also counted in a separate estimated counter, the *twin*, which nodes
//! exchange and store like any other. A limit that is not strict is lowered by the count of the twin, and a strict
//! limit by the count of the subject's ordinary counter. So each request counts exactly once, however often the
//! consistency of the limit changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::SmallVec;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::estimated::EstimatedCounters;
use crate::counter::limit::{Charge, Limit};
use crate::counter::period::{Consistency, Period};
use crate::counter::sliding::WindowCounts;

/// XOR mask that turns the subject or key of a strict counter into that of its twin, the estimated counter that counts
/// the same requests. It must not change, because stored counts depend on it.
pub(super) const TWIN_MASK: u64 = 0x5851_f42d_4c95_7f2d;

/// Returns the credit of a subject in a window.
pub(crate) type CreditLookup = Box<dyn Fn(u64, AnyWindow) -> Option<CreditParts> + Send + Sync>;

/// The credits and resets of one window on this node. `with_rights` is the credits that created permits, and
/// `without_rights` the credits that were given while the limit was not strict.
#[derive(Clone, Copy, Default)]
pub(crate) struct CreditParts {
    pub with_rights: u64,
    pub without_rights: u64,
    pub reset: u64,
}

/// The adjustments to a strict limit in one window, from credits and from requests admitted while it was not strict.
#[derive(Default)]
pub(super) struct CarriedAmounts {
    /// The requests admitted while the limit was not strict, minus credits and resets. They lower the base permits.
    pub carried: u64,
    /// The unused credits that were given while the limit was not strict. They raise the base permits.
    pub raised: u64,
    /// The remaining unused credits. They do not change the base permits, because their permits were created
    /// separately.
    pub credit: u64,
}

/// Links the strict counters to the estimated ones, so that a window keeps its count when a limit changes consistency.
#[derive(Default)]
pub(crate) struct Carryover {
    /// `None`: nothing is carried over.
    pub(super) estimated: Option<Arc<EstimatedCounters>>,
    credit: Option<CreditLookup>,
    /// Whether the cluster has or had strict limits. While false, requests skip the lookup of carried-over counts.
    is_on: AtomicBool,
}

/// Whether the period has fixed windows of a minute or more. Only these keep their count when a limit changes
/// consistency, and only in these do nodes settle debts after a limit is lowered.
pub fn is_long(period: AnyPeriod) -> bool {
    period.length_s() >= Period::Minute.length_s() && !period.is_sliding()
}

impl Carryover {
    pub(super) fn new(estimated: Arc<EstimatedCounters>, credit: CreditLookup) -> Self {
        Self { estimated: Some(estimated), credit: Some(credit), is_on: AtomicBool::new(false) }
    }

    pub(super) fn turn_on(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Returns the adjustments to a strict limit in the current `window`. The requests that were admitted while the
    /// limit was not strict are first offset against the window's credits.
    #[inline]
    pub(super) fn amounts(&self, subject: u64, window: AnyWindow, unix_ms: u64) -> CarriedAmounts {
        let count = self.counts(subject, Consistency::Cluster, window.period, unix_ms).map_or(0, |it| it.current);
        self.amounts_after(count, subject, window)
    }

    /// Returns `amounts` and `strict_count` of a limit that is strict, with one lookup of each counter.
    #[inline]
    pub(super) fn amounts_and_count(&self, subject: u64, window: AnyWindow, unix_ms: u64) -> (CarriedAmounts, u64) {
        let counts = |subject| self.counts(subject, Consistency::Cluster, window.period, unix_ms);
        let ordinary = counts(subject);
        let amounts = self.amounts_after(ordinary.map_or(0, |it| it.current), subject, window);
        (amounts, count_of_twin(counts(subject ^ TWIN_MASK), || ordinary))
    }

    /// `count` is the number of requests that were admitted while the limit was not strict.
    #[inline]
    fn amounts_after(&self, count: u64, subject: u64, window: AnyWindow) -> CarriedAmounts {
        let Some(parts) = self.credit.as_ref().and_then(|credit| credit(subject, window)) else {
            return CarriedAmounts { carried: count, ..CarriedAmounts::default() };
        };

        let total = parts.with_rights + parts.without_rights + parts.reset;
        let raised = parts.without_rights.saturating_sub(count.saturating_sub(parts.reset));
        CarriedAmounts { carried: count.saturating_sub(total), raised, credit: total.saturating_sub(count) - raised }
    }

    /// Returns the number of requests in the current window that strict limits have admitted.
    #[inline]
    pub(crate) fn strict_count(&self, subject: u64, consistency: Consistency, period: AnyPeriod, unix_ms: u64) -> u64 {
        let counts = |subject| self.counts(subject, consistency, period, unix_ms);
        count_of_twin(counts(subject ^ TWIN_MASK), || counts(subject))
    }

    /// Adds `amount`, which strict limits have admitted, to their twins: the estimated counters that peers receive.
    #[inline(always)]
    pub(crate) fn add<P: Copy + Into<AnyPeriod>>(&self, subject: u64, limits: &[Limit<P>], amount: u64, unix_ms: u64) {
        if self.is_on() {
            self.add_to_twins(subject, limits, amount, unix_ms);
        }
    }

    fn add_to_twins<P: Copy + Into<AnyPeriod>>(&self, subject: u64, limits: &[Limit<P>], amount: u64, unix_ms: u64) {
        let Some(estimated) = &self.estimated else { return };
        // After the clocks have gone back, a twin may be in a later window than the spent permits. Skip that twin.
        let now_s = estimated.parameters.past_cluster_ms(unix_ms) / 1_000;
        let window = |period| estimated.counts(subject ^ TWIN_MASK, Consistency::Cluster, period, unix_ms).window;
        let has_twin = |period| is_long(period) && window(period) == Window::at(period, now_s);
        let long: SmallVec<[_; 6]> = limits.iter().map(Limit::any).filter(|limit| has_twin(limit.period)).collect();
        let charge = Charge { amount, has_penalty: true, ..Charge::ONE };
        estimated.add(subject ^ TWIN_MASK, Consistency::Cluster, &long[..], charge, unix_ms);
    }

    #[inline(always)]
    fn counts(&self, subject: u64, consistency: Consistency, period: AnyPeriod, unix_ms: u64) -> Option<WindowCounts> {
        let estimated = self.estimated.as_ref().filter(|_| self.is_on() && is_long(period));
        estimated.map(|estimated| estimated.counts(subject, consistency, period, unix_ms))
    }
}

/// Returns the count of a twin. After the clocks have gone back, the twin may be in a later window than the ordinary
/// counter; its count is then ignored.
#[inline]
fn count_of_twin(twin: Option<WindowCounts>, ordinary: impl FnOnce() -> Option<WindowCounts>) -> u64 {
    match twin {
        Some(twin) if twin.current > 0 && ordinary().is_some_and(|it| it.window == twin.window) => twin.current,
        _ => 0,
    }
}
