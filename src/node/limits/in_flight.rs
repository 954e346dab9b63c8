//! Exchanges the numbers of requests in progress between nodes.
//!
//! While the configuration limits the requests in progress of the cluster, a node keeps one call open to each peer.
//! The answer begins with all reports of the peer and an empty part, and continues with the changes. The reports count
//! exactly as long as the answer lasts, so the slots of a node that dies or is cut off become free without a message.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tidegate_base::clock::unix_ms;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_counters::in_flight::{PeerSlots, SlotReport};
use tidegate_limits::counter::Counters;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::PlaceRow;
use tidegate_proto::call::topics::IN_PROGRESS;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::{broadcast, watch};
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
/// Maximum time for which a starting node waits for the slots of its peers. Those of the first build of 0.2.0 send their first
/// empty part only after `KEEP_ALIVE`.
const FIRST_REPORTS_WAIT: Duration = Duration::from_secs(3);

type SlotAnswer = BoxStream<'static, Result<Vec<PlaceRow>, CallError>>;

/// Handle to the tasks that exchange the slots.
#[derive(Clone)]
pub(crate) struct SlotExchange {
    counters: Arc<Counters>,
    live: Arc<LiveSnapshot>,
    cluster: Arc<dyn Cluster>,
    /// The peers whose first reports have all arrived, or whose version has none.
    known: watch::Sender<BTreeSet<String>>,
}

/// The reports of this node, for the peers that ask for them.
#[derive(Clone)]
struct SlotFeed {
    counters: Arc<Counters>,
    parts: broadcast::Sender<Vec<PlaceRow>>,
}

impl SlotExchange {
    /// Starts to report the requests in progress of this node, and to receive those of its peers.
    pub(crate) fn start(
        counters: &Arc<Counters>,
        live: &Arc<LiveSnapshot>,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
        supervisor: &Supervisor,
    ) -> Self {
        let view = cluster.view();
        let known = watch::Sender::default();
        let exchange = Self { counters: counters.clone(), live: live.clone(), cluster: cluster.clone(), known };
        if view.has_mesh() {
            let feed = SlotFeed::new(&view.me, counters.clone());
            supervisor.spawn("own slots", feed.clone(), |feed| Box::pin(feed.run()));
            handlers.on_stream(IN_PROGRESS, move |()| feed.subscribe());
            supervisor.spawn("slots of peers", exchange.clone(), |exchange| Box::pin(exchange.follow()));
        }
        exchange
    }

    /// Waits until the node has the slots that are in use at its peers, or logs that the time is up.
    pub(crate) async fn wait(self) {
        let is_complete = |known: &BTreeSet<String>| {
            self.peers().iter().flatten().all(|peer| !peer.is_callable() || known.contains(&peer.node_id))
        };
        let mut known = self.known.subscribe();
        if timeout(FIRST_REPORTS_WAIT, known.wait_for(is_complete).map(drop)).await.is_err() {
            tracing::warn!(
                "opening the proxy without the requests in progress of all peers: their limits may be exceeded until \
                 these arrive; check `tidegate cluster status`"
            );
        }
    }

    /// Returns the peers whose reports the configuration needs; `None` if it has no shared slots.
    fn peers(&self) -> Option<Vec<Member>> {
        self.live.load().filter(|snapshot| snapshot.limits.has_shared_places)?;
        Some(self.cluster.view().nodes.into_iter().skip(1).filter(|peer| peer.state == MemberState::Alive).collect())
    }

    /// Receives the reports of all peers whenever the configuration needs them.
    async fn follow(&self) {
        let mut publications = self.live.publications();
        let mut changes = self.cluster.member_changes();
        let mut followed = BTreeSet::new();
        let mut answers = FuturesUnordered::new();
        loop {
            let peers = self.peers();
            let is_needed = peers.is_some();
            if !is_needed {
                followed.clear();
                answers.clear();
            }
            for peer in
                peers.into_iter().flatten().map(|peer| peer.node_id).filter(|peer| followed.insert(peer.clone()))
            {
                let parts = self.cluster.follow(IN_PROGRESS, &peer, &());
                let slots = self.counters.in_progress().peer(&peer);
                let name = peer.clone();
                let on_known = move || _ = self.known.send_if_modified(|known| known.insert(name.clone()));
                answers.push(receive(parts, slots, on_known).map(|()| peer));
            }
            // Also wakes `wait` when a peer has failed.
            self.known.send_modify(|known| known.retain(|peer| followed.contains(peer)));
            tokio::select! {
                Some(peer) = answers.next() => drop(followed.take(&peer)),
                () = changes.next(), if is_needed => {}
                _ = publications.changed() => {}
            }
        }
    }
}

impl SlotFeed {
    fn new(node_id: &str, counters: Arc<Counters>) -> Self {
        counters.in_progress().join(node_id);
        Self { counters, parts: broadcast::Sender::new(WAITING_PARTS_MAX) }
    }

    /// Sends the changed reports to all subscribers, without end.
    async fn run(&self) {
        let table = self.counters.in_progress();
        loop {
            table.changed().await;
            let peers = self.parts.receiver_count() as u32;
            let changes = table.report(self.counters.cluster_ms(unix_ms()));
            for part in changes.chunks(PART_LEN) {
                let _ = self.parts.send(rows(part));
            }
            let pause = REPORT_PAUSE_PER_PEER.max(REPORT_PAUSE_PER_ROW * changes.len() as u32) * peers;
            sleep(pause.max(REPORT_PAUSE_MIN)).await;
        }
    }

    /// Returns the answer to a peer's call.
    fn subscribe(&self) -> SlotAnswer {
        // The subscription begins before the reports are read, so no change is lost between the two.
        let changes = stream::unfold(self.parts.subscribe(), |mut parts| async move {
            Some((timeout(KEEP_ALIVE, parts.recv()).await.unwrap_or(Ok(Vec::new())).ok()?, parts))
        });
        let all = Some(rows(&self.counters.in_progress().reported())).filter(|all| !all.is_empty());
        stream::iter(all.into_iter().chain([Vec::new()])).chain(changes).map(Ok).boxed()
    }
}

/// Stores the reports of a peer until its answer ends or fails. Calls `on_known` when no first report is missing.
async fn receive(mut parts: SlotAnswer, mut slots: PeerSlots, on_known: impl Fn()) {
    let end = loop {
        match parts.next().await {
            Some(Ok(rows)) if rows.is_empty() => on_known(),
            Some(Ok(rows)) => {
                rows.into_iter()
                    .for_each(|(subject, held, wanted)| slots.receive(subject, SlotReport { held, wanted }));
            }
            end => break end,
        }
    };
    drop((parts, slots));
    let is_unknown = end == Some(Err(CallError::Unknown));
    if is_unknown {
        on_known();
    }
    sleep(if is_unknown { RETRY_PAUSE } else { RESUME_PAUSE }).await;
}

fn rows(reports: &[(u64, SlotReport)]) -> Vec<PlaceRow> {
    reports.iter().map(|(subject, report)| (*subject, report.held, report.wanted)).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_counters::in_flight::{SlotLimit, SlotOutcome};

    use super::*;

    const ONE: SlotLimit = SlotLimit { places: 1, queue_len: 0, is_shared: true };

    fn feed(node_id: &str) -> SlotFeed {
        let feed = SlotFeed::new(node_id, Arc::default());
        let running = feed.clone();
        tokio::spawn(async move { running.run().await });
        feed
    }

    async fn is_free_after(wait: Duration, feed: &SlotFeed) -> bool {
        sleep(wait).await;
        matches!(feed.counters.in_progress().take(7, ONE), SlotOutcome::Taken(..))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_subscriber_gets_the_slots_that_are_held_and_then_the_changes() {
        let (here, there) = (feed("here"), feed("there"));
        let slot = there.counters.in_progress().take(7, ONE);
        sleep(KEEP_ALIVE).await;
        tokio::spawn(receive(there.subscribe(), here.counters.in_progress().peer("there"), || {}));
        assert!(!is_free_after(KEEP_ALIVE * 9, &here).await);
        drop(slot);
        assert!(is_free_after(REPORT_PAUSE_MIN * 2, &here).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_slots_of_a_peer_are_freed_when_its_answer_fails() {
        let here = feed("here");
        let failure = stream::once(sleep(2 * KEEP_ALIVE)).map(|()| Err(CallError::Lost));
        let answer = stream::iter([Ok(vec![(7, 1, 1)])]).chain(failure).chain(stream::pending());
        tokio::spawn(receive(answer.boxed(), here.counters.in_progress().peer("there"), || {}));
        assert!(!is_free_after(KEEP_ALIVE, &here).await);
        assert!(is_free_after(2 * KEEP_ALIVE, &here).await);
    }
}
