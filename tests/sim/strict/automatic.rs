//! Automatic weights in the simulated cluster: the store, the nodes that write to it, regular stops and removals.

use std::collections::BTreeMap;
use std::rc::Rc;

use tidegate_limits::rights::weights::AutomaticWeights;
use tidegate_limits::rights::{LEAD_S, RightsInput, Roster, ShareAssignment, StrictStatus};

use crate::strict::world::{StrictWorld, Timer};

/// Interval in ms at which nodes compare the weights with their peers.
const CHECK_MS: u64 = 250;
/// Time in ms after which a process ends even if it could not save its rights.
const STOP_MS: u64 = 2_000;

/// Who writes the weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    Operator,
    /// The nodes, through a database beside node 0 that orders the writes.
    Database,
    /// The nodes, each to its own store. The latest write wins.
    Embedded,
}

/// Weights with the number of their write.
pub type Written = Rc<(u64, AutomaticWeights)>;

/// State of a process that stops regularly.
#[derive(Clone, Copy)]
pub struct Stopping {
    /// Time until the next process starts.
    pause_ms: u64,
    deadline_ms: u64,
    heir: Option<usize>,
    is_departing: bool,
}

impl StrictWorld {
    /// Lets each node write the weights that it finds due.
    pub fn maintain_weights(&mut self) {
        if self.writer == Writer::Operator || !self.network.now_ms().is_multiple_of(CHECK_MS) {
            return;
        }
        for node in 0..self.nodes.len() {
            let Some(roster) = self.roster(node).filter(|_| self.reaches_store(node)) else { continue };
            if self.writer == Writer::Database && self.process(node).is_some_and(|it| it.rights.needs_confirmation()) {
                self.nodes[node].automatic = self.database.clone();
                self.configure(node);
                self.process(node).into_iter().for_each(|process| process.rights.confirm_assignment());
            }
            // Not every node notices a change in the same round.
            if self.network.random.chance(0.5) && self.process(node).is_some_and(|process| process.stopping.is_none()) {
                self.write(node, |stored| roster.next_weights(stored));
            }
        }
    }

    /// Begins a regular stop. `has_heir`: whether the rights go to a connected peer.
    pub fn stop(&mut self, node: usize, pause_ms: u64, has_heir: bool) {
        let Some(roster) = self.roster(node) else { return };
        let may_depart = self.reaches_store(node) && self.stored(node).is_some_and(|it| roster.may_depart(&it.1));
        let (now, deadline_ms) = (self.nodes[node].now(self.network.now_ms()), self.network.now_ms() + STOP_MS);
        let Some(process) = self.process(node).filter(|process| process.stopping.is_none()) else { return };
        let heir = process.connected.keys().next_back().copied().filter(|_| has_heir);
        let is_departing = may_depart && process.rights.depart(false);
        let heir = heir.filter(|_| process.rights.give_up());
        if heir.is_none() {
            process.rights.hand_over(&[], now);
        }
        process.stopping = Some(Stopping { pause_ms, deadline_ms, heir, is_departing });
    }

    /// Takes the next step of a regular stop.
    pub fn continue_stop(&mut self, node: usize) {
        let Some(process) = self.process(node) else { return };
        let Some(stopping) = process.stopping else { return };
        let (is_saved, departure_s) = (process.rights.is_saved(), process.rights.departure_s());
        if is_saved || self.network.now_ms() >= stopping.deadline_ms {
            self.nodes[node].process = None;
            return self.after(stopping.pause_ms, Timer::Start { node });
        }
        if stopping.is_departing {
            let (Some(departure_s), Some(roster)) = (departure_s, self.roster(node)) else { return };
            self.write(node, |stored| roster.without_me(stored?, departure_s));
            self.process(node)
                .into_iter()
                .for_each(|it| it.stopping = Some(Stopping { is_departing: false, ..stopping }));
        }
        let now = self.nodes[node].now(self.network.now_ms());
        if let Some(heir) = stopping.heir {
            let Some(estate) = self.process(node).and_then(|process| process.rights.bequest(now)) else { return };
            if self.network.is_separated(node, heir) || !self.process(heir).is_some_and(|it| it.rights.inherit(&estate))
            {
                self.process(node).into_iter().for_each(|process| process.rights.keep(estate.clone()));
            }
        }
        self.process(node).into_iter().for_each(|process| process.rights.save(now));
    }

    /// Removes a node like an operator, as far as the assumptions of the proof permit: the node does not run, the clocks
    /// agree, and the last removed node is back.
    pub fn remove(&mut self, node: usize) {
        let Some(writer) = (0..self.nodes.len()).find(|writer| self.nodes[*writer].process.is_some()) else { return };
        let Some(roster) = self.roster(writer) else { return };
        let removed = &self.nodes[node];
        let is_ahead = removed.until_s() > roster.now_s + LEAD_S;
        if removed.process.is_some() || is_ahead || self.removed.is_some() {
            return;
        }
        let roster = Roster { removed: [(removed.name.clone(), u64::MAX)].into(), ..roster };
        let name = removed.name.clone();
        let is_listed = self.stored(writer).is_some_and(|stored| stored.1.nodes.contains_key(&name));
        if is_listed && self.write(writer, |stored| roster.next_weights(stored)) {
            self.removed = Some(node);
        }
    }

    /// Whether a node may start. A removed one does so only when the others have applied the weights without it.
    pub fn may_start(&self, node: usize) -> bool {
        let latest = self.database.as_ref().map(|latest| ShareAssignment::automatic(&latest.1).version());
        let has_applied = |other: usize| {
            let is_active = |status: &Option<StrictStatus>| matches!(status, Some(StrictStatus::Active { .. }));
            self.nodes[other].process.as_ref().is_some_and(|process| is_active(&process.status))
                && self.roster(other).is_some_and(|roster| roster.promised >= latest)
        };
        self.removed != Some(node) || (0..self.nodes.len()).filter(|other| *other != node).all(has_applied)
    }

    /// Stores weights that have reached a node, unless it has later ones.
    pub fn receive_weights(&mut self, node: usize, weights: Written) {
        if self.nodes[node].automatic.as_ref().is_none_or(|known| known.0 < weights.0) {
            self.nodes[node].automatic = Some(weights);
            self.configure(node);
        }
    }

    pub fn configure(&mut self, node: usize) {
        let written = self.nodes[node].weights.as_ref().map(|weights| ShareAssignment::new(weights));
        let automatic = self.nodes[node].automatic.clone();
        let assignment = ShareAssignment::in_force(written, automatic.as_ref().map(|weights| &weights.1));
        self.on_rights_input(node, RightsInput::Assignment(assignment));
    }

    /// Returns the roster of a running node.
    fn roster(&self, node: usize) -> Option<Roster> {
        let own = |node: usize| {
            Some(self.nodes[node].process.as_ref()?.rights.roster(self.nodes[node].now(self.network.now_ms())))
        };
        let mut roster = own(node)?;
        let peers = self.nodes[node].process.as_ref()?.connected.keys();
        let terms: BTreeMap<String, u64> = peers.filter_map(|peer| own(*peer)).flat_map(|peer| peer.members).collect();
        roster.members.extend(terms);
        // With the embedded store, an operator asks one node for the first weights.
        roster.may_begin = self.writer == Writer::Database || node == 0 && self.database.is_none();
        Some(roster)
    }

    fn reaches_store(&self, node: usize) -> bool {
        self.writer == Writer::Embedded || self.writer == Writer::Database && !self.network.is_separated(node, 0)
    }

    /// Returns the weights on which a write of this node is decided.
    fn stored(&self, node: usize) -> Option<Written> {
        if self.writer == Writer::Database { self.database.clone() } else { self.nodes[node].automatic.clone() }
    }

    /// Writes the weights that `decide` returns, and sends them to all nodes. Returns whether it has.
    fn write(&mut self, node: usize, decide: impl Fn(Option<&AutomaticWeights>) -> Option<AutomaticWeights>) -> bool {
        let stored = self.stored(node);
        let is_manual =
            if self.writer == Writer::Database { self.is_manual } else { self.nodes[node].weights.is_some() };
        let next = decide(stored.as_ref().map(|stored| &stored.1));
        let Some(next) = next.filter(|_| self.reaches_store(node) && !is_manual) else { return false };
        if self.removed.is_some_and(|removed| next.nodes.contains_key(&self.nodes[removed].name)) {
            self.removed = self.removed.filter(|removed| self.nodes[*removed].process.is_none());
        }
        let weights = Rc::new((self.database.as_ref().map_or(1, |latest| latest.0 + 1), next));
        self.database = Some(weights.clone());
        self.receive_weights(node, weights.clone());
        for to in 0..self.nodes.len() {
            let pause_ms = self.configuration_delay_ms(node, to);
            self.after(pause_ms, Timer::Automatic { node: to, weights: weights.clone() });
        }
        true
    }
}
