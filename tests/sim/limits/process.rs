//! A simulated node: the production counters, their synchronization and the clock correction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_cluster::core::clock_sync::ClockSync;
use tidegate_limits::counter::{CounterOptions, Counters};
use tidegate_limits::tally::{PartitionPolicy, Tally, TallyIdentity, TallyOptions};

use crate::limits::oracle::Actor;

/// Unix time in ms at the start of a simulation: the first second of a day.
pub const START_MS: u64 = 1_767_225_600_000;
/// Key of the hash function of counters. All nodes of a cluster have the same.
const KEY: [u8; 16] = *b"sixteen bytes...";
/// Maximum number of bytes per second that a node sends to all peers together.
const BUDGET_PER_S: u64 = 1_000_000;

pub struct Process {
    pub actor: Actor,
    pub incarnation: u64,
    pub counters: Arc<Counters>,
    /// Synchronizes the counters with those of the peers.
    pub tally: Tally,
    pub clock_sync: ClockSync,
    /// Time of the next poll; `u64::MAX` if only an event requires one.
    pub due_us: u64,
    /// Number of polls in the current second of virtual time.
    pub polls: u64,
    woken: Arc<AtomicBool>,
}

/// A node. Its process may have ended.
pub struct Node {
    pub name: String,
    /// Difference between its clock and the true time.
    pub skew_us: i64,
    /// Incarnations of all its processes so far.
    pub incarnations: Vec<u64>,
    pub process: Option<Process>,
}

impl Node {
    pub fn new(index: usize) -> Self {
        Self { name: format!("node-{index:04}"), skew_us: 0, incarnations: Vec::new(), process: None }
    }

    /// Returns the number of its current process, starting with 1.
    pub fn runs(&self) -> u16 {
        self.incarnations.len() as u16
    }

    /// Returns the Unix time in ms according to the node's own clock.
    pub fn unix_ms(&self, now_us: u64) -> u64 {
        (START_MS * 1_000 + now_us).saturating_add_signed(self.skew_us) / 1_000
    }

    /// Returns the cluster time in ms, estimated by the node.
    pub fn cluster_ms(&self, now_us: u64) -> u64 {
        let offset_ms = self.process.as_ref().map_or(0, |process| process.clock_sync.offset_ms(self.unix_ms(now_us)));
        self.unix_ms(now_us).saturating_add_signed(offset_ms)
    }

    /// Returns the true time at which the node's estimate of the cluster time will be `cluster_ms`.
    pub fn until_us(&self, cluster_ms: u64, now_us: u64) -> u64 {
        now_us + cluster_ms.saturating_sub(self.cluster_ms(now_us)) * 1_000
    }

    pub fn start(&mut self, index: usize, capacity: usize, partition: PartitionPolicy, now_us: u64) {
        let unix_ms = self.unix_ms(now_us);
        let incarnation = self.incarnations.last().map_or(unix_ms, |last| unix_ms.max(last + 1));
        self.incarnations.push(incarnation);
        let actor = Actor { node: index as u16, run: self.runs() };
        let counters = Arc::new(Counters::new(CounterOptions { capacity, key: KEY }));
        let woken = Arc::new(AtomicBool::new(false));
        let flag = woken.clone();
        counters.on_wakeup(Arc::new(move || flag.store(true, Ordering::Relaxed)));
        let me = TallyIdentity { node_id: self.name.clone(), incarnation };
        let options = TallyOptions { budget_per_s: BUDGET_PER_S, partition };
        let tally = Tally::new(me, counters.clone(), options, unix_ms);
        self.process = Some(Process {
            actor,
            incarnation,
            counters,
            tally,
            clock_sync: ClockSync::default(),
            due_us: u64::MAX,
            polls: 0,
            woken,
        });
        self.follow_clock(now_us);
    }

    /// Lets the process see its clock, and applies the correction.
    pub fn follow_clock(&mut self, now_us: u64) {
        let (mono_ms, unix_ms) = (now_us / 1_000, self.unix_ms(now_us));
        if let Some(process) = &mut self.process {
            process.clock_sync.on_time(mono_ms, unix_ms);
            process.tally.set_clock(mono_ms, unix_ms, process.clock_sync.offset_ms(unix_ms));
        }
    }
}

impl Process {
    /// Returns whether a request has woken the synchronization since the last call.
    pub fn take_wakeup(&self) -> bool {
        self.woken.load(Ordering::Relaxed) && self.woken.swap(false, Ordering::Relaxed)
    }
}
