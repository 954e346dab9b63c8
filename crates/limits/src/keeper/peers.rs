//! Decides which peer is asked for which totals, and when.
//!
//! Each process of a peer is asked once for the totals of its own node, which nobody else has completely. The peers that
//! have run longest also send all other totals, among them those of nodes that no longer exist.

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
/// Number of times that a process has to say that it lacks the topic, as those of the release 0.1.0 do. One of the release
/// 0.2.0 says the same while it is overloaded.
const UNKNOWN_MAX: u32 = 4;

/// The peers, and the questions to the latest process of each. Times are monotonic.
#[derive(Default)]
pub(super) struct PeerExchange {
    /// The oldest process first.
    pub list: Vec<KeeperPeer>,
    queries: BTreeMap<String, PeerQueries>,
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
}

impl PeerExchange {
    pub(super) fn set(&mut self, mut peers: Vec<KeeperPeer>) {
        peers.sort_by_key(|peer| peer.incarnation);
        let queries = |&KeeperPeer { ref node_id, incarnation, .. }: &KeeperPeer| {
            let known = self.queries.remove(node_id).filter(|known| known.incarnation == incarnation);
            (node_id.clone(), known.unwrap_or(PeerQueries { incarnation, due_ms: Some(0), ..PeerQueries::default() }))
        };
        self.queries = peers.iter().map(queries).collect();
        self.list = peers;
    }

    /// Returns whether all peers that may run and can be reached have sent their books; `None` if there are none.
    pub(super) fn have_answered(&self) -> Option<bool> {
        let is_awaited = |peer: &&KeeperPeer| matches!(peer.presence, PeerPresence::Connected | PeerPresence::Expected);
        let has_answered = |peer: &KeeperPeer| self.queries.get(&peer.node_id).is_some_and(|it| it.has_answered);
        self.list.iter().filter(is_awaited).map(has_answered).reduce(|all, one| all && one)
    }

    pub(super) fn wake_ms(&self) -> u64 {
        let due_ms = |peer: &KeeperPeer| self.queries.get(&peer.node_id)?.due_ms;
        self.list.iter().filter(is_connected).filter_map(due_ms).min().unwrap_or(u64::MAX)
    }

    /// Adds the questions that are due. `started_ms` is the incarnation of this process.
    pub(super) fn ask(&mut self, started_ms: u64, now_ms: u64, tasks: &mut Vec<KeeperTask>) {
        for KeeperPeer { node_id, incarnation, .. } in self.list.iter().filter(is_connected) {
            if self.queries.get_mut(node_id).and_then(|it| it.due_ms.take_if(|due_ms| *due_ms <= now_ms)).is_none() {
                continue;
            }
            let donors = self.queries.values().filter(|it| it.is_donor && it.incarnation <= *incarnation).count();
            let Some(queries) = self.queries.get_mut(node_id) else { continue };
            queries.is_donor = donors < DONORS && incarnation.saturating_sub(started_ms) < DONOR_LATER_MAX_MS;
            let question = if queries.is_donor { BookQuestion::Whole } else { BookQuestion::Own };
            tasks.push(KeeperTask::Ask { node_id: node_id.clone(), incarnation: *incarnation, question });
        }
    }

    /// Records the end of a call, and plans the next one if it has failed.
    pub(super) fn on_answer(&mut self, node_id: &str, incarnation: u64, error: Option<CallError>, now_ms: u64) {
        let Some(queries) = self.queries.get_mut(node_id).filter(|it| it.incarnation == incarnation) else { return };
        queries.is_donor &= error.is_none();
        queries.unknown += u32::from(error == Some(CallError::Unknown));
        if error.is_some() && queries.unknown < UNKNOWN_MAX {
            let pause_ms = (RETRY_PAUSE_MIN_MS << queries.failures.min(16)).min(RETRY_PAUSE_MAX_MS);
            (queries.due_ms, queries.failures) = (Some(now_ms + pause_ms), queries.failures + 1);
        } else if !std::mem::replace(&mut queries.has_answered, true) && error.is_some() {
            tracing::warn!(peer = node_id, "the peer sends no stored counts: upgrade it, or quotas may admit too much");
        }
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
                let (mut tasks, now_ms) = (Vec::new(), peers.wake_ms());
                peers.ask(1, now_ms, &mut tasks);
                assert_eq!(tasks.len(), 1);
                peers.on_answer("b", 1, *error, now_ms);
                peers.have_answered() == Some(true)
            };
            Vec::from_iter(errors.iter().map(is_final))
        };
        assert_eq!(finals(&[Some(CallError::Busy), Some(CallError::Lost)].repeat(10)), [false; 20]);
        assert_eq!(finals(&[Some(CallError::Unknown), None]), [false, true]);
        assert_eq!(finals(&[Some(CallError::Unknown); 4]), [false, false, false, true]);
    }
}
