//! The limit in a `RightsGrant` frame.

use tidegate_proto::frame::{RightsGrant, extension};

use crate::counter::strict::STRICT_LIMIT_MAX;

/// Extension number in `RightsGrant::extensions` of the limit of the sender's window, 8 bytes little-endian. The
/// release 0.1.0 sends it only when it shuts down.
const LIMIT: u16 = 0;

/// Returns the extension that contains the limit.
pub fn to_extension(limit: u64) -> (u16, Vec<u8>) {
    (LIMIT, limit.to_le_bytes().to_vec())
}

/// Returns the limit that a grant contains; `None` without one, or if it is out of range.
pub fn limit_in(grant: &RightsGrant) -> Option<u64> {
    extension(&grant.extensions, LIMIT).and_then(from_bytes)
}

fn from_bytes(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes).filter(|limit| (1..=STRICT_LIMIT_MAX).contains(limit))
}
