//! The series that exist on this node. All shards share them, so the page does not depend on the number of workers.

use std::collections::HashMap;

use foldhash::fast::RandomState;

use crate::plugin::tools::exchange_metrics::budget::TextBudget;
use crate::plugin::tools::exchange_metrics::counts::{Slot, Slots};
use crate::plugin::tools::exchange_metrics::labels::{LabelId, LabelSets, Labels};
use crate::plugin::tools::exchange_metrics::series::{Measure, Outcome, Series};

/// Exchanges that count in the same series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ExchangeClass {
    pub route: LabelId,
    pub consumer: Option<LabelId>,
    pub outcome: Outcome,
    pub has_status: bool,
    pub has_bandwidth: bool,
    pub has_latencies: bool,
}

#[derive(Default)]
pub(super) struct Registry {
    pub labels: Labels,
    pub budget: TextBudget,
    series: HashMap<Series, Slot, RandomState>,
    /// The slots of removed series.
    free: Vec<Slot>,
}

impl Registry {
    /// Returns where the exchanges of a class are counted, and adds the series that are new.
    pub(super) fn slots(&mut self, class: ExchangeClass) -> Slots {
        let ExchangeClass { route, consumer, outcome, has_status, has_bandwidth, has_latencies } = class;
        let mut slot = |is_enabled, measure| match is_enabled {
            true => self.admit(Series { route, consumer, measure }).1,
            false => Slot::DISCARD,
        };
        let status = slot(has_status, Measure::Status(outcome));
        let egress = slot(has_bandwidth, Measure::Egress);
        let ingress = slot(has_bandwidth, Measure::Ingress);

        let histograms = Series { route, consumer: None, measure: Measure::Latencies(outcome.counted) };
        let latencies = has_latencies.then(|| self.admit(histograms).0.route);
        Slots { status, egress, ingress, latencies }
    }

    /// Removes labels and their series. Returns the slots that are free again, which all shards must reset.
    pub(super) fn remove(&mut self, unused: &LabelSets) -> Vec<Slot> {
        let is_unused = |series: &Series| {
            unused.routes.contains(&series.route) || series.consumer.is_some_and(|it| unused.consumers.contains(&it))
        };
        let mut slots = Vec::new();
        for (series, slot) in self.series.extract_if(|series, _| is_unused(series)) {
            slots.push(slot);
            if let Some(charge) = series.charge(&self.labels) {
                self.budget.release(charge);
            }
        }
        self.free.extend(&slots);

        for label in &unused.routes {
            self.labels.routes.remove(*label);
        }
        for label in &unused.consumers {
            self.labels.consumers.remove(*label);
        }
        slots
    }

    pub(super) fn series(&self) -> Vec<(Series, Slot)> {
        self.series.iter().map(|(series, slot)| (*series, *slot)).collect()
    }

    /// Returns the series that counts for `series`, with its slot: `series` itself if it exists or has room.
    fn admit(&mut self, series: Series) -> (Series, Slot) {
        if let Some(slot) = self.series.get(&series) {
            return (series, *slot);
        }
        if series.charge(&self.labels).is_some_and(|charge| !self.budget.take(charge)) {
            return self.admit(series.folded());
        }
        // Without free slots, the series have all slots from 1 to their number.
        let slot = self.free.pop().unwrap_or(Slot(self.series.len() as u32 + 1));
        self.series.insert(series, slot);
        (series, slot)
    }
}
