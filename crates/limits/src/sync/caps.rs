//! *Caps*: upper bounds on this node's own count, for the times when the forecast alone cannot protect the limit.
//!
//! `BurstCap` bounds a sudden burst in a window below 10 s. `Quota` divides the rest of a limit among the nodes after a
//! refusal. It does so in *quota rounds* of about one round trip each.

use std::collections::VecDeque;

use crate::counter::AnyWindow;
use crate::sync::conditions::Conditions;
use crate::sync::own_counts::OwnCounts;

/// While at least this many quota rounds are left in a window, each round gives out only half of the remaining hits.
const ROUNDS_FOR_HALVES: u64 = 10;
/// Minimum demand, in hits per ms, that a node assumes for itself when the rest of a limit is divided. The measured
/// rate may have decayed to 0 while a request is still waiting.
const DEMAND_MIN_PER_MS: f64 = 5e-4;
/// Smallest burst, in hits, that a node admits in a window of a second if the limit allows it: a few clicks, or the
/// requests of one page. With less, bursts of a single user would wait although no other node has traffic.
const BURST_MIN: u64 = 10;

/// Bounds a sudden burst in windows below 10 s, which could use up the limit before any peer receives a report.
///
/// Within `Conditions::delay_ms` the node admits at most one burst. Then it pauses, until the reports of its peers have
/// arrived.
#[derive(Debug, Default)]
pub struct BurstCap {
    /// (Time, own count) of each update within the last `delay_ms`, and of the last update before that.
    history: VecDeque<(u64, u64)>,
    /// End of the pause; 0 without one.
    paused_until_ms: u64,
    /// Own count at the end of the last pause.
    resumed_at: u64,
}

/// Own count up to which the node may admit after its first refusal in a window.
///
/// Hits that nobody has used, as the reports of the peers show, are divided among the nodes in rounds, in proportion to
/// their demand.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quota {
    /// Start of the current round; 0 before the first one.
    round_ms: u64,
    /// Own count up to which the node may admit in the current round.
    admitted_max: u64,
    /// Own demand at the start of the current round, in hits per ms.
    demand_per_ms: f64,
}

impl BurstCap {
    /// Returns the own count that the node must not exceed now. `burst_max`: hits allowed within `delay_ms`.
    pub fn update(&mut self, own: &OwnCounts, burst_max: u64, conditions: &Conditions) -> u64 {
        let now_ms = conditions.now_ms;
        let delay_ms = conditions.delay_ms.max(1);
        while self.history.len() > 1 && self.history[1].0 + delay_ms <= now_ms {
            self.history.pop_front();
        }
        if self.history.back().is_none_or(|(at_ms, _)| *at_ms < now_ms) {
            self.history.push_back((now_ms, own.admitted));
        }
        if now_ms < self.paused_until_ms {
            return own.admitted;
        }
        if self.paused_until_ms > 0 {
            self.paused_until_ms = 0;
            self.resumed_at = own.admitted;
        }
        let before = self.history.front().filter(|(at_ms, _)| at_ms + delay_ms <= now_ms).map_or(0, |(_, own)| *own);
        let cap = before.max(self.resumed_at) + burst_max;
        if own.admitted < cap {
            return cap;
        }
        // All nodes tend to pause at the same time. The random part keeps them from resuming together.
        self.paused_until_ms = now_ms + delay_ms + (conditions.random * delay_ms as f64 / 2.0) as u64;
        own.admitted
    }

    pub fn reset(&mut self) {
        self.history.clear();
        self.paused_until_ms = 0;
        self.resumed_at = 0;
    }
}

impl Quota {
    /// Returns the own count up to which the node may admit now. `left`: hits that nobody has used, as far as known.
    /// `burst_max`: the most hits that one round may add. `peer_demand`: hits per ms that the peers receive.
    pub fn update(
        &mut self,
        own: &OwnCounts,
        (left, burst_max): (f64, u64),
        peer_demand: f64,
        window: AnyWindow,
        conditions: &Conditions,
    ) -> u64 {
        let now_ms = conditions.now_ms;
        let next = Self { round_ms: now_ms, admitted_max: own.admitted, demand_per_ms: own.rate.per_ms() };
        if self.round_ms == 0 {
            // The first round admits nothing: reports that are under way have to arrive first.
            *self = next;
        }
        if now_ms < self.round_ms + conditions.round_interval_ms() {
            return self.admitted_max;
        }
        // Use the lower of the current and the previous demand. A surge in this round may have reached the peers too,
        // but their reports do not show it yet, so each node would take nearly all that is left.
        let own_demand = next.demand_per_ms.min(self.demand_per_ms).max(DEMAND_MIN_PER_MS);
        *self = next;
        // The forecast of an idle peer never quite reaches 0, and must not hold back the last hit.
        if left.round() >= 1.0 {
            // Each node may round its part up, so all nodes together could admit more than is left. While there is time
            // for further rounds, each round therefore gives out only half.
            let portion =
                if peer_demand > 0.0 && conditions.rounds_left(window) >= ROUNDS_FOR_HALVES { 0.5 } else { 1.0 };
            let part = portion * left * own_demand / (own_demand + peer_demand);
            // If the client pauses, every node sees idle peers, so `part` is all that is left. Without the bound, the
            // client's next burst would get that much on each node.
            self.admitted_max += conditions.round_by_chance(part).min(burst_max);
        }
        self.admitted_max
    }

    /// Gives up the rest of the current round's quota.
    pub fn give_up(&mut self, own: &OwnCounts) {
        self.admitted_max = self.admitted_max.min(own.admitted);
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }
}

/// Returns the burst that each node may admit in a window below 10 s before any report of its peers: the limit divided
/// by the number of nodes, but at least `BURST_MIN` if the limit allows it.
pub fn even_part(limit: u64, nodes: u64) -> u64 {
    (limit / nodes.max(1)).max(limit.min(BURST_MIN))
}
