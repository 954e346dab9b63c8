//! The simulated cluster with its limits: its nodes, and the course of time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tidegate_base::random::Random;
use tidegate_limits::checkpoint::persister::{PersisterInput, PersisterTask};
use tidegate_limits::counter::{AnyWindow, Consistency, Period, Window};
use tidegate_limits::escrow::EscrowInput;

use crate::database::Database;
use crate::invariants::customers::Customer;
use crate::invariants::exchange::FrameLog;
use crate::invariants::invoices::Invoices;
use crate::invariants::metering::UsageJob;
use crate::invariants::moves::REGIONS;
use crate::invariants::oracle::Oracle;
use crate::invariants::process::{CAPACITY, LimitProcess, ProcessOptions};
use crate::invariants::storage::{CountRows, StrictWrite, Volume};
use crate::node::{Disk, EPOCH_MS};
use crate::world::World;

/// Number of nodes that each region has, one after the other.
const GENERATIONS: usize = 8;
/// Order of the first poll within a millisecond. Polls follow all jobs and requests.
const POLL_ORDER: u64 = 1 << 63;

/// What happens at a node at a later time.
pub enum Job {
    Task(PersisterTask),
    Keeper(PersisterInput),
    Write(StrictWrite),
    Escrow(EscrowInput),
    Usage(UsageJob),
    InFlight { from: usize },
}

enum Planned {
    /// A job for the process with this number, at this node.
    At(usize, usize, Job),
    Request(Customer, usize),
    /// A poll of the process at this node, if that is still due at this time.
    Poll(usize, u64),
}

pub struct LimitCluster {
    pub world: World,
    pub options: ProcessOptions,
    /// By node. The nodes of a region have the indices `region + n * REGIONS`.
    pub processes: Vec<Option<LimitProcess>>,
    pub volumes: Vec<Arc<Mutex<Volume>>>,
    /// Draws the duration of writes, and what remains of those that fail.
    pub disk_random: Random,
    /// The present node of each region, and the number of regions that have had one.
    pub regions: Vec<usize>,
    pub used_regions: usize,
    /// The nodes that the operator has yet to remove from the members.
    pub removed: Vec<usize>,
    pub backups: BTreeMap<usize, (Disk, Volume)>,
    pub counts: CountRows,
    pub dump: Option<(Database, CountRows)>,
    pub secret: u8,
    /// The true time minus the time of `world`, in ms.
    pub shift_ms: i64,
    pub oracle: Oracle,
    pub invoices: Invoices,
    /// Virtual time in ms of the last move that changed the nodes or the faults, and until which a disk or the database
    /// failed.
    pub changed_ms: u64,
    pub failing_until_ms: u64,
    /// Number of frames that the limits have sent.
    pub frames_sent: u64,
    /// Number of reports and keep-alives about amounts in flight.
    pub in_flight_parts_sent: u64,
    /// The frames of the counter syncs, if a test checks them.
    pub frame_log: Option<FrameLog>,
    /// By virtual time in ms, and order.
    planned: BTreeMap<(u64, u64), Planned>,
    order: u64,
}

impl LimitCluster {
    /// Starts one, three or five nodes, in the middle of a month or shortly before the end of a day or a month.
    pub fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let before_end_s =
            [20 * 86_400 + 40_000, 20 * 86_400 + 40_000, 86_400, 0][random.below(4)] + random.between(40, 200);
        let start_ms = (month.end_s() - before_end_s) * 1_000;
        let mut cluster = Self::unstarted(REGIONS * GENERATIONS, seed, seed.is_multiple_of(2), start_ms);
        cluster.regions.truncate(REGIONS);
        (cluster.used_regions, cluster.options.capacity) = ([1, 3, 3, REGIONS][random.below(4)], CAPACITY);
        cluster.invoices = Invoices::metered(start_ms);
        cluster.start_all();
        cluster.run_ms(if cluster.used_regions == 1 { 15_000 } else { 8_000 });
        cluster
    }

    /// Creates `count` nodes without processes, each in a region of its own, at the Unix time `start_ms`.
    pub fn unstarted(count: usize, seed: u64, has_database: bool, start_ms: u64) -> Self {
        let (mut world, shift_ms) = (World::new(count, seed, has_database), start_ms as i64 - EPOCH_MS as i64);
        world.nodes.iter_mut().for_each(|node| (node.process, node.incarnation, node.skew_ms) = (None, 0, shift_ms));
        (world.notices, world.seeds) = (Some(VecDeque::new()), (0..count).collect());
        Self {
            world,
            options: ProcessOptions {
                capacity: 1_024,
                strict_limits: None,
                corrects_clock: true,
                loses_permits: false,
                awaits_weights_request: false,
                // No limit may depend on the turns, so some seeds go without them.
                takes_turns: !seed.is_multiple_of(3),
            },
            processes: (0..count).map(|_| None).collect(),
            volumes: (0..count).map(|_| Arc::default()).collect(),
            disk_random: Random(seed ^ 0x6469_736b),
            regions: (0..count).collect(),
            used_regions: count,
            removed: Vec::new(),
            backups: BTreeMap::new(),
            counts: CountRows::default(),
            dump: None,
            secret: 1,
            shift_ms,
            oracle: Oracle::default(),
            invoices: Invoices::default(),
            changed_ms: 0,
            failing_until_ms: 0,
            frames_sent: 0,
            in_flight_parts_sent: 0,
            frame_log: None,
            planned: BTreeMap::new(),
            order: 0,
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.world.network.now_ms()
    }

    pub fn true_ms(&self) -> u64 {
        (EPOCH_MS + self.now_ms()).saturating_add_signed(self.shift_ms)
    }

    pub fn unix_ms(&self, node: usize) -> u64 {
        self.world.nodes[node].unix_ms(self.world.network.now_us)
    }

    /// Returns the current window of a customer by the clock of a node.
    pub fn window(&self, node: usize, customer: Customer) -> AnyWindow {
        Window::at(customer.period(), self.now(node).cluster_ms / 1_000)
    }

    pub fn process(&self, node: usize) -> &LimitProcess {
        self.processes[node].as_ref().unwrap()
    }

    pub fn running(&self) -> Vec<usize> {
        self.regions.iter().copied().filter(|node| self.processes[*node].is_some()).collect()
    }

    /// Returns the nodes that serve, and have this policy for a customer.
    pub fn with_policy(&self, customer: Customer, consistency: Consistency) -> Vec<usize> {
        let has_it = |process: &LimitProcess| process.is_serving() && process.plan(customer).consistency == consistency;
        self.running().into_iter().filter(|node| has_it(self.process(*node))).collect()
    }

    /// Whether a node runs, and is not suspended.
    pub fn is_awake(&self, node: usize) -> bool {
        self.processes[node].is_some() && self.world.nodes[node].stopped_until_us <= self.world.network.now_us
    }

    pub fn can_call(&self, node: usize, peer: usize) -> bool {
        let link = |from: usize, to: usize| self.world.link(from, &self.world.nodes[to].name).map(|(number, _)| number);
        let is_linked = link(node, peer).is_some() && link(node, peer) == link(peer, node);
        is_linked && self.is_awake(peer) && !self.world.network.is_separated(node, peer)
    }

    /// Returns the index of the peer with this name if it answers a call of `node` now, directly or through relays.
    pub fn callee(&self, node: usize, name: &str) -> Option<usize> {
        self.world.index_of(name).filter(|peer| self.is_awake(*peer) && self.world.is_way_open(node, *peer))
    }

    pub fn delay_ms(&mut self, from: usize, to: usize) -> u64 {
        self.world.network.reliable_delay_us(from, to) / 1_000
    }

    pub fn after_at(&mut self, node: usize, delay_ms: u64, job: Job) {
        self.plan(delay_ms, Planned::At(self.process(node).id, node, job));
    }

    pub fn request_after(&mut self, delay_ms: u64, customer: Customer, region: usize) {
        self.plan(delay_ms, Planned::Request(customer, region));
    }

    /// Has a process polled at this virtual time, and no longer at the one planned before.
    pub fn poll_at(&mut self, node: usize, due_ms: u64) {
        self.processes[node].as_mut().unwrap().due_ms = due_ms;
        self.planned.insert((due_ms, POLL_ORDER + node as u64), Planned::Poll(node, due_ms));
    }

    /// Has a process polled at this virtual time at the latest.
    pub fn poll_by(&mut self, node: usize, due_ms: u64) {
        if due_ms < self.process(node).due_ms {
            self.poll_at(node, due_ms);
        }
    }

    pub fn run_ms(&mut self, ms: u64) {
        self.run_until_us((self.now_ms() + ms) * 1_000);
    }

    pub fn run_until_us(&mut self, until_us: u64) {
        loop {
            let next_us = self.planned.first_key_value().map_or(u64::MAX, |((at_ms, _), _)| at_ms * 1_000);
            if let Some(event) = self.world.network.next_event(next_us.min(until_us)) {
                self.world.step(event);
            } else if next_us > until_us {
                return;
            } else {
                let (_, planned) = self.planned.pop_first().unwrap();
                self.perform(planned);
            }
            while let Some((node, notice)) = self.world.notices.as_mut().unwrap().pop_front() {
                if self.processes[node].is_some() {
                    self.on_notice(node, notice);
                }
            }
        }
    }

    /// Runs until a condition holds, for at most `limit_ms`.
    pub fn run_until(&mut self, limit_ms: u64, condition: impl Fn(&Self) -> bool) -> bool {
        let until_ms = self.now_ms() + limit_ms;
        while !condition(self) && self.now_ms() < until_ms {
            self.run_ms(100);
        }
        condition(self)
    }

    fn plan(&mut self, delay_ms: u64, planned: Planned) {
        self.order += 1;
        self.planned.insert((self.now_ms() + delay_ms, self.order), planned);
    }

    fn perform(&mut self, planned: Planned) {
        let (node, job) = match planned {
            Planned::Request(customer, region) => return self.request(customer, region),
            Planned::Poll(node, at_ms) if self.processes[node].as_ref().is_none_or(|it| it.due_ms != at_ms) => return,
            Planned::Poll(node, _) if self.is_awake(node) => return self.poll(node),
            Planned::Poll(node, _) => {
                return self.poll_at(node, self.world.nodes[node].stopped_until_us.div_ceil(1_000));
            }
            // The last write of a process may reach the disk, but not after the next start.
            Planned::At(id, node, Job::Write(write))
                if self.processes[node].is_none() && self.volumes[node].lock().unwrap().writer == Some(id) =>
            {
                return self.finish_write(node, &write);
            }
            Planned::At(id, node, _) if self.processes[node].as_ref().is_none_or(|process| process.id != id) => return,
            Planned::At(_, node, _) if !self.is_awake(node) => {
                return self.plan(self.world.nodes[node].stopped_until_us.div_ceil(1_000) - self.now_ms(), planned);
            }
            Planned::At(_, node, job) => (node, job),
        };
        match job {
            Job::Task(task) => self.perform_task(node, task),
            Job::Keeper(input) => {
                let (process, now) = self.enter(node);
                process.persister.on(input, now);
            }
            Job::Write(write) => self.finish_write(node, &write),
            Job::Usage(job) => self.perform_usage(node, job),
            Job::Escrow(input) => self.notify_escrow(node, input),
            Job::InFlight { from } => self.receive_in_flight(node, from),
        }
    }
}
