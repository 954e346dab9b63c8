//! No ordinary operation locks a customer out. Nodes with a database stop and start at random, with and without their
//! disks, also while the database is away, and one of them may be killed. The operator removes only that one.
//! The database may be restored from a dump that lists other nodes.

use std::collections::BTreeSet;

use tidegate_base::random::Random;
use tidegate_limits::counter::strict::share::SHARE_PLACES;
use tidegate_limits::counter::{AnyWindow, Period, Window};
use tidegate_limits::escrow::{LEAD_S, StrictStatus};

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::moves::{Action, DatabaseFault, Ending, Move, REGIONS};
use crate::invariants::run;
use crate::invariants::storage::Volume;
use crate::invariants::strict::weights_entity;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

const MOVES: usize = 12;
/// Time in ms in which nodes find each other and agree on weights.
const SETTLING_MS: u64 = 15_000;

/// What a node starts with.
#[derive(Clone, Copy, Debug)]
enum Machine {
    Same,
    EmptyDisk,
    New,
}

struct Operations {
    cluster: LimitCluster,
    random: Random,
    /// The region of the killed node, and its share.
    dead: Option<(usize, f64)>,
    /// The moves and the broken invariants so far.
    log: Vec<String>,
    is_broken: bool,
}

impl Operations {
    fn new(seed: u64) -> Self {
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let start_ms = (month.end_s() - 20 * 86_400 - 40_000) * 1_000;
        let mut cluster = LimitCluster::unstarted(REGIONS * (MOVES + 3), seed, true, start_ms);
        cluster.regions.truncate(REGIONS);
        cluster.used_regions = 3;
        cluster.start_all();
        cluster.run_ms(8_000);
        Self { cluster, random: Random(seed), dead: None, log: Vec::new(), is_broken: false }
    }

    fn make(&mut self, action: Action, pause_ms: u64) {
        self.log.push(format!("{action:?}, then {pause_ms} ms"));
        if let Err(violation) = self.cluster.make(&Move { action, pause_ms }) {
            self.require(false, format!("{violation:?}"));
        }
    }

    fn require(&mut self, holds: bool, text: String) {
        self.is_broken |= !holds;
        self.log.extend((!holds).then(|| format!("BROKEN: {text}")));
    }

    fn random_move(&mut self) {
        let region = self.random.below(4);
        let machine = [Machine::Same, Machine::EmptyDisk, Machine::New][self.random.below(3)];
        let has_database = self.cluster.is_database_up();
        match self.random.below(12) {
            0 | 1 => {
                let count = self.random.between(1, 40);
                self.make(
                    Action::Requests { customer: Customer::Loyal, region: Some(region), count, over_ms: 500 },
                    1_500,
                );
            }
            2 | 3 => self.stop(region),
            4 | 5 => self.start(region, machine),
            6 => self.running_regions().into_iter().for_each(|region| {
                self.stop(region);
                self.start(region, machine);
            }),
            7 if has_database => {
                let regions = self.stop_together();
                regions.into_iter().for_each(|region| self.start_without_waiting(region, machine));
            }
            8 => {
                self.running_regions().into_iter().for_each(|region| self.stop(region));
                self.start(region, machine);
            }
            9 if has_database && self.dead.is_none() => self.kill(region),
            _ => self.make(Action::Database(if has_database { DatabaseFault::Down } else { DatabaseFault::Up }), 0),
        }
        let pause_ms = [0, 1_000, 3_000, 10_000][self.random.below(4)];
        self.cluster.run_ms(pause_ms);
    }

    fn running_regions(&self) -> Vec<usize> {
        self.cluster.running().into_iter().map(|node| node % REGIONS).collect()
    }

    /// Stops a node, unless it would reach neither the database nor a peer.
    fn stop(&mut self, region: usize) {
        if !self.cluster.is_database_up() {
            self.cluster.run_ms(SETTLING_MS);
        }
        if self.cluster.is_database_up() || self.cluster.running().len() > 1 {
            self.make(Action::End { region, ending: Ending::Stop, restarts: false }, 0);
        }
    }

    fn stop_together(&mut self) -> Vec<usize> {
        let regions = self.running_regions();
        self.log.push("all stop together".to_owned());
        self.cluster.running().into_iter().for_each(|node| self.cluster.begin_stop(node));
        assert!(self.cluster.run_until(SETTLING_MS, |cluster| cluster.running().is_empty()));
        regions
    }

    fn start(&mut self, region: usize, machine: Machine) {
        self.start_without_waiting(region, machine);
        self.cluster.run_until(SETTLING_MS, |it| it.running().into_iter().all(|node| it.process(node).is_serving()));
    }

    fn start_without_waiting(&mut self, region: usize, machine: Machine) {
        let node = self.cluster.regions[region];
        if self.cluster.processes[node].is_some() || self.dead.is_some_and(|(dead, _)| dead == region) {
            return;
        }
        match machine {
            Machine::Same => {}
            Machine::EmptyDisk => {
                self.cluster.world.nodes[node].lose_disk();
                *self.cluster.volumes[node].lock().unwrap() = Volume::default();
            }
            Machine::New => self.cluster.regions[region] += REGIONS,
        }
        self.log.push(format!("{machine:?}:"));
        self.make(Action::Start { region }, 0);
    }

    /// Kills a node that has reported its counts.
    fn kill(&mut self, region: usize) {
        let running = self.running_regions();
        if running.len() > 1 && running.contains(&region) {
            self.cluster.run_ms(SETTLING_MS);
            self.dead = Some((region, 1.0 / running.len() as f64));
            self.make(Action::End { region, ending: Ending::Crash, restarts: false }, 0);
        }
    }

    /// Stops, starts or restarts a node. One node always runs.
    fn change_members(&mut self) {
        let region = self.random.below(REGIONS);
        let machine = [Machine::Same, Machine::EmptyDisk, Machine::New][self.random.below(3)];
        if self.cluster.running().len() > 1 {
            self.stop(region);
        }
        if self.random.chance(0.5) {
            self.start(region, machine);
        }
        let pause_ms = [0, 3_000, 30_000][self.random.below(3)];
        self.cluster.run_ms(pause_ms);
    }

    fn restart_in_turn(&mut self) {
        for region in self.running_regions() {
            self.stop(region);
            self.start(region, Machine::Same);
        }
    }

    /// Restores the dump while no node runs, so that only their disks have the later departures.
    fn restore_during_downtime(&mut self) {
        let regions = self.running_regions();
        regions.iter().for_each(|region| self.stop(*region));
        self.make(Action::Database(DatabaseFault::Restored), 0);
        regions.into_iter().for_each(|region| self.start(region, Machine::Same));
    }

    /// Checks that the stored weights list exactly the running nodes, and that these follow them.
    fn check_weights(&mut self) {
        self.cluster.run_ms(2 * SETTLING_MS);
        let nodes = self.cluster.running();
        let running = BTreeSet::from_iter(nodes.iter().map(|node| self.cluster.world.nodes[*node].name.clone()));
        let listed = BTreeSet::from_iter(self.cluster.weights(nodes[0]).unwrap().listed.nodes.into_keys());
        self.require(listed == running, format!("the weights list {listed:?}, but {running:?} run"));
        for node in nodes {
            let status = self.cluster.process(node).rights.status();
            self.require(matches!(status, StrictStatus::Active { .. }), format!("node {node} is {status:?}"));
        }
    }

    /// Checks that the first minute of the present weights admits its limit, less a part.
    fn check_minute(&mut self, frozen: f64) {
        let now_ms = self.cluster.true_ms();
        self.cluster.run_ms((now_ms + SETTLING_MS + LEAD_S * 1_000).next_multiple_of(60_000) + 1_000 - now_ms);
        let limit = Customer::Brief.first_plan().limit;
        // Shares are rounded to whole permits, so the frozen one may have more than its exact part.
        let least = if frozen > 0.0 { (limit as f64 * (1.0 - frozen)) as u64 - 1 } else { limit };
        let admitted = self.cluster.use_up(Customer::Brief);
        self.require((least..=limit).contains(&admitted), format!("a minute admits {admitted} instead of {least}"));
    }

    fn check_balance(&mut self) {
        self.cluster.run_ms(2 * SETTLING_MS);
        let nodes = self.cluster.running();
        let code = Customer::Loyal.period().code();
        for node in nodes.iter().copied() {
            let held = self.cluster.process(node).rights.facts(self.cluster.now(node)).held[&code];
            let part = f64::from(held) / f64::from(SHARE_PLACES) * nodes.len() as f64;
            self.require(part > 0.6, format!("node {node} has {part:.2} of an equal share of the month"));
        }
    }

    /// Removes the dead node, and uses its disk for a new one or reclaims its permits.
    fn recover(&mut self, region: usize) {
        let node = self.cluster.regions[region];
        self.make(Action::Remove { region }, 0);
        self.check_minute(0.0);
        let way = self.random.below(3);
        if way > 0 {
            let reclaimed = self.cluster.reclaim(self.cluster.running()[0]);
            self.log.push("reclaim".to_owned());
            self.require(reclaimed.is_ok(), format!("{reclaimed:?}"));
        }
        // After a reclaim, the disk must not bring the permits a second time.
        if way < 2 {
            self.cluster.volumes.swap(node, node + REGIONS);
            self.make(Action::Start { region }, 0);
        }
        self.cluster.run_ms(2 * SETTLING_MS);
    }

    fn finish(&mut self) {
        self.make(Action::Database(DatabaseFault::Up), 0);
        if self.cluster.running().is_empty() {
            self.start(REGIONS - 1, Machine::New);
        }
        self.check_minute(self.dead.map_or(0.0, |(_, share)| share));
        if let Some((region, _)) = self.dead {
            self.recover(region);
        }
        self.check_balance();

        let limit = Customer::Loyal.first_plan().limit;
        let nodes = self.cluster.running();
        let spent =
            self.cluster.oracle.admitted(Customer::Loyal, self.cluster.window(nodes[0], Customer::Loyal), |_| true);
        let unspent: u64 = nodes.iter().map(|node| self.cluster.usage(*node, Customer::Loyal).spare).sum();
        self.require(spent + unspent <= limit, format!("{spent} rights were spent, and {unspent} are left"));

        if let [first, second, _, ..] = nodes[..] {
            self.cluster.world.network.faults.cuts.extend([(first, second), (second, first)]);
            self.cluster.run_ms(SETTLING_MS);
        }
        let least = if self.dead.is_some() { limit * 98 / 100 } else { limit };
        let admitted = self.cluster.use_up(Customer::Loyal);
        self.require((least..=limit).contains(&admitted), format!("the month admits {admitted} instead of {least}"));
    }
}

impl LimitCluster {
    /// Sends requests to one node until no more are admitted. Returns the number of all admitted ones in the window.
    pub fn use_up(&mut self, customer: Customer) -> u64 {
        self.use_up_at(self.running()[0], customer)
    }

    /// Like `use_up`, at the given node.
    pub fn use_up_at(&mut self, node: usize, customer: Customer) -> u64 {
        let window = self.window(node, customer);
        let mut admitted = None;
        loop {
            (0..100).for_each(|at| self.request_after(at * 5, customer, node % REGIONS));
            self.run_ms(2_500);
            let now_admitted = self.oracle.admitted(customer, window, |_| true);
            if admitted.replace(now_admitted) == Some(now_admitted) {
                return now_admitted;
            }
        }
    }
}

/// Runs `operate` on the cluster of each seed, and prints the moves of those that break an invariant.
fn search(seeds: Seeds, operate: impl Fn(&mut Operations)) {
    let mut broken = Vec::new();
    for seed in seeds {
        let mut operations = Operations::new(seed);
        operate(&mut operations);
        if operations.is_broken {
            eprintln!("SEED={seed}:\n  {}", operations.log.join("\n  "));
            broken.push(seed);
        }
    }
    assert!(broken.is_empty(), "the seeds that break a law: {broken:?}");
}

#[test]
#[ignore = "suite sim: simulates 40 clusters"]
fn no_random_operation_locks_a_customer_out() {
    search(Seeds::search(0..40), |operations| {
        (0..MOVES).for_each(|_| operations.random_move());
        operations.finish();
    });
}

#[test]
#[ignore = "suite sim: simulates 20 clusters"]
fn shares_follow_the_members_after_a_random_restore() {
    search(Seeds::search(0..20), |operations| {
        (0..operations.random.below(3)).for_each(|_| operations.change_members());
        operations.make(Action::Database(DatabaseFault::Dump), 0);
        (0..operations.random.between(1, 6)).for_each(|_| operations.change_members());

        // A restore deletes the permits that the last node has left in the database.
        let loses_month = operations.random.chance(0.3) || operations.cluster.running().len() == 1;
        if loses_month {
            operations.restore_during_downtime();
        } else {
            let pause_ms = [0, 3_000, 30_000][operations.random.below(3)];
            operations.make(Action::Database(DatabaseFault::Restored), pause_ms);
        }
        operations.restart_in_turn();
        operations.check_weights();
        if loses_month { operations.check_minute(0.0) } else { operations.finish() }
    });
}

#[test]
fn a_node_that_left_after_the_dump_is_retired_from_the_restored_weights() {
    let mut operations = Operations::new(5);
    operations.make(Action::Database(DatabaseFault::Dump), 0);
    operations.stop(2);
    (3..5).for_each(|region| operations.start(region, Machine::Same));
    operations.cluster.run_ms(2 * SETTLING_MS);

    operations.make(Action::Database(DatabaseFault::Restored), 10_000);
    operations.restart_in_turn();
    operations.check_weights();
    operations.finish();
    assert!(!operations.is_broken, "{:#?}", operations.log);
}

#[test]
fn a_removed_node_that_restarts_out_of_contact_spends_no_reclaimed_permit() {
    let mut operations = Operations::new(6);
    operations.kill(2);
    operations.make(Action::Remove { region: 2 }, 4 * SETTLING_MS);
    operations.cluster.reclaim(0).unwrap();
    let limit = Customer::Loyal.first_plan().limit;
    assert_eq!(operations.cluster.use_up(Customer::Loyal), limit);

    operations.dead = None;
    operations.cluster.regions[2] = 2;
    operations.cluster.world.database.as_mut().unwrap().beside = Some(0);
    operations.make(Action::Partition { side: 1 << 2 }, 0);
    operations.start(2, Machine::Same);
    assert!(operations.cluster.process(2).is_serving());
    assert_eq!(operations.cluster.use_up_at(2, Customer::Loyal), limit, "while it is cut off");
    operations.cluster.heal();
    operations.cluster.run_ms(SETTLING_MS);
    assert_eq!(operations.cluster.use_up_at(2, Customer::Loyal), limit, "when it has the weights");
}

#[test]
fn one_peer_confirms_a_node_that_restarts_while_the_database_is_away() {
    let mut operations = Operations::new(7);
    operations.start(3, Machine::Same);
    operations.cluster.run_ms(4 * SETTLING_MS);
    operations.make(Action::Database(DatabaseFault::Down), 0);
    for region in 1..4 {
        operations.make(Action::End { region, ending: Ending::Crash, restarts: false }, 0);
    }

    operations.cluster.run_ms(4 * SETTLING_MS);
    operations.start(1, Machine::Same);
    operations.cluster.request(Customer::Loyal, 1);
    operations.cluster.run_ms(1_000);
    let window = operations.cluster.window(1, Customer::Loyal);
    assert_eq!(operations.cluster.oracle.admitted(Customer::Loyal, window, |_| true), 1);
}

#[test]
fn the_last_node_to_stop_needs_no_confirmation_while_the_database_is_away() {
    let mut operations = Operations::new(8);
    operations.make(Action::Database(DatabaseFault::Down), 0);
    (0..3).for_each(|region| operations.make(Action::End { region, ending: Ending::Stop, restarts: false }, 5_000));

    operations.cluster.run_ms(4 * SETTLING_MS);
    operations.start(2, Machine::Same);
    assert_eq!(operations.cluster.use_up(Customer::Loyal), Customer::Loyal.first_plan().limit);
}

#[test]
fn a_month_that_begins_while_all_nodes_are_stopped_is_whole_on_new_machines() {
    let mut operations = Operations::new(1);
    let regions = operations.stop_together();
    operations.cluster.run_ms(21 * 86_400_000);
    regions.into_iter().for_each(|region| operations.start_without_waiting(region, Machine::New));
    operations.finish();
    assert!(!operations.is_broken, "{:#?}", operations.log);
}

#[test]
fn nodes_that_restart_while_the_database_is_away_keep_their_shares() {
    let mut operations = Operations::new(2);
    operations.make(Action::Database(DatabaseFault::Down), 0);
    operations.make(Action::Deploy, 5_000);
    operations.make(Action::Deploy, 0);
    operations.check_minute(0.0);
    operations.finish();
    assert!(!operations.is_broken, "{:#?}", operations.log);
}

#[test]
fn nodes_with_different_heirs_are_retired_from_weights_that_they_never_promised() {
    let mut operations = Operations::new(3);
    operations.start(3, Machine::Same);
    operations.cluster.run_ms(4 * SETTLING_MS);
    operations.make(Action::Database(DatabaseFault::Down), 0);
    (2..4).for_each(|region| operations.stop(region));

    // A write of the weights began before nodes 2 and 3 stopped, and commits only now.
    let mut weights = operations.cluster.weights(0).unwrap();
    weights.listed.number += 1;
    operations.make(Action::Database(DatabaseFault::Up), 0);
    assert!(operations.cluster.world.commit(0, &[(weights_entity(), serde_json::to_string(&weights).ok())]));

    operations.finish();
    assert!(!operations.is_broken, "{:#?}", operations.log);
}

#[test]
fn a_gift_that_is_due_during_a_reclaim_creates_no_right() {
    let requests = Action::Requests { customer: Customer::Loyal, region: Some(0), count: 12, over_ms: 0 };
    let moves = [(requests, 0), (Action::Start { region: 4 }, 1_000), (Action::Reclaim { region: 4 }, 0)];
    let result = run(4_656, &moves.map(|(action, pause_ms)| Move { action, pause_ms }));
    assert!(result.is_ok(), "{result:?}");
}

#[test]
fn the_share_of_a_dead_node_is_frozen_after_all_that_knew_it_are_gone() {
    let mut operations = Operations::new(4);
    operations.kill(0);
    operations.make(Action::Database(DatabaseFault::Down), 0);
    for region in 1..3 {
        operations.stop(region);
        operations.start(region, Machine::New);
    }

    operations.make(Action::Database(DatabaseFault::Up), 0);
    let regions = operations.stop_together();
    regions.into_iter().for_each(|region| operations.start_without_waiting(region, Machine::EmptyDisk));
    operations.finish();
    assert!(!operations.is_broken, "{:#?}", operations.log);
}
