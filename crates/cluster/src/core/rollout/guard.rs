//! The guard of one node: looks for harm in all requests, in those of each route, and in those of each change.
//!
//! So a broken route or consumer shows however small its part of the traffic is.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_base::order::Order;
use tidegate_proto::rollout::GuardFigures;
use tidegate_proto::trial::{Concern, ExchangeTally, TallyPair, TrialBatch, TrialCharges, TrialCohort, TrialEvidence};
use uuid::Uuid;

use crate::core::rollout::harm::HarmFigures;
pub use crate::core::rollout::watch::GuardVerdict;
use crate::core::rollout::watch::{CohortWatch, DOUBT_MS};

/// Maximum probability that a guard ever finds a rise among independent requests that have none.
const FALSE_ALARM: f64 = 0.001;
/// Number of tests in one comparison: the failures and the ages.
const TESTS: f64 = 12.0;
/// Maximum number of routes in the evidence of a node. The guard watches the others too.
const REPORTED_ROUTES_MAX: usize = 200;
/// The number of requests that one failure is worth when these routes are chosen.
const FAILURE_WEIGHT: u64 = 10;

/// What precedes the name of a route in the description of a finding. Stored aborts contain it, so it cannot change.
const BEFORE_ROUTE: &str = "of the route ";

/// Requests by the route that the old configuration has for them.
pub type ByRoute<T> = Vec<(Option<Uuid>, T)>;

#[derive(Default)]
pub struct RolloutGuard {
    watches: BTreeMap<TrialCohort, CohortWatch>,
    /// Number of comparisons that have begun. They share `FALSE_ALARM`.
    comparisons: u64,
    findings: BTreeMap<TrialCohort, GuardFinding>,
    charges: TrialCharges,
    stage: usize,
}

/// The routes of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cohort {
    All,
    /// Those for which the old configuration has no route.
    Unrouted,
    Route(Uuid),
}

/// A harm that the changes do, or may do.
#[derive(Clone, Copy, Debug)]
pub struct GuardFinding {
    pub verdict: GuardVerdict,
    pub cohort: Cohort,
    requests: TrialCohort,
    figures: HarmFigures,
    /// The time from which `DOUBT_MS` counts.
    at_ms: u64,
}

impl RolloutGuard {
    /// `before`: the requests of the last minutes.
    pub fn after(before: TrialBatch) -> Self {
        let mut guard = Self::default();
        for (cohort, pair) in before.cohorts {
            guard.watches.entry(cohort).or_default().before = pair.old;
        }
        guard
    }

    /// Continues with what the previous process of the node has seen.
    pub(super) fn resume(evidence: TrialEvidence, now_ms: u64) -> Self {
        let changes = evidence.changes.into_iter().map(|(id, pair)| (TrialCohort::Change(id), pair));
        let routes = evidence.routes.into_iter().map(|(id, pair)| (TrialCohort::of_route(id), pair));
        let mut guard = Self { charges: evidence.charges, stage: evidence.stage.unwrap_or(0), ..Self::default() };
        for (cohort, mut pair) in changes.chain(routes).chain([(TrialCohort::All, evidence.all)]) {
            let watch = guard.watches.entry(cohort).or_default();
            watch.before = std::mem::take(&mut pair.old);
            guard.comparisons += u64::from(watch.add(&pair, false, now_ms));
        }
        guard
    }

    /// Each stage needs evidence of its own.
    pub(super) fn enter_stage(&mut self, stage: usize) {
        if std::mem::replace(&mut self.stage, stage) != stage {
            for (_, watch) in self.watches.iter_mut().filter(|(cohort, _)| **cohort != TrialCohort::All) {
                watch.begin_stage();
            }
        }
    }

    /// Adds what has happened since the last call. `lasted_ms` is the time of the stage, once its minimum is over. The
    /// guard then also asks for the old requests that are needed to rule out a harm.
    pub fn add(&mut self, batch: &TrialBatch, lasted_ms: Option<u64>, now_ms: u64) {
        let is_paused = self.finding().is_some_and(|finding| finding.verdict > GuardVerdict::Doubt);
        self.charges.merge(&batch.charges);
        for (cohort, requests) in &batch.cohorts {
            self.comparisons += u64::from(self.watches.entry(*cohort).or_default().add(requests, is_paused, now_ms));
        }
        for (cohort, requests) in &batch.withheld {
            self.watches.entry(*cohort).or_default().add_withheld(requests);
        }
        for cohort in batch.cohorts.keys() {
            self.judge(*cohort, lasted_ms, now_ms);
        }
        self.findings.retain(|_, it| it.verdict == GuardVerdict::Rise || now_ms < it.at_ms + DOUBT_MS);
    }

    /// Returns the gravest finding, if possible one about a route. A rise stays.
    pub fn finding(&self) -> Option<GuardFinding> {
        self.findings.values().max_by_key(|finding| finding.verdict).copied()
    }

    /// Like `finding`, without those that only ask for old requests: the other nodes may have enough of them.
    pub fn doubt(&self) -> Option<GuardFinding> {
        let doubts = self.findings.values().filter(|it| self.watches.get(&it.requests).is_some_and(|it| it.has_doubt));
        doubts.max_by_key(|finding| finding.verdict).copied()
    }

    /// Returns all new requests, and the old ones with which they are compared.
    pub fn figures(&self) -> GuardFigures {
        self.pair(TrialCohort::All).figures()
    }

    /// Returns the evidence without a doubt.
    pub fn evidence(&self) -> TrialEvidence {
        let mut evidence = TrialEvidence::default();
        evidence.stage = Some(self.stage);
        evidence.all = self.pair(TrialCohort::All);
        evidence.charges = self.charges.clone();
        for cohort in self.watches.keys() {
            if let TrialCohort::Change(id) = cohort {
                evidence.changes.insert(*id, self.pair(*cohort));
            }
        }

        let mut routes = Vec::from_iter(self.concerned_routes());
        routes.order_by_key(|(_, new)| Reverse(new.begun + FAILURE_WEIGHT * new.failed()));
        for (route, _) in routes.into_iter().take(REPORTED_ROUTES_MAX) {
            evidence.routes.insert(route.unwrap_or_default(), self.pair(TrialCohort::Route(route)));
        }
        evidence
    }

    /// Returns the routes that a change concerns, with their new requests in this stage.
    pub(super) fn concerned_routes(&self) -> impl Iterator<Item = (Option<Uuid>, &ExchangeTally)> {
        self.watches.iter().filter_map(|(cohort, watch)| match cohort {
            TrialCohort::Route(route) => (watch.total.concern > Concern::None).then_some((*route, &watch.total.new)),
            TrialCohort::All | TrialCohort::Change(_) => None,
        })
    }

    fn pair(&self, cohort: TrialCohort) -> TallyPair {
        let pair = |watch: &CohortWatch| TallyPair { old: watch.baseline(cohort), ..watch.total.clone() };
        self.watches.get(&cohort).map(pair).unwrap_or_default()
    }

    fn judge(&mut self, cohort: TrialCohort, lasted_ms: Option<u64>, now_ms: u64) {
        let has_risen = self.findings.get(&cohort).is_some_and(|finding| finding.verdict == GuardVerdict::Rise);
        let Some(watch) = self.watches.get_mut(&cohort).filter(|_| !has_risen) else { return };
        // Comparison number n gets 1 / (n (n + 1)) of the probability.
        let number = self.comparisons.max(1) as f64;
        let threshold = (TESTS * number * (number + 1.0) / FALSE_ALARM).ln();

        let mut found = watch.judge(cohort, threshold, now_ms).map(|found| (found, watch.failed_at_ms));
        let serves_changes = found.is_none_or(|((verdict, _), _)| verdict == GuardVerdict::Doubt);
        if let Some(figures) = lasted_ms.filter(|_| serves_changes).and_then(|ms| watch.lack_of_baseline(cohort, ms)) {
            found = Some(((GuardVerdict::NeedsOld, figures), now_ms));
        }

        let Some(((verdict, figures), at_ms)) = found else {
            self.findings.remove(&cohort);
            return;
        };
        self.findings.insert(cohort, GuardFinding { verdict, cohort: cohort.into(), requests: cohort, figures, at_ms });
    }
}

impl GuardFinding {
    /// Returns the figures in words. `name_of` returns the name of a route, or the label of a change.
    pub fn describe(&self, name_of: impl FnOnce(Uuid) -> String) -> String {
        self.figures.describe(&requests_of(self.requests, name_of))
    }

    /// Returns the route that a result of [`Self::describe`] within `text` names, and `text` without that name. Peers
    /// and stored aborts carry a finding only as text.
    pub fn extract_route(text: &str) -> Option<(&str, String)> {
        let (before, rest) = text.split_once(BEFORE_ROUTE)?;
        let (route, after) = rest.split_once(' ').unwrap_or((rest, ""));
        Some((route.trim_matches('\''), format!("{before}of another route {after}")))
    }
}

impl From<TrialCohort> for Cohort {
    fn from(cohort: TrialCohort) -> Self {
        match cohort {
            TrialCohort::All | TrialCohort::Change(_) => Self::All,
            TrialCohort::Route(route) => route.map_or(Self::Unrouted, Self::Route),
        }
    }
}

/// Returns the words for the requests of a cohort.
pub(super) fn requests_of(cohort: TrialCohort, name_of: impl FnOnce(Uuid) -> String) -> String {
    match cohort {
        TrialCohort::All => "requests".to_owned(),
        TrialCohort::Change(id) => format!("requests for {}", name_of(id)),
        TrialCohort::Route(None) => "requests that had no route".to_owned(),
        TrialCohort::Route(Some(id)) => format!("requests {BEFORE_ROUTE}{}", name_of(id)),
    }
}
