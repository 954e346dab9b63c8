//! Carries the amounts in flight between nodes, while the configuration has a shared limit. `tidegate_limits::in_flight`
//! has the protocol.
//!
//! Nodes of earlier releases have only the call `in_progress`, which carries concurrency slots and no units.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::OptionFuture;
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
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Maximum number of parts that wait for a slow peer. Beyond that its answer ends, and it asks again.
const WAITING_PARTS_MAX: usize = 128;
/// Pause before a peer is asked again whose answer has ended.
const RESUME_PAUSE: Duration = Duration::from_millis(250);
/// Pause before a peer is asked again whose version lacks both topics.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Maximum time for which a starting node waits for the slots of its peers. Those of the first build of 0.2.0 send their
/// first empty part only as a keep-alive.
const FIRST_REPORTS_WAIT: Duration = Duration::from_secs(3);

/// Time in which a freed slot is reported, without the network: the pause between two reports, or the look of this process
/// at the files of a draining one.
const REPORT_DELAY_MIN: Duration = Duration::from_millis(300);
/// The same time with the slowest link, and while a link has no measured round trip.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(2);
/// Interval at which that time follows the round trips.
const REPORT_DELAY_INTERVAL: Duration = Duration::from_secs(1);

type Answer<Row> = BoxStream<'static, Result<Vec<Row>, CallError>>;

/// Handle to the tasks that exchange the amounts.
#[derive(Clone)]
pub(crate) struct InFlightExchange {
    counters: Arc<Counters>,
    live: Arc<LiveSnapshot>,
    cluster: Arc<dyn Cluster>,
    /// The peers whose first reports have all arrived, or whose version has none.
    known: watch::Sender<BTreeSet<String>>,
    /// By node id. The tasks do not own them, so that a process which has handed over still has them.
    reports: Arc<Mutex<BTreeMap<String, Arc<Mutex<PeerReports>>>>>,
    /// Notified when `reports` has a peer that no task follows yet.
    inherited: Arc<Notify>,
}

/// The amounts of one peer.
struct PeerReports {
    receiver: InFlightReceiver,
    last_part: Instant,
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
        let exchange = Self {
            counters: counters.clone(),
            live: live.clone(),
            cluster: cluster.clone(),
            known: watch::Sender::default(),
            reports: Arc::default(),
            inherited: Arc::default(),
        };
        counters.in_progress().set_report_delay(REPORT_DELAY_MIN);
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

    /// Returns the amounts of the peers by node id, for the successor of this process.
    pub(crate) fn of_peers(&self) -> BTreeMap<String, Vec<InFlightRow>> {
        let reports = self.reports.locked();
        let all = reports.iter().map(|(peer, reports)| (peer.clone(), reports.locked().receiver.rows()));
        all.filter(|(_, rows)| !rows.is_empty()).collect()
    }

    /// Uses the predecessor's `of_peers` for each peer until that reports its amounts, or until they lapse.
    pub(crate) fn inherit(&self, of_peers: &BTreeMap<String, Vec<InFlightRow>>) {
        if !self.cluster.view().has_mesh() {
            return;
        }
        for (peer, rows) in of_peers {
            let reports = self.reports_of(peer);
            let mut reports = reports.locked();
            if !reports.receiver.is_complete() && !reports.receiver.has_amounts() {
                reports.receive(rows);
                reports.receiver.restart();
            }
        }
        self.update_report_delay();
        self.inherited.notify_one();
    }

    fn reports_of(&self, peer: &str) -> Arc<Mutex<PeerReports>> {
        let new = || Arc::new(Mutex::new(PeerReports::new(peer, &self.counters)));
        self.reports.locked().entry(peer.to_owned()).or_insert_with(new).clone()
    }

    /// Returns the peers whose reports the configuration needs; `None` if it has no shared limit.
    fn peers(&self) -> Option<Vec<Member>> {
        self.live.load().filter(|snapshot| snapshot.limits.is_shared)?;
        Some(self.cluster.view().nodes.into_iter().skip(1).filter(|peer| peer.state == MemberState::Alive).collect())
    }

    /// Tells the requests that wait for a slot how long the next reports of all peers can take.
    fn update_report_delay(&self) {
        // While a node restarts, the amounts from before stay. They last until a new stream begins, or until they lapse.
        let interruption = |reports: &Arc<Mutex<PeerReports>>| {
            let receiver = &reports.locked().receiver;
            receiver.silence_max_ms().filter(|_| receiver.has_amounts() && !receiver.is_complete())
        };
        let interrupted_ms = self.reports.locked().values().filter_map(interruption).max();
        let usual = report_delay(&self.peers().unwrap_or_default());
        self.counters.in_progress().set_report_delay(interrupted_ms.map_or(usual, Duration::from_millis));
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
            self.update_report_delay();
            if !is_needed {
                followed.clear();
                answers.clear();
                self.reports.locked().clear();
            }
            let with_reports = Vec::from_iter(self.reports.locked().keys().cloned());
            for node_id in peers.into_iter().flatten().map(|peer| peer.node_id).chain(with_reports) {
                if followed.insert(node_id.clone()) {
                    answers.push(self.follow_peer(node_id));
                }
            }

            // Also wakes `wait` when a peer has failed.
            self.known.send_modify(|known| known.retain(|peer| followed.contains(peer)));
            tokio::select! {
                Some(peer) = answers.next() => drop(followed.take(&peer)),
                () = changes.next(), if is_needed => {}
                () = sleep(REPORT_DELAY_INTERVAL), if is_needed => {}
                () = self.inherited.notified() => {}
                _ = publications.changed() => {}
            }
        }
    }

    /// Receives the reports of a peer until it has no answer and no amounts. Returns its id when it may be asked again.
    async fn follow_peer(&self, peer: String) -> String {
        let reports = self.reports_of(&peer);
        let on_known = || {
            self.known.send_if_modified(|known| known.insert(peer.clone()));
            self.update_report_delay();
        };
        let ask = || async {
            self.update_report_delay();
            let error = receive(self.cluster.follow(IN_FLIGHT, &peer, &()), &reports, &on_known).await;
            if error != CallError::Unknown {
                return error;
            }
            let answer = self.cluster.follow(IN_PROGRESS, &peer, &()).map_ok(from_slot_rows).boxed();
            receive(answer, &reports, &on_known).await
        };
        let error = ask_until_lapsed(&reports, ask).await;
        drop(reports);
        self.reports.locked().remove(&peer);

        if error == CallError::Unknown {
            on_known();
            sleep(RETRY_PAUSE).await;
        } else {
            sleep(RESUME_PAUSE).await;
        }
        peer
    }
}

impl PeerReports {
    fn new(peer: &str, counters: &Counters) -> Self {
        Self { receiver: InFlightReceiver::new(peer, counters), last_part: Instant::now() }
    }

    /// Returns whether the part ends the first reports of a stream.
    fn receive(&mut self, part: &[InFlightRow]) -> bool {
        let was_complete = self.receiver.is_complete();
        self.last_part = Instant::now();
        self.receiver.receive(part);
        self.receiver.is_complete() && !was_complete
    }

    /// Returns the time by which the next part has to arrive; `None` if the peer may stay silent.
    fn lapse_at(&self) -> Option<Instant> {
        self.receiver.silence_max_ms().map(|silence_ms| self.last_part + Duration::from_millis(silence_ms))
    }

    /// Prepares for the next stream. Returns whether there are amounts that have not lapsed.
    fn outlast_stream(&mut self) -> bool {
        self.receiver.restart();
        self.receiver.has_amounts() && self.lapse_at() > Some(Instant::now())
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

/// Returns the time within which a slot that one of these peers has freed is reported here. A report takes half a round
/// trip; the rest leaves time to repeat a lost packet.
fn report_delay(peers: &[Member]) -> Duration {
    let round_trip =
        |peer: &Member| peer.rtt_ms.map_or(REPORT_DELAY_MAX, |rtt_ms| Duration::from_millis(rtt_ms as u64));
    let slowest = peers.iter().map(round_trip).max().unwrap_or_default();
    (REPORT_DELAY_MIN + 2 * slowest).min(REPORT_DELAY_MAX)
}

/// Asks a peer again for as long as its amounts last, because its successor may continue them. Returns why the last answer
/// has ended.
async fn ask_until_lapsed<Asked>(reports: &Mutex<PeerReports>, ask: impl Fn() -> Asked) -> CallError
where
    Asked: Future<Output = CallError>,
{
    loop {
        let error = ask().await;
        if error == CallError::Unknown || !reports.locked().outlast_stream() {
            return error;
        }
        sleep(RESUME_PAUSE).await;
    }
}

/// Stores the reports of a peer until its answer ends, and returns why it has. Calls `on_known` when no first report is
/// missing.
async fn receive(mut answer: Answer<InFlightRow>, reports: &Mutex<PeerReports>, on_known: impl Fn()) -> CallError {
    loop {
        let lapse_at = reports.locked().lapse_at();
        let part = tokio::select! {
            biased;
            part = answer.next() => part,
            Some(()) = OptionFuture::from(lapse_at.map(sleep_until)) => None,
        };
        let is_known = match part.unwrap_or(Err(CallError::Lost)) {
            Ok(part) => reports.locked().receive(&part),
            Err(error) => return error,
        };
        if is_known {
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

    /// Gives `here` these answers one after the other. Further calls fail.
    fn follow_all(here: &InFlightFeed, answers: Vec<Answer<InFlightRow>>) {
        let reports = Mutex::new(PeerReports::new("there", &here.counters));
        let answers = Mutex::new(answers.into_iter());
        tokio::spawn(async move {
            let next = || answers.locked().next().unwrap_or_else(|| stream::empty().boxed());
            ask_until_lapsed(&reports, || receive(next(), &reports, || {})).await
        });
    }

    fn follow(here: &InFlightFeed, answer: Answer<InFlightRow>) {
        follow_all(here, vec![answer]);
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
        // The first report, and the empty message that ends it.
        assert_eq!(idle.subscribe().take_until(sleep(time)).count().await, 2);
        assert_eq!(idle.subscribe_to_slots().take_until(sleep(time)).count().await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn the_slots_of_a_peer_lapse_after_its_answer_has_failed_or_stalled() {
        for fails in [true, false] {
            let here = feed("here");
            let failure =
                stream::once(sleep(2 * KEEP_ALIVE)).filter_map(move |()| ready(fails.then_some(Err(CallError::Lost))));
            let first = stream::iter([Ok(vec![InFlightRow::Slots(7, 1, 1)]), Ok(Vec::new())]);
            follow(&here, first.chain(failure).chain(stream::pending()).boxed());
            assert!(!is_free_after(KEEP_ALIVE, &here).await);
            assert!(!is_free_after(KEEP_ALIVE * 3 / 2, &here).await);
            assert!(is_free_after(KEEP_ALIVE, &here).await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_slots_of_a_peer_last_until_its_successor_has_reported() {
        for is_still_held in [true, false] {
            let here = feed("here");
            let first = stream::iter([Ok(vec![InFlightRow::Slots(7, 1, 1)]), Ok(Vec::new())]);
            let successor = feed("there");
            let _slot = is_still_held.then(|| successor.counters.in_progress().take(7, ONE));
            let late = stream::once(async move {
                sleep(KEEP_ALIVE).await;
                successor.subscribe()
            });
            follow_all(&here, vec![first.boxed(), late.flatten().boxed()]);

            assert!(!is_free_after(KEEP_ALIVE, &here).await);
            assert_eq!(is_free_after(KEEP_ALIVE, &here).await, !is_still_held);
            assert_eq!(is_free_after(KEEP_ALIVE * 9, &here).await, !is_still_held);
        }
    }
}
