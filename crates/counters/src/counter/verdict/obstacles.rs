//! Finds what stands in the way of a request on each node.

use crate::counter::consumption::credits::Credits;
use crate::counter::period::Consistency;
use crate::counter::verdict::room::{NodeReading, NodeRoom};
use crate::counter::verdict::rule::{LimitPrice, LimitRule};
use crate::counter::verdict::survey::CounterSurvey;

/// What one limit would do with the next request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitVerdict {
    /// The room that the request needs; `None` if that depends on a prompt, and no node has seen a call.
    pub need: Option<u64>,
    /// Empty if every node that has answered has room.
    pub obstacles: Vec<LimitObstacle>,
}

/// Why some nodes lack the room for a request. The numbers are those of the first of them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitObstacle {
    pub cause: ObstacleCause,
    /// Whether the request waits in a queue instead of being refused.
    pub is_queued: bool,
    pub nodes: Vec<String>,
    /// Whether these are all nodes that have answered.
    pub is_everywhere: bool,
    /// The units that the counts leave.
    pub left: u64,
    /// The part of `left` that running requests take.
    pub taken: u64,
    /// Cluster time in Unix ms at which the counts have room again; `None` unless they are the cause.
    pub room_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObstacleCause {
    /// The counts leave less than the request needs.
    Counts,
    /// Running requests take the rest.
    InFlight,
    /// The counts of a strict limit have room, but the node cannot obtain the permits.
    Permits,
    /// The node spends no permits of a strict limit now.
    Closed,
    /// The rest is kept for peers that do not report.
    Forecast,
}

impl CounterSurvey {
    /// Applies a rule to the room of each node. `lacks_nodes` is whether a member has not answered.
    pub fn verdict(&self, rule: &LimitRule, credits: &Credits, lacks_nodes: bool) -> LimitVerdict {
        let need = match rule.price {
            LimitPrice::Units(units) => Some(units),
            LimitPrice::OfCall => self.by_node.values().filter_map(|it| it.room?.need).max().map(|need| need.units),
        };
        let units = need.unwrap_or(1);
        let figures = self.figures(credits, 0);

        let mut obstacles: Vec<LimitObstacle> = Vec::new();
        for (node, reading) in &self.by_node {
            let mut room = reading.room.unwrap_or_else(|| self.room_by_counts(node, reading, credits));
            if self.meter.consistency == Consistency::Strict {
                // A node may lack the counts and the holds of its peers, but it lacks their permits all the same.
                room.left = room.left.min(figures.free + figures.absent + figures.held);
                room.taken = room.taken.max(figures.held.min(room.left.saturating_sub(figures.free)));
            }
            let Some(cause) = self.cause((&room, reading), rule, units, lacks_nodes) else { continue };

            let wait_ms =
                (cause == ObstacleCause::Counts).then(|| self.wait_ms(node, reading, credits, units)).flatten();
            let is_queued = reading.counts.waiting < rule.queue_len
                || wait_ms.is_some_and(|wait_ms| u128::from(wait_ms) < rule.patience.as_millis());
            match obstacles.iter_mut().find(|it| it.cause == cause && it.is_queued == is_queued) {
                Some(obstacle) => obstacle.nodes.push(node.clone()),
                None => obstacles.push(LimitObstacle {
                    cause,
                    is_queued,
                    nodes: vec![node.clone()],
                    is_everywhere: false,
                    left: room.left,
                    taken: room.taken,
                    room_at_ms: wait_ms.map(|wait_ms| self.at_ms.saturating_add(wait_ms)),
                }),
            }
        }

        for obstacle in &mut obstacles {
            obstacle.is_everywhere = obstacle.nodes.len() == self.by_node.len();
        }
        LimitVerdict { need, obstacles }
    }

    fn cause(
        &self,
        (room, reading): (&NodeRoom, &NodeReading),
        rule: &LimitRule,
        units: u64,
        lacks_nodes: bool,
    ) -> Option<ObstacleCause> {
        // A free request passes every limit.
        if units == 0 {
            return None;
        }
        if room.left < units {
            return Some(ObstacleCause::Counts);
        }
        let free = room.left.saturating_sub(room.taken);
        if free < units {
            return Some(ObstacleCause::InFlight);
        }
        if self.meter.consistency != Consistency::Strict {
            // Among connected nodes, a request that only the forecast blocks waits for the reports, and then passes.
            let is_kept = lacks_nodes && free.saturating_sub(room.forecast) < units;
            return is_kept.then_some(ObstacleCause::Forecast);
        }

        if room.is_closed {
            return Some(ObstacleCause::Closed);
        }
        let may_fetch = rule.awaits_permits && !room.is_cut_off;
        let permits = if may_fetch { self.sum(|reading| reading.counts.spare) } else { reading.counts.spare };
        (permits < units).then_some(ObstacleCause::Permits)
    }

    /// Returns the room of a node before 0.6.0, which reports only its counts.
    fn room_by_counts(&self, node: &str, reading: &NodeReading, credits: &Credits) -> NodeRoom {
        let limit = self.meter.limit;
        if self.meter.period.is_none() {
            let is_local = self.meter.consistency == Consistency::Local;
            let taken = if is_local { reading.counts.own[0] } else { self.sum(|reading| reading.counts.own[0]) };
            return NodeRoom { left: limit, taken, ..NodeRoom::default() };
        }
        let credit = self.weighted(self.credited(credits, Some(node)));
        let usage = self.weighted(self.deciding_counts(reading));
        NodeRoom { left: limit.saturating_add(credit).saturating_sub(usage), ..NodeRoom::default() }
    }

    /// Returns the time in ms until the counts of a node leave `units`; `None` if they exceed the whole limit.
    fn wait_ms(&self, node: &str, reading: &NodeReading, credits: &Credits, units: u64) -> Option<u64> {
        let (_, window) = self.counter().filter(|_| units <= self.meter.limit)?;
        if !window.period.is_sliding() {
            return Some(window.end_s().saturating_mul(1000).saturating_sub(self.at_ms));
        }
        let counts = self.deciding_counts(reading);
        let credited = self.credited(credits, Some(node));
        let counts = self.in_windows([0, 1].map(|at| counts[at].saturating_sub(credited[at])))?;
        Some(counts.wait_ms(self.meter.limit - units + 1))
    }

    fn deciding_counts(&self, reading: &NodeReading) -> [u64; 2] {
        if self.meter.consistency == Consistency::Local { reading.counts.own } else { reading.counts.total }
    }
}
