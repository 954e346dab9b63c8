//! What an instance of a plugin declares about its limits, so that the node keeps no list of such plugins.

use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{AnyLimit, Consistency};
use tidegate_counters::policies::PolicyPeriods;

/// The result of `Plugin::limits`. The default is that of a plugin without limits.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DeclaredLimits {
    /// Whether the instance may count in windows. A starting node then waits for the stored counts.
    pub has_windows: bool,
    /// Whether it limits the requests in progress of all nodes together. Nodes then exchange their places.
    pub has_shared_places: bool,
    /// Whether its config asks for limits that apply to all nodes together.
    pub is_shared: bool,
    /// Whether it records usage. Reports then wait for this node.
    pub is_metered: bool,
    /// The periods of its limits in windows.
    pub periods: PolicyPeriods,
    /// Its strict limits, each with the family of its counters.
    pub strict: Vec<(CounterFamily, AnyLimit)>,
}

impl DeclaredLimits {
    /// Returns the declaration of an instance that counts in windows.
    pub fn windows(consistency: Consistency) -> Self {
        Self { has_windows: true, is_shared: consistency != Consistency::Local, ..Self::default() }
    }

    /// Returns the declaration of an instance that records usage.
    pub fn metered() -> Self {
        Self { is_metered: true, ..Self::default() }
    }

    /// Adds places, which all nodes may share.
    #[must_use]
    pub fn with_places(self, is_shared: bool) -> Self {
        Self { has_shared_places: is_shared, is_shared: self.is_shared || is_shared, ..self }
    }

    /// Returns the declaration of an instance with these limits in windows, each with the family of its counters.
    pub fn of(consistency: Consistency, limits: impl Iterator<Item = (CounterFamily, AnyLimit)>) -> Self {
        let limits = Vec::from_iter(limits);
        let periods = limits.iter().map(|(_, limit)| (consistency, limit.period)).collect();
        let strict = if consistency == Consistency::Strict { limits } else { Vec::new() };
        Self { periods, strict, ..Self::windows(consistency) }
    }
}

/// Combines the declarations of several instances, without their strict limits.
impl FromIterator<Self> for DeclaredLimits {
    fn from_iter<I: IntoIterator<Item = Self>>(instances: I) -> Self {
        instances.into_iter().fold(Self::default(), |all, one| Self {
            has_windows: all.has_windows || one.has_windows,
            has_shared_places: all.has_shared_places || one.has_shared_places,
            is_shared: all.is_shared || one.is_shared,
            is_metered: all.is_metered || one.is_metered,
            periods: all.periods.union(&one.periods),
            ..all
        })
    }
}
