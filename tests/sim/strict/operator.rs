//! Applies faults to the cluster, within the assumptions of the proof of strict limits.

use std::collections::BTreeMap;

use serde_json::json;
use tidegate_limits::counter::Limit;
use tidegate_limits::escrow::weights::StrictWeights;
use tidegate_limits::escrow::{EscrowInput, LEAD_S, PersistedShares, Roster, ShareAssignment, StrictStatus};

use crate::invariants::storage::Volume;
use crate::invariants::strict::manual_weights_entity;
use crate::network::Delays;
use crate::strict::faults::{Fault, NODES};
use crate::strict::run::{StrictRun, TICK_MS};

impl StrictRun {
    pub fn apply_fault(&mut self, fault: &Fault) {
        let lists = |at: usize, node: usize| {
            self.cluster
                .weights(at)
                .is_some_and(|it| it.listed.nodes.contains_key(&self.cluster.world.nodes[node].name))
        };
        self.removed.take_if(|node| {
            self.cluster.processes[*node].is_some() && self.cluster.running().into_iter().all(|at| lists(at, *node))
        });
        let (now_ms, network) = (self.now_ms(), &mut self.cluster.world.network);
        match *fault {
            Fault::Cut { side, one_way } => {
                let pairs = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
                let is_cut = |(from, to): &(usize, usize)| side[*from] != side[*to] && (side[*from] || !one_way);
                network.faults.cuts.extend(pairs.filter(is_cut));
            }
            Fault::Heal => network.faults.cuts.clear(),
            Fault::Network { loss, duplication, delay_ms } => {
                (network.faults.loss, network.faults.duplication) = (loss, duplication);
                network.delays = Delays::Random { rtt_ms: delay_ms };
            }
            Fault::Crash { node, pause_ms, new_disk } if self.cluster.processes[node].is_some() => {
                self.cluster.end_process(node, false);
                self.nodes[node].pause_ms = pause_ms;
                if new_disk {
                    self.cluster.world.nodes[node].lose_disk();
                    *self.cluster.volumes[node].lock().unwrap() = Volume::default();
                }
            }
            Fault::Stop { node, pause_ms, has_recipient } => {
                if self.takes_requests(node) {
                    (self.cluster.enter(node).0.seeks_recipient, self.nodes[node].pause_ms) = (has_recipient, pause_ms);
                    self.cluster.begin_stop(node);
                }
            }
            Fault::HandOver { node } => {
                if self.takes_requests(node) {
                    self.nodes[node].pause_ms = 100;
                    self.cluster.begin_hand_over(node);
                }
            }
            Fault::ClockCheck { node, skewed } if self.cluster.processes[node].is_some() => {
                self.cluster.notify_escrow(node, EscrowInput::Skewed(skewed));
            }
            Fault::Crash { .. } | Fault::ClockCheck { .. } => {}
            Fault::Remove { node } => self.remove(node),
            Fault::ClockJump { node, by_ms } => {
                self.cluster.world.nodes[node].skew_ms += by_ms;
                self.cluster.follow_clocks();
            }
            Fault::Weights { node, parts } => self.change_weights(node, parts),
            Fault::Limit { subject, factor } => {
                let change = |limit: &Limit| Limit { limit: (limit.limit * factor).clamp(1.0, 1e6), ..*limit };
                let changed: Vec<Limit> = self.nodes[0].limits[subject].iter().map(change).collect();
                for node in &mut self.nodes {
                    node.changes.push((now_ms + network.random.between(0, 3_000), subject, changed.clone()));
                }
            }
            Fault::Disk { node, fails } => self.cluster.volumes[node].lock().unwrap().is_full = fails,
            Fault::Traffic { shares } => {
                self.nodes.iter_mut().zip(shares).for_each(|(node, share)| node.traffic_share = share);
            }
        }
    }

    /// Starts the next process of a node once its pause is over. A removed node waits until the others have applied the
    /// weights without it.
    pub fn restart(&mut self, node: usize) {
        if self.cluster.processes[node].is_some() {
            return;
        }
        self.nodes[node].pause_ms = self.nodes[node].pause_ms.saturating_sub(TICK_MS);
        if self.nodes[node].pause_ms > 0 {
            return;
        }
        if self.removed == Some(node) && !self.have_latest_weights() {
            return self.nodes[node].pause_ms = 1_000;
        }
        if self.cluster.volumes[node].lock().unwrap().strict.is_none() {
            // The clock of a node with an empty disk must not be behind the latest time that the previous process saw.
            self.cluster.world.nodes[node].skew_ms += (self.nodes[node].latest_ms - self.cluster.unix_ms(node)) as i64;
        }
        self.cluster.start_process(node);
    }

    /// Writes an operator's weights at a node. They are proportional to `parts`.
    pub fn write_manual_weights(&mut self, node: usize, epoch: u64, parts: &BTreeMap<String, u64>) {
        let sum = parts.values().sum::<u64>().max(1) as f64;
        let weights: BTreeMap<_, _> = parts.iter().map(|(name, part)| (name, *part as f64 / sum)).collect();
        let text = json!({ "epoch": epoch, "weights": weights }).to_string();
        self.is_manual |= self.cluster.world.commit(node, &[(manual_weights_entity(), Some(text))]);
    }

    /// Changes the weights like an operator at this node: all nodes in the current weights remain in them, and the
    /// epoch increases by one.
    fn change_weights(&mut self, node: usize, parts: [u64; NODES]) {
        let world = &mut self.cluster.world;
        // An operator's first weights replace automatic ones in some runs, and name only some of their nodes.
        let first = StrictWeights { epoch: 0, weights: [(world.nodes[node].name.clone(), 1.0)].into(), gone: None };
        let may_replace = world.catch_up(node) && world.network.random.chance(0.05);
        let joining_node = world.nodes[world.network.random.below(NODES)].name.clone();
        let first = (may_replace && self.cluster.weights(node).is_some()).then_some(first);
        let Some(last) = self.cluster.manual_weights(node).or(first) else { return };
        let mut names: Vec<String> = last.weights.into_keys().chain([joining_node]).collect();
        let status = self.cluster.processes[node].as_ref().map(|process| process.rights.status());
        if let Some(StrictStatus::MissingNode { node: missing_node, .. }) = status {
            names.push(missing_node);
        }
        let all = self.cluster.world.nodes.iter().map(|node| node.name.clone()).zip(parts);
        self.write_manual_weights(node, last.epoch + 1, &all.filter(|(name, _)| names.contains(name)).collect());
    }

    /// Removes a node like an operator, if it does not run, the clocks agree, and the last removed node is back.
    fn remove(&mut self, node: usize) {
        let Some(writer) = self.cluster.running().first().copied() else { return };
        self.cluster.world.catch_up(writer);
        let roster = self.cluster.roster(writer);
        let file = self.cluster.volumes[node].lock().unwrap().strict.as_deref().and_then(PersistedShares::from_text);
        // From this Unix time on the node has opened no window, by its disk or by its clock.
        let until_s = file.map_or(0, |file| file.schedule().until_s).max(self.nodes[node].latest_ms / 1000 + 15);
        let name = self.cluster.world.nodes[node].name.clone();
        let is_listed = self.cluster.weights(writer).is_some_and(|weights| weights.listed.nodes.contains_key(&name));
        let is_ahead = until_s > roster.now_s + LEAD_S;
        if is_listed && self.cluster.processes[node].is_none() && !is_ahead && self.removed.is_none() {
            let roster = Roster { removed: [(name, u64::MAX)].into(), ..roster };
            let next = self.cluster.enter(writer).0.rights.begin_write(roster);
            if self.cluster.write_weights(writer, |stored| next.next(stored)) {
                self.removed = Some(node);
            }
        }
    }

    /// Whether all nodes but the removed one run, and follow the latest automatic weights.
    fn have_latest_weights(&self) -> bool {
        let weights = (0..self.nodes.len()).filter_map(|node| self.cluster.weights(node));
        let latest = weights.map(|weights| ShareAssignment::of_nodes(&weights).version()).max();
        (0..self.nodes.len()).filter(|node| self.removed != Some(*node)).all(|node| {
            self.cluster.processes[node].as_ref().is_some_and(|process| {
                matches!(process.rights.status(), StrictStatus::Active { .. })
                    && process.rights.roster(self.cluster.now(node)).promised >= latest
            })
        })
    }
}
