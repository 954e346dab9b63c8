//! Cluster-wide rate limits: sends the hits that this node counted to its peers, and merges the hits that the peers
//! counted into this node's decisions.
//!
//! A state machine without IO: frames and the time are inputs, frames are outputs. The request path decides in
//! `crate::counter`, to which this module only publishes new parameters.
//!
//! 1. Every process has one slot per counter and window: the number of hits it admitted there. Slots are absolute
//!    counts that merge by maximum, so lost, repeated and reordered frames do no harm, and nothing is acknowledged.
//! 2. Most counters are cold: they have no state here, and a round sends their changed slots (`heat`, `round`).
//! 3. The slot of a hot counter is sent at once when the limit is near, and else with the next batch or round
//!    (`flush`).
//! 4. Between two reports of a peer, its count is extrapolated from its demand (`forecast`).
//! 5. The room that a sliding window gains over time is divided among the nodes that refuse hits (`pace`).
//! 6. A node admits only its part of the room before its peers have confirmed it (`tidegate_counters::burst`). A request
//!    beyond that part waits, and so does one that only the forecast refuses. It passes after a round trip if the limit
//!    has room for it. Peers confirm by an answer (`confirmation`); in windows below 10 s, time does (`caps`, `claims`).
//! 7. A client that uses only one region is admitted there without a wait (`confirmation`; below 10 s, `home`).
//! 8. A client that was refused on several nodes, and waits for the next window, is admitted there only after
//!    the nodes have asked each other (`returning`).
//!
//! Nodes send totals, because each increment would have to arrive exactly once. A counter has no owner node, because
//! then either every request waits for a round trip, or counts are out of date by two network delays instead of one.
//!
//! The hot counters and the received totals have bounds that follow from the size of the table. A counter that finds no
//! room among the hot ones stays cold.
//!
//! # Terms
//!
//! - A *hit* is a request on a counter. *Demand* is the rate of hits, admitted or refused. *Room* is the limit minus
//!   the known counts.
//! - A *source* is another process whose slots this node has.
//! - The *allowance* is the fraction of a counter's room that a node may use before it must report at once.
//! - A counter is *cold* while all nodes stay within their allowances. Otherwise it is *hot*, and has a forecast. A hot
//!   counter is *contended* while requests are refused, or nodes compete for its room.
//! - A *round* sends all changed slots, every 1 to 3 s. *Batches* send slots of hot counters between rounds. An
//!   *urgent* slot is sent at once, by datagram.
//! - A *claim* is a node's count plus its waiting requests and held units. A *cap* is an upper bound on a node's own count.
//! - A window is *brief* below 10 s, *short* below an hour, and *long* or *lasting* from an hour on.

mod backlog;
mod batch;
mod budget;
mod caps;
mod claims;
mod clock;
mod conditions;
mod confirmation;
mod contest;
mod events;
mod flush;
mod forecast;
mod forwarding;
mod heat;
mod home;
mod hot;
mod neighbours;
mod own_counts;
mod pace;
mod pacing;
mod peer_slot;
mod questions;
mod rate;
mod receive;
mod recovery;
mod report;
mod reporting;
mod resync;
mod returning;
mod round;
mod sent;
mod settled_units;
mod shared_counter;
mod sources;
mod stored;
mod succession;
mod sweep;

#[cfg(test)]
mod tests;

pub use crate::process::SyncIdentity;
pub use crate::sync::events::{SyncInput, SyncOutput};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use tidegate_counters::burst::BurstRole;
use tidegate_proto::frame::Counts;

use crate::checkpoint::{Checkpoint, CountingProcess, ProcessId, ProcessTable};
use crate::counter::{CounterHandle, Counters, ScanCursor};
use crate::report::LimitStats;
use crate::sync::backlog::Backlog;
use crate::sync::batch::PendingKeys;
use crate::sync::budget::SendBudget;
use crate::sync::conditions::{Conditions, round_interval_ms};
use crate::sync::forwarding::Forwarding;
use crate::sync::neighbours::Neighbourhood;
use crate::sync::pacing::RoundPacer;
use crate::sync::recovery::{SlotReplies, SlotRequests};
use crate::sync::shared_counter::SharedCounter;
use crate::sync::sources::{CountSources, SourceIndex};

#[doc(hidden)]
pub use crate::sync::{
    CounterSync as Tally, SyncIdentity as TallyIdentity, SyncInput as TallyInput, SyncOptions as TallyOptions,
    SyncOutput as TallyOutput,
};

/// Maximum number of hot counters, however large the table is.
pub const SHARED_COUNTERS_MAX: usize = 65_536;
/// One in this many counters of the table may be hot. A hot one takes about a kilobyte.
const COUNTERS_PER_HOT: usize = 16;
/// Capacity for totals received from peers, as a multiple of the counter table's capacity.
const RECEIVED_PER_COUNTER: usize = 2;
/// Minimum capacity for hot counters, and for received totals, however small the counter table is.
const ROOM_MIN: usize = 1_024;
/// All nodes together may use 1/`ALLOWANCES_DIVISOR` of what is left of a limit before one of them must report at once.
/// Each node's equal part of that is its allowance.
const ALLOWANCES_DIVISOR: u64 = 2;
/// Replaces `ALLOWANCES_DIVISOR` in clusters of more than `ALL_PEERS_MAX` nodes. There, a hot counter is not sent to
/// all peers, so a node may not notice that others are using up the limit.
const SPARSE_ALLOWANCES_DIVISOR: u64 = 50;
/// Largest cluster, in nodes, in which every hot counter is sent to all peers.
const ALL_PEERS_MAX: u64 = 64;
/// Smallest change of cluster time against monotonic time, in ms, that is treated as a jump of the clock.
pub const CLOCK_STEP_MIN_MS: u64 = 100;
/// Minimum time in ms between two urgent datagrams, and between two scans of active counters.
const URGENT_INTERVAL_MS: u64 = 5;
/// Time in ms between two updates of contended counters that have had no recent hit.
const SWEEP_INTERVAL_MS: u64 = 100;
/// If a counter has more peer slots than this, a received frame updates its forecast at most every
/// `URGENT_INTERVAL_MS`, and otherwise leaves that to the next scan. Both the cost of an update and the number of
/// frames grow with the number of slots.
const SLOTS_UPDATED_AT_ONCE: usize = 64;
/// Time in ms after its start for which a process admits only its share of a limit, in windows that began before the
/// start, because it lacks their earlier counts. The time ends early when a peer's complete counts arrive.
const GUARD_MS: u64 = 1_000;
/// Maximum age in ms of received counts, in addition to a round trip. If the timestamp of a frame is older, the counts
/// are treated as if they had this age, because the sender's clock may be wrong.
const AGE_MAX_MS: u64 = 1_000;

/// What happens with the part of a limit that peers used before their connection was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionPolicy {
    /// The connected nodes gradually use it themselves, within one to two minutes after the peers are considered dead.
    Redistribute,
    /// It stays reserved for the disconnected peers.
    Reserve,
}

#[derive(Clone, Copy, Debug)]
pub struct SyncOptions {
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

/// The state machine that exchanges counts between this process and its peers. All times are cluster time in Unix ms;
/// `clock` shifts them when cluster time jumps.
pub struct CounterSync {
    me: SyncIdentity,
    /// The id of this process in checkpoints.
    id: ProcessId,
    counters: Arc<Counters>,
    options: SyncOptions,
    sources: CountSources,
    neighbourhood: Neighbourhood,
    /// The questions that the next poll answers: by peer and key, the number of the window and that of the question.
    unanswered: BTreeMap<(SourceIndex, u64), (u32, u64)>,
    /// The hot counters by key.
    shared: HashMap<u64, SharedCounter, FixedState>,
    /// Keys of the hot counters that are contended: requests are refused, or nodes compete for the rest of the limit.
    contended: BTreeSet<u64>,
    /// Keys of the hot counters that were just hit, and are therefore updated with every scan.
    active: BTreeSet<u64>,
    /// Keys of the hot counters that have received slots since their forecast was last updated.
    outdated: BTreeSet<u64>,
    /// By `Lane`: hot counters with something to send.
    pending: [PendingKeys; 2],
    rounds: RoundPacer,
    last_urgent_ms: u64,
    last_scan_ms: u64,
    last_sweep_ms: u64,
    expired_ms: u64,
    /// The peers that have to receive all slots of this process.
    resync: Backlog,
    /// Requests of this process for the slots of processes that no longer run.
    slot_requests: SlotRequests,
    /// Peers' requests for the slots of processes that no longer run.
    slot_replies: SlotReplies,
    forwarding: Forwarding,
    /// The latest checkpoint, which has the stored counts of long windows.
    book: Option<Arc<Checkpoint>>,
    /// Whether the checkpoint has counts of this process under the policy `local`.
    has_local_counts: bool,
    /// The processes of the slots that `take_received` will return.
    received_from: ProcessTable,
    /// Whether this node is shutting down.
    is_draining: bool,
    /// Whether the last round before the shutdown is due. It begins at once, and includes the counts that were too
    /// small to be sent before.
    is_last_round_due: bool,
    /// Whether a successor process takes over this process's totals. The last round then skips the counts that were too
    /// small to be sent.
    has_successor: bool,
    /// Until this time, the process admits only a share of the limit in windows that began before its start.
    guard_until_ms: u64,
    /// Time of the start of this process; 0 if it continues its predecessor without a gap.
    started_ms: u64,
    /// Until this time, a peer that gets all slots of this process also gets those of its predecessors.
    relays_until_ms: u64,
    /// Cluster time minus monotonic time at the last `set_clock`.
    origin_ms: Option<u64>,
    /// The latest frames with counts of windows that are not current here, each with its sender. They are merged again
    /// if this node's clock jumps.
    set_aside: VecDeque<(String, Counts)>,
    budget: SendBudget,
    /// Position of the search for expired counters.
    expiry_cursor: ScanCursor,
    /// Scan of all counters, after the queue of changed counters has overflowed.
    full_scan: Option<FullScan>,
    /// State of the random number generator.
    random: u64,
    /// Buffer for changed counters, kept to reuse its memory.
    changed: Vec<CounterHandle>,
    stats: LimitStats,
}

impl CounterSync {
    pub fn new(me: SyncIdentity, counters: Arc<Counters>, options: SyncOptions, now_ms: u64) -> Self {
        let random = me.node_id.bytes().fold(me.incarnation, |seed, byte| seed.rotate_left(9) ^ u64::from(byte)) | 1;
        let mut sync = Self {
            id: CountingProcess::id_of(&me.node_id, me.incarnation),
            sources: CountSources::default(),
            neighbourhood: Neighbourhood::default(),
            unanswered: BTreeMap::new(),
            shared: HashMap::with_hasher(FixedState::default()),
            contended: BTreeSet::new(),
            active: BTreeSet::new(),
            outdated: BTreeSet::new(),
            pending: Default::default(),
            rounds: RoundPacer::new(now_ms),
            last_urgent_ms: 0,
            last_scan_ms: now_ms,
            last_sweep_ms: now_ms,
            expired_ms: now_ms,
            resync: Backlog::default(),
            slot_requests: SlotRequests::new(now_ms),
            slot_replies: SlotReplies::default(),
            forwarding: Forwarding::default(),
            book: None,
            has_local_counts: false,
            received_from: ProcessTable::default(),
            is_draining: false,
            is_last_round_due: false,
            has_successor: false,
            guard_until_ms: now_ms + GUARD_MS,
            started_ms: now_ms,
            relays_until_ms: 0,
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
        sync.update_parameters();
        sync
    }

    /// Applies an event. Frames that result from it are returned by the next `poll`.
    pub fn on(&mut self, input: SyncInput, now_ms: u64) {
        match input {
            SyncInput::Connected { peer, incarnation } => self.connected(peer, incarnation, now_ms),
            SyncInput::Disconnected { peer } => {
                self.slot_replies.reset(&peer);
                self.forwarding.set_wanted(&peer, Vec::new());
                self.sources.disconnect(&peer);
            }
            SyncInput::Departed { peer } => self.sources.depart(&peer, false, now_ms),
            SyncInput::Rtt { peer, rtt_ms } => {
                self.sources.set_one_way(&peer, rtt_ms.div_ceil(2));
                self.neighbourhood.on_round_trip(peer, rtt_ms, now_ms);
            }
            SyncInput::Counts { peer, counts } => self.receive_counts(&peer, &counts, now_ms),
            SyncInput::CountsPull { peer } => self.slot_replies.request(peer),
            SyncInput::Congested { peer } => {
                self.forwarding.on_loss(&peer);
                self.resync.add(peer);
                self.resync.due_ms = self.resync.due_ms.max(now_ms + SWEEP_INTERVAL_MS);
            }
            SyncInput::Unheard { peer, nodes } => self.forwarding.set_wanted(&peer, nodes),
            SyncInput::Drain => {
                self.is_draining = true;
                self.is_last_round_due = true;
            }
        }
        self.update_parameters();
    }

    /// Like `SyncInput::Departed`, for a peer that has stopped regularly: no part of a limit stays reserved for it.
    pub fn on_left(&mut self, peer: &str, now_ms: u64) {
        self.sources.depart(peer, true, now_ms);
        self.update_parameters();
    }

    /// Does everything that is due, and returns the frames to send. Has to be called at `wake_ms`, and after the
    /// wake-up call of the counters (`Counters::on_wakeup`).
    pub fn poll(&mut self, now_ms: u64) -> Vec<SyncOutput> {
        self.scan(now_ms);
        if now_ms >= self.last_sweep_ms + SWEEP_INTERVAL_MS {
            self.sweep(now_ms);
        }
        self.expire(now_ms);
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

    /// Returns the time at which `poll` has to be called at the latest; `u64::MAX` if only an event can cause work. The
    /// first hit on a cold counter causes no wake-up call, so this function has to be called about once per second.
    pub fn wake_ms(&self) -> u64 {
        let mut wake_ms = self.round_due_ms().max(self.last_scan_ms);
        if !self.active.is_empty() || !self.outdated.is_empty() || self.full_scan.is_some() {
            wake_ms = wake_ms.min(self.last_scan_ms + self.scan_interval_ms());
        }
        if self.sources.connected_count() > 0 {
            wake_ms = wake_ms.min(self.rounds.batch_due_ms().max(self.last_scan_ms));
        }
        if !self.resync.is_empty() {
            wake_ms = wake_ms.min(self.resync.due_ms.max(self.last_scan_ms + URGENT_INTERVAL_MS));
        }
        if self.slot_replies.is_due() || !self.unanswered.is_empty() {
            wake_ms = wake_ms.min(self.last_scan_ms + URGENT_INTERVAL_MS);
        }
        wake_ms = wake_ms.min(self.forwarding.wake_ms().max(self.last_scan_ms + URGENT_INTERVAL_MS));
        wake_ms = wake_ms.min(self.slot_requests.wake_ms());
        if !self.contended.is_empty() {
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
            self.resync.add(peer);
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

    /// Returns the number by which the rest of a limit is divided to get this node's allowance: the hits that it may
    /// admit before it must report at once. 0 without peers.
    fn allowance_divisor(&self) -> u64 {
        match self.node_count() {
            1 => 0,
            // In a region with many nodes, a node's part is less than an even one.
            nodes @ ..=ALL_PEERS_MAX => {
                nodes.max(self.neighbourhood.layout().divisor(BurstRole::Equal)) * ALLOWANCES_DIVISOR
            }
            nodes => nodes * SPARSE_ALLOWANCES_DIVISOR,
        }
    }

    /// Returns the time in ms until every peer has received the count of a hit: the longest network delay, plus the
    /// interval of urgent datagrams, plus the same interval for processing. While a peer is disconnected, counts take
    /// two hops.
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

    /// Passes the nodes and their regions, the end of the startup guard (`GUARD_MS`), the allowance divisor and the
    /// round-trip time to the request path.
    fn update_parameters(&mut self) {
        if self.neighbourhood.update(&self.sources) {
            self.counters.set_layout(self.neighbourhood.layout(), self.neighbourhood.neighbours());
        }
        let nodes = u32::try_from(self.node_count()).unwrap_or(u32::MAX);
        self.counters.set_peers(nodes, self.guard_until_ms, self.started_ms);
        self.counters.set_allowance_divisor(self.allowance_divisor());
        self.counters.set_round_trip_ms(round_interval_ms(self.delay_ms()));
    }

    /// Returns the maximum number of hot counters.
    fn shared_max(&self) -> usize {
        (self.counters.room() / COUNTERS_PER_HOT).clamp(ROOM_MIN, SHARED_COUNTERS_MAX)
    }

    /// Returns the maximum number of received totals.
    fn received_max(&self) -> usize {
        self.counters.room().saturating_mul(RECEIVED_PER_COUNTER).max(ROOM_MIN)
    }
}
