//! Rollouts as moves of the simulated cluster, between restarts, operators' calls and the faults of `random_faults`.
//!
//! These laws hold after any sequence:
//!
//! - Only the nodes of a stage serve its changes, and no node serves a rollout that it has aborted.
//! - Every rollout ends. All nodes then have the same configuration, with the changes exactly if it is committed.
//! - A rollout that a guard or an operator has aborted on any node ends as aborted.
//! - With PostgreSQL, a rollout is committed at most once.
//!
//! These hold too while nodes only restart regularly:
//!
//! - A rollout is committed at most once, and never after an abort.
//! - Only an operator aborts a harmless rollout.

mod cluster;
mod guard;
mod stage;

use tidegate_proto::rollout::{RolloutCourse, RolloutEvent, RolloutStage, RolloutStart, RolloutState};
use uuid::Uuid;

use crate::random::Seeds;
use crate::random_faults::{apply_random_fault, end_faults};
use crate::replication::connected_cluster;
use crate::rollouts::cluster::{BY_OPERATOR, RolloutCluster, TICK_MS, entity_of};

const NODES: usize = 5;

struct Run {
    cluster: RolloutCluster,
    /// The stages of each rollout; its id is its position.
    stages: Vec<Vec<RolloutStage>>,
}

impl Run {
    fn new(seed: u64, postgres: bool) -> Self {
        let mut cluster = RolloutCluster::new(connected_cluster(NODES, seed, postgres));
        cluster.run_ms(TICK_MS);
        Self { cluster, stages: Vec::new() }
    }

    fn stage(&self, nodes: &[usize], percent: u8, seconds: u32) -> RolloutStage {
        let regions = nodes.iter().map(|node| self.cluster.world.nodes[*node].hello().region).collect();
        RolloutStage { regions, percent, seconds }
    }

    fn start(&mut self, node: usize, stages: Vec<RolloutStage>) -> Uuid {
        let (id, at_ms) = (Uuid::from_u128(self.stages.len() as u128), self.cluster.time(node).unix_ms);
        let start =
            RolloutStart { at_ms, actor: "ann".into(), stages: stages.clone(), changes: Uuid::nil(), nodes: NODES };
        if self.cluster.store(node, id, RolloutEvent::Started(start), |_| true) {
            self.stages.push(stages);
        }
        id
    }

    fn start_random(&mut self, node: usize) {
        let mut random = self.cluster.world.network.random.clone();
        let mut stage = |_| {
            let nodes: Vec<usize> = (0..NODES).filter(|_| random.chance(0.3)).collect();
            self.stage(&nodes, [50, 100][random.below(2)], random.between(0, 3) as u32)
        };
        let stages: Vec<_> = (0..=node % 2).map(&mut stage).collect();
        let id = self.start(node, stages);
        self.cluster.faults_ms.remove(&id);
        if random.chance(0.6) {
            // Often near the end, so that the guard races with the commit.
            self.cluster.faults_ms.insert(id, self.cluster.world.network.now_ms() + random.between(0, 3_000));
        }
    }

    /// Stops a node regularly, and starts it again.
    fn restart(&mut self, node: usize) {
        self.cluster.processes[node].as_mut().unwrap().node.stop();
        self.cluster.run_ms(300);
        self.cluster.world.leave(node);
        self.cluster.run_ms(300);
        self.cluster.world.crash(node);
        let pause_ms = self.cluster.world.network.random.between(100, 10_000);
        self.cluster.run_ms(pause_ms);
        self.cluster.world.start(node);
        self.cluster.run_ms(TICK_MS);
    }

    fn random_move(&mut self, with_faults: bool) {
        let random = &mut self.cluster.world.network.random;
        let (node, other, choice, pause_ms) =
            (random.below(NODES), random.below(NODES), random.below(20), random.below(600));
        let running =
            self.cluster.courses(node).into_iter().find(|(_, course)| course.state() == RolloutState::Running);
        let is_usable =
            |run: &Self, node| run.cluster.is_active(node) && (with_faults || run.cluster.world.is_one_cluster());
        match (choice, running) {
            (0..3, _) if with_faults => apply_random_fault(&mut self.cluster.world, false),
            _ if !is_usable(self, node) => {}
            (3, _) => self.restart(node),
            (_, None) => self.start_random(node),
            (4 | 5, Some((id, _))) => {
                self.cluster.begin_commit(node, id);
                self.cluster.run_ms(pause_ms as u64 % 200);
                if is_usable(self, other) && choice == 4 {
                    self.cluster.abort(other, id);
                } else if is_usable(self, other) {
                    self.cluster.begin_commit(other, id);
                }
            }
            _ => {}
        }
        self.cluster.run_ms(pause_ms as u64);
    }

    fn until(&mut self, limit_ms: u64, expected: &str, condition: impl Fn(&RolloutCluster) -> bool) {
        let end_ms = self.cluster.world.network.now_ms() + limit_ms;
        while !condition(&self.cluster) {
            assert!(self.cluster.world.network.now_ms() < end_ms, "not {expected}: {:#?}", self.cluster.courses(0));
            self.cluster.run_ms(TICK_MS);
        }
    }

    /// Ends all faults, waits for the end of all rollouts, and checks the laws that always hold.
    fn finish(&mut self) -> Vec<(Uuid, RolloutCourse)> {
        end_faults(&mut self.cluster.world);
        self.cluster.world.nodes.iter_mut().for_each(|node| node.stopped_until_us = 0);
        self.cluster.run_ms(TICK_MS);
        self.until(300_000, "all rollouts end", |cluster| {
            cluster.world.is_equal() && cluster.processes.iter().flatten().all(|process| !process.node.is_busy())
        });
        let (cluster, courses) = (&self.cluster, self.cluster.courses(0));
        assert_eq!(courses.len(), self.stages.len());
        for (node, id, stage) in cluster.served.keys() {
            let region = cluster.world.nodes[*node].hello().region;
            assert!(self.stages[id.as_u128() as usize][*stage].includes(&region), "{region} serves outside its stage");
        }
        for (id, course) in &courses {
            let is_committed = course.state() == RolloutState::Committed;
            assert_eq!(cluster.world.nodes[0].disk.docs.contains_key(&entity_of(*id)), is_committed, "{course:?}");
            let mut aborts = cluster.memories.iter().filter_map(|memory| memory.aborts.get(id));
            assert!(!is_committed || aborts.all(|it| !it.overrides_commit), "an abort is lost: {course:?}");
            let commits = cluster.commits.iter().filter(|(committed, _)| committed == id).count();
            assert!(commits <= 1 || cluster.world.database.is_none(), "{commits} commits of {course:?}");
        }
        courses.into_iter().collect()
    }
}

#[test]
fn rollouts_obey_their_laws_under_random_faults() {
    for seed in Seeds::search(1..5) {
        let mut run = Run::new(seed, seed.is_multiple_of(2));
        (0..120).for_each(|_| run.random_move(true));
        run.finish();
    }
}

#[test]
fn rollouts_survive_random_restarts_and_are_never_committed_twice_or_after_an_abort() {
    for seed in Seeds::search(1..3) {
        let mut run = Run::new(seed, seed.is_multiple_of(2));
        (0..120).for_each(|_| run.random_move(false));
        for (id, course) in run.finish() {
            let commits: Vec<_> = run.cluster.commits.iter().filter(|(committed, _)| *committed == id).collect();
            assert!(matches!(commits[..], [] | [(_, false)]), "{commits:?} of {course:?}");
            let is_harmless = !run.cluster.faults_ms.contains_key(&id);
            assert!(!is_harmless || course.abort.as_ref().is_none_or(|it| it.reason == BY_OPERATOR), "{course:?}");
        }
    }
}

#[test]
fn a_rollout_aborts_if_a_node_of_its_stage_dies_and_commits_if_another_one_does() {
    for (postgres, node, pause_ms) in [(false, 1, 100), (true, 1, 30_000), (false, 1, 30_000), (false, 4, 30_000)] {
        let mut run = Run::new(1, postgres);
        let id = run.start(0, vec![run.stage(&[1, 2], 100, 5)]);
        run.cluster.run_ms(2_000);
        run.cluster.world.crash(node);
        run.cluster.run_ms(pause_ms);
        assert!(pause_ms < 10_000 || run.cluster.courses(0)[&id].state().has_ended(), "it waits for the dead node");
        let (_, course) = run.finish().remove(0);
        assert_eq!(course.abort.is_some_and(|abort| abort.reason.contains("n01")), node == 1);
    }
}

#[test]
fn an_abort_on_a_node_that_is_cut_off_takes_the_commit_back() {
    let mut run = Run::new(1, false);
    let id = run.start(0, vec![run.stage(&[1], 100, 3)]);
    run.cluster.run_ms(1_000);
    run.cluster.world.partition(&[&[0, 1, 2, 3], &[4]]);
    assert!(run.cluster.abort(4, id));
    run.until(30_000, "committed", |cluster| !cluster.commits.is_empty());
    assert_eq!(run.finish()[0].1.state(), RolloutState::Aborted);
}

#[test]
fn all_nodes_learn_an_abort_while_the_database_is_down() {
    let mut run = Run::new(1, true);
    let id = run.start(0, vec![run.stage(&[1, 2], 100, 60)]);
    run.cluster.run_ms(1_000);
    run.cluster.world.database.as_mut().unwrap().up = false;
    run.cluster.faults_ms.insert(id, 0);
    run.until(3_000, "aborted", |cluster| cluster.memories.iter().all(|memory| memory.aborts.contains_key(&id)));
    run.restart(1);
    run.cluster.run_ms(5_000);
    assert_eq!(run.finish()[0].1.state(), RolloutState::Aborted);
}
