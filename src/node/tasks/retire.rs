//! Removes unused origins from the version vectors of the embedded store. Each process that writes has an origin, an id
//! under which its transactions are numbered. `tidegate_cluster::core::retired_origins` describes how origins are removed.

use std::time::Duration;

use tidegate_base::version::split_build;
use tidegate_cluster::core::view::{Cluster, ClusterView, MemberState};
use tidegate_store::ledger::Ledger;

/// Pause between two checks.
const PAUSE: Duration = Duration::from_secs(60);

/// Retires unused origins every `PAUSE`.
pub async fn run(ledger: &Ledger, cluster: &dyn Cluster) {
    loop {
        tokio::time::sleep(PAUSE).await;
        let view = cluster.view();
        if !is_responsible(&view) {
            continue;
        }
        match ledger.retire_origins(view.nodes.len()).await {
            Ok(0) => {}
            Ok(retired) => {
                tracing::info!(retired, "removed writers from version vectors that no process uses any more")
            }
            // The store is unavailable or busy. The next check tries again.
            Err(error) => tracing::debug!(?error, "cannot retire unused origins"),
        }
    }
}

/// Whether this node is the one that retires origins: the alive node with the lowest id, when all members have applied
/// the same transactions. Members of other versions may not support retired origins.
fn is_responsible(view: &ClusterView) -> bool {
    let members = || view.nodes.iter().filter(|member| member.state != MemberState::Left);
    let alive = members().filter(|member| member.state == MemberState::Alive);
    view.converged
        && members().all(|member| split_build(&member.version).0 == tidegate_base::version::VERSION)
        && alive.map(|member| &member.node_id).min() == Some(&view.me)
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::core::view::{Member, Reachability};
    use tidegate_proto::{Revision, VersionVector};

    use super::*;

    fn view(me: &str, others: &[(&str, MemberState, &str)], converged: bool) -> ClusterView {
        let member = |(node_id, state, version): &(&str, MemberState, &str)| Member {
            node_id: (*node_id).to_owned(),
            region: String::new(),
            address: String::new(),
            state: *state,
            incarnation: 1,
            version: (*version).to_owned(),
            revision: Revision::default(),
            digest: 0,
            rtt_ms: None,
            since_last_heard_ms: 0,
            reachable: Reachability::Direct,
            hostname: String::new(),
            draining: false,
        };
        let nodes =
            [(me, MemberState::Alive, tidegate_base::version::VERSION)].iter().chain(others).map(member).collect();
        ClusterView { cluster_id: String::new(), me: me.to_owned(), vector: VersionVector::default(), converged, nodes }
    }

    #[test]
    fn one_node_of_a_converged_cluster_with_one_version_retires_origins() {
        let (alive, dead, left) = (MemberState::Alive, MemberState::Dead, MemberState::Left);
        let own = tidegate_base::version::VERSION;
        assert!(is_responsible(&view("b", &[], true)));
        assert!(is_responsible(&view("b", &[("a", dead, own), ("c", alive, own), ("d", left, "0")], true)));
        assert!(is_responsible(&view("b", &[("c", alive, &format!("{own}+0b5d4c58"))], true)));
        assert!(!is_responsible(&view("b", &[("a", alive, own)], true)));
        assert!(!is_responsible(&view("b", &[("c", alive, "0")], true)));
        assert!(!is_responsible(&view("b", &[("c", alive, own)], false)));
    }
}
