//! The extension of a grant with the number of permits that its sender has spent.

use tidegate_proto::frame::{RightsGrant, extension};

/// Extension number in `RightsGrant::extensions`, 8 bytes little-endian. It is below those of `relay`, because a
/// relaying node appends its extension and the numbers must ascend.
const SPENT: u16 = 2;

pub(super) fn to_extension(spent: u64) -> (u16, Vec<u8>) {
    (SPENT, spent.to_le_bytes().to_vec())
}

/// Returns the number of permits that the grant's sender has spent; `None` if the grant does not report it.
pub(super) fn spent_in(grant: &RightsGrant) -> Option<u64> {
    Some(u64::from_le_bytes(*extension(&grant.extensions, SPENT)?.first_chunk()?))
}
