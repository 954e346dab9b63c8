//! Passes on the permits of a process that stops regularly.
//!
//! The caller takes these steps in order, and polls between them:
//!
//! 1. The caller calls `announce_exit`, and waits while `expects_permits`. With the embedded store, it also waits for
//!    its turn (`writer_queue`). With automatic weights, `depart` then ends the node's term. Once `departure_s` is
//!    known, the caller writes weights without the node. If it cannot, or `shares_turn`, the node that gets the permits
//!    writes these weights (`retirement`).
//! 2. If `choose_heirs` names a peer, or the database takes writes, `give_up` closes the counters. `last_parcel`
//!    then returns all permits for the first recipient that takes them, or else for the database. So the permits stay
//!    usable even if this node never returns. Otherwise `hand_over` gives the unspent permits of the open counters to
//!    peers. A node without a cluster keeps its permits, and leaves `copy_for_new_disk` in the database.
//! 3. `save` writes the remaining permits, and the totals of the latest transfers, to the disk for the next process.

use crate::counter::strict::InheritedShare;
use crate::counter::{AnyPeriod, Window};
use crate::escrow::Escrow;
use crate::escrow::automatic::{EARLY_DEPARTURE_S, LEAD_S};
use crate::escrow::handoff::{Handoff, Parcel};
use crate::escrow::inheritance::INHERITED_MAX;
use crate::escrow::peers::{EscrowPeer, StopPhase};
use crate::escrow::persisted::{SHARES_MAX, is_needed};
use crate::escrow::transfer::key_id;
use crate::process::Now;

impl Escrow {
    /// Makes `standing` tell the peers that this node has got a stop signal, so that they prefer other heirs.
    pub fn announce_signal(&mut self) {
        self.stop_phase = StopPhase::Signalled;
    }

    /// Makes `standing` tell the peers that this node is about to exit. It then requests no further permits for clients.
    pub fn announce_exit(&mut self) {
        self.stop_phase = StopPhase::Exiting;
        self.transfers.set_idle(true);
    }

    /// Whether permits that this node has requested may still arrive. Those that find the counters closed are lost.
    ///
    /// After a zero-downtime restart, this is true until the connection is back. The grants that the restart has
    /// interrupted arrive within the next round trip.
    pub fn expects_permits(&self, now: Now) -> bool {
        now.mono_ms < self.transfers.grants_until_ms || self.expects_reconnection(now)
    }

    /// Returns the draining peers that can take this node's permits. Those that an operator has drained keep running.
    /// A peer that has got a stop signal must pass the permits on again, so a database is preferred to such a peer.
    pub fn draining_heirs(&self) -> Vec<String> {
        let is_heir = |peer: &&EscrowPeer| {
            peer.is_in(StopPhase::Running) || !self.has_database && peer.is_in(StopPhase::Signalled)
        };
        self.peers.iter().filter(|peer| peer.is_stopping).filter(is_heir).map(|peer| peer.node_id.clone()).collect()
    }

    /// Returns those of the `candidates` that are asked to take this node's permits, in that order. An unverified process
    /// asks none: a reclaim may have replaced its permits, and a new node would not know that.
    pub fn choose_heirs(&self, candidates: Vec<String>) -> Vec<String> {
        if self.needs_verification() { Vec::new() } else { self.prefer_continuing(candidates) }
    }

    /// Begins to leave the weights: the node gives up its share in windows that start about `LEAD_S` from now. With
    /// `has_recipient`, also calls `give_up`. Returns `false`, and changes nothing, if the node cannot leave, for
    /// example because the weights are not automatic, or if it `stops_with_all_peers`.
    pub fn depart(&mut self, has_recipient: bool) -> bool {
        self.shares.departure_lead_s = if self.has_database { LEAD_S - EARLY_DEPARTURE_S } else { LEAD_S };
        if self.is_closed || self.stops_with_all_peers() {
            return false;
        }
        self.shares.depart() && (!has_recipient || self.give_up())
    }

    /// Whether all nodes of an embedded store are stopping. Each then keeps its share. If they left one by one, the last
    /// would have the whole limit, and the others could admit nothing after a restart until it is back too.
    ///
    /// A node that continues freed shares leaves nonetheless, because its departure also retires their nodes. These would
    /// otherwise count against the majority that the others need after a restart.
    pub(super) fn stops_with_all_peers(&self) -> bool {
        let are_all_exiting = !self.peers.is_empty() && self.peers.iter().all(|peer| peer.is_in(StopPhase::Exiting));
        !self.has_database && are_all_exiting && !self.shares.continues_shares
    }

    /// Closes the counters, and gives up the shares in all windows that may be open, so that a peer or the database can
    /// take them. Returns `false`, and changes nothing, if the counters are closed already, or `strict.json` still has
    /// the previous process's permits.
    pub fn give_up(&mut self) -> bool {
        let has_permits = !self.is_closed && !self.shares.has_saved_permits();
        if has_permits {
            (self.shares.gives_up, self.lost_at_close) = (true, Some(self.lost_windows()));
            self.close();
        }
        has_permits
    }

    /// Returns the Unix time in seconds from which on this node has no share, once that is on the disk.
    pub fn departure_s(&self) -> Option<u64> {
        self.shares.persisted().history.departure_s
    }

    /// Removes and returns all permits of this process, to be sent to a peer or the database; `None` until
    /// `strict.json` has recorded `give_up`. If it is certain that nobody has taken the permits, the caller may pass
    /// them to `keep`.
    pub fn bequest(&mut self, now: Now) -> Option<Handoff> {
        let until_s = self.shares.given_up_s()?;
        let lost = self.lost_at_close.take()?;
        let mut handoff = self.handoff.take()?;
        handoff.rights.inherited.extend(self.shares.persisted().to_inherited(until_s, lost));
        self.drop_unneeded(&mut handoff.rights.inherited, now);
        Some(handoff)
    }

    /// Takes back the result of `bequest` that nobody has accepted, so that `save` writes it to the disk.
    pub fn keep(&mut self, handoff: Handoff) {
        self.handoff = Some(handoff);
    }

    /// Like `bequest`, but the parcel also has the future share that this node has given up, and the shares and permits
    /// that it holds for departed or crashed nodes.
    pub fn last_parcel(&mut self, now: Now) -> Option<Parcel> {
        let handoff = self.bequest(now)?;
        let persisted = self.shares.persisted();
        let unused_from_s = persisted.standalone.then_some(persisted.until_s);
        Some(Parcel { unused_from_s, settled: self.shares.settled(), ..self.with_custody(handoff) })
    }

    /// Closes the counters of a standalone node, and returns a copy of its permits for the database, in case the next
    /// process starts with a new disk. `None` if the node is not standalone, its counters are closed, its disk fails,
    /// or `strict.json` still has the previous process's permits.
    pub fn copy_for_new_disk(&mut self, now: Now) -> Option<Parcel> {
        let has_permits = !self.is_closed && !self.shares.has_saved_permits() && self.held_shares(now).is_some();
        if !has_permits || !self.shares.persisted().standalone {
            return None;
        }

        let lost = self.lost_windows();
        self.close();
        let persisted = self.shares.persisted();
        let mut permits = self.handoff.as_ref()?.rights.clone();
        permits.inherited.extend(persisted.to_inherited(persisted.until_s, lost));
        self.drop_unneeded(&mut permits.inherited, now);
        Some(Parcel {
            unused_from_s: Some(persisted.until_s),
            settled: self.shares.settled(),
            ..self.parcel_of(permits)
        })
    }

    /// Takes back the result of `last_parcel` that nobody has accepted, so that `save` writes it to the disk.
    pub fn keep_parcel(&mut self, parcel: Parcel) {
        self.freed_shares = parcel.freed_shares;
        self.custody.found = parcel.found;
        self.keep(Handoff { key_id: parcel.key_id, rights: parcel.permits });
    }

    /// Gives the unspent permits of open counters to peers, except to those that are `stopping`.
    pub fn hand_over(&mut self, stopping: &[String], now: Now) {
        stopping.iter().for_each(|peer| self.transfers.set_stopping(peer));
        let grants = self.transfers.leave(now);
        let grants = self.hold_unrecorded(grants);
        self.unsent.extend(grants);
    }

    /// Closes the counters and has their permits written to the disk.
    pub fn save(&mut self, now: Now) {
        self.close();
        let mut handoff = self.bequest(now).or_else(|| self.handoff.take()).unwrap_or_default();
        self.drop_unneeded(&mut handoff.rights.inherited, now);
        let parcel = self.with_custody(handoff);
        self.shares.save(parcel, self.transfers.latest_accounts(now), self.counters.strict().lost());
    }

    /// Whether the write that `save` began is complete.
    pub fn is_saved(&self) -> bool {
        self.shares.is_saved()
    }

    /// Drops the shares that apply to no current window of a calendar period or a configured period. A billing period
    /// that is shifted from the UTC calendar may start at any quarter of an hour, so shares that cover a possible start
    /// are kept too, unless there are too many.
    pub(super) fn drop_unneeded(&self, shares: &mut Vec<InheritedShare>, now: Now) {
        let history = &self.transfers.history;
        let now_s = now.cluster_ms / 1000;
        let keeps_all = history.limits.is_none() && shares.len() <= SHARES_MAX;
        let shifted = shares.iter().filter(|share| history.may_start_shifted(share.from_s..share.until_s, now_s));
        let keeps_shifted = shifted.count() <= INHERITED_MAX / 2;
        shares.retain(|InheritedShare { from_s, until_s, .. }| {
            let starts = |period: &AnyPeriod| (*from_s..*until_s).contains(&Window::at(*period, now_s).start_s());
            keeps_all
                || (keeps_shifted && history.may_start_shifted(*from_s..*until_s, now_s))
                || is_needed(*from_s, *until_s, now_s)
                || history.families.keys().any(starts)
        });
    }

    /// Returns a parcel with `handoff`, and moves into it the freed shares and the permits of crashed nodes that this
    /// process holds.
    fn with_custody(&mut self, handoff: Handoff) -> Parcel {
        let has_departed = self.departure_s().is_some();
        let mut freed_shares = std::mem::take(&mut self.freed_shares);
        freed_shares.extend(self.shares.own_freed_share.take_if(|_| has_departed));
        let found = std::mem::take(&mut self.custody.found);
        Parcel { key_id: handoff.key_id, freed_shares, found, ..self.parcel_of(handoff.rights) }
    }

    /// Closes the counters, and moves their permits to `self.handoff`. If that field still has the previous process's
    /// permits, it keeps them: the counters have opened no window then.
    fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.take_rebalance_back();
            let permits = self.counters.strict().close();
            self.handoff.get_or_insert(Handoff { key_id: key_id(&self.counters), rights: permits });
        }
    }
}
