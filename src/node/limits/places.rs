//! Exchanges the numbers of requests in progress between nodes.
//!
//! While the configuration limits the requests in progress of the cluster, a node keeps one call open to each peer.
//! The answer begins with all reports of the peer and continues with the changes. The reports count exactly as long as
//! the answer lasts, so the places of a node that dies or is cut off become free without a message.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::{Cluster, MemberState};
use tidegate_core::clock::unix_ms;
use tidegate_core::entity::Kind;
use tidegate_core::supervisor::Supervisor;
use tidegate_limits::places::{InProgress, PeerPlaces, PlaceReport};
use tidegate_plugins::traffic::{concurrency_limiting, connection_limiting, rate_limiting_advanced};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::PlaceRow;
use tidegate_proto::call::topics::IN_PROGRESS;
use tidegate_store::ledger::Ledger;
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};

/// Minimum pause between two reports, and the pause for each peer that receives them if that is more.
const REPORT_PAUSE_MIN: Duration = Duration::from_millis(20);
const REPORT_PAUSE_PER_PEER: Duration = Duration::from_millis(2);
/// Pause for each row that a report sends to each peer. All reports together so take about 1 MB per second at most.
const REPORT_PAUSE_PER_ROW: Duration = Duration::from_micros(27);
/// Maximum number of subjects in one part.
const PART_LEN: usize = 4_096;
/// Maximum number of parts that wait for a slow peer. Beyond that its answer ends, and it asks again.
const WAITING_PARTS_MAX: usize = 128;
/// An empty part is sent after this time without changes.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// Pause before a peer is asked again whose answer has ended.
const RESUME_PAUSE: Duration = Duration::from_millis(250);
/// Pause before a peer is asked again whose version lacks the topic.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

type PlaceAnswer = BoxStream<'static, Result<Vec<PlaceRow>, CallError>>;

/// The reports of this node, for the peers that ask for them.
#[derive(Clone)]
struct PlaceFeed {
    table: Arc<InProgress>,
    parts: broadcast::Sender<Vec<PlaceRow>>,
}

/// Starts to report the requests in progress of this node, and to receive those of its peers.
pub(crate) fn start(
    table: &Arc<InProgress>,
    ledger: &Arc<Ledger>,
    cluster: &Arc<dyn Cluster>,
    handlers: &mut Handlers,
    supervisor: &Supervisor,
) {
    let view = cluster.view();
    if !view.has_mesh() {
        return;
    }
    let feed = PlaceFeed::new(&view.me, table.clone());
    supervisor.spawn("own places", feed.clone(), |feed| Box::pin(feed.run()));
    handlers.on_stream(IN_PROGRESS, move |()| feed.subscribe());
    let state = (ledger.clone(), cluster.clone(), table.clone());
    supervisor.spawn("places of peers", state, |(ledger, cluster, table)| Box::pin(follow(ledger, &**cluster, table)));
}

impl PlaceFeed {
    fn new(node_id: &str, table: Arc<InProgress>) -> Self {
        table.join(node_id);
        Self { table, parts: broadcast::Sender::new(WAITING_PARTS_MAX) }
    }

    /// Sends the changed reports to all subscribers, without end.
    async fn run(&self) {
        loop {
            self.table.changed().await;
            let (peers, changes) = (self.parts.receiver_count() as u32, self.table.report(unix_ms()));
            for part in changes.chunks(PART_LEN) {
                let _ = self.parts.send(rows(part));
            }
            let pause = REPORT_PAUSE_PER_PEER.max(REPORT_PAUSE_PER_ROW * changes.len() as u32) * peers;
            sleep(pause.max(REPORT_PAUSE_MIN)).await;
        }
    }

    /// Returns the answer to a peer's call.
    fn subscribe(&self) -> PlaceAnswer {
        // The subscription begins before the reports are read, so no change is lost between the two.
        let changes = stream::unfold(self.parts.subscribe(), |mut parts| async move {
            Some((timeout(KEEP_ALIVE, parts.recv()).await.unwrap_or(Ok(Vec::new())).ok()?, parts))
        });
        let all = Some(rows(&self.table.reported())).filter(|all| !all.is_empty());
        stream::iter(all).chain(changes).map(Ok).boxed()
    }
}

/// Receives the reports of all peers whenever the configuration needs them.
async fn follow(ledger: &Ledger, cluster: &dyn Cluster, table: &Arc<InProgress>) {
    let (mut revisions, mut changes, mut need) = (ledger.revisions(), cluster.member_changes(), Need::default());
    let (mut followed, mut answers) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let is_needed = need.check(ledger);
        if is_needed {
            let peers = cluster.view().nodes.into_iter().skip(1).filter(|peer| peer.state == MemberState::Alive);
            for peer in peers.map(|peer| peer.node_id).filter(|peer| followed.insert(peer.clone())) {
                answers.push(receive(cluster.follow(IN_PROGRESS, &peer, &()), table.peer(&peer)).map(|()| peer));
            }
        } else {
            followed.clear();
            answers.clear();
        }
        tokio::select! {
            Some(peer) = answers.next() => drop(followed.take(&peer)),
            () = changes.next(), if is_needed => {}
            changed = revisions.changed() => if changed.is_err() { return },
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

/// Stores the reports of a peer until its answer ends or fails.
async fn receive(mut parts: PlaceAnswer, mut places: PeerPlaces) {
    let end = loop {
        match parts.next().await {
            Some(Ok(rows)) => {
                rows.into_iter()
                    .for_each(|(subject, held, wanted)| places.receive(subject, PlaceReport { held, wanted }));
            }
            end => break end,
        }
    };
    drop((parts, places));
    sleep(if end == Some(Err(CallError::Unknown)) { RETRY_PAUSE } else { RESUME_PAUSE }).await;
}

fn rows(reports: &[(u64, PlaceReport)]) -> Vec<PlaceRow> {
    reports.iter().map(|(subject, report)| (*subject, report.held, report.wanted)).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_limits::places::{PlaceLimit, PlaceOutcome};

    use super::*;

    const ONE: PlaceLimit = PlaceLimit { places: 1, queue_len: 0, is_shared: true };

    fn feed(node_id: &str) -> PlaceFeed {
        let feed = PlaceFeed::new(node_id, Arc::default());
        let running = feed.clone();
        tokio::spawn(async move { running.run().await });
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
        assert!(!is_free_after(KEEP_ALIVE * 9, &here).await);
        drop(place);
        assert!(is_free_after(REPORT_PAUSE_MIN * 2, &here).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_places_of_a_peer_are_freed_when_its_answer_fails() {
        let here = feed("here");
        let failure = stream::once(sleep(2 * KEEP_ALIVE)).map(|()| Err(CallError::Lost));
        let answer = stream::iter([Ok(vec![(7, 1, 1)])]).chain(failure).chain(stream::pending());
        tokio::spawn(receive(answer.boxed(), here.table.peer("there")));
        assert!(!is_free_after(KEEP_ALIVE, &here).await);
        assert!(is_free_after(2 * KEEP_ALIVE, &here).await);
    }
}
