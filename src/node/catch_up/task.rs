//! Collects the evidence that a starting node has caught up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_base::problem_codes;
use tidegate_cluster::core::catch_up::{DatabaseProgress, StartEvidence, StartVerdict};
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_cluster::core::refusal::RefusalCause;
use tidegate_cluster::core::view::{Attendance, Cluster, Member, MemberState, SeedState};
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::node::catch_up::closed_ports::ClosedPorts;
use crate::settings::Settings;

/// Interval at which a waiting node checks its probes and its time limits.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Interval at which peers that had left are dialled, and their number each time.
const DIAL_INTERVAL: Duration = Duration::from_millis(500);
const DIALS_MAX: usize = 3;
/// Time for which the node waits for a peer that had left, and may run again: enough for a distant handshake.
pub(in crate::node) const RETURN_WAIT: Duration = Duration::from_secs(2);

const FROM_DISK: &str = "this node serves the configuration from its disk, because it has caught up with neither a \
    database nor a current peer since its start, and may accept credentials that were revoked meanwhile: check that \
    they run and can be reached, and remove the nodes that are gone for good";

pub(super) struct CatchUpTask {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    /// Opens the gate; `None` afterwards.
    opener: Option<oneshot::Sender<Duration>>,
    started: Instant,
    timeout: Duration,
    /// Whether the disk has no configuration that could be outdated.
    is_new: bool,
    has_seeds: bool,
    /// The addresses of peers that had left, and may run again.
    departed: Vec<SocketAddr>,
}

impl CatchUpTask {
    pub(super) fn new(
        settings: &Settings,
        ledger: Arc<Ledger>,
        cluster: Arc<dyn Cluster>,
        departed: Vec<SocketAddr>,
        opener: oneshot::Sender<Duration>,
    ) -> Self {
        Self {
            opener: Some(opener),
            started: Instant::now(),
            timeout: settings.cluster.join_timeout,
            is_new: ledger.vector().revision().number == 0,
            has_seeds: settings.cluster.listen.is_some() && !settings.cluster.seeds.is_empty(),
            departed,
            ledger,
            cluster,
        }
    }

    pub(super) async fn run(&mut self) {
        self.catch_up().await;
        self.cluster.set_outdated(false);
        self.ledger.problems().clear(problem_codes::NOT_CAUGHT_UP);

        // A node waits in vain for a seed that has left.
        let is_alone = self.database_progress() == DatabaseProgress::Absent && self.cluster.peer_progress().is_empty();
        self.open(if is_alone && !self.is_new { self.started.elapsed() } else { Duration::ZERO });
    }

    /// Returns when the node has caught up. Opens the gate earlier if the node has to serve from its disk.
    async fn catch_up(&mut self) {
        let mut changes = self.cluster.view_changes();
        let mut database = self.ledger.database();
        let mut ports = ClosedPorts::default();
        let mut dials = interval(DIAL_INTERVAL);
        dials.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut departed = self.departed.clone().into_iter().cycle();

        loop {
            let attendance = self.cluster.attendance();
            let waited = self.started.elapsed();
            match self.evidence(&attendance, waited, &mut ports).verdict(waited, self.timeout) {
                StartVerdict::Wait => {}
                StartVerdict::CaughtUp => return,
                // While members are absent, a new node may have got the outdated configuration of a peer.
                StartVerdict::FromDisk if self.is_new && absent(&attendance).next().is_none() => return,
                StartVerdict::FromDisk => {
                    self.cluster.set_outdated(true);
                    self.ledger.problems().set(problem_codes::NOT_CAUGHT_UP, FROM_DISK);
                    self.open(waited);
                }
            }

            tokio::select! {
                () = changes.next() => {}
                Ok(()) = database.changed() => {}
                () = sleep(CHECK_INTERVAL), if self.opener.is_some() => {}
                _ = dials.tick() => {
                    for address in departed.by_ref().take(DIALS_MAX) {
                        self.cluster.dial(address);
                    }
                }
            }
        }
    }

    fn evidence(&self, attendance: &Attendance, waited: Duration, ports: &mut ClosedPorts) -> StartEvidence {
        let is_resolving = self.has_seeds && attendance.seeds.is_none();
        let mut evidence = StartEvidence {
            database: self.database_progress(),
            peers: self.cluster.peer_progress(),
            expected: Vec::from_iter(is_resolving.then(|| "the seeds".to_owned())),
            is_refused: false,
        };

        let refusals = self.cluster.refusals();
        for (address, has_left) in self.awaited(attendance, waited) {
            let refusal = refusals.iter().find(|refusal| refusal.address == address);
            let is_own = attendance.view.nodes.first().is_some_and(|me| me.address.parse() == Ok(address));
            if is_own || refusal.is_some_and(|it| it.cause == RefusalCause::OwnAddress) {
                continue;
            }
            if refusal.is_some() || ports.is_closed(address) {
                evidence.is_refused |= !has_left;
            } else {
                evidence.expected.push(address.to_string());
            }
        }
        evidence
    }

    /// Returns the addresses at which a node with a newer configuration may run, each with whether its node had left.
    fn awaited(&self, attendance: &Attendance, waited: Duration) -> Vec<(SocketAddr, bool)> {
        let members = absent(attendance).filter_map(|member| member.address.parse().ok());
        let seeds = attendance.seeds_in(SeedState::Unknown).chain(attendance.seeds_in(SeedState::Missing));
        let mut awaited: Vec<_> = seeds.chain(members).map(|address| (address, false)).collect();

        if waited < self.timeout {
            awaited.extend(attendance.seeds_in(SeedState::Vacated).map(|address| (address, true)));
        }
        if waited < RETURN_WAIT.min(self.timeout) {
            awaited.extend(self.departed.iter().map(|address| (*address, true)));
        }
        awaited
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

    fn open(&mut self, waited_in_vain: Duration) {
        if let Some(opener) = self.opener.take() {
            // Fails only if the node stops.
            let _ = opener.send(waited_in_vain);
        }
    }
}

/// Returns the peers that should run, and from which no frames arrive.
fn absent(attendance: &Attendance) -> impl Iterator<Item = &Member> {
    attendance.view.nodes.iter().filter(|member| matches!(member.state, MemberState::Suspect | MemberState::Dead))
}
