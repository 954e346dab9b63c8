//! Addresses at which nodes have answered although they advertise another one, as behind NAT or a load balancer.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use tidegate_base::lock::Lock;
use tidegate_proto::frame::Hello;

/// Maximum number of addresses. A further one evicts the oldest.
const ALIASES_MAX: usize = 1_024;

/// Addresses with the ids of their nodes, the oldest first.
#[derive(Default)]
pub struct AddressAliases(Mutex<VecDeque<(SocketAddr, String)>>);

impl AddressAliases {
    /// Records that a node has answered at `address`.
    pub fn record(&self, address: SocketAddr, node: &Hello) {
        let mut aliases = self.0.locked();
        aliases.retain(|(known, _)| *known != address);
        if node.address.parse() != Ok(address) {
            aliases.push_back((address, node.node_id.clone()));
        }
        if aliases.len() > ALIASES_MAX {
            aliases.pop_front();
        }
    }

    pub fn node_at(&self, address: SocketAddr) -> Option<String> {
        self.0.locked().iter().find(|(known, _)| *known == address).map(|(_, node_id)| node_id.clone())
    }
}
