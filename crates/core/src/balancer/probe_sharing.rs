//! Distribution of active checks over the nodes of a region, for upstreams with the tag `probes:shared`.
//!
//! Two nodes of each region check an address regularly. When a check fails, they report the address to the other nodes
//! of the region, which then check it themselves. So each node decides by its own checks, and a node with a broken
//! network does not make a target unavailable on other nodes. Every node checks the addresses that it considers
//! unhealthy.

use std::hash::Hasher;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

use siphasher::sip::SipHasher13;
use tidegate_base::lock::Lock;
use uuid::Uuid;

/// Number of nodes per region that check an address regularly.
const PROBERS: usize = 2;
/// Maximum number of failures that wait to be reported. Further ones are dropped; the next check repeats them.
const FAILURES_MAX: usize = 1_000;

/// A failed check: upstream and address.
pub type ProbeFailure = (Uuid, SocketAddr);

/// State that the health checks and the cluster connections of a node share: the nodes of the region, and the failed
/// checks that have to be sent to them.
#[derive(Debug, Default)]
pub struct ProbeSharing {
    state: Mutex<SharingState>,
}

#[derive(Debug, Default)]
struct SharingState {
    /// Id of this node.
    node_id: String,
    /// Ids of the other alive nodes in this node's region.
    peers: Vec<String>,
    /// Failed checks that were not sent yet.
    failures: Vec<ProbeFailure>,
}

impl ProbeSharing {
    /// Sets the id of this node, and the ids of the other alive nodes in its region.
    pub fn set_nodes(&self, node_id: &str, peers: Vec<String>) {
        let mut state = self.state();
        state.node_id.clear();
        state.node_id.push_str(node_id);
        state.peers = peers;
    }

    /// Whether this node checks an address regularly. Selects nodes by rendezvous hashing, so a node that joins or
    /// leaves changes only its own part.
    pub fn is_prober(&self, address: SocketAddr) -> bool {
        let state = self.state();
        let own_rank = rank(&state.node_id, address);
        state.peers.iter().filter(|peer| rank(peer, address) > own_rank).count() < PROBERS
    }

    /// Reports a failed check to the other nodes of the region.
    pub fn report(&self, failure: ProbeFailure) {
        let mut state = self.state();
        if !state.peers.is_empty() && state.failures.len() < FAILURES_MAX {
            state.failures.push(failure);
        }
    }

    /// Removes and returns the failures that were not sent yet, with the ids of the nodes that need them.
    pub fn take_failures(&self) -> Option<(Vec<ProbeFailure>, Vec<String>)> {
        let mut state = self.state();
        (!state.failures.is_empty()).then(|| (std::mem::take(&mut state.failures), state.peers.clone()))
    }

    fn state(&self) -> MutexGuard<'_, SharingState> {
        self.state.locked()
    }
}

/// Returns the rank of a node for an address. The nodes with the highest ranks check the address regularly.
fn rank(node: &str, address: SocketAddr) -> u64 {
    let mut hasher = SipHasher13::new();
    match address {
        SocketAddr::V4(address) => hasher.write(&address.ip().octets()),
        SocketAddr::V6(address) => hasher.write(&address.ip().octets()),
    }
    hasher.write(&address.port().to_le_bytes());
    hasher.write(node.as_bytes());
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_check_each_address() {
        let names = || (0..10).map(|number| format!("node-{number}"));
        let nodes: Vec<ProbeSharing> = names()
            .map(|node_id| {
                let sharing = ProbeSharing::default();
                sharing.set_nodes(&node_id, names().filter(|name| *name != node_id).collect());
                sharing
            })
            .collect();
        let mut checked = vec![0; nodes.len()];
        for number in 0..1_000_u32 {
            let address = SocketAddr::from((number.to_be_bytes(), 80));
            let probers: Vec<usize> = (0..nodes.len()).filter(|node| nodes[*node].is_prober(address)).collect();
            assert_eq!(probers.len(), PROBERS);
            probers.iter().for_each(|prober| checked[*prober] += 1);
        }
        assert!(checked.iter().all(|count| (130..270).contains(count)), "{checked:?}");
        assert!(ProbeSharing::default().is_prober(SocketAddr::from(([10, 0, 0, 1], 80))), "a node without peers");
    }

    #[test]
    fn failures_are_taken_once() {
        let (sharing, failure) = (ProbeSharing::default(), (Uuid::nil(), SocketAddr::from(([10, 0, 0, 1], 80))));
        sharing.report(failure);
        assert_eq!(sharing.take_failures(), None, "there are no peers");
        sharing.set_nodes("a", vec!["b".to_owned()]);
        sharing.report(failure);
        assert_eq!(sharing.take_failures(), Some((vec![failure], vec!["b".to_owned()])));
        assert_eq!(sharing.take_failures(), None);
    }
}
