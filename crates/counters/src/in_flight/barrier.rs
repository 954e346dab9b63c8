//! Finds out up to which time the peers have received this node's reports of slots (`burst`).
//!
//! The reports of a node reach each peer in order. So one *question* among them covers all subjects: its answer shows that
//! the peer has applied every earlier report, and follows the peer's own reports of that moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::burst::{RegionLayout, answer_timeout_ms};
use crate::in_flight::homes::SlotHomes;
use crate::in_flight::share::Lottery;

/// The questions between this node and its peers. A question is identified by the cluster time in ms at which it was
/// sent, and a peer by the hash of its id.
#[derive(Default)]
pub(crate) struct Barrier {
    pub round_trip_ms: u64,
    /// The last question that each peer with a stream has answered. `None` for a peer of a release without answers.
    pub answered: BTreeMap<u64, Option<u64>>,
    /// The last question of each peer that this node has yet to answer.
    pub unanswered: BTreeMap<u64, u64>,
    /// Whether a request waits for the confirmation of a report.
    pub is_question_due: bool,
}

/// What the slots of all subjects in a shard are divided by.
#[derive(Default)]
pub(crate) struct Surroundings {
    /// Decides which nodes get the slots left over from an equal division. `None` until `InProgress::join` is called.
    pub lottery: Option<Lottery>,
    pub layout: RegionLayout,
    /// The hashes of the ids of the peers in this node's region.
    pub neighbours: Arc<[u64]>,
    pub confirmed: ConfirmedUntil,
    pub homes: SlotHomes,
}

/// The cluster times in ms up to which all peers, and all neighbours, have received this node's reports.
#[derive(Clone, Copy, Default)]
pub(crate) struct ConfirmedUntil {
    pub by_all_ms: u64,
    pub by_neighbours_ms: u64,
}

impl Barrier {
    pub(crate) fn confirmed(&self, neighbours: &[u64], now_ms: u64) -> ConfirmedUntil {
        let by_time_ms = now_ms.saturating_sub(self.round_trip_ms);
        let timed_out_ms = now_ms.saturating_sub(answer_timeout_ms(self.round_trip_ms));
        let until_ms = |answer: &Option<u64>| match *answer {
            // A question from the future was asked before the clock went back.
            Some(asked_ms) if asked_ms > now_ms => timed_out_ms,
            Some(asked_ms) => asked_ms.max(timed_out_ms),
            None => by_time_ms,
        };

        let of_neighbours = neighbours.iter().filter_map(|peer| self.answered.get(peer));
        ConfirmedUntil {
            by_all_ms: self.answered.values().map(until_ms).min().unwrap_or(now_ms),
            by_neighbours_ms: of_neighbours.map(until_ms).min().unwrap_or(now_ms),
        }
    }
}
