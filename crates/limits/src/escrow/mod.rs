//! Strict limits: the whole cluster never admits more requests than the limit, whatever fails.
//!
#![doc = include_str!("proof.md")]

mod assignment;
mod automatic;
mod configured;
mod continuation;
mod events;
mod handoff;
mod inheritance;
mod lease_log;
mod leases;
mod members;
mod peers;
mod persisted;
mod problems;
mod prospect;
pub mod rebalance;
pub mod reclaim;
mod relay;
mod report;
mod restarts;
mod retirement;
mod saved_account;
mod share_protocol;
mod spans;
mod status;
mod stop;
mod transfer;
pub mod weights;
pub mod writer_queue;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_proto::frame::RightsRequest;

pub use crate::escrow::assignment::{AssignmentVersion, Promise, ShareAssignment};
pub use crate::escrow::automatic::{LEAD_S, Roster, WeightsChange, WeightsWriter};
pub use crate::escrow::events::{EscrowIdentity, EscrowInput, EscrowOutput};
pub use crate::escrow::handoff::{Handoff, Parcel, Receipt};
pub use crate::escrow::lease_log::{LeaseOutcome, LeaseWrite, StoredLeases};
pub use crate::escrow::peers::{EscrowPeer, EscrowState};
pub use crate::escrow::persisted::PersistedShares;
pub use crate::escrow::problems::StrictFacts;
pub use crate::escrow::problems::Surroundings;
pub use crate::escrow::status::StrictStatus;
pub use crate::escrow::transfer::TransferStats;
pub use crate::process::Now;

#[doc(hidden)]
pub use crate::escrow::rebalance as gifts;

use crate::counter::strict::{ConfiguredLimit, CounterFamily, LostWindows, PermitProspect, ShareSchedule};
use crate::counter::{Counters, Period};
use crate::escrow::handoff::{Custody, FreedShare};
use crate::escrow::lease_log::Leases;
use crate::escrow::peers::StopPhase;
use crate::escrow::relay::{Arrival, Relays};
use crate::escrow::share_protocol::ShareProtocol;
use crate::escrow::transfer::{PermitTransfers, family_field, key_id};

#[doc(hidden)]
pub use crate::escrow::{
    Escrow as Rights, EscrowIdentity as RightsIdentity, EscrowInput as RightsInput, EscrowOutput as RightsOutput,
    EscrowPeer as RightsPeer, EscrowState as RightsStanding, Handoff as Estate,
};

/// Extension number in `Heartbeat::extensions` of the sender's promise, 24 bytes (`Promise::to_bytes`).
pub const PROMISE: u16 = 2;

/// Time in ms until a failed write to the disk is repeated.
const RETRY_MS: u64 = 1_000;
/// Time in ms after the start, or after the first strict limit was configured, in which a node without a share expects
/// one. Requests wait for it meanwhile.
const SETTLING_MS: u64 = 5_000;
/// Maximum number of received frames that are deferred. Further frames are applied at once, and may then move no permits.
const DEFERRED_MAX: usize = 1_024;

/// The state machine for the strict limits of this process. It decides the node's share of every limit, and transfers
/// permits to and from peers.
pub struct Escrow {
    me: String,
    counters: Arc<Counters>,
    pub(crate) shares: ShareProtocol,
    transfers: PermitTransfers,
    /// State of the writes to the file `leases`; `None` if the caller does not keep that file.
    leases: Option<Leases>,
    /// The status in the last `EscrowOutput::Status`.
    status: Option<StrictStatus>,
    /// The promise in the last `EscrowOutput::Promise`.
    promise: Option<Promise>,
    /// Whether the configuration contains strict limits.
    in_use: bool,
    /// Received frames that wait for a write of `strict.json`: requests for a counter family that the file does not
    /// list yet, and grants that arrive while the file still has the previous process's permits. Requests also wait until
    /// the process is verified.
    deferred: Vec<EscrowInput>,
    /// Length in seconds of the longest window that a client's request needed before `strict.json` allowed opening it.
    /// If it is not 0, strict limits count as in use, even if `in_use` is false.
    early_length_s: u64,
    /// Earliest time of the next write to the disk.
    retry_ms: u64,
    has_disk_failed: bool,
    /// Permits that are kept outside the counters, and so cannot be spent. At the start, these are the previous
    /// process's permits, until a write has removed them from `strict.json`. During a stop, they are this process's
    /// own.
    handoff: Option<Handoff>,
    /// Whether the counters were closed, because the process stops.
    is_closed: bool,
    /// The result of `lost_windows` just before `give_up`, which marks all open windows as lost. The peer or database
    /// that takes this node's shares gets them only for the windows that were not lost already.
    lost_at_close: Option<[LostWindows; 2]>,
    /// Time until which requests without a permit wait for this node's share.
    settling_until_ms: u64,
    /// Peers that are expected to reconnect after a zero-downtime restart, each with its deadline in monotonic ms.
    returning: BTreeMap<String, u64>,
    /// Where a request without a permit may get one soon, as last passed to the counters.
    prospect: PermitProspect,
    /// Whether the counters refuse all requests.
    is_suspended: bool,
    /// Frames that the next `poll` returns.
    unsent: Vec<EscrowOutput>,
    /// Start time of the current write of `strict.json`; `None` if no write is under way.
    writing_since_ms: Option<u64>,
    has_database: bool,
    /// This process's places in the queue for changing the weights (`writer_queue`). There are two if a stop begins
    /// while another change is still queued.
    tickets: BTreeSet<u64>,
    /// The ticket of this node's departure, once it is decided that another node will write the weights for it.
    shared_ticket: Option<u64>,
    /// The highest ticket number seen so far, from this process or a peer. The next own ticket is higher.
    highest_ticket: u64,
    /// Gossiped to the peers.
    stop_phase: StopPhase,
    peers: Vec<EscrowPeer>,
    relays: Relays,
    /// Time since which the shares of this node and its reachable peers add up to less than a whole limit.
    short_since_ms: Option<u64>,
    /// Shares that stopped nodes have given up. This process keeps each until the weights drop its node, or the node
    /// returns.
    freed_shares: Vec<FreedShare>,
    custody: Custody,
    /// Whether the last attempt to rebalance found no peer that lacks shares. Reset when shares, weights or peers
    /// change.
    is_balanced: bool,
    /// Earliest time of the next rebalance.
    rebalance_from_ms: u64,
    /// Unix time that identifies the latest reclaim of lost permits that this process has begun; 0 if none.
    own_reclaim_s: u64,
    /// Whether `holdings` may answer the running reclaim. Set when the reclaim is applied. Cleared by the answer, and
    /// when a parcel moves permits that the reclaim could then count wrongly.
    may_report_holdings: bool,
}

impl Escrow {
    /// Creates the state at the start of the process. `persisted` is the content of `strict.json`, if that file exists.
    /// The process keeps no file `leases`, so a crash loses its permits in all open windows; see `with_leases`.
    pub fn new(
        me: EscrowIdentity,
        counters: Arc<Counters>,
        mut persisted: Option<PersistedShares>,
        now: Now,
    ) -> Escrow {
        let has_file = persisted.is_some();
        let now_s = now.cluster_ms / 1000;
        if let Some(file) = &mut persisted {
            file.saved.take_if(|handoff| handoff.key_id != key_id(&counters));
        }
        let mut state = PersistedShares::at_start(persisted, me.standalone, me.incarnation, now_s);
        let handoff = state.saved.as_mut().map(std::mem::take);
        let mut freed_shares = std::mem::take(&mut state.freed_shares);
        let mut found = std::mem::take(&mut state.found);
        let mut accounts = std::mem::take(&mut state.accounts);
        if handoff.is_none() {
            // These three may be used only after a write has removed them from the file, and only saved permits force
            // that write. Otherwise a later process could use them again.
            freed_shares.clear();
            found.clear();
            accounts.clear();
        }
        let mut escrow = Escrow {
            shares: ShareProtocol::new(&me.node_id, me.incarnation, state, has_file, now_s),
            transfers: PermitTransfers::new(&me.node_id, me.incarnation, counters.clone()),
            leases: None,
            me: me.node_id,
            counters,
            status: None,
            promise: None,
            in_use: false,
            deferred: Vec::new(),
            early_length_s: 0,
            retry_ms: 0,
            has_disk_failed: false,
            handoff,
            is_closed: false,
            lost_at_close: None,
            settling_until_ms: now.mono_ms + SETTLING_MS,
            returning: BTreeMap::new(),
            prospect: PermitProspect::None,
            is_suspended: false,
            unsent: Vec::new(),
            writing_since_ms: None,
            has_database: false,
            tickets: BTreeSet::new(),
            shared_ticket: None,
            highest_ticket: 0,
            stop_phase: StopPhase::Running,
            peers: Vec::new(),
            relays: Relays::default(),
            short_since_ms: None,
            freed_shares,
            custody: Custody { found, ..Custody::default() },
            is_balanced: false,
            rebalance_from_ms: 0,
            own_reclaim_s: 0,
            may_report_holdings: false,
        };
        escrow.transfers.reclaimed_s = escrow.shares.reclaimed_s;
        escrow.transfers.inherited = accounts;
        escrow.shares.verify_if_last(&escrow.freed_shares);
        escrow.update_suspension();
        escrow.apply_schedule();
        escrow
    }

    /// Applies an event, and returns the frames that it causes at once. The caller has to call `poll` afterwards.
    pub fn on(&mut self, input: EscrowInput, now: Now) -> Vec<EscrowOutput> {
        match relay::receive(input) {
            Arrival::Forward { peer, frame } => vec![EscrowOutput::Send { peer, frame }],
            Arrival::Apply(input) => {
                let outputs = self.apply(input, now);
                self.relays.send(outputs)
            }
        }
    }

    fn apply(&mut self, input: EscrowInput, now: Now) -> Vec<EscrowOutput> {
        match input {
            EscrowInput::Connected { peer, incarnation } => {
                self.transfers.connected(&peer, incarnation);
                self.relays.routes.remove(&peer);
                self.end_return(&peer);
                let grants = self.transfers.repeat_grants(&peer, now);
                self.relays.connected.insert(peer, incarnation);
                self.update_prospect(now);
                return self.hold_unrecorded(grants);
            }
            EscrowInput::Disconnected { peer } => {
                self.relays.connected.remove(&peer);
                if !self.relays.routes.contains_key(&peer) {
                    self.transfers.disconnected(&peer);
                }
            }
            EscrowInput::Rtt { peer, rtt_ms } => self.transfers.set_rtt(&peer, rtt_ms),
            EscrowInput::RightsGrant { .. }
                if self.shares.has_saved_permits() && self.deferred.len() < DEFERRED_MAX =>
            {
                self.deferred.push(input);
            }
            EscrowInput::RightsRequest { peer, request } => return self.receive_request(peer, request, now),
            EscrowInput::RightsGrant { peer, grant } => {
                let outputs = self.transfers.receive_grant(&peer, &grant, now);
                return self.hold_unrecorded(outputs);
            }
            EscrowInput::Promise { peer, promise } => self.shares.receive_promise(&peer, promise),
            EscrowInput::Assignment(assignment) => self.set_assignment(assignment, now),
            EscrowInput::InUse(in_use) => {
                if in_use && !self.in_use {
                    self.expect_share(now);
                }
                self.in_use = in_use;
            }
            EscrowInput::Skewed(skewed) => {
                self.shares.set_skewed(skewed);
                self.transfers.set_idle(skewed || self.stop_phase == StopPhase::Exiting);
            }
            EscrowInput::Leaving => {
                let outputs = self.transfers.leave(now);
                return self.hold_unrecorded(outputs);
            }
            EscrowInput::Persisted => self.write_finished(now),
            EscrowInput::PersistFailed => {
                self.shares.write_failed();
                self.retry_ms = now.mono_ms + RETRY_MS;
                self.has_disk_failed = true;
                self.writing_since_ms = None;
            }
        }
        self.update_prospect(now);
        Vec::new()
    }

    /// Does everything that is due, and returns the resulting actions.
    pub fn poll(&mut self, now: Now) -> Vec<EscrowOutput> {
        if self.shares.is_verified() && !self.transfers.may_give {
            self.transfers.may_give = true;
            self.apply_deferred(now);
        }
        let mut outputs = std::mem::take(&mut self.unsent);
        let frames = self.transfers.poll(now);
        outputs.extend(self.hold_unrecorded(frames));
        self.early_length_s = self.early_length_s.max(self.counters.strict().take_early_length_s());
        let history = &self.transfers.history;
        let mut configured_s = history.families.keys().map(|period| period.length_s()).max().unwrap_or(0);
        if history.limits.is_none() && (self.in_use || self.early_length_s > 0) {
            configured_s = if self.in_use { u64::MAX } else { 0 };
            self.shares.record_family(CounterFamily::UNKNOWN, Period::Second.into());
        }
        self.shares.set_longest(configured_s.max(self.early_length_s));
        // With a database, freed shares prove nothing: other nodes can have changed the weights without this one.
        let freed_shares = if self.has_database { &[] } else { self.freed_shares.as_slice() };
        self.shares.confirm_by_peers(&self.peers, freed_shares, now.cluster_ms / 1000);
        self.continue_freed_shares(self.shares.persisted().history.floor_s);
        outputs.extend(self.tend_leases(now));
        if now.mono_ms >= self.retry_ms
            && !self.awaits_leases()
            && let Some(content) = self.shares.poll(now.cluster_ms / 1000)
        {
            self.writing_since_ms = Some(now.mono_ms);
            outputs.push(EscrowOutput::Persist(content));
        }
        if let Some(promise) = self.shares.promise().filter(|promise| self.promise != Some(*promise)) {
            self.promise = Some(promise);
            outputs.push(EscrowOutput::Promise(promise));
        }
        let status = self.shares.status();
        if self.status.as_ref() != Some(&status) {
            self.status = Some(status.clone());
            outputs.push(EscrowOutput::Status(status));
        }
        self.update_prospect(now);
        self.relays.send(outputs)
    }

    /// Returns the monotonic time in ms of the next `poll` if there is no event and no hit before.
    pub fn wake_ms(&self, now: Now) -> u64 {
        let renewal_ms = self.shares.renewal_s().saturating_add(1).saturating_mul(1000);
        let renewal_ms = renewal_ms.saturating_sub(now.cluster_ms).saturating_add(now.mono_ms);
        let settled_ms = if self.prospect == PermitProspect::FromShare { self.waits_until_ms() } else { u64::MAX };
        let write_ms = if self.awaits_leases() { u64::MAX } else { renewal_ms.max(self.retry_ms) };
        self.transfers.wake_ms().min(write_ms).min(settled_ms)
    }

    /// Sets the configured strict limits. Their counter families and periods are recorded in `strict.json`, so that a
    /// crash loses permits only in these. A limit that was lowered starts the settlement of debts with the peers.
    pub fn set_limits(&mut self, limits: BTreeSet<ConfiguredLimit>, now: Now) {
        for limit in &limits {
            self.shares.record_family(limit.family, limit.period);
        }
        self.transfers.set_limits(limits, now);
    }

    /// Records that the last `EscrowInput::Assignment` was read from the database after the start of the process.
    pub fn confirm_assignment(&mut self) {
        self.shares.confirm();
        self.update_suspension();
    }

    /// Whether the node spends no permit until `confirm_assignment` is called or a peer reports its weights, because it
    /// may have been removed while it did not run.
    pub fn needs_verification(&self) -> bool {
        !self.shares.is_verified()
    }

    /// Whether the node may have been removed from the weights while it was down. It then opens no further windows
    /// until `confirm_assignment` is called, or enough peers have promised the same weights as it has.
    pub fn needs_confirmation(&self) -> bool {
        !self.shares.is_confirmed()
    }

    /// Records that the node has not served these limits from an earlier disk, so none of their permits are spent. A
    /// standalone node then gets the whole limit also in windows that began before its first start.
    pub fn confirm_first_disk(&mut self) {
        self.shares.confirm_first_disk();
    }

    fn set_assignment(&mut self, assignment: Option<ShareAssignment>, now: Now) {
        if let Some(assignment) = &assignment {
            if assignment.reclaimed_s() > self.shares.reclaimed_s {
                if self.is_closed {
                    // The stopping process can no longer apply the reclaim to its permits. If it promised these weights
                    // anyway, the next process would keep permits that the reclaim has cancelled.
                    return;
                }
                self.apply_reclaim(assignment, now);
            }
            if self.shares.assignment().is_none() {
                self.expect_share(now);
                self.counters.strict().carry_counts_over();
            }
            self.reconsider_rebalance(assignment, now);
        }
        self.shares.set_assignment(assignment, now.cluster_ms / 1000);
    }

    /// Answers a peer's request for permits. If `strict.json` does not list the counter's family yet, the request is
    /// deferred until it does, so that a process after a crash does not give the same permits again. It is also deferred
    /// until this process is verified.
    fn receive_request(&mut self, peer: String, request: RightsRequest, now: Now) -> Vec<EscrowOutput> {
        let is_recorded = |(family, period)| self.shares.record_family(family, period);
        if self.deferred.len() >= DEFERRED_MAX
            || family_field::with_period(&request).is_none_or(is_recorded) && self.transfers.may_give
        {
            let outputs = self.transfers.receive_request(&peer, &request, now);
            return self.hold_unrecorded(outputs);
        }
        self.deferred.push(EscrowInput::RightsRequest { peer, request });
        Vec::new()
    }

    /// Handles a completed write of `strict.json`: restores the previous process's permits if the write has removed
    /// them from the file, passes the new shares to the counters, and applies the deferred frames.
    fn write_finished(&mut self, now: Now) {
        let had_saved_permits = self.shares.has_saved_permits();
        let shares = self.shares.persisted().shares.clone();
        // This comes first: if the write promises weights without a stopped node, its share is no longer continued.
        self.continue_freed_shares(self.shares.pending_floor_s());
        self.shares.write_finished();
        self.has_disk_failed = false;
        self.writing_since_ms = None;
        if let Some(handoff) = self.handoff.take_if(|_| had_saved_permits && !self.is_closed) {
            let until_s = self.shares.persisted().until_s;
            if handoff.key_id == key_id(&self.counters) {
                self.counters.strict().restore(&handoff.rights, until_s);
            } else {
                self.counters.strict().set_longest(0, LostWindows::before(until_s));
            }
        }
        self.apply_schedule();
        if shares != self.shares.persisted().shares {
            self.transfers.shares_changed();
        }
        self.apply_deferred(now);
    }

    /// Applies the deferred frames. Those that still have to wait are deferred again.
    fn apply_deferred(&mut self, now: Now) {
        for frame in std::mem::take(&mut self.deferred) {
            let outputs = self.apply(frame, now);
            self.unsent.extend(outputs);
        }
    }

    /// Passes the content of `strict.json` to the counters: this node's shares, and which windows they may open.
    fn apply_schedule(&self) {
        let strict = self.counters.strict();
        let persisted = self.shares.persisted();
        let until_s = if self.shares.has_saved_permits() { 0 } else { persisted.until_s };
        strict.set_longest(persisted.history.longest_s, persisted.history.lost);
        strict.set_families(&persisted.history.families);
        if persisted.history.longest_s > 0 {
            strict.carry_counts_over();
        }
        strict.set_schedule(&ShareSchedule { until_s, ..persisted.schedule() });
    }

    /// Returns the windows in which this node's share gives no permits, because they may have been spent or given away.
    /// The first element applies to all counter families, the second to those that were in use at the last crash.
    fn lost_windows(&self) -> [LostWindows; 2] {
        [self.counters.strict().lost(), self.shares.persisted().history.families.lost()]
    }
}
