//! Items of earlier releases that the program no longer uses.

use std::time::Instant;

use tidegate_core::router::RouteQuery;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_proto::Revision;
use tidegate_proto::rollout::GuardFigures;
use tidegate_proto::trial::TrialCohort;
use uuid::Uuid;

use crate::build::SnapshotBuilder;
use crate::compiled::{BuildError, EntityList, Snapshot};
use crate::live::trial_exchanges::WatchedEnd;
use crate::trial::Trial;
use crate::trial::changes::RequestDepth;

#[doc(hidden)]
impl SnapshotBuilder {
    /// Like `update` with all entities.
    pub fn build(&mut self, entities: EntityList, revision: Revision) -> (Snapshot, Vec<BuildError>) {
        self.update(EntitiesInForce::All(entities), revision)
    }
}

#[doc(hidden)]
impl Snapshot {
    /// Begins and ends an exchange in the trial.
    pub fn count_in_trial(&self, query: Option<&RouteQuery<'_>>, status: u16) {
        let now = Instant::now();
        let end = WatchedEnd {
            status,
            is_whole: true,
            depth: RequestDepth::Route,
            failed: Vec::new(),
            consumer: None,
            units: 0,
        };
        if let Some(exchange) = self.begin_in_trial(query, None, now) {
            self.end_in_trial(exchange, &end, now);
        }
    }
}

#[doc(hidden)]
impl Trial {
    /// Like `TrialCounts::take`, by route.
    pub fn take_counts(&self) -> Vec<(Option<Uuid>, GuardFigures)> {
        let mut batch = self.counts.take(Instant::now());
        for (cohort, tally) in &batch.withheld {
            batch.cohorts.entry(*cohort).or_default().old.add(tally);
        }
        let routes = batch.cohorts.into_iter().filter_map(|(cohort, pair)| match cohort {
            TrialCohort::Route(route) => Some((route, pair.figures())),
            TrialCohort::All | TrialCohort::Change(_) => None,
        });
        routes.collect()
    }
}
