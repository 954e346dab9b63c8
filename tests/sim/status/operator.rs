//! Random moves of an operator and of the network, and what the status has to show after each.

use std::collections::BTreeSet;

use tidegate_base::random::Random;
use tidegate_cluster::core::view::MemberState;

use crate::status::machines::{Dns, Machines};
use crate::status::{Law, Outcome};

/// Time in ms in which the status has to follow a move.
const SETTLING_MS: u64 = 30_000;
const HOUR_MS: u64 = 3_600_000;

pub struct Operator {
    machines: Machines,
    random: Random,
    has_database: bool,
    /// The processes that were killed, and neither replaced nor removed: (node id, incarnation).
    crashed: BTreeSet<(String, u64)>,
    /// Ids and addresses of all nodes that have ended.
    ended: BTreeSet<String>,
    /// Those of them whose end may be unknown, because they crashed, or no witness may be left.
    doubtful: BTreeSet<String>,
    pub moves: Vec<String>,
}

impl Operator {
    pub fn new(seed: u64, has_records: bool) -> Self {
        let mut random = Random(seed);
        let dns = random.pick(&[Dns::Running, Dns::Running, Dns::OwnRegion, Dns::Static]);
        let has_database = dns == Dns::OwnRegion || random.chance(0.5);
        let count = 3 + random.below(2);
        let mut machines = Machines::new(count, dns, has_database);
        machines.has_records = has_records;
        for index in 0..count {
            machines.start(index);
        }
        machines.run_ms(10_000);

        let moves = vec![format!("{count} machines, {dns:?}, database: {has_database}")];
        let [ended, doubtful] = Default::default();
        Self { machines, random, has_database, crashed: BTreeSet::new(), ended, doubtful, moves }
    }

    pub(super) fn make_random_move(&mut self) -> Outcome {
        let count = self.machines.all.len();
        let index = self.random.below(count);
        let border = 1 + self.random.below(count - 1);
        match self.random.below(16) {
            0 => self.end(index, true),
            1 => self.end(index, false),
            2..=4 => self.restart(index),
            5 => self.deploy()?,
            6 => {
                for index in 0..count {
                    self.end(index, true);
                }
                self.restart(index);
            }
            7 | 8 => {
                self.note(format!("the machines below {border} are cut off"));
                self.machines.split(border);
            }
            9 => {
                self.note(format!("the link from 0 to {border} breaks"));
                self.machines.cuts.insert((0, border));
            }
            10 => {
                self.machines.is_database_up ^= self.has_database;
                self.note(format!("the database is up: {}", self.machines.is_database_up));
            }
            11 | 12 => {
                let hours = self.random.pick(&[1, 2, 25, 170]);
                self.note(format!("{hours} hours pass"));
                self.machines.skip_ms(hours * HOUR_MS);
            }
            13 => self.heal(),
            _ => return self.mend(),
        }
        self.settle()
    }

    /// Repairs the network, and runs the commands that the problems give.
    pub(super) fn mend(&mut self) -> Outcome {
        self.heal();
        self.settle()?;
        let Some(index) = self.machines.running().pop() else { return Ok(()) };

        // A problem names five nodes at most.
        for _ in 0..self.ended.len() {
            for name in self.removals(index) {
                self.note(format!("{index} removes {name}"));
                self.machines.remove(index, &name);
                self.crashed.retain(|(node_id, _)| *node_id != name);
            }
        }
        self.machines.run_ms(10_000);
        self.require(Law::CommandsMend, |index| self.machines.passes(index))
    }

    /// Mends the cluster, and checks that only its nodes remain.
    pub(super) fn finish(&mut self) -> Outcome {
        self.mend()?;
        self.machines.skip_ms(360_000);
        let count = self.machines.running().len();
        self.require(Law::NothingPilesUp, |index| self.machines.status(index).view.nodes.len() == count)
    }

    fn heal(&mut self) {
        self.note("the network and the database work".to_owned());
        self.machines.cuts.clear();
        self.machines.is_database_up = self.has_database;
    }

    fn deploy(&mut self) -> Outcome {
        self.note("a release machine runs".to_owned());
        self.machines.has_release_machine = true;
        self.machines.run_ms(SETTLING_MS);
        self.require(Law::NoFalseAlarm, |index| !self.has_false_alarm(index))?;

        self.machines.has_release_machine = false;
        for index in self.machines.running() {
            self.restart(index);
            self.machines.run_ms(10_000);
        }
        Ok(())
    }

    fn end(&mut self, index: usize, is_regular: bool) {
        if !self.machines.runs(index) {
            return;
        }
        let hello = self.machines.all[index].hello.clone();
        self.note(format!("{} on {index} {}", hello.node_id, if is_regular { "stops" } else { "is killed" }));
        self.ended.extend([hello.node_id.clone(), hello.address.clone()]);

        let running = self.machines.running();
        let reaches_all = running.iter().all(|peer| *peer == index || self.machines.is_linked(index, *peer));
        let has_witness = self.machines.is_database_up || running.len() > 1 && reaches_all;
        if !has_witness {
            self.doubtful.clone_from(&self.ended);
        }

        if is_regular {
            self.machines.stop(index);
        } else {
            self.machines.all[index].process = None;
            self.doubtful.extend([hello.node_id.clone(), hello.address]);
            self.crashed.insert((hello.node_id, hello.incarnation));
        }
    }

    fn restart(&mut self, index: usize) {
        self.end(index, true);
        let (keeps_id, keeps_disk) = self.random.pick(&[(true, true), (true, false), (false, true), (false, false)]);
        if keeps_id || keeps_disk {
            self.crashed.retain(|(node_id, _)| *node_id != self.machines.all[index].hello.node_id);
        }
        if !keeps_id {
            self.machines.rename(index);
        }
        if !keeps_disk {
            self.machines.erase_disk(index);
        }
        self.note(format!("{} starts on {index}, old disk: {keeps_disk}", self.machines.all[index].hello.node_id));
        self.machines.start(index);
    }

    fn settle(&mut self) -> Outcome {
        self.machines.run_ms(SETTLING_MS);
        self.require(Law::NoFalseAlarm, |index| !self.has_false_alarm(index))?;
        self.require(Law::FaultsShow, |index| !(self.has_fault(index, false) && self.machines.passes(index)))?;

        // A node that only DNS names takes two lookups.
        self.machines.skip_ms(60_000);
        self.machines.skip_ms(60_000);
        self.machines.run_ms(if self.machines.cuts.is_empty() { 1_000 } else { 20_000 });
        self.require(Law::FaultsShow, |index| !(self.has_fault(index, true) && self.machines.passes(index)))
    }

    /// Whether a node has no link to a peer that it knows of: from its disk, the database, or with `has_dns` from DNS.
    fn has_fault(&self, index: usize, has_dns: bool) -> bool {
        let machines = &self.machines;
        let met = &machines.all[index].met;
        let is_listed = machines.is_database_up || has_dns && machines.dns == Dns::Running;
        let is_lost = |peer: usize| {
            machines.is_cut(index, peer) && (is_listed || met.contains(&machines.all[peer].hello.incarnation))
        };
        machines.running().into_iter().any(is_lost) || self.crashed.iter().any(|(_, process)| met.contains(process))
    }

    fn has_false_alarm(&self, index: usize) -> bool {
        if !self.machines.cuts.is_empty() || self.machines.is_database_up != self.has_database {
            return false;
        }
        let status = self.machines.status(index);
        let count = |state| status.view.nodes.iter().filter(|member| member.state == state).count();
        count(MemberState::Alive) != self.machines.running().len()
            || count(MemberState::Suspect) > 0
            || !status.broken_links.is_empty()
            || self.removals(index).iter().any(|name| !self.doubtful.contains(name))
    }

    /// Returns the arguments of the commands `cluster remove` in the problems of a node.
    fn removals(&self, index: usize) -> Vec<String> {
        let problems = self.machines.status(index).problems();
        let quoted = problems.iter().flat_map(|(_, sentence)| sentence.split('\''));
        quoted.filter_map(|text| text.strip_prefix("tidegate cluster remove ")).map(str::to_owned).collect()
    }

    fn require(&self, law: Law, holds: impl Fn(usize) -> bool) -> Outcome {
        let Some(index) = self.machines.running().into_iter().find(|index| !holds(*index)) else { return Ok(()) };
        let status = self.machines.status(index);
        let states: Vec<_> = status.view.nodes.iter().map(|member| (&member.node_id, member.state)).collect();
        Err((law, format!("{index} shows {states:?} and {:?}", status.problems())))
    }

    fn note(&mut self, text: String) {
        self.moves.push(format!("{} s: {text}", self.machines.now_ms / 1_000));
    }
}
