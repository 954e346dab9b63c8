//! Strict limits: the whole cluster never admits more requests than the limit, whatever fails.
//!
//! # Model
//!
//! - A *right* permits one request, in one window of one counter. The process that has it is its *holder*, and can
//!   spend it once, or give it to a peer once.
//! - Every node has a *share* of every limit. Shares are disjoint. When a process opens a window, it gets the *base
//!   rights* that its share contains.
//! - A *transfer* moves rights between two processes: the holder subtracts them first, then sends a grant.
//! - A *reservation* takes many rights for one request, such as one for each token that a model may use. When the request
//!   ends, it *returns* those that it has not used to its process. Below, every other one counts as an admitted request.
//! - A *share assignment* gives every node its share. It is computed from *weights*: an operator's
//!   `strict_weights`, or else `automatic_weights`, which the nodes write and which give them equal shares. The
//!   assignment with the greatest *version* applies. Automatic weights have the epoch 0 unless they replace deleted ones,
//!   so an operator's are greater.
//! - Automatic weights list a node with its *term*. A node takes a greater term when it gets a new disk, and after it
//!   has left or was removed.
//!
//! - A window follows the latest limit. When that is lowered, a process that has spent or given more than it now has, has
//!   a *debt*. Rights that it receives pay the debt first.
//!
//! `counter::strict` spends rights, `transfer` moves them, `share_protocol` changes shares, `automatic` decides the
//! automatic weights, `stop` passes the rights of a process on, and `leases` keeps them over a crash.
//!
//! # Example
//!
//! Nodes A, B and C have the weights 0.5, 0.25 and 0.25. A limit of 8 requests per minute gives them 4, 2 and 2 base
//! rights in each minute.
//!
//! 1. A admits 4 requests and then requests more rights. B has spent none, subtracts 1 of its 2, and sends a grant with
//!    the total 1. A admits a fifth request. If the grant arrives again, its total is still 1, and A adds nothing. If
//!    it is lost, the right is lost, and the cluster admits at most 7.
//! 2. C loses the connection to A and B. It can still admit 2 requests. A and B cannot use these rights.
//! 3. B crashes and restarts. The new process has no base rights in this minute, because the old one may have spent
//!    them. After a regular stop, a peer would have got the rights that were left. In a window of an hour, B would
//!    continue with them, less one lease.
//! 4. The weights change to 0.5, 0 and 0.5. B promises to use its new, empty share in all minutes that it has not
//!    opened yet. C keeps 2 base rights per minute until A, B and C have promised the new assignment. Only then does it
//!    get 4.
//! 5. In another minute with the first weights, A has admitted 4 when the limit is lowered to 4. The base rights are now
//!    2, 1 and 1, so A has a debt of 2. B asks its peers about debts before it spends its right. A then requests the
//!    rights of B and C, and nothing more is admitted.
//!
//! # Invariants
//!
//! For every counter and window, the cluster admits at most L requests, where L is the greatest value that the limit
//! had while the window could be opened, plus the credits that were given in it.
//!
//! Once a lowering to l has reached all nodes, a window of a minute or more admits a request only if it has admitted
//! fewer than l. This second invariant has [further assumptions](#assumptions).
//!
//! A limit that was not strict before counts less the requests that it had admitted, as far as they were reported to
//! the node (`counter::strict`).
//!
//! # Proof
//!
//! **1. The admitted requests are at most the sum of all base rights and credits.** Each request spends a right, and
//! only these create rights. Those of a credit are created once, by the process that has stored it, as if it had
//! received them; no process derives rights from a stored credit (`counter::strict::credit`). Spending and giving
//! subtract a right under one lock. A grant contains the total that one process has given to another in this window,
//! and the receiver adds only what exceeds the greatest total so far. So lost, repeated and reordered grants never add
//! more than the giver subtracted. A restarted process has another incarnation, so it cannot receive again what its
//! predecessor has spent. A return undoes a part of one subtraction: once, under the same lock, in the same window of
//! the same process. Until then the rights count as spent, also in what a stopping process saves. A return only raises
//! a balance to a value that it would have had without the reservation.
//!
//! **2. Each base right of a node is created at most once.** A process opens a window once, and only if the window
//! starts before `until_s` and is at most `longest_s` long; both are on the disk. If its share grows, an open window
//! gets only the difference. If its limit changes, it gets or loses the difference between the base rights under both
//! limits, so it never has more than under the greatest one. It spends and gives only rights of the families of counters
//! that are on the disk. What the next process has in such windows depends on how this one ended:
//!
//! - *Regular stop.* The process closes its counters, then writes them to the disk. The next one removes them from the
//!   disk, then continues with them as if it were the same process.
//! - *Regular stop with an heir.* The process closes its counters, and writes that it has lost its shares in all
//!   windows before `until_s`. Then it sends these shares and the counters to one peer, and to another only if that one
//!   has certainly not taken them. The peer takes the unspent rights or the debts of these counters, and the base
//!   rights of all others.
//! - *Crash.* The disk has no counters, and the next process has no base rights in these windows of the families on the
//!   disk. It has none in any family if subjects get other hashes, and so other counters. Nodes with different hashes
//!   transfer no rights.
//! - *Crash with leases.* The same holds, and the next process also inherits from its disk, as from a peer: the recorded
//!   windows, and the shares in all other windows of an hour or more. It so gets no right that was spent or sent:
//!   - A process spends a right of such a window, or sends a grant, only if the record on the disk counts at least as
//!     many as admitted or given. That also holds for a record that is being written. A record has no more received
//!     rights than the process had, and a window without a record has spent nothing.
//!   - The file has the inherited shares together with the windows that their first holder had opened, because it is
//!     replaced as a whole after a bequest. It names the windows in which its writer had lost its own shares, so those
//!     that an earlier crash has made inherited ones do not count again.
//!   - The file is used only if `strict.json` has its id. The write that saves rights, or gives them up for an heir,
//!     removes the id. A process that spends without records has removed the file.
//! - *Loss of the disk.* The node has base rights only in windows that start later than any that the old disk
//!   permitted; this case relies on its clock. The exception is the first weights of a cluster, if they list the new
//!   term: no disk has had a share before them.
//!
//! **3. The shares that nodes use in one window are disjoint.** Assignments are ordered by their version (epoch,
//! digest). Nodes follow four rules:
//!
//! - *Promise.* A node promises assignments in ascending order, and each promise is on the disk before it is sent: "in
//!   windows that start at T or later, my share is within my share of assignment R". It shrinks its share only in windows
//!   that it has not opened, and T is after every window in which it has had more, or may have had more on an old disk.
//!   It promises automatic weights that list it only if they have its current term.
//! - *Growth.* A node uses more than before, up to its share of R, only when every node that R lists has promised
//!   exactly R, and only in windows that start at or after the latest T of these promises.
//! - *Completeness.* A node that R lists promises R only if each node of its earlier promises is listed in R, or is gone
//!   in R with that term, or has promised R. In the last case, T is at least the T of that node.
//! - *Departure.* Weights that list a node as gone have a *floor*, and no T is below it. A node that leaves first writes
//!   to its disk that it has no share from the floor on. For a removed node, the floor is later than any window that it
//!   could open. A restarted process opens no further window until it has read the weights from the database, or more
//!   than half of the nodes have promised nothing later than itself. If it finds itself gone, its share ends there.
//!
//! Consider the windows that start at s, and let R be the greatest assignment to which any share has grown for s. We
//! show that each node n with a share at s has at most its share of R. The share of n has grown to that of some Q ≤ R.
//! If Q = R, this is clear. If Q < R, take a node z that both list. It has promised Q, which lists n, and later R. By
//! completeness, n has promised R with a T of at most s, so its share at s is within its share of R. Or that term of n
//! is gone, with a floor of at most s, so it has no share at s. The shares of R are disjoint.
//!
//! A database orders all changes, and each change of automatic weights lists every node of the previous ones, with a
//! share or as gone. So they need no z, and all nodes can be replaced.
//!
//! **4. Disjoint shares of different limits add up to at most the greatest one** (`counter::strict::share`). While
//! nodes have different values of a limit configured, the greatest one therefore bounds the sum. This
//! proves the first invariant.
//!
//! **5. After a lowering to l, a right is spent only while no node has a debt.** Let the balance of a node be its base
//! rights under l, plus what it has received, less what it has given and spent. The balances and the rights under way
//! add up to at most l less the admitted requests. A node spends under l only with a positive balance, and only after
//! each peer has answered that it has l in its configuration and no debt (`transfer::settlement`). From its answer on, a
//! peer spends and gives only under l: it applies l to late requests of clients, and ignores late requests of peers. So
//! no balance is negative, their sum is positive, and fewer than l requests were admitted. ∎
//!
//! # Assumptions
//!
//! A request uses no more than it has reserved. What it uses beyond that is counted, and may cause a debt.
//!
//! Step 3 needs a node z that Q and R both list. The Admin API ensures it by rejecting weights that omit a node of the
//! previous ones. Operators have to ensure the rest:
//!
//! - All weights descend from one first entity. With PostgreSQL, the database ensures this for automatic weights. With
//!   the embedded store, the operator asks one node for them.
//! - A node that `strict_weights` list as gone never runs again with its disk.
//! - A node that is removed from automatic weights does not run until the others have promised them, and its clock was
//!   not more than 5 s ahead. It does not return cut off from the others together with half of its former peers.
//! - If all nodes that two changes have in common are gone, the changes are not made on both sides of a partition. With
//!   PostgreSQL, the database prevents this.
//! - After the loss of a disk, the epoch of `strict_weights` is increased by one. The node does not promise weights that
//!   are older than its disk, because it may have promised later ones before.
//! - No disk is copied or set back, and no node without peers serves the same limits as other nodes. Leases are not
//!   used if their file is a copy or that of another node; a copy of the whole device cannot be recognised.
//!
//! Step 5 assumes the following. Otherwise the first invariant remains, and a node also refuses requests once the counts
//! that it has received reach l.
//!
//! - The nodes are connected, have run since the higher limit was configured, and are not of the release 0.1.0. A node
//!   does not wait for one that it cannot reach, because a dead node would close the counter for the rest of the window.
//! - The lowering reaches all nodes within 5 s, and no request that began before it is under way for more than 10 s or
//!   until the next change of a strict limit.
//!
//! # Why there is no consensus
//!
//! With consensus or leases per window, one side of a partition would refuse requests that it could admit, or clocks
//! would have to agree. A quorum for changes of weights would tolerate the loss of a minority during a change, but
//! needs its own membership. So a change waits for all nodes, and limits hold meanwhile.

mod assignment;
mod automatic;
mod configured;
mod events;
mod lease_log;
mod leases;
mod persisted;
mod problems;
mod report;
mod share_protocol;
mod stop;
mod transfer;
pub mod weights;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_proto::frame::RightsRequest;

pub use crate::rights::assignment::{AssignmentVersion, Promise, ShareAssignment};
pub use crate::rights::automatic::{LEAD_S, Roster};
pub use crate::rights::events::{Now, RightsIdentity, RightsInput, RightsOutput};
pub use crate::rights::lease_log::{LeaseOutcome, LeaseWrite, StoredLeases};
pub use crate::rights::persisted::{Estate, PersistedShares};
pub use crate::rights::problems::StrictFacts;
pub use crate::rights::problems::Surroundings;
pub use crate::rights::share_protocol::StrictStatus;
pub use crate::rights::transfer::TransferStats;

use crate::counter::strict::{ConfiguredLimit, CounterFamily, LostWindows, RightProspect, ShareSchedule};
use crate::counter::{Counters, Period};
use crate::rights::lease_log::Leases;
use crate::rights::share_protocol::ShareProtocol;
use crate::rights::transfer::{RightsTransfers, family_field, key_id};

/// Extension number in `Heartbeat::extensions` of the sender's promise, 24 bytes (`Promise::to_bytes`).
pub const PROMISE: u16 = 2;

/// Time in ms until a failed write to the disk is repeated.
const RETRY_MS: u64 = 1_000;
/// Time in ms after the start, or after the first strict limit was configured, in which a node without a share expects
/// one. Requests wait for it meanwhile.
const SETTLING_MS: u64 = 5_000;
/// Time in ms for which requests still wait after this node has its share, because those of its peers grow later.
const PEERS_SETTLING_MS: u64 = 700;
/// Maximum number of requests of peers that wait for a write to the disk. Further ones may get no answer.
const DEFERRED_MAX: usize = 1_024;

/// Strict limits of this process: its shares, and the transfers of rights.
pub struct Rights {
    me: String,
    counters: Arc<Counters>,
    pub(crate) shares: ShareProtocol,
    transfers: RightsTransfers,
    /// `None` if the caller keeps no leases.
    leases: Option<Leases>,
    /// Last reported status.
    status: Option<StrictStatus>,
    /// Last reported promise.
    promise: Option<Promise>,
    /// Whether the configuration contains strict limits.
    in_use: bool,
    /// Requests of peers, with their senders, whose families are not on the disk yet.
    deferred: Vec<(String, RightsRequest)>,
    /// Length of the longest window that a hit needed before it could be opened. Strict limits are then in use as well.
    early_length_s: u64,
    /// Earliest time of the next write to the disk.
    retry_ms: u64,
    has_disk_failed: bool,
    /// The rights that are not in the counters: those of the previous process until they are removed from the disk, or
    /// those of this process while it stops.
    estate: Option<Estate>,
    /// Whether the counters were closed, because the process stops.
    is_closed: bool,
    /// The lost windows when the counters were closed for an heir.
    lost_at_close: Option<[LostWindows; 2]>,
    /// Time until which requests without a right wait for this node's share.
    settling_until_ms: u64,
    prospect: RightProspect,
    /// Frames that the next `poll` returns.
    unsent: Vec<RightsOutput>,
}

impl Rights {
    /// Creates the state at the start of the process. `persisted`: content of the file on the disk; `None` if there is
    /// none. A crash loses all rights of such a process; see `with_leases`.
    pub fn new(
        me: RightsIdentity,
        counters: Arc<Counters>,
        mut persisted: Option<PersistedShares>,
        now: Now,
    ) -> Rights {
        let has_file = persisted.is_some();
        let now_s = now.cluster_ms / 1000;
        if let Some(file) = &mut persisted {
            file.saved.take_if(|estate| estate.key_id != key_id(&counters));
        }
        let mut state = PersistedShares::at_start(persisted, me.standalone, me.incarnation, now_s);
        let estate = state.saved.as_mut().map(std::mem::take);
        let rights = Rights {
            shares: ShareProtocol::new(&me.node_id, me.incarnation, state, has_file, now_s),
            transfers: RightsTransfers::new(&me.node_id, me.incarnation, counters.clone()),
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
            estate,
            is_closed: false,
            lost_at_close: None,
            settling_until_ms: now.mono_ms + SETTLING_MS,
            prospect: RightProspect::None,
            unsent: Vec::new(),
        };
        rights.apply_schedule();
        rights
    }

    /// Applies an event, and returns the frames that it causes at once. The caller has to call `poll` afterwards.
    pub fn on(&mut self, input: RightsInput, now: Now) -> Vec<RightsOutput> {
        match input {
            RightsInput::Connected { peer, incarnation } => self.transfers.connected(&peer, incarnation),
            RightsInput::Disconnected { peer } => self.transfers.disconnected(&peer),
            RightsInput::Rtt { peer, rtt_ms } => self.transfers.set_rtt(&peer, rtt_ms),
            RightsInput::RightsRequest { peer, request } => return self.receive_request(peer, request, now),
            RightsInput::RightsGrant { peer, grant } => {
                let outputs = self.transfers.receive_grant(&peer, &grant, now);
                return self.hold_unrecorded(outputs);
            }
            RightsInput::Promise { peer, promise } => self.shares.receive_promise(&peer, promise),
            RightsInput::Assignment(assignment) => {
                if assignment.is_some() && self.shares.assignment().is_none() {
                    self.expect_share(now);
                    self.counters.strict().carry_counts_over();
                }
                self.shares.set_assignment(assignment, now.cluster_ms / 1000);
            }
            RightsInput::InUse(in_use) => {
                if in_use && !self.in_use {
                    self.expect_share(now);
                }
                self.in_use = in_use;
            }
            RightsInput::Skewed(skewed) => {
                self.shares.set_skewed(skewed);
                self.transfers.set_idle(skewed);
                self.counters.strict().suspend(skewed);
            }
            RightsInput::Leaving => {
                let outputs = self.transfers.leave(now);
                return self.hold_unrecorded(outputs);
            }
            RightsInput::Persisted => self.write_finished(now),
            RightsInput::PersistFailed => {
                self.shares.write_failed();
                self.retry_ms = now.mono_ms + RETRY_MS;
                self.has_disk_failed = true;
            }
        }
        self.update_prospect(now);
        Vec::new()
    }

    /// Does everything that is due, and returns the resulting actions.
    pub fn poll(&mut self, now: Now) -> Vec<RightsOutput> {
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
        outputs.extend(self.tend_leases(now));
        if now.mono_ms >= self.retry_ms
            && !self.awaits_leases()
            && let Some(content) = self.shares.poll(now.cluster_ms / 1000)
        {
            outputs.push(RightsOutput::Persist(content));
        }
        if let Some(promise) = self.shares.promise().filter(|promise| self.promise != Some(*promise)) {
            self.promise = Some(promise);
            outputs.push(RightsOutput::Promise(promise));
        }
        let status = self.shares.status();
        if self.status.as_ref() != Some(&status) {
            self.status = Some(status.clone());
            outputs.push(RightsOutput::Status(status));
        }
        self.update_prospect(now);
        outputs
    }

    /// Returns the monotonic time in ms of the next `poll` if there is no event and no hit before.
    pub fn wake_ms(&self, now: Now) -> u64 {
        let renewal_ms = self.shares.renewal_s().saturating_add(1).saturating_mul(1000);
        let renewal_ms = renewal_ms.saturating_sub(now.cluster_ms).saturating_add(now.mono_ms);
        let settled_ms = if self.prospect == RightProspect::FromShare { self.settling_until_ms } else { u64::MAX };
        let write_ms = if self.awaits_leases() { u64::MAX } else { renewal_ms.max(self.retry_ms) };
        self.transfers.wake_ms().min(write_ms).min(settled_ms)
    }

    /// Sets the configured strict limits. A crash then closes no windows of other families and periods, and lowered
    /// limits are settled.
    pub fn set_limits(&mut self, limits: BTreeSet<ConfiguredLimit>, now: Now) {
        for limit in &limits {
            self.shares.record_family(limit.family, limit.period);
        }
        self.transfers.set_limits(limits, now);
    }

    /// Records that the last `RightsInput::Assignment` was read from the database after the start of the process.
    pub fn confirm_assignment(&mut self) {
        self.shares.confirm();
    }

    /// Whether the node opens no further windows until `confirm_assignment` is called or most nodes agree with it.
    pub fn needs_confirmation(&self) -> bool {
        !self.shares.is_confirmed()
    }

    /// Records that no earlier disk can have had these limits. A node without peers then has the whole of the windows
    /// that began before its first start.
    pub fn confirm_first_disk(&mut self) {
        self.shares.confirm_first_disk();
    }

    /// Answers the request of a peer, or defers it until the family of its counter is on the disk.
    fn receive_request(&mut self, peer: String, request: RightsRequest, now: Now) -> Vec<RightsOutput> {
        if self.deferred.len() >= DEFERRED_MAX
            || family_field::with_period(&request)
                .is_none_or(|(family, period)| self.shares.record_family(family, period))
        {
            let outputs = self.transfers.receive_request(&peer, &request, now);
            return self.hold_unrecorded(outputs);
        }
        self.deferred.push((peer, request));
        Vec::new()
    }

    /// Puts the content that was written into effect.
    fn write_finished(&mut self, now: Now) {
        let had_old_rights = self.shares.has_old_rights();
        let shares = self.shares.persisted().shares.clone();
        self.shares.write_finished();
        self.has_disk_failed = false;
        if let Some(estate) = self.estate.take_if(|_| had_old_rights && !self.is_closed) {
            let until_s = self.shares.persisted().until_s;
            if estate.key_id == key_id(&self.counters) {
                self.counters.strict().restore(&estate.rights, until_s);
            } else {
                self.counters.strict().set_longest(0, LostWindows { length_s: u64::MAX, until_s });
            }
        }
        self.apply_schedule();
        if shares != self.shares.persisted().shares {
            self.transfers.rights_changed();
        }
        for (peer, request) in std::mem::take(&mut self.deferred) {
            let outputs = self.receive_request(peer, request, now);
            self.unsent.extend(outputs);
        }
    }

    /// Lets the counters open the windows that the file permits.
    fn apply_schedule(&self) {
        let strict = self.counters.strict();
        let persisted = self.shares.persisted();
        let until_s = if self.shares.has_old_rights() { 0 } else { persisted.until_s };
        strict.set_longest(persisted.history.longest_s, persisted.history.lost);
        strict.set_families(&persisted.history.families);
        if persisted.history.longest_s > 0 {
            strict.carry_counts_over();
        }
        strict.set_schedule(&ShareSchedule { until_s, ..persisted.schedule() });
    }

    /// Returns the windows in which this node's shares are lost: in all families, and in some.
    fn lost_windows(&self) -> [LostWindows; 2] {
        [self.counters.strict().lost(), self.shares.persisted().history.families.lost()]
    }

    /// Lets requests wait for a share, unless this node has one.
    fn expect_share(&mut self, now: Now) {
        if self.shares.persisted().promised.is_none() {
            self.settling_until_ms = now.mono_ms + SETTLING_MS;
        }
    }

    fn update_prospect(&mut self, now: Now) {
        let persisted = self.shares.persisted();
        let is_settled = match persisted.standalone {
            true => !persisted.history.is_unused,
            false => matches!(self.status, Some(StrictStatus::Active { .. })),
        };
        if is_settled {
            let rest_ms = if persisted.standalone { 0 } else { PEERS_SETTLING_MS };
            self.settling_until_ms = self.settling_until_ms.min(now.mono_ms + rest_ms);
        }
        let prospect = if now.mono_ms < self.settling_until_ms {
            RightProspect::FromShare
        } else if self.transfers.has_peers() {
            RightProspect::FromPeers
        } else {
            RightProspect::None
        };
        if std::mem::replace(&mut self.prospect, prospect) != prospect {
            self.counters.strict().set_prospect(prospect);
        }
    }
}
