//! Carries the count of a window over when a limit becomes strict, or ceases to be.
//!
//! Each request that a strict limit admits is also counted in an estimated counter of its own, the *twin*, which nodes
//! exchange and store like any other. A limit that is not strict is lowered by the count of the twin, and a strict limit
//! by the count of the ordinary counter. So no request counts twice, however often the guarantee changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::SmallVec;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::estimated::EstimatedCounters;
use crate::counter::limit::{Charge, Limit};
use crate::counter::period::{Consistency, Period};
use crate::counter::sliding::WindowCounts;

/// Exclusive or of a subject and that of its twin, and so also of their keys. It is part of stored counts.
pub(super) const TWIN_MASK: u64 = 0x5851_f42d_4c95_7f2d;

/// Returns the credit of a subject in a window.
pub(crate) type CreditLookup = Box<dyn Fn(u64, AnyWindow) -> Option<CreditParts> + Send + Sync>;

/// The credits and resets of a window on this node, as a strict limit needs them.
#[derive(Clone, Copy, Default)]
pub(crate) struct CreditParts {
    pub with_rights: u64,
    pub without_rights: u64,
    pub reset: u64,
}

/// What the credits of a window, and the requests under limits that were not strict, change in a strict limit.
#[derive(Default)]
pub(super) struct CarriedAmounts {
    /// The requests that no credit makes up for. They lower the base permits.
    pub carried: u64,
    /// The unused credits that were given while the limit was not strict. They raise the base permits.
    pub raised: u64,
    /// The other unused credits, which have permits of their own.
    pub credit: u64,
}

/// The estimated counters, as strict limits use them.
#[derive(Default)]
pub(crate) struct Carryover {
    /// `None`: nothing is carried over.
    pub(super) estimated: Option<Arc<EstimatedCounters>>,
    credit: Option<CreditLookup>,
    /// Whether the cluster has or had strict limits. Until then, other limits do not look for twins.
    is_on: AtomicBool,
}

/// Whether a window of this period is long enough for changes within it to matter: a minute or more. Shorter ones have
/// no twins, and their debts are not settled.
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

    /// Sets the requests that limits have admitted which are not strict against the credits of the current `window`.
    #[inline]
    pub(super) fn amounts(&self, subject: u64, window: AnyWindow, unix_ms: u64) -> CarriedAmounts {
        let count = self.counts(subject, Consistency::Cluster, window.period, unix_ms).map_or(0, |it| it.current);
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
        let twin = counts(subject ^ TWIN_MASK).filter(|twin| twin.current > 0);
        // After the clocks have gone back, the twin may be in a later window than the ordinary counter.
        twin.filter(|twin| counts(subject).is_some_and(|own| own.window == twin.window)).map_or(0, |twin| twin.current)
    }

    /// Counts requests that strict limits have admitted, or the used part of a reservation.
    pub(crate) fn add<P: Copy + Into<AnyPeriod>>(&self, subject: u64, limits: &[Limit<P>], amount: u64, unix_ms: u64) {
        let Some(estimated) = self.estimated.as_ref().filter(|_| self.is_on()) else { return };
        // After the clocks have gone back, the twin may be in a later window than the permits.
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
