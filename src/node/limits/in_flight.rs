//! Carries the amounts in flight between nodes, while the configuration has a shared limit. `tidegate_limits::in_flight`
//! has the protocol.
//!
//! Nodes of earlier releases have only the call `in_progress`, which carries concurrency slots and no units.

use std::collections::BTreeSet;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_limits::counter::Counters;
use tidegate_limits::in_flight::{InFlightReceiver, InFlightSender, KEEP_ALIVE_MS};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{InFlightRow, PlaceRow};
use tidegate_proto::call::topics::{IN_FLIGHT, IN_PROGRESS};
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep, timeout};

/// Maximum number of parts that wait for a slow peer. Beyond that its answer ends, and it asks again.
const WAITING_PARTS_MAX: usize = 128;
/// Pause before a peer is asked again whose answer has ended.
const RESUME_PAUSE: Duration = Duration::from_millis(250);
/// Pause before a peer is asked again whose version lacks both topics.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Maximum time for which a starting node waits for the slots of its peers. Those of the first build of 0.2.0 send their
/// first empty part only as a keep-alive.
const FIRST_REPORTS_WAIT: Duration = Duration::from_secs(3);

type Answer<Row> = BoxStream<'static, Result<Vec<Row>, CallError>>;

/// Handle to the tasks that exchange the amounts.
#[derive(Clone)]
pub(crate) struct InFlightExchange {
    counters: Arc<Counters>,
    live: Arc<LiveSnapshot>,
    cluster: Arc<dyn Cluster>,
    /// The peers whose first reports have all arrived, or whose version has none.
    known: watch::Sender<BTreeSet<String>>,
}

/// The reports of this node, for the peers that ask for them.
#[derive(Clone)]
struct InFlightFeed {
    counters: Arc<Counters>,
    sender: Arc<Mutex<InFlightSender>>,
    /// The origin of the sender's time.
    started: Instant,
    parts: broadcast::Sender<Vec<InFlightRow>>,
}

impl InFlightExchange {
    /// Starts to report the amounts of this node, and to receive those of its peers.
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
            let feed = InFlightFeed::new(&view.me, counters.clone());
            supervisor.spawn("own amounts in flight", feed.clone(), |feed| Box::pin(feed.run()));
            supervisor.spawn("amounts in flight at peers", exchange.clone(), |exchange| Box::pin(exchange.follow()));

            let slot_feed = feed.clone();
            handlers.on_stream(IN_PROGRESS, move |()| slot_feed.subscribe_to_slots());
            handlers.on_stream(IN_FLIGHT, move |()| feed.subscribe());
        }
        exchange
    }

    /// Waits until the node has the concurrency slots that are in use at its peers, or logs that the time is up.
    pub(crate) async fn wait(self) {
        if !self.live.load().is_some_and(|snapshot| snapshot.limits.has_shared_places) {
            return;
        }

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

    /// Returns the peers whose reports the configuration needs; `None` if it has no shared limit.
    fn peers(&self) -> Option<Vec<Member>> {
        self.live.load().filter(|snapshot| snapshot.limits.is_shared)?;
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
            for Member { node_id, .. } in peers.into_iter().flatten() {
                if followed.insert(node_id.clone()) {
                    answers.push(self.follow_peer(node_id));
                }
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

    /// Receives the reports of a peer until its answer ends. Returns its id when it may be asked again.
    async fn follow_peer(&self, peer: String) -> String {
        let receiver = || InFlightReceiver::new(&peer, &self.counters);
        let on_known = || _ = self.known.send_if_modified(|known| known.insert(peer.clone()));

        let answer = self.cluster.follow(IN_FLIGHT, &peer, &());
        let mut error = receive(answer, receiver(), &on_known).await;
        if error == CallError::Unknown {
            let answer = self.cluster.follow(IN_PROGRESS, &peer, &()).map_ok(from_slot_rows).boxed();
            error = receive(answer, receiver(), &on_known).await;
        }

        if error == CallError::Unknown {
            on_known();
            sleep(RETRY_PAUSE).await;
        } else {
            sleep(RESUME_PAUSE).await;
        }
        peer
    }
}

impl InFlightFeed {
    fn new(node_id: &str, counters: Arc<Counters>) -> Self {
        let sender = Arc::new(Mutex::new(InFlightSender::new(node_id, counters.clone())));
        Self { counters, sender, started: Instant::now(), parts: broadcast::Sender::new(WAITING_PARTS_MAX) }
    }

    /// Sends the reports to all subscribers, without end.
    async fn run(&self) {
        loop {
            let now_ms = self.started.elapsed().as_millis() as u64;
            let wake_ms = self.sender.locked().wake_ms();
            let wait_ms = wake_ms.map(|wake_ms| wake_ms.saturating_sub(now_ms));
            if wait_ms == Some(0) {
                let parts = self.sender.locked().poll(now_ms, unix_ms(), self.parts.receiver_count());
                for part in parts {
                    let _ = self.parts.send(part);
                }
            } else {
                tokio::select! {
                    () = sleep_ms(wait_ms) => {}
                    () = self.counters.in_progress().changed() => {}
                }
            }
        }
    }

    /// Returns the answer to a peer's call.
    fn subscribe(&self) -> Answer<InFlightRow> {
        // The subscription begins before the first parts are read, so no change is lost between the two.
        let changes = stream::unfold(self.parts.subscribe(), |mut parts| async move {
            let part = parts.recv().await.ok()?;
            Some((part, parts))
        });
        stream::iter(self.sender.locked().first_parts()).chain(changes).map(Ok).boxed()
    }

    /// Returns the answer for a peer of an earlier release, which needs keep-alives even if this node has no slots.
    fn subscribe_to_slots(&self) -> Answer<PlaceRow> {
        let parts = self.subscribe().try_filter_map(|part| ready(Ok(to_slot_rows(&part)))).boxed();
        stream::unfold(parts, |mut parts| async move {
            let part = timeout(Duration::from_millis(KEEP_ALIVE_MS), parts.next()).await;
            Some((part.unwrap_or(Some(Ok(Vec::new())))?, parts))
        })
        .boxed()
    }
}

/// Stores the reports of a peer until its answer ends, and returns why it has. Calls `on_known` when no first report is
/// missing.
async fn receive(mut answer: Answer<InFlightRow>, mut receiver: InFlightReceiver, on_known: impl Fn()) -> CallError {
    loop {
        let part = tokio::select! {
            biased;
            part = answer.next() => part,
            () = sleep_ms(receiver.silence_max_ms()) => None,
        };
        let was_complete = receiver.is_complete();
        match part.unwrap_or(Err(CallError::Lost)) {
            Ok(part) => receiver.receive(&part),
            Err(error) => return error,
        }
        if receiver.is_complete() && !was_complete {
            on_known();
        }
    }
}

/// Sleeps for ever without a time.
async fn sleep_ms(time_ms: Option<u64>) {
    match time_ms {
        Some(time_ms) => sleep(Duration::from_millis(time_ms)).await,
        None => pending().await,
    }
}

/// `None` for a part that has only units, because an empty part would end the first reports.
fn to_slot_rows(part: &[InFlightRow]) -> Option<Vec<PlaceRow>> {
    let rows = Vec::from_iter(part.iter().filter_map(|row| match *row {
        InFlightRow::Slots(subject, held, wanted) => Some((subject, held, wanted)),
        InFlightRow::Units(..) => None,
    }));
    (part.is_empty() || !rows.is_empty()).then_some(rows)
}

fn from_slot_rows(rows: Vec<PlaceRow>) -> Vec<InFlightRow> {
    rows.into_iter().map(|(subject, held, wanted)| InFlightRow::Slots(subject, held, wanted)).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_counters::in_flight::{SlotLimit, SlotOutcome};

    use super::*;

    const ONE: SlotLimit = SlotLimit { places: 1, queue_len: 0, is_shared: true };
    const KEEP_ALIVE: Duration = Duration::from_millis(KEEP_ALIVE_MS);

    fn feed(node_id: &str) -> InFlightFeed {
        let feed = InFlightFeed::new(node_id, Arc::default());
        let running = feed.clone();
        tokio::spawn(async move { running.run().await });
        feed
    }

    fn follow(here: &InFlightFeed, answer: Answer<InFlightRow>) {
        tokio::spawn(receive(answer, InFlightReceiver::new("there", &here.counters), || {}));
    }

    async fn is_free_after(wait: Duration, feed: &InFlightFeed) -> bool {
        sleep(wait).await;
        matches!(feed.counters.in_progress().take(7, ONE), SlotOutcome::Taken(..))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_subscriber_of_either_topic_gets_the_slots_that_are_held_and_then_the_changes() {
        for is_earlier_release in [false, true] {
            let here = feed("here");
            let there = feed("there");
            let slot = there.counters.in_progress().take(7, ONE);
            sleep(KEEP_ALIVE).await;
            match is_earlier_release {
                true => follow(&here, there.subscribe_to_slots().map_ok(from_slot_rows).boxed()),
                false => follow(&here, there.subscribe()),
            }
            assert!(!is_free_after(KEEP_ALIVE * 9, &here).await);

            drop(slot);
            assert!(is_free_after(Duration::from_millis(40), &here).await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_node_sends_keep_alives_only_to_earlier_releases() {
        let idle = feed("idle");
        let time = KEEP_ALIVE * 7 / 2;
        assert_eq!(idle.subscribe().take_until(sleep(time)).count().await, 1);
        assert_eq!(idle.subscribe_to_slots().take_until(sleep(time)).count().await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn the_slots_of_a_peer_are_freed_when_its_answer_fails_or_stalls() {
        for fails in [true, false] {
            let here = feed("here");
            let failure =
                stream::once(sleep(2 * KEEP_ALIVE)).filter_map(move |()| ready(fails.then_some(Err(CallError::Lost))));
            let first = stream::iter([Ok(vec![InFlightRow::Slots(7, 1, 1)]), Ok(Vec::new())]);
            follow(&here, first.chain(failure).chain(stream::pending()).boxed());
            assert!(!is_free_after(KEEP_ALIVE, &here).await);
            assert_eq!(is_free_after(KEEP_ALIVE * 3 / 2, &here).await, fails);
            assert!(is_free_after(KEEP_ALIVE, &here).await);
        }
    }
}
