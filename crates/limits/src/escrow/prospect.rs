//! Tells the counters whether requests may spend permits, and whether a request without a permit may get one soon.

use crate::counter::strict::PermitProspect;
use crate::escrow::status::StrictStatus;
use crate::escrow::{Escrow, SETTLING_MS};
use crate::process::Now;

/// Time in ms for which requests without a permit still wait after this node has got its share. The peers get their
/// shares slightly later, and have no permits to give before that.
const PEERS_SETTLING_MS: u64 = 700;

impl Escrow {
    /// Lets requests without a permit wait during the next `SETTLING_MS`, if this node has not promised any weights yet
    /// and so has no share.
    pub(super) fn expect_share(&mut self, now: Now) {
        if self.shares.persisted().promised.is_none() {
            self.settling_until_ms = now.mono_ms + SETTLING_MS;
        }
    }

    pub(super) fn update_suspension(&mut self) {
        self.shares.verify_by_peers(&self.peers);
        // The only node, after an operator has removed the others, has no peer to wait for.
        self.shares.verify_if_last(&[]);
        let is_suspended = self.shares.is_suspended();
        if std::mem::replace(&mut self.is_suspended, is_suspended) != is_suspended {
            self.counters.strict().suspend(is_suspended);
        }
    }

    /// Passes to the counters whether requests may spend permits, and whether they should wait for one.
    pub(super) fn update_prospect(&mut self, now: Now) {
        self.update_suspension();
        let persisted = self.shares.persisted();
        let is_settled = match persisted.standalone {
            true => !persisted.history.is_unused,
            false => matches!(self.status, Some(StrictStatus::Active { .. })),
        };
        if is_settled {
            let rest_ms = if persisted.standalone { 0 } else { PEERS_SETTLING_MS };
            self.settling_until_ms = self.settling_until_ms.min(now.mono_ms + rest_ms);
        }
        let prospect = if now.mono_ms < self.waits_until_ms() {
            PermitProspect::FromShare
        } else if self.transfers.has_peers() {
            PermitProspect::FromPeers
        } else {
            PermitProspect::None
        };
        if std::mem::replace(&mut self.prospect, prospect) != prospect {
            self.counters.strict().set_prospect(prospect);
        }
    }
}
