//! Metrics `tidegate_cluster_*`: the members of the cluster, and the traffic between them.
//!
//! All label values are node ids and regions of members, frame kinds or fixed reasons, so unauthenticated peers cannot
//! create time series.

use tidegate_proto::Revision;

use crate::endpoints::cluster;
use crate::endpoints::limits::LimitMode;
use crate::endpoints::metrics::limits;
use crate::endpoints::metrics::page::{MetricsPage, escaped};
use crate::handles::AdminHandles;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{Cluster, ClusterStats, ClusterView, Member, MemberState};

const STATES: [MemberState; 4] = [MemberState::Alive, MemberState::Suspect, MemberState::Dead, MemberState::Left];

pub(crate) fn render(page: &mut MetricsPage, cluster: &dyn Cluster, epochs_adopted: u64) {
    let view = cluster.view();
    members(page, &view);
    databases(page, cluster, &view);
    peers(page, &view);
    let stats = cluster.stats();
    traffic(page, &stats);
    limits::render(page, &stats.limits, &LimitMode::new(&view, &stats.limits));
    limits::in_progress(page, cluster.counters().map(|counters| counters.in_progress().stats()).unwrap_or_default());
    limits::reservations(page, cluster.counters().map_or(0, |counters| counters.open_reservations()));
    events(page, &stats, epochs_adopted);
}

pub(crate) fn problems(page: &mut MetricsPage, handles: &AdminHandles) {
    let problems = cluster::problems(handles, &handles.cluster.view());
    page.family("tidegate_cluster_problems", "gauge", "Number of problems that this node reports.");
    page.sample("tidegate_cluster_problems", "", problems.len());
    page.family("tidegate_cluster_problem", "gauge", "1 for each problem that this node reports, by code.");
    for (code, _) in problems {
        page.sample("tidegate_cluster_problem", &format!("code=\"{code}\""), 1);
    }
}

fn members(page: &mut MetricsPage, view: &ClusterView) {
    page.family("tidegate_cluster_members", "gauge", "Nodes of the cluster by state, including this node.");
    for state in STATES {
        let count = view.nodes.iter().filter(|member| member.state == state).count();
        page.sample("tidegate_cluster_members", &format!("state=\"{}\"", state.name()), count);
    }
    page.family("tidegate_cluster_converged", "gauge", "Whether every alive node has applied this node's revision.");
    page.sample("tidegate_cluster_converged", "", u64::from(view.converged));
    let revision = view.vector.revision();
    page.family("tidegate_cluster_revision_epoch", "gauge", "Epoch of the configuration that this node replicates.");
    page.sample("tidegate_cluster_revision_epoch", "", revision.epoch);
    page.family(
        "tidegate_cluster_revision_number",
        "gauge",
        "Number of transactions of this epoch that this node has applied.",
    );
    page.sample("tidegate_cluster_revision_number", "", revision.number);
}

fn databases(page: &mut MetricsPage, cluster: &dyn Cluster, view: &ClusterView) {
    let relations = cluster.database_relations();
    let alive = view.nodes.iter().filter(|member| member.state == MemberState::Alive);
    let count = alive.filter(|member| relations.get(&member.node_id) == Some(&DatabaseRelation::Other)).count();
    page.family("tidegate_cluster_nodes_on_other_database", "gauge", "Alive peers that use another database.");
    page.sample("tidegate_cluster_nodes_on_other_database", "", count);
}

fn peers(page: &mut MetricsPage, view: &ClusterView) {
    let mine = view.vector.revision();
    let peers: Vec<(String, &Member)> = view
        .nodes
        .iter()
        .filter(|member| member.node_id != view.me)
        .map(|member| (format!("peer=\"{}\",region=\"{}\"", escaped(&member.node_id), escaped(&member.region)), member))
        .collect();
    page.family("tidegate_cluster_rtt_seconds", "gauge", "Round-trip time to a peer, measured by QUIC.");
    for (labels, member) in &peers {
        if let Some(rtt_ms) = member.rtt_ms {
            page.sample("tidegate_cluster_rtt_seconds", labels, rtt_ms / 1000.0);
        }
    }
    page.family(
        "tidegate_cluster_lag_revisions",
        "gauge",
        "Number of transactions that this node has and the peer lacks.",
    );
    for (labels, member) in &peers {
        page.sample("tidegate_cluster_lag_revisions", labels, lag(mine, member.revision));
    }
    page.family(
        "tidegate_cluster_last_heard_seconds",
        "gauge",
        "Time since a member last received a frame from the peer.",
    );
    for (labels, member) in &peers {
        page.sample("tidegate_cluster_last_heard_seconds", labels, member.since_last_heard_ms as f64 / 1000.0);
    }
}

fn traffic(page: &mut MetricsPage, stats: &ClusterStats) {
    page.family("tidegate_cluster_connections", "gauge", "Open connections to peers.");
    page.sample("tidegate_cluster_connections", "", stats.connections);
    page.family("tidegate_cluster_bytes_total", "counter", "Bytes of UDP payload exchanged with peers.");
    page.sample("tidegate_cluster_bytes_total", "direction=\"sent\"", stats.bytes_sent);
    page.sample("tidegate_cluster_bytes_total", "direction=\"received\"", stats.bytes_received);
    page.family("tidegate_cluster_frames_total", "counter", "Frames exchanged with peers, by kind.");
    for (kind, sent, _, received, _) in &stats.frames {
        page.sample("tidegate_cluster_frames_total", &format!("kind=\"{kind}\",direction=\"sent\""), sent);
        page.sample("tidegate_cluster_frames_total", &format!("kind=\"{kind}\",direction=\"received\""), received);
    }
    page.family("tidegate_cluster_frame_bytes_total", "counter", "Bytes of frames exchanged with peers, by kind.");
    for (kind, _, sent, _, received) in &stats.frames {
        page.sample("tidegate_cluster_frame_bytes_total", &format!("kind=\"{kind}\",direction=\"sent\""), sent);
        page.sample("tidegate_cluster_frame_bytes_total", &format!("kind=\"{kind}\",direction=\"received\""), received);
    }
}

/// Adds counters of repairs and rejected peers. `epochs_adopted` is not part of `ClusterStats`, because a new epoch can
/// come from the database as well as from a peer.
fn events(page: &mut MetricsPage, stats: &ClusterStats, epochs_adopted: u64) {
    for (name, help, count) in [
        ("tidegate_cluster_repairs_total", "Requests to peers for missing transactions.", stats.pulls_sent),
        ("tidegate_cluster_wholes_taken_total", "Full configurations fetched from a peer.", stats.full_transfers),
        (
            "tidegate_cluster_epochs_adopted_total",
            "Times that the configuration was replaced by that of a newer epoch.",
            epochs_adopted,
        ),
    ] {
        page.family(name, "counter", help);
        page.sample(name, "", count);
    }
    for (name, help, by_reason) in [
        ("tidegate_cluster_refused_handshakes_total", "Handshakes rejected, by reason.", &stats.refused_handshakes),
        (
            "tidegate_cluster_misbehaved_total",
            "Connections closed because the peer violated the protocol, by reason.",
            &stats.protocol_violations,
        ),
    ] {
        page.family(name, "counter", help);
        for (reason, count) in by_reason {
            page.sample(name, &format!("reason=\"{}\"", escaped(reason)), count);
        }
    }
}

/// Returns the number of transactions that a peer lacks. A peer in an older epoch lacks all of the current one; for a
/// peer in a newer epoch the lag is 0.
fn lag(mine: Revision, peer: Revision) -> u64 {
    match mine.epoch.cmp(&peer.epoch) {
        std::cmp::Ordering::Equal => mine.number.saturating_sub(peer.number),
        std::cmp::Ordering::Greater => mine.number,
        std::cmp::Ordering::Less => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_number_of_missing_transactions() {
        let check = |mine: (u64, u64), peer: (u64, u64), expected: u64| {
            assert_eq!(lag(Revision::new(mine.0, mine.1), Revision::new(peer.0, peer.1)), expected);
        };
        check((1, 10), (1, 7), 3);
        check((1, 7), (1, 10), 0);
        check((2, 4), (1, 900), 4);
        check((1, 900), (2, 4), 0);
    }
}
