//! Runs the production state machine of rollouts on each node of a `World`, whose stores replicate the events.
//!
//! A query reaches the peers one tick after it was sent, and their answers return one tick later.

use std::collections::BTreeMap;

use tidegate_cluster::core::rollout::node::{COMMIT_WITHIN_MS, RolloutDuty, RolloutNode, RolloutTime};
use tidegate_cluster::core::rollout::survey::{RolloutSurvey, StageProgress};
use tidegate_proto::VersionVector;
use tidegate_proto::call::CallError;
use tidegate_proto::rollout::{
    GuardFigures, RolloutAbort, RolloutCourse, RolloutEvent, RolloutMemory, RolloutQuery, RolloutReport, RolloutState,
};
use tidegate_proto::trial::{Concern, TrialBatch, TrialCohort, TrialEvidence, TrialOutcome, TrialSide};
use uuid::Uuid;

use crate::node::EntityKey;
use crate::rollouts::stage::{CHANGE, lack_of};
use crate::world::World;

pub const TICK_MS: u64 = 50;
/// Time limit of a call.
const TIMEOUT_MS: u64 = 1_000;
/// The reason of the aborts by an operator.
pub const BY_OPERATOR: &str = "by an operator";

pub struct RolloutCluster {
    pub world: World,
    /// The file of each node.
    pub memories: Vec<RolloutMemory>,
    pub processes: Vec<Option<Process>>,
    /// For each bad rollout, the time from which all requests with its changes fail.
    pub faults_ms: BTreeMap<Uuid, u64>,
    /// Each commit, with whether any node had aborted the rollout before.
    pub commits: Vec<(Uuid, bool)>,
    /// The node, the rollout and the stage of all requests that were served with changes.
    pub served: BTreeMap<(usize, Uuid, usize), u64>,
    exchanges: Vec<Exchange>,
    holds: u128,
}

pub struct Process {
    incarnation: u64,
    pub node: RolloutNode,
    /// The position of the store for which the snapshot was built.
    vector: Option<VersionVector>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Announce,
    Review,
    Commit,
    Release,
}

/// A query to all nodes.
struct Exchange {
    from: (usize, u64),
    purpose: Purpose,
    query: RolloutQuery,
    sent_ms: u64,
    answers: BTreeMap<usize, RolloutReport>,
}

/// Returns the entity that a rollout creates.
pub fn entity_of(rollout: Uuid) -> EntityKey {
    ("routes".to_owned(), rollout.into_bytes())
}

impl RolloutCluster {
    pub fn new(world: World) -> Self {
        let count = world.nodes.len();
        Self {
            world,
            memories: vec![RolloutMemory::default(); count],
            processes: (0..count).map(|_| None).collect(),
            faults_ms: BTreeMap::new(),
            commits: Vec::new(),
            served: BTreeMap::new(),
            exchanges: Vec::new(),
            holds: 0,
        }
    }

    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.world.run_ms(TICK_MS);
            (0..self.processes.len()).for_each(|index| self.tick(index));
            for exchange in std::mem::take(&mut self.exchanges) {
                self.continue_exchange(exchange);
            }
            for (memory, process) in self.memories.iter_mut().zip(&self.processes) {
                process.iter().for_each(|process| memory.clone_from(process.node.memory()));
            }
        }
    }

    pub fn time(&self, index: usize) -> RolloutTime {
        let network = &self.world.network;
        RolloutTime { now_ms: network.now_ms(), unix_ms: self.world.nodes[index].unix_ms(network.now_us) }
    }

    /// Whether a node has a process that is not paused.
    pub fn is_active(&self, index: usize) -> bool {
        self.processes[index].as_ref().is_some_and(|process| self.world.is_running(index, process.incarnation))
            && self.world.nodes[index].stopped_until_us <= self.world.network.now_us
    }

    pub fn courses(&self, index: usize) -> BTreeMap<Uuid, RolloutCourse> {
        let mut courses = BTreeMap::<Uuid, RolloutCourse>::new();
        for ((_, id), text) in self.world.nodes[index].disk.docs.iter().filter(|((kind, _), _)| kind != "routes") {
            courses.entry(Uuid::from_bytes(*id)).or_default().add(serde_json::from_str(text).unwrap());
        }
        courses
    }

    /// Stores an event if the rollout meets `condition` within the transaction. Returns whether it was stored.
    pub fn store(
        &mut self,
        index: usize,
        id: Uuid,
        event: RolloutEvent,
        condition: impl Fn(&RolloutCourse) -> bool,
    ) -> bool {
        self.world.catch_up(index);
        let mut writes = vec![((event.slot(), id.into_bytes()), Some(serde_json::to_string(&event).unwrap()))];
        match event {
            RolloutEvent::Committed { .. } => writes.push((entity_of(id), Some("new".to_owned()))),
            RolloutEvent::TakenBack { .. } => writes.push((entity_of(id), None)),
            _ => {}
        }
        condition(&self.courses(index).remove(&id).unwrap_or_default()) && self.world.commit(index, &writes)
    }

    /// Aborts as the Admin API does. Returns whether the node has accepted that.
    pub fn abort(&mut self, index: usize, rollout: Uuid) -> bool {
        let (hold, at_ms) = (self.new_hold(), self.time(index).unix_ms);
        let figures = GuardFigures::default();
        let abort = Some(RolloutAbort { at_ms, reason: BY_OPERATOR.to_owned(), overrides_commit: true, figures });
        let is_held = self.answer(index, RolloutQuery { rollout, hold, ..RolloutQuery::default() }).is_held;
        if is_held {
            self.ask(index, Purpose::Announce, RolloutQuery { rollout, abort, release: hold, hold: None });
        }
        is_held
    }

    pub fn begin_commit(&mut self, index: usize, rollout: Uuid) {
        let hold = self.new_hold();
        self.ask(index, Purpose::Commit, RolloutQuery { rollout, hold, ..RolloutQuery::default() });
    }

    fn new_hold(&mut self) -> Option<Uuid> {
        self.holds += 1;
        Some(Uuid::from_u128(self.holds))
    }

    fn tick(&mut self, index: usize) {
        let (time, node) = (self.time(index), &self.world.nodes[index]);
        self.processes[index].take_if(|process| !self.world.is_running(index, process.incarnation));
        if node.process.is_some() && self.processes[index].is_none() {
            let machine = RolloutNode::new(node.name.clone(), node.hello().region, self.memories[index].clone(), time);
            self.processes[index] = Some(Process { incarnation: node.incarnation, node: machine, vector: None });
        }
        if !self.is_active(index) {
            return;
        }
        self.follow(index);
        let machine = &mut self.processes[index].as_mut().unwrap().node;
        let (mut batch, random) = (TrialBatch::default(), &mut self.world.network.random);
        for _ in 0..random.between(1, 4) {
            let status = if random.chance(0.02) { 503 } else { 200 };
            match machine.served().filter(|it| machine.serves_changes() && random.between(0, 99) < it.percent.into()) {
                Some(served) => {
                    let is_bad = self.faults_ms.get(&served.rollout).is_some_and(|from_ms| time.now_ms >= *from_ms);
                    count(&mut batch, TrialSide::New, if is_bad { 502 } else { status });
                    *self.served.entry((index, served.rollout, served.stage)).or_default() += 1;
                    assert!(!self.memories[index].aborts.contains_key(&served.rollout), "an aborted rollout is served");
                }
                None => count(&mut batch, TrialSide::Old, status),
            }
        }
        if machine.served().is_some() {
            machine.record_requests(&batch, |id| id.to_string(), time);
        }
        if !machine.is_busy() {
            return;
        }
        for (rollout, duty) in machine.duties(&self.world.view(index), time) {
            let query = RolloutQuery { rollout, ..RolloutQuery::default() };
            let is_reviewing = self.exchanges.iter().any(|it| it.from.0 == index && it.purpose != Purpose::Announce);
            match duty {
                RolloutDuty::Announce(abort) => {
                    self.ask(index, Purpose::Announce, RolloutQuery { abort: Some(abort), ..query })
                }
                RolloutDuty::Review if is_reviewing => {}
                RolloutDuty::Review => self.ask(index, Purpose::Review, query),
                RolloutDuty::TakeBack => {
                    self.world.catch_up(index);
                    let commit_ms = self.courses(index)[&rollout].commit.unwrap().0;
                    let event = RolloutEvent::TakenBack { commit_ms, failure: None };
                    self.store(index, rollout, event, RolloutCourse::needs_taking_back);
                }
            }
        }
    }

    /// Passes the store to the state machine, and publishes a snapshot.
    fn follow(&mut self, index: usize) {
        let (time, vector) = (self.time(index), Some(self.world.nodes[index].disk.vector.clone()));
        if self.processes[index].as_ref().is_some_and(|process| process.vector != vector) {
            let (courses, process) = (self.courses(index), self.processes[index].as_mut().unwrap());
            process.vector = vector;
            process.node.follow(courses);
            process.node.record_snapshot(process.node.wanted().map(|wanted| (wanted, None)), TrialBatch::default, time);
        }
    }

    fn answer(&mut self, index: usize, query: RolloutQuery) -> RolloutReport {
        self.follow(index);
        let (time, node) = (self.time(index), &mut self.processes[index].as_mut().unwrap().node);
        let report = node.answer(query, Uuid::nil(), time);
        self.memories[index].clone_from(node.memory());
        report
    }

    fn ask(&mut self, index: usize, purpose: Purpose, query: RolloutQuery) {
        let (from, sent_ms) = ((index, self.world.nodes[index].incarnation), self.world.network.now_ms());
        let answers = BTreeMap::from([(index, self.answer(index, query.clone()))]);
        self.exchanges.push(Exchange { from, purpose, query, sent_ms, answers });
    }

    fn continue_exchange(&mut self, mut exchange: Exchange) {
        let ((from, incarnation), age_ms) = (exchange.from, self.world.network.now_ms() - exchange.sent_ms);
        if !self.world.is_running(from, incarnation) {
            return;
        }
        let routed: Vec<usize> =
            self.world.routes(from).0.keys().filter_map(|name| self.world.index_of(name)).collect();
        let mut links: Vec<usize> = self.world.links(from).into_iter().map(|(_, peer)| peer).collect();
        links.retain(|peer| !routed.contains(peer));
        links.extend(&routed);
        for &peer in links.iter().filter(|_| age_ms == TICK_MS) {
            let (arrives, returns) = match routed.contains(&peer) {
                true => (self.world.is_way_open(from, peer), true),
                false => (!self.world.network.is_cut(from, peer), !self.world.network.is_cut(peer, from)),
            };
            if self.is_active(peer) && arrives {
                let report = self.answer(peer, exchange.query.clone());
                exchange.answers.extend(returns.then_some((peer, report)));
            }
        }
        let is_complete = links.iter().all(|peer| exchange.answers.contains_key(peer));
        if self.is_active(from) && age_ms >= if is_complete { 2 * TICK_MS } else { TIMEOUT_MS } {
            self.conclude(exchange, age_ms);
        } else {
            self.exchanges.push(exchange);
        }
    }

    /// Judges the evidence of the nodes that have answered.
    fn lack_of_evidence(&self, survey: &RolloutSurvey, rollout: Uuid, course: &RolloutCourse) -> Option<String> {
        let mut sum = TrialEvidence::default();
        sum.stage = course.stage().map(|(index, ..)| index);
        for (_, process) in
            self.world.nodes.iter().zip(&self.processes).filter(|(it, _)| survey.answers[&it.name].is_ok())
        {
            let last = process.as_ref().and_then(|process| process.node.last_evidence());
            if let Some((_, evidence)) = last.filter(|(id, _)| *id == rollout) {
                sum.add(&evidence);
            }
        }
        lack_of(&sum, 0)
    }

    fn conclude(&mut self, Exchange { from: (index, _), purpose, query, mut answers, .. }: Exchange, age_ms: u64) {
        let answer = |(peer, node): (usize, &crate::node::Node)| {
            (node.name.clone(), answers.remove(&peer).ok_or(CallError::Lost))
        };
        let answers = self.world.nodes.iter().enumerate().map(answer).collect();
        let survey =
            RolloutSurvey { view: self.world.view(index), answers, is_store_shared: self.world.database.is_some() };
        let (rollout, at_ms) = (query.rollout, self.time(index).unix_ms);
        let course = self.courses(index).remove(&rollout).unwrap_or_default();
        let is_running = |course: &RolloutCourse| course.state() == RolloutState::Running;
        match (purpose, query.abort) {
            (Purpose::Announce, Some(abort)) => {
                self.store(index, rollout, RolloutEvent::Aborted(abort.clone()), |course| course.lacks(&abort));
            }
            (Purpose::Review, _) => {
                match survey.progress_by(&course, at_ms, |_| self.lack_of_evidence(&survey, rollout, &course)) {
                    StageProgress::Advance(stage) => {
                        self.store(index, rollout, RolloutEvent::Advanced { at_ms, stage }, is_running);
                    }
                    StageProgress::Commit => self.begin_commit(index, rollout),
                    StageProgress::Lasts | StageProgress::Waits(_) => {}
                }
            }
            (Purpose::Commit, _) => {
                let may_commit = survey.commit_refusal(&course, Uuid::nil()).is_none() && age_ms < COMMIT_WITHIN_MS;
                let event = RolloutEvent::Committed { at_ms, figures: survey.figures() };
                if may_commit && self.store(index, rollout, event, is_running) {
                    let mut memories = self.processes.iter().flatten().map(|it| it.node.memory()).chain(&self.memories);
                    self.commits.push((rollout, memories.any(|it| it.aborts.contains_key(&rollout))));
                } else {
                    let release = RolloutQuery { rollout, release: query.hold, ..RolloutQuery::default() };
                    self.ask(index, Purpose::Release, release);
                }
            }
            (Purpose::Announce | Purpose::Release, _) => {}
        }
    }
}

fn count(batch: &mut TrialBatch, side: TrialSide, status: u16) {
    let tally = batch.tally(TrialCohort::Change(CHANGE), Concern::Direct, side);
    tally.count(TrialOutcome::of(status), 1);
    tally.tried += u64::from(status == 200);
}
