//! What a node does for strict limits: it writes the weights to the configuration, and passes its permits on when it
//! stops.

use std::collections::BTreeMap;

use tidegate_cluster::core::view::MemberState;
use tidegate_limits::counter::Consistency;
use tidegate_limits::counter::strict::ConfiguredLimit;
use tidegate_limits::escrow::weights::{ClusterWeights, StrictWeights};
use tidegate_limits::escrow::writer_queue::TurnPurpose;
use tidegate_limits::escrow::{EscrowInput, Parcel, Receipt, Roster, ShareAssignment, StrictFacts, WeightsChange};
use tidegate_limits::sync::SyncInput;
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::node::EntityKey;

/// Time in ms after the start in which a node finds its peers.
const DISCOVERY_MS: u64 = 2_000;
/// Time in ms in which peers that stop together learn of each other, and in which the last frames arrive.
const NOTICE_MS: u64 = 600;
/// Time limit in ms of a step of the stop.
const STEP_MS: u64 = 5_000;

/// The state of a process that stops regularly.
#[derive(Clone, Copy)]
pub struct Stopping {
    step: Step,
    /// Monotonic time at which the step began.
    since_ms: u64,
}

#[derive(Clone, Copy)]
enum Step {
    /// Left out unless requested permits may still arrive.
    Grants,
    Notice,
    Departure,
    FinalHandoff,
    Save,
    Leave,
    /// The only step before a successor starts.
    Release,
}

pub fn weights_entity() -> EntityKey {
    ("automatic_weights".to_owned(), [0; 16])
}

pub fn manual_weights_entity() -> EntityKey {
    ("strict_weights".to_owned(), [0; 16])
}

impl LimitCluster {
    /// Returns the weights of an operator that a node has.
    pub fn manual_weights(&self, node: usize) -> Option<StrictWeights> {
        self.world.nodes[node].disk.docs.get(&manual_weights_entity()).map(|text| serde_json::from_str(text).unwrap())
    }

    pub fn weights(&self, node: usize) -> Option<ClusterWeights> {
        self.world.nodes[node].disk.docs.get(&weights_entity()).map(|text| serde_json::from_str(text).unwrap())
    }

    pub fn configure_escrow(&mut self, node: usize) {
        let manual = self.manual_weights(node).as_ref().map(ShareAssignment::new);
        let assignment = ShareAssignment::in_force_with(manual, self.weights(node).as_ref());
        let given = self.options.strict_limits.as_ref().map(|limits| limits[node].clone());
        let (process, now) = self.enter(node);
        let strict = Customer::ALL.into_iter().filter(|it| process.plan(*it).consistency == Consistency::Strict);
        let limit = |it: Customer| ConfiguredLimit {
            plugin: Uuid::from_u128(it as u128),
            family: it.family(),
            period: it.period(),
            limit: process.plan(it).limit,
        };
        let limits = given.unwrap_or_else(|| strict.map(limit).collect());
        process.rights.set_limits(limits, now);
        self.notify_escrow(node, EscrowInput::Assignment(assignment));
        self.notify_escrow(node, EscrowInput::InUse(self.has_strict_limits(node)));
    }

    pub fn has_strict_limits(&self, node: usize) -> bool {
        self.options.strict_limits.as_ref().is_none_or(|limits| !limits[node].is_empty())
    }

    /// Takes the commands of the operator to remove nodes, and writes the weights that are due.
    pub fn maintain_weights(&mut self, node: usize) {
        if self.process(node).plans.is_none() || self.process(node).stopping.is_some() || !self.has_strict_limits(node)
        {
            return;
        }
        if self.process(node).is_serving() {
            let mut removed = std::mem::take(&mut self.removed);
            removed.retain(|other| !self.remove_member(node, *other));
            self.removed = removed;
        }
        let process = self.process(node);
        if process.rights.needs_confirmation() || process.rights.needs_verification() || process.published.is_none() {
            self.read_weights(node);
        }
        self.poll_escrow(node);
        // Not every node notices a change in the same round. An operator's request for the first weights is served at once.
        let is_first = self.world.database.is_none() && self.weights(node).is_none_or(|it| it.listed.number == 0);
        let has_queue = self.has_writer_queue() && !is_first;
        if has_queue || self.world.network.random.chance(0.2) || is_first {
            let is_due = |cluster: &Self| {
                cluster.process(node).rights.writer(cluster.roster(node)).next(cluster.weights(node).as_ref()).is_some()
            };
            if is_due(self) && (self.world.database.is_none() || self.world.catch_up(node)) && is_due(self) {
                if has_queue && !self.has_delayed_write(node) {
                    return;
                }
                let Some(roster) = self.turn(node, has_queue.then_some(TurnPurpose::Change)) else { return };
                let writer = self.enter(node).0.rights.begin_write(roster);
                self.write_weights(node, |stored| writer.next(stored));
            }
            self.end_turn(node);
        }
    }

    /// Runs `tidegate cluster remove` at `node`. Returns whether that node has accepted it.
    pub fn remove_member(&mut self, node: usize, removed: usize) -> bool {
        let (name, unix_ms, now_ms) = (self.world.nodes[removed].name.clone(), self.unix_ms(node), self.now_ms());
        self.world.nodes[node].process.as_mut().unwrap().members.remove(&name, unix_ms, now_ms).is_ok()
    }

    fn has_writer_queue(&self) -> bool {
        self.world.database.is_none() && self.options.takes_turns
    }

    /// Returns whether the node has left the change that is due to other members for long enough.
    fn has_delayed_write(&mut self, node: usize) -> bool {
        let delay_ms = self.process(node).rights.write_delay_ms(&self.roster(node), self.weights(node).as_ref());
        let (process, now) = self.enter(node);
        *process.write_due_since_ms.get_or_insert(now.mono_ms) + delay_ms <= now.mono_ms || process.ticket.is_some()
    }

    /// Joins the queue of writers if there is a `purpose`. Returns the members once the node may change the weights.
    fn turn(&mut self, node: usize, purpose: Option<TurnPurpose>) -> Option<Roster> {
        // A real node also rereads the state of its peers just before it writes weights.
        self.exchange_permits(node);
        let mut roster = self.roster(node);
        let Some(purpose) = purpose else { return Some(roster) };

        let (process, now) = self.enter(node);
        let ticket = *process.ticket.get_or_insert_with(|| process.rights.take_ticket(purpose, now));
        let mut reports = BTreeMap::new();
        for member in self.world.view(node).nodes.into_iter().skip(1).filter(|it| it.state == MemberState::Alive) {
            let report = self.callee(node, &member.node_id).map(|peer| {
                // Not with `enter`, which has the peer polled: two waiting nodes would wake each other forever.
                let report = self.processes[peer].as_mut().unwrap().rights.answer_writer(ticket.number);
                report.with_stored(self.weights(peer).as_ref())
            });
            reports.insert(member.node_id, report);
        }
        roster.remove_unavailable(&reports);
        let stored = self.weights(node);
        self.enter(node).0.rights.is_turn(ticket, &reports, stored.as_ref(), now).then_some(roster)
    }

    fn end_turn(&mut self, node: usize) {
        let process = self.enter(node).0;
        process.write_due_since_ms = None;
        if let Some(ticket) = process.ticket.take() {
            process.rights.return_ticket(ticket);
        }
    }

    /// Returns whether the database has answered.
    pub fn read_weights(&mut self, node: usize) -> bool {
        let has_answered = self.world.catch_up(node);
        if has_answered {
            self.configure(node);
            self.enter(node).0.rights.confirm_assignment();
        }
        has_answered
    }

    pub fn begin_stop(&mut self, node: usize) {
        self.respond(node, u64::MAX);
        self.end_turn(node);
        let (process, now) = self.enter(node);
        process.waiting.clear();
        process.slots.clear();
        process.persister.stop(now);
        process.metering.persister.stop(now);
        process.rights.announce_exit();
        let step = if process.rights.expects_permits(now) { Step::Grants } else { Step::Notice };
        process.stopping = Some(Stopping { step, since_ms: now.mono_ms });
        self.exchange_permits(node);
    }

    /// Begins a zero-downtime restart: the process saves all its permits on the disk, and gives none to a peer.
    pub fn begin_hand_over(&mut self, node: usize) {
        self.begin_stop(node);
        let (process, now) = self.enter(node);
        process.rights.save(now);
        process.stopping = Some(Stopping { step: Step::Release, since_ms: now.mono_ms });
    }

    /// Takes the next step of a regular stop.
    pub fn continue_stop(&mut self, node: usize) {
        let (process, now) = (self.process(node), self.now(node));
        let Some(stopping) = process.stopping else { return };
        let elapsed_ms = now.mono_ms - stopping.since_ms;
        let is_stored = process.persister.status().is_finished && process.metering.persister.is_finished();
        let step = match stopping.step {
            Step::Grants if !process.rights.expects_permits(now) || elapsed_ms >= STEP_MS => Step::Notice,
            Step::Notice if !self.has_strict_limits(node) => {
                self.enter(node).0.rights.save(now);
                Step::Save
            }
            Step::Notice if elapsed_ms >= NOTICE_MS => {
                let purpose = self.has_writer_queue().then_some(TurnPurpose::Departure);
                let Some(roster) = self.turn(node, purpose) else { return };
                self.depart(node, roster)
            }
            Step::Departure if process.rights.departure_s().is_some() || elapsed_ms >= STEP_MS => {
                if let Some(departure_s) = process.rights.departure_s()
                    && let Some(roster) = self.enter(node).0.departure_roster.take()
                {
                    let writer = self.enter(node).0.rights.begin_write(roster);
                    self.write_weights(node, |stored| writer.without_me(stored?, departure_s));
                }
                self.give_up(node)
            }
            Step::FinalHandoff => {
                match self.enter(node).0.rights.last_parcel(now) {
                    Some(parcel) => self.bequeath(node, parcel),
                    None if elapsed_ms < STEP_MS => return,
                    None => {}
                }
                self.enter(node).0.rights.save(now);
                Step::Save
            }
            Step::Save if process.rights.is_saved() && is_stored || elapsed_ms >= STEP_MS => {
                process.notify_sync(SyncInput::Drain, now);
                self.poll_sync(node);
                self.notify_escrow(node, EscrowInput::Leaving);
                self.world.leave(node);
                Step::Leave
            }
            Step::Release if process.rights.is_saved() || elapsed_ms >= STEP_MS => {
                self.enter(node).0.persister.save(now);
                return self.end_process(node, true);
            }
            Step::Leave if elapsed_ms >= NOTICE_MS => {
                self.enter(node).0.persister.save(now);
                return self.end_process(node, true);
            }
            _ => return,
        };
        self.enter(node).0.stopping = Some(Stopping { step, since_ms: now.mono_ms });
    }

    fn depart(&mut self, node: usize, roster: Roster) -> Step {
        let is_reachable = self.world.database.is_none() || self.world.catch_up(node);
        let weights = self.weights(node).filter(|_| self.manual_weights(node).is_none());
        let rights = &self.process(node).rights;
        let can_write = is_reachable
            && !rights.shares_turn()
            && weights.is_some_and(|it| rights.writer(roster.clone()).can_depart(&it));
        let has_trustee = !self.heirs(node).0.is_empty() || self.world.database.is_some() && is_reachable;
        let may_depart = can_write || has_trustee && rights.are_peers_current();
        if may_depart && self.enter(node).0.rights.depart(false) {
            self.enter(node).0.departure_roster = can_write.then_some(roster);
            Step::Departure
        } else {
            self.give_up(node)
        }
    }

    fn give_up(&mut self, node: usize) -> Step {
        self.end_turn(node);
        let (heirs, stopping) = self.heirs(node);
        let has_receiver = !heirs.is_empty() || self.world.catch_up(node);
        let (process, now) = self.enter(node);
        if process.seeks_recipient
            && has_receiver
            && process.rights.held_shares(now).is_some()
            && process.rights.give_up()
        {
            return Step::FinalHandoff;
        }
        process.rights.hand_over(&stopping, now);
        process.rights.save(now);
        Step::Save
    }

    fn bequeath(&mut self, node: usize, parcel: Parcel) {
        for recipient in self.heirs(node).0 {
            if self.send_parcel(node, &recipient, &parcel) != Receipt::Refused {
                return;
            }
        }
        if self.world.catch_up(node) {
            self.counts.deposits.push((self.world.database.as_ref().unwrap().epoch, parcel.to_bytes().unwrap()));
        } else {
            self.enter(node).0.rights.keep_parcel(parcel);
        }
    }

    /// Returns the peers that are asked to take the permits of a node, and those that must not get any.
    fn heirs(&self, node: usize) -> (Vec<String>, Vec<String>) {
        let (name, view) = (|node: usize| self.world.nodes[node].name.clone(), self.world.view(node));
        let (stopping, staying): (Vec<usize>, _) =
            self.alive_peers(node).into_iter().partition(|peer| self.process(*peer).stopping.is_some());
        let facts = staying.into_iter().map(|peer| (name(peer), self.process(peer).rights.facts(self.now(peer))));
        let rank = stopping.iter().filter(|peer| **peer < node).count();
        let mut heirs = self.process(node).rights.choose_heirs(StrictFacts::heirs(facts.collect(), rank));
        // The facts of a crashed peer stay valid until it is missed.
        let runs = |peer: &str| self.alive_peers(node).into_iter().any(|it| name(it) == peer);
        let alive = view.nodes.iter().skip(1).filter(|it| it.state == MemberState::Alive);
        heirs.extend(alive.filter(|it| !runs(&it.node_id)).map(|it| it.node_id.clone()));
        (heirs, stopping.into_iter().map(name).chain(view.stopping_or_gone()).collect())
    }

    /// Returns the running peers that a node lists as alive.
    pub fn alive_peers(&self, node: usize) -> Vec<usize> {
        let view = self.world.view(node);
        let is_alive = |peer: &usize| {
            let is_it = |name: &str, incarnation| {
                name == self.world.nodes[*peer].name && incarnation == self.process(*peer).incarnation
            };
            view.nodes.iter().skip(1).any(|it| it.state == MemberState::Alive && is_it(&it.node_id, it.incarnation))
        };
        self.running().into_iter().filter(is_alive).collect()
    }

    pub fn roster(&self, node: usize) -> Roster {
        let own = |node: usize| self.process(node).rights.roster(self.now(node));
        let mut roster = own(node);
        for peer in self.alive_peers(node) {
            match self.process(peer).published {
                Some(_) => roster.members.extend(own(peer).members),
                None => roster.has_strangers = true,
            }
        }
        roster.removed = self.world.nodes[node].process.as_ref().unwrap().members.removed();
        // With the embedded store, an operator asks the first process for the first weights.
        let is_asked = self.process(node).id == 0 && !self.options.awaits_weights_request;
        let is_writer = self.world.database.is_some() || is_asked;
        roster.may_begin = is_writer && self.now(node).mono_ms >= DISCOVERY_MS;
        roster
    }

    pub fn write_weights(
        &mut self,
        node: usize,
        decide: impl Fn(Option<&ClusterWeights>) -> Option<WeightsChange>,
    ) -> bool {
        self.world.catch_up(node);
        let Some(change) = decide(self.weights(node).as_ref()) else { return false };
        let text = serde_json::to_string(&change.weights).unwrap();
        let is_written =
            self.manual_weights(node).is_none() && self.world.commit(node, &[(weights_entity(), Some(text))]);
        if is_written {
            self.enter(node).0.rights.weights_written(&change);
        }
        is_written
    }
}
