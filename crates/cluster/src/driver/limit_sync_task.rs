//! The task that exchanges the counts of rate limits, and the permits of strict limits, with peers. A right permits one
//! request under a strict limit. The state machine `CounterSync` decides which counts are sent, and `Escrow` which
//! permits.
//!
//! It is separate from `ClusterTask`, so that counts never wait for the replication of the configuration. While there
//! are no requests, the task sleeps and sends nothing. A hit that peers need at once wakes it through
//! `LimitSync::wake`. It finds the other hits when it wakes for its measurements, once a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_base::clock::until_next;
use tidegate_base::problem_codes;
use tidegate_limits::escrow;
use tidegate_limits::sync::{SyncInput, SyncOutput};
use tidegate_proto::frame::Frame;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::core::members::MemberEvent;
use crate::core::view::{Cluster, MemberState};
use crate::driver::handle::ClusterHandle;
use crate::driver::limit_sync::LimitSync;
use crate::driver::strict;
use crate::transport::{Mesh, MeshEvent};

/// Interval at which the clock correction, the round-trip times and the list of peers are updated.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which round-trip times are updated while no counts are exchanged.
const IDLE_RTT_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of waiting events that are processed together before the state machines are polled.
const EVENTS_PER_TURN: usize = 64;

/// Receivers of the events that `LimitSyncTask` processes.
pub struct LimitSyncInputs {
    pub events: mpsc::Receiver<MeshEvent>,
    /// Request to send all counts before shutdown; confirmed over the enclosed channel.
    pub drain: mpsc::Receiver<oneshot::Sender<()>>,
}

/// State of the task.
pub struct LimitSyncTask {
    limit_sync: Arc<LimitSync>,
    handle: Arc<ClusterHandle>,
    /// Peers by node id, with whether a connection is open. Disconnected peers are removed when they are dead or have
    /// left.
    peers: BTreeMap<String, bool>,
    strict: strict::StrictOptions,
    /// Whether the configuration contains strict limits.
    in_use: bool,
    /// Whether the clock of this node differs too much from those of the peers for strict limits.
    skewed: bool,
    /// The sentence about wrong clocks at the last measurement.
    clock_problem: Option<String>,
    /// Channel for the results of writes to the strict-limit file.
    persist_results: (mpsc::Sender<escrow::EscrowInput>, mpsc::Receiver<escrow::EscrowInput>),
    last_poll: Instant,
    /// Whether the task was woken since the last poll.
    woken: bool,
    next_measurement: Instant,
    /// Time of the last update of all round-trip times.
    rtts_updated: Instant,
}

impl LimitSyncTask {
    pub fn new(handle: Arc<ClusterHandle>, strict: strict::StrictOptions) -> Self {
        let limit_sync = handle.limit_sync.clone();
        let now = Instant::now();
        let persist_results = mpsc::channel(1);
        let peers = BTreeMap::new();
        Self {
            limit_sync,
            handle,
            peers,
            strict,
            in_use: false,
            skewed: false,
            clock_problem: None,
            persist_results,
            last_poll: now,
            woken: false,
            next_measurement: now,
            rtts_updated: now,
        }
    }

    pub async fn run(&mut self, inputs: &mut LimitSyncInputs) {
        loop {
            let limit_sync = self.limit_sync.clone();
            let wait = self.time_until_wake();
            tokio::select! {
                biased;
                Some(drained) = inputs.drain.recv() => self.drain(drained),
                () = limit_sync.clock_changed.notified() => {
                    self.follow_clock();
                    self.poll();
                }
                Some(event) = inputs.events.recv() => {
                    self.on_event(event);
                    for _ in 1..EVENTS_PER_TURN {
                        let Ok(event) = inputs.events.try_recv() else { break };
                        self.on_event(event);
                    }
                }
                () = limit_sync.wake.notified() => self.woken = true,
                () = limit_sync.rights_changed.notified() => self.poll(),
                Ok(()) = self.strict.config.changed() => {
                    let config = self.strict.config.borrow_and_update().clone();
                    self.in_use = config.as_ref().is_some_and(|(_, in_use)| *in_use);
                    strict::config_inputs(&config).into_iter().for_each(|input| self.step_escrow(input));
                    self.poll();
                }
                Some(input) = self.persist_results.1.recv() => {
                    self.step_escrow(input);
                    self.poll();
                }
                () = tokio::time::sleep(wait) => {}
            }
            if Instant::now() >= self.next_measurement {
                self.measure();
            }
            let escrow_ms = self.limit_sync.with_rights(|rights| rights.wake_ms(self.limit_sync.now()));
            let poll_due = self.woken && self.poll_at() <= Instant::now();
            if poll_due || self.sync_wake_ms() <= self.limit_sync.now_ms() || escrow_ms <= self.limit_sync.now().mono_ms
            {
                self.poll();
            }
        }
    }

    /// Returns the time until the state machines or the measurements are due. `CounterSync::wake_ms` also enables the
    /// callback by which the next hit wakes this task.
    fn time_until_wake(&self) -> Duration {
        let sync_due = Duration::from_millis(self.sync_wake_ms().saturating_sub(self.limit_sync.now_ms()));
        let now = self.limit_sync.now();
        let escrow_ms = self.limit_sync.with_rights(|rights| rights.wake_ms(now)).saturating_sub(now.mono_ms);
        let at = if self.woken { self.next_measurement.min(self.poll_at()) } else { self.next_measurement };
        sync_due.min(Duration::from_millis(escrow_ms)).min(at.saturating_duration_since(Instant::now()))
    }

    /// Returns the earliest time for a poll after a hit. The delay lets one poll process several hits.
    fn poll_at(&self) -> Instant {
        self.last_poll + Duration::from_millis(self.limit_sync.with_sync(|sync| sync.scan_interval_ms()))
    }

    /// Returns the cluster time in ms at which `CounterSync` has to be polled.
    fn sync_wake_ms(&self) -> u64 {
        self.limit_sync.with_sync(|sync| sync.wake_ms())
    }

    /// Polls both state machines and executes their outputs.
    fn poll(&mut self) {
        self.last_poll = Instant::now();
        self.woken = false;
        let outputs = self.limit_sync.with_sync(|sync| sync.poll(self.limit_sync.now_ms()));
        outputs.into_iter().for_each(|output| self.perform(output));
        let outputs = self.limit_sync.with_rights(|rights| rights.poll(self.limit_sync.now()));
        outputs.into_iter().for_each(|output| self.perform_escrow(output));
    }

    fn perform(&self, output: SyncOutput) {
        let SyncOutput::Send { peers, frame, urgent } = output;
        if let Frame::Counts(counts) = &frame {
            for peer in self.mesh().send_counts(&peers, counts, urgent) {
                self.step_sync(SyncInput::Congested { peer });
            }
            return;
        }
        for peer in peers {
            self.mesh().send(&peer, &frame);
        }
    }

    fn step_escrow(&self, input: escrow::EscrowInput) {
        let outputs = self.limit_sync.with_rights(|rights| rights.on(input, self.limit_sync.now()));
        outputs.into_iter().for_each(|output| self.perform_escrow(output));
    }

    fn perform_escrow(&self, output: escrow::EscrowOutput) {
        match output {
            escrow::EscrowOutput::Send { peer, frame } => {
                // If the send queue is full, the frame is dropped; the state machines tolerate the loss.
                self.mesh().send(&peer, &frame);
            }
            escrow::EscrowOutput::Persist(persisted) => {
                let sender = self.persist_results.0.clone();
                let file = self.strict.file.clone();
                tokio::spawn(async move {
                    let _ = sender.send(strict::persist(file, persisted).await).await;
                });
            }
            escrow::EscrowOutput::Promise(promise) => {
                let now_ms = self.handle.now_ms();
                self.handle.with_state(|state| state.members.on(MemberEvent::Promise(promise), now_ms));
                self.handle.notify_members_changed();
            }
            escrow::EscrowOutput::Status(status) => {
                strict::log_status(&status, self.in_use);
                self.handle.notify_members_changed();
            }
        }
    }

    fn on_event(&mut self, event: MeshEvent) {
        match event {
            MeshEvent::Connected(hello) => {
                self.peers.insert(hello.node_id.clone(), true);
                let peer = hello.node_id.clone();
                let incarnation = hello.incarnation;
                self.step_escrow(escrow::EscrowInput::Connected { peer, incarnation });
                self.step_sync(SyncInput::Connected { peer: hello.node_id.clone(), incarnation: hello.incarnation });
                self.limit_sync
                    .with_sync(|sync| sync.set_regions(&self.mesh().hello().region, &hello.node_id, &hello.region));
                self.report_rtt(&hello.node_id);
            }
            MeshEvent::Closed { peer, .. } => {
                self.peers.insert(peer.clone(), false);
                self.step_escrow(escrow::EscrowInput::Disconnected { peer: peer.clone() });
                self.step_sync(SyncInput::Disconnected { peer });
            }
            MeshEvent::Frame { peer, frame } => match frame {
                Frame::Counts(counts) => self.step_sync(SyncInput::Counts { peer, counts }),
                Frame::CountsPull(_) => self.step_sync(SyncInput::CountsPull { peer }),
                Frame::RightsRequest(request) => self.step_escrow(escrow::EscrowInput::RightsRequest { peer, request }),
                Frame::RightsGrant(grant) => self.step_escrow(escrow::EscrowInput::RightsGrant { peer, grant }),
                Frame::Hello(_)
                | Frame::Heartbeat(_)
                | Frame::Spans(_)
                | Frame::Pull(_)
                | Frame::FullSyncRequired(_)
                | Frame::Fetch(_)
                | Frame::Chunk(_)
                | Frame::Gossip(_)
                | Frame::Leave(_)
                | Frame::Busy(_)
                | Frame::TargetHealth(_)
                | Frame::ProbeFailures(_)
                | Frame::Query(_)
                | Frame::Report(_) => self.mesh().disconnect(&peer, "unexpected"),
            },
        }
    }

    /// Updates the clock correction, the round-trip times and the list of peers.
    fn measure(&mut self) {
        self.next_measurement = Instant::now() + until_next(MEASURE_INTERVAL);
        self.follow_clock();
        // Clocks that are all set at once differ until they are measured again, so a problem has to be seen twice.
        let problem = self.handle.with_state(|state| state.clock.problem(&self.mesh().hello().node_id));
        if std::mem::replace(&mut self.clock_problem, problem.clone()) == problem {
            self.handle.problems.update(problem_codes::CLOCK_SKEW, problem);
        }
        if self.in_use || self.sync_wake_ms() != u64::MAX || self.rtts_updated.elapsed() >= IDLE_RTT_INTERVAL {
            self.rtts_updated = Instant::now();
            self.peers.iter().filter(|(_, connected)| **connected).for_each(|(peer, _)| self.report_rtt(peer));
        }
        self.add_indirect_peers();
        self.remove_departed_peers();
    }

    /// Passes the correction of the clock to the counters and the state machines.
    fn follow_clock(&mut self) {
        let (mono_ms, unix_ms, offset_ms, skewed) = self.handle.with_clock(|state, mono_ms, unix_ms| {
            (mono_ms, unix_ms, state.clock.offset_ms(unix_ms), state.clock.is_skewed(self.skewed))
        });
        self.limit_sync.set_clock(mono_ms, unix_ms, offset_ms);
        if std::mem::replace(&mut self.skewed, skewed) != skewed {
            self.step_escrow(escrow::EscrowInput::Skewed(skewed));
            self.poll();
        }
    }

    fn report_rtt(&self, peer: &str) {
        if let Some(shortest) = self.mesh().shortest_rtt(peer) {
            self.limit_sync.with_sync(|sync| sync.set_shortest_rtt(peer, shortest));
        }
        if let Some(rtt) = self.mesh().rtt(peer) {
            let rtt_ms = u64::try_from(rtt.as_millis()).unwrap_or(u64::MAX);
            let exact_ms = rtt.as_secs_f64() * 1000.0;
            self.step_escrow(escrow::EscrowInput::Rtt { peer: peer.to_owned(), rtt_ms: exact_ms });
            self.step_sync(SyncInput::Rtt { peer: peer.to_owned(), rtt_ms });
        }
    }

    /// Lets the peers that only a route reaches share the limits, even if they were never connected.
    fn add_indirect_peers(&mut self) {
        let routes = self.mesh().routes();
        for (peer, route) in &routes.0 {
            if !*self.peers.entry(peer.clone()).or_default() {
                self.limit_sync.with_sync(|sync| sync.on_indirect(peer, route.incarnation, self.limit_sync.now_ms()));
            }
        }
    }

    /// Removes disconnected peers that are dead, have left, or are no longer members, and reports them to `CounterSync`.
    fn remove_departed_peers(&mut self) {
        let lost: Vec<String> = self.peers.iter().filter(|(_, up)| !**up).map(|(peer, _)| peer.clone()).collect();
        if lost.is_empty() {
            return;
        }
        let view = self.handle.view();
        for peer in lost {
            match view.nodes.iter().find(|node| node.node_id == peer).map(|node| node.state) {
                Some(MemberState::Alive | MemberState::Suspect) => continue,
                Some(MemberState::Left) => {
                    self.limit_sync.with_sync(|sync| sync.on_left(&peer, self.limit_sync.now_ms()));
                }
                Some(MemberState::Dead) | None => self.step_sync(SyncInput::Departed { peer: peer.clone() }),
            }
            self.peers.remove(&peer);
        }
    }

    /// Sends all counts to the peers, and hands over the permits of strict limits.
    fn drain(&mut self, drained: oneshot::Sender<()>) {
        if self.handle.has_successor.load(Ordering::SeqCst) {
            self.limit_sync.with_sync(|sync| sync.drain_for_successor(self.limit_sync.now_ms()));
        } else {
            self.step_sync(SyncInput::Drain);
        }
        self.poll();
        self.step_escrow(escrow::EscrowInput::Leaving);
        let _ = drained.send(());
    }

    fn step_sync(&self, input: SyncInput) {
        self.limit_sync.with_sync(|sync| sync.on(input, self.limit_sync.now_ms()));
    }

    fn mesh(&self) -> &Mesh {
        &self.handle.mesh
    }
}
