//! The broken links of all members, so that any node can list those that are far from it.
//!
//! Heartbeats show a node its own links, and those between its direct peers. For all others, each node gossips the ids
//! of the peers to which its own link is broken.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::view::{Attendance, MemberState, Reachability};

/// The key in the gossip.
pub const KEY: &str = "broken_links";
/// Maximum length of the published value in bytes. With its key, it fits into one gossip entry of 4 KiB.
const VALUE_LEN_MAX: usize = 4_000;

/// Returns the value that this node publishes under `KEY`: a JSON list with as many of the ids as fit.
pub fn published_form(attendance: &Attendance) -> String {
    let mut peers = attendance.unlinked_peers(&attendance.view.me);
    loop {
        let value = serde_json::to_string(&peers).unwrap_or_default();
        if value.len() <= VALUE_LEN_MAX {
            return value;
        }
        peers.truncate(peers.len() / 2);
    }
}

/// Adds the broken links that peers have gossiped. `published` has each node's value of `KEY`, by node id.
pub fn add_reported(attendance: &mut Attendance, published: &BTreeMap<String, String>) {
    let alive = attendance.view.nodes.iter().skip(1).filter(|peer| peer.state == MemberState::Alive);
    let peers: BTreeMap<&String, Reachability> = alive.map(|peer| (&peer.node_id, peer.reachable)).collect();
    let mut links = BTreeSet::from_iter(attendance.broken_links.drain(..));
    for (one, value) in published {
        for other in serde_json::from_str::<Vec<String>>(value).unwrap_or_default() {
            let (Some(first), Some(second)) = (peers.get(one), peers.get(&other)) else { continue };
            // Gossip arrives late, so it must not revive a link that heartbeats show as repaired.
            if *one != other && [*first, *second] != [Reachability::Direct; 2] {
                links.insert([one.min(&other).clone(), one.max(&other).clone()]);
            }
        }
    }
    attendance.broken_links.extend(links);
}
