//! The slots of one subject on this node: those that requests hold, the queue, and the reports of peers.

use std::collections::BTreeMap;

use smallvec::SmallVec;
use tokio::sync::oneshot;

use crate::burst::{Announcements, BurstRole, RegionLayout};
use crate::in_flight::barrier::Surroundings;
use crate::in_flight::share::{SlotReport, allowance};

/// Length in ms of the periods in which refusals are counted. A refusal raises the number of wanted slots for one to
/// two periods. That is longer than a round trip, so a node keeps its part even if all its requests end at once.
const REFUSAL_PERIOD_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct SubjectSlots {
    /// The limit of the latest request; 0 if only peers have requests.
    pub limit: u32,
    /// Whether the limit applies to all nodes together.
    pub is_shared: bool,
    /// Number of requests in progress on this node.
    pub held: u32,
    /// The part of `held` whose requests run in draining processes.
    pub inherited: u32,
    /// The waiting requests by ticket; the lowest ticket is the oldest. Empty while a slot is free.
    pub waiting: BTreeMap<u64, oneshot::Sender<()>>,
    /// The latest report of each peer that wants slots, with the hash of the peer's id.
    pub peers: SmallVec<[(u64, SlotReport); 2]>,
    /// The latest report of this node.
    pub reported: SlotReport,
    /// The numbers of wanted slots in the reports of this node.
    claims: Announcements,
    /// This node's fair part of `limit`, which follows from `peers`.
    fair: u32,
    /// Maximum of `held`: `fair`, as far as it is confirmed or needs no confirmation.
    allowance: u32,
    /// The refusals of the current and of the previous period.
    refusals: [Refusals; 2],
    /// Number of the current period of `REFUSAL_PERIOD_MS`.
    period: u64,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Refusals {
    count: u32,
    /// The greatest number of requests in progress at a refusal.
    held_max: u32,
}

impl SubjectSlots {
    /// Returns the number of slots that this node may still fill.
    pub(crate) fn free(&self) -> u32 {
        self.allowance.saturating_sub(self.held)
    }

    /// Returns the number of slots that this node may still fill, be it after a confirmation.
    pub(crate) fn spare(&self) -> u32 {
        self.fair.saturating_sub(self.held)
    }

    /// Whether only a confirmation of the peers is missing for another slot.
    pub(crate) fn lacks_confirmation(&self) -> bool {
        self.free() == 0 && self.spare() > 0
    }

    /// Whether the limit would have room for one more request if only this process's running and waiting requests
    /// counted.
    pub(crate) fn has_room_without_others(&self) -> bool {
        self.held.saturating_sub(self.inherited) as usize + self.waiting.len() < self.limit as usize
    }

    /// Computes this node's part again, after the limit, a report or the surroundings have changed.
    pub(crate) fn divide(&mut self, subject: u64, around: &Surroundings) {
        self.fair = self.limit;
        self.allowance = self.limit;
        if self.is_shared {
            self.claims.confirm(around.confirmed.by_all_ms);
            self.fair = allowance(self.limit, &self.peers, around.lottery.unwrap_or_default());
            self.allowance = self.burst_cap(subject, around).min(self.fair.into()) as u32;
        }
        self.admit_waiting();
    }

    /// Records that a report is sent to the peers.
    pub(crate) fn announce(&mut self, subject: u64, report: SlotReport, around: &mut Surroundings, now_ms: u64) {
        self.claims.announce(report.wanted.into(), now_ms);
        if report.wanted > 0 {
            let is_elsewhere = self.peers.iter().any(|(peer, _)| !around.neighbours.contains(peer));
            around.homes.on_own_report(subject, (!self.peers.is_empty(), is_elsewhere), now_ms);
        }
    }

    /// Returns how many slots this node may hold by the rule of `burst`: its confirmed claim and its part of the rest.
    fn burst_cap(&self, subject: u64, around: &Surroundings) -> u64 {
        let Surroundings { layout, neighbours, confirmed: until, homes, .. } = around;
        let residence = homes.of(subject);
        if *layout == RegionLayout::ALONE || residence.is_some_and(|it| it.node_ms <= until.by_all_ms) {
            return self.limit.into();
        }

        let confirmed = self.claims.confirmed();
        let wanted = |peer: &(u64, SlotReport)| u64::from(peer.1.wanted);
        let room = u64::from(self.limit).saturating_sub(confirmed + self.peers.iter().map(wanted).sum::<u64>());
        let part = match confirmed == 0 && residence.is_some_and(|it| it.may_be_at_peer()) {
            // The home may be a neighbour, which can be asked at little cost.
            true if layout.has_neighbours() => 0,
            true => layout.part(room, BurstRole::Guest),
            false => layout.part(room, BurstRole::Equal),
        };
        if !layout.has_neighbours() || !layout.has_other_regions() {
            return confirmed + part;
        }

        // Within the part of the whole region, the answers of the neighbours suffice.
        let role = match residence {
            Some(it) if it.region_ms <= until.by_all_ms => BurstRole::Home,
            Some(it) if confirmed == 0 && it.may_be_elsewhere() => BurstRole::Guest,
            Some(_) | None => BurstRole::Equal,
        };
        let nearby: u64 = self.peers.iter().filter(|(peer, _)| neighbours.contains(peer)).map(wanted).sum();
        let in_region = confirmed + layout.region_part(room + nearby, role).saturating_sub(nearby);
        in_region.min(self.claims.as_of(until.by_neighbours_ms)).max(confirmed + part)
    }

    /// Gives free slots to the requests that have waited longest.
    pub(crate) fn admit_waiting(&mut self) {
        while self.free() > 0
            && let Some((_, turn)) = self.waiting.pop_first()
        {
            // If the receiver is gone, the request's `HeldSlot` is about to be dropped, which frees the slot again.
            self.held += 1;
            let _ = turn.send(());
        }
    }

    pub(crate) fn record_refusal(&mut self) {
        if self.is_shared {
            let [current, _] = &mut self.refusals;
            *current = Refusals { count: current.count.saturating_add(1), held_max: current.held_max.max(self.held) };
        }
    }

    /// Returns the report for peers.
    ///
    /// A node that refuses requests wants about a quarter more slots than it had. It so reaches its fair part within a
    /// few round trips, and a node with little traffic reserves few slots. A single refusal reserves none.
    pub(crate) fn report(&mut self, now_ms: u64) -> SlotReport {
        if std::mem::replace(&mut self.period, now_ms / REFUSAL_PERIOD_MS) != self.period {
            self.refusals = [Refusals::default(), self.refusals[0]];
        }
        if !self.is_shared {
            return SlotReport::default();
        }
        let [current, previous] = self.refusals;
        let held_max = current.held_max.max(previous.held_max);
        let more = current.count.saturating_add(previous.count).saturating_sub(1).min(1 + held_max / 4);
        let for_refused = if more > 0 { held_max + more } else { 0 };
        SlotReport { held: self.held, wanted: for_refused.max(self.held + self.waiting.len() as u32) }
    }

    /// Whether this node's report or its part of the slots can change merely because time passes: refusals expire, and
    /// leftover slots move between nodes.
    pub(crate) fn changes_with_time(&self) -> bool {
        self.refusals != [Refusals::default(); 2] || (self.is_shared && !self.waiting.is_empty())
    }

    /// Whether nothing is lost if the subject is removed from the table.
    pub(crate) fn is_unused(&self) -> bool {
        self.held == 0
            && self.waiting.is_empty()
            && self.peers.is_empty()
            && self.reported == SlotReport::default()
            && !self.changes_with_time()
    }
}
