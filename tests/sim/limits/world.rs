//! The simulated cluster: virtual time, requests, the production state machines, and the oracle that checks them.
//!
//! The simulation has one thread, one network, and one seed. Requests are decided by the counters of the node
//! at which they arrive, or of the nearest running node. Frames between nodes are encoded and pass the simulated
//! network. The synchronization of counts receives the same events as from real connections: connected, disconnected,
//! round-trip times.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use tidegate_cluster::core::members::ClockSample;
use tidegate_limits::counter::attempt::{HitAttempt, ReportWait};
use tidegate_limits::counter::{AnyPeriod, AnyWindow, Charge, Consistency, Counters, Limit, LimitHit, Period, Window};
use tidegate_limits::report::CounterUsage;
use tidegate_limits::tally::{PartitionPolicy, TallyInput, TallyOutput};
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::{Counts, Frame, Leave, VERSION};

use crate::limits::central::CentralCounter;
use crate::limits::oracle::{Actor, CounterWindow, Decision, LimitsOracle};
use crate::limits::process::{Node, Process, START_MS};
use crate::limits::traffic::{Phase, Traffic};
use crate::network::links::Transport;
use crate::network::regions::REGIONS;
use crate::network::{DIAL_PAUSE_US, Delays, Event, IDLE_US, Network, cuts_between};
use crate::random::Random;

/// Maximum length of a frame in a datagram, in bytes.
const DATAGRAM_LEN_MAX: usize = 1_150;
/// Number of peers with which a node compares its clock per second.
const SAMPLES: usize = 8;
/// Maximum number of polls of one process per second of virtual time. More indicate an endless loop.
const POLLS_MAX: u64 = 5_000;
/// Maximum number of frames from one poll.
const OUTPUTS_MAX: usize = 4_096;
/// Maximum length of an encoded frame, in bytes.
const FRAME_LEN_MAX: usize = 64 << 10;

/// Options of a simulation.
#[derive(Clone, Debug)]
pub struct LimitsWorldOptions {
    pub nodes: usize,
    pub delays: Delays,
    pub seed: u64,
    /// Maximum number of counters of a node.
    pub capacity: usize,
    pub partition: PartitionPolicy,
}

impl LimitsWorldOptions {
    pub fn new(nodes: usize, seed: u64) -> Self {
        let delays = Delays::Regions { stretch: 1 };
        Self { nodes, delays, seed, capacity: 1_024, partition: PartitionPolicy::Redistribute }
    }
}

/// A rate limit with its traffic.
#[derive(Debug)]
pub struct LimitedKey {
    /// Hash of the client to which the limit applies.
    pub subject: u64,
    pub period: AnyPeriod,
    pub limit: f64,
    pub consistency: Consistency,
    /// Limits of nodes with a different configuration, by node index.
    pub limit_at: HashMap<usize, f64>,
    /// The reference of a sliding window.
    pub central: Option<CentralCounter>,
    traffic: Traffic,
    /// Node that receives the next request, which is already in the queue.
    next_request_node: usize,
}

/// A frame in transit.
pub struct SentFrame {
    pub sender: Actor,
    pub frame: Frame,
    /// Encoded length in bytes.
    pub len: u64,
}

/// `node`, `at`, `peer`, `a` and `b` are node indices. `run` and `runs` are numbers of processes: a timer of a process
/// that has ended is ignored.
pub enum Timer {
    /// A request for the key with this index arrives.
    Request(usize),
    /// A request that waits for reports is decided again.
    Retry {
        node: usize,
        run: u16,
        key: usize,
        wait: Box<ReportWait>,
    },
    Poll {
        node: usize,
        run: u16,
    },
    /// The handshake between two processes is complete.
    Established {
        a: usize,
        b: usize,
        runs: [u16; 2],
    },
    /// `at` has received nothing from `peer` for the idle timeout, if `connection` is still the current one.
    IdleTimeout {
        at: usize,
        peer: usize,
        connection: u32,
    },
    MeasureClocks {
        node: usize,
        run: u16,
    },
}

pub struct LimitsWorld {
    /// Draws traffic and moves. The network has its own generator, so that frames do not change them.
    pub random: Random,
    pub nodes: Vec<Node>,
    /// A message is a frame with the number of its connection.
    pub network: Network<(u32, Rc<SentFrame>), Timer>,
    pub keys: Vec<LimitedKey>,
    pub oracle: LimitsOracle,
    pub frames_sent: u64,
    options: LimitsWorldOptions,
    /// Indices in `keys`, by key of the counter.
    key_indices: HashMap<u64, u16>,
    node_indices: HashMap<String, usize>,
    /// Second of virtual time in which polls are being counted.
    second: u64,
    /// Pairs of nodes without a connection, whose counts others forward.
    forwarding: BTreeSet<(usize, usize)>,
}

impl LimitsWorld {
    pub fn new(options: LimitsWorldOptions) -> Self {
        let count = options.nodes;
        let mut world = Self {
            random: Random(options.seed),
            nodes: (0..count).map(Node::new).collect(),
            network: Network::new(count, options.delays, options.seed ^ 0x6e65_7477),
            keys: Vec::new(),
            oracle: LimitsOracle::default(),
            frames_sent: 0,
            key_indices: HashMap::new(),
            node_indices: (0..count).map(|index| (Node::new(index).name, index)).collect(),
            second: 0,
            forwarding: BTreeSet::new(),
            options,
        };
        (0..count).for_each(|index| world.start(index));
        world
    }

    /// Adds a rate limit with its traffic. Returns the index of its key.
    pub fn add(&mut self, period: impl Into<AnyPeriod>, limit: f64, phases: &[Phase]) -> usize {
        let (period, key_index) = (period.into(), self.keys.len());
        let counters = &self.nodes[0].process.as_ref().expect("node 0 is running").counters;
        let subject = counters.subject(uuid::Uuid::nil(), uuid::Uuid::nil(), format!("key {key_index}").as_bytes());
        self.key_indices.insert(Counters::key(subject, period), key_index as u16);
        let traffic = Traffic::new(phases, self.nodes.len(), &mut self.random);
        let limit_at = HashMap::new();
        self.keys.push(LimitedKey {
            subject,
            period,
            limit,
            consistency: Consistency::Cluster,
            limit_at,
            central: None,
            traffic,
            next_request_node: 0,
        });
        self.schedule_next_request(key_index);
        key_index
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until_us = self.network.now_us + ms * 1_000;
        while let Some(event) = self.network.next_event(until_us) {
            self.reset_poll_counts();
            match event {
                Event::Arrival { from, to, message: (connection, sent) } => self.arrive(from, to, connection, &sent),
                Event::Timer(timer) => self.on_timer(timer),
            }
        }
    }

    pub fn unix_us(&self) -> u64 {
        START_MS * 1_000 + self.network.now_us
    }

    /// Returns the current window of a key by the true clock.
    pub fn window(&self, key: usize) -> AnyWindow {
        Window::at(self.keys[key].period, self.unix_us() / 1_000_000)
    }

    /// Returns the number of the window in which the simulation started.
    pub fn first_window(&self, period: Period) -> u32 {
        Window::at(period, START_MS / 1_000).number
    }

    /// Returns index and region of a node, for output.
    pub fn node_label(&self, node: u16) -> String {
        let (code, ..) = REGIONS[usize::from(node) % REGIONS.len()];
        format!("{node}/{code}")
    }

    pub fn start(&mut self, index: usize) {
        let LimitsWorldOptions { capacity, partition, .. } = self.options;
        self.nodes[index].start(index, capacity, partition, self.network.now_us);
        let run = self.nodes[index].runs();
        let offset_us = self.random.between(0, 1_000_000);
        self.network.after(offset_us, Timer::MeasureClocks { node: index, run });
        for peer in 0..self.nodes.len() {
            if peer != index && self.nodes[peer].process.is_some() {
                self.dial(index, peer, 100_000);
            }
        }
        self.schedule_poll(index);
    }

    /// Ends a process like `kill -9`: no peer receives a close frame.
    pub fn crash(&mut self, index: usize) {
        let Some(process) = self.nodes[index].process.take() else { return };
        self.oracle.crashed(process.actor);
        self.schedule_idle_timeouts(index);
    }

    /// Shuts a process down gracefully: it sends its counts and a `Leave` frame, and ends.
    pub fn leave(&mut self, index: usize) {
        self.on_tally_input(index, TallyInput::Drain);
        self.poll(index);
        let Some(sender) = self.nodes[index].process.as_ref().map(|process| process.actor) else { return };
        let leave_frame = Rc::new(SentFrame { sender, frame: Frame::Leave(Leave { extensions: Vec::new() }), len: 8 });
        for peer in 0..self.nodes.len() {
            if self.network.open_connection(index, peer).is_some() {
                self.transmit(index, peer, &leave_frame, Transport::Stream);
            }
        }
        self.nodes[index].process = None;
        self.schedule_idle_timeouts(index);
    }

    /// Drops all packets between nodes on different sides.
    pub fn partition(&mut self, sides: &[&[usize]]) {
        cuts_between(sides).into_iter().for_each(|(from, to)| self.cut(from, to));
    }

    /// Drops all packets from `from` to `to`. Both ends then detect an idle connection, since acknowledgements are
    /// missing as well.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.network.faults.cuts.insert((from, to));
        for (at, peer) in [(from, to), (to, from)] {
            if let Some(connection) = self.network.open_connection(at, peer) {
                self.network.after(IDLE_US, Timer::IdleTimeout { at, peer, connection });
            }
        }
    }

    /// Ends all cuts. Frames that waited in streams arrive, and closed connections are opened again.
    pub fn heal(&mut self) {
        for (from, to) in std::mem::take(&mut self.network.faults.cuts) {
            if self.network.is_open(from, to) {
                self.network.resume(from, to);
            } else {
                self.dial(from.min(to), from.max(to), DIAL_PAUSE_US);
            }
        }
    }

    /// Sets the difference between a node's clock and the true time.
    pub fn set_clock(&mut self, index: usize, skew_ms: i64) {
        self.nodes[index].skew_us = skew_ms * 1_000;
        self.nodes[index].follow_clock(self.network.now_us);
        self.schedule_poll(index);
    }

    /// Returns the counters that a node reports, by index of the key.
    pub fn reported_counters(&mut self, index: usize) -> HashMap<u16, CounterUsage> {
        let now_ms = self.nodes[index].cluster_ms(self.network.now_us);
        let Some(process) = self.nodes[index].process.as_mut() else { return HashMap::new() };
        let reported_counters = process.tally.most_used(self.keys.len() + 1, now_ms);
        reported_counters.into_iter().filter_map(|row| Some((*self.key_indices.get(&row.key)?, row))).collect()
    }

    pub fn process(&self, index: usize) -> &Process {
        self.nodes[index].process.as_ref().expect("the node is running")
    }

    pub fn running(&self) -> impl Iterator<Item = usize> + use<> {
        let running: Vec<usize> = (0..self.nodes.len()).filter(|index| self.nodes[*index].process.is_some()).collect();
        running.into_iter()
    }

    fn is_running(&self, node: usize, run: u16) -> bool {
        self.nodes[node].runs() == run && self.nodes[node].process.is_some()
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Request(key) => self.on_request(key),
            Timer::Retry { node, run, key, wait } => {
                if self.is_running(node, run) {
                    self.on_attempt(node, key, wait.retry(self.nodes[node].unix_ms(self.network.now_us)));
                }
            }
            Timer::Poll { node, run } => {
                let (process, now_us) = (self.nodes[node].process.as_mut(), self.network.now_us);
                if let Some(process) = process.filter(|process| process.actor.run == run && process.due_us == now_us) {
                    process.due_us = u64::MAX;
                    self.poll(node);
                }
            }
            Timer::Established { a, b, runs } => {
                if self.is_running(a, runs[0]) && self.is_running(b, runs[1]) {
                    self.on_connected(a, b);
                }
            }
            Timer::IdleTimeout { at, peer, connection } => self.on_idle_timeout(at, peer, connection),
            Timer::MeasureClocks { node, run } => {
                if self.is_running(node, run) {
                    self.measure_clocks(node);
                    self.network.after(1_000_000, Timer::MeasureClocks { node, run });
                }
            }
        }
    }

    fn schedule_next_request(&mut self, key_index: usize) {
        let key = &mut self.keys[key_index];
        if let Some((at_us, node)) = key.traffic.next(&mut self.random) {
            key.next_request_node = node;
            self.network.schedule(at_us, Event::Timer(Timer::Request(key_index)));
        }
    }

    fn on_request(&mut self, key_index: usize) {
        let node = self.nearest_running(self.keys[key_index].next_request_node);
        self.schedule_next_request(key_index);
        let Some(node) = node else { return };
        self.decide_request(node, key_index);
    }

    /// Lets a running node decide one request for a key. Returns whether it was admitted without a wait.
    pub fn decide_request(&mut self, node: usize, key_index: usize) -> bool {
        let key = &self.keys[key_index];
        let limit = Limit { period: key.period, limit: *key.limit_at.get(&node).unwrap_or(&key.limit) };
        let unix_ms = self.nodes[node].unix_ms(self.network.now_us);
        let has_penalty = key.central.as_ref().is_some_and(|central| central.has_penalty);
        let charge = Charge { has_penalty, ..Charge::ONE };
        let hit = LimitHit { subject: key.subject, consistency: key.consistency, charge, is_held: false };
        self.on_attempt(node, key_index, self.process(node).counters.try_hit(&hit, &[limit], unix_ms))
    }

    fn on_attempt(&mut self, node: usize, key_index: usize, attempt: HitAttempt) -> bool {
        let actor = self.process(node).actor;
        if self.process(node).take_wakeup() {
            self.schedule_poll(node);
        }
        let verdict = match attempt {
            Ok(ruling) => ruling.verdict,
            Err(wait) => {
                self.network.after(wait.pause_ms * 1_000, Timer::Retry { node, run: actor.run, key: key_index, wait });
                return false;
            }
        };
        let key = &self.keys[key_index];
        let has_penalty = key.central.as_ref().is_some_and(|central| central.has_penalty);
        let decision = Decision {
            actor,
            key: key_index as u16,
            window: Window::at(key.period, verdict.at_ms / 1_000).number,
            true_window: Window::at(key.period, self.unix_us() / 1_000_000).number,
            // The oracle checks counts. The usage of a sliding window may fall.
            admitted: verdict.admitted || has_penalty,
            usage: verdict.usage.first().copied().filter(|_| !key.period.is_sliding()).unwrap_or(0),
            limit: key.limit_at.get(&node).unwrap_or(&key.limit).max(0.0).ceil() as u64,
            now_us: self.network.now_us,
        };
        self.oracle.decided(&decision);
        let true_ms = self.unix_us() / 1_000;
        if let Some(central) = &mut self.keys[key_index].central {
            central.decide(decision.limit, true_ms, verdict.admitted);
        }
        verdict.admitted
    }

    /// Returns the node itself, or the nearest one that is running, as the network would route clients.
    fn nearest_running(&self, node: usize) -> Option<usize> {
        if self.nodes[node].process.is_some() {
            return Some(node);
        }
        self.running().min_by_key(|other| self.network.rtt_us(node, *other))
    }

    /// Starts a handshake between two nodes after a random part of `pause_us`.
    fn dial(&mut self, a: usize, b: usize, pause_us: u64) {
        let delay_us = self.network.handshake_us(a, b, pause_us);
        let runs = [self.nodes[a].runs(), self.nodes[b].runs()];
        self.network.after(delay_us, Timer::Established { a, b, runs });
    }

    fn on_connected(&mut self, a: usize, b: usize) {
        if self.network.is_separated(a, b) {
            return self.dial(a, b, DIAL_PAUSE_US);
        }
        if self.network.is_open(a, b) {
            return;
        }
        for (at, peer) in [(a, b), (b, a)] {
            self.close(at, peer);
        }
        self.network.connect(a, b);
        for (at, peer) in [(a, b), (b, a)] {
            let incarnation = self.process(peer).incarnation;
            let peer_name = self.nodes[peer].name.clone();
            self.measure_clock(at, peer, 0, self.network.rtt_us(at, peer) + 4_000);
            self.on_tally_input(at, TallyInput::Connected { peer: peer_name, incarnation });
            self.report_rtt(at, peer);
        }
        if self.forwarding.remove(&(a.min(b), a.max(b))) {
            for index in self.running() {
                for peer in [a, b].map(|peer| self.nodes[peer].name.clone()) {
                    self.on_tally_input(index, TallyInput::Unheard { peer, nodes: Vec::new() });
                }
            }
        }
    }

    /// Whether both nodes are running and frames pass between them in both directions.
    fn is_connected(&self, a: usize, b: usize) -> bool {
        let are_running = self.nodes[a].process.is_some() && self.nodes[b].process.is_some();
        are_running && self.network.is_open(a, b) && !self.network.is_separated(a, b)
    }

    /// Asks the two nearest of the nodes that reach both `at` and `peer` to forward the counts of `peer`. Returns false
    /// if there is none; then `peer` counts as dead.
    fn request_forwarding(&mut self, at: usize, peer: usize) -> bool {
        let reaches_both = |other: &usize| self.is_connected(at, *other) && self.is_connected(*other, peer);
        let mut nodes: Vec<usize> = self.running().filter(reaches_both).collect();
        nodes.sort_by_key(|node| self.network.rtt_us(at, *node));
        for node in nodes.iter().take(2) {
            let (at, peer) = (self.nodes[at].name.clone(), self.nodes[peer].name.clone());
            self.on_tally_input(*node, TallyInput::Unheard { peer: at, nodes: vec![peer] });
        }
        if !nodes.is_empty() {
            self.forwarding.insert((at.min(peer), at.max(peer)));
        }
        !nodes.is_empty()
    }

    fn close(&mut self, at: usize, peer: usize) {
        if self.network.close(at, peer) && self.nodes[at].process.is_some() {
            let peer = self.nodes[peer].name.clone();
            self.on_tally_input(at, TallyInput::Disconnected { peer });
        }
    }

    /// Schedules the idle timeout of all connections to a node that has ended.
    fn schedule_idle_timeouts(&mut self, index: usize) {
        for peer in 0..self.nodes.len() {
            self.network.close(index, peer);
            if let Some(connection) = self.network.open_connection(peer, index) {
                self.network.after(IDLE_US, Timer::IdleTimeout { at: peer, peer: index, connection });
            }
        }
    }

    fn on_idle_timeout(&mut self, at: usize, peer: usize, connection: u32) {
        let is_reachable =
            !self.network.is_separated(at, peer) && self.network.open_connection(peer, at) == Some(connection);
        if is_reachable || self.network.open_connection(at, peer) != Some(connection) {
            return;
        }
        self.close(at, peer);
        if self.nodes[at].process.is_some() && !self.request_forwarding(at, peer) {
            let peer = self.nodes[peer].name.clone();
            self.on_tally_input(at, TallyInput::Departed { peer });
        }
        // Both nodes are running and can reach each other, but this end has closed the connection, so it connects
        // again.
        if self.nodes[at].process.is_some() && self.nodes[peer].process.is_some() {
            self.dial(at.min(peer), at.max(peer), DIAL_PAUSE_US);
        }
    }

    /// Updates clock differences and round-trip times, which heartbeats measure each second.
    fn measure_clocks(&mut self, index: usize) {
        let count = self.nodes.len();
        let first = self.random.below(count);
        let peers = (0..count).map(|step| (first + step) % count);
        let peers: Vec<usize> =
            peers.filter(|peer| self.network.open_connection(index, *peer).is_some()).take(SAMPLES).collect();
        for peer in peers {
            if self.nodes[peer].process.is_none() || self.network.is_separated(index, peer) {
                continue;
            }
            self.report_rtt(index, peer);
            let queued_us = [self.random.between(0, 2_000), self.random.between(0, 2_000)];
            let rtt_us = self.network.rtt_us(index, peer) + queued_us[0] + queued_us[1];
            // The peer's time in its reply, compared with the middle of the round trip.
            let error_us = (queued_us[0] as i64 - queued_us[1] as i64) / 2;
            self.measure_clock(index, peer, error_us, rtt_us);
        }
        self.nodes[index].follow_clock(self.network.now_us);
        self.schedule_poll(index);
    }

    /// Passes the result of one heartbeat of `peer` to the node `at`.
    fn measure_clock(&mut self, at: usize, peer: usize, error_us: i64, rtt_us: u64) {
        let offset_ms = (self.nodes[peer].skew_us - self.nodes[at].skew_us + error_us) / 1_000;
        let [unix_ms, peer_ms] = [at, peer].map(|node| self.nodes[node].unix_ms(self.network.now_us));
        let (name, claim) = (self.nodes[peer].name.clone(), self.process(peer).clock_sync.claim(peer_ms));
        let Some(process) = self.nodes[at].process.as_mut() else { return };
        let sample = ClockSample { offset_ms, rtt_ms: rtt_us / 1_000 };
        process.clock_sync.on_measurement(&name, sample, Some(claim), unix_ms);
        self.nodes[at].follow_clock(self.network.now_us);
    }

    fn report_rtt(&mut self, at: usize, peer: usize) {
        let rtt_ms = (self.network.rtt_us(at, peer) + self.random.between(0, 2_000)) / 1_000;
        let peer = self.nodes[peer].name.clone();
        self.on_tally_input(at, TallyInput::Rtt { peer, rtt_ms });
    }

    fn on_tally_input(&mut self, index: usize, input: TallyInput) {
        let now_ms = self.nodes[index].cluster_ms(self.network.now_us);
        if let Some(process) = self.nodes[index].process.as_mut() {
            process.tally.on(input, now_ms);
            self.schedule_poll(index);
        }
    }

    /// Schedules the next poll of a node's synchronization.
    fn schedule_poll(&mut self, index: usize) {
        let Some(process) = self.nodes[index].process.as_ref() else { return };
        let wake_ms = process.tally.wake_ms();
        if wake_ms == u64::MAX {
            return;
        }
        let due_us = self.nodes[index].until_us(wake_ms, self.network.now_us);
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        if due_us < process.due_us || process.due_us < self.network.now_us {
            process.due_us = due_us;
            self.network.schedule(due_us, Event::Timer(Timer::Poll { node: index, run: process.actor.run }));
        }
    }

    fn poll(&mut self, index: usize) {
        let now_ms = self.nodes[index].cluster_ms(self.network.now_us);
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        process.polls += 1;
        assert!(process.polls <= POLLS_MAX, "node {index} polls in an endless loop");
        let outputs = process.tally.poll(now_ms);
        assert!(outputs.len() <= OUTPUTS_MAX, "{} frames from one poll", outputs.len());
        for output in outputs {
            let TallyOutput::Send { peers, frame, urgent } = output;
            self.send(index, &peers, frame, urgent);
        }
        self.schedule_poll(index);
    }

    fn send(&mut self, index: usize, peers: &[String], frame: Frame, urgent: bool) {
        let frames = match frame {
            Frame::Counts(counts) if urgent => counts.split(DATAGRAM_LEN_MAX).into_iter().map(Frame::Counts).collect(),
            other => vec![other],
        };
        let sender = self.process(index).actor;
        let open = (0..self.nodes.len()).filter(|peer| self.network.open_connection(index, *peer).is_some()).count();
        let to_all = peers.len() >= open;
        let transport = if urgent { Transport::Datagram } else { Transport::Stream };
        for frame in frames {
            let bytes = frame.encode(VERSION).expect("a frame can be encoded");
            assert!(bytes.len() <= FRAME_LEN_MAX, "a frame of {} bytes", bytes.len());
            let Ok(Decoded::Frame(frame)) = Frame::decode(&bytes) else { panic!("an encoded frame can be decoded") };
            if let Frame::Counts(counts) = &frame {
                self.visit_slots(sender, counts, |oracle, actor, counter_window, count| {
                    oracle.sent(sender, actor, counter_window, count, to_all);
                });
            }
            let sent = Rc::new(SentFrame { sender, frame, len: bytes.len() as u64 });
            for peer in peers {
                let Some(peer) = self.node_indices.get(peer).copied() else { continue };
                self.transmit(index, peer, &sent, transport);
            }
        }
    }

    fn transmit(&mut self, from: usize, to: usize, sent: &Rc<SentFrame>, transport: Transport) {
        let Some(connection) = self.network.open_connection(from, to) else { return };
        self.frames_sent += 1;
        if !self.network.send(from, to, (connection, sent.clone()), sent.len, transport) {
            let peer = self.nodes[to].name.clone();
            self.on_tally_input(from, TallyInput::Congested { peer });
        }
    }

    fn arrive(&mut self, from: usize, to: usize, connection: u32, sent: &SentFrame) {
        if self.nodes[to].process.is_none() || self.network.open_connection(to, from) != Some(connection) {
            return;
        }
        match &sent.frame {
            Frame::Counts(counts) => {
                if self.oracle.has_mirrors() {
                    let receiver = self.process(to).actor;
                    self.visit_slots(sent.sender, counts, |oracle, actor, counter_window, count| {
                        oracle.received(receiver, actor, counter_window, count);
                    });
                }
                // `receive_counts` borrows the frame. `TallyInput::Counts` would need a copy for each receiver.
                let [sender, receiver] = self.nodes.get_disjoint_mut([from, to]).expect("no node sends to itself");
                let now_ms = receiver.cluster_ms(self.network.now_us);
                receiver.process.as_mut().expect("the node is running").tally.receive_counts(
                    &sender.name,
                    counts,
                    now_ms,
                );
                self.schedule_poll(to);
            }
            Frame::CountsPull(_) => {
                self.on_tally_input(to, TallyInput::CountsPull { peer: self.nodes[from].name.clone() })
            }
            Frame::Leave(_) => {
                self.close(to, from);
                let (peer, now_ms) = (self.nodes[from].name.clone(), self.nodes[to].cluster_ms(self.network.now_us));
                self.nodes[to].process.as_mut().expect("the node is running").tally.on_left(&peer, now_ms);
                self.schedule_poll(to);
            }
            other => panic!("unexpected frame {other:?}"),
        }
    }

    /// Calls `visit` with process, counter window and count of each slot.
    fn visit_slots(
        &mut self,
        sender: Actor,
        counts: &Counts,
        visit: impl Fn(&mut LimitsOracle, Actor, CounterWindow, u64),
    ) {
        for group in &counts.groups {
            let actor = match &group.source {
                None => Some(sender),
                Some((name, incarnation)) => self.actor(name, *incarnation),
            };
            let Some(actor) = actor else { panic!("a slot of the unknown process {:?}", group.source) };
            for slot in &group.slots {
                let Some(key) = self.key_indices.get(&slot.key) else {
                    panic!("a slot of the unknown key {:x}", slot.key)
                };
                visit(&mut self.oracle, actor, (*key, group.window), slot.count);
            }
        }
    }

    fn actor(&self, name: &str, incarnation: u64) -> Option<Actor> {
        let node = *self.node_indices.get(name)?;
        let run = self.nodes[node].incarnations.iter().position(|known| *known == incarnation)?;
        Some(Actor { node: node as u16, run: run as u16 + 1 })
    }

    /// Resets the number of polls of all processes each second.
    fn reset_poll_counts(&mut self) {
        let second = self.network.now_us / 1_000_000;
        if second != self.second {
            self.second = second;
            self.nodes.iter_mut().filter_map(|node| node.process.as_mut()).for_each(|process| process.polls = 0);
        }
    }
}
