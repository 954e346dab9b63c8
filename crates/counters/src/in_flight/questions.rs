//! The methods through which the exchange of amounts in flight asks and answers the questions of `barrier`.

use std::sync::Arc;

use tidegate_base::lock::Lock;

use crate::burst::RegionLayout;
use crate::in_flight::{InProgress, PeerAmounts, node_hash};

impl InProgress {
    /// Whether a request waits for the confirmation of a report, as of the last call of `report`.
    #[doc(hidden)]
    pub fn is_question_due(&self) -> bool {
        self.barrier.locked().is_question_due
    }

    /// Returns the questions that peers have asked since the last call, each with the hash of the peer's id. Their
    /// answers have to follow the result of the next call of `report`.
    #[doc(hidden)]
    pub fn take_questions(&self) -> Vec<(u64, u64)> {
        std::mem::take(&mut self.barrier.locked().unanswered).into_iter().collect()
    }

    pub(crate) fn set_round_trip_ms(&self, round_trip_ms: u64) {
        self.barrier.locked().round_trip_ms = round_trip_ms;
    }

    pub(crate) fn set_layout<'a>(&self, layout: RegionLayout, neighbours: impl Iterator<Item = &'a str>) {
        let neighbours: Arc<[u64]> = neighbours.map(node_hash).collect();
        for shard in &self.shards {
            let around = &mut shard.locked().around;
            around.layout = layout;
            around.neighbours = Arc::clone(&neighbours);
        }
    }
}

impl PeerAmounts {
    /// Records a question of the peer. Its earlier reports must have been received.
    #[doc(hidden)]
    pub fn receive_question(&mut self, asked_ms: u64) {
        self.table.barrier.locked().unanswered.insert(self.peer, asked_ms);
        self.table.signal.raise();
    }

    /// Records the peer's answer to the question of the node with the hash `asker`. Every answer, also one to another
    /// node, shows that the peer's release answers questions.
    #[doc(hidden)]
    pub fn receive_answer(&mut self, asker: u64, asked_ms: u64) {
        let is_mine = self.table.shards[0].locked().around.lottery.is_some_and(|lottery| lottery.me == asker);
        let mut barrier = self.table.barrier.locked();
        let answered_ms = barrier.answered.entry(self.peer).or_default().get_or_insert(0);
        if is_mine {
            *answered_ms = asked_ms;
        }
    }
}
