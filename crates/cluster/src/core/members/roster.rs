//! The list of members as a whole: numbers and properties of the peers, and the removal of nodes by an operator.

use std::collections::BTreeMap;

use tidegate_base::version::split_build;

use crate::core::member_record::{MemberFate, MemberRecord};
use crate::core::members::Members;
use crate::core::members::known_peer::KnownPeer;
use crate::core::members::removals::Removal;
use crate::core::view::{ClusterView, Member, MemberState, Reachability};

impl Members {
    pub fn view(&self, now_ms: u64) -> ClusterView {
        let mut nodes = vec![self.local_member()];
        nodes.extend(self.peers.iter().map(|peer| peer.to_member(now_ms)));
        let mut alive = nodes.iter().filter(|node| node.state == MemberState::Alive);
        let converged = alive.all(|node| self.has_applied_all(node));
        let me = &self.me;
        ClusterView {
            cluster_id: me.cluster_id.clone(),
            me: me.node_id.clone(),
            vector: self.vector.clone(),
            converged,
            nodes,
        }
    }

    /// Whether this node has peers, and a working connection to each of them.
    pub fn is_complete(&self) -> bool {
        self.peers.len() > 0 && self.peers.missing_count() == 0 && self.unlinked.is_empty()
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
    /// If `node_id` is the address of a seed, the status stops reporting that seed as missing.
    pub fn remove(&mut self, node_id: &str, unix_ms: u64, now_ms: u64) -> Result<(), MemberState> {
        if node_id == self.me.node_id {
            return Err(MemberState::Alive);
        }
        let incarnation = match self.peers.peer(node_id).map(|peer| (peer.state(now_ms), peer.hello.incarnation)) {
            Some((state @ (MemberState::Alive | MemberState::Suspect), _)) => return Err(state),
            Some((MemberState::Dead | MemberState::Left, incarnation)) => incarnation,
            None => unix_ms,
        };
        let recorded = self.register.entries.get(node_id).map_or(0, |entry| entry.record.incarnation);
        let incarnation = incarnation.max(recorded);

        if let Some(peer) = self.peers.peer(node_id) {
            // Gossip may be the only source of the process, and would bring it to later nodes.
            self.register.merge(MemberRecord::of_process(&peer.hello), now_ms);
        } else if self.seeds.addresses().any(|address| address.to_string() == node_id) {
            self.register.merge(removed_seed(node_id, unix_ms), now_ms);
        }
        self.apply_removal(&Removal { node_id: node_id.to_owned(), incarnation, age_ms: 0 }, now_ms);
        self.reconcile(now_ms);
        self.notify_all();
        Ok(())
    }

    /// Returns the nodes that an operator removed within the last day and that have not returned, each with its greatest
    /// removed incarnation.
    pub fn removed(&self) -> BTreeMap<String, u64> {
        self.peers.removals.incarnations()
    }

    fn local_member(&self) -> Member {
        let mut me = KnownPeer::new(self.me.clone(), 0);
        me.last_frame_ms = Some(0);
        me.revision = self.vector.revision();
        me.digest = self.digest;
        me.draining = self.draining;
        Member { reachable: Reachability::Direct, ..me.to_member(0) }
    }

    /// Whether a node has applied everything that this node has. Equal digests mean equal version vectors. When the
    /// database is the only writer, a greater revision also includes all transactions.
    fn has_applied_all(&self, node: &Member) -> bool {
        let has_one_writer = self.vector.counts.keys().all(String::is_empty);
        node.digest == self.digest || has_one_writer && node.revision >= self.vector.revision()
    }
}

fn removed_seed(address: &str, unix_ms: u64) -> MemberRecord {
    MemberRecord {
        node_id: address.to_owned(),
        address: address.to_owned(),
        region: String::new(),
        version: String::new(),
        incarnation: unix_ms,
        renewals: 0,
        fate: MemberFate::Removed,
        age_ms: 0,
    }
}
