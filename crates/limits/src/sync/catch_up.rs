//! Tells a process that was suspended when the counts that its peers have sent meanwhile have arrived.
//!
//! QUIC sends new data before it notices that old packets were lost, so no call can show that. But the frames with
//! counts are processed in the order of their streams. So the process asks a question about no counter, and each peer
//! answers on such a stream, behind all that it has sent before.

use crate::sync::batch::{Remark, SlotGroups, question_number};
use crate::sync::sources::{CountSource, SourceIndex};
use crate::sync::{CounterSync, SyncOutput};

/// The key of a question or an answer that is about no counter.
pub(super) const NO_COUNTER: u64 = 0;

/// A question to one peer whose answer is awaited.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    pub number: u64,
    /// Whether the question was sent on the present connection.
    pub is_asked: bool,
}

impl CounterSync {
    /// Makes `has_peer_slots` false until the peers have confirmed that no counts are under way. `poll` has to follow.
    #[doc(hidden)]
    pub fn resume(&mut self, now_ms: u64) {
        for source in self.sources.all_mut().filter(|source| source.answers) {
            source.catch_up = Some(CatchUp { number: question_number(now_ms), is_asked: false });
        }
    }

    pub(super) fn ask_for_catch_up(&mut self, now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        let take_due = |source: &mut CountSource| {
            let catch_up = source.catch_up.as_mut().filter(|it| source.connected && !it.is_asked)?;
            catch_up.is_asked = true;
            Some((source.node_id.clone(), catch_up.number))
        };
        for (peer, number) in Vec::from_iter(self.sources.all_mut().filter_map(take_due)) {
            let mut question = SlotGroups::default();
            question.add_remark(Remark::Question, 0, NO_COUNTER, number);
            self.send(vec![peer], question.into_counts(now_ms, 0), false, outputs);
        }
    }

    pub(super) fn answer_catch_up(
        &mut self,
        peer: SourceIndex,
        number: u64,
        now_ms: u64,
        outputs: &mut Vec<SyncOutput>,
    ) {
        let Some(node_id) = self.sources.source(peer).map(|source| source.node_id.clone()) else { return };
        // The peer has missed frames, and the answer has to follow their replacement.
        if self.resync.awaits(&node_id) {
            self.unanswered.insert((peer, NO_COUNTER), (0, number));
            return;
        }

        // The latest counts of hot counters were sent as datagrams, which are not repeated.
        let mut answer = self.hot_slots();
        answer.add_remark(Remark::Answer, 0, NO_COUNTER, number);
        self.send(vec![node_id], answer.into_counts(now_ms, 0), false, outputs);
    }
}
