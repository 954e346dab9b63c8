//! Strict limits: the whole cluster never admits more requests than the limit, whatever fails.
//!
//! # Model
//!
//! - A *right* permits one request, in one window of one counter. The process that has it is its *holder*, and can
//!   spend it once, or give it to a peer once.
//! - Every node has a *share* of every limit. Shares are disjoint. When a process opens a window, it gets the *base
//!   rights* that its share contains.
//! - A *transfer* moves rights between two processes: the holder subtracts them first, then sends a grant.
//! - A *share assignment* gives every node its share. It is computed from the weights in the `strict_weights` entity
//!   with the greatest *epoch*, a number that increases with each change of the weights.
//!
//! `counter::strict` spends rights, `transfer` moves them, and `share_protocol` changes shares.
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
//!    them.
//! 4. The weights change to 0.5, 0 and 0.5. B promises to use its new, empty share in all minutes that it has not
//!    opened yet. C keeps 2 base rights per minute until A, B and C have promised the new assignment. Only then does it
//!    get 4.
//!
//! # Invariant
//!
//! For every counter and window, the cluster admits at most L requests, where L is the greatest value that the limit
//! had while the window could be opened.
//!
//! # Proof
//!
//! **1. The admitted requests are at most the sum of all base rights.** Each request spends a right, and only base
//! rights create rights. Spending and giving subtract a right under one lock. A grant contains the total that one
//! process has given to another in this window, and the receiver adds only what exceeds the greatest total so far. So
//! lost, repeated and reordered grants never add more than the giver subtracted. A restarted process has another
//! incarnation, so it cannot receive again what its predecessor has spent.
//!
//! **2. A node gets base rights at most once per window.** A process opens a window once, and only if the window starts
//! before `until_s`, which is on the disk. The next process has base rights only in windows that start at `until_s` or
//! later. After the loss of its disk, a node has base rights only in windows that start later than the process; this
//! case relies on its clock.
//!
//! **3. The shares that nodes use in one window are disjoint.** Assignments are ordered by their version (epoch,
//! digest). Nodes follow three rules:
//!
//! - *Promise.* A node promises assignments in ascending order, and each promise is on the disk before it is sent: "in
//!   windows that start at T or later, my share is within my share of assignment R". T is the node's `until_s`, so none
//!   of these windows has been opened.
//! - *Growth.* A node uses more than before, up to its share of R, only when every node that R lists has promised
//!   exactly R, and only in windows that start at or after the latest T of these promises.
//! - *Completeness.* A node does not promise an assignment that omits a node of an earlier promised one, unless the new
//!   assignment lists that node as gone.
//!
//! Consider the windows that start at s, and let R be the greatest assignment to which any share has grown for s. We
//! show that each node n with a share at s has at most its share of R. The share of n has grown to that of some Q ≤ R.
//! If Q = R, this is clear. If Q < R, take a node z that both list. It has promised Q, which lists n, and later R. By
//! completeness, R lists n, or lists it as gone, which it is not, because it runs. So n has promised R, with a T of at
//! most s, and its share at s is within its share of R. The shares of R are disjoint.
//!
//! **4. Disjoint shares of different limits add up to at most the greatest one** (`counter::strict::share`). While
//! nodes have different values of a limit configured, the greatest one therefore bounds the sum. ∎
//!
//! # Assumptions
//!
//! Step 3 needs a node z that Q and R both list. The Admin API ensures it by rejecting weights that omit a node of the
//! previous ones. Operators have to ensure the rest:
//!
//! - All weights descend from one first `strict_weights` entity.
//! - A node that is listed as gone never runs again with its disk.
//! - If all nodes that two changes have in common are gone, the changes are not made on both sides of a partition. With
//!   PostgreSQL, the database prevents this.
//! - After the loss of a disk, the epoch is increased by one. The node does not promise the assignment that it finds,
//!   because it may have promised a later one before.
//!
//! # Why there is no consensus
//!
//! With consensus or leases per window, one side of a partition would refuse requests that it could admit, or clocks
//! would have to agree. A quorum for changes of weights would tolerate the loss of a minority during a change, but
//! needs its own membership. So a change waits for all nodes, and limits hold meanwhile.

mod assignment;
mod events;
mod share_protocol;
mod transfer;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use crate::cluster::core::rights::assignment::{AssignmentVersion, Promise, ShareAssignment};
pub use crate::cluster::core::rights::events::{Now, RightsIdentity, RightsInput, RightsOutput};
pub use crate::cluster::core::rights::share_protocol::{PersistedShares, StrictStatus};
pub use crate::cluster::core::rights::transfer::TransferStats;

use crate::cluster::core::rights::share_protocol::ShareProtocol;
use crate::cluster::core::rights::transfer::RightsTransfers;
use crate::cluster::core::view::{CounterUsage, keep_most_used, of_calendar};
use crate::counter::strict::WindowRights;
use crate::counter::strict::share::Share;
use crate::counter::{AnyPeriod, Counters, Window};

/// Extension number in `Heartbeat::extensions` of the sender's promise, 24 bytes (`Promise::to_bytes`).
pub const PROMISE: u16 = 2;

/// Time in ms until a failed write to the disk is repeated.
const RETRY_MS: u64 = 1_000;

/// Strict limits of this process: its shares, and the transfers of rights.
pub struct Rights {
    counters: Arc<Counters>,
    shares: ShareProtocol,
    transfers: RightsTransfers,
    /// Last reported status.
    status: Option<StrictStatus>,
    /// Last reported promise.
    promise: Option<Promise>,
    /// Whether the configuration contains strict limits.
    in_use: bool,
    /// Whether a hit was refused because no window could be opened for it. Strict limits are then in use as well.
    refused_early: bool,
    /// Earliest time of the next write to the disk.
    retry_ms: u64,
}

impl Rights {
    /// Creates the state at the start of the process. `persisted`: content of the file on the disk; `None` if there is
    /// none.
    pub fn new(me: RightsIdentity, counters: Arc<Counters>, persisted: Option<PersistedShares>, now: Now) -> Rights {
        let shares = ShareProtocol::new(&me.node_id, me.standalone, persisted, now.cluster_ms / 1000);
        counters.strict().set_schedule(&shares.schedule());
        Rights {
            shares,
            transfers: RightsTransfers::new(&me.node_id, me.incarnation, counters.clone()),
            counters,
            status: None,
            promise: None,
            in_use: false,
            refused_early: false,
            retry_ms: 0,
        }
    }

    /// Applies an event, and returns the frames that it causes at once. The caller has to call `poll` afterwards.
    pub fn on(&mut self, input: RightsInput, now: Now) -> Vec<RightsOutput> {
        match input {
            RightsInput::Connected { peer, incarnation } => self.transfers.connected(&peer, incarnation),
            RightsInput::Disconnected { peer } => self.transfers.disconnected(&peer),
            RightsInput::Rtt { peer, rtt_ms } => self.transfers.set_rtt(&peer, rtt_ms),
            RightsInput::RightsRequest { peer, request } => {
                return self.transfers.receive_request(&peer, &request, now);
            }
            RightsInput::RightsGrant { peer, grant } => return self.transfers.receive_grant(&peer, &grant, now),
            RightsInput::Promise { peer, promise } => self.shares.receive_promise(&peer, promise),
            RightsInput::Assignment(assignment) => self.shares.set_assignment(assignment, now.cluster_ms / 1000),
            RightsInput::InUse(in_use) => self.in_use = in_use,
            RightsInput::Skewed(skewed) => {
                self.shares.set_skewed(skewed);
                self.transfers.set_idle(skewed);
                self.counters.strict().suspend(skewed);
            }
            RightsInput::Leaving => return self.transfers.leave(now),
            RightsInput::Persisted => {
                if self.shares.write_finished() {
                    self.counters.strict().set_schedule(&self.shares.schedule());
                }
            }
            RightsInput::PersistFailed => {
                self.shares.write_failed();
                self.retry_ms = now.mono_ms + RETRY_MS;
            }
        }
        Vec::new()
    }

    /// Does everything that is due, and returns the resulting actions.
    pub fn poll(&mut self, now: Now) -> Vec<RightsOutput> {
        let mut outputs = self.transfers.poll(now);
        self.refused_early |= self.counters.strict().take_refused_early();
        self.shares.set_in_use(self.in_use || self.refused_early);
        if now.mono_ms >= self.retry_ms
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
        outputs
    }

    /// Returns the monotonic time in ms of the next `poll` if there is no event and no hit before.
    pub fn wake_ms(&self, now: Now) -> u64 {
        let renewal_ms = self.shares.renewal_s().saturating_mul(1000);
        let renewal_ms = renewal_ms.saturating_sub(now.cluster_ms).saturating_add(now.mono_ms);
        self.transfers.wake_ms().min(renewal_ms.max(self.retry_ms))
    }

    pub fn status(&self) -> StrictStatus {
        self.shares.status()
    }

    /// Returns this node's share of every limit in windows that start now, 0 to 1.
    pub fn share(&self, now: Now) -> f64 {
        self.shares.share(now.cluster_ms / 1000).fraction()
    }

    pub fn stats(&self) -> TransferStats {
        self.transfers.stats
    }

    /// Returns those of `most_used_any` whose period is one of the calendar.
    pub fn most_used(&self, max: usize, now: Now) -> Vec<CounterUsage> {
        of_calendar(self.most_used_any(max, now))
    }

    /// Returns the strict counters that have used the largest part of their limit, at most `max`.
    pub(crate) fn most_used_any(&self, max: usize, now: Now) -> Vec<CounterUsage<AnyPeriod>> {
        let mut rows = strict_usage(&self.counters, max, now.cluster_ms);
        for row in &mut rows {
            let window = Window::at(row.period, row.window_start_s);
            row.sources = u32::try_from(self.transfers.partners(row.key, window)).unwrap_or(u32::MAX);
        }
        rows
    }

    /// For tests: returns this node's share in windows that start at `start_s`.
    #[doc(hidden)]
    pub fn share_at(&self, start_s: u64) -> Share {
        self.shares.share(start_s)
    }
}

/// Returns the usage of strict counters in current windows: those that have used the largest part of their limit, at
/// most `max`. `own` is the number of requests admitted here, `remote` the rights given to peers, and `remaining` the
/// unspent rights of this node.
fn strict_usage(counters: &Counters, max: usize, now_ms: u64) -> Vec<CounterUsage<AnyPeriod>> {
    let mut rows = Vec::new();
    counters.strict().for_each_any(|reading| {
        let is_current =
            |rights: &&WindowRights<AnyPeriod>| rights.window == Window::at(rights.window.period, now_ms / 1000);
        if let Some(rights) = reading.windows.iter().find(is_current) {
            rows.push(CounterUsage {
                key: reading.key,
                period: rights.window.period,
                window_start_s: rights.window.start_s(),
                limit: rights.limit,
                own: rights.admitted,
                remote: rights.given,
                forecast: 0.0,
                remaining: rights.spare(),
                sources: 1,
                strict: true,
                name: reading.name.clone(),
            });
        }
        // Bounds the memory, however many counters there are.
        if rows.len() >= max.saturating_mul(2).max(1_024) {
            keep_most_used(&mut rows, max);
        }
        true
    });
    keep_most_used(&mut rows, max);
    rows
}
