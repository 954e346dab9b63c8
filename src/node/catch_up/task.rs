//! Collects the evidence that a starting node has caught up, and then keeps the list of its peers for the next start.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_base::file_writer::FileWriter;
use tidegate_base::problem_codes;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::catch_up::{DatabaseProgress, StartEvidence, StartVerdict};
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_cluster::core::refusal::RefusalCause;
use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::membership::seeds::look_up;
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::node::catch_up::closed_ports::ClosedPorts;
use crate::node::catch_up::earlier_peers::{self, EarlierPeer};
use crate::node::cluster;
use crate::settings::Settings;

/// Interval at which a waiting node checks its probes and its time limits.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Interval at which earlier peers are dialled, and their number each time.
const DIAL_INTERVAL: Duration = Duration::from_millis(500);
const DIALS_MAX: usize = 3;
/// Time for which the node waits for a peer that had left, and may run again: enough for a distant handshake.
const RETURN_WAIT: Duration = Duration::from_secs(2);
/// Time after which earlier peers that were not found are dropped, like dead members.
const EXPECTED_MAX: Duration = Duration::from_secs(3_600);
/// Minimum time between two writes of the list of peers.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

const FROM_DISK: &str = "this node serves the configuration from its disk, because it has caught up with neither a \
    database nor a peer since its start, and may accept credentials that were revoked meanwhile: check that they run \
    and can be reached";

pub(super) struct CatchUpTask {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    /// Opens the gate; `None` afterwards.
    opener: Option<oneshot::Sender<Duration>>,
    started: Instant,
    timeout: Duration,
    /// Whether the disk has no configuration that could be outdated.
    is_new: bool,
    /// The configured seeds as `HOST:PORT`.
    seeds: Vec<String>,
    own_addresses: Vec<SocketAddr>,
    path: PathBuf,
    /// The content of the file at `path`.
    stored: Vec<EarlierPeer>,
}

impl CatchUpTask {
    pub(super) fn new(
        settings: &Settings,
        ledger: Arc<Ledger>,
        cluster: Arc<dyn Cluster>,
        opener: oneshot::Sender<Duration>,
    ) -> Self {
        let listen = settings.cluster.listen;
        let seeds = listen.map(|listen| cluster::seeds(&settings.cluster, listen.port())).unwrap_or_default();
        let advertised = cluster.view().nodes.first().and_then(|me| me.address.parse::<SocketAddr>().ok());
        let path = settings.node.prefix.join("peers.json");
        Self {
            opener: Some(opener),
            started: Instant::now(),
            timeout: settings.cluster.join_timeout,
            is_new: ledger.vector().revision().number == 0,
            own_addresses: listen.into_iter().chain(advertised).collect(),
            stored: if listen.is_some() { earlier_peers::load(&path, &seeds) } else { Vec::new() },
            seeds,
            path,
            ledger,
            cluster,
        }
    }

    pub(super) async fn run(&mut self) {
        self.catch_up().await;
        self.cluster.set_sought(Vec::new());
        self.ledger.problems().clear(problem_codes::NOT_CAUGHT_UP);
        self.open(Duration::ZERO);
        self.keep_peers().await;
    }

    /// Returns when the node has caught up. Opens the gate earlier if the node has to serve from its disk.
    async fn catch_up(&mut self) {
        let mut changes = self.cluster.view_changes();
        let mut database = self.ledger.database();
        let mut lookup = pin!(look_up(self.seeds.clone()));
        let mut resolved: Option<Vec<SocketAddr>> = None;
        let mut ports = ClosedPorts::default();
        let mut dials = interval(DIAL_INTERVAL);
        dials.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut dialled = 0;

        loop {
            let earlier = self.earlier_peers();
            let sought = earlier.iter().filter(|peer| !peer.has_left);
            self.cluster.set_sought(sought.map(|peer| peer.node_id.clone()).collect());

            let waited = self.started.elapsed();
            match self.evidence(resolved.as_deref(), &earlier, &mut ports).verdict(waited, self.timeout) {
                StartVerdict::Wait => {}
                StartVerdict::CaughtUp => return,
                StartVerdict::FromDisk if self.is_new => return,
                StartVerdict::FromDisk => {
                    self.ledger.problems().set(problem_codes::NOT_CAUGHT_UP, FROM_DISK);
                    self.open(waited);
                }
            }

            tokio::select! {
                found = &mut lookup, if resolved.is_none() => resolved = Some(found),
                () = changes.next() => {}
                Ok(()) = database.changed() => {}
                () = sleep(CHECK_INTERVAL), if self.opener.is_some() => {}
                _ = dials.tick() => {
                    for _ in 0..DIALS_MAX.min(earlier.len()) {
                        self.cluster.dial(earlier[dialled % earlier.len()].address);
                        dialled += 1;
                    }
                }
            }
        }
    }

    /// `seeds` is `None` until their names are resolved.
    fn evidence(
        &self,
        seeds: Option<&[SocketAddr]>,
        earlier: &[EarlierPeer],
        ports: &mut ClosedPorts,
    ) -> StartEvidence {
        let mut evidence = StartEvidence {
            database: self.database_progress(),
            peers: self.cluster.peer_progress(),
            expected: if seeds.is_none() { self.seeds.clone() } else { Vec::new() },
            is_refused: false,
        };

        let refusals = self.cluster.refusals();
        let may_return = self.started.elapsed() < RETURN_WAIT;
        let of_seeds = seeds.unwrap_or_default().iter().map(|address| (*address, false));
        let of_earlier = earlier.iter().map(|peer| (peer.address, peer.has_left));
        for (address, has_left) in of_seeds.chain(of_earlier) {
            let refusal = refusals.iter().find(|refusal| refusal.address == address);
            if self.own_addresses.contains(&address) || refusal.is_some_and(|it| it.cause == RefusalCause::OwnAddress) {
                continue;
            }
            if refusal.is_some() || ports.is_closed(address) {
                evidence.is_refused |= !has_left;
            } else if !has_left || may_return {
                evidence.expected.push(address.to_string());
            }
        }
        evidence
    }

    fn database_progress(&self) -> DatabaseProgress {
        let store = self.ledger.store();
        if store.address().is_none() {
            return DatabaseProgress::Absent;
        }

        let status = self.ledger.database().borrow().status;
        match status {
            ReadStatus::Pending if store.instance().is_none() => DatabaseProgress::Silent,
            ReadStatus::Pending | ReadStatus::Changing => DatabaseProgress::Loading,
            ReadStatus::Reachable => DatabaseProgress::Read,
            ReadStatus::Unreachable => DatabaseProgress::Failed,
        }
    }

    /// Returns the stored peers that have neither expired nor been removed by an operator.
    fn earlier_peers(&self) -> Vec<EarlierPeer> {
        if self.started.elapsed() >= EXPECTED_MAX {
            return Vec::new();
        }
        let removed = self.cluster.removed();
        self.stored.iter().filter(|peer| !removed.contains_key(&peer.node_id)).cloned().collect()
    }

    fn open(&mut self, waited_in_vain: Duration) {
        if let Some(opener) = self.opener.take() {
            // Fails only if the node stops.
            let _ = opener.send(waited_in_vain);
        }
    }

    /// Stores each change of the members. The earlier peers stay until this process has found one.
    async fn keep_peers(&mut self) {
        let mut changes = self.cluster.member_changes();
        let writer = FileWriter::default();
        let mut has_found_peer = false;
        loop {
            let current = earlier_peers::of_view(&self.cluster.view());
            has_found_peer |= !current.is_empty();
            let peers = if has_found_peer { current } else { self.earlier_peers() };

            if peers != self.stored {
                let _ = earlier_peers::store(&writer, &self.path, &self.seeds, &peers).wait(HANG_TIME).await;
                self.stored = peers;
                sleep(WRITE_PAUSE).await;
            }
            let _ = timeout(EXPECTED_MAX, changes.next()).await;
        }
    }
}
