//! Chooses the peers that had left or were removed, and that a node looks for after a pause because they may run again.

use std::net::SocketAddr;
use std::time::Duration;

use tidegate_base::order::Order;
use tidegate_cluster::core::member_record::{MemberFate, MemberRecord};

/// Maximum number of these peers, and the maximum age of their departure when the pause began.
const DEPARTED_MAX: usize = 8;
const AGE_MAX: Duration = Duration::from_hours(24);

/// Returns their addresses, the latest departure first. `pause` is the part of the records' ages that the node has missed.
pub(in crate::node) fn departed(mut peers: Vec<MemberRecord>, pause: Duration) -> Vec<SocketAddr> {
    peers.retain(|peer| matches!(peer.fate, MemberFate::Left | MemberFate::Removed));
    peers.retain(|peer| Duration::from_millis(peer.age_ms) <= AGE_MAX + pause);
    peers.order_by_key(|peer| peer.age_ms);
    peers.iter().filter_map(|peer| peer.address.parse().ok()).take(DEPARTED_MAX).collect()
}
