//! Decides from the answers of all nodes whether a rollout may start, advance or commit.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::call::CallError;
use tidegate_proto::rollout::{GuardFigures, RolloutAbort, RolloutCourse, RolloutReport, RolloutStage};
use uuid::Uuid;

use crate::core::rollout::judgement::doubt;
use crate::core::view::{ClusterView, Member, MemberState, Reachability};

/// The answers to one `RolloutQuery`.
pub struct RolloutSurvey {
    pub view: ClusterView,
    /// By node id, with that of this node.
    pub answers: BTreeMap<String, Result<RolloutReport, CallError>>,
    /// Whether all nodes write to one database, which orders their writes.
    pub is_store_shared: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum StageProgress {
    /// Only the time of the stage is not over.
    Lasts,
    /// The stage needs what the sentence says.
    Waits(String),
    /// The stage with this index may begin.
    Advance(usize),
    Commit,
}

impl RolloutSurvey {
    pub fn reports(&self) -> impl Iterator<Item = (&Member, &RolloutReport)> {
        self.view.nodes.iter().filter_map(|member| Some((member, self.answers.get(&member.node_id)?.as_ref().ok()?)))
    }

    /// Returns the members that have not stopped regularly.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        let has_stopped = |it: &Member| it.state == MemberState::Left || (it.draining && it.state == MemberState::Dead);
        self.view.nodes.iter().filter(move |member| !has_stopped(member))
    }

    pub fn figures(&self) -> GuardFigures {
        self.reports().fold(GuardFigures::default(), |sum, (_, report)| sum.plus(report.figures))
    }

    pub fn abort(&self) -> Option<&RolloutAbort> {
        self.reports().filter_map(|(_, report)| report.abort.as_ref()).max_by_key(|abort| abort.overrides_commit)
    }

    /// Returns the nodes of the stages that have not confirmed the abort of a rollout, and so may serve its changes.
    pub fn without_abort(&self, course: &RolloutCourse) -> Vec<&Member> {
        let stages = course.start.as_ref().map_or(&[][..], |start| &start.stages);
        let may_serve = |member: &&Member| match self.answers.get(&member.node_id) {
            Some(Ok(report)) => report.abort.is_none() && report.stage.is_some(),
            Some(Err(_)) | None => !self.is_too_old(member),
        };
        let peers = self.members().filter(|member| member.node_id != self.view.me);
        peers.filter(|member| stages.iter().any(|stage| stage.includes(&member.region))).filter(may_serve).collect()
    }

    /// Returns the error about a region that has no node.
    pub fn unknown_region(&self, stages: &[RolloutStage]) -> Option<String> {
        let regions: BTreeSet<&str> = self.members().map(|member| member.region.as_str()).collect();
        let unknown =
            stages.iter().flat_map(|stage| &stage.regions).find(|region| !regions.contains(region.as_str()))?;
        Some(format!("no node runs in the region '{unknown}': the regions are {}", Vec::from_iter(regions).join(", ")))
    }

    /// Returns the error about a node of the stages that has not answered.
    pub fn absent_node(&self, stages: &[RolloutStage]) -> Option<String> {
        let mut needed = self.members().filter(|member| stages.iter().any(|stage| stage.includes(&member.region)));
        needed.find_map(|member| self.absence(member))
    }

    /// Returns the error about a node whose changes do not have the digest `changes`. Writes may be on their way.
    pub fn other_changes(&self, changes: Uuid) -> Option<String> {
        let (member, _) = self.reports().find(|(_, report)| !self.is_store_shared && report.changes != changes)?;
        Some(format!(
            "{} has other changes of the rollout: try again when 'tidegate cluster status' shows no lag",
            name(member)
        ))
    }

    /// Returns how far the stage of a running rollout is. `lack_of_evidence` gets whether it is the last one.
    pub fn progress_by(
        &self,
        course: &RolloutCourse,
        unix_ms: u64,
        lack_of_evidence: impl FnOnce(bool) -> Option<String>,
    ) -> StageProgress {
        let Some((start, (index, at_ms, stage))) = course.start.as_ref().zip(course.stage()) else {
            return StageProgress::Lasts;
        };
        let is_last = index + 1 == start.stages.len();
        // A process that has just started may not have found its peers yet.
        let expected = start.nodes.saturating_sub(self.view.nodes.len() - self.members().count());
        let lack = (self.ending())
            .or_else(|| self.absent_node(&start.stages))
            .or_else(|| self.lack_of_stage(index, stage, || lack_of_evidence(is_last)))
            .or_else(|| is_last.then(|| self.absent_voter().or_else(|| self.lack_of_majority(expected))).flatten());
        match lack {
            Some(lack) => StageProgress::Waits(lack),
            None if unix_ms < at_ms.saturating_add(u64::from(stage.seconds) * 1_000) => StageProgress::Lasts,
            None if is_last => StageProgress::Commit,
            None => StageProgress::Advance(index + 1),
        }
    }

    /// Returns why the rollout must not be committed, after a query that has asked for holds. `changes`: the digest of the
    /// changes that would be committed.
    pub fn commit_refusal(&self, course: &RolloutCourse, changes: Uuid) -> Option<String> {
        let of_running =
            |stages| self.absent_node(stages).or_else(|| self.absent_voter()).or_else(|| self.lack_of_majority(0));
        let taken = || self.reports().find(|(_, report)| !report.is_held);
        (self.ending())
            .or_else(|| course.start.as_ref().and_then(|start| of_running(&start.stages)))
            .or_else(|| self.other_changes(changes))
            .or_else(|| {
                taken().map(|(member, _)| format!("{} takes part in another commit or abort of it", name(member)))
            })
    }

    /// Returns the error about an abort or a commit that any node has.
    pub fn ending(&self) -> Option<String> {
        let committed = || self.reports().find(|(_, report)| report.is_committed);
        (self.abort().map(|abort| format!("it was aborted: {}", abort.reason)))
            .or_else(|| committed().map(|(member, _)| format!("{} has its commit already", name(member))))
    }

    fn lack_of_stage(
        &self,
        index: usize,
        stage: &RolloutStage,
        lack_of_evidence: impl FnOnce() -> Option<String>,
    ) -> Option<String> {
        let reports = || self.reports().filter(|(member, _)| stage.includes(&member.region));
        if let Some((member, _)) = reports().find(|(_, report)| report.stage != Some(index)) {
            return Some(format!("{} does not serve the stage yet", name(member)));
        }
        lack_of_evidence().or_else(|| {
            reports()
                .find_map(|(member, report)| Some(doubt(&format!("on {}, {}", name(member), report.doubt.as_ref()?))))
        })
    }

    /// Returns the error about a connected node that could abort, and has not answered.
    fn absent_voter(&self) -> Option<String> {
        let is_connected = |it: &&Member| {
            it.state != MemberState::Dead && (it.reachable != Reachability::Indirect || it.is_callable())
        };
        self.members().filter(is_connected).filter(|member| !self.is_too_old(member)).find_map(|it| self.absence(it))
    }

    /// `expected`: a lower bound of the number of members.
    fn lack_of_majority(&self, expected: usize) -> Option<String> {
        let answered = self.members().filter(|it| self.is_too_old(it) || self.absence(it).is_none()).count();
        let all = self.members().count().max(expected);
        (!self.is_store_shared && 2 * answered <= all).then(|| {
            format!(
                "only {answered} of {all} nodes answer, and a commit needs a majority: see 'tidegate cluster status'"
            )
        })
    }

    fn is_too_old(&self, member: &Member) -> bool {
        self.answers.get(&member.node_id) == Some(&Err(CallError::Unknown))
    }

    fn absence(&self, member: &Member) -> Option<String> {
        match self.answers.get(&member.node_id) {
            Some(Ok(_)) => None,
            _ if self.is_too_old(member) => {
                Some(format!("{} is too old to run rollouts: upgrade it from version {}", name(member), member.version))
            }
            _ => Some(format!(
                "{} does not answer: if it has ended for good, run 'tidegate cluster remove {}'",
                name(member),
                member.node_id
            )),
        }
    }
}

fn name(member: &Member) -> String {
    format!("the node {} in {}", member.node_id, member.region)
}
