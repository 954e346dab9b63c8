//! Requests to shared limits on the simulated cluster, and the oracle that checks its decisions and frames.
//!
//! A request is decided by the counters of the node at which it arrives, or of the nearest node that takes requests.

use std::collections::{BTreeSet, HashMap};

use tidegate_base::random::Random;
use tidegate_limits::counter::attempt::{HitAttempt, ReportWait};
use tidegate_limits::counter::{AnyPeriod, AnyWindow, Charge, Consistency, Counters, Limit, LimitHit, Period, Window};
use tidegate_limits::report::CounterSummary;
use tidegate_proto::frame::Frame;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::exchange::FrameLog;
use crate::limits::central::CentralCounter;
use crate::limits::oracle::{Actor, CounterWindow, Decision, LimitsOracle};
use crate::limits::traffic::{Phase, Traffic};
use crate::network::event_queue::EventQueue;
use crate::network::regions::REGIONS;
use crate::network::{Delays, Network};
use crate::world::{Packet, Timer};

/// Unix time in ms at the start of a simulation: the first second of a day.
pub const START_MS: u64 = 1_767_225_600_000;

/// A rate limit with its traffic.
#[derive(Debug)]
pub struct LimitedKey {
    /// Hash of the client to which the limit applies.
    pub subject: u64,
    pub period: AnyPeriod,
    pub limit: f64,
    /// Limits of nodes with a different configuration, by node index.
    pub limit_at: HashMap<usize, f64>,
    /// The reference of a sliding window.
    pub central: Option<CentralCounter>,
    traffic: Traffic,
}

/// A request for the key with this index.
enum Request {
    New {
        key: usize,
        node: usize,
    },
    /// A request is decided again, after it has waited for the reports of the process's peers.
    Retry {
        key: usize,
        actor: Actor,
        wait: Box<ReportWait>,
    },
}

pub struct TrafficRun {
    pub cluster: LimitCluster,
    /// Draws traffic and moves. The network has its own generator, so that frames do not change them.
    pub random: Random,
    pub keys: Vec<LimitedKey>,
    pub oracle: LimitsOracle,
    requests: EventQueue<Request>,
    /// Indices in `keys`, by key of the counter.
    key_indices: HashMap<u64, u16>,
    /// All processes so far.
    actors: BTreeSet<Actor>,
}

impl TrafficRun {
    /// Starts nodes in the regions.
    pub fn new(nodes: usize, seed: u64) -> Self {
        Self::with_delays(nodes, seed, Delays::Regions)
    }

    pub fn with_delays(nodes: usize, seed: u64, delays: Delays) -> Self {
        let mut cluster = LimitCluster::unstarted(nodes, seed ^ 0x6e65_7477, false, START_MS);
        cluster.world.network.delays = delays;
        cluster.world.seeds.clear();
        cluster.options.strict_limits = Some(vec![BTreeSet::new(); nodes]);
        cluster.frame_log = Some(FrameLog::default());
        let mut run = Self {
            cluster,
            random: Random(seed),
            keys: Vec::new(),
            oracle: LimitsOracle::default(),
            requests: EventQueue::default(),
            key_indices: HashMap::new(),
            actors: BTreeSet::new(),
        };
        (0..nodes).for_each(|index| run.start(index));
        run
    }

    /// Adds a rate limit with its traffic. Returns the index of its key.
    pub fn add(&mut self, period: impl Into<AnyPeriod>, limit: f64, phases: &[Phase]) -> usize {
        let (period, key_index, counters) = (period.into(), self.keys.len(), &self.cluster.process(0).counters);
        let subject = counters.subject(uuid::Uuid::nil(), uuid::Uuid::nil(), format!("key {key_index}").as_bytes());
        self.key_indices.insert(Counters::key(subject, period), key_index as u16);
        let traffic = Traffic::new(phases, self.cluster.processes.len(), &mut self.random);
        self.keys.push(LimitedKey { subject, period, limit, limit_at: HashMap::new(), central: None, traffic });
        self.schedule_next_request(key_index);
        key_index
    }

    /// Lets the oracle merge the slots that each process receives. No node may restart afterwards.
    pub fn keep_mirrors(&mut self) {
        self.cluster.frame_log.as_mut().unwrap().received = Some(Vec::new());
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until_us = self.now_us() + ms * 1_000;
        while let Some((at_us, request)) = self.requests.pop(until_us) {
            self.run_cluster(at_us);
            match request {
                Request::New { key, node } => {
                    self.schedule_next_request(key);
                    self.nearest_open(node).map(|node| self.decide_request(node, key));
                }
                Request::Retry { key, actor, wait } => {
                    let node = usize::from(actor.node);
                    if self.is_open(node) && self.actor(node) == actor {
                        self.retry(node, key, *wait);
                    }
                }
            }
        }
        self.run_cluster(until_us);
    }

    pub fn network(&mut self) -> &mut Network<Packet, (usize, u64, Timer)> {
        &mut self.cluster.world.network
    }

    pub fn now_us(&self) -> u64 {
        self.cluster.world.network.now_us
    }

    pub fn unix_us(&self) -> u64 {
        START_MS * 1_000 + self.now_us()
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

    /// Starts a process, which dials all running nodes. A previous one that still stops ends first.
    pub fn start(&mut self, index: usize) {
        if self.cluster.processes[index].is_some() {
            self.cluster.end_process(index, true);
        }
        self.cluster.start_process(index);
        self.cluster.poll(index);
        self.actors.insert(self.actor(index));
    }

    /// Ends a process like `kill -9`: no peer receives a close frame.
    pub fn crash(&mut self, index: usize) {
        self.oracle.crashed(self.actor(index));
        self.cluster.end_process(index, false);
    }

    /// Sets the difference between a node's clock and the true time.
    pub fn set_clock(&mut self, index: usize, skew_ms: i64) {
        self.cluster.world.nodes[index].skew_ms = self.cluster.shift_ms + skew_ms;
        self.cluster.follow_clock(index);
    }

    /// Returns the counters that a node reports, by index of the key.
    pub fn reported_counters(&mut self, index: usize) -> HashMap<u16, CounterSummary> {
        let (process, now) = (self.cluster.process(index), self.cluster.now(index));
        let reported_counters = process.sync.lock().unwrap().sync.most_used(self.keys.len() + 1, now.cluster_ms);
        reported_counters.into_iter().filter_map(|row| Some((*self.key_indices.get(&row.key)?, row))).collect()
    }

    /// Returns the latest process of a node.
    pub fn actor(&self, node: usize) -> Actor {
        Actor { node: node as u16, incarnation: self.cluster.world.nodes[node].incarnation }
    }

    /// Returns the nodes with a process that does not stop.
    pub fn running(&self) -> Vec<usize> {
        self.cluster.running().into_iter().filter(|node| self.cluster.process(*node).stopping.is_none()).collect()
    }

    /// Lets a running node decide one request for a key. Returns whether it was admitted without a wait.
    pub fn decide_request(&mut self, node: usize, key_index: usize) -> bool {
        let key = &self.keys[key_index];
        let limit = Limit { period: key.period, limit: *key.limit_at.get(&node).unwrap_or(&key.limit) };
        let unix_ms = self.cluster.unix_ms(node);
        let has_penalty = key.central.as_ref().is_some_and(|central| central.has_penalty);
        let charge = Charge { has_penalty, ..Charge::ONE };
        let hit = LimitHit { subject: key.subject, consistency: Consistency::Cluster, charge, is_held: false };
        self.on_attempt(node, key_index, self.cluster.process(node).counters.try_hit(&hit, &[limit], unix_ms))
    }

    fn retry(&mut self, node: usize, key_index: usize, wait: ReportWait) {
        let unix_ms = self.cluster.unix_ms(node);
        match (wait.ended_window(unix_ms), wait.retry(unix_ms)) {
            (Some(window), Ok(ruling)) => {
                self.oracle.decided_overdue((key_index as u16, window.number), ruling.verdict.admitted);
            }
            (_, attempt) => _ = self.on_attempt(node, key_index, attempt),
        }
    }

    fn on_attempt(&mut self, node: usize, key_index: usize, attempt: HitAttempt) -> bool {
        let actor = self.actor(node);
        self.cluster.after_hit(node);
        let verdict = match attempt {
            Ok(ruling) => ruling.verdict,
            Err(wait) => {
                self.requests
                    .push(self.now_us() + wait.pause_ms * 1_000, Request::Retry { key: key_index, actor, wait });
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
            now_us: self.now_us(),
        };
        self.oracle.decided(&decision);
        let true_ms = self.unix_us() / 1_000;
        if let Some(central) = &mut self.keys[key_index].central {
            central.decide(node, decision.limit, true_ms, verdict.admitted);
        }
        verdict.admitted
    }

    /// Runs the cluster, and checks the frames that it has sent. No request is decided in between.
    fn run_cluster(&mut self, until_us: u64) {
        self.cluster.run_until_us(until_us);
        let log = self.cluster.frame_log.as_mut().unwrap();
        let (sent, received) = (std::mem::take(&mut log.sent), log.received.as_mut().map(std::mem::take));
        for (node, to_all, frame) in sent {
            for (actor, counter_window, count) in self.slots(node, &frame) {
                self.oracle.sent(self.actor(node), actor, counter_window, count, to_all);
            }
        }
        for (from, to, frame) in received.unwrap_or_default() {
            for (actor, counter_window, count) in self.slots(from, &frame) {
                self.oracle.received(self.actor(to), actor, counter_window, count);
            }
        }
    }

    fn schedule_next_request(&mut self, key: usize) {
        if let Some((at_us, node)) = self.keys[key].traffic.next(&mut self.random) {
            self.requests.push(at_us, Request::New { key, node });
        }
    }

    /// Whether a node takes requests. The first processes do so at once, so that a run needs no time to start.
    fn is_open(&self, node: usize) -> bool {
        self.cluster.processes[node]
            .as_ref()
            .is_some_and(|it| it.started_ms == 0 && it.stopping.is_none() || it.is_serving())
    }

    /// Returns the node itself, or the nearest one that takes requests, as the network would route clients.
    fn nearest_open(&self, node: usize) -> Option<usize> {
        if self.is_open(node) {
            return Some(node);
        }
        let open = self.running().into_iter().filter(|other| self.is_open(*other));
        open.min_by_key(|other| self.cluster.world.network.rtt_us(node, *other))
    }

    /// Returns process, counter window and count of each slot in a frame of the node `sender`.
    fn slots(&self, sender: usize, frame: &Frame) -> Vec<(Actor, CounterWindow, u64)> {
        let Frame::Counts(counts) = frame else { return Vec::new() };
        let mut slots = Vec::new();
        // A group without a period has claims, which include requests that wait.
        for group in counts.groups.iter().filter(|group| AnyPeriod::from_wire(group.period, group.limit).is_some()) {
            let actor = group.source.as_ref().map_or(self.actor(sender), |(name, incarnation)| Actor {
                node: name.trim_start_matches('n').parse().unwrap(),
                incarnation: *incarnation,
            });
            assert!(self.actors.contains(&actor), "a slot of the unknown process {actor:?}");
            for slot in &group.slots {
                let Some(key) = self.key_indices.get(&slot.key) else {
                    panic!("a slot of the unknown key {:x}", slot.key)
                };
                slots.push((actor, (*key, group.window), slot.count));
            }
        }
        slots
    }
}
