//! A limit, and the decision about a request.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::counter::any_period::AnyPeriod;
use crate::counter::packed::COUNT_MAX;
use crate::counter::period::{Consistency, Period};

/// The limit that marks an auxiliary counter: one that only keeps a number, such as the penalties of a subject. Lists
/// of counters leave these out.
pub const AUXILIARY_LIMIT: u64 = COUNT_MAX - 1;

/// Maximum number of requests per period.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Limit<P = Period> {
    pub period: P,
    /// The limit as configured. It is a float because Kong accepts fractions.
    pub limit: f64,
}

/// A limit of any period.
pub type AnyLimit = Limit<AnyPeriod>;

/// How a request is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    /// Number that is counted in each limit. With 0, the request is only decided.
    pub amount: u64,
    /// Whether refused requests are counted too, in the limits that they exceed. A client that obeys `Retry-After` is
    /// exempt (`Counters::turn_wait_ms`).
    pub has_penalty: bool,
    /// Whether the limit is in shadow mode: the caller lets a refused request pass, so the statistics count it as
    /// admitted.
    pub is_shadow: bool,
}

/// One request under a rate limit: its subject, and how it is counted.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LimitHit {
    /// From `Counters::subject`.
    pub subject: u64,
    pub consistency: Consistency,
    pub charge: Charge,
    /// Whether an admitted request only holds its units (`CountHold`) and is counted later, because a later plugin may
    /// still refuse it.
    pub is_held: bool,
}

/// The decision about one request.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    pub admitted: bool,
    /// For each limit, in the order of the limits: how many requests the current window contained when this request
    /// arrived, by the counts that are available on this node. The number does not decrease within a fixed window;
    /// after a refusal it is at least the limit. A strict limit that is not used up, but has no permit on this node, is
    /// reported as reached for this request only.
    pub usage: SmallVec<[u64; 6]>,
    /// Cluster time of the decision in Unix ms; at least the start of the window in which the request counts.
    pub at_ms: u64,
    /// Whether the caller should provide a display name through `Counters::set_name`.
    pub needs_name: bool,
}

impl LimitHit {
    /// Whether the request, if admitted, holds units instead of being counted at once.
    #[inline]
    pub(crate) fn holds_units(&self) -> bool {
        self.is_held && self.charge.amount > 0
    }
}

impl Verdict {
    /// Returns the verdict for an admitted request that has a single limit.
    #[inline]
    pub(crate) fn admitted(usage: u64, at_ms: u64) -> Self {
        Self { admitted: true, usage: SmallVec::from_buf_and_len([usage, 0, 0, 0, 0, 0], 1), at_ms, needs_name: false }
    }
}

/// The limits of a request, each raised or lowered for its subject, for example by credits.
pub(crate) struct AdjustedLimits {
    pub limits: SmallVec<[AnyLimit; 2]>,
    amounts: SmallVec<[i64; 6]>,
}

impl AdjustedLimits {
    /// Adds `amount(period)` to each limit. Returns `None` if all amounts are 0.
    pub(crate) fn new<P: Copy + Into<AnyPeriod>>(
        limits: &[Limit<P>],
        amount: impl Fn(AnyPeriod) -> i64,
    ) -> Option<Self> {
        let amounts: SmallVec<[i64; 6]> = limits.iter().map(|limit| amount(limit.period.into())).collect();
        if amounts.iter().all(|amount| *amount == 0) {
            return None;
        }
        let adjusted =
            |(limit, amount): (&Limit<P>, &i64)| Limit { limit: limit.limit + *amount as f64, ..limit.any() };
        Some(Self { limits: limits.iter().zip(&amounts).map(adjusted).collect(), amounts })
    }

    /// Subtracts the adjustments from `usage`, so that it can be compared with the configured limits.
    pub(crate) fn restore(&self, usage: &mut [u64]) {
        usage.iter_mut().zip(&self.amounts).for_each(|(usage, amount)| *usage = usage.saturating_add_signed(-amount));
    }
}

impl Charge {
    /// One request, counted if it is admitted.
    pub const ONE: Charge = Charge { amount: 1, has_penalty: false, is_shadow: false };

    /// Returns the charge for an amount that was already used, and so also counts in limits that are reached.
    pub const fn spent(amount: u64) -> Charge {
        Charge { amount, has_penalty: true, is_shadow: false }
    }
}

impl<P: Copy + Into<AnyPeriod>> Limit<P> {
    /// Returns the same limit as an `AnyLimit`.
    pub fn any(&self) -> AnyLimit {
        Limit { period: self.period.into(), limit: self.limit }
    }

    /// Returns how many requests are admitted per window: the limit rounded up. Kong admits while `limit - usage` is
    /// above zero, so a limit of 0.5 admits one request and 1.5 two.
    pub fn max_requests(&self) -> u64 {
        // Not `ceil`, which is a call into the C library on x86-64.
        let whole = (self.limit as u64).min(COUNT_MAX);
        (whole + u64::from((whole as f64) < self.limit)).min(COUNT_MAX)
    }
}
