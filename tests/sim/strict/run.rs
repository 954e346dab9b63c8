//! Requests to strict limits on the simulated cluster, and the check that no window admits more than its limit.

use std::collections::HashMap;

use tidegate_base::random::Random;
use tidegate_limits::counter::strict::{ConfiguredLimit, CounterFamily, PermitWait, StrictSubject};
use tidegate_limits::counter::{Limit, Period, Window};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::network::Delays;
use crate::strict::faults::{MEMBERS, NODES, SUBJECTS};

/// Unix time in ms at the start of a run.
pub const BEGIN_MS: u64 = 1_795_519_380_000;
/// Interval in ms at which requests arrive. All requests of an interval have the same time.
pub const TICK_MS: u64 = 5;
/// Maximum number of frames that all nodes together send per ms, on average since the start.
const FRAMES_PER_MS_MAX: u64 = 5;
/// Requests wait for a permit if their first limit is at most this, and for at most `WAIT_MS`.
const SMALL_LIMIT: f64 = 50.0;
pub const WAIT_MS: u64 = 1_000;

/// Who writes the weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// An operator, to the embedded store.
    Operator,
    /// The nodes, through a database beside node 0.
    Database,
    /// The nodes, each to its embedded store.
    Embedded,
}

/// Index of the subject, and window.
pub type CounterWindow = (usize, Window);

/// The limits and the requests of one node.
#[derive(Default)]
pub struct NodeLoad {
    /// The limits that the node enforces, by subject.
    pub limits: Vec<Vec<Limit>>,
    /// Changed limits that have not reached the node yet: time of arrival, subject and limits.
    pub changes: Vec<(u64, usize, Vec<Limit>)>,
    /// Weight of this node in the distribution of requests.
    pub traffic_share: u64,
    /// Time without a process after which the next one starts.
    pub pause_ms: u64,
    /// The latest time that its clock has ever shown.
    pub latest_ms: u64,
    /// Fraction of a request that is left over from earlier ticks.
    pending_requests: f64,
    /// Number of requests so far. They go to the subjects in turn.
    arrived: usize,
    /// Requests that wait for a permit: their subject, and the end of their wait.
    waiting: Vec<(usize, u64, Box<PermitWait>)>,
}

pub struct StrictRun {
    pub cluster: LimitCluster,
    pub nodes: Vec<NodeLoad>,
    /// Whether an operator has written weights.
    pub is_manual: bool,
    /// The node that an operator has removed, until the weights list it again.
    pub removed: Option<usize>,
    /// Number of requests per ms to all nodes together.
    hits_per_ms: f64,
    /// For each window: number of admitted requests, and the greatest limit that any node had for it.
    pub windows: HashMap<CounterWindow, (u64, u64)>,
    /// The greatest limits that a node has now, by subject. A node without requests has them too, and gives their
    /// permits.
    pub greatest_limits: Vec<Vec<u64>>,
    /// Whether a request is also compared with `greatest_limits`.
    pub holds_latest_limit: bool,
    pub requests: u64,
    pub admitted: u64,
}

impl StrictRun {
    /// Creates a cluster in which the first three nodes have one third of the limits each. The others join later.
    pub fn new(seed: u64, writer: Writer, hits_per_ms: f64) -> Self {
        let mut run =
            Self::unstarted(seed, writer, &Vec::from_iter((0..SUBJECTS).map(limits)), &[1; NODES], hits_per_ms);
        run.cluster.world.network.delays = Delays::Random { rtt_ms: 50 };
        for node in run.nodes.iter_mut().skip(MEMBERS).filter(|_| writer != Writer::Operator) {
            node.pause_ms = run.cluster.world.network.random.between(0, 60_000);
        }
        run.begin(writer, MEMBERS)
    }

    /// Creates a cluster without faults: one subject, equal weights, and each node in another region.
    pub fn quiet(writer: Writer, limit: Limit, shares: &[u64], hits_per_ms: f64) -> Self {
        Self::unstarted(1, writer, &[vec![limit]], shares, hits_per_ms).begin(writer, shares.len())
    }

    fn unstarted(seed: u64, writer: Writer, limits: &[Vec<Limit>], shares: &[u64], hits_per_ms: f64) -> Self {
        let mut cluster = LimitCluster::unstarted(shares.len(), seed, writer == Writer::Database, BEGIN_MS);
        (cluster.options.corrects_clock, cluster.options.loses_permits) = (false, true);
        cluster.world.database.iter_mut().for_each(|database| database.beside = Some(0));
        let node = |share: &u64| NodeLoad { limits: limits.to_vec(), traffic_share: *share, ..NodeLoad::default() };
        Self {
            cluster,
            nodes: shares.iter().map(node).collect(),
            is_manual: false,
            removed: None,
            hits_per_ms,
            windows: HashMap::new(),
            greatest_limits: Vec::new(),
            holds_latest_limit: false,
            requests: 0,
            admitted: 0,
        }
    }

    /// Starts the nodes. An operator gives equal weights to the first `members` of them.
    fn begin(mut self, writer: Writer, members: usize) -> Self {
        self.apply_limits();
        self.run_until(TICK_MS);
        if writer == Writer::Operator {
            // A node with a new disk rejects the weights that it finds at its start.
            self.run_until(4_000);
            let names = self.cluster.world.nodes.iter().take(members).map(|node| (node.name.clone(), 1));
            self.write_manual_weights(0, 1, &names.collect());
        }
        self
    }

    /// Gives all nodes a further limit, for a subject that had none.
    pub fn add_limit(&mut self, limit: Limit) {
        self.nodes.iter_mut().for_each(|node| node.limits.push(vec![limit]));
        self.apply_limits();
    }

    pub fn now_ms(&self) -> u64 {
        self.cluster.now_ms()
    }

    pub fn random(&mut self) -> &mut Random {
        &mut self.cluster.world.network.random
    }

    /// Whether a node has a process that does not stop.
    pub fn takes_requests(&self, node: usize) -> bool {
        self.cluster.processes[node].as_ref().is_some_and(|process| process.stopping.is_none())
    }

    pub fn run_until(&mut self, until_ms: u64) {
        while self.now_ms() < until_ms {
            self.cluster.run_ms(TICK_MS);
            let frames = self.cluster.frames_sent;
            assert!(frames <= FRAMES_PER_MS_MAX * self.now_ms().max(10_000), "the nodes have sent {frames} frames");
            for node in 0..self.nodes.len() {
                self.receive_changes(node);
                self.nodes[node].latest_ms = self.nodes[node].latest_ms.max(self.cluster.unix_ms(node));
                if self.takes_requests(node) {
                    self.send_requests(node);
                } else {
                    self.nodes[node].waiting.clear();
                    self.restart(node);
                }
            }
        }
    }

    fn receive_changes(&mut self, node: usize) {
        let now_ms = self.now_ms();
        while let Some(at) = self.nodes[node].changes.iter().position(|(at_ms, ..)| *at_ms <= now_ms) {
            let (_, subject, limits) = self.nodes[node].changes.remove(at);
            self.nodes[node].limits[subject] = limits;
            self.apply_limits();
        }
    }

    /// Passes the limits of the nodes to the processes that have others.
    fn apply_limits(&mut self) {
        let greatest = |subject: usize, at: usize| {
            self.nodes.iter().map(|node| node.limits[subject][at].max_requests()).fold(0, u64::max)
        };
        let subjects = self.nodes[0].limits.iter().enumerate();
        self.greatest_limits =
            subjects.map(|(subject, limits)| (0..limits.len()).map(|at| greatest(subject, at)).collect()).collect();
        let configured = |(subject, limits): (usize, &Vec<Limit>)| {
            let (plugin, family) = (Uuid::from_u128(subject as u128), strict_subject(subject).family);
            let limit =
                |it: &Limit| ConfiguredLimit { plugin, family, period: it.period.into(), limit: it.max_requests() };
            Vec::from_iter(limits.iter().map(limit))
        };
        let all: Vec<_> =
            self.nodes.iter().map(|node| node.limits.iter().enumerate().flat_map(configured).collect()).collect();
        let before = self.cluster.options.strict_limits.replace(all.clone()).unwrap_or_default();
        for node in self.cluster.running().into_iter().filter(|node| before[*node] != all[*node]) {
            self.cluster.enter(node).0.configured = None;
            self.cluster.configure(node);
        }
    }

    /// Sends the requests of one tick to one node, which admits or refuses each of them or lets it wait.
    fn send_requests(&mut self, index: usize) {
        let shares: u64 = self.nodes.iter().map(|node| node.traffic_share).sum();
        let (now_ms, unix_ms, node) = (self.now_ms(), self.cluster.unix_ms(index), &mut self.nodes[index]);
        node.pending_requests += self.hits_per_ms * TICK_MS as f64 * node.traffic_share as f64 / shares.max(1) as f64;
        let hits = node.pending_requests as usize;
        node.pending_requests -= hits as f64;
        let woken = node.waiting.extract_if(.., |(_, until_ms, wait)| wait.has_changed() || *until_ms <= now_ms);
        let mut requests: Vec<(usize, u64)> = woken.map(|(subject, until_ms, _)| (subject, until_ms)).collect();
        requests.extend((node.arrived..node.arrived + hits).map(|at| (at % node.limits.len(), now_ms + WAIT_MS)));
        node.arrived += hits;
        for (subject, until_ms) in requests {
            let (limits, strict) = (&node.limits[subject], self.cluster.enter(index).0.counters.strict());
            let verdict = match now_ms < until_ms {
                true => strict.attempt(strict_subject(subject), limits, limits[0].limit <= SMALL_LIMIT, unix_ms),
                false => Ok(strict.hit(strict_subject(subject), limits, unix_ms)),
            };
            let admitted = match verdict {
                Ok(verdict) => verdict.admitted,
                Err(wait) => {
                    node.waiting.push((subject, until_ms, wait));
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
}

/// Each subject has a family of its own.
pub fn strict_subject(subject: usize) -> StrictSubject {
    StrictSubject { hash: 1 + subject as u64, family: CounterFamily(1 + subject as u64) }
}

/// Returns the initial limits of a subject.
fn limits(subject: usize) -> Vec<Limit> {
    let limit = |period, limit| Limit { period, limit };
    match subject {
        0 => vec![limit(Period::Second, 100.0)],
        1 => vec![limit(Period::Minute, 3_000.0)],
        2 => vec![limit(Period::Second, 60.0), limit(Period::Minute, 1_500.0), limit(Period::Hour, 40_000.0)],
        3 => vec![limit(Period::Day, 20_000.0)],
        _ => vec![limit(Period::Minute, 7.0)],
    }
}
