//! Cluster-wide rate limits: sends the hits that this node counted to its peers, and merges the hits that the peers
//! counted into this node's decisions.
//!
//! A state machine without IO: frames and the time are inputs, frames are outputs. The request path decides in
//! `crate::counter`, to which this module only publishes new parameters.
//!
//! 1. Every process has one slot per counter and window: the number of hits it admitted there. Slots are absolute
//!    counts that merge by maximum, so lost, repeated and reordered frames do no harm, and nothing is acknowledged.
//! 2. A slot is sent at once when the limit is near, and with the next batch otherwise (`flush`).
//! 3. Between two reports of a peer, its count is extrapolated from its demand (`forecast`).
//! 4. The room that a sliding window gains over time is divided among the nodes that refuse hits (`pace`).
//!
//! Nodes send totals, because each increment would have to arrive exactly once. A counter has no owner node, because
//! then either every request waits for a round trip, or counts are out of date by two network delays instead of one.
//!
//! Memory is bounded: at most `SHARED_COUNTERS_MAX` counters use the counts of peers. Further counters are sent to
//! peers in batches, but are decided by this node's count alone.

mod batch;
mod budget;
mod caps;
mod clock;
mod conditions;
mod events;
mod flush;
mod forecast;
mod forwarding;
mod own_counts;
mod pace;
mod peer_slot;
mod rate;
mod receive;
mod recovery;
mod report;
mod resync;
mod shared_counter;
mod sources;
mod stored;
mod sweep;

#[cfg(test)]
mod tests;

pub use crate::tally::events::{TallyInput, TallyOutput};

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use tidegate_proto::frame::Counts;

use crate::books::{CountBook, ProcessTable, Total};
use crate::counter::{AnyReading, AnyWindow, Consistency, CounterHandle, Counters, ScanCursor, Window};
use crate::report::LimitStats;
use crate::tally::batch::{PendingKeys, batch_interval_ms};
use crate::tally::budget::SendBudget;
use crate::tally::conditions::Conditions;
use crate::tally::forwarding::Forwarding;
use crate::tally::recovery::{SlotReplies, SlotRequests};
use crate::tally::shared_counter::SharedCounter;
use crate::tally::sources::CountSources;

/// Maximum number of shared counters.
pub const SHARED_COUNTERS_MAX: usize = 65_536;
/// Smallest change of cluster time against monotonic time, in ms, that counts as a step.
pub const CLOCK_STEP_MIN_MS: u64 = 100;
/// Minimum time in ms between two urgent datagrams, and between two scans of active counters.
const URGENT_INTERVAL_MS: u64 = 5;
/// Time in ms after its last hit for which a counter is active, that is, updated with every scan.
const ACTIVE_MS: u64 = 200;
/// Time in ms between two updates of counters that are not active.
const SWEEP_INTERVAL_MS: u64 = 100;
/// Maximum number of changed counters read in one scan.
const DRAIN_MAX: usize = 65_536;
/// Maximum number of untracked counters per period that wait for a batch. Beyond it, a full scan finds them again.
const UNTRACKED_MAX: usize = 65_536;
/// Number of peer slots of a counter above which a received frame updates its forecast only if the last update was
/// `URGENT_INTERVAL_MS` ago. Otherwise the next scan updates it. The cost of an update grows with the number of slots,
/// and so does the number of frames.
const SLOTS_UPDATED_AT_ONCE: usize = 64;
/// Time in ms after the start in which a process admits only a share of the limit in windows that began before the
/// start: it does not know yet what was admitted in them. Complete counts of a peer end this time early.
const GUARD_MS: u64 = 1_000;
/// Maximum age in ms of received counts, in addition to a round trip. If the timestamp of a frame is older, the counts
/// are treated as if they had this age, because the sender's clock may be wrong.
const AGE_MAX_MS: u64 = 1_000;

/// Identity of this process.
#[derive(Clone, Debug)]
pub struct TallyIdentity {
    pub node_id: String,
    /// Number of the process: greater after each restart of the node.
    pub incarnation: u64,
}

/// What happens with the part of a limit that peers used before their connection was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionPolicy {
    /// The connected nodes gradually use it themselves, within one to two minutes after the peers are considered dead.
    Redistribute,
    /// It stays reserved for the disconnected peers.
    Reserve,
}

#[derive(Clone, Copy, Debug)]
pub struct TallyOptions {
    /// Bytes per second that this node sends to all peers together. Urgent datagrams count towards it, but are never
    /// delayed.
    pub budget_per_s: u64,
    pub partition: PartitionPolicy,
}

/// Position of a scan over all counters of the node.
#[derive(Debug, Default)]
struct FullScan {
    cursor: ScanCursor,
    /// Whether changes were lost since the scan started, so that another scan has to follow.
    repeat: bool,
}

/// Exchange of counts between this process and its peers. All times are cluster time in Unix ms; `clock` moves them
/// when it makes a step.
pub struct Tally {
    me: TallyIdentity,
    counters: Arc<Counters>,
    options: TallyOptions,
    sources: CountSources,
    /// Shared counters by key.
    shared: HashMap<u64, SharedCounter, FixedState>,
    /// Keys of the shared counters that were hit within `ACTIVE_MS`.
    active: BTreeSet<u64>,
    /// Keys of the shared counters whose forecast lacks received slots.
    outdated: BTreeSet<u64>,
    /// By class of periods: counters that were hit but have no `SharedCounter`, until their next batch.
    untracked: [HashSet<CounterHandle, FixedState>; 6],
    /// By class of periods: shared counters with something to send in the next batch.
    pending: [PendingKeys; 6],
    /// By class of periods: earliest time of the next batch.
    batch_due_ms: [u64; 6],
    /// By class of periods: earliest time of the next early batch, which contains only considerable changes.
    early_batch_due_ms: [u64; 6],
    /// By class of periods: time until which batches are sent even if they are empty.
    batches_until_ms: [u64; 6],
    /// By class of periods: time of the last batch to all peers.
    last_batch_ms: [u64; 6],
    last_urgent_ms: u64,
    last_scan_ms: u64,
    last_sweep_ms: u64,
    /// Peers that have to receive all slots of this process.
    full_sync_peers: BTreeSet<String>,
    /// Earliest time at which `full_sync_peers` receive them.
    full_sync_due_ms: u64,
    /// Requests of this process for the slots of processes that no longer run.
    slot_requests: SlotRequests,
    /// Such requests received from peers.
    slot_replies: SlotReplies,
    forwarding: Forwarding,
    /// The stored counts of long windows, and the slots that peers have sent for them since they were last taken.
    book: Option<Arc<CountBook>>,
    received: (ProcessTable, Vec<Total>),
    /// Whether this node is shutting down.
    is_draining: bool,
    /// Until this time, the process admits only a share of the limit in windows that began before its start.
    guard_until_ms: u64,
    /// Time of the start of this process.
    started_ms: u64,
    /// Cluster time minus monotonic time at the last `set_clock`.
    origin_ms: Option<u64>,
    /// The latest frames with counts of other windows, each with its sender.
    set_aside: VecDeque<(String, Counts)>,
    budget: SendBudget,
    /// Position of the search for expired counters.
    expiry_cursor: ScanCursor,
    /// Scan of all counters, after changes were lost because a list of changes was full.
    full_scan: Option<FullScan>,
    /// State of the random number generator.
    random: u64,
    /// Buffer for changed counters, kept to reuse its memory.
    changed: Vec<CounterHandle>,
    stats: LimitStats,
}

impl Tally {
    pub fn new(me: TallyIdentity, counters: Arc<Counters>, options: TallyOptions, now_ms: u64) -> Self {
        let random = me.node_id.bytes().fold(me.incarnation, |seed, byte| seed.rotate_left(9) ^ u64::from(byte)) | 1;
        let tally = Self {
            sources: CountSources::default(),
            shared: HashMap::with_hasher(FixedState::default()),
            active: BTreeSet::new(),
            outdated: BTreeSet::new(),
            untracked: std::array::from_fn(|_| HashSet::with_hasher(FixedState::default())),
            pending: Default::default(),
            batch_due_ms: [now_ms; 6],
            early_batch_due_ms: [now_ms; 6],
            batches_until_ms: [0; 6],
            last_batch_ms: [0; 6],
            last_urgent_ms: 0,
            last_scan_ms: now_ms,
            last_sweep_ms: now_ms,
            full_sync_peers: BTreeSet::new(),
            full_sync_due_ms: 0,
            slot_requests: SlotRequests::new(now_ms),
            slot_replies: SlotReplies::default(),
            forwarding: Forwarding::default(),
            book: None,
            received: Default::default(),
            is_draining: false,
            guard_until_ms: now_ms + GUARD_MS,
            started_ms: now_ms,
            origin_ms: None,
            set_aside: VecDeque::new(),
            budget: SendBudget::new(options.budget_per_s, now_ms),
            expiry_cursor: ScanCursor::default(),
            full_scan: None,
            random,
            changed: Vec::new(),
            stats: LimitStats::default(),
            me,
            counters,
            options,
        };
        tally.update_parameters();
        tally
    }

    /// Applies an event. Frames that result from it are returned by the next `poll`.
    pub fn on(&mut self, input: TallyInput, now_ms: u64) {
        match input {
            TallyInput::Connected { peer, incarnation } => self.connected(peer, incarnation, now_ms),
            TallyInput::Disconnected { peer } => {
                self.slot_replies.reset(&peer);
                self.forwarding.set_wanted(&peer, Vec::new());
                self.sources.disconnect(&peer);
            }
            TallyInput::Departed { peer } => self.sources.depart(&peer, false, now_ms),
            TallyInput::Rtt { peer, rtt_ms } => self.sources.set_one_way(&peer, rtt_ms.div_ceil(2)),
            TallyInput::Counts { peer, counts } => self.receive_counts(&peer, &counts, now_ms),
            TallyInput::CountsPull { peer } => self.slot_replies.request(peer),
            TallyInput::Congested { peer } => {
                self.full_sync_peers.insert(peer);
                self.full_sync_due_ms = self.full_sync_due_ms.max(now_ms + SWEEP_INTERVAL_MS);
            }
            TallyInput::Unheard { peer, nodes } => self.forwarding.set_wanted(&peer, nodes),
            TallyInput::Drain => self.drain(now_ms),
        }
        self.update_parameters();
    }

    /// Like `TallyInput::Departed`, for a peer that has stopped regularly: no part of a limit stays reserved for it.
    pub fn on_left(&mut self, peer: &str, now_ms: u64) {
        self.sources.depart(peer, true, now_ms);
        self.update_parameters();
    }

    /// Does everything that is due, and returns the frames to send. Has to be called at `wake_ms`, and after the
    /// wake-up call of the counters (`Counters::on_wakeup`).
    pub fn poll(&mut self, now_ms: u64) -> Vec<TallyOutput> {
        self.scan(now_ms);
        if now_ms >= self.last_sweep_ms + SWEEP_INTERVAL_MS {
            self.last_sweep_ms = now_ms;
            self.sweep(now_ms);
        }
        let mut outputs = self.flush(now_ms);
        outputs.extend(self.resync(now_ms));
        self.forward(now_ms, &mut outputs);
        outputs
    }

    /// Returns the time in ms between two scans of active counters. Longer without peers, because there is nothing to
    /// send and nothing to forecast.
    pub fn scan_interval_ms(&self) -> u64 {
        if self.sources.member_count() == 0 { SWEEP_INTERVAL_MS } else { URGENT_INTERVAL_MS }
    }

    /// Returns the time at which `poll` has to be called at the latest; `u64::MAX` if only an event can cause work.
    pub fn wake_ms(&self) -> u64 {
        let mut wake_ms = u64::MAX;
        if !self.active.is_empty() || !self.outdated.is_empty() || self.can_continue_full_scan() {
            wake_ms = self.last_scan_ms + self.scan_interval_ms();
        }
        for period in 0..6 {
            if self.has_batch(period) {
                wake_ms = wake_ms.min(self.batch_due_ms[period]);
            }
            if !self.pending[period].own.is_empty() && self.sources.connected_count() > 0 {
                wake_ms = wake_ms.min(self.early_batch_due_ms[period]);
            }
        }
        if !self.full_sync_peers.is_empty() || self.slot_replies.is_due() {
            wake_ms = wake_ms.min(self.full_sync_due_ms.max(self.last_scan_ms + URGENT_INTERVAL_MS));
        }
        wake_ms = wake_ms.min(self.forwarding.wake_ms().max(self.last_scan_ms + URGENT_INTERVAL_MS));
        wake_ms = wake_ms.min(self.slot_requests.wake_ms());
        if !self.shared.is_empty() {
            wake_ms = wake_ms.min(self.last_sweep_ms + SWEEP_INTERVAL_MS);
        }
        // `arm_wakeup` fails if a counter was hit since the last scan.
        if self.counters.arm_wakeup() { wake_ms } else { wake_ms.min(self.last_scan_ms + self.scan_interval_ms()) }
    }

    fn connected(&mut self, peer: String, incarnation: u64, now_ms: u64) {
        self.slot_replies.reset(&peer);
        self.set_aside.retain(|(sender, _)| *sender != peer);
        if self.sources.connect(&peer, incarnation, now_ms).is_some() {
            self.slot_requests.peer_connected();
            self.full_sync_peers.insert(peer);
        }
    }

    /// Makes all batches due, with every count that peers do not know yet, also those that were too small to be sent.
    fn drain(&mut self, now_ms: u64) {
        self.is_draining = true;
        self.batch_due_ms = [now_ms; 6];
        for (key, counter) in self.shared.iter().filter(|(_, counter)| counter.needs_batch()) {
            self.pending[counter.window.period.class()].own.insert(*key);
        }
    }

    /// Returns the shared counter of a key, and creates it if necessary. `None`: there are too many shared counters, or
    /// the counter table is full.
    fn share_counter(&mut self, key: u64, window: AnyWindow, limit: u64, now_ms: u64) -> Option<&mut SharedCounter> {
        if !self.shared.contains_key(&key) {
            if self.shared.len() >= SHARED_COUNTERS_MAX {
                self.stats.withheld += 1;
                return None;
            }
            let handle = self.counters.find(key).or_else(|| self.counters.open(key, window.period, limit, now_ms))?;
            let mut counter = SharedCounter::new(handle, window, limit, now_ms);
            if let Some(reading) = self.counters.read_any(handle, now_ms) {
                counter.own.skip_refused(reading.refused);
            }
            self.shared.insert(key, counter);
            self.restore_slots(key, now_ms);
        }
        self.shared.get_mut(&key)
    }

    /// Reads the counters that were hit since the last scan, and updates all active ones.
    fn scan(&mut self, now_ms: u64) {
        self.last_scan_ms = now_ms;
        let mut changed = std::mem::take(&mut self.changed);
        changed.clear();
        if self.counters.drain(&mut changed, DRAIN_MAX).overflowed {
            self.start_full_scan();
        }
        if self.can_continue_full_scan()
            && let Some(scan) = &mut self.full_scan
        {
            let changed_len = changed.len();
            changed.extend(self.counters.scan(&mut scan.cursor, UNTRACKED_MAX / 2));
            if changed.len() == changed_len {
                self.full_scan = scan.repeat.then(FullScan::default);
            }
        }
        for handle in changed.drain(..) {
            let Some(reading) = self.counters.read_any(handle, now_ms) else { continue };
            if reading.consistency == Consistency::Cluster {
                self.counter_hit(handle, &reading, now_ms);
            }
        }
        self.changed = changed;
        let mut keys = std::mem::take(&mut self.outdated);
        keys.extend(&self.active);
        self.update_counters(keys, now_ms);
    }

    /// Whether a full scan is under way, and there is room for the counters that it finds.
    fn can_continue_full_scan(&self) -> bool {
        self.full_scan.is_some() && self.untracked.iter().all(|counters| counters.len() <= UNTRACKED_MAX / 2)
    }

    /// Starts a scan of all counters. One that is under way is completed first.
    fn start_full_scan(&mut self) {
        match &mut self.full_scan {
            Some(scan) => scan.repeat = true,
            None => self.full_scan = Some(FullScan::default()),
        }
    }

    fn counter_hit(&mut self, handle: CounterHandle, reading: &AnyReading, now_ms: u64) {
        let period = reading.window.period.class();
        if self.share_counter(reading.key, reading.window, reading.limit, now_ms).is_none() {
            let untracked = &mut self.untracked[period];
            if untracked.len() < UNTRACKED_MAX {
                untracked.insert(handle);
            } else {
                self.start_full_scan();
            }
            return;
        }
        self.batches_until_ms[period] = now_ms + 3 * batch_interval_ms(period) + 1_000;
        self.active.insert(reading.key);
        self.pending[period].own.insert(reading.key);
        if let Some(counter) = self.shared.get_mut(&reading.key) {
            if counter.window.period.is_lasting() && (counter.hit_ms == 0 || counter.handle != handle) {
                // What was counted before an eviction, or by a local limit, is no sudden demand.
                counter.own.raise_admitted(self.counters.stored_own(reading.key, counter.window));
            }
            counter.handle = handle;
            counter.touched_ms = now_ms;
            counter.hit_ms = now_ms;
        }
    }

    /// Reads the own counts of `keys`, updates their forecasts, and publishes the result to the request path.
    fn update_counters(&mut self, keys: impl IntoIterator<Item = u64>, now_ms: u64) {
        for key in keys {
            let conditions = self.conditions(now_ms);
            let Some(counter) = self.shared.get_mut(&key) else {
                self.active.remove(&key);
                continue;
            };
            let Some(reading) = self.counters.read_any(counter.handle, now_ms) else {
                // The table entry was evicted.
                self.remove_counter(key);
                continue;
            };
            if reading.consistency == Consistency::Cluster {
                counter.add_reading(&reading, now_ms);
            }
            counter.advance_to(Window::at(counter.window.period, now_ms / 1_000));
            counter.update_forecast(&self.sources, &conditions);
            counter.updated_ms = now_ms;
            let usage = counter.peer_counts(&conditions);
            self.counters.publish(counter.handle, &usage, now_ms);
            self.counters.publish_previous(counter.handle, counter.window, counter.peers_previous);
            if now_ms > counter.touched_ms + ACTIVE_MS {
                self.active.remove(&key);
            } else if counter.owes_report() {
                self.active.insert(key);
            }
        }
    }

    fn conditions(&mut self, now_ms: u64) -> Conditions {
        Conditions {
            now_ms,
            nodes: self.node_count(),
            delay_ms: self.delay_ms(),
            releases_reserve: self.options.partition == PartitionPolicy::Redistribute,
            random: self.random(),
        }
    }

    /// Number of nodes that share the limits, including this one.
    fn node_count(&self) -> u64 {
        self.sources.member_count() as u64 + 1
    }

    /// Time in ms until every peer knows a hit: the longest network delay, the interval of urgent datagrams, and as
    /// much again for processing. To a peer without a connection, counts travel through another peer.
    fn delay_ms(&self) -> u64 {
        let connections = if self.sources.disconnected_count() > 0 { 2 } else { 1 };
        connections * (self.sources.one_way_max_ms() + URGENT_INTERVAL_MS) + URGENT_INTERVAL_MS
    }

    /// Returns a random number in 0..1 (xorshift64).
    fn random(&mut self) -> f64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Passes the number of nodes and the guard time to the request path.
    fn update_parameters(&self) {
        let nodes = u32::try_from(self.node_count()).unwrap_or(u32::MAX);
        self.counters.set_peers(nodes, self.guard_until_ms, self.started_ms);
    }
}
