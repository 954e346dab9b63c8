//! The answers of all nodes for one counter, and the figures that they add up to.

use std::collections::BTreeMap;

use crate::counter::calendar::AnyWindow;
use crate::counter::consumption::Meter;
use crate::counter::consumption::credits::Credits;
use crate::counter::keys::key_of;
use crate::counter::period::Consistency;
use crate::counter::sliding::WindowCounts;
use crate::counter::verdict::room::NodeReading;

/// The readings of one counter on the nodes that have answered.
#[derive(Debug)]
pub struct CounterSurvey {
    pub(super) meter: Meter,
    /// Cluster time of the readings in Unix ms.
    pub(super) at_ms: u64,
    pub(super) by_node: BTreeMap<String, NodeReading>,
    /// The part of these counts that consists of penalties.
    penalties: Option<Box<CounterSurvey>>,
}

/// Where the units of a limit are. Unless the limit is exceeded, the limit plus `credit` equals `counted`, `penalty`,
/// `held`, `absent` and `free` together. If nodes count alone, the figures are those of the busiest node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CounterFigures {
    pub counted: u64,
    pub penalty: u64,
    pub credit: u64,
    /// The units of running requests that are not counted yet.
    pub held: u64,
    /// The unspent permits of a strict limit that none of the answering nodes has.
    pub absent: u64,
    pub free: u64,
    /// The requests that wait for a concurrency slot.
    pub waiting: u64,
}

impl CounterSurvey {
    /// Returns a survey without readings. `at_ms` is cluster time.
    pub fn new(meter: Meter, at_ms: u64) -> Self {
        Self { meter, at_ms, by_node: BTreeMap::new(), penalties: None }
    }

    pub fn meter(&self) -> &Meter {
        &self.meter
    }

    pub fn add(&mut self, node: String, reading: NodeReading) {
        self.by_node.insert(node, reading);
    }

    /// Sets the survey of `Meter::penalties`.
    pub fn set_penalties(&mut self, penalties: Self) {
        self.penalties = Some(Box::new(penalties));
    }

    pub fn has_answer_of(&self, node: &str) -> bool {
        self.by_node.contains_key(node)
    }

    /// Returns the key of the counter and its current window; `None` for requests in progress.
    pub fn counter(&self) -> Option<(u64, AnyWindow)> {
        let period = self.meter.period?;
        Some((key_of(self.meter.subject, period), AnyWindow::at(period, self.at_ms / 1000)))
    }

    /// Returns the counts of the current and the previous window: those of each node if nodes count alone, and else
    /// those of the cluster, without a node.
    ///
    /// The sum of the nodes' own counts lacks processes that have ended, and the total on one node lacks counts that
    /// were not reported to it. Neither is too high, so the greater one is used.
    pub fn counts(&self) -> Vec<(Option<&str>, [u64; 2])> {
        if self.meter.consistency == Consistency::Local {
            return self.by_node.iter().map(|(node, reading)| (Some(node.as_str()), reading.counts.own)).collect();
        }
        let count = |at: usize| {
            let totals = self.by_node.values().map(|reading| reading.counts.total[at]);
            totals.fold(self.sum(|reading| reading.counts.own[at]), u64::max)
        };
        vec![(None, [count(0), count(1)])]
    }

    /// Returns the usage and the credit for each element of `counts`.
    pub fn usages(&self, credits: &Credits) -> Vec<(Option<&str>, u64, u64)> {
        let weighted = |(node, counts)| (node, self.weighted(counts), self.weighted(self.credited(credits, node)));
        self.counts().into_iter().map(weighted).collect()
    }

    /// `new_permits` are those of a credit that is in `credits`, and that no node has yet.
    pub fn figures(&self, credits: &Credits, new_permits: u64) -> CounterFigures {
        let held_of = |reading: &NodeReading| reading.room.map_or(0, |room| room.held);
        let held = |node: Option<&str>| match node {
            Some(node) => self.by_node.get(node).map_or(0, held_of),
            None => self.sum(held_of),
        };
        let usages = self.usages(credits).into_iter();
        let busiest =
            usages.max_by_key(|(node, usage, credit)| (i128::from(*usage) - i128::from(*credit), held(*node)));
        let (node, usage, credit) = busiest.unwrap_or_default();
        let penalty = self.penalty(node).min(usage);
        let held = held(node);

        let unspent = self.meter.limit.saturating_add(credit).saturating_sub(usage).saturating_sub(held);
        let free = match self.meter.consistency {
            Consistency::Strict => unspent.min(self.sum(|reading| reading.counts.spare).saturating_add(new_permits)),
            Consistency::Local | Consistency::Cluster => unspent,
        };
        let waiting = self.sum(|reading| reading.counts.waiting);
        CounterFigures { counted: usage - penalty, penalty, credit, held, absent: unspent - free, free, waiting }
    }

    /// Returns the credits of the current and the previous window; with `None`, those that apply on every node.
    pub(super) fn credited(&self, credits: &Credits, node: Option<&str>) -> [u64; 2] {
        let Some((key, window)) = self.counter() else { return [0; 2] };
        let given = |window| credits.in_window(key, window).on_node(node);
        [given(window), if window.period.is_sliding() { given(window.previous()) } else { 0 }]
    }

    /// `None` for requests in progress.
    pub(super) fn in_windows(&self, [current, previous]: [u64; 2]) -> Option<WindowCounts> {
        self.counter().map(|(_, window)| WindowCounts { window, current, previous, at_ms: self.at_ms })
    }

    /// Returns what the numbers of the current and the previous window amount to now.
    pub(super) fn weighted(&self, counts: [u64; 2]) -> u64 {
        self.in_windows(counts).map_or(counts[0], |counts| counts.usage())
    }

    pub(super) fn sum(&self, number: impl Fn(&NodeReading) -> u64) -> u64 {
        self.by_node.values().map(number).fold(0, u64::saturating_add)
    }

    /// Returns the penalties that still count, for one of the nodes of `counts`.
    fn penalty(&self, node: Option<&str>) -> u64 {
        let counts = self.penalties.iter().flat_map(|it| it.counts()).find(|(other, _)| *other == node);
        counts.map_or(0, |(_, counts)| self.weighted(counts))
    }
}
