//! Adds the permits of other processes: from a peer, from the database, or from a disk that another node has used.
//!
//! Permits arrive in a `Parcel`. A *deposit* is a parcel that a stopping node has left in the database, for the first
//! node that claims it. *Found* permits are those that a crashed node has left on the disk with which this node has
//! started. They are used only after the weights have dropped the crashed node.

use crate::counter::strict::share::{SHARE_PLACES, Share};
use crate::counter::strict::{InheritedShare, LostWindows, SavedPermits};
use crate::counter::{AnyPeriod, Window};
use crate::escrow::Escrow;
use crate::escrow::handoff::{FoundPermits, Handoff, Parcel};
use crate::escrow::transfer::key_id;
use crate::escrow::weights::NODES_MAX;
use crate::process::Now;

/// Maximum number of inherited shares. A node that has as many refuses further handoffs.
pub(super) const INHERITED_MAX: usize = 1_024;
/// Maximum number of crashed nodes whose permits are kept until the weights drop these nodes. The permits of further
/// nodes are lost until an operator reclaims them.
const FOUND_MAX: usize = 32;
/// Number of ids of received rebalance parcels that are kept to detect duplicates. Each peer retransmits at most one
/// parcel at a time.
const RECEIVED_MAX: usize = 256;

impl Escrow {
    /// Adds the handoff of a peer to this node's permits. Returns `false`, and adds nothing, if it cannot use them.
    pub fn inherit(&mut self, handoff: &Handoff) -> bool {
        self.can_add(handoff.key_id, &handoff.rights) && self.add(&handoff.rights)
    }

    /// Adds the content of a parcel to this node's permits. Returns `false`, and adds nothing, if the node cannot use
    /// it. A duplicate of a rebalance parcel returns `true`, and is not added again.
    pub fn accept(&mut self, parcel: &Parcel) -> bool {
        if parcel.label.as_ref().is_some_and(|label| self.custody.received.contains(&label.id)) {
            return true;
        }
        if !self.can_accept(parcel) || !self.add(&parcel.permits) {
            return false;
        }

        // A running reclaim may already have the sender's report of these windows, so this node must not report them
        // too.
        self.may_report_holdings &= parcel.permits.windows.is_empty();
        self.shares.receive_settled(parcel.settled);
        self.freed_shares.extend_from_slice(&parcel.freed_shares);
        self.freed_shares.truncate(NODES_MAX);
        self.custody.found.extend_from_slice(&parcel.found);
        self.custody.found.truncate(FOUND_MAX);
        self.custody.received.extend(parcel.label.as_ref().map(|label| label.id.clone()));
        if self.custody.received.len() > RECEIVED_MAX {
            self.custody.received.pop_front();
        }
        self.take_own_freed_share();
        true
    }

    /// Reduces a parcel from the database to the permits that this node may use. Returns whether `accept` would take it
    /// now. The caller claims the parcel in the database only then.
    pub fn prepare_claim(&self, deposit: &mut Parcel) -> bool {
        if deposit.reclaimed_s.is_some_and(|reclaimed_s| reclaimed_s < self.shares.reclaimed_s) {
            // A later reclaim has cancelled these permits and issued them again, so only the freed shares remain valid.
            *deposit = Parcel {
                freed_shares: std::mem::take(&mut deposit.freed_shares),
                ..self.parcel_of(SavedPermits::default())
            };
        }

        let permits = &mut deposit.permits;
        if self.shares.persisted().standalone {
            let own = self.shares.persisted().to_inherited(u64::MAX, self.lost_windows());
            permits
                .inherited
                .extend(deposit.unused_from_s.take().map(|it| InheritedShare::new(it..u64::MAX, Share::WHOLE)));
            permits.truncate(own.first().map_or(0, |share| share.from_s));
        }
        // The database stores the key of the subject hash only along with counts of windows of an hour or longer. A
        // deposit without such windows may therefore have another key. Its shares in these long windows are unused, and
        // so valid under any key; the shorter windows are dropped.
        if deposit.key_id != key_id(&self.counters) && !permits.open_windows().any(|it| it.period.is_lasting()) {
            deposit.key_id = key_id(&self.counters);
            permits.windows.clear();
            permits.inherited = permits.inherited.iter().flat_map(|share| share.without(LostWindows::SHORT)).collect();
        }
        self.can_accept(deposit)
    }

    /// Empties a standalone node's `deposit` if this node and its peers already hold as many shares. A standalone node
    /// leaves its permits both on its disk and in the database, and only one copy may be used. Returns `false` if that
    /// cannot be decided yet.
    pub fn drop_if_held(&self, deposit: &mut Parcel, now: Now) -> bool {
        if deposit.unused_from_s.is_none() {
            return true;
        }
        let Some(places) =
            self.places_by_period(now).filter(|_| self.is_holding() && self.transfers.history.limits.is_some())
        else {
            return false;
        };

        let is_held = |&(period, own, at_peers): &(AnyPeriod, u32, u32)| {
            let window = Window::at(period, now.cluster_ms / 1_000);
            let copied = deposit.permits.inherited.iter().map(|share| share.in_window(window).places());
            copied.fold(0, u32::saturating_add) <= own.saturating_add(at_peers)
        };
        if places.iter().any(|(_, own, at_peers)| *own > 0 || *at_peers > 0) && places.iter().all(is_held) {
            *deposit = self.parcel_of(SavedPermits::default());
        }
        true
    }

    /// Whether this process may take and give shares: its counters are not closed, the previous process's permits are
    /// restored, and it is confirmed that the node was not removed from the weights.
    pub(super) fn is_holding(&self) -> bool {
        !self.is_closed && !self.shares.has_saved_permits() && self.shares.is_confirmed()
    }

    /// Returns a parcel of this process with these permits.
    pub(super) fn parcel_of(&self, permits: SavedPermits) -> Parcel {
        let reclaimed_s = Some(self.shares.reclaimed_s);
        Parcel { key_id: key_id(&self.counters), permits, reclaimed_s, ..Parcel::default() }
    }

    /// Adds the permits that a crashed node has left on this disk, once `may_continue` allows it. If that node is
    /// connected, this disk is a copy of its disk, and the permits are dropped instead.
    pub(super) fn continue_found(&mut self, now: Now) {
        let is_copy = |found: &FoundPermits| self.peers.iter().any(|it| it.node_id == found.node_id && it.is_direct);
        if let Some(at) = self.custody.found.iter().position(is_copy) {
            self.custody.found.remove(at);
            self.rewrite_leases();
        }
        if let Some(at) = self.custody.found.iter().position(|found| self.may_continue(found, now)) {
            let found = self.custody.found.remove(at);
            self.add(&found.handoff.rights);
            tracing::info!(
                node = found.node_id,
                "continuing the permits of strict limits that a removed node has left"
            );
        }
    }

    pub(super) fn add(&mut self, permits: &SavedPermits) -> bool {
        let is_added = self.counters.strict().inherit(permits);
        if is_added {
            self.is_balanced = false;
            self.transfers.shares_changed();
            self.rewrite_leases();
        }
        is_added
    }

    fn can_accept(&self, parcel: &Parcel) -> bool {
        let is_for_this_disk = parcel.label.as_ref().is_none_or(|label| {
            label.node_id == self.me
                && self.shares.lease_id == Some(label.lease_id)
                && self.counters.strict().has_room_for(&parcel.permits)
        });
        let is_current = parcel.reclaimed_s.is_none_or(|reclaimed_s| reclaimed_s == self.shares.reclaimed_s);
        is_for_this_disk && is_current && self.can_add(parcel.key_id, &parcel.permits)
    }

    fn can_add(&self, their_key_id: u64, permits: &SavedPermits) -> bool {
        self.is_holding()
            && their_key_id == key_id(&self.counters)
            && !permits.open_windows().any(|window| self.shares.is_too_early_for(window))
            && self.counters.strict().inherited().len() + permits.inherited.len() <= INHERITED_MAX
    }

    /// Whether the permits of a crashed node may be added now: the weights no longer list that node, and the running
    /// nodes lack at least its shares. They lack less if this disk is a copy, and the original has passed the permits
    /// on.
    fn may_continue(&self, found: &FoundPermits, now: Now) -> bool {
        let Some(assignment) = self.shares.assignment() else { return false };
        let is_gone = found.node_id == self.me || !assignment.has_share(&found.node_id);
        let donors = self.donors();
        let is_known = |node: &String| *node == self.me || donors.contains_key(node) || assignment.is_frozen(node);
        let fits = |&(period, own, at_peers): &(AnyPeriod, u32, u32)| {
            let window = Window::at(period, now.cluster_ms / 1_000);
            let left = found.handoff.rights.inherited.iter().map(|share| share.in_window(window).places());
            !period.is_lasting() || left.chain([own, at_peers]).fold(0, u32::saturating_add) <= SHARE_PLACES
        };
        is_gone
            && self.shares.is_at_rest()
            && assignment.nodes().all(is_known)
            && self.places_by_period(now).is_some_and(|places| places.iter().all(fits))
            && self.can_add(found.handoff.key_id, &found.handoff.rights)
    }
}
