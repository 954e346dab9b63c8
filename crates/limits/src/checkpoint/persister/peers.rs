//! Decides which peer is asked for which totals, and when.
//!
//! Each process of a peer is asked once for the totals of its own node, which no other node is sure to have completely.
//! The peers that have run longest are *donors*: they are asked for all totals, including those of nodes that no longer
//! exist. From then on, nodes compare digests in periodic *rounds* (`crate::pacing`). *Eager* rounds come sooner and
//! include more peers.

use std::collections::BTreeMap;

use tidegate_base::backoff::Backoff;
use tidegate_proto::call::CallError;

use crate::checkpoint::persister::events::{BookQuestion, PeerPresence, PersisterPeer, PersisterTask};
use crate::pacing::{CallLane, Rounds};

/// Number of donors: a peer is asked for all totals unless this many older peers have been asked for them.
const DONORS: usize = 2;
/// A peer that started at least this many ms after this process is not asked for all totals, because it got its own
/// from peers that were already running.
const DONOR_LATER_MAX_MS: u64 = 600_000;
/// Backoff between attempts to get a peer's checkpoint. The first pause is short, because the proxy may be waiting to
/// open.
const BACKOFF: Backoff = Backoff::from_ms(50, 60_000);
/// Number of consecutive `CallError::Unknown` answers after which a peer is taken not to support checkpoints. One is
/// not enough, because the first build of 0.2.0 gives the same answer when it is overloaded.
const UNKNOWN_MAX: u32 = 4;
/// Time in ms after which a call whose result has not come is given up.
const CALL_TIMEOUT_MS: u64 = 70_000;
/// Numbers of eager (faster and wider) rounds of comparison after the members have changed, and after new totals have
/// arrived.
const ROUNDS_AFTER_CHANGE: u32 = 5;
const ROUNDS_AFTER_NEWS: u32 = 2;
/// Interval in ms of eager rounds.
const EAGER_INTERVAL_MS: u64 = 2_500;
/// Limits the bandwidth of comparisons: the next round is delayed by 1 ms for every this many bytes of answers.
const BYTES_PER_MS: u64 = 100;

/// The peers, and the state of the calls to the latest process of each. Times are monotonic.
#[derive(Default)]
pub(super) struct PeerExchange {
    /// All peers, the oldest process first.
    pub list: Vec<PersisterPeer>,
    queries: BTreeMap<String, PeerQueries>,
    rounds: Rounds,
    /// Earliest time of the next round, after large answers.
    paused_until_ms: u64,
    /// Whether a peer has listed digests that this node lacks. This node then compares even if it has no counts of its
    /// own.
    is_invited: bool,
}

struct PeerQueries {
    incarnation: u64,
    lane: CallLane,
    /// Number of answers `CallError::Unknown` in a row.
    unknown: u32,
    /// Whether the process has to be asked for its checkpoint.
    is_checkpoint_due: bool,
    /// Whether the process was asked for all totals, and has not failed to send them.
    is_donor: bool,
    /// Whether the process has sent its checkpoint, or never will.
    has_answered: bool,
    /// Whether the peer is unreachable. It is asked again on its return, because it may have counted hits that its
    /// counter table has evicted since.
    was_away: bool,
    /// Time at which the last comparison began.
    compared_ms: u64,
    running: Option<RunningCall>,
}

/// The call whose result is awaited. Only one runs at a time, because a result does not say which call it belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RunningCall {
    Checkpoint,
    Comparison,
    /// A call that began before the checkpoint became due again. Its answer may lack what the peer has counted since.
    Outdated,
}

impl PeerExchange {
    /// Replaces the peers. Returns whether the connection to a process has ended.
    pub(super) fn set(&mut self, mut peers: Vec<PersisterPeer>) -> bool {
        peers.sort_by_key(|peer| peer.incarnation);
        if peers == self.list {
            return false;
        }

        let mut earlier = std::mem::take(&mut self.queries);
        for peer in &peers {
            let known = earlier.remove(&peer.node_id).filter(|known| known.incarnation == peer.incarnation);
            let mut queries = known.unwrap_or_else(|| PeerQueries::new(peer.incarnation));
            queries.on_presence(peer.presence);
            self.queries.insert(peer.node_id.clone(), queries);
        }
        self.rounds.hurry(ROUNDS_AFTER_CHANGE);

        let has_lost_peer = self.list.iter().filter(is_reached).any(|peer| !peers.contains(peer));
        self.list = peers;
        has_lost_peer
    }

    /// Asks each process for its checkpoint as at the start.
    pub(super) fn ask_again(&mut self) {
        for queries in self.queries.values_mut() {
            queries.has_answered = false;
            queries.is_donor = false;
            queries.require_checkpoint();
        }
    }

    /// Makes the next rounds of comparison come sooner. `is_invited`: whether the reason is that a peer has totals that
    /// this node lacks.
    pub(super) fn compare_soon(&mut self, is_invited: bool) {
        self.rounds.hurry(ROUNDS_AFTER_NEWS);
        self.is_invited |= is_invited;
    }

    /// Adds the comparisons that are due to `tasks`. `question` receives `self.is_invited` and builds the request; if
    /// it returns `None`, the round is skipped.
    pub(super) fn compare(
        &mut self,
        question: impl FnOnce(bool) -> Option<BookQuestion>,
        now_ms: u64,
        tasks: &mut Vec<PersisterTask>,
    ) {
        if now_ms < self.compare_due_ms() {
            return;
        }

        let candidates = self.list.iter().filter(is_reached).filter_map(|peer| {
            let queries = self.queries.get(&peer.node_id)?;
            queries.can_compare(now_ms).then_some((queries.compared_ms, peer))
        });
        let peers = self.rounds.begin(candidates.collect(), now_ms);
        let is_invited = self.is_invited;
        self.is_invited &= self.rounds.is_eager();
        if self.list.iter().any(|peer| peer.presence == PeerPresence::Indirect) {
            // Counts for an indirect peer are forwarded by other nodes, and get lost when the route changes. So keep
            // comparing often.
            self.rounds.hurry(1);
        }

        let Some(question) = peers.first().and_then(|_| question(is_invited)) else { return };
        for &PersisterPeer { ref node_id, incarnation, .. } in peers {
            let Some(queries) = self.queries.get_mut(node_id) else { continue };
            queries.lane.begin(now_ms);
            queries.compared_ms = now_ms;
            queries.running = Some(RunningCall::Comparison);
            tasks.push(PersisterTask::Ask { node_id: node_id.clone(), incarnation, question: question.clone() });
        }
    }

    /// Returns whether all peers that may run and can be reached have sent their checkpoints; `None` if there are none.
    pub(super) fn have_answered(&self) -> Option<bool> {
        let is_awaited =
            |peer: &&PersisterPeer| matches!(peer.presence, PeerPresence::Connected | PeerPresence::Expected);
        let has_answered = |peer: &PersisterPeer| self.queries.get(&peer.node_id).is_some_and(|it| it.has_answered);
        self.list.iter().filter(is_awaited).map(has_answered).reduce(|all, one| all && one)
    }

    /// Whether each peer has either left, or is reached and has sent its checkpoint.
    pub(super) fn are_all_heard(&self) -> bool {
        let has_answered =
            |peer: &PersisterPeer| self.queries.get(&peer.node_id).is_some_and(|it| !it.is_checkpoint_due);
        self.list.iter().all(|peer| peer.presence == PeerPresence::Left || is_reached(&peer) && has_answered(peer))
    }

    /// Returns the incarnations of the peers that can be called, by node id.
    pub(super) fn reached(&self) -> BTreeMap<&str, u64> {
        self.list.iter().filter(is_reached).map(|peer| (peer.node_id.as_str(), peer.incarnation)).collect()
    }

    pub(super) fn wake_ms(&self) -> u64 {
        let due_ms = |peer: &PersisterPeer| self.queries.get(&peer.node_id)?.checkpoint_due_ms();
        self.list.iter().filter(is_reached).filter_map(due_ms).fold(self.compare_due_ms(), u64::min)
    }

    fn compare_due_ms(&self) -> u64 {
        self.rounds.due_ms(EAGER_INTERVAL_MS).max(self.paused_until_ms)
    }

    /// Adds to `tasks` the requests for peers' checkpoints that are due. `started_ms` is the incarnation of this
    /// process.
    pub(super) fn ask(&mut self, started_ms: u64, now_ms: u64, tasks: &mut Vec<PersisterTask>) {
        for PersisterPeer { node_id, incarnation, .. } in self.list.iter().filter(is_reached) {
            if self.queries.get(node_id).and_then(PeerQueries::checkpoint_due_ms).is_none_or(|due_ms| due_ms > now_ms) {
                continue;
            }

            let is_older_donor =
                |(id, it): &(&String, &PeerQueries)| *id != node_id && it.is_donor && it.incarnation <= *incarnation;
            let donors = self.queries.iter().filter(is_older_donor).count();
            let Some(queries) = self.queries.get_mut(node_id) else { continue };
            let is_whole =
                !queries.has_answered && donors < DONORS && incarnation.saturating_sub(started_ms) < DONOR_LATER_MAX_MS;
            queries.is_donor |= is_whole;
            queries.running = Some(RunningCall::Checkpoint);
            queries.lane.begin(now_ms);

            let question = if is_whole { BookQuestion::Whole } else { BookQuestion::Own };
            tasks.push(PersisterTask::Ask { node_id: node_id.clone(), incarnation: *incarnation, question });
        }
    }

    /// Records the end of a call with the length of its answer, and plans the next one. Returns whether it was a
    /// comparison.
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
        let call = queries.running.take();
        if call != Some(RunningCall::Checkpoint) {
            queries.lane.reset();
            self.paused_until_ms = self.paused_until_ms.max(now_ms) + len.unwrap_or(0) as u64 / BYTES_PER_MS;
            return call == Some(RunningCall::Comparison);
        }

        queries.is_donor &= error.is_none();
        queries.is_checkpoint_due = error.is_some() && queries.unknown < UNKNOWN_MAX;
        if queries.is_checkpoint_due {
            queries.lane.fail(now_ms);
            return false;
        }

        if error.is_some() && !queries.has_answered {
            tracing::warn!(peer = node_id, "the peer sends no stored counts: upgrade it, or quotas may admit too much");
        }
        queries.lane.reset();
        queries.has_answered = true;
        false
    }
}

impl PeerQueries {
    fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            lane: CallLane::new(BACKOFF, CALL_TIMEOUT_MS),
            unknown: 0,
            is_checkpoint_due: true,
            is_donor: false,
            has_answered: false,
            was_away: false,
            compared_ms: 0,
            running: None,
        }
    }

    fn on_presence(&mut self, presence: PeerPresence) {
        if self.was_away && presence.is_reached() {
            self.require_checkpoint();
        }
        self.was_away = !presence.is_reached();
    }

    /// Schedules a request for the peer's checkpoint. If a call to the peer is running, the request follows it.
    fn require_checkpoint(&mut self) {
        self.is_checkpoint_due = true;
        match &mut self.running {
            Some(call) => *call = RunningCall::Outdated,
            None => self.lane.reset(),
        }
    }

    fn checkpoint_due_ms(&self) -> Option<u64> {
        self.is_checkpoint_due.then_some(self.lane.free_ms())
    }

    fn can_compare(&self, now_ms: u64) -> bool {
        !self.is_checkpoint_due && self.unknown < UNKNOWN_MAX && self.lane.is_free(now_ms)
    }
}

fn is_reached(peer: &&PersisterPeer) -> bool {
    peer.presence.is_reached()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_asked_until_it_sends_its_book_or_keeps_denying_the_topic() {
        let finals = |errors: &[Option<CallError>]| {
            let mut peers = PeerExchange::default();
            peers.set(vec![PersisterPeer { node_id: "b".into(), incarnation: 1, presence: PeerPresence::Connected }]);
            let is_final = |error: &Option<CallError>| {
                let mut tasks = Vec::new();
                let now_ms = peers.queries["b"].lane.free_ms();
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

    #[test]
    fn only_a_call_that_begins_after_a_suspension_ends_the_wait_for_a_peer() {
        for is_comparing in [false, true] {
            let (mut peers, mut tasks) = (PeerExchange::default(), Vec::new());
            peers.set(vec![PersisterPeer { node_id: "b".into(), incarnation: 1, presence: PeerPresence::Connected }]);
            peers.ask(1, 0, &mut tasks);
            if is_comparing {
                peers.on_answer("b", 1, Ok(8), 0);
                peers.compare(|_| Some(BookQuestion::Own), EAGER_INTERVAL_MS, &mut tasks);
            }
            assert_eq!(std::mem::take(&mut tasks).len(), 1 + usize::from(is_comparing));

            peers.ask_again();
            for has_answered in [false, true] {
                peers.ask(1, 5_000, &mut tasks);
                peers.on_answer("b", 1, Ok(8), 5_000);
                assert_eq!(peers.have_answered(), Some(has_answered));
            }
            assert!(matches!(tasks[..], [PersisterTask::Ask { question: BookQuestion::Whole, .. }]), "{tasks:?}");
        }
    }
}
