//! Decides when a new node serves its first configuration.
//!
//! A node without a configuration of its own that has seeds would respond 404 to every request until it has received
//! the cluster's configuration. It therefore keeps its proxy closed until it has caught up with its peers, or until
//! it is clear that they have no configuration: all seeds are connected and have none either, or no peer appears in
//! time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tidegate_cluster::core::view::{Cluster, ClusterView, Member, MemberState};
use tidegate_cluster::membership::seeds::look_up;
use tidegate_proto::Revision;

/// Interval between two lookups of the seeds' names.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time after the join timeout for which a node waits for peers with a greater revision, if another peer has
/// the same configuration as this node. A peer whose clock is ahead keeps a greater revision, because the other nodes
/// reject its changes.
const CATCH_UP_MAX: Duration = Duration::from_secs(60);

/// Waits until the node may serve requests. `seeds` are the configured seeds as `HOST:PORT`. After `timeout`, the node
/// no longer waits for missing seeds, and may serve an empty configuration. It still waits for the transactions of alive
/// peers; see `CATCH_UP_MAX`.
pub async fn wait_for_configuration(cluster: &dyn Cluster, seeds: &[String], listen: SocketAddr, timeout: Duration) {
    let started = Instant::now();
    let mut found = BTreeSet::new();
    let mut next_lookup = started;
    let mut changes = cluster.view_changes();
    loop {
        if Instant::now() >= next_lookup {
            found.extend(look_up(seeds.to_vec()).await);
            next_lookup = Instant::now() + LOOKUP_INTERVAL;
        }
        let view = cluster.view();
        let overdue = started.elapsed().checked_sub(timeout);
        if may_serve(&view, &found, listen, overdue) {
            if overdue >= Some(CATCH_UP_MAX) && !view.converged {
                tracing::warn!("opening the proxy without the changes of some peers: check `tidegate cluster status`");
            }
            return;
        }
        let wake = if overdue.is_some() { next_lookup } else { next_lookup.min(started + timeout) };
        let _ = tokio::time::timeout_at(wake.into(), changes.next()).await;
    }
}

/// Whether the node may serve requests. `seeds` are the resolved addresses of the seeds, which may include this node;
/// it is empty if no name could be resolved. `overdue` is the time since the timeout; `None` before it.
fn may_serve(view: &ClusterView, seeds: &BTreeSet<SocketAddr>, listen: SocketAddr, overdue: Option<Duration>) -> bool {
    let Some((me, others)) = view.nodes.split_first() else { return true };
    let peers: Vec<&Member> = others.iter().filter(|member| member.state == MemberState::Alive).collect();
    if !view.vector.counts.is_empty() {
        // A peer with an equal digest may be a new node with the same partial configuration, so no alive peer may be
        // ahead. The default revision means that the peer's first heartbeat has not arrived.
        let has_caught_up =
            peers.iter().all(|peer| peer.revision != Revision::default() && peer.revision <= me.revision);
        let equals_a_peer = peers.iter().any(|peer| peer.digest == me.digest);
        // During a series of writes, the heartbeats of all peers may be outdated on arrival and never match.
        return has_caught_up && (equals_a_peer || overdue.is_some()) || equals_a_peer && overdue >= Some(CATCH_UP_MAX);
    }
    let has_address = |member: &Member, address: &SocketAddr| member.address.parse() == Ok(*address);
    let is_found = |seed: &SocketAddr| {
        *seed == listen || has_address(me, seed) || peers.iter().any(|peer| has_address(peer, seed))
    };
    let found_all = !seeds.is_empty() && seeds.iter().all(is_found);
    peers.iter().all(|peer| peer.digest == me.digest) && (found_all || overdue.is_some())
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::core::view::Reachability;
    use tidegate_proto::VersionVector;

    use super::*;

    const LISTEN: &str = "127.0.0.1:1";

    fn member(port: u16, digest: u64) -> Member {
        Member {
            node_id: port.to_string(),
            region: String::new(),
            address: format!("127.0.0.1:{port}"),
            state: MemberState::Alive,
            incarnation: 1,
            version: String::new(),
            revision: Revision::new(1, digest),
            digest,
            rtt_ms: None,
            since_last_heard_ms: 0,
            reachable: Reachability::Direct,
            hostname: String::new(),
            draining: false,
        }
    }

    /// Returns the decision of a node with the seeds 1 (itself), 2 and 3. `digests` are its own and those of the peers
    /// 2 and following; each is also the number of transactions of that node.
    fn decide(digests: &[u64], timed_out: bool) -> bool {
        decide_after(digests, timed_out.then_some(Duration::ZERO))
    }

    fn decide_after(digests: &[u64], overdue: Option<Duration>) -> bool {
        let nodes: Vec<_> = (1..).zip(digests).map(|(port, digest)| member(port, *digest)).collect();
        let mut vector = VersionVector::default();
        if digests[0] != 0 {
            vector.advance("a", 1);
        }
        let view = ClusterView { cluster_id: String::new(), me: "1".to_owned(), vector, converged: true, nodes };
        let seeds = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(|address| address.parse().unwrap());
        may_serve(&view, &seeds.into(), LISTEN.parse().unwrap(), overdue)
    }

    #[test]
    fn a_new_node_serves_when_it_has_the_transactions_of_a_peer() {
        assert!(!decide(&[0, 7], false) && !decide(&[0, 7], true), "it has received nothing");
        assert!(!decide(&[5, 7], false) && !decide(&[5, 7], true), "it has received a part");
        assert!(decide(&[7, 7], false));
        assert!(decide(&[7, 7, 6], false), "a peer may be behind");
        assert!(!decide(&[1, 1, 7], false) && !decide(&[1, 1, 7], true), "another new node has received the same part");
        assert!(decide(&[9, 7, 8], true), "it has received transactions since the last heartbeats");
        assert!(!decide(&[5, 3], false) && !decide(&[5, 3, 7], true), "the peer that is behind may be new as well");
    }

    #[test]
    fn a_peer_that_stays_ahead_delays_a_new_node_for_a_limited_time() {
        assert!(!decide_after(&[7, 7, 8], Some(CATCH_UP_MAX / 2)) && decide_after(&[7, 7, 8], Some(CATCH_UP_MAX)));
        assert!(!decide_after(&[5, 7, 8], Some(CATCH_UP_MAX)), "no peer has this configuration");
    }

    #[test]
    fn the_first_nodes_serve_when_all_seeds_are_connected_or_after_the_timeout() {
        assert!(!decide(&[0], false) && decide(&[0], true));
        assert!(!decide(&[0, 0], false) && decide(&[0, 0], true));
        assert!(decide(&[0, 0, 0], false));
        assert!(!decide(&[0, 0, 7], true), "one seed has a configuration");
    }

    #[test]
    fn a_node_that_is_its_own_only_seed_serves_at_once() {
        let view = ClusterView {
            cluster_id: String::new(),
            me: "1".to_owned(),
            vector: VersionVector::default(),
            converged: true,
            nodes: vec![member(1, 0)],
        };
        let decide = |seeds: &[&str], listen: &str| {
            let seeds = seeds.iter().map(|seed| seed.parse().unwrap()).collect();
            may_serve(&view, &seeds, listen.parse().unwrap(), None)
        };
        assert!(decide(&["127.0.0.1:1"], "0.0.0.0:1") && decide(&["127.0.0.9:1"], "127.0.0.9:1"));
        assert!(!decide(&[], LISTEN), "the names of the seeds cannot be resolved");
    }
}
