//! A simulated cluster whose nodes serve once they have caught up, its random moves, and the checks of the laws.

use std::time::Duration;

use tidegate_cluster::core::catch_up::{DatabaseProgress, StartEvidence, StartVerdict};
use tidegate_cluster::core::replica::ReplicaInput;
use tidegate_entity::Entity;
use tidegate_entity::revocation::AccessChange;
use tidegate_proto::frame::EntityChange;

use crate::replication::connected_cluster;
use crate::revocations::credentials::{CREDENTIALS, Credential, EDITS, Edit, Revoked};
use crate::revocations::{Law, Outcome};
use crate::world::World;

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval in ms at which starting nodes decide, and the laws are checked.
const STEP_MS: u64 = 25;
/// Time in ms from the end of the faults until all nodes serve the same configuration.
const SETTLING_MAX_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguards {
    All,
    /// Writes of credentials get the timestamps of ordinary writes.
    NoPrecedence,
    /// A starting node serves at once.
    NoWait,
}

pub struct RevokingCluster {
    world: World,
    safeguards: Safeguards,
    /// Whether the host of a stopped node refuses connections. Otherwise it is silent.
    do_hosts_refuse: bool,
    /// For each node, its start while it does not serve.
    starts: Vec<Option<Start>>,
    revocations: Vec<Revocation>,
    /// For each node, its number of transactions at the last check.
    checked: Vec<u64>,
    pub moves: Vec<String>,
}

struct Revocation {
    revoked: Revoked,
    /// Origin and number of its transaction.
    origin: String,
    number: u64,
}

struct Start {
    at_ms: u64,
    /// Time at which the database answers, unless it is cut off.
    answer_ms: u64,
    database: DatabaseProgress,
    /// The revocations that the node must have when it serves, each with a source that it has reached since its start.
    due: Vec<(usize, Source)>,
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Database,
    Peer(usize),
}

impl RevokingCluster {
    pub fn new(seed: u64, safeguards: Safeguards) -> Self {
        let count = 3 + (seed % 2) as usize;
        let mut world = connected_cluster(count, seed, seed.is_multiple_of(3));
        if let Some(database) = &mut world.database {
            database.beside = Some(0);
        }
        Self {
            do_hosts_refuse: world.network.random.chance(0.5),
            world,
            safeguards,
            starts: (0..count).map(|_| None).collect(),
            revocations: Vec::new(),
            checked: vec![0; count],
            moves: Vec::new(),
        }
    }

    pub(super) fn make_random_move(&mut self) -> Outcome {
        let count = self.world.nodes.len();
        let node = self.below(count);
        match self.below(24) {
            0..=2 => self.stop(node),
            3 | 4 => self.start(node),
            5 | 6 => (0..count).for_each(|node| self.start(node)),
            7 | 8 => {
                let other = self.below(count);
                let (near, far): (Vec<_>, Vec<_>) = (0..count).partition(|it| [node, other].contains(it));
                self.note(format!("{near:?} are cut off"));
                self.world.partition(&[&near, &far]);
            }
            9 | 10 => {
                self.note("the partition ends".to_owned());
                self.world.network.faults.cuts.clear();
            }
            11 => self.disturb(node),
            _ => {
                let credential = CREDENTIALS[self.below(CREDENTIALS.len())];
                let edit = EDITS[self.below(EDITS.len())];
                self.write(node, credential, edit)?;
            }
        }

        let steps_max = if self.below(30) == 0 { 480 } else { 16 };
        (0..=self.below(steps_max)).try_for_each(|_| self.step())
    }

    /// Ends all faults, and waits until all nodes serve the same configuration.
    pub(super) fn finish(&mut self) -> Outcome {
        self.world.heal();
        if let Some(database) = &mut self.world.database {
            database.up = true;
        }
        (0..self.world.nodes.len()).for_each(|node| self.start(node));

        for _ in 0..SETTLING_MAX_MS / STEP_MS {
            self.step()?;
            if self.starts.iter().all(Option::is_none) && self.world.is_equal() {
                return Ok(());
            }
        }
        Err((Law::MakesProgress, "the nodes do not serve one configuration".to_owned()))
    }

    fn stop(&mut self, node: usize) {
        self.note(format!("{node} stops"));
        if self.below(2) == 0 {
            self.world.leave(node);
        }
        self.world.crash(node);
        self.starts[node] = None;
    }

    fn start(&mut self, node: usize) {
        if self.runs(node) {
            return;
        }
        self.note(format!("{node} starts"));
        self.world.start(node);
        self.set_starting(node, true);

        let mut due = Vec::new();
        for revocation in 0..self.revocations.len() {
            let holders = (0..self.world.nodes.len()).filter(|peer| self.has(*peer, revocation));
            due.extend(holders.map(Source::Peer).chain([Source::Database]).map(|source| (revocation, source)));
        }
        let at_ms = self.world.network.now_ms();
        let database = if self.world.database.is_some() { DatabaseProgress::Silent } else { DatabaseProgress::Absent };
        self.starts[node] = Some(Start { at_ms, answer_ms: at_ms + self.below(1_500) as u64, database, due });
    }

    /// Changes the clock of a node and the quality of the network, and starts or stops the database.
    fn disturb(&mut self, node: usize) {
        self.note(format!("the clock of {node}, the network and the database change"));
        self.world.nodes[node].skew_ms = self.below(4_000) as i64 - 2_000;
        self.world.network.faults.loss = self.below(4) as f64 / 100.0;
        self.world.network.faults.reordering_us = self.below(200_000) as u64;
        if let Some(database) = &mut self.world.database {
            database.up = !database.up;
        }
    }

    fn write(&mut self, node: usize, credential: Credential, edit: Edit) -> Outcome {
        let has_database = self.world.database.is_some();
        if !self.runs(node) || (has_database && !self.world.catch_up(node)) {
            return Ok(());
        }

        let key = credential.key();
        let before = self.world.nodes[node].disk.docs.get(&key).cloned();
        let (after, revoked) = credential.edited(before.as_deref(), edit, self.moves.len() as u64);
        self.note(format!("{node} writes {}: {}", credential.kind, after.as_deref().unwrap_or("deleted")));
        if has_database {
            self.world.commit(node, &[(key.clone(), after.clone())]);
        } else {
            self.commit_embedded(node, credential, before.as_deref(), after.as_deref());
        }

        let disk = &self.world.nodes[node].disk;
        if disk.docs.get(&key) != after.as_ref() {
            return Err((Law::MakesProgress, "the last write has no effect".to_owned()));
        }
        let origin = if has_database { String::new() } else { disk.writer.origin().to_owned() };
        let number = disk.vector.count(&origin);
        self.revocations.extend(revoked.map(|revoked| Revocation { revoked, origin, number }));
        Ok(())
    }

    fn commit_embedded(&mut self, node: usize, credential: Credential, before: Option<&str>, after: Option<&str>) {
        let unix_ms = self.world.nodes[node].unix_ms(self.world.network.now_us);
        let [old, new] = [before, after].map(|text| text.map(|text| Entity::from_text(credential.kind, text).unwrap()));
        let access = AccessChange::between(credential.kind, old.as_ref(), new.as_ref(), (unix_ms / 1_000) as i64);

        let disk = &mut self.world.nodes[node].disk;
        let (kind, id) = credential.key();
        let replaced = disk.registers.timestamp_of(&kind, &id);
        let time = match self.safeguards {
            Safeguards::NoPrecedence => disk.clock.stamp(unix_ms, replaced),
            Safeguards::All | Safeguards::NoWait => disk.clock.stamp_change(unix_ms, replaced, access),
        };
        let span = disk.write_span(vec![EntityChange { kind, id, time, text: after.map(str::to_owned) }], unix_ms);
        self.world.on_replica_input(node, ReplicaInput::LocalSpan { span });
        self.world.after_event(node);
    }

    fn step(&mut self) -> Outcome {
        for node in 0..self.world.nodes.len() {
            self.continue_start(node)?;
        }
        self.world.run_ms(STEP_MS);
        (0..self.world.nodes.len()).try_for_each(|node| self.check_received(node))
    }

    fn check_received(&mut self, node: usize) -> Outcome {
        let disk = &self.world.nodes[node].disk;
        let transactions = disk.vector.revision().number;
        if std::mem::replace(&mut self.checked[node], transactions) == transactions {
            return Ok(());
        }
        for (index, Revocation { revoked, .. }) in self.revocations.iter().enumerate() {
            if self.has(node, index) && revoked.is_admitted_by(disk) {
                return Err((Law::NeverReturns, format!("{node} admits {revoked:?}")));
            }
        }
        Ok(())
    }

    fn continue_start(&mut self, node: usize) -> Outcome {
        let Some(mut start) = self.starts[node].take() else { return Ok(()) };
        let serves = |peer: &usize| *peer != node && self.runs(*peer) && self.starts[*peer].is_none();
        let serving: Vec<_> = (0..self.world.nodes.len()).filter(serves).collect();
        start.due.retain(|(revocation, source)| {
            self.reaches(node, *source) && serving.iter().all(|peer| self.has(*peer, *revocation))
        });

        if self.safeguards != Safeguards::NoWait && self.verdict(node, &mut start) == StartVerdict::Wait {
            self.starts[node] = Some(start);
            return Ok(());
        }

        self.note(format!("{node} serves"));
        self.set_starting(node, false);
        for (revocation, source) in start.due {
            let revoked = &self.revocations[revocation].revoked;
            if !self.has(node, revocation) && revoked.is_admitted_by(&self.world.nodes[node].disk) {
                return Err((Law::StartsRevoked, format!("{node} admits {revoked:?}, and reaches {source:?}")));
            }
        }
        Ok(())
    }

    /// Contacts the database and the earlier peers, as a starting node does.
    fn verdict(&mut self, node: usize, start: &mut Start) -> StartVerdict {
        let now_ms = self.world.network.now_ms();
        if self.world.database.is_some() && now_ms >= start.answer_ms && !self.world.network.is_separated(node, 0) {
            start.database = if self.world.catch_up(node) { DatabaseProgress::Read } else { DatabaseProgress::Failed };
        }

        let peers = self.world.nodes[node].process.as_ref().unwrap().members.progress(now_ms);
        let mut evidence = StartEvidence { database: start.database, peers, expected: Vec::new(), is_refused: false };
        for peer in (0..self.world.nodes.len()).filter(|peer| *peer != node) {
            let address = self.world.nodes[peer].address.clone();
            if self.world.links(node).iter().all(|(_, linked)| *linked != peer) {
                self.world.dial(node, address.clone());
            }
            if self.do_hosts_refuse && !self.runs(peer) && !self.world.network.is_separated(node, peer) {
                evidence.is_refused = true;
            } else {
                evidence.expected.push(address);
            }
        }
        evidence.verdict(Duration::from_millis(now_ms - start.at_ms), JOIN_TIMEOUT)
    }

    fn reaches(&self, node: usize, source: Source) -> bool {
        let (is_up, place) = match source {
            Source::Database => (self.world.database.as_ref().is_some_and(|database| database.up), 0),
            Source::Peer(peer) => (self.runs(peer), peer),
        };
        is_up && !self.world.network.is_separated(node, place)
    }

    fn has(&self, node: usize, revocation: usize) -> bool {
        let Revocation { origin, number, .. } = &self.revocations[revocation];
        self.world.nodes[node].disk.vector.count(origin) >= *number
    }

    fn runs(&self, node: usize) -> bool {
        self.world.nodes[node].process.is_some()
    }

    fn set_starting(&mut self, node: usize, is_starting: bool) {
        self.world.nodes[node].process.as_mut().unwrap().members.set_starting(is_starting);
    }

    fn below(&mut self, bound: usize) -> usize {
        self.world.network.random.below(bound)
    }

    fn note(&mut self, text: String) {
        self.moves.push(format!("{} ms: {text}", self.world.network.now_ms()));
    }
}
