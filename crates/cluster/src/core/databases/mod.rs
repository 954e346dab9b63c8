//! Decides which peers use the same PostgreSQL database as this node. Only these exchange configuration with it.
//!
//! A restored copy has the same revisions as its original, and one database may have several addresses. So nodes compare
//! the *instance* of their database: a number that no copy shares, but that also changes with each restart of the
//! server, failover and restore in place.
//!
//! 1. Nodes with the same instance use the same database. Until its first read has ended, a restarted node has the
//!    instance of its local snapshot, and reports it only to the peers that have it, too.
//! 2. A node that receives another instance *checks* it: it reads its own database again. After a restart or a failover,
//!    both nodes then have the same instance. If both still have their own, they use different databases.
//! 3. A node that cannot read its database *follows* a peer that has the same address, or that has found a new instance
//!    in place of one of this node's: it reports the peer's instance as its own.
//! 4. A peer whose revision the database lacks is left out until this node has reached that revision. This is checked
//!    for peers that report no instance or cannot read their database, and for all peers after a rollback. A peer that
//!    reports no instance then counts as using another database, until an epoch changes.

mod claim;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use tidegate_proto::Revision;
use tidegate_proto::frame::{Heartbeat, Hello};

use crate::core::databases::claim::DatabaseClaim;
pub use crate::core::databases::claim::INSTANCES_MAX;
pub(crate) use crate::core::databases::claim::add_address;

/// Maximum number of checked instances, and of disconnected peers on other databases, that are kept.
const KEPT_MAX: usize = 256;

/// Whether a peer uses the same database as this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseRelation {
    Same,
    Other,
    /// One of the two nodes has to read its database first.
    Unknown,
}

/// The database of this node, as the node itself has read it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnDatabase {
    /// Hash of the configured address.
    pub address: u64,
    /// The instances that the node has read at this address, newest first.
    pub instances: Vec<u64>,
    pub status: ReadStatus,
    /// Number of rollbacks: times that the node dropped changes of peers without a new epoch.
    pub rollbacks: u64,
}

/// Result of the last attempt to read the database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadStatus {
    /// The first attempt of this process has not ended.
    #[default]
    Pending,
    /// Another instance has responded, and the node does not have its contents yet.
    Changing,
    Reachable,
    Unreachable,
}

/// Action that the caller has to perform for the peer with this node id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseAction {
    /// Start to exchange configuration, and discard what is known about the peer's revision.
    Open(String),
    /// Stop to exchange configuration.
    Close(String),
    /// Send a heartbeat.
    Notify(String),
}

/// What peers had reported before a read of the database began.
#[derive(Debug, Default)]
pub(crate) struct DatabaseCheck {
    instances: Vec<u64>,
    revisions: Vec<(String, Revision)>,
}

/// The databases of this node and its peers.
#[derive(Debug)]
pub(crate) struct DatabaseComparison {
    local: LocalDatabase,
    peers: BTreeMap<String, PeerDatabase>,
    /// Incarnations of the peers that used another database when their connection ended.
    disconnected: BTreeMap<String, u64>,
}

/// This node's side of the comparison.
#[derive(Debug)]
struct LocalDatabase {
    own: OwnDatabase,
    /// The instances that this node reports: its own, or those of a peer that it follows.
    instances: Vec<u64>,
    /// Instances of peers that this node has checked since its own last changed.
    checked: Vec<u64>,
}

/// A connected peer.
#[derive(Debug)]
struct PeerDatabase {
    incarnation: u64,
    /// Hash of the address of the peer's database; `None` if its version of tidegate reports no database.
    address: Option<u64>,
    /// Claim, sequence number and revision in the peer's last heartbeat.
    claim: DatabaseClaim,
    sequence: u64,
    revision: Revision,
    trust: RevisionTrust,
    relation: DatabaseRelation,
    /// The claim of this node for the peer.
    sent: DatabaseClaim,
}

/// Whether the database of this node can be assumed to have the revision of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RevisionTrust {
    Trusted,
    Unchecked,
    /// The database lacked this revision after the peer had reported it.
    Ahead(Revision),
}

impl DatabaseRelation {
    /// Returns the name used in `GET /cluster`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Same => "same",
            Self::Other => "other",
            Self::Unknown => "unknown",
        }
    }
}

/// The parameter `revision` of all methods is the current revision of this node.
impl DatabaseComparison {
    pub fn new(own: OwnDatabase) -> Self {
        let local = LocalDatabase { instances: own.reported_instances(), own, checked: Vec::new() };
        Self { local, peers: BTreeMap::new(), disconnected: BTreeMap::new() }
    }

    pub fn connected(&mut self, hello: &Hello, revision: Revision) -> Vec<DatabaseAction> {
        let mut peer = PeerDatabase {
            incarnation: hello.incarnation,
            address: claim::address(&hello.extensions),
            claim: DatabaseClaim::default(),
            sequence: 0,
            revision: Revision::default(),
            trust: RevisionTrust::Trusted,
            relation: DatabaseRelation::Unknown,
            sent: DatabaseClaim::default(),
        };
        // Closes what an earlier connection has left open.
        let mut actions = vec![DatabaseAction::Close(hello.node_id.clone())];
        self.local.compare(&hello.node_id, &mut peer, revision, &mut actions);
        self.disconnected.remove(&hello.node_id);
        self.peers.insert(hello.node_id.clone(), peer);
        actions
    }

    pub fn disconnected(&mut self, node_id: &str) {
        if let Some(peer) = self.peers.remove(node_id).filter(|peer| peer.relation == DatabaseRelation::Other) {
            if self.disconnected.len() == KEPT_MAX {
                self.disconnected.pop_first();
            }
            self.disconnected.insert(node_id.to_owned(), peer.incarnation);
        }
    }

    pub fn heartbeat(&mut self, node_id: &str, heartbeat: &Heartbeat, revision: Revision) -> Vec<DatabaseAction> {
        let mut actions = Vec::new();
        let Some(peer) = self.peers.get_mut(node_id).filter(|peer| peer.sequence < heartbeat.sequence) else {
            return actions;
        };
        let claim = DatabaseClaim::decode(&heartbeat.extensions);
        let is_first = peer.sequence == 0;
        let has_read_database = claim.instance().is_some() && !claim.is_unreachable;
        if !has_read_database && (is_first || claim.instance() != peer.claim.instance()) {
            peer.trust = RevisionTrust::Unchecked;
        }
        if peer.address.is_some() && heartbeat.revision < peer.revision && peer.relation == DatabaseRelation::Same {
            // The peer has rolled back.
            actions.push(DatabaseAction::Open(node_id.to_owned()));
        }
        let has_changed = claim != peer.claim;
        peer.claim = claim;
        peer.sequence = heartbeat.sequence;
        peer.revision = heartbeat.revision;
        self.local.compare(node_id, peer, revision, &mut actions);
        if is_first && peer.relation == DatabaseRelation::Same {
            // The heartbeat that opens each connection suffices.
            actions.retain(|action| !matches!(action, DatabaseAction::Notify(_)));
        }
        if has_changed && self.local.own.status == ReadStatus::Unreachable {
            actions.extend(self.compare_all(revision));
        }
        actions
    }

    /// Applies a change of this node's own database. After a rollback, the caller has to close all peers itself.
    pub fn set_own(&mut self, own: OwnDatabase, revision: Revision) -> Vec<DatabaseAction> {
        if own.rollbacks != self.local.own.rollbacks {
            for peer in self.peers.values_mut() {
                peer.relation = DatabaseRelation::Unknown;
                if peer.trust == RevisionTrust::Trusted {
                    peer.trust = RevisionTrust::Unchecked;
                }
            }
        }
        // A node that follows a peer continues to do so after a further failed read.
        if own != self.local.own {
            self.report(own.reported_instances());
            self.local.own = own;
        }
        self.compare_all(revision)
    }

    /// Returns what a read of the database has to check; `None` if no read is needed.
    pub fn due_check(&self) -> Option<DatabaseCheck> {
        let mut check = DatabaseCheck::default();
        for (node_id, peer) in &self.peers {
            if let Some(other) = peer.claim.instance().filter(|other| Some(*other) != self.local.instance()) {
                check.instances.extend(Some(other).filter(|other| !self.local.checked.contains(other)));
            } else if peer.has_unchecked_revision() {
                check.revisions.push((node_id.clone(), peer.revision));
            }
        }
        let is_due = match self.local.own.status {
            ReadStatus::Pending => false,
            ReadStatus::Changing => true,
            ReadStatus::Reachable | ReadStatus::Unreachable => {
                !check.instances.is_empty() || !check.revisions.is_empty()
            }
        };
        is_due.then_some(check)
    }

    /// Applies a check whose read has succeeded. The caller passes the result of that read to `set_own` first.
    pub fn checked(&mut self, check: DatabaseCheck, revision: Revision) -> Vec<DatabaseAction> {
        if self.local.own.status != ReadStatus::Reachable {
            return Vec::new();
        }
        for instance in check.instances {
            if !self.local.checked.contains(&instance) {
                self.local.checked.insert(0, instance);
            }
        }
        self.local.checked.truncate(KEPT_MAX);
        for (node_id, reported) in check.revisions {
            if let Some(peer) = self.peers.get_mut(&node_id).filter(|peer| peer.trust != RevisionTrust::Trusted) {
                peer.trust = if reported <= revision { RevisionTrust::Trusted } else { RevisionTrust::Ahead(reported) };
            }
        }
        self.compare_all(revision)
    }

    /// Adds the claim of this node to a heartbeat for a peer.
    pub fn add_claim(&self, node_id: &str, heartbeat: &mut Heartbeat) {
        if let Some(peer) = self.peers.get(node_id) {
            peer.sent.encode(&mut heartbeat.extensions);
        }
    }

    /// Returns the relation to a connected peer.
    pub fn relation(&self, node_id: &str) -> Option<DatabaseRelation> {
        self.peers.get(node_id).map(|peer| peer.relation)
    }

    /// Returns the relation to a process, also if its connection has ended and it used another database.
    pub fn relation_to_process(&self, node_id: &str, incarnation: u64) -> Option<DatabaseRelation> {
        match self.peers.get(node_id) {
            Some(peer) if peer.incarnation == incarnation => Some(peer.relation),
            Some(_) => Some(DatabaseRelation::Unknown),
            None => (self.disconnected.get(node_id) == Some(&incarnation)).then_some(DatabaseRelation::Other),
        }
    }

    /// Whether no peer is known to use another database, or waits for the comparison.
    pub fn is_uniform(&self) -> bool {
        self.disconnected.is_empty() && self.peers.values().all(|peer| peer.relation == DatabaseRelation::Same)
    }

    fn compare_all(&mut self, revision: Revision) -> Vec<DatabaseAction> {
        if let Some(instances) = self.instances_to_follow() {
            self.report(instances);
        }
        let mut actions = Vec::new();
        for (node_id, peer) in &mut self.peers {
            self.local.compare(node_id, peer, revision, &mut actions);
        }
        actions
    }

    /// Returns the instances of a peer that this node has to follow, and then its own.
    fn instances_to_follow(&self) -> Option<Vec<u64>> {
        let local = &self.local;
        let instance = self.local.instance();
        let reads = |peer: &&PeerDatabase| peer.claim.instance().is_some() && !peer.claim.is_unreachable;
        let is_in_use = self.peers.values().filter(reads).any(|peer| peer.claim.instance() == instance);
        if local.own.status != ReadStatus::Unreachable || is_in_use {
            return None;
        }
        let is_successor = |peer: &&PeerDatabase| match instance {
            Some(_) => reads(peer) && peer.claim.checked == instance && !local.differs_from(peer),
            None => peer.claim.instance().is_some(),
        };
        let followed = &self.peers.values().filter(is_successor).find(|peer| local.is_related_to(peer))?.claim;
        let earlier = local.instances.iter().filter(|instance| !followed.instances.contains(instance));
        Some(followed.instances.iter().chain(earlier).copied().take(INSTANCES_MAX).collect())
    }

    /// Sets the instances that this node reports.
    fn report(&mut self, instances: Vec<u64>) {
        if instances.first() != self.local.instances.first() {
            self.local.checked.clear();
            self.disconnected.clear();
        }
        self.local.instances = instances;
    }
}

impl OwnDatabase {
    /// Returns the instances, or none while the address may lead to another one.
    fn reported_instances(&self) -> Vec<u64> {
        if self.is_settled() { self.instances.clone() } else { Vec::new() }
    }

    fn is_settled(&self) -> bool {
        matches!(self.status, ReadStatus::Reachable | ReadStatus::Unreachable)
    }
}

impl PeerDatabase {
    fn has_unchecked_revision(&self) -> bool {
        match self.trust {
            RevisionTrust::Trusted => false,
            RevisionTrust::Unchecked => true,
            RevisionTrust::Ahead(checked) => checked != self.revision && !self.has_other_history(),
        }
    }

    /// Whether the peer reports no instance, and is still in an epoch in which it was ahead of the database. Such a peer
    /// starts a new epoch when its database lacks its revision.
    fn has_other_history(&self) -> bool {
        let is_same_epoch = |checked: Revision| checked.epoch == self.revision.epoch;
        self.address.is_none() && matches!(self.trust, RevisionTrust::Ahead(checked) if is_same_epoch(checked))
    }
}

impl LocalDatabase {
    fn instance(&self) -> Option<u64> {
        self.instances.first().copied()
    }

    /// Updates the relation to a peer and the claim for it.
    fn compare(&self, node_id: &str, peer: &mut PeerDatabase, revision: Revision, actions: &mut Vec<DatabaseAction>) {
        let cannot_check = self.own.status == ReadStatus::Unreachable && peer.trust == RevisionTrust::Unchecked;
        let has_reached =
            if peer.has_other_history() { peer.revision.epoch < revision.epoch } else { peer.revision <= revision };
        if has_reached || cannot_check {
            peer.trust = RevisionTrust::Trusted;
        }
        let relation = self.relation_to(peer);
        let claim = self.claim_for(peer);
        let was_open = peer.relation == DatabaseRelation::Same;
        let is_open = relation == DatabaseRelation::Same;
        if is_open != was_open {
            let action = if is_open { DatabaseAction::Open } else { DatabaseAction::Close };
            actions.push(action(node_id.to_owned()));
        }
        if claim != peer.sent || is_open && !was_open {
            actions.push(DatabaseAction::Notify(node_id.to_owned()));
        }
        peer.relation = relation;
        peer.sent = claim;
    }

    fn relation_to(&self, peer: &PeerDatabase) -> DatabaseRelation {
        let is_silent = peer.address.is_none();
        let is_equal = self.instance().is_some() && self.instance() == peer.claim.instance();
        let both_are_cut_off = self.own.status == ReadStatus::Unreachable && peer.claim.is_unreachable;
        let may_share = is_silent || is_equal || both_are_cut_off && self.is_related_to(peer);
        if self.resumes_with(peer) && peer.trust == RevisionTrust::Trusted {
            DatabaseRelation::Same
        } else if !self.own.is_settled() {
            DatabaseRelation::Unknown
        } else if self.differs_from(peer) || is_silent && matches!(peer.trust, RevisionTrust::Ahead(_)) {
            DatabaseRelation::Other
        } else if may_share && peer.trust == RevisionTrust::Trusted {
            DatabaseRelation::Same
        } else {
            DatabaseRelation::Unknown
        }
    }

    /// Returns the claim for a peer. A peer with the same instance needs no earlier ones.
    fn claim_for(&self, peer: &PeerDatabase) -> DatabaseClaim {
        if peer.address.is_none() {
            return DatabaseClaim::default();
        }
        if self.resumes_with(peer) {
            return DatabaseClaim { instances: Vec::from_iter(peer.claim.instance()), ..DatabaseClaim::default() };
        }
        let is_equal = self.instance() == peer.claim.instance();
        DatabaseClaim {
            instances: self.instances.iter().copied().take(if is_equal { 1 } else { INSTANCES_MAX }).collect(),
            is_unreachable: self.own.status == ReadStatus::Unreachable,
            checked: peer.claim.instance().filter(|other| !is_equal && self.checked.contains(other)),
        }
    }

    /// Whether this node has not read its database yet, and the peer has the instance of the local snapshot. The peer's
    /// changes then continue the configuration that this node serves anyway.
    fn resumes_with(&self, peer: &PeerDatabase) -> bool {
        let is_saved = |instance: u64| self.own.instances.first() == Some(&instance);
        self.own.status == ReadStatus::Pending && peer.claim.instance().is_some_and(is_saved)
    }

    /// Whether both nodes have checked each other's instance, and still have their own.
    fn differs_from(&self, peer: &PeerDatabase) -> bool {
        let Some((own, other)) = self.instance().zip(peer.claim.instance()) else { return false };
        own != other && self.checked.contains(&other) && peer.claim.checked == Some(own)
    }

    /// Whether both nodes have the same address, or had the same instance at some time.
    fn is_related_to(&self, peer: &PeerDatabase) -> bool {
        peer.address == Some(self.own.address) || self.instances.iter().any(|own| peer.claim.instances.contains(own))
    }
}
