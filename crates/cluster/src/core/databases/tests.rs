//! Nodes that exchange heartbeats, and read their databases when a check is due.

use super::DatabaseRelation::{Other, Same, Unknown};
use super::*;

const OLD: u64 = 100;
const NEW: u64 = 200;

struct TestNode {
    comparison: DatabaseComparison,
    own: OwnDatabase,
    /// The instance at the node's address; `None` if the node cannot reach it.
    database: Option<u64>,
    revision: Revision,
    /// Whether the node reports its database.
    reports: bool,
    reads: usize,
}

struct TestCluster {
    nodes: Vec<TestNode>,
    sequence: u64,
}

impl TestNode {
    /// Returns a node that has not tried to read its database.
    fn starting(address: u64, database: Option<u64>) -> Self {
        let own = OwnDatabase { address, ..OwnDatabase::default() };
        let comparison = DatabaseComparison::new(own.clone());
        Self { comparison, own, database, revision: Revision::new(1, 5), reports: true, reads: 0 }
    }

    fn started(address: u64, database: Option<u64>) -> Self {
        let mut node = Self::starting(address, database);
        node.read();
        node
    }

    fn read(&mut self) {
        self.reads += 1;
        self.own.status = if self.database.is_some() { ReadStatus::Reachable } else { ReadStatus::Unreachable };
        if let Some(instance) = self.database {
            self.own.instances.retain(|known| *known != instance);
            self.own.instances.insert(0, instance);
        }
        self.comparison.set_own(self.own.clone(), self.revision);
    }

    fn hello(&self, number: usize) -> Hello {
        let mut extensions = Vec::new();
        if self.reports {
            add_address(self.own.address, &mut extensions);
        }
        Hello {
            cluster_id: String::new(),
            node_id: number.to_string(),
            region: String::new(),
            incarnation: 1,
            address: String::new(),
            version: String::new(),
            oldest: 1,
            newest: 2,
            store: "postgres".to_owned(),
            extensions,
        }
    }
}

impl TestCluster {
    fn of(nodes: Vec<TestNode>) -> Self {
        let mut cluster = Self { nodes, sequence: 0 };
        for (from, to) in cluster.pairs() {
            let (hello, revision) = (cluster.nodes[from].hello(from), cluster.nodes[to].revision);
            cluster.nodes[to].comparison.connected(&hello, revision);
        }
        cluster.settle();
        cluster
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        let count = self.nodes.len();
        (0..count).flat_map(|from| (0..count).map(move |to| (from, to))).filter(|(from, to)| from != to).collect()
    }

    fn heartbeat(&mut self, from: usize, to: usize) -> Vec<DatabaseAction> {
        self.sequence += 1;
        let mut heartbeat = Heartbeat {
            sequence: self.sequence,
            revision: self.nodes[from].revision,
            digest: 0,
            time_ms: 0,
            echo_ms: 0,
            echo_age_ms: 0,
            draining: false,
            extensions: Vec::new(),
        };
        if self.nodes[from].reports {
            self.nodes[from].comparison.add_claim(&to.to_string(), &mut heartbeat);
        }
        let revision = self.nodes[to].revision;
        self.nodes[to].comparison.heartbeat(&from.to_string(), &heartbeat, revision)
    }

    /// Exchanges heartbeats and runs checks. Returns all relations that occurred meanwhile.
    fn settle(&mut self) -> Vec<DatabaseRelation> {
        let mut occurred = Vec::new();
        for _ in 0..6 {
            for (from, to) in self.pairs() {
                self.heartbeat(from, to);
                occurred.extend(self.relations(to));
            }
            for node in &mut self.nodes {
                let Some(check) = node.comparison.due_check() else { continue };
                node.read();
                if node.database.is_some() {
                    node.comparison.checked(check, node.revision);
                }
            }
        }
        occurred
    }

    fn relations(&self, node: usize) -> Vec<DatabaseRelation> {
        (0..self.nodes.len()).filter_map(|peer| self.nodes[node].comparison.relation(&peer.to_string())).collect()
    }

    fn is_uniform(&self) -> bool {
        self.nodes.iter().all(|node| node.comparison.is_uniform())
    }
}

#[test]
fn one_instance_at_different_addresses_is_one_database_and_needs_no_check() {
    let cluster = TestCluster::of(vec![TestNode::started(1, Some(OLD)), TestNode::started(2, Some(OLD))]);
    assert!(cluster.is_uniform());
    assert!(cluster.nodes.iter().all(|node| node.reads == 1));
}

#[test]
fn two_instances_are_two_databases_after_one_check_even_at_one_address() {
    for address in [1, 2] {
        let nodes = [(1, OLD), (1, OLD), (address, NEW)].map(|(at, instance)| TestNode::started(at, Some(instance)));
        let mut cluster = TestCluster::of(nodes.into());
        assert_eq!((cluster.relations(0), cluster.relations(2)), (vec![Same, Other], vec![Other, Other]));
        assert!(cluster.nodes.iter().all(|node| node.reads == 2));
        // An outage does not join them.
        for node in &mut cluster.nodes[..2] {
            node.database = None;
            node.read();
        }
        cluster.settle();
        assert_eq!((cluster.relations(0), cluster.relations(2)), (vec![Same, Other], vec![Other, Other]));
    }
}

#[test]
fn a_new_instance_reaches_all_nodes_including_one_that_cannot_read_it() {
    let mut cluster = TestCluster::of((1..=3).map(|address| TestNode::started(address, Some(OLD))).collect());
    for instance in NEW..NEW + 10 {
        cluster.nodes[0].database = Some(instance);
        cluster.nodes[1].database = Some(instance);
        cluster.nodes[2].database = None;
        cluster.nodes[0].read();
        assert!(!cluster.settle().contains(&Other));
        assert!(cluster.is_uniform(), "instance {instance}");
    }
}

#[test]
fn a_starting_node_shares_only_the_instance_of_its_snapshot_and_causes_no_read_of_its_peers() {
    for (saved, relation) in [(None, Unknown), (Some(OLD - 1), Unknown), (Some(OLD), Same)] {
        let mut starting = TestNode::starting(1, Some(NEW));
        starting.own.instances.extend(saved);
        starting.comparison = DatabaseComparison::new(starting.own.clone());
        let mut cluster = TestCluster::of(vec![TestNode::started(1, Some(OLD)), starting]);
        assert_eq!((cluster.relations(0), cluster.relations(1)), (vec![relation], vec![relation]));
        assert_eq!((cluster.nodes[0].reads, cluster.nodes[1].reads), (1, 0));
        cluster.nodes[1].read();
        assert_eq!(cluster.relations(1), [Unknown]);
        assert!(!cluster.settle().contains(&Same));
        assert_eq!(cluster.relations(0), [Other]);
    }
}

#[test]
fn a_new_node_without_access_follows_only_peers_with_its_address() {
    for database in [Some(OLD), None] {
        let nodes = vec![TestNode::started(1, database), TestNode::started(1, None), TestNode::started(2, None)];
        let cluster = TestCluster::of(nodes);
        assert_eq!((cluster.relations(0), cluster.relations(1)), (vec![Same, Unknown], vec![Same, Unknown]));
        assert_eq!(cluster.relations(2), [Unknown, Unknown]);
    }
}

#[test]
fn a_node_without_access_stays_with_the_peers_that_read_its_instance() {
    let nodes = [OLD, OLD, NEW].map(|instance| TestNode::started(1, Some(instance)));
    let mut nodes = Vec::from(nodes);
    nodes[1].database = None;
    nodes[1].read();
    assert_eq!(TestCluster::of(nodes).relations(1), [Same, Unknown]);
}

#[test]
fn a_peer_that_reports_no_database_and_is_ahead_of_the_database_is_left_out_until_an_epoch_changes() {
    let silent = TestNode { reports: false, revision: Revision::new(1, 9), ..TestNode::started(1, Some(OLD)) };
    let mut cluster = TestCluster::of(vec![TestNode::started(1, Some(OLD)), silent]);
    assert_eq!((cluster.relations(0), cluster.nodes[0].reads), (vec![Other], 2));
    // Both databases get further transactions.
    (cluster.nodes[0].revision, cluster.nodes[1].revision) = (Revision::new(1, 12), Revision::new(1, 10));
    cluster.settle();
    assert_eq!(cluster.relations(0), [Other]);
    (cluster.nodes[0].revision, cluster.nodes[1].revision) = (Revision::new(2, 9), Revision::new(2, 9));
    cluster.settle();
    assert_eq!(cluster.relations(0), [Same]);
    // Its further transactions need no check.
    cluster.nodes[1].revision = Revision::new(2, 10);
    cluster.settle();
    assert_eq!((cluster.relations(0), cluster.nodes[0].reads), (vec![Same], 2));
}

#[test]
fn after_a_rollback_a_peer_is_left_out_until_it_has_rolled_back_too() {
    let ahead = TestNode { revision: Revision::new(1, 6), ..TestNode::started(1, Some(OLD)) };
    let mut cluster = TestCluster::of(vec![TestNode::started(1, Some(OLD)), ahead, TestNode::started(1, Some(OLD))]);
    cluster.nodes[0].own.rollbacks += 1;
    cluster.nodes[0].read();
    cluster.settle();
    assert_eq!(cluster.relations(0), [Unknown, Same]);
    cluster.nodes[1].revision = Revision::new(1, 5);
    for node in [0, 2] {
        assert_eq!(cluster.heartbeat(1, node)[0], DatabaseAction::Open("1".to_owned()));
    }
    assert!(cluster.is_uniform());
}

#[test]
fn another_database_is_kept_for_the_process_whose_connection_has_ended() {
    let mut cluster = TestCluster::of(vec![TestNode::started(1, Some(OLD)), TestNode::started(2, Some(NEW))]);
    let comparison = &mut cluster.nodes[0].comparison;
    comparison.disconnected("1");
    assert_eq!((comparison.relation_to_process("1", 1), comparison.relation_to_process("1", 2)), (Some(Other), None));
}
