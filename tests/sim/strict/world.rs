//! The simulated cluster for strict limits: nodes with the production counters and rights, their network, disks and
//! clocks.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use tidegate_limits::counter::strict::{ConfiguredLimit, CounterFamily, RightWait, StrictSubject};
use tidegate_limits::counter::{CounterOptions, Counters, Limit, Period, Window};
use tidegate_limits::rights::weights::StrictWeights;
use tidegate_limits::rights::{
    LeaseWrite, Now, PersistedShares, Promise, Rights, RightsIdentity, RightsInput, RightsOutput, StoredLeases,
    StrictStatus,
};
use tidegate_proto::frame::Frame;
use uuid::Uuid;

use crate::network::{Delays, Event, Network};
use crate::strict::automatic::{Stopping, Writer, Written};
use crate::strict::faults::{Fault, MEMBERS, NODES, SUBJECTS};

/// Unix time in ms at the start of a run.
pub const BEGIN_MS: u64 = 1_795_519_380_000;
/// Duration of a simulation step in ms.
pub const TICK_MS: u64 = 5;
/// Interval of heartbeats in ms.
const BEAT_MS: u64 = 1_000;
/// Interval in ms at which nodes detect new and lost connections.
const CONNECT_MS: u64 = 700;
/// Requests wait for a right if their first limit is at most this, and for at most `WAIT_MS`.
const SMALL_LIMIT: f64 = 50.0;
pub const WAIT_MS: u64 = 1_000;

/// Returns the initial limits of a subject.
pub fn limits(subject: usize) -> Vec<Limit> {
    let limit = |period, limit| Limit { period, limit };
    match subject {
        0 => vec![limit(Period::Second, 100.0)],
        1 => vec![limit(Period::Minute, 3_000.0)],
        2 => vec![limit(Period::Second, 60.0), limit(Period::Minute, 1_500.0), limit(Period::Hour, 40_000.0)],
        3 => vec![limit(Period::Day, 20_000.0)],
        _ => vec![limit(Period::Minute, 7.0)],
    }
}

/// Index of the subject, and window.
pub type CounterWindow = (usize, Window);

pub struct Process {
    pub counters: Arc<Counters>,
    pub rights: Rights,
    incarnation: u64,
    /// Sent in each heartbeat: the node's promise to use only its part of the limits in the latest weights, from a
    /// given time on. `None`: the node has promised nothing yet.
    promise: Option<Promise>,
    /// Incarnations of the connected peers, by node index.
    pub connected: BTreeMap<usize, u64>,
    /// Requests that wait for a right: their subject, and the end of their wait.
    waiting: Vec<(usize, u64, Box<RightWait>)>,
    pub stopping: Option<Stopping>,
    pub status: Option<StrictStatus>,
}

pub struct Node {
    pub name: String,
    /// The file with the node's rights. `None`: the disk is empty.
    disk: Option<String>,
    /// The file with its leases.
    pub leases: Vec<u8>,
    /// Whether writes to the disk fail.
    pub disk_fails: bool,
    pub incarnation: u64,
    skew_ms: i64,
    /// The latest time that its clock has ever shown.
    latest_ms: u64,
    pub process: Option<Process>,
    /// The last weights that the node has received.
    pub weights: Option<Rc<StrictWeights>>,
    pub automatic: Option<Written>,
    /// The limits that the node enforces, by subject.
    pub limits: Vec<Vec<Limit>>,
    /// Weight of this node in the distribution of requests.
    pub traffic_share: u64,
    /// Fraction of a request that is left over from earlier ticks.
    pending_requests: f64,
    /// Number of requests so far. They go to the subjects in turn.
    arrived: usize,
}

#[derive(Clone)]
pub enum Message {
    Frame(Rc<Frame>),
    /// A heartbeat for the process with this incarnation.
    Heartbeat {
        incarnation: u64,
        promise: Promise,
    },
}

pub enum Timer {
    Written { node: usize, incarnation: u64, persisted: Box<PersistedShares>, fails: bool },
    Acknowledged { node: usize, incarnation: u64, fails: bool },
    Leases { node: usize, incarnation: u64, write: Box<LeaseWrite> },
    Start { node: usize },
    Weights { node: usize, weights: Rc<StrictWeights> },
    Automatic { node: usize, weights: Written },
    Limits { node: usize, subject: usize, limits: Vec<Limit> },
}

pub struct StrictWorld {
    pub network: Network<Message, Timer>,
    pub writer: Writer,
    /// The automatic weights that were written last.
    pub database: Option<Written>,
    /// Whether an operator has written weights.
    pub is_manual: bool,
    /// The node that an operator has removed, until the weights list it again.
    pub removed: Option<usize>,
    pub nodes: Vec<Node>,
    /// Number of requests per ms to all nodes together.
    hits_per_ms: f64,
    /// Number of subjects. Each has its own limits.
    subjects: usize,
    /// For each window: number of admitted requests, and the greatest limit that any node had for it.
    pub windows: HashMap<CounterWindow, (u64, u64)>,
    /// The greatest limits that a node has now, by subject. A node without requests has them too, and gives their rights.
    greatest_limits: Vec<Vec<u64>>,
    /// Whether a request is also compared with `greatest_limits`.
    pub holds_latest_limit: bool,
    pub requests: u64,
    pub admitted: u64,
    pub frames: u64,
    next_beat_ms: u64,
    next_connect_ms: u64,
}

impl StrictWorld {
    /// Creates a cluster in which the first three nodes have one third of the limits each. The others join later.
    pub fn new(seed: u64, writer: Writer, count: usize, hits_per_ms: f64) -> StrictWorld {
        let mut world = StrictWorld {
            network: Network::new(count, Delays::Random { rtt_ms: 50 }, seed),
            writer,
            database: None,
            is_manual: false,
            removed: None,
            nodes: (0..count).map(node).collect(),
            hits_per_ms,
            subjects: SUBJECTS,
            windows: HashMap::new(),
            greatest_limits: Vec::new(),
            holds_latest_limit: false,
            requests: 0,
            admitted: 0,
            frames: 0,
            next_beat_ms: 0,
            next_connect_ms: 0,
        };
        if writer != Writer::Operator {
            for node in 0..count {
                let pause_ms = if node < MEMBERS { 0 } else { world.network.random.between(0, 60_000) };
                world.after(pause_ms, Timer::Start { node });
            }
            return world;
        }
        (0..count).for_each(|node| world.start(node));
        let weights = StrictWeights {
            epoch: 1,
            weights: world.nodes.iter().take(MEMBERS).map(|node| (node.name.clone(), 0.3333)).collect(),
            gone: None,
        };
        world.send_weights(0, Rc::new(weights), 4_000);
        world
    }

    /// Creates a cluster without faults: one subject, equal weights, and each node in another region.
    pub fn quiet(writer: Writer, limit: Limit, shares: &[u64], hits_per_ms: f64) -> StrictWorld {
        let mut world = StrictWorld::new(1, writer, 0, hits_per_ms);
        world.nodes = (0..shares.len()).map(node).collect();
        world.subjects = 1;
        world.network = Network::new(shares.len(), Delays::Regions { stretch: 1 }, 1);
        for (node, traffic_share) in world.nodes.iter_mut().zip(shares) {
            (node.traffic_share, node.limits) = (*traffic_share, vec![vec![limit]]);
        }
        (0..shares.len()).for_each(|node| world.start(node));
        if writer != Writer::Operator {
            return world;
        }
        let weight = 1.0 / shares.len() as f64;
        let weights = world.nodes.iter().map(|node| (node.name.clone(), weight)).collect();
        world.send_weights(0, Rc::new(StrictWeights { epoch: 1, weights, gone: None }), 4_000);
        world
    }

    /// Gives all nodes a further limit, for a subject that had none.
    pub fn add_limit(&mut self, limit: Limit) {
        for node in 0..self.nodes.len() {
            self.nodes[node].limits.push(vec![limit]);
            self.set_limits(node);
        }
        self.subjects += 1;
    }

    pub fn run_until(&mut self, until_ms: u64) {
        while self.network.now_ms() < until_ms {
            // The clock advances by a whole tick first, so all events that are due within it see the same time.
            self.network.now_us += TICK_MS * 1_000;
            while let Some(event) = self.network.next_event(self.network.now_us) {
                match event {
                    Event::Arrival { from, to, message } => self.on_message(from, to, message),
                    Event::Timer(timer) => self.on_timer(timer),
                }
            }
            self.connect();
            self.beat();
            self.maintain_weights();
            for node in 0..self.nodes.len() {
                self.traffic(node);
                self.poll(node);
                self.continue_stop(node);
            }
        }
    }

    pub fn apply_fault(&mut self, fault: &Fault) {
        match fault {
            Fault::Cut { side, one_way } => {
                let pairs = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
                let is_cut = |(from, to): &(usize, usize)| side[*from] != side[*to] && (side[*from] || !one_way);
                self.network.faults.cuts.extend(pairs.filter(is_cut));
            }
            Fault::Heal => self.network.faults.cuts.clear(),
            Fault::Network { loss, duplication, delay_ms } => {
                (self.network.faults.loss, self.network.faults.duplication) = (*loss, *duplication);
                self.network.delays = Delays::Random { rtt_ms: *delay_ms };
            }
            Fault::Crash { node, pause_ms, new_disk } => {
                if self.nodes[*node].process.take().is_some() {
                    if *new_disk {
                        (self.nodes[*node].disk, self.nodes[*node].leases) = (None, Vec::new());
                    }
                    self.after(*pause_ms, Timer::Start { node: *node });
                }
            }
            Fault::Stop { node, pause_ms, has_heir } => {
                self.stop(*node, *pause_ms, *has_heir);
            }
            Fault::Remove { node } => self.remove(*node),
            Fault::ClockCheck { node, skewed } => self.on_rights_input(*node, RightsInput::Skewed(*skewed)),
            Fault::ClockJump { node, by_ms } => self.nodes[*node].skew_ms += by_ms,
            Fault::Weights { node, parts } => self.change_weights(*node, parts),
            Fault::Limit { subject, factor } => {
                let change = |limit: &Limit| Limit { limit: (limit.limit * factor).clamp(1.0, 1e6), ..*limit };
                let changed: Vec<Limit> = self.nodes[0].limits[*subject].iter().map(change).collect();
                for node in 0..self.nodes.len() {
                    let pause_ms = self.network.random.between(0, 3_000);
                    self.after(pause_ms, Timer::Limits { node, subject: *subject, limits: changed.clone() });
                }
            }
            Fault::Disk { node, fails } => self.nodes[*node].disk_fails = *fails,
            Fault::Traffic { shares } => {
                for (node, traffic_share) in self.nodes.iter_mut().zip(shares) {
                    node.traffic_share = *traffic_share;
                }
            }
        }
    }

    /// Changes the weights like an operator at this node: all nodes in the current weights remain in them, and the
    /// epoch increases by one.
    fn change_weights(&mut self, node: usize, parts: &[u64; NODES]) {
        // An operator's first weights replace automatic ones in some runs, and name only some of their nodes.
        let first = StrictWeights { epoch: 0, weights: [(self.nodes[node].name.clone(), 1.0)].into(), gone: None };
        let may_replace = self.writer == Writer::Database && !self.is_manual && self.network.random.chance(0.05);
        let first = Some(Rc::new(first)).filter(|_| may_replace && self.database.is_some());
        let Some(last) = self.nodes[node].weights.clone().or(first) else { return };
        self.is_manual = true;
        let mut names: Vec<String> = last.weights.keys().cloned().collect();
        if let Some(StrictStatus::MissingNode { node: missing_node, .. }) =
            self.nodes[node].process.as_ref().and_then(|process| process.status.clone())
        {
            names.push(missing_node);
        }
        let joining_node = &self.nodes[self.network.random.below(NODES)].name;
        if !names.contains(joining_node) {
            names.push(joining_node.clone());
        }
        let part = |name: &String| parts[self.nodes.iter().position(|node| node.name == *name).unwrap_or(0)];
        let sum = names.iter().map(part).sum::<u64>().max(1) as f64;
        let weights = names.iter().map(|name| (name.clone(), part(name) as f64 / sum)).collect();
        self.send_weights(node, Rc::new(StrictWeights { epoch: last.epoch + 1, weights, gone: None }), 0);
    }

    /// Sends weights to all nodes. Nodes that cannot be reached receive them later, because the configuration is
    /// repaired after a partition.
    fn send_weights(&mut self, from: usize, weights: Rc<StrictWeights>, pause_ms: u64) {
        for to in 0..self.nodes.len() {
            let extra_delay_ms = self.configuration_delay_ms(from, to);
            self.after(pause_ms + extra_delay_ms, Timer::Weights { node: to, weights: weights.clone() });
        }
    }

    /// Returns the time that a change of the configuration takes from one node to another.
    pub fn configuration_delay_ms(&mut self, from: usize, to: usize) -> u64 {
        if self.network.is_separated(from, to) {
            self.network.random.between(5_000, 40_000)
        } else {
            self.network.random.between(0, 300)
        }
    }

    fn on_message(&mut self, from: usize, to: usize, message: Message) {
        let peer = self.nodes[from].name.clone();
        let input = match message {
            Message::Frame(frame) => match Rc::unwrap_or_clone(frame) {
                Frame::RightsRequest(request) => RightsInput::RightsRequest { peer, request },
                Frame::RightsGrant(grant) => RightsInput::RightsGrant { peer, grant },
                _ => return,
            },
            // A heartbeat belongs to a connection, which ends with the process.
            Message::Heartbeat { incarnation, .. } if self.nodes[to].incarnation != incarnation => return,
            Message::Heartbeat { promise, .. } => RightsInput::Promise { peer, promise },
        };
        self.on_rights_input(to, input);
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Written { node, incarnation, persisted, fails } => {
                // The last write of a process that has ended may still reach the disk, but not after the next start.
                if !fails && self.nodes[node].incarnation == incarnation {
                    self.nodes[node].disk = Some(persisted.to_text());
                }
                let pause_ms = self.network.random.between(0, 10);
                self.after(pause_ms, Timer::Acknowledged { node, incarnation, fails });
            }
            Timer::Acknowledged { node, incarnation, fails } => {
                if self.process(node).is_some_and(|process| process.incarnation == incarnation) {
                    self.on_rights_input(node, if fails { RightsInput::PersistFailed } else { RightsInput::Persisted });
                }
            }
            Timer::Leases { node, incarnation, write } => self.write_leases(node, incarnation, &write),
            Timer::Start { node } if self.may_start(node) => self.start(node),
            Timer::Start { node } => self.after(1_000, Timer::Start { node }),
            Timer::Automatic { node, weights } => self.receive_weights(node, weights),
            Timer::Weights { node, weights } => {
                self.nodes[node].weights = Some(weights);
                // The database orders the writes, so a node has all automatic weights before an operator's.
                self.nodes[node].automatic = self.database.clone();
                self.configure(node);
            }
            Timer::Limits { node, subject, limits } => {
                self.nodes[node].limits[subject] = limits;
                self.set_limits(node);
            }
        }
    }

    fn start(&mut self, index: usize) {
        let now_ms = self.network.now_ms();
        let node = &mut self.nodes[index];
        node.incarnation += 1_000;
        let persisted = node.disk.as_deref().and_then(PersistedShares::from_text);
        if persisted.is_none() {
            // The clock of a node with an empty disk must not be behind the latest time that the previous process saw,
            // so it is moved forward if necessary.
            let clock_ms = (BEGIN_MS + now_ms).saturating_add_signed(node.skew_ms);
            node.skew_ms += node.latest_ms.saturating_sub(clock_ms) as i64;
        }
        let options = CounterOptions { capacity: 4_096, key: [7; 16] };
        let counters = Arc::new(Counters::new(options));
        let me = RightsIdentity { node_id: node.name.clone(), incarnation: node.incarnation, standalone: false };
        let now = node.now(now_ms);
        let leases = StoredLeases::from_bytes(&node.leases, 0).ok();
        let mut rights = Rights::with_leases(me, counters.clone(), persisted, leases, now);
        rights.on(RightsInput::InUse(true), now);
        node.process = Some(Process {
            counters,
            rights,
            incarnation: node.incarnation,
            promise: None,
            connected: BTreeMap::new(),
            waiting: Vec::new(),
            stopping: None,
            status: None,
        });
        self.set_limits(index);
        self.configure(index);
    }

    /// Passes the limits of a node to its process.
    fn set_limits(&mut self, node: usize) {
        let greatest = |subject: usize, at: usize| {
            let limits = self.nodes.iter().filter_map(|node| node.limits.get(subject));
            limits.map(|limits| limits[at].max_requests()).fold(0, u64::max)
        };
        let subjects = self.nodes[node].limits.iter().enumerate();
        self.greatest_limits =
            subjects.map(|(subject, limits)| (0..limits.len()).map(|at| greatest(subject, at)).collect()).collect();
        let (now, node) = (self.nodes[node].now(self.network.now_ms()), &mut self.nodes[node]);
        let limits = node.limits.iter().enumerate().flat_map(|(subject, limits)| {
            let (plugin, family) = (Uuid::from_u128(subject as u128), strict_subject(subject).family);
            limits.iter().map(move |it| ConfiguredLimit {
                plugin,
                family,
                period: it.period.into(),
                limit: it.max_requests(),
            })
        });
        if let Some(process) = &mut node.process {
            process.rights.set_limits(limits.collect(), now);
        }
    }

    pub fn process(&mut self, node: usize) -> Option<&mut Process> {
        self.nodes[node].process.as_mut()
    }

    pub fn on_rights_input(&mut self, node: usize, input: RightsInput) {
        let now = self.nodes[node].now(self.network.now_ms());
        let Some(process) = self.process(node) else { return };
        let outputs = process.rights.on(input, now);
        self.perform(node, outputs);
    }

    fn poll(&mut self, node: usize) {
        let now = self.nodes[node].now(self.network.now_ms());
        let Some(process) = self.process(node) else { return };
        let (write, outputs) = (process.rights.poll_leases(now).map(Box::new), process.rights.poll(now));
        self.perform(node, outputs);
        if let Some(write) = write {
            let pause_ms = self.network.random.between(0, 20);
            self.after(pause_ms, Timer::Leases { node, incarnation: self.nodes[node].incarnation, write });
        }
    }

    fn perform(&mut self, node: usize, outputs: Vec<RightsOutput>) {
        let incarnation = self.nodes[node].incarnation;
        for output in outputs {
            match output {
                RightsOutput::Send { peer, frame } => {
                    if let Some(to) = self.nodes.iter().position(|other| other.name == peer) {
                        self.frames += 1;
                        self.network.send_unreliably(node, to, Message::Frame(Rc::new(frame)));
                    }
                }
                RightsOutput::Persist(persisted) => {
                    let fails = self.nodes[node].disk_fails;
                    let pause_ms = self.network.random.between(0, 20);
                    self.after(pause_ms, Timer::Written { node, incarnation, persisted: Box::new(persisted), fails });
                }
                RightsOutput::Promise(promise) => {
                    if let Some(process) = self.process(node) {
                        process.promise = Some(promise);
                    }
                    self.send_heartbeats(node);
                }
                RightsOutput::Status(status) => {
                    if let Some(process) = self.process(node) {
                        process.status = Some(status);
                    }
                }
            }
        }
    }

    /// Opens and closes connections according to cuts and running processes.
    fn connect(&mut self) {
        if self.network.now_ms() < self.next_connect_ms {
            return;
        }
        self.next_connect_ms = self.network.now_ms() + CONNECT_MS;
        let alive: Vec<Option<u64>> =
            self.nodes.iter().map(|node| node.process.as_ref().map(|process| process.incarnation)).collect();
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|to| *to != from) {
                let reached = alive[to].filter(|_| !self.network.is_separated(from, to));
                // Twice the delay in whole milliseconds.
                let rtt_ms = match self.network.delays {
                    Delays::Random { rtt_ms } => rtt_ms,
                    Delays::Regions { .. } | Delays::Fixed { .. } => self.network.rtt_us(from, to) / 2_000 * 2,
                };
                let peer = self.nodes[to].name.clone();
                let Some(process) = self.process(from) else { continue };
                let known = process.connected.get(&to).copied();
                if known == reached {
                    continue;
                }
                match reached {
                    Some(incarnation) => {
                        process.connected.insert(to, incarnation);
                        self.on_rights_input(from, RightsInput::Connected { peer: peer.clone(), incarnation });
                        self.on_rights_input(from, RightsInput::Rtt { peer, rtt_ms: rtt_ms as f64 });
                    }
                    None => {
                        process.connected.remove(&to);
                        self.on_rights_input(from, RightsInput::Disconnected { peer });
                    }
                }
            }
        }
    }

    fn beat(&mut self) {
        if self.network.now_ms() < self.next_beat_ms {
            return;
        }
        self.next_beat_ms = self.network.now_ms() + BEAT_MS;
        (0..self.nodes.len()).for_each(|from| self.send_heartbeats(from));
    }

    fn send_heartbeats(&mut self, from: usize) {
        let Some(promise) = self.process(from).and_then(|process| process.promise) else { return };
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            let incarnation = self.nodes[to].incarnation;
            self.network.send_unreliably(from, to, Message::Heartbeat { incarnation, promise });
        }
    }

    /// Sends the requests of one tick to one node, which admits or refuses each of them or lets it wait.
    fn traffic(&mut self, index: usize) {
        let shares: u64 = self.nodes.iter().map(|node| node.traffic_share).sum();
        let now_ms = self.network.now_ms();
        let node = &mut self.nodes[index];
        let unix_ms = node.now(now_ms).cluster_ms;
        node.latest_ms = node.latest_ms.max(unix_ms);
        let Some(process) = node.process.as_mut().filter(|process| process.stopping.is_none()) else { return };
        node.pending_requests += self.hits_per_ms * TICK_MS as f64 * node.traffic_share as f64 / shares.max(1) as f64;
        let hits = node.pending_requests as u64;
        node.pending_requests -= hits as f64;
        let woken = process.waiting.extract_if(.., |(_, until_ms, wait)| wait.has_changed() || *until_ms <= now_ms);
        let woken: Vec<(usize, u64)> = woken.map(|(subject, until_ms, _)| (subject, until_ms)).collect();
        let first = node.arrived;
        node.arrived += hits as usize;
        let new = (0..hits as usize).map(|hit| ((first + hit) % self.subjects, now_ms + WAIT_MS));
        for (subject, until_ms) in woken.into_iter().chain(new) {
            let (limits, strict) = (&node.limits[subject], process.counters.strict());
            let verdict = match now_ms < until_ms {
                true => strict.attempt(strict_subject(subject), limits, limits[0].limit <= SMALL_LIMIT, unix_ms),
                false => Ok(strict.hit(strict_subject(subject), limits, unix_ms)),
            };
            let admitted = match verdict {
                Ok(verdict) => verdict.admitted,
                Err(wait) => {
                    process.waiting.push((subject, until_ms, wait));
                    continue;
                }
            };
            self.requests += 1;
            self.admitted += u64::from(admitted);
            for (limit, latest) in limits.iter().zip(&self.greatest_limits[subject]) {
                let window = Window::at(limit.period, unix_ms / 1000);
                let (sum, greatest) = self.windows.entry((subject, window)).or_default();
                (*sum, *greatest) = (*sum + u64::from(admitted), (*greatest).max(*latest));
                assert!(*sum <= *greatest, "{sum} admitted in {window:?} of subject {subject}, limit {greatest}");
                assert!(!admitted || !self.holds_latest_limit || *sum <= *latest, "{sum} admitted, limit {latest}");
            }
        }
    }

    /// Sets a timer.
    pub fn after(&mut self, pause_ms: u64, timer: Timer) {
        self.network.after(pause_ms.saturating_mul(1_000), timer);
    }
}

impl Node {
    /// Returns the Unix time from which on the node has opened no window, by its disk or by its clock.
    pub fn until_s(&self) -> u64 {
        let file = self.disk.as_deref().and_then(PersistedShares::from_text);
        file.map_or(0, |file| file.schedule().until_s).max(self.latest_ms / 1000 + 15)
    }

    pub fn now(&self, now_ms: u64) -> Now {
        Now { mono_ms: now_ms, cluster_ms: (BEGIN_MS + now_ms).saturating_add_signed(self.skew_ms) }
    }
}

/// Each subject has a family of its own.
pub fn strict_subject(subject: usize) -> StrictSubject {
    StrictSubject { hash: 1 + subject as u64, family: CounterFamily(1 + subject as u64) }
}

fn node(index: usize) -> Node {
    Node {
        name: format!("node-{index:02}"),
        disk: None,
        leases: Vec::new(),
        disk_fails: false,
        incarnation: 0,
        skew_ms: 0,
        latest_ms: 0,
        process: None,
        weights: None,
        automatic: None,
        limits: (0..SUBJECTS).map(limits).collect(),
        traffic_share: 1,
        pending_requests: 0.0,
        arrived: 0,
    }
}
