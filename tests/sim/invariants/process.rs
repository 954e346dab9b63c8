//! The limits of one simulated process: the production state machines, and what their drivers do on a real node.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tidegate_cluster::core::clock_sync::ClockSync;
use tidegate_cluster::core::members::MemberEvent;
use tidegate_cluster::core::view::MemberState;
use tidegate_counters::in_flight::HeldSlot;
use tidegate_limits::checkpoint::persister::{
    CountPersister, LoadedCounts, PersisterInput, PersisterPeer, PolicyPeriods, StartWait,
};
use tidegate_limits::counter::strict::ConfiguredLimit;
use tidegate_limits::counter::{CounterOptions, Counters};
use tidegate_limits::escrow::writer_queue::Ticket;
use tidegate_limits::escrow::{
    Escrow, EscrowIdentity, EscrowInput, EscrowOutput, EscrowState, Now, PROMISE, PersistedShares, Promise, Roster,
    StoredLeases, StrictFacts,
};
use tidegate_limits::in_flight::InFlightSender;
use tidegate_limits::sync::{CounterSync, PartitionPolicy, SyncIdentity, SyncInput, SyncOptions};
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{Frame, extension};

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::{Customer, Plan};
use crate::invariants::in_flight::InFlightStream;
use crate::invariants::metering::Metering;
use crate::invariants::storage::{Host, StrictWrite, Volume};
use crate::invariants::strict::Stopping;
use crate::invariants::traffic::Waiting;
use crate::network::links::Transport;
use crate::world::Notice;

/// Maximum number of counters of a node under random moves.
pub const CAPACITY: usize = 32;
/// Interval in ms at which a process looks at its members and its clock.
const CHECK_MS: u64 = 250;
/// Time in ms for which a new node waits for the configuration, and any node for its counts.
const JOIN_MS: u64 = 10_000;

/// What the simulations of limits differ in.
pub struct ProcessOptions {
    /// Maximum number of counters of a node.
    pub capacity: usize,
    /// The strict limits of each node; `None` for those of the customers.
    pub strict_limits: Option<Vec<BTreeSet<ConfiguredLimit>>>,
    /// Whether cluster time is the median of the clocks, and not the clock of each node.
    pub corrects_clock: bool,
    /// Whether frames with permits are lost, duplicated and reordered like datagrams.
    pub loses_permits: bool,
    /// Whether a cluster with the embedded store has no weights until a move asks for them.
    pub awaits_weights_request: bool,
    /// Whether nodes with the embedded store wait for their turn to change the weights. Those of release 0.5.0 do not.
    pub takes_turns: bool,
}

/// The counter sync, with the time at which it is called.
pub struct TimedSync {
    pub sync: CounterSync,
    pub now: Now,
}

pub struct LimitProcess {
    /// Number among all processes of the run.
    pub id: usize,
    pub incarnation: u64,
    pub counters: Arc<Counters>,
    pub sync: Arc<Mutex<TimedSync>>,
    pub rights: Escrow,
    pub persister: CountPersister,
    pub metering: Metering,
    pub clock: ClockSync,
    /// The plans by customer; `None` until the node has a configuration.
    pub plans: Option<Vec<Plan>>,
    /// The version of the configuration that the limits have.
    pub configured: Option<VersionVector>,
    pub waiting: Vec<Waiting>,
    pub slots: Vec<HeldSlot>,
    pub in_flight: InFlightSender,
    /// By peer.
    pub in_flight_streams: BTreeMap<usize, InFlightStream>,
    pub stopping: Option<Stopping>,
    /// Monotonic time since which a change of the weights is due.
    pub write_due_since_ms: Option<u64>,
    /// Set while the process waits for its turn to change the weights, or has it.
    pub ticket: Option<Ticket>,
    /// The members at the turn of a stopping process, if it writes its departure itself.
    pub departure_roster: Option<Roster>,
    /// Whether a regular stop looks for a peer that takes all permits.
    pub seeks_recipient: bool,
    /// What peers know about its permits, and the monotonic time at which that is renewed.
    pub published: Option<(StrictFacts, EscrowState)>,
    pub tending_ms: u64,
    /// By peer: the virtual time at which the last connection opened.
    pub linked_ms: BTreeMap<usize, u64>,
    /// The number of its last poll of the database.
    pub poll_number: u64,
    pub started_ms: u64,
    /// Virtual times of the next poll, and of the next one that concerns more than the counter sync.
    pub due_ms: u64,
    all_due_ms: u64,
    /// Whether a request has called the wake-up callback of the counters.
    pub is_woken: Arc<AtomicBool>,
    /// A second of monotonic time, and the number of polls of the counter sync in it.
    pub sync_polls: (u64, u64),
    check_ms: u64,
    is_skewed: bool,
    peers: Vec<PersisterPeer>,
    /// Peers without a connection that are not yet known to be gone.
    lost: BTreeSet<usize>,
}

impl LimitProcess {
    pub fn is_serving(&self) -> bool {
        self.stopping.is_none() && self.persister.status().is_open
    }

    pub fn plan(&self, customer: Customer) -> Plan {
        self.plans.as_ref().map_or(customer.first_plan(), |plans| plans[customer as usize])
    }

    pub fn periods(&self) -> PolicyPeriods {
        Customer::ALL.into_iter().map(|it| (self.plan(it).consistency, it.period())).collect()
    }

    pub fn notify_sync(&self, input: SyncInput, now: Now) {
        self.sync.lock().unwrap().sync.on(input, now.cluster_ms);
    }
}

impl LimitCluster {
    pub fn start_process(&mut self, node: usize) {
        self.world.start(node);
        let (name, incarnation) = (self.world.nodes[node].name.clone(), self.world.nodes[node].incarnation);
        let (volume, started_ms) = (self.volumes[node].clone(), self.now_ms());
        let now = Now { mono_ms: 0, cluster_ms: self.unix_ms(node) };
        let Volume { counts, strict, leases, stamp, .. } = volume.lock().unwrap().clone();
        let options = CounterOptions { capacity: self.options.capacity, key: [self.secret; 16] };
        let loaded = LoadedCounts::new(Volume::books(&counts), options, now.cluster_ms);
        let (counters, me) = (loaded.counters.clone(), SyncIdentity { node_id: name.clone(), incarnation });
        let in_flight = InFlightSender::new(&name, counters.clone());
        let is_woken = Arc::new(AtomicBool::new(false));
        let flag = is_woken.clone();
        counters.on_wakeup(Arc::new(move || flag.store(true, Ordering::Relaxed)));
        let options = SyncOptions { budget_per_s: 1_000_000, partition: PartitionPolicy::Redistribute };
        let sync = CounterSync::new(me.clone(), counters.clone(), options, now.cluster_ms);
        let sync = Arc::new(Mutex::new(TimedSync { sync, now }));
        let identity = EscrowIdentity { node_id: name, incarnation, standalone: false };
        let (shares, leases) =
            (strict.as_deref().and_then(PersistedShares::from_text), StoredLeases::from_bytes(&leases, stamp).ok());
        let mut rights = Escrow::with_leases(identity, counters.clone(), shares, leases, now);
        let has_database = self.world.database.is_some();
        if has_database {
            rights.use_database();
        } else if self.weights(node).is_none() {
            rights.confirm_first_disk();
        }
        let id = self.oracle.started(node);
        volume.lock().unwrap().writer = Some(id);
        let host = Host { volume, sync: sync.clone(), appended: None };
        self.processes[node] = Some(LimitProcess {
            id,
            metering: Metering::new(self, node, &me, counters.clone(), now),
            persister: CountPersister::new(loaded, &me, has_database, Box::new(host), now),
            incarnation,
            counters,
            sync,
            rights,
            clock: ClockSync::default(),
            plans: None,
            configured: None,
            waiting: Vec::new(),
            slots: Vec::new(),
            in_flight,
            in_flight_streams: BTreeMap::new(),
            stopping: None,
            write_due_since_ms: None,
            ticket: None,
            departure_roster: None,
            seeks_recipient: true,
            published: None,
            tending_ms: 0,
            linked_ms: BTreeMap::new(),
            poll_number: 0,
            started_ms,
            due_ms: u64::MAX,
            all_due_ms: 0,
            is_woken,
            sync_polls: (0, 0),
            check_ms: 0,
            is_skewed: false,
            peers: Vec::new(),
            lost: BTreeSet::new(),
        });
        self.follow_clock(node);
    }

    /// Returns a running process with its time, and has it polled.
    pub fn enter(&mut self, node: usize) -> (&mut LimitProcess, Now) {
        self.poll_by(node, self.now_ms());
        let (now, process) = (self.now(node), self.processes[node].as_mut().unwrap());
        (process.sync.lock().unwrap().now, process.all_due_ms) = (now, 0);
        (process, now)
    }

    pub fn now(&self, node: usize) -> Now {
        let process = self.process(node);
        Now { mono_ms: self.now_ms() - process.started_ms, cluster_ms: process.counters.cluster_ms(self.unix_ms(node)) }
    }

    pub fn on_notice(&mut self, node: usize, notice: Notice) {
        if let Notice::Frame(from, frame) = &notice
            && let Frame::Counts(counts) = &**frame
        {
            return self.receive_counts(node, *from, frame, counts);
        }
        let (Notice::Connected(from, _) | Notice::Closed(from) | Notice::Frame(from, _) | Notice::Heartbeat(from, ..)) =
            notice;
        let (peer, unix_ms) = (self.world.nodes[from].name.clone(), self.unix_ms(node));
        let rtt_ms = self.world.network.rtt_us(node, from) / 1_000;
        let claim = self.processes[from].as_ref().map(|sender| sender.clock.claim(self.unix_ms(from)));
        let regions = [node, from].map(|node| self.world.network.region(node));
        let (process, now) = self.enter(node);
        let for_rights = match notice {
            Notice::Connected(_, incarnation) => {
                process.lost.remove(&from);
                process.linked_ms.insert(from, process.started_ms + now.mono_ms);
                process.notify_sync(SyncInput::Connected { peer: peer.clone(), incarnation }, now);
                process.sync.lock().unwrap().sync.set_regions(&regions[0].to_string(), &peer, &regions[1].to_string());
                process.notify_sync(SyncInput::Rtt { peer: peer.clone(), rtt_ms }, now);
                self.notify_escrow(node, EscrowInput::Connected { peer: peer.clone(), incarnation });
                EscrowInput::Rtt { peer, rtt_ms: rtt_ms as f64 }
            }
            Notice::Closed(_) => {
                process.lost.insert(from);
                process.clock.on_disconnected(&peer);
                process.in_flight_streams.remove(&from);
                process.notify_sync(SyncInput::Disconnected { peer: peer.clone() }, now);
                EscrowInput::Disconnected { peer }
            }
            Notice::Heartbeat(_, beat, sample, nodes) => {
                sample.inspect(|sample| process.clock.on_measurement(&peer, *sample, claim, unix_ms));
                process.notify_sync(SyncInput::Unheard { peer: peer.clone(), nodes }, now);
                self.follow_routes(node);
                self.follow_clock(node);
                let Some(promise) = extension(&beat.extensions, PROMISE).and_then(Promise::from_bytes) else { return };
                EscrowInput::Promise { peer, promise }
            }
            Notice::Frame(_, frame) => match Rc::unwrap_or_clone(frame) {
                Frame::RightsRequest(request) => EscrowInput::RightsRequest { peer, request },
                Frame::RightsGrant(grant) => EscrowInput::RightsGrant { peer, grant },
                _ => return process.notify_sync(SyncInput::CountsPull { peer }, now),
            },
        };
        self.notify_escrow(node, for_rights);
    }

    /// Passes the routes of a node to its counter sync.
    fn follow_routes(&mut self, node: usize) {
        let routes = self.world.routes(node);
        let now = self.now(node);
        let process = self.processes[node].as_mut().unwrap();
        let sync = &mut process.sync.lock().unwrap().sync;
        sync.set_upstreams(routes.upstreams());
        for (peer, route) in routes.0.iter().filter(|(peer, _)| self.world.link(node, peer).is_none()) {
            sync.on_indirect(peer, route.incarnation, now.cluster_ms);
            process.lost.extend(self.world.index_of(peer));
        }
    }

    pub fn notify_escrow(&mut self, node: usize, input: EscrowInput) {
        let (process, now) = self.enter(node);
        let outputs = process.rights.on(input, now);
        self.perform_escrow(node, outputs);
    }

    /// Does all that is due in a process, and plans the next poll.
    pub fn poll(&mut self, node: usize) {
        if self.process(node).all_due_ms <= self.now_ms() {
            self.poll_all(node);
        } else {
            self.poll_sync(node);
        }
        if self.processes[node].is_some() {
            self.poll_in_flight(node);
            let due_ms = self.sync_due_ms(node).min(self.in_flight_due_ms(node));
            self.poll_at(node, self.process(node).all_due_ms.min(due_ms));
        }
    }

    fn poll_all(&mut self, node: usize) {
        if self.process(node).check_ms <= self.now(node).mono_ms {
            self.check(node);
        }
        self.configure(node);
        self.poll_sync(node);
        let (process, now) = self.enter(node);
        let (write, outputs) = (process.rights.poll_leases(now), process.rights.poll(now));
        self.perform_escrow(node, outputs);
        write.into_iter().for_each(|write| self.begin_write(node, StrictWrite::Leases(write)));
        self.poll_persister(node);
        self.retry_waiting(node);
        self.continue_stop(node);
        if self.processes[node].is_none() {
            return;
        }
        let (process, now) = self.enter(node);
        let is_busy = !process.waiting.is_empty() || process.stopping.is_some();
        let wake_ms = process.check_ms.min(process.rights.wake_ms(now)).min(process.persister.wake_ms(now));
        let wait_ms = wake_ms.saturating_sub(now.mono_ms).clamp(1, if is_busy { 10 } else { CHECK_MS });
        process.all_due_ms = process.started_ms + now.mono_ms + wait_ms;
    }

    fn perform_escrow(&mut self, node: usize, outputs: Vec<EscrowOutput>) {
        for output in outputs {
            match output {
                EscrowOutput::Send { peer, frame } if self.options.loses_permits => {
                    self.send_to_peers(node, &[peer], &frame, Transport::Datagram);
                }
                EscrowOutput::Send { peer, frame } => self.world.send(node, &peer, frame),
                EscrowOutput::Persist(persisted) => self.begin_write(node, StrictWrite::Shares(persisted.to_text())),
                EscrowOutput::Promise(promise) => self.world.on_member_event(node, MemberEvent::Promise(promise)),
                EscrowOutput::Status(_) => {}
            }
        }
    }

    /// Passes the members and the correction of the clock on, and ends the wait for the configuration.
    fn check(&mut self, node: usize) {
        let (view, has_configuration) = (self.world.view(node), self.has_configuration(node));
        let lost = self.process(node).lost.iter().map(|peer| (*peer, self.world.nodes[*peer].name.clone()));
        let lost: Vec<(usize, String)> = lost.collect();
        let (process, now) = self.enter(node);
        process.check_ms = now.mono_ms + CHECK_MS;
        for (index, peer) in lost {
            match view.nodes.iter().find(|member| member.node_id == peer).map(|member| member.state) {
                Some(MemberState::Alive | MemberState::Suspect) => continue,
                Some(MemberState::Left) => process.sync.lock().unwrap().sync.on_left(&peer, now.cluster_ms),
                Some(MemberState::Dead) | None => process.notify_sync(SyncInput::Departed { peer }, now),
            }
            process.lost.remove(&index);
        }
        let peers = view.keeper_peers();
        if std::mem::replace(&mut process.peers, peers.clone()) != peers {
            process.metering.persister.set_peers(peers.clone());
            process.persister.on(PersisterInput::Peers(peers), now);
        }
        if process.plans.is_none() && (has_configuration || now.mono_ms >= JOIN_MS) {
            process.plans = Some(Vec::new());
            process
                .persister
                .await_counts(Some(StartWait { timeout_ms: JOIN_MS, has_mesh: true, has_seeds: true }), now);
        }
        // Without their seeds, the two sides of a partition that all nodes started in would never meet.
        for seed in self.running().into_iter().filter(|_| now.mono_ms % 4_000 < CHECK_MS) {
            let seed = &self.world.nodes[seed];
            if self.world.link(node, &seed.name).is_none() {
                self.world.dial(node, seed.address.clone());
            }
        }
        self.follow_clock(node);
        self.configure(node);
        self.follow_in_flight(node);
        self.maintain_weights(node);
    }

    /// Lets a process see its clock, and applies the correction.
    pub fn follow_clock(&mut self, node: usize) {
        let (unix_ms, corrects_clock) = (self.unix_ms(node), self.options.corrects_clock);
        let (process, Now { mono_ms, .. }) = self.enter(node);
        if !corrects_clock {
            process.clock = ClockSync::default();
        }
        process.clock.on_time(mono_ms, unix_ms);
        process.sync.lock().unwrap().sync.set_clock(mono_ms, unix_ms, process.clock.offset_ms(unix_ms));
        let is_skewed = process.clock.is_skewed(process.is_skewed);
        if std::mem::replace(&mut process.is_skewed, is_skewed) != is_skewed {
            self.notify_escrow(node, EscrowInput::Skewed(is_skewed));
        }
        let now_ms = if self.process(node).is_serving() { self.now(node).cluster_ms } else { 0 };
        self.oracle.reached_ms.entry(node).and_modify(|it| *it = now_ms.max(*it)).or_insert(now_ms);
    }

    fn has_configuration(&mut self, node: usize) -> bool {
        let (world, vector) = (&self.world, &self.world.nodes[node].disk.vector);
        let has_it = |(_, peer): &(u64, usize)| {
            self.processes[*peer].as_ref().is_some_and(LimitProcess::is_serving)
                && vector.covers(&world.nodes[*peer].disk.vector)
        };
        let is_known = self.process(node).plans.is_some() || !world.nodes[node].disk.docs.is_empty();
        is_known || self.now_ms() < JOIN_MS || world.links(node).iter().any(has_it) || self.world.catch_up(node)
    }

    /// Passes a changed configuration to the limits.
    pub fn configure(&mut self, node: usize) {
        let (disk, process) = (&self.world.nodes[node].disk, self.processes[node].as_mut().unwrap());
        if process.plans.is_none() || process.configured.as_ref() == Some(&disk.vector) {
            return;
        }
        let plan = |it: &Customer| disk.docs.get(&it.entity()).map_or(it.first_plan(), |text| Plan::from_text(text));
        (process.plans, process.configured) =
            (Some(Customer::ALL.iter().map(plan).collect()), Some(disk.vector.clone()));
        let (process, now) = self.enter(node);
        process.persister.on(PersisterInput::Policies(process.periods()), now);
        self.configure_credits(node);
        self.configure_escrow(node);
    }
}
