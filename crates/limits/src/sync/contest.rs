//! Sums up the claims of all nodes for one hot counter, as `confirmation` needs them.

use tidegate_counters::burst::BurstRole;

use crate::counter::AdmissionMode;
use crate::sync::conditions::Conditions;
use crate::sync::confirmation::{BurstRule, Confirmation, Contest, Rivals, Witnesses};
use crate::sync::peer_slot::PeerSlot;
use crate::sync::shared_counter::SharedCounter;
use crate::sync::sources::CountSources;

/// Time in ms after its report for which a peer's waiting and held units take room: the longest wait of a request.
/// Units that are held for longer are among the peer's amounts in flight.
const CLAIM_MS: u64 = 2_000;

impl SharedCounter {
    /// Starts the confirmations of a counter that has just become hot. `own`: the count that has reached all peers.
    pub(super) fn begin_confirmation(
        &mut self,
        own: u64,
        is_home: bool,
        sources: &CountSources,
        is_neighbour: impl Fn(&str) -> bool,
    ) {
        let is_nearby = |slot: &&PeerSlot| sources.source(slot.source).is_some_and(|it| is_neighbour(&it.node_id));
        let nearby = self.slots.iter().filter(is_nearby).map(|slot| slot.count_in(self.window.number)).sum();
        self.confirmation = Confirmation::new(own, nearby, is_home);
    }

    /// Returns the rule for bursts; `None` in a window below 10 s. Call it after `update_forecast`. `me` is this node's id.
    pub(super) fn update_confirmation(
        &mut self,
        me: &str,
        witnesses: &Witnesses<'_>,
        conditions: &Conditions,
    ) -> Option<BurstRule> {
        if self.window.period.is_brief() {
            return None;
        }
        if conditions.nodes < 2 {
            self.confirmation.is_question_due = false;
            let reserved = if self.forecast.is_reserving { self.forecast.unreported as u64 } else { 0 };
            let cap = self.limit.saturating_sub(self.carried + self.forecast.reported + reserved);
            return Some(BurstRule { role: BurstRole::Equal, cap, needs_cap: false });
        }
        let contest = self.contest(me, witnesses, conditions);
        Some(self.confirmation.update(&contest, witnesses, conditions))
    }

    /// Returns the role for the request path. With `AdmissionMode::Quota`, the role `Guest` makes a new request yield to
    /// those that have waited for a round trip.
    pub(super) fn published_role(&self, rule: BurstRule, mode: AdmissionMode) -> BurstRole {
        let AdmissionMode::Quota(cap) = mode else { return rule.role };
        let is_paced = cap != rule.cap;
        if is_paced {
            BurstRole::Equal
        } else if self.pending.waiting == 0 {
            rule.role
        } else if cap < self.whole_claim() {
            BurstRole::Guest
        } else {
            BurstRole::Equal
        }
    }

    /// Returns this node's claim: what it has counted, what its requests hold, and what they wait for.
    pub(super) fn whole_claim(&self) -> u64 {
        self.claim().unwrap_or(self.own.admitted) + self.pending.held
    }

    /// Whether this node has a claim in the current window, or the peers have an earlier one that it must correct.
    pub(super) fn has_claimed(&self) -> bool {
        self.whole_claim() > 0 || self.confirmation.has_announced() || self.sent.latest.at_ms > 0
    }

    fn contest(&self, me: &str, witnesses: &Witnesses<'_>, conditions: &Conditions) -> Contest {
        let number = self.window.number;
        let mut contest = Contest {
            taken: self.own.admitted + self.pending.held,
            waiting: self.whole_claim() - self.own.admitted - self.pending.held,
            is_stopped: self.own.stopped,
            unreported: self.forecast.unreported as u64,
            was_here: self.own.previous.is_some_and(|(of, count)| of == self.window.previous().number && count > 0),
            is_returning: self.expected_return.is_pending(conditions.now_ms),
            ..Contest::default()
        };

        for slot in &self.slots {
            let Some(source) = witnesses.sources.source(slot.source).filter(|it| it.node_id != me) else { continue };
            let mut claim = Rivals { counted: slot.count_in(number), ..Rivals::default() };
            if slot.window == number && conditions.now_ms <= slot.at_ms + CLAIM_MS {
                claim.held = slot.held;
                claim.waiting = if slot.stopped { slot.waiting_in(number) } else { 0 };
            }
            // An earlier release knows no order.
            if !source.answers || rank(claim.counted, &source.node_id) < rank(self.own.admitted, me) {
                claim.ahead = claim.waiting;
            }

            contest.peers.add(&claim);
            if witnesses.layout.has_neighbours() && (witnesses.is_neighbour)(&source.node_id) {
                contest.neighbours.add(&claim);
            } else if source.gone_ms.is_none() {
                // A process that is gone prevents no home: its successor begins as a guest.
                let has_claim = claim.counted + claim.held + claim.waiting > 0;
                contest.is_elsewhere |= has_claim;
                contest.was_elsewhere |= slot.count_in(self.window.previous().number) > 0;
                contest.busy_elsewhere += u64::from(has_claim && slot.is_recent(conditions));
            }
        }

        // What is reserved for a peer that does not report is as good as taken.
        let reserved = if self.forecast.is_reserving { contest.unreported } else { 0 };
        let held = contest.peers.held.max(self.pending.held_at_peers);
        contest.room = self.limit.saturating_sub(self.carried + self.forecast.reported + held + reserved);
        contest
    }
}

/// Returns the place of a node with this count among those that want more than the room; the lowest goes first.
///
/// A count only grows, so two nodes never both find that they go first. A node keeps its place up to the next power
/// of two. If each request changed the order, the nodes would take turns for single requests, a round trip apart.
fn rank(count: u64, node_id: &str) -> (Option<u32>, &str) {
    (count.checked_ilog2(), node_id)
}

impl Rivals {
    fn add(&mut self, other: &Self) {
        self.counted += other.counted;
        self.held += other.held;
        self.waiting += other.waiting;
        self.ahead += other.ahead;
    }
}
