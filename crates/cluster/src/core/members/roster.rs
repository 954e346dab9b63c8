//! The list of members as a whole: numbers and properties of the peers, and the removal of nodes by an operator.

use std::collections::BTreeMap;

use tidegate_base::version::split_build;

use crate::core::members::Members;
use crate::core::members::removals::Removal;
use crate::core::view::MemberState;

impl Members {
    /// Whether this node has peers, and a connection to each of them.
    pub fn is_complete(&self) -> bool {
        self.peers.len() > 0 && self.peers.missing_count() == 0
    }

    /// Returns the number of known peers in any state, without this node.
    pub fn peer_count(&self) -> usize {
        self.peers.len()
    }

    pub fn cluster_id(&self) -> &str {
        &self.me.cluster_id
    }

    /// Returns the number of alive peers.
    pub fn alive_count(&self, now_ms: u64) -> usize {
        self.peers.iter().filter(|peer| peer.state(now_ms) == MemberState::Alive).count()
    }

    /// Returns the ids of the alive peers in this node's region that do not shut down.
    pub fn serving_in_region(&self, now_ms: u64) -> Vec<String> {
        let near = self.peers.iter().filter(|peer| peer.hello.region == self.me.region);
        let serving = near.filter(|peer| peer.state(now_ms) == MemberState::Alive && !peer.draining);
        serving.map(|peer| peer.hello.node_id.clone()).collect()
    }

    /// Whether all peers that have not left run the same version of the program as this node, in any build.
    pub fn has_one_version(&self) -> bool {
        let (own, _) = split_build(&self.me.version);
        self.peers.iter().all(|peer| peer.left_ms.is_some() || split_build(&peer.hello.version).0 == own)
    }

    /// Removes a node on all members, because an operator states that it has ended. Of a node that is not in the list,
    /// the processes that started until `unix_ms` are removed. The error is the state of a node that may run.
    pub fn remove(&mut self, node_id: &str, unix_ms: u64, now_ms: u64) -> Result<(), MemberState> {
        if node_id == self.me.node_id {
            return Err(MemberState::Alive);
        }
        let incarnation = match self.peers.peer(node_id).map(|peer| (peer.state(now_ms), peer.hello.incarnation)) {
            Some((state @ (MemberState::Alive | MemberState::Suspect), _)) => return Err(state),
            Some((MemberState::Dead | MemberState::Left, incarnation)) => incarnation,
            None => unix_ms,
        };
        self.peers.apply_removal(&Removal { node_id: node_id.to_owned(), incarnation, age_ms: 0 }, now_ms);
        self.notify_all();
        Ok(())
    }

    /// Returns the nodes that an operator removed within the last day and that have not returned, each with its greatest
    /// removed incarnation.
    pub fn removed(&self) -> BTreeMap<String, u64> {
        self.peers.removals.incarnations()
    }
}
