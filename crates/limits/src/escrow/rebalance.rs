//! Evens out the shares in current *long* windows, those of an hour or longer, so that a node which has joined or
//! returned gets its part of them.
//!
//! New weights apply only to later windows. In the current ones, a node that has more than its *weight*, the share that
//! the weights assign to it, sends the surplus to a peer that has less. The parcel with these shares and their unspent
//! permits is a *rebalance*. The caller takes these steps about once a second:
//!
//! 1. If `has_surplus`, it asks the peers for their `held_shares`, and passes the answers to `prepare_gift`.
//! 2. It sends the `next_delivery`, and reports the outcome to `delivered`. The receiver calls `accept`, and confirms
//!    a rebalance once it `is_durable`.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::counter::strict::{InheritedShare, LostWindows, SavedPermits};
use crate::counter::{AnyPeriod, Window};
use crate::escrow::Escrow;
use crate::escrow::assignment::ShareAssignment;
use crate::escrow::handoff::{Parcel, RebalanceLabel, Receipt};
use crate::escrow::inheritance::INHERITED_MAX;
use crate::escrow::peers::EscrowPeer;
use crate::escrow::spans::{cut, places_at, spans};
use crate::escrow::transfer::key_id;
use crate::process::Now;

/// The smallest piece into which a share is split is the receiver's assigned share divided by this. It limits
/// fragmentation.
const REBALANCE_MIN_DIVISOR: u32 = 16;
/// Time in ms without rebalances after a node has left the weights. The node may only be restarting, and its share can
/// then go back in one piece.
const RESTART_MS: u64 = 20_000;
/// Time in ms without rebalances after a node with a new id has joined. The node may be the canary of a deployment,
/// which is killed within this time and would lose the permits.
pub(super) const TRIAL_MS: u64 = 45_000;
/// Time in ms after a refused rebalance in which no other is made.
const REFUSED_MS: u64 = 5_000;
/// Time in ms for which a rebalance is assumed to be in transit. Meanwhile, a counter without permits does not count as
/// exhausted.
const TRANSIT_MS: u64 = 3_000;
/// Time in ms that the receiver of a rebalance is given to offer the new permits to the peers that wait for some.
const OFFERED_MS: u64 = 300;
/// Time in ms after which a write to the disk counts as hanging.
const HANGING_MS: u64 = 3_000;

/// A parcel that the caller has to send.
#[derive(Debug)]
pub struct Delivery {
    pub peer: String,
    pub parcel: Parcel,
    /// Whether no earlier attempt to send the parcel can have arrived. Only then does a refusal prove that the peer
    /// lacks it.
    is_first: bool,
}

impl Escrow {
    /// Returns this node's shares in the windows that may be open; `None` while its disk fails, so that it can neither
    /// take a rebalance nor promise weights.
    pub fn held_shares(&self, now: Now) -> Option<Vec<InheritedShare>> {
        let hangs = self.writing_since_ms.is_some_and(|since_ms| since_ms + HANGING_MS <= now.mono_ms);
        (!hangs && !self.has_disk_failed).then(|| self.shares_before(self.shares.persisted().until_s, now))
    }

    /// Whether a rebalance should be tried now: this node has more than its assigned share in a current window of an
    /// hour or longer, a peer may have less, and no other change of shares is under way.
    pub fn has_surplus(&self, now: Now) -> bool {
        let is_idle = self.custody.rebalance.is_none() && self.rebalance_from_ms <= now.mono_ms;
        if self.is_balanced || !is_idle || !self.is_holding() || !self.shares.is_at_rest() || !self.is_durable() {
            return false;
        }
        let held = self.held_shares(now).unwrap_or_default();
        let weight = self.weight_of(&self.me);
        self.current_spans(&held, &[], now).iter().any(|span| places_at(&held, span.start) > weight)
    }

    /// Moves surplus shares and their permits out of the counters, into a parcel for the peer that can take the most.
    /// `answers` has the `held_shares` of each peer.
    pub fn prepare_gift(&mut self, answers: &BTreeMap<String, Vec<InheritedShare>>, now: Now) {
        if !self.has_surplus(now) {
            return;
        }
        let until_s = self.shares.persisted().until_s;
        let held = self.shares_before(until_s, now);
        let plan = |peer: &EscrowPeer| {
            let id = format!("{} {} {}", self.me, self.transfers.incarnation, now.mono_ms);
            let label = RebalanceLabel { id, node_id: peer.node_id.clone(), lease_id: peer.lease_id()? };
            let mut kept = held.clone();
            let given = self.cut_surplus(&mut kept, &peer.node_id, answers.get(&peer.node_id)?, now);
            let has_room = kept.len().max(answers.get(&peer.node_id)?.len() + given.len()) <= INHERITED_MAX / 4;
            (has_room && !given.is_empty()).then_some((label, kept, given))
        };
        let receivers = || self.peers.iter().filter(|peer| peer.takes_parcels());
        let size =
            |shares: &[InheritedShare]| shares.iter().map(|it| u64::from(it.bounds.1 - it.bounds.0)).sum::<u64>();
        let Some((label, kept, given)) = receivers().filter_map(plan).max_by_key(|(.., given)| size(given)) else {
            self.is_balanced = receivers().all(|peer| answers.contains_key(&peer.node_id));
            return;
        };

        let permits = self.divide(until_s, &kept, given);
        self.custody.rebalance = Some(Parcel { label: Some(label), ..self.parcel_of(permits) });
        self.custody.is_rebalance_unsent = true;
        self.may_report_holdings = false;
        self.transfers.in_transit_until_ms = now.mono_ms + TRANSIT_MS;
    }

    /// Returns the next parcel to send to a peer. The shares that stopped nodes have given up come first. A rebalance
    /// is returned only after the disk has recorded that this node no longer has its permits.
    pub fn next_delivery(&mut self) -> Option<Delivery> {
        if !self.is_holding() {
            return None;
        }
        if let Some((peer, parcel)) = self.freed_share_to_return().or_else(|| self.freed_shares_to_gather()) {
            return Some(Delivery { peer, parcel, is_first: true });
        }

        let rebalance = self.custody.rebalance.as_ref().filter(|_| self.is_durable())?;
        let label = rebalance.label.as_ref()?;
        let receiver = self.peers.iter().find(|peer| peer.node_id == label.node_id);
        if receiver.is_some_and(|peer| peer.is_direct && peer.lease_id() == Some(label.lease_id)) {
            let delivery = Delivery {
                peer: label.node_id.clone(),
                parcel: rebalance.clone(),
                is_first: self.custody.is_rebalance_unsent,
            };
            self.custody.is_rebalance_unsent = false;
            return Some(delivery);
        }

        let has_other_file = receiver.and_then(EscrowPeer::lease_id).is_some_and(|id| id != label.lease_id);
        let has_left = self.shares.assignment().is_some_and(|assignment| !assignment.has_share(&label.node_id));
        if has_other_file || has_left || self.custody.is_rebalance_unsent {
            self.take_rebalance_back();
        }
        None
    }

    /// Records the outcome of sending the result of `next_delivery`.
    pub fn delivered(&mut self, delivery: Delivery, receipt: Receipt, now: Now) {
        let is_the_rebalance =
            self.custody.rebalance.as_ref().is_some_and(|rebalance| rebalance.label == delivery.parcel.label);
        match receipt {
            Receipt::Taken if is_the_rebalance => {
                self.custody.rebalance = None;
                self.transfers.in_transit_until_ms = now.mono_ms + OFFERED_MS;
                self.rewrite_leases();
            }
            Receipt::Refused if is_the_rebalance && delivery.is_first => {
                self.custody.is_rebalance_unsent = true;
                self.rebalance_from_ms = now.mono_ms + REFUSED_MS;
                self.take_rebalance_back();
            }
            Receipt::Refused => self.freed_shares.extend(delivery.parcel.freed_shares),
            Receipt::Taken | Receipt::Unknown => {}
        }
    }

    /// Sets the earliest time of the next rebalance according to the nodes that join or leave with `next`. Must be
    /// called before `next` replaces the current assignment.
    pub(super) fn reconsider_rebalance(&mut self, next: &ShareAssignment, now: Now) {
        self.is_balanced = false;
        let Some(current) = self.shares.assignment() else { return };
        let is_new = |node: &String| !current.has_share(node) && !current.automatic_weights().gone.contains_key(node);
        self.rebalance_from_ms = match next.nodes().count().cmp(&current.nodes().count()) {
            Ordering::Less => now.mono_ms + RESTART_MS,
            Ordering::Greater if next.nodes().any(is_new) => now.mono_ms + TRIAL_MS,
            Ordering::Greater => 0,
            Ordering::Equal => self.rebalance_from_ms,
        };
    }

    /// Stops sending the pending rebalance. If it has certainly not arrived, its permits return to the counters.
    /// Otherwise they are dropped, because the peer may have them.
    pub(super) fn take_rebalance_back(&mut self) {
        let Some(rebalance) = self.custody.rebalance.take() else { return };
        self.rewrite_leases();
        if self.custody.is_rebalance_unsent && rebalance.key_id == key_id(&self.counters) {
            self.add(&rebalance.permits);
        }
    }

    /// Returns all shares that this node holds: the inherited ones, and its own in the windows that start before
    /// `until_s`.
    pub(super) fn shares_before(&self, until_s: u64, now: Now) -> Vec<InheritedShare> {
        let mut shares = self.counters.strict().inherited();
        shares.extend(self.shares.persisted().to_inherited(until_s, self.lost_windows()));
        self.drop_unneeded(&mut shares, now);
        shares
    }

    /// Replaces this node's shares in the windows before `until_s` with `kept`, and returns the shares `given` with
    /// their part of the unspent permits. Schedules writes of `strict.json` and `leases`.
    pub(super) fn divide(&mut self, until_s: u64, kept: &[InheritedShare], given: Vec<InheritedShare>) -> SavedPermits {
        self.shares.lost = self.shares.lost.union(LostWindows::before(until_s));
        self.rewrite_leases();
        self.counters.strict().divide(until_s, kept, given)
    }

    /// Removes and returns the shares in `held` that exceed this node's assigned share, up to the amount that `peer`
    /// lacks of its own. `of_peer` has the shares that the peer holds.
    fn cut_surplus(
        &self,
        held: &mut Vec<InheritedShare>,
        peer: &str,
        of_peer: &[InheritedShare],
        now: Now,
    ) -> Vec<InheritedShare> {
        let mut given = Vec::new();
        for span in self.current_spans(held, of_peer, now) {
            let surplus = places_at(held, span.start).saturating_sub(self.weight_of(&self.me));
            let lack = self.weight_of(peer).saturating_sub(places_at(of_peer, span.start));
            let places_min = self.weight_of(peer) / REBALANCE_MIN_DIVISOR;
            // A cut may be off by `places_min`. Smaller differences than twice that are left alone, so that the error
            // does not make the peer send shares back.
            if surplus.min(lack) > 2 * places_min {
                given.extend(cut(held, &span, surplus.min(lack), places_min));
            }
        }
        given
    }

    /// Splits time wherever a share of either list begins or ends. Returns the ranges in which a current window of a
    /// configured limit of an hour or longer may have started.
    fn current_spans(&self, own: &[InheritedShare], other: &[InheritedShare], now: Now) -> Vec<Range<u64>> {
        let now_s = now.cluster_ms / 1_000;
        let history = &self.transfers.history;
        let mut spans = spans(own.iter().chain(other), now_s + 1);
        spans.retain(|span| {
            let starts =
                |period: &AnyPeriod| period.is_lasting() && span.contains(&Window::at(*period, now_s).start_s());
            history.families.keys().any(starts) || history.may_start_shifted(span.clone(), now_s)
        });
        spans
    }

    fn weight_of(&self, node: &str) -> u32 {
        self.shares.assignment().map_or(0, |assignment| assignment.share(node).places())
    }
}
