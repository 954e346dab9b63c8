//! What becomes of the rights of a process that stops regularly.
//!
//! The caller takes these steps in order, and polls between them:
//!
//! 1. With automatic weights, `depart` ends the node's term. Once `departure_s` is known, the caller writes weights
//!    without the node.
//! 2. If the node has an heir, `bequest` returns all rights for it. Otherwise `hand_over` gives the unspent rights of
//!    the open counters to peers.
//! 3. `save` writes the remaining rights to the disk for the next process.

use crate::rights::Rights;
use crate::rights::events::Now;
use crate::rights::persisted::{Estate, is_needed};
use crate::rights::transfer::key_id;

/// Maximum number of inherited shares. A node that has as many refuses further bequests.
const INHERITED_MAX: usize = 1_024;

impl Rights {
    /// Ends the term of this node, so that it has no share in windows that start after `LEAD_S`. With `has_heir`, the
    /// counters are closed, and the node gives up its shares in earlier windows as well. Returns `false`, and changes
    /// nothing, unless the node follows automatic weights.
    pub fn depart(&mut self, has_heir: bool) -> bool {
        let has_departed = !self.is_closed && self.shares.depart(has_heir);
        if has_departed && has_heir {
            let of_families = self.shares.persisted().history.families.lost();
            self.lost_at_close = Some(self.counters.strict().lost().union(of_families));
            self.close();
        }
        has_departed
    }

    /// Returns the Unix time in seconds from which on this node has no share, once that is on the disk.
    pub fn departure_s(&self) -> Option<u64> {
        self.shares.persisted().history.departure_s
    }

    /// Takes all rights for the heir, after a departure with one. If the heir is known not to have taken them, they may
    /// be passed to `keep`.
    pub fn bequest(&mut self, now: Now) -> Option<Estate> {
        let until_s = self.departure_s()?;
        let lost = self.lost_at_close.take()?;
        let mut estate = self.estate.take()?;
        estate.rights.inherited.extend(self.shares.persisted().to_inherited(until_s, lost));
        estate.rights.inherited.retain(|share| is_needed(share.from_s, share.until_s, now.cluster_ms / 1000));
        Some(estate)
    }

    /// Takes a bequest back, so that `save` writes it.
    pub fn keep(&mut self, estate: Estate) {
        self.estate = Some(estate);
    }

    /// Adds the bequest of a peer to this node's rights. Returns `false`, and adds nothing, if it cannot use them.
    pub fn inherit(&mut self, estate: &Estate) -> bool {
        let strict = self.counters.strict();
        let has_inherited = !self.is_closed
            && !self.shares.has_old_rights()
            && self.shares.is_confirmed()
            && estate.key_id == key_id(&self.counters)
            && strict.inherited().len() + estate.rights.inherited.len() <= INHERITED_MAX
            && strict.inherit(&estate.rights);
        if has_inherited {
            self.transfers.rights_changed();
        }
        has_inherited
    }

    /// Gives the unspent rights of open counters to peers, except to those that are `stopping`.
    pub fn hand_over(&mut self, stopping: &[String], now: Now) {
        stopping.iter().for_each(|peer| self.transfers.set_stopping(peer));
        self.unsent.extend(self.transfers.leave(now));
    }

    /// Closes the counters and has their rights written to the disk.
    pub fn save(&mut self, now: Now) {
        self.close();
        let mut estate = self.bequest(now).or_else(|| self.estate.take()).unwrap_or_default();
        estate.rights.inherited.retain(|share| is_needed(share.from_s, share.until_s, now.cluster_ms / 1000));
        self.shares.save(estate, self.counters.strict().lost());
    }

    /// Whether the write that `save` began is complete.
    pub fn is_saved(&self) -> bool {
        self.shares.is_saved()
    }

    /// Moves the rights from the counters to `estate`, unless that still has those of the previous process.
    fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            let rights = self.counters.strict().close();
            self.estate.get_or_insert(Estate { key_id: key_id(&self.counters), rights });
        }
    }
}
