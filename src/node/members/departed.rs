//! Selects the former members that a node dials after a restart or a suspension. They may have started again meanwhile.

use std::net::SocketAddr;
use std::time::Duration;

use tidegate_base::order::Order;
use tidegate_cluster::core::member_record::{MemberFate, MemberRecord};

/// Maximum number of former members to dial.
const DEPARTED_MAX: usize = 8;
/// A member is not dialled if it had been gone for longer when this node stopped or was suspended.
const AGE_MAX: Duration = Duration::from_hours(24);

/// Returns the addresses of the members that left or were removed, the latest first. `pause` is the time by which the
/// records have aged since this node stopped or was suspended.
pub(in crate::node) fn departed(mut peers: Vec<MemberRecord>, pause: Duration) -> Vec<SocketAddr> {
    peers.retain(|peer| matches!(peer.fate, MemberFate::Left | MemberFate::Removed));
    peers.retain(|peer| Duration::from_millis(peer.age_ms) <= AGE_MAX + pause);
    peers.order_by_key(|peer| peer.age_ms);
    peers.iter().filter_map(|peer| peer.address.parse().ok()).take(DEPARTED_MAX).collect()
}
