//! Items of earlier releases that the program no longer uses. They know requests only by route and by four statuses.

use std::collections::BTreeSet;

use tidegate_proto::rollout::{GuardFigures, OutcomeCounts, RolloutCourse};
use tidegate_proto::trial::{Concern, TrialBatch, TrialCohort, TrialSide};
use uuid::Uuid;

use crate::core::rollout::guard::{ByRoute, RolloutGuard};
use crate::core::rollout::harm::{Comparison, Harm};
use crate::core::rollout::judgement::doubt;
use crate::core::rollout::node::{RolloutNode, RolloutTime, ServedStage};
use crate::core::rollout::survey::{RolloutSurvey, StageProgress};
use crate::core::rollout::watch::TRIED_MIN;

#[doc(hidden)]
impl RolloutGuard {
    /// Like `after`.
    pub fn new(before: ByRoute<OutcomeCounts>) -> Self {
        Self::after(earlier(before))
    }

    /// Like `add`.
    pub fn observe(&mut self, requests: &[(Option<Uuid>, GuardFigures)], now_ms: u64) {
        self.add(&batch(requests, &BTreeSet::new(), TrialSide::Withheld), None, now_ms);
    }
}

#[doc(hidden)]
impl RolloutNode {
    /// Like `record_snapshot`.
    pub fn publish(
        &mut self,
        built: Option<(ServedStage, Option<String>)>,
        before: impl FnOnce() -> ByRoute<OutcomeCounts>,
        time: RolloutTime,
    ) {
        self.record_snapshot(built, || earlier(before()), time);
    }

    /// Sets the routes that the changes concern, for `observe`; none for all routes.
    pub fn set_concerned(&mut self, routes: BTreeSet<Uuid>) {
        self.concerned = routes;
    }

    /// Like `record_requests`.
    pub fn observe(
        &mut self,
        requests: &[(Option<Uuid>, GuardFigures)],
        name_of: impl FnOnce(Uuid) -> String,
        time: RolloutTime,
    ) {
        self.record_requests(&batch(requests, &self.concerned, TrialSide::Withheld), name_of, time);
    }
}

#[doc(hidden)]
impl RolloutSurvey {
    /// Like `progress_by`, with the sum of all requests as the evidence.
    pub fn progress(&self, course: &RolloutCourse, unix_ms: u64) -> StageProgress {
        let reports = || self.reports().map(|(_, report)| report).filter(|report| report.stage.is_some());
        let sum = reports().fold(GuardFigures::default(), |sum, report| sum.plus(report.figures));
        let all = Comparison { old: &sum.old.into(), new: &sum.new.into() };
        let requests = reports().map(|report| report.stage_requests).fold(0, u64::saturating_add);
        self.progress_by(course, unix_ms, |_| {
            if all.suggests(Harm::Failing) {
                return Some(doubt(&all.figures(Harm::Failing).describe("requests")));
            }
            let lack = format!("not enough requests: {requests} of {TRIED_MIN} have reached the changes");
            (requests < TRIED_MIN).then_some(lack + "; send more, or commit")
        })
    }
}

fn earlier(before: ByRoute<OutcomeCounts>) -> TrialBatch {
    let requests = before.into_iter().map(|(route, old)| (route, GuardFigures { old, ..GuardFigures::default() }));
    batch(&Vec::from_iter(requests), &BTreeSet::new(), TrialSide::Old)
}

fn batch(requests: &[(Option<Uuid>, GuardFigures)], concerned: &BTreeSet<Uuid>, old_side: TrialSide) -> TrialBatch {
    let mut batch = TrialBatch::default();
    for (route, figures) in requests {
        let is_concerned = concerned.is_empty() || route.is_some_and(|id| concerned.contains(&id));
        let concern = if is_concerned { Concern::Direct } else { Concern::None };
        for (cohort, concern) in [(TrialCohort::All, Concern::None), (TrialCohort::Route(*route), concern)] {
            batch.tally(cohort, concern, old_side).add(&figures.old.into());
            batch.tally(cohort, concern, TrialSide::New).add(&figures.new.into());
        }
    }
    batch
}
