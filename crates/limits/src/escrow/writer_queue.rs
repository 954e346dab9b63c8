//! Lets the nodes of an embedded store change the weights one at a time.
//!
//! No database orders their changes. If two changes overlap, shares shrink for the first and grow only for the second,
//! so the windows that start in between lack permits. A node that wants to write therefore takes a *ticket*, and asks
//! all peers for theirs until its own is the lowest and the previous change is complete.
//!
//! A question carries the ticket of the node that asks, and the peer's later tickets are higher. So of two nodes with
//! tickets, the one with the higher ticket always sees the other.
//!
//! Nodes that stop together do not write one after another, because the last would wait too long. They *share* their
//! turn: each waits only for the writers before it, and gives its share to a peer that continues it (`continuation`).
//! That peer retires all nodes whose shares it holds in one change.
//!
//! No limit can be exceeded without the queue. So a node writes out of turn if it would otherwise wait too long.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::escrow::Escrow;
use crate::escrow::assignment::{AssignmentVersion, ShareAssignment};
use crate::escrow::automatic::Roster;
use crate::escrow::peers::{EscrowPeer, StopPhase};
use crate::escrow::weights::ClusterWeights;
use crate::process::Now;

/// Longest time in ms for which a node waits for its turn.
const WAIT_MAX_MS: u64 = 10_000;
/// Time in ms for which a node leaves a change to each member before it, for at most `DELAYS_MAX` of them.
const DELAY_MS: u64 = 1_500;
const DELAYS_MAX: usize = 4;

/// The kind of change of the weights for which a node takes a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnPurpose {
    /// The node keeps running, and writes a change that is due.
    Change,
    /// The node stops, and leaves the weights.
    Departure,
}

/// A place in the queue, which has to be given back with `Escrow::return_ticket`.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    /// Lower numbers write first, and among equal ones the lower node id.
    pub number: u64,
    purpose: TurnPurpose,
    /// Monotonic time in ms at which the node stops waiting.
    deadline_ms: u64,
}

/// A peer's answer to a node that waits for its turn.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WriterReport {
    /// The lowest ticket that the peer holds.
    ticket: Option<u64>,
    /// The lowest ticket with which the peer may write, because it does not share that turn.
    writer_ticket: Option<u64>,
    /// Whether the peer has ended its term, and so promises no further weights.
    has_departed: bool,
    /// The version of the automatic weights in the peer's store.
    stored: Option<AssignmentVersion>,
    /// The version of the weights to which the peer's share has grown.
    grown: Option<AssignmentVersion>,
}

impl WriterReport {
    /// Adds the weights in this node's store. They must have been read after `answer_writer`: a report without a ticket
    /// then has the change that was written with that ticket.
    #[must_use]
    pub fn with_stored(self, stored: Option<&ClusterWeights>) -> Self {
        Self { stored: stored.map(version), ..self }
    }
}

impl Roster {
    /// Removes the members that would not promise new weights according to their `reports`, as for `Escrow::is_turn`.
    pub fn remove_unavailable(&mut self, reports: &BTreeMap<String, Option<WriterReport>>) {
        for (node, report) in reports {
            if report.as_ref().is_none_or(|report| report.has_departed) {
                self.members.remove(node);
            }
        }
    }
}

impl Escrow {
    /// Returns the time in ms for which this node leaves a change that is due to the members before it, so that usually
    /// one node writes it. Members are ordered by id. With the embedded store, the listed ones come first, because two
    /// nodes that have just started may not know each other yet, and so would miss each other's tickets.
    pub fn write_delay_ms(&self, roster: &Roster, stored: Option<&ClusterWeights>) -> u64 {
        let is_listed = |node: &String| stored.is_some_and(|it| it.listed.nodes.get(node) == roster.members.get(node));
        let place = |node| (!self.has_database && !is_listed(node), node);
        let before_me = roster.members.keys().filter(|node| place(*node) < place(&roster.me));
        before_me.take(DELAYS_MAX).count() as u64 * DELAY_MS
    }

    /// Joins the queue of the nodes that want to change the weights.
    pub fn take_ticket(&mut self, purpose: TurnPurpose, now: Now) -> Ticket {
        // The time puts a process that has just started, and that nobody has asked yet, behind the others too.
        let number = self.highest_ticket.saturating_add(1).max(now.cluster_ms);
        self.highest_ticket = number;
        self.tickets.insert(number);
        Ticket { number, purpose, deadline_ms: now.mono_ms + WAIT_MAX_MS }
    }

    pub fn return_ticket(&mut self, ticket: Ticket) {
        self.tickets.remove(&ticket.number);
    }

    /// Answers a peer that waits with the ticket `number`. The caller completes the answer with `with_stored`.
    pub fn answer_writer(&mut self, number: u64) -> WriterReport {
        self.highest_ticket = self.highest_ticket.max(number);
        WriterReport {
            ticket: self.tickets.first().copied(),
            writer_ticket: self.tickets.iter().copied().find(|ticket| Some(*ticket) != self.shared_ticket),
            has_departed: self.shares.is_departing(),
            stored: None,
            grown: self.shares.persisted().history.settled.map(|settled| settled.version),
        }
    }

    /// Whether the wait with `ticket` is over. `reports` has the peers that were asked after the ticket was taken, with
    /// `None` for those that have not answered. `stored` must have been read after their answers.
    pub fn is_turn(
        &mut self,
        ticket: Ticket,
        reports: &BTreeMap<String, Option<WriterReport>>,
        stored: Option<&ClusterWeights>,
        now: Now,
    ) -> bool {
        let Some(stored) = stored else { return true };
        // The decision is final, because peers that have learned of it no longer wait for this node.
        if ticket.purpose == TurnPurpose::Departure && self.should_share_turn(reports, stored) {
            self.shared_ticket = Some(ticket.number);
        }
        // If all nodes stop, no change is written that this one would have to wait for.
        if self.stops_with_all_peers() || ticket.deadline_ms <= now.mono_ms {
            return true;
        }
        // If the peers that stay are all still starting, a stopping node has nobody to give its permits to yet.
        let mut staying = self.peers.iter().filter(|peer| !peer.is_stopping).peekable();
        if staying.peek().is_some() && staying.all(|peer| peer.facts.is_none()) {
            return false;
        }

        let mut writer = self.writer(self.roster(now));
        for (node, report) in reports {
            let Some(report) = report else { continue };
            let theirs = if self.shared_ticket == Some(ticket.number) { report.writer_ticket } else { report.ticket };
            let is_ahead = theirs.is_some_and(|theirs| (theirs, node) < (ticket.number, &self.me));
            let has_later_weights = report.stored > Some(version(stored));
            if is_ahead || has_later_weights {
                return false;
            }
            // The report is more recent than what the peer has gossiped.
            writer.grown.insert(node.clone(), report.grown);
        }
        self.tickets.first() == Some(&ticket.number) && !writer.is_growing(stored)
    }

    /// Whether this stopping node must not write its departure, because other nodes may depart at the same time.
    pub fn shares_turn(&self) -> bool {
        self.shared_ticket.is_some()
    }

    /// Whether this stopping node should leave the change of the weights to the peer that gets its share.
    fn should_share_turn(&self, reports: &BTreeMap<String, Option<WriterReport>>, stored: &ClusterWeights) -> bool {
        // This node could not write anyway while a listed node does not answer.
        let is_blocked =
            reports.iter().any(|(node, report)| report.is_none() && stored.listed.nodes.contains_key(node));
        let stops_with_peer = self.peers.iter().any(|peer| peer.is_in(StopPhase::Exiting));
        let has_heir = self.peers.iter().any(EscrowPeer::continues_shares) && !self.has_peer_without_continuation();
        is_blocked || stops_with_peer && has_heir
    }
}

fn version(weights: &ClusterWeights) -> AssignmentVersion {
    ShareAssignment::of_nodes(weights).version()
}
