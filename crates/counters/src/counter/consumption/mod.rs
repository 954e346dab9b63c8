//! Reads and corrects how much of its limits a client has consumed. A `Meter` describes one counter of a plugin, and a
//! `CountQuery` asks a node for its counts. The submodules have credits, billing dates and quota webhooks.

pub mod anchors;
pub mod credits;
pub mod thresholds;

use serde::{Deserialize, Serialize};

use crate::counter::any_period::AnyPeriod;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::keys::penalties_of;
use crate::counter::limit::Limit;
use crate::counter::period::Consistency;
use crate::counter::strict::{CounterFamily, StrictCounters, StrictSubject};
use crate::in_flight::InProgress;

/// One counter in which a plugin counts the requests of a client, with its limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meter {
    /// The attributes of a request that select the counter, such as `consumer`.
    pub limit_by: Vec<&'static str>,
    /// The values of these attributes, as far as they may be shown.
    pub identifier: String,
    /// What is counted, if not requests; for a quota, the name of the limit.
    pub unit: Option<String>,
    pub subject: u64,
    /// The counter's family if the limit is strict; otherwise it may be `CounterFamily::UNKNOWN`.
    pub family: CounterFamily,
    pub consistency: Consistency,
    /// The period of the limit; `None` for a limit on requests in progress.
    pub period: Option<AnyPeriod>,
    pub limit: u64,
}

/// A request to a node for its counts of some counters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CountQuery {
    /// Cluster time in Unix ms, so that all nodes read the same windows.
    pub(crate) at_ms: u64,
    pub(crate) counters: Vec<QueriedCounter>,
}

/// The subject, the `AnyPeriod::code` (`None` for a concurrency limit), and for a strict limit its value and its
/// family.
type QueriedCounter = (u64, Option<u32>, Option<(u64, CounterFamily)>);

/// The counts of one node for one counter. The arrays have the current and the previous window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCounts {
    /// The requests that this node has counted.
    pub own: [u64; 2],
    /// The requests that all nodes have counted, as far as they were reported to this node.
    pub total: [u64; 2],
    /// The requests that wait for a concurrency slot.
    pub waiting: u64,
    /// The unspent permits of a strict limit.
    pub spare: u64,
}

impl Meter {
    /// Returns a meter without a period, as for a concurrency limit; `for_limits` derives meters with periods from it.
    /// `name` is the attribute that identifies the subject, and its value.
    pub fn new(subject: u64, name: (&'static str, String), consistency: Consistency, limit: u64) -> Self {
        let family = CounterFamily::UNKNOWN;
        Self {
            limit_by: vec![name.0],
            identifier: name.1,
            unit: None,
            subject,
            family,
            consistency,
            period: None,
            limit,
        }
    }

    /// Returns the meter that counts only the penalties among this meter's counts. `None` unless the period is sliding.
    pub fn penalties(&self) -> Option<Self> {
        self.period?.is_sliding().then(|| Self { subject: penalties_of(self.subject), ..self.clone() })
    }

    /// Returns one meter of the same subject for each limit.
    pub fn for_limits<P: Copy + Into<AnyPeriod>>(&self, limits: &[Limit<P>]) -> Vec<Self> {
        let meter =
            |limit: &Limit<P>| Self { period: Some(limit.period.into()), limit: limit.max_requests(), ..self.clone() };
        limits.iter().map(meter).collect()
    }
}

impl CountQuery {
    /// `at_ms` is cluster time.
    pub fn new<'a>(meters: impl Iterator<Item = &'a Meter>, at_ms: u64) -> Self {
        let counter = |meter: &Meter| {
            (
                meter.subject,
                meter.period.map(AnyPeriod::code),
                (meter.consistency == Consistency::Strict).then_some((meter.limit, meter.family)),
            )
        };
        Self { at_ms, counters: meters.map(counter).collect() }
    }

    /// Returns the counts of this node, in the order of the query. `held_permits` returns, for the position of a
    /// counter, the permits that are left out of its counts.
    pub(crate) fn answer(
        &self,
        estimated: &EstimatedCounters,
        strict: &StrictCounters,
        in_progress: &InProgress,
        held_permits: impl Fn(usize) -> u64,
    ) -> Vec<NodeCounts> {
        let unix_ms = estimated.parameters.unix_ms(self.at_ms);
        let read = |(at, &(subject, code, strict_limit)): (usize, &QueriedCounter)| {
            let Some(code) = code else {
                let (held, waiting) = in_progress.read(subject);
                return Some(NodeCounts { own: [held, 0], waiting, ..NodeCounts::default() });
            };
            let period = AnyPeriod::from_code(code)?;
            let available =
                |(limit, family)| strict.available(StrictSubject { hash: subject, family }, period, limit, unix_ms);
            let (admitted, spare) = strict_limit.map(available).map_or((0, 0), |it| (it.admitted, it.spare()));
            let [own, total] = [Consistency::Local, Consistency::Cluster].map(|consistency| {
                let counts = estimated.counts(subject, consistency, period, unix_ms);
                let strict_count = strict.carryover.strict_count(subject, consistency, period, unix_ms);
                [counts.current + strict_count.max(admitted.saturating_sub(held_permits(at))), counts.previous]
            });
            Some(NodeCounts { own, total, waiting: 0, spare })
        };
        self.counters.iter().enumerate().map(|counter| read(counter).unwrap_or_default()).collect()
    }
}

#[cfg(test)]
mod tests;
