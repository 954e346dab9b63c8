//! The part of one node in all rollouts, as a state machine.
//!
//! Its driver passes the stored events, the requests and the calls of peers. It saves `memory` before it builds a
//! snapshot with the changes and after each abort, and executes the `duties`.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::rollout::{RolloutAbort, RolloutCourse, RolloutMemory, RolloutQuery, RolloutReport, RolloutState};
use tidegate_proto::trial::{TrialBatch, TrialEvidence};
use uuid::Uuid;

use crate::core::rollout::guard::{GuardVerdict, RolloutGuard};
use crate::core::view::{ClusterView, Member, MemberState};

/// Duration in ms of a *hold*: a node's promise to one caller that it neither aborts the rollout nor lets another caller
/// end it.
pub const HOLD_MS: u64 = 5_000;
/// Time in ms after asking for holds within which the caller has to decide on its commit. The rest of `HOLD_MS` is for
/// writing and replicating it.
pub const COMMIT_WITHIN_MS: u64 = 3_000;
/// Time in ms between two attempts to store an abort, or to take a commit back.
const RETRY_MS: u64 = 3_000;
/// Time in ms between two surveys of a stage whose time is over.
const REVIEW_MS: u64 = 500;
/// Time in ms for which an obstacle has to last. Writes of different nodes arrive in any order, so it may be over soon.
const OBSTACLE_MS: u64 = 2_000;
/// Maximum number of remembered aborts, and of holds.
const KEPT_MAX: usize = 32;

/// The monotonic time and the Unix time.
#[derive(Clone, Copy)]
pub struct RolloutTime {
    pub now_ms: u64,
    pub unix_ms: u64,
}

/// The stage whose changes a node has to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServedStage {
    pub rollout: Uuid,
    pub stage: usize,
    pub percent: u8,
    /// The digest that the changes must have.
    pub changes: Uuid,
}

/// What the driver has to do for a rollout. A duty is repeated until the stored events show its effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutDuty {
    /// Send the abort to all peers, and then store it.
    Announce(RolloutAbort),
    /// Ask all nodes for their figures. If the stage has passed, begin the next one, or commit after the last.
    Review,
    /// Undo a commit, because a node had aborted the rollout at the same time.
    TakeBack,
}

pub struct RolloutNode {
    node: String,
    region: String,
    memory: RolloutMemory,
    is_stopping: bool,
    courses: BTreeMap<Uuid, RolloutCourse>,
    /// The stage of the current snapshot.
    served: Option<ServedStage>,
    trial: Option<GuardedRollout>,
    /// The evidence of a trial that has no guard: the last one that has ended, or that of the previous process.
    kept: Option<(Uuid, TrialEvidence)>,
    /// Only for `compat`.
    pub(super) concerned: BTreeSet<Uuid>,
    /// Why the wanted rollout cannot be served, and since when.
    obstacle: Option<(Uuid, String, u64)>,
    /// Id and end of the hold on each rollout.
    holds: BTreeMap<Uuid, (Uuid, u64)>,
    /// Time of the next duty for each rollout.
    due_ms: BTreeMap<Uuid, u64>,
    /// The members that this process has seen alive. Another one may have left before this process started.
    seen_alive: BTreeSet<String>,
}

/// The guard of a rollout, which lasts through all its stages.
struct GuardedRollout {
    rollout: Uuid,
    guard: RolloutGuard,
    /// The guard's doubt in words.
    finding: Option<(GuardVerdict, String)>,
}

impl RolloutNode {
    /// `memory`: what the previous process has saved.
    pub fn new(node: String, region: String, mut memory: RolloutMemory, time: RolloutTime) -> Self {
        let interrupted = memory.serving.take();
        let mut new = Self {
            node,
            region,
            memory,
            is_stopping: false,
            courses: BTreeMap::new(),
            served: None,
            trial: None,
            kept: None,
            concerned: BTreeSet::new(),
            obstacle: None,
            holds: BTreeMap::new(),
            due_ms: BTreeMap::new(),
            seen_alive: BTreeSet::new(),
        };
        if let Some(rollout) = interrupted {
            new.abort(rollout, format!("{} died while it served the changes", new.name()), false, time);
        }
        new
    }

    /// Sets the `last_evidence` of an earlier process, with which the guard continues. The first one for a rollout stays.
    pub fn resume(&mut self, rollout: Uuid, evidence: TrialEvidence) {
        self.kept.take_if(|(id, _)| *id != rollout);
        self.kept.get_or_insert((rollout, evidence));
    }

    /// Returns what this node has seen of the latest rollout that it has served.
    pub fn last_evidence(&self) -> Option<(Uuid, TrialEvidence)> {
        let Some(trial) = &self.trial else { return self.kept.clone() };
        let mut evidence = trial.guard.evidence();
        evidence.doubt = trial.finding.as_ref().map(|(_, finding)| format!("on {}, {finding}", self.name()));
        Some((trial.rollout, evidence))
    }

    pub fn is_running(&self, rollout: Uuid) -> bool {
        is_running(self.courses.get(&rollout))
    }

    pub fn memory(&self) -> &RolloutMemory {
        &self.memory
    }

    /// Sets the stored events of all rollouts.
    pub fn follow(&mut self, courses: BTreeMap<Uuid, RolloutCourse>) {
        self.due_ms.retain(|id, _| {
            courses.get(id).map(RolloutCourse::state) == self.courses.get(id).map(RolloutCourse::state)
        });
        self.courses = courses;
        self.memory.serving = self.wanted().filter(|_| !self.is_stopping).map(|wanted| wanted.rollout);
    }

    pub fn is_committed(&self, rollout: Uuid) -> bool {
        self.courses.get(&rollout).is_some_and(|course| course.state() == RolloutState::Committed)
    }

    /// Begins a regular stop, after which the end of the process aborts nothing.
    pub fn stop(&mut self) {
        self.is_stopping = true;
        self.memory.serving = None;
    }

    /// Returns the stage that the next snapshot has to serve.
    pub fn wanted(&self) -> Option<ServedStage> {
        let (rollout, course) = self.running()?;
        let (index, _, stage) = course.stage().filter(|(.., stage)| stage.includes(&self.region))?;
        Some(ServedStage { rollout, stage: index, percent: stage.percent, changes: course.start.as_ref()?.changes })
    }

    /// Records a new snapshot: the stage that was wanted, and the obstacle if the snapshot lacks its changes. `before`
    /// returns the requests of the last minutes.
    pub fn record_snapshot(
        &mut self,
        built: Option<(ServedStage, Option<String>)>,
        before: impl FnOnce() -> TrialBatch,
        time: RolloutTime,
    ) {
        let earlier = self.obstacle.take();
        self.served = None;
        match built {
            None if self.trial.as_ref().is_some_and(|trial| !self.is_running(trial.rollout)) => {
                self.kept = self.last_evidence();
                self.trial = None;
            }
            None => {}
            Some((ServedStage { rollout, .. }, Some(obstacle))) => {
                let since_ms = earlier.filter(|it| it.0 == rollout).map_or(time.now_ms, |it| it.2);
                self.obstacle = Some((rollout, obstacle, since_ms));
            }
            Some((served @ ServedStage { rollout, stage, .. }, None)) => {
                self.trial.take_if(|trial| trial.rollout != rollout);
                let trial = self.trial.get_or_insert_with(|| {
                    let guard = match self.kept.take().filter(|(id, _)| *id == rollout) {
                        Some((_, evidence)) => RolloutGuard::resume(evidence, time.now_ms),
                        None => RolloutGuard::after(before()),
                    };
                    GuardedRollout { rollout, guard, finding: None }
                });
                trial.guard.enter_stage(stage);
                self.served = Some(served);
            }
        }
    }

    /// Passes requests to the guard, and aborts after a rise. `name_of` returns the name of a route or change.
    pub fn record_requests(&mut self, requests: &TrialBatch, name_of: impl FnOnce(Uuid) -> String, time: RolloutTime) {
        let Some(trial) = &mut self.trial else { return };
        let lasted_ms = self.courses.get(&trial.rollout).and_then(|course| overdue_stage_ms(course, time));
        trial.guard.add(requests, lasted_ms, time.now_ms);
        trial.finding = trial.guard.doubt().map(|finding| (finding.verdict, finding.describe(name_of)));
        if let (rollout, Some((GuardVerdict::Rise, finding))) = (trial.rollout, trial.finding.clone())
            && self.may_abort(rollout, time)
        {
            self.abort(rollout, format!("on {}, {finding}", self.name()), true, time);
        }
    }

    /// Returns the stage of the current snapshot.
    pub fn served(&self) -> Option<ServedStage> {
        self.served
    }

    /// Whether the clients of the published stage get the changes now.
    pub fn serves_changes(&self) -> bool {
        let finding = self.trial.as_ref().and_then(|trial| trial.guard.finding());
        let is_aborted = |served: ServedStage| self.memory.aborts.contains_key(&served.rollout);
        self.served.is_some_and(|served| !is_aborted(served))
            && finding.is_none_or(|it| it.verdict == GuardVerdict::Doubt)
    }

    /// Answers a peer, or this node itself. `changes`: the digest of the changes that this node has.
    pub fn answer(&mut self, query: RolloutQuery, changes: Uuid, time: RolloutTime) -> RolloutReport {
        let RolloutQuery { rollout, abort, hold, release } = query;
        if let Some(abort) = abort
            && self.remember(rollout, abort)
        {
            // The sender stores the abort, unless it fails.
            self.due_ms.insert(rollout, time.now_ms + RETRY_MS);
        }
        self.holds.retain(|_, (id, until_ms)| time.now_ms < *until_ms && Some(*id) != release);
        let course = self.courses.get(&rollout);
        let abort = self.memory.aborts.get(&rollout).or(course.and_then(|course| course.abort.as_ref())).cloned();
        let is_committed = course.is_some_and(|course| course.commit.is_some());
        let is_free = !self.holds.contains_key(&rollout) && self.holds.len() < KEPT_MAX;
        let trial = self.trial.as_ref().filter(|trial| trial.rollout == rollout);
        let has_risen = trial.is_some_and(|trial| matches!(trial.finding, Some((GuardVerdict::Rise, _))));
        let granted = hold.filter(|_| is_free && abort.is_none() && !is_committed && !has_risen);
        self.holds.extend(granted.map(|id| (rollout, (id, time.now_ms + HOLD_MS))));
        let stage = self.served.filter(|served| served.rollout == rollout && abort.is_none()).map(|it| it.stage);
        let in_stage = trial.filter(|_| stage.is_some());
        RolloutReport {
            changes,
            stage,
            stage_requests: in_stage
                .map_or(0, |trial| trial.guard.concerned_routes().map(|(_, new)| new.ended()).sum()),
            figures: trial.map(|trial| trial.guard.figures()).unwrap_or_default(),
            doubt: in_stage.and_then(|trial| Some(trial.finding.as_ref()?.1.clone())),
            abort,
            is_committed,
            is_held: granted.is_some(),
        }
    }

    /// Whether `duties` has to be called regularly.
    pub fn is_busy(&self) -> bool {
        let has_duty = |(id, course): (&Uuid, &RolloutCourse)| {
            course.state() == RolloutState::Running || course.needs_taking_back() || self.unstored(*id).is_some()
        };
        self.courses.iter().any(has_duty)
    }

    /// Aborts what cannot go on, and returns the duties that are due, by rollout.
    pub fn duties(&mut self, view: &ClusterView, time: RolloutTime) -> Vec<(Uuid, RolloutDuty)> {
        let alive = || view.nodes.iter().filter(|member| member.state == MemberState::Alive);
        self.seen_alive.retain(|id| view.nodes.iter().any(|it| it.node_id == *id && it.state != MemberState::Left));
        self.seen_alive.extend(alive().map(|member| member.node_id.clone()));
        if let Some((rollout, reason)) = self.failure(view, time).filter(|(id, _)| self.may_abort(*id, time)) {
            self.abort(rollout, reason, false, time);
        }
        // Any node may take a commit back. They try one after the other, so that usually only one does.
        let rank = alive().filter(|member| member.node_id < self.node).count() as u64;
        let mut duties = Vec::new();
        for (id, course) in &self.courses {
            let (duty, delay_ms, pause_ms) = match self.unstored(*id) {
                Some(abort) => (RolloutDuty::Announce(abort.clone()), 0, RETRY_MS),
                None if course.needs_taking_back() => (RolloutDuty::TakeBack, rank * RETRY_MS, RETRY_MS),
                None if self.leads(*id, view, time) => (RolloutDuty::Review, 0, REVIEW_MS),
                None => continue,
            };
            let due_ms = self.due_ms.entry(*id).or_insert(time.now_ms + delay_ms);
            if *due_ms <= time.now_ms {
                *due_ms = time.now_ms + pause_ms;
                duties.push((*id, duty));
            }
        }
        duties
    }

    /// Returns the running rollout. Of those that were started concurrently, the first one runs, and the others wait.
    fn running(&self) -> Option<(Uuid, &RolloutCourse)> {
        let running =
            self.courses.iter().filter(|(id, course)| is_running(Some(course)) && !self.memory.aborts.contains_key(id));
        running.map(|(id, course)| (*id, course)).min_by_key(|(_, course)| course.start.as_ref().map(|it| it.at_ms))
    }

    /// Whether this node has to end the stage of a rollout, whose time is over: it is the first of the stage, or of all
    /// if those of the stage have stopped.
    fn leads(&self, rollout: Uuid, view: &ClusterView, time: RolloutTime) -> bool {
        let due = self.running().filter(|(id, course)| *id == rollout && overdue_stage_ms(course, time).is_some());
        let Some((.., stage)) = due.and_then(|(_, course)| course.stage()) else { return false };
        let alive = view.nodes.iter().filter(|member| member.state == MemberState::Alive);
        let first = alive.min_by_key(|member| (!stage.includes(&member.region), member.draining, &member.node_id));
        first.is_some_and(|member| member.node_id == self.node)
    }

    /// Returns the running rollout if it cannot go on, with the reason.
    fn failure(&self, view: &ClusterView, time: RolloutTime) -> Option<(Uuid, String)> {
        let (rollout, course) = self.running()?;
        if let Some((_, obstacle, since_ms)) = self.obstacle.as_ref().filter(|it| it.0 == rollout)
            && time.now_ms >= since_ms + OBSTACLE_MS
        {
            return Some((rollout, format!("{} cannot serve the changes: {obstacle}", self.name())));
        }
        let (.., stage) = course.stage()?;
        let has_died =
            |it: &&Member| it.state == MemberState::Dead && !it.draining && self.seen_alive.contains(&it.node_id);
        let dead = view.nodes.iter().filter(has_died).find(|member| stage.includes(&member.region))?;
        // A commit needs the nodes of the stage and a majority. Without either, this node may be the one that is cut off.
        let count = |state| view.nodes.iter().filter(|member| member.state == state).count();
        let prevents_commit = stage.includes(&self.region)
            || 2 * count(MemberState::Alive) >= view.nodes.len() - count(MemberState::Left);
        prevents_commit
            .then(|| (rollout, format!("the node {} in {} died during its stage", dead.node_id, dead.region)))
    }

    fn may_abort(&self, rollout: Uuid, time: RolloutTime) -> bool {
        let is_held = self.holds.get(&rollout).is_some_and(|(_, until_ms)| time.now_ms < *until_ms);
        !is_held && is_running(self.courses.get(&rollout))
    }

    fn abort(&mut self, rollout: Uuid, reason: String, overrides_commit: bool, time: RolloutTime) {
        let trial = self.trial.as_ref().filter(|trial| trial.rollout == rollout);
        let figures = trial.map(|trial| trial.guard.figures()).unwrap_or_default();
        if self.remember(rollout, RolloutAbort { at_ms: time.unix_ms, reason, overrides_commit, figures }) {
            self.due_ms.remove(&rollout);
        }
    }

    /// Returns whether the abort is new. It stays after it was stored, because the store may go back to a backup.
    fn remember(&mut self, rollout: Uuid, abort: RolloutAbort) -> bool {
        let aborts = &mut self.memory.aborts;
        if aborts.get(&rollout).is_some_and(|known| known.overrides_commit || !abort.overrides_commit) {
            return false;
        }
        let oldest = aborts.iter().min_by_key(|(_, abort)| abort.at_ms).map(|(id, _)| *id);
        if let Some(oldest) = oldest.filter(|_| aborts.len() >= KEPT_MAX) {
            aborts.remove(&oldest);
        }
        aborts.insert(rollout, abort);
        self.memory.serving.take_if(|serving| *serving == rollout);
        true
    }

    fn unstored(&self, rollout: Uuid) -> Option<&RolloutAbort> {
        let course = self.courses.get(&rollout)?;
        self.memory.aborts.get(&rollout).filter(|abort| course.lacks(abort))
    }

    fn name(&self) -> String {
        format!("the node {} in {}", self.node, self.region)
    }
}

fn is_running(course: Option<&RolloutCourse>) -> bool {
    course.is_some_and(|course| course.state() == RolloutState::Running)
}

/// Returns how long the stage has lasted, if its minimum is over.
fn overdue_stage_ms(course: &RolloutCourse, time: RolloutTime) -> Option<u64> {
    let (_, at_ms, stage) = course.stage()?;
    time.unix_ms.checked_sub(at_ms).filter(|lasted_ms| *lasted_ms >= u64::from(stage.seconds) * 1_000)
}
