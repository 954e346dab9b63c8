//! Asks each process of a peer once for its count book.
//!
//! Each peer sends the totals of its own node, which nobody else has completely. The peers that have run longest also
//! send all other totals, among them those of nodes that no longer exist.

use std::collections::BTreeMap;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff};
use tidegate_cluster::core::view::{ClusterView, Member, MemberState, Reachability};
use tidegate_core::order::Order;
use tidegate_core::supervisor::retry_pauses;
use tidegate_limits::books::{CountBook, CountingProcess};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::BookQuery;
use tidegate_proto::call::topics::COUNT_BOOK;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};

use crate::node::counts::keeper::CountKeeper;
use crate::node::counts::shared::SharedCounts;

/// A peer is asked for all totals unless this many older ones were.
const DONORS: usize = 2;
/// Nor is a process that started this many ms after this one, because it has received the totals of running peers.
const DONOR_LATER_MAX_MS: u64 = 600_000;
/// First and longest pause before a process that has sent no book is asked again.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Number of times that a process has to say that it lacks the topic, as those of the release 0.1.0 do. One of the release
/// 0.2.0 says the same while it is overloaded.
const UNKNOWN_MAX: u32 = 4;

/// The queries to the latest process of a peer.
struct PeerQueries {
    incarnation: u64,
    pauses: ExponentialBackoff,
    /// Number of the answers `CallError::Unknown`.
    unknown: u32,
    /// Earliest time of the next query; `None` while one is under way, and after the last.
    due: Option<Instant>,
    /// Whether the process was asked for all totals, and has not failed to send them.
    is_donor: bool,
    has_sent_book: bool,
}

/// The end of one query.
struct BookAnswer {
    node_id: String,
    incarnation: u64,
    is_whole: bool,
    book: Result<CountBook, CallError>,
}

pub(super) async fn run(counts: &SharedCounts) {
    let (mut peers, mut running, mut changes) = (BTreeMap::new(), JoinSet::new(), counts.cluster.member_changes());
    loop {
        let now = Instant::now();
        ask_new_processes(counts, &counts.cluster.view(), &mut peers, &mut running);
        // A peer that is due already is not connected, and its return is a change.
        let next_due = peers.values().filter_map(|peer| peer.due).filter(|due| *due > now).min();
        tokio::select! {
            Some(first) = running.join_next() => {
                let ended = std::iter::once(first).chain(std::iter::from_fn(|| running.try_join_next()));
                let answers = ended.flatten().collect();
                merge(counts, answers, &mut peers).await;
            }
            () = changes.next() => {}
            () = sleep_until(next_due.unwrap_or(now)), if next_due.is_some() => {}
        }
    }
}

fn ask_new_processes(
    counts: &SharedCounts,
    view: &ClusterView,
    peers: &mut BTreeMap<String, PeerQueries>,
    running: &mut JoinSet<BookAnswer>,
) {
    let is_known =
        |member: &Member| peers.get(&member.node_id).is_some_and(|peer| peer.incarnation == member.incarnation);
    let mut members: Vec<&Member> = view.nodes.iter().skip(1).collect();
    if peers.len() != members.len() || !members.iter().all(|member| is_known(member)) {
        let entry = |member: &&Member| {
            let known = peers.remove(&member.node_id).filter(|peer| peer.incarnation == member.incarnation);
            (member.node_id.clone(), known.unwrap_or_else(|| PeerQueries::new(member.incarnation)))
        };
        let current: BTreeMap<String, PeerQueries> = members.iter().map(entry).collect();
        *peers = current;
        counts.answered.send_modify(|answered| answered.retain(|node_id, _| peers.contains_key(node_id)));
    }
    let is_connected = |member: &Member| member.state == MemberState::Alive && member.reachable == Reachability::Direct;
    let is_due = |peer: &PeerQueries| peer.due.is_some_and(|due| due <= Instant::now());
    members.retain(|member| is_connected(member) && peers.get(&member.node_id).is_some_and(is_due));
    members.order_by_key(|member| member.incarnation);
    let started = view.nodes.first().map_or(0, |me| me.incarnation);
    for Member { node_id, incarnation, .. } in members {
        let donors = peers.values().filter(|peer| peer.is_donor && peer.incarnation <= *incarnation).count();
        let is_whole = donors < DONORS && incarnation.saturating_sub(started) < DONOR_LATER_MAX_MS;
        let answer = counts.cluster.call(COUNT_BOOK, node_id, &BookQuery { whole: is_whole });
        if let Some(peer) = peers.get_mut(node_id) {
            (peer.due, peer.is_donor) = (None, is_whole);
        }
        let (node_id, incarnation) = (node_id.clone(), *incarnation);
        running.spawn(async move { BookAnswer { node_id, incarnation, is_whole, book: decode(answer.await).await } });
    }
}

async fn decode(answer: Result<Vec<u8>, CallError>) -> Result<CountBook, CallError> {
    let bytes = answer?;
    spawn_blocking(move || CountBook::decode(&mut &bytes[..]).ok()).await.ok().flatten().ok_or(CallError::Lost)
}

impl PeerQueries {
    fn new(incarnation: u64) -> Self {
        let pauses = retry_pauses(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX).build();
        Self { incarnation, pauses, unknown: 0, due: Some(Instant::now()), is_donor: false, has_sent_book: false }
    }

    /// Plans the next call. Returns whether there is nothing more to wait for.
    fn on_answer(&mut self, answer: Result<(), CallError>) -> bool {
        self.has_sent_book = answer.is_ok();
        self.is_donor &= self.has_sent_book;
        self.unknown += u32::from(answer == Err(CallError::Unknown));
        let is_final = self.has_sent_book || self.unknown >= UNKNOWN_MAX;
        self.due = self.pauses.next().filter(|_| !is_final).map(|pause| Instant::now() + pause);
        is_final
    }
}

async fn merge(counts: &SharedCounts, answers: Vec<BookAnswer>, peers: &mut BTreeMap<String, PeerQueries>) {
    let (mut books, mut answered, mut has_whole) = (Vec::new(), Vec::new(), false);
    for BookAnswer { node_id, incarnation, is_whole, book } in answers {
        let peer = peers.get_mut(&node_id).filter(|peer| peer.incarnation == incarnation);
        if peer.is_some_and(|peer| peer.on_answer(book.as_ref().map(drop).map_err(|error| *error))) {
            if book.is_err() {
                tracing::warn!(
                    peer = node_id,
                    "the peer sends no stored counts: upgrade it, or quotas may admit too much"
                );
            }
            answered.push((node_id, incarnation));
        }
        has_whole |= is_whole && book.is_ok();
        books.extend(book);
    }
    let senders = peers.iter().filter(|(_, peer)| peer.has_sent_book);
    let storing = senders.map(|(node_id, peer)| CountingProcess::id_of(node_id, peer.incarnation)).collect();
    // The comparison with the database covers what was merged before it.
    let is_for_database = has_whole && *counts.has_database_counts.borrow();
    let learn = move |keeper: &mut CountKeeper| {
        keeper.storing_peers = storing;
        let changed = keeper.learn(books);
        if is_for_database {
            keeper.queue_for_database(changed);
        }
    };
    counts.with_keeper(learn).await;
    counts.answered.send_modify(|all| all.extend(answered));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_asked_until_it_sends_its_book_or_keeps_denying_the_topic() {
        let finals = |answers: &[Result<(), CallError>]| {
            let mut peer = PeerQueries::new(1);
            let is_final = |answer: &_| (peer.on_answer(*answer), peer.due.is_none());
            Vec::from_iter(
                answers.iter().map(is_final).inspect(|(a, b)| assert_eq!(a, b)).map(|(is_final, _)| is_final),
            )
        };
        assert_eq!(finals(&[Err(CallError::Busy), Err(CallError::Lost)].repeat(10)), [false; 20]);
        assert_eq!(finals(&[Err(CallError::Unknown), Ok(())]), [false, true]);
        assert_eq!(finals(&[Err(CallError::Unknown); 4]), [false, false, false, true]);
    }
}
