//! Decides which local counts become shared after a limit's policy has changed from `local` to one for the whole
//! cluster.
//!
//! A counter's key is a hash, so a counter cannot be traced to its limit. But if no configured limit with the counter's
//! period is local any more, the counter's own limit is not local either, and its count is shared at once. Otherwise
//! the counter sync shares the count when a peer reports requests of the same client.

use crate::counter::{AnyPeriod, Consistency};

/// The periods of the configured limits, by policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyPeriods {
    local: Vec<AnyPeriod>,
    shared: Vec<AnyPeriod>,
}

impl PolicyPeriods {
    /// Adds the periods of other limits.
    #[must_use]
    pub fn union(mut self, other: &Self) -> Self {
        for period in &other.local {
            self.add(Consistency::Local, *period);
        }
        for period in &other.shared {
            self.add(Consistency::Cluster, *period);
        }
        self
    }

    /// Whether there are limits of this period, and all of them apply to the whole cluster.
    pub fn is_only_shared(&self, period: AnyPeriod) -> bool {
        self.shared.contains(&period) && !self.local.contains(&period)
    }

    fn add(&mut self, consistency: Consistency, period: AnyPeriod) {
        let periods = if consistency == Consistency::Local { &mut self.local } else { &mut self.shared };
        if let Err(at) = periods.binary_search(&period) {
            periods.insert(at, period);
        }
    }
}

impl FromIterator<(Consistency, AnyPeriod)> for PolicyPeriods {
    fn from_iter<I: IntoIterator<Item = (Consistency, AnyPeriod)>>(limits: I) -> Self {
        let mut periods = Self::default();
        for (consistency, period) in limits {
            periods.add(consistency, period);
        }
        periods
    }
}
