//! Asks each process of a peer once for its count book.
//!
//! Each peer sends the totals of its own node, which nobody else has completely. The peers that have run longest also
//! send all other totals, among them those of nodes that no longer exist.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};
use tidegate_core::clock::until_next;
use tidegate_core::lock::Lock;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::node::counts::keeper::CountKeeper;
use crate::node::counts::shared::SharedCounts;
use tidegate_cluster::core::view::{ClusterView, Member, MemberState};
use tidegate_limits::books::{CountBook, CountingProcess};

/// Topic of the queries for a count book.
pub(super) const BOOK_TOPIC: &str = "count_book";
/// A peer is asked for all totals unless this many older ones were.
const DONORS: usize = 2;
/// Nor is a process that started this many ms after this one, because it has received the totals of running peers.
const DONOR_LATER_MAX_MS: u64 = 600_000;
/// Interval at which the members are checked for new processes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of queries to a process that sends no book, and the pause between them. The release 0.1.0 never sends one.
const TRIES_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Bounds of an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const ANSWER_LEN_MAX: usize = 256 << 20;

/// Arguments of a query.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct BookQuery {
    /// Whether the totals of other nodes are wanted too.
    pub whole: bool,
}

/// The queries to the latest process of a peer.
struct PeerQueries {
    incarnation: u64,
    tries: u32,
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
    book: Option<CountBook>,
}

pub(super) async fn run(counts: Arc<SharedCounts>) {
    let (mut peers, mut running) = (BTreeMap::new(), JoinSet::new());
    loop {
        ask_new_processes(&counts, &counts.cluster.view(), &mut peers, &mut running);
        tokio::select! {
            Some(first) = running.join_next() => {
                let ended = std::iter::once(first).chain(std::iter::from_fn(|| running.try_join_next()));
                let answers = ended.flatten().collect();
                merge(&counts, answers, &mut peers).await;
            }
            () = counts.peers_changed.notified() => {}
            () = sleep(until_next(CHECK_INTERVAL)) => {}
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
            let new = PeerQueries {
                incarnation: member.incarnation,
                tries: 0,
                due: Some(Instant::now()),
                is_donor: false,
                has_sent_book: false,
            };
            (member.node_id.clone(), known.unwrap_or(new))
        };
        let current: BTreeMap<String, PeerQueries> = members.iter().map(entry).collect();
        *peers = current;
        counts.answered.locked().retain(|node_id, _| peers.contains_key(node_id));
    }
    let is_due = |peer: &PeerQueries| peer.due.is_some_and(|due| due <= Instant::now());
    members.retain(|member| member.state == MemberState::Alive && peers.get(&member.node_id).is_some_and(is_due));
    members.sort_by_key(|member| member.incarnation);
    let started = view.nodes.first().map_or(0, |me| me.incarnation);
    for Member { node_id, incarnation, .. } in members {
        let donors = peers.values().filter(|peer| peer.is_donor && peer.incarnation <= *incarnation).count();
        let is_whole = donors < DONORS && incarnation.saturating_sub(started) < DONOR_LATER_MAX_MS;
        let arguments = serde_json::to_vec(&BookQuery { whole: is_whole }).unwrap_or_default();
        let Some(parts) = counts.cluster.query_peer(node_id, BOOK_TOPIC, arguments) else { continue };
        if let Some(peer) = peers.get_mut(node_id) {
            (peer.tries, peer.due, peer.is_donor) = (peer.tries + 1, None, is_whole);
        }
        let (node_id, incarnation) = (node_id.clone(), *incarnation);
        running.spawn(async move {
            let book = timeout(ANSWER_TIMEOUT, receive(parts)).await.ok().flatten();
            BookAnswer { node_id, incarnation, is_whole, book }
        });
    }
}

/// Returns the book in the parts of an answer; `None` if they are no complete book.
async fn receive(mut parts: BoxStream<'static, Vec<u8>>) -> Option<CountBook> {
    let mut bytes = Vec::new();
    while let Some(part) = parts.next().await {
        (bytes.len() + part.len() <= ANSWER_LEN_MAX).then(|| bytes.extend(part))?;
    }
    spawn_blocking(move || CountBook::decode(&mut &bytes[..]).ok()).await.ok()?
}

async fn merge(counts: &SharedCounts, answers: Vec<BookAnswer>, peers: &mut BTreeMap<String, PeerQueries>) {
    let (mut books, mut answered, mut has_whole) = (Vec::new(), Vec::new(), false);
    for BookAnswer { node_id, incarnation, is_whole, book } in answers {
        if let Some(peer) = peers.get_mut(&node_id).filter(|peer| peer.incarnation == incarnation) {
            peer.has_sent_book = book.is_some();
            peer.is_donor &= peer.has_sent_book;
            peer.due = (book.is_none() && peer.tries < TRIES_MAX).then(|| Instant::now() + RETRY_PAUSE);
            answered.push((node_id, incarnation));
        }
        has_whole |= is_whole && book.is_some();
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
    counts.answered.locked().extend(answered);
}
