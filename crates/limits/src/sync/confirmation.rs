//! Bounds a burst in a window of 10 s or more, by the rule of `tidegate_counters::burst`.
//!
//! A node whose requests wait, or that has used half of its part, sends its claim with a *question*. Each peer first
//! reserves room for that claim, and then answers with its own. So of two nodes that want the same room, at least one
//! sees the other before it admits anything. If the claims exceed the room, the nodes with low counts go first
//! (`contest::rank`). Every node knows that order, so the rest of a limit is given out exactly.
//!
//! A window below 10 s may end before that round trip does. There, time confirms a count instead (`caps::BurstCap`).

use tidegate_counters::burst::{Announcements, BurstRole, RegionLayout, answer_timeout_ms};

use crate::sync::conditions::Conditions;
use crate::sync::sources::{CountSources, SourceIndex};

/// The claims of this node for one counter in its current window, and the answers of the peers. Times are cluster time
/// in ms.
#[derive(Debug, Default)]
pub(crate) struct Confirmation {
    claims: Announcements,
    /// The sum of the neighbours' counts over time. What they reported a round trip ago has reached all regions.
    of_neighbours: Announcements,
    /// Times of the first and of the last question; 0 without one.
    first_asked_ms: u64,
    asked_ms: u64,
    /// The claim in the last question.
    asked_claim: u64,
    /// By `SourceIndex`: the time of the last question that the peer has answered.
    answered_ms: Vec<u64>,
    /// Whether peers have had a claim of this node in this window, and so do not take themselves for the home.
    is_known: bool,
    /// Whether all peers have answered that they do not see the client, and no other region has reported it since.
    pub is_home: bool,
    /// Whether the next urgent report has to ask, as of the last update.
    pub is_question_due: bool,
}

/// What the nodes have taken of one counter, and what they want. All numbers are units of the limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contest {
    /// The limit, less what the peers have counted or hold.
    pub room: u64,
    /// What this node has counted or holds, and what its waiting requests want.
    pub taken: u64,
    pub waiting: u64,
    /// Whether this node refuses or delays requests. The request path then ignores the forecast.
    pub is_stopped: bool,
    /// The forecast of what the peers have admitted since their reports.
    pub unreported: u64,
    pub peers: Rivals,
    /// The part of `peers` that is in this node's region.
    pub neighbours: Rivals,
    /// Number of peers in other regions that have just reported a claim.
    pub busy_elsewhere: u64,
    /// Whether a peer in another region has a claim in this window, and whether one counted in the previous window.
    pub is_elsewhere: bool,
    pub was_elsewhere: bool,
    /// Whether this node has counted in the previous window.
    pub was_here: bool,
    /// Whether the client is expected in several regions at once (`returning`).
    pub is_returning: bool,
}

/// The sums of the claims of several peers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rivals {
    pub counted: u64,
    pub held: u64,
    pub waiting: u64,
    /// The part of `waiting` at the peers that go before this node.
    pub ahead: u64,
}

/// What the request path decides by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BurstRule {
    pub role: BurstRole,
    /// The most that this node may have counted or hold.
    pub cap: u64,
    /// Whether the request path needs `cap`. If not, it finds a safe cap by itself, from the role.
    pub needs_cap: bool,
}

/// The peers whose answers confirm a claim.
pub(crate) struct Witnesses<'a> {
    pub sources: &'a CountSources,
    pub layout: RegionLayout,
    pub is_neighbour: &'a dyn Fn(&str) -> bool,
    /// Whether a report reaches all connected peers. If not, they are not asked, and time confirms it.
    pub are_asked: bool,
}

impl Confirmation {
    /// Starts with counts that have reached all peers: the own one, and the sum of the neighbours'.
    pub(crate) fn new(own: u64, of_neighbours: u64, is_home: bool) -> Self {
        Self {
            claims: Announcements::confirmed_at(own),
            of_neighbours: Announcements::confirmed_at(of_neighbours),
            is_known: own > 0,
            is_home,
            ..Self::default()
        }
    }

    /// Whether peers have received a claim of this node in this window, or are about to.
    pub(crate) fn has_announced(&self) -> bool {
        self.is_known || self.claims.latest() > 0
    }

    /// Records that a claim is sent to the peers.
    pub(crate) fn on_sent(&mut self, claim: u64, now_ms: u64) {
        self.claims.announce(claim, now_ms);
    }

    /// Records that a question follows the claim that was just sent.
    pub(crate) fn on_asked(&mut self, now_ms: u64) {
        if self.first_asked_ms == 0 {
            self.first_asked_ms = now_ms;
        }
        self.asked_ms = now_ms;
        self.asked_claim = self.claims.latest();
        self.is_question_due = false;
    }

    pub(crate) fn on_answer(&mut self, peer: SourceIndex, asked_ms: u64) {
        // A question of an earlier window, or from before a jump of the clock, confirms nothing.
        if (self.first_asked_ms..=self.asked_ms).contains(&asked_ms) {
            let at = usize::from(peer);
            self.answered_ms.resize(self.answered_ms.len().max(at + 1), 0);
            self.answered_ms[at] = self.answered_ms[at].max(asked_ms);
        }
    }

    /// Applies the answers so far, decides whether to ask, and returns the rule for the request path.
    pub(crate) fn update(
        &mut self,
        contest: &Contest,
        witnesses: &Witnesses<'_>,
        conditions: &Conditions,
    ) -> BurstRule {
        let layout = witnesses.layout;
        let claim = contest.taken + contest.waiting;
        let by_all_ms = self.confirmed_ms(witnesses, conditions, |_| true);
        self.claims.lower(claim);
        // Without a connection no report is sent, and none is worth waiting for.
        if witnesses.sources.connected_count() == 0 {
            self.on_sent(claim, conditions.now_ms);
        }
        self.claims.confirm(by_all_ms);
        let confirmed = self.claims.confirmed();
        self.is_known |= confirmed > 0;

        let role = self.update_role(contest, by_all_ms);
        let free = contest.room.saturating_sub(confirmed + contest.peers.waiting);
        let part = part_of(free, contest, layout, role);

        let mut unasked = confirmed + part;
        let mut unconfirmed_nearby = 0;
        if layout.has_neighbours() && layout.has_other_regions() {
            unconfirmed_nearby = self.update_neighbours(&contest.neighbours, conditions);
            // Within the part of the whole region, the answers of the neighbours suffice.
            let nearby = &contest.neighbours;
            let region_part = layout.region_part(free + unconfirmed_nearby + nearby.waiting, role);
            let left = region_part.saturating_sub(unconfirmed_nearby);
            let answered = self.claims.as_of(self.confirmed_ms(witnesses, conditions, witnesses.is_neighbour));
            let after_answers = answered.min(confirmed + left.saturating_sub(nearby.ahead));
            unasked = after_answers.max(confirmed + part.min(left.saturating_sub(nearby.waiting)));
        }
        let cap = unasked.min(contest.room.saturating_sub(contest.peers.ahead));

        let unconfirmed = claim - confirmed;
        let has_whole_room = role == BurstRole::Home && !layout.has_neighbours();
        let is_half_used = 2 * unconfirmed > part && !has_whole_room;
        let may_become_home = layout.has_other_regions() && role == BurstRole::Equal && !contest.has_other_regions();
        let wants_answers = is_half_used || may_become_home && claim > 0 && self.asked_ms == 0;
        self.is_question_due = witnesses.are_asked && self.is_due(contest, wants_answers, conditions);

        let has_rivals = contest.peers.waiting + contest.peers.held + unconfirmed_nearby > 0;
        let is_first_burst = confirmed == 0 && unconfirmed > 0 && !has_whole_room;
        BurstRule { role, cap, needs_cap: has_rivals || is_half_used || is_first_burst }
    }

    fn update_role(&mut self, contest: &Contest, by_all_ms: u64) -> BurstRole {
        let is_answered = self.first_asked_ms > 0 && self.first_asked_ms <= by_all_ms;
        self.is_home = (self.is_home || is_answered) && !contest.has_other_regions();

        // A peer may take itself for the home as long as it has no claim of this node.
        let may_be_guest = contest.is_elsewhere || contest.was_elsewhere && !contest.was_here;
        if self.is_home {
            BurstRole::Home
        } else if contest.is_returning || may_be_guest && !self.is_known {
            BurstRole::Guest
        } else {
            BurstRole::Equal
        }
    }

    /// Returns what the neighbours have taken, and other regions may not know yet.
    fn update_neighbours(&mut self, neighbours: &Rivals, conditions: &Conditions) -> u64 {
        self.of_neighbours.announce(neighbours.counted, conditions.now_ms);
        self.of_neighbours.confirm(conditions.now_ms.saturating_sub(conditions.round_interval_ms()));
        neighbours.counted - self.of_neighbours.confirmed() + neighbours.held
    }

    /// Whether it is time for a question.
    fn is_due(&self, contest: &Contest, wants_answers: bool, conditions: &Conditions) -> bool {
        let since_ms = conditions.now_ms.saturating_sub(self.asked_ms);
        if contest.taken >= contest.room {
            false
        } else if contest.waiting > 0 {
            // The repetition makes up for a lost datagram, and finds the claims that peers have given up.
            contest.taken + contest.waiting > self.asked_claim || since_ms >= conditions.delay_ms
        } else {
            wants_answers && since_ms >= conditions.round_interval_ms()
        }
    }

    /// Returns the time up to which the peers that `selects` accepts have received this node's reports.
    fn confirmed_ms(&self, witnesses: &Witnesses<'_>, conditions: &Conditions, selects: impl Fn(&str) -> bool) -> u64 {
        let now_ms = conditions.now_ms;
        let round_trip_ms = conditions.round_interval_ms();
        let timed_out_ms = now_ms.saturating_sub(answer_timeout_ms(round_trip_ms));
        let by_time_ms = now_ms.saturating_sub(round_trip_ms).max(timed_out_ms);
        if !witnesses.are_asked {
            return by_time_ms;
        }

        // A disconnected peer gets the reports through a third node, or not at all.
        let mut until_ms = if witnesses.sources.disconnected_count() > 0 { by_time_ms } else { now_ms };
        for (index, peer) in witnesses.sources.connected_sources().filter(|(_, peer)| selects(&peer.node_id)) {
            let answered_ms = self.answered_ms.get(usize::from(index)).copied().unwrap_or(0);
            // A silent peer counts as disconnected, so that only the first requests wait for the timeout.
            let is_silent = peer.unanswered_ms.is_some_and(|since_ms| since_ms <= timed_out_ms);
            until_ms = until_ms.min(if peer.answers && !is_silent { answered_ms } else { by_time_ms });
            if until_ms <= timed_out_ms {
                return timed_out_ms;
            }
        }
        until_ms
    }
}

impl Contest {
    fn has_other_regions(&self) -> bool {
        self.is_elsewhere || self.was_elsewhere
    }
}

/// Returns this node's part of the room that is `free` of all claims.
fn part_of(free: u64, contest: &Contest, layout: RegionLayout, role: BurstRole) -> u64 {
    if !contest.is_stopped || contest.busy_elsewhere == 0 {
        return layout.part(free, role);
    }
    // No forecast restrains a node that has stopped. So its part must be safe however many regions are busy.
    free.saturating_sub(contest.unreported) / layout.divisor(role).max(contest.busy_elsewhere + 1)
}
