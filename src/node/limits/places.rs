//! Exchanges the numbers of requests in progress between nodes.
//!
//! While the configuration limits the requests in progress of the cluster, a node keeps one query open to each peer.
//! The answer begins with all reports of the peer and continues with the changes. The reports count exactly as long as
//! the answer lasts, so the places of a node that dies or is cut off become free without a message.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use serde_json::json;
use tidegate_core::clock::unix_ms;
use tidegate_plugins::traffic::{concurrency_limiting, connection_limiting, rate_limiting_advanced};
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};

use tidegate_cluster::core::view::{Cluster, IN_PROGRESS_TOPIC, MemberState};
use tidegate_core::entity::Kind;
use tidegate_limits::places::{InProgress, PeerPlaces, PlaceReport};
use tidegate_store::ledger::Ledger;

/// Minimum pause between two reports, and the pause for each peer that receives them if that is more.
const REPORT_PAUSE_MIN: Duration = Duration::from_millis(20);
const REPORT_PAUSE_PER_PEER: Duration = Duration::from_millis(2);
/// Pause for each byte that a report sends to each peer. All reports together so take at most 1 MB per second.
const REPORT_PAUSE_PER_BYTE: Duration = Duration::from_micros(1);
/// Maximum number of subjects in one part of an answer, which then has less than 200 KB.
const PART_LEN: usize = 4_096;
/// Maximum number of parts that wait for a slow peer. Beyond that its answer ends, and it asks again.
const WAITING_PARTS_MAX: usize = 128;
/// An empty part is sent after this time without changes.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The places of a peer are freed after this time without a part.
const LEASE: Duration = Duration::from_secs(6);
/// Interval at which the configuration and the list of peers are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before a peer is asked again that did not answer, for example because its version lacks the topic.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The reports of this node, for the peers that ask for them.
#[derive(Clone)]
pub(super) struct PlaceFeed {
    table: Arc<InProgress>,
    parts: broadcast::Sender<Arc<[u8]>>,
}

impl PlaceFeed {
    pub(super) fn new(node_id: &str, table: Arc<InProgress>) -> Self {
        table.join(node_id);
        Self { table, parts: broadcast::Sender::new(WAITING_PARTS_MAX) }
    }

    /// Sends the changed reports to all subscribers, without end.
    pub(super) async fn run(self) {
        loop {
            self.table.changed().await;
            let (peers, mut bytes) = (self.parts.receiver_count() as u32, 0);
            for part in self.table.report(unix_ms()).chunks(PART_LEN).map(encode) {
                bytes += part.len() as u32;
                let _ = self.parts.send(part.into());
            }
            let pause = REPORT_PAUSE_PER_PEER.max(REPORT_PAUSE_PER_BYTE * bytes) * peers;
            sleep(pause.max(REPORT_PAUSE_MIN)).await;
        }
    }

    /// Returns the answer to a peer's query.
    pub(super) fn subscribe(&self) -> BoxStream<'static, Vec<u8>> {
        // The subscription begins before the reports are read, so no change is lost between the two.
        let changes = stream::unfold(self.parts.subscribe(), |mut parts| async move {
            match timeout(KEEP_ALIVE, parts.recv()).await {
                Ok(part) => Some((part.ok()?.to_vec(), parts)),
                Err(_) => Some((encode(&[]), parts)),
            }
        });
        let all: Vec<_> = self.table.reported().chunks(PART_LEN).map(encode).collect();
        stream::iter(all).chain(changes).boxed()
    }
}

/// Receives the reports of all peers whenever the configuration needs them. Ends when the ledger is closed.
pub(crate) async fn follow_peers(ledger: Arc<Ledger>, cluster: Arc<dyn Cluster>, table: Arc<InProgress>) {
    if !cluster.view().has_mesh() {
        return;
    }
    let (mut revisions, mut need) = (ledger.revisions(), Need::default());
    let (mut followed, mut answers) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        revisions.borrow_and_update();
        if need.check(&ledger) {
            let peers = cluster.view().nodes.into_iter().skip(1).filter(|peer| peer.state == MemberState::Alive);
            for peer in peers.map(|peer| peer.node_id) {
                if !followed.contains(&peer)
                    && let Some(parts) = cluster.query_peer(&peer, IN_PROGRESS_TOPIC, Vec::new())
                {
                    followed.insert(peer.clone());
                    let places = table.peer(&peer);
                    answers.push(async move {
                        receive(parts, places).await;
                        peer
                    });
                }
            }
        } else {
            followed.clear();
            answers.clear();
            if revisions.changed().await.is_err() {
                return;
            }
        }
        tokio::select! {
            Some(peer) = answers.next() => drop(followed.take(&peer)),
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Whether the configuration limits the requests in progress of the cluster.
#[derive(Default)]
struct Need {
    /// Digest of the plugin entities from which `exists` was computed.
    digest: Option<u128>,
    exists: bool,
}

impl Need {
    fn check(&mut self, ledger: &Ledger) -> bool {
        let changed = ledger.read(|catalog| {
            let digest = catalog.digest(Kind::PLUGINS);
            (self.digest.replace(digest) != Some(digest)).then(|| Vec::from_iter(catalog.all(Kind::PLUGINS).cloned()))
        });
        if let Some(plugins) = changed {
            self.exists = plugins.iter().any(|plugin| {
                concurrency_limiting::is_shared(plugin)
                    || connection_limiting::is_shared(plugin)
                    || rate_limiting_advanced::has_shared_queue(plugin)
            });
        }
        self.exists
    }
}

/// Stores the reports of a peer until its answer ends, stalls or is invalid.
async fn receive(mut parts: BoxStream<'static, Vec<u8>>, mut places: PeerPlaces) {
    let mut has_answered = false;
    while let Ok(Some(part)) = timeout(LEASE, parts.next()).await
        && let Ok(reports) = serde_json::from_slice::<Vec<(u64, u32, u32)>>(&part)
    {
        has_answered = true;
        reports.into_iter().for_each(|(subject, held, wanted)| places.receive(subject, PlaceReport { held, wanted }));
    }
    drop((parts, places));
    sleep(if has_answered { CHECK_INTERVAL } else { RETRY_PAUSE }).await;
}

fn encode(reports: &[(u64, PlaceReport)]) -> Vec<u8> {
    let rows: Vec<_> = reports.iter().map(|(subject, report)| (subject, report.held, report.wanted)).collect();
    json!(rows).to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_limits::places::{PlaceLimit, PlaceOutcome};

    const ONE: PlaceLimit = PlaceLimit { places: 1, queue_len: 0, is_shared: true };

    fn feed(node_id: &str) -> PlaceFeed {
        let feed = PlaceFeed::new(node_id, Arc::default());
        tokio::spawn(feed.clone().run());
        feed
    }

    async fn is_free_after(wait: Duration, feed: &PlaceFeed) -> bool {
        sleep(wait).await;
        matches!(feed.table.take(7, ONE), PlaceOutcome::Taken(..))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_subscriber_gets_the_places_that_are_held_and_then_the_changes() {
        let (here, there) = (feed("here"), feed("there"));
        let place = there.table.take(7, ONE);
        sleep(KEEP_ALIVE).await;
        tokio::spawn(receive(there.subscribe(), here.table.peer("there")));
        assert!(!is_free_after(LEASE * 3, &here).await);
        drop(place);
        assert!(is_free_after(REPORT_PAUSE_MIN * 2, &here).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_places_of_a_peer_are_freed_when_it_is_silent_or_sends_nonsense() {
        let here = feed("here");
        let answer = |parts: &[&str]| {
            let parts: Vec<_> = parts.iter().map(|part| part.as_bytes().to_vec()).collect();
            receive(stream::iter(parts).chain(stream::pending()).boxed(), here.table.peer("there"))
        };
        tokio::spawn(answer(&["[[7,1,1]]"]));
        assert!(!is_free_after(LEASE / 2, &here).await);
        assert!(is_free_after(LEASE, &here).await);
        tokio::spawn(answer(&["[[7,1,1]]", "[[7,-1]]"]));
        assert!(is_free_after(CHECK_INTERVAL, &here).await);
    }
}
