//! Builds grants, and builds and checks the extensions that all requests and grants have.

use tidegate_proto::frame::{Extensions, Frame, RightsGrant, extension};

use crate::counter::AnyWindow;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::{AccountId, PermitTransfers, key_id, limit_field, period_field, spent_field};

/// Extension number, in requests and grants, of the sender's `key_id`, 8 bytes little-endian.
pub(super) const KEY_ID: u16 = 3;
/// Extension number, in requests and grants, of the Unix time of the sender's latest reclaim, 8 bytes little-endian. It
/// is sent only for windows of an hour or longer.
const RECLAIMED: u16 = 7;

impl PermitTransfers {
    /// Returns a grant frame that reports `spare` permits under this `limit`.
    pub(super) fn grant(
        &self,
        id: AccountId,
        peer: &str,
        incarnation: u64,
        total: u64,
        spare: u64,
        limit: u64,
    ) -> EscrowOutput {
        let mut grant = RightsGrant { total, spare, ..self.empty_grant(id, incarnation) };
        grant.extensions.insert(0, limit_field::to_extension(limit));
        grant.extensions.push(spent_field::to_extension(self.counters.spent_permits(id.0, id.1)));
        EscrowOutput::Send { peer: peer.to_owned(), frame: Frame::RightsGrant(grant) }
    }

    /// Returns a grant of no permits to the process with this incarnation.
    pub(super) fn empty_grant(&self, (key, window): AccountId, incarnation: u64) -> RightsGrant {
        RightsGrant {
            key,
            period: period_field::number(window.period),
            window: window.number,
            total: 0,
            incarnation,
            donor_incarnation: self.incarnation,
            spare: 0,
            extensions: self.extensions(window),
        }
    }

    /// Returns the extensions that every request and grant for `window` has: its period, the `key_id` and the latest
    /// reclaim.
    pub(super) fn extensions(&self, window: AnyWindow) -> Extensions {
        let key_id = (KEY_ID, key_id(&self.counters).to_le_bytes().to_vec());
        let reclaimed = window.period.is_lasting().then(|| (RECLAIMED, self.reclaimed_s.to_le_bytes().to_vec()));
        period_field::to_extension(window.period).into_iter().chain([key_id]).chain(reclaimed).collect()
    }

    /// Whether the sender of a frame hashes subjects like this node, and has applied the same reclaim. Otherwise one
    /// subject would have two counters with base permits, or cancelled permits would be spent.
    pub(super) fn is_compatible(&self, extensions: &Extensions) -> bool {
        let agrees = |number, own: u64| extension(extensions, number).is_none_or(|bytes| bytes == own.to_le_bytes());
        agrees(KEY_ID, key_id(&self.counters)) && agrees(RECLAIMED, self.reclaimed_s)
    }
}
