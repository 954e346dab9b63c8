//! Decides which peer is asked for which totals, and when.
//!
//! Each process of a peer is asked once for the totals of its own node, which nobody else has completely. The peers that
//! have run longest also send all other totals, among them those of nodes that no longer exist. From then on, nodes
//! compare digests: with one peer at a time, and for a while with several after anything that may have left a node behind.

use std::collections::BTreeMap;

use tidegate_proto::call::CallError;

use crate::keeper::events::{BookQuestion, KeeperPeer, KeeperTask, PeerPresence};

/// A peer is asked for all totals unless this many older ones were.
const DONORS: usize = 2;
/// Nor is a process that started this many ms after this one, because it has received the totals of running peers.
const DONOR_LATER_MAX_MS: u64 = 600_000;
/// First and longest pause in ms before a process that has sent no book is asked again.
const RETRY_PAUSE_MIN_MS: u64 = 50;
const RETRY_PAUSE_MAX_MS: u64 = 60_000;
/// Number of times in a row that a process has to say that it lacks a topic. One of the release 0.2.0 says the same while it
/// is overloaded.
const UNKNOWN_MAX: u32 = 4;
/// Time in ms after which a call whose result has not come is given up.
const CALL_MAX_MS: u64 = 70_000;
/// Interval in ms of comparisons.
const COMPARE_INTERVAL_MS: u64 = 30_000;
/// After a change: the number of rounds, their interval in ms, and the number of peers in each.
const EAGER_ROUNDS: u32 = 5;
const EAGER_INTERVAL_MS: u64 = 2_500;
const EAGER_PEERS: usize = 4;
/// A round waits a millisecond for this many bytes that the last ones brought.
const BYTES_PER_MS: u64 = 100;

/// The peers, and the questions to the latest process of each. Times are monotonic.
#[derive(Default)]
pub(super) struct PeerExchange {
    /// The oldest process first.
    pub list: Vec<KeeperPeer>,
    queries: BTreeMap<String, PeerQueries>,
    /// Time of the last round of comparisons, the earliest time of the next, and the number of eager ones to come.
    round_ms: u64,
    paused_until_ms: u64,
    eager_rounds: u32,
    /// Whether a peer has offered parts that this node lacks, so that it compares even without counts.
    is_invited: bool,
}

#[derive(Default)]
struct PeerQueries {
    incarnation: u64,
    /// Number of failures in a row, and of the answers `CallError::Unknown`.
    failures: u32,
    unknown: u32,
    /// Earliest time of the next question, if there is one.
    due_ms: Option<u64>,
    /// Whether the process was asked for all totals, and has not failed to send them.
    is_donor: bool,
    /// Whether the process has sent its book, or never will.
    has_answered: bool,
    /// Whether it was dead or out of reach, and may have counted what the tally no longer has.
    was_away: bool,
    /// Time of the last comparison, and whether that is the call under way.
    compared_ms: u64,
    is_comparing: bool,
}

impl PeerExchange {
    /// Replaces the peers. Returns whether the connection to a process has ended.
    pub(super) fn set(&mut self, mut peers: Vec<KeeperPeer>) -> bool {
        peers.sort_by_key(|peer| peer.incarnation);
        let queries = |&KeeperPeer { ref node_id, incarnation, presence }: &KeeperPeer| {
            let known = self.queries.remove(node_id).filter(|known| known.incarnation == incarnation);
            let mut queries = known.unwrap_or(PeerQueries { incarnation, due_ms: Some(0), ..PeerQueries::default() });
            queries.was_away |= matches!(presence, PeerPresence::Dead | PeerPresence::Indirect);
            if presence == PeerPresence::Connected && std::mem::take(&mut queries.was_away) {
                queries.due_ms = Some(0);
                queries.failures = 0;
            }
            (node_id.clone(), queries)
        };
        self.queries = peers.iter().map(queries).collect();
        self.eager_rounds = EAGER_ROUNDS;
        std::mem::replace(&mut self.list, peers).iter().filter(is_connected).any(|peer| !self.list.contains(peer))
    }

    /// Plans eager rounds. `is_invited`: whether the reason is that a peer has more.
    pub(super) fn compare_soon(&mut self, is_invited: bool) {
        (self.eager_rounds, self.is_invited) = (self.eager_rounds.max(2), self.is_invited || is_invited);
    }

    /// Adds the comparisons that are due. `question` is told whether the node is invited; without an answer, the round is skipped.
    pub(super) fn compare(
        &mut self,
        question: impl FnOnce(bool) -> Option<BookQuestion>,
        now_ms: u64,
        tasks: &mut Vec<KeeperTask>,
    ) {
        if now_ms < self.compare_due_ms() {
            return;
        }
        let count = if self.eager_rounds > 0 { EAGER_PEERS } else { 1 };
        (self.round_ms, self.eager_rounds) = (now_ms, self.eager_rounds.saturating_sub(1));
        let is_invited = self.is_invited;
        self.is_invited &= self.eager_rounds > 0;
        let is_free = |peer: &&KeeperPeer| {
            self.queries.get(&peer.node_id).is_some_and(|it| {
                it.due_ms.is_none()
                    && it.unknown < UNKNOWN_MAX
                    && (!it.is_comparing || it.compared_ms + CALL_MAX_MS <= now_ms)
            })
        };
        let mut peers: Vec<&KeeperPeer> = self.list.iter().filter(is_connected).filter(is_free).collect();
        peers.sort_by_key(|peer| self.queries.get(&peer.node_id).map(|it| it.compared_ms));
        let Some(question) = peers.first().and_then(|_| question(is_invited)) else { return };
        for &KeeperPeer { ref node_id, incarnation, .. } in peers.into_iter().take(count) {
            self.queries.entry(node_id.clone()).and_modify(|it| (it.compared_ms, it.is_comparing) = (now_ms, true));
            tasks.push(KeeperTask::Ask { node_id: node_id.clone(), incarnation, question: question.clone() });
        }
    }

    /// Returns whether all peers that may run and can be reached have sent their books; `None` if there are none.
    pub(super) fn have_answered(&self) -> Option<bool> {
        let is_awaited = |peer: &&KeeperPeer| matches!(peer.presence, PeerPresence::Connected | PeerPresence::Expected);
        let has_answered = |peer: &KeeperPeer| self.queries.get(&peer.node_id).is_some_and(|it| it.has_answered);
        self.list.iter().filter(is_awaited).map(has_answered).reduce(|all, one| all && one)
    }

    pub(super) fn wake_ms(&self) -> u64 {
        let due_ms = |peer: &KeeperPeer| self.queries.get(&peer.node_id)?.due_ms;
        self.list.iter().filter(is_connected).filter_map(due_ms).fold(self.compare_due_ms(), u64::min)
    }

    fn compare_due_ms(&self) -> u64 {
        (self.round_ms + if self.eager_rounds > 0 { EAGER_INTERVAL_MS } else { COMPARE_INTERVAL_MS })
            .max(self.paused_until_ms)
    }

    /// Adds the questions that are due. `started_ms` is the incarnation of this process.
    pub(super) fn ask(&mut self, started_ms: u64, now_ms: u64, tasks: &mut Vec<KeeperTask>) {
        for KeeperPeer { node_id, incarnation, .. } in self.list.iter().filter(is_connected) {
            if self.queries.get(node_id).is_none_or(|it| it.due_ms.is_none_or(|due_ms| due_ms > now_ms)) {
                continue;
            }
            let donors = self.queries.values().filter(|it| it.is_donor && it.incarnation <= *incarnation).count();
            let Some(queries) = self.queries.get_mut(node_id) else { continue };
            let is_whole =
                !queries.has_answered && donors < DONORS && incarnation.saturating_sub(started_ms) < DONOR_LATER_MAX_MS;
            queries.is_donor = queries.is_donor || is_whole;
            queries.is_comparing = false;
            queries.due_ms = Some(now_ms + CALL_MAX_MS);
            let question = if is_whole { BookQuestion::Whole } else { BookQuestion::Own };
            tasks.push(KeeperTask::Ask { node_id: node_id.clone(), incarnation: *incarnation, question });
        }
    }

    /// Records the end of a call with the length of its answer, and plans the next one. Returns whether it was a comparison.
    pub(super) fn on_answer(
        &mut self,
        node_id: &str,
        incarnation: u64,
        len: Result<usize, CallError>,
        now_ms: u64,
    ) -> bool {
        let Some(queries) = self.queries.get_mut(node_id).filter(|it| it.incarnation == incarnation) else {
            return false;
        };
        let error = len.err();
        queries.unknown = if error == Some(CallError::Unknown) { queries.unknown + 1 } else { 0 };
        if std::mem::take(&mut queries.is_comparing) {
            self.paused_until_ms = self.paused_until_ms.max(now_ms) + len.unwrap_or(0) as u64 / BYTES_PER_MS;
            return true;
        }
        queries.is_donor = queries.is_donor && error.is_none();
        queries.due_ms = None;
        if error.is_some() && queries.unknown < UNKNOWN_MAX {
            let pause_ms = (RETRY_PAUSE_MIN_MS << queries.failures.min(16)).min(RETRY_PAUSE_MAX_MS);
            (queries.due_ms, queries.failures) = (Some(now_ms + pause_ms), queries.failures + 1);
        } else if !std::mem::replace(&mut queries.has_answered, true) && error.is_some() {
            tracing::warn!(peer = node_id, "the peer sends no stored counts: upgrade it, or quotas may admit too much");
        }
        false
    }
}

fn is_connected(peer: &&KeeperPeer) -> bool {
    peer.presence == PeerPresence::Connected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_asked_until_it_sends_its_book_or_keeps_denying_the_topic() {
        let finals = |errors: &[Option<CallError>]| {
            let mut peers = PeerExchange::default();
            peers.set(vec![KeeperPeer { node_id: "b".into(), incarnation: 1, presence: PeerPresence::Connected }]);
            let is_final = |error: &Option<CallError>| {
                let (mut tasks, now_ms) = (Vec::new(), peers.queries["b"].due_ms.unwrap_or(0));
                peers.ask(1, now_ms, &mut tasks);
                assert_eq!(tasks.len(), 1);
                peers.on_answer("b", 1, error.map_or(Ok(8), Err), now_ms);
                peers.have_answered() == Some(true)
            };
            Vec::from_iter(errors.iter().map(is_final))
        };
        assert_eq!(finals(&[Some(CallError::Busy), Some(CallError::Lost)].repeat(10)), [false; 20]);
        assert_eq!(finals(&[Some(CallError::Unknown), None]), [false, true]);
        assert_eq!(finals(&[Some(CallError::Unknown); 4]), [false, false, false, true]);
    }
}
