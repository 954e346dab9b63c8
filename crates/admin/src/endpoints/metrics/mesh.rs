//! Metrics `tidegate_cluster_*`: the members of the cluster, and the traffic between them.
//!
//! All label values are node ids and regions of members, frame kinds or fixed reasons, so unauthenticated peers cannot
//! create time series.

use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{Cluster, ClusterStats, ClusterView, Member, MemberState};
use tidegate_proto::Revision;

use crate::answers::counters::LimitMode;
use crate::endpoints::cluster;
use crate::endpoints::metrics::limits;
use crate::endpoints::metrics::page::{MetricsPage, escaped};
use crate::handles::AdminHandles;
use crate::node_status;

const STATES: [MemberState; 4] = [MemberState::Alive, MemberState::Suspect, MemberState::Dead, MemberState::Left];

pub(crate) fn render(page: &mut MetricsPage, handles: &AdminHandles, epochs_adopted: u64) {
    let cluster = &*handles.cluster;
    let attendance = node_status::attendance(handles);
    let view = &attendance.view;
    members(page, view);
    databases(page, cluster, view);
    peers(page, view);
    let stats = cluster.stats();
    traffic(page, &stats);
    limits::render(page, &stats.limits, &LimitMode::new(&attendance, &stats.limits));
    limits::in_progress(page, cluster.counters().map(|counters| counters.in_progress().stats()).unwrap_or_default());
    limits::reservations(page, cluster.counters().map_or(0, |counters| counters.open_reservations()));
    events(page, &stats, epochs_adopted);
}

/// Leaves out the problems of peers, so that a sum over all nodes counts each once.
pub(crate) fn problems(page: &mut MetricsPage, handles: &AdminHandles) {
    let problems = cluster::problems(handles, &handles.cluster.attendance());
    page.gauge("tidegate_cluster_problems", "Number of problems that this node reports.").value(problems.len());
    page.gauge("tidegate_cluster_problem", "1 for each problem that this node reports, by code.");
    page.by("code", problems.iter().map(|(code, _)| (*code, 1)));
}

fn members(page: &mut MetricsPage, view: &ClusterView) {
    page.gauge("tidegate_cluster_members", "Nodes of the cluster by state, including this node.");
    let count = |state| view.nodes.iter().filter(|member| member.state == state).count();
    page.by("state", STATES.map(|state| (state.name(), count(state))));
    page.gauge("tidegate_cluster_converged", "Whether every alive node has applied this node's revision.")
        .value(u64::from(view.converged));
    let revision = view.vector.revision();
    page.gauge("tidegate_cluster_revision_epoch", "Epoch of the configuration that this node replicates.")
        .value(revision.epoch);
    page.gauge("tidegate_cluster_revision_number", "Number of transactions of this epoch that this node has applied.")
        .value(revision.number);
}

fn databases(page: &mut MetricsPage, cluster: &dyn Cluster, view: &ClusterView) {
    let relations = cluster.database_relations();
    let alive = view.nodes.iter().filter(|member| member.state == MemberState::Alive);
    let count = alive.filter(|member| relations.get(&member.node_id) == Some(&DatabaseRelation::Other)).count();
    page.gauge("tidegate_cluster_nodes_on_other_database", "Alive peers that use another database.").value(count);
}

fn peers(page: &mut MetricsPage, view: &ClusterView) {
    let mine = view.vector.revision();
    let peers: Vec<(String, &Member)> = view
        .nodes
        .iter()
        .filter(|member| member.node_id != view.me)
        .map(|member| (peer_labels(member), member))
        .collect();
    page.gauge("tidegate_cluster_rtt_seconds", "Round-trip time to a peer, measured by QUIC.");
    for (labels, member) in &peers {
        if let Some(rtt_ms) = member.rtt_ms {
            page.sample(labels, rtt_ms / 1000.0);
        }
    }
    page.gauge("tidegate_cluster_lag_revisions", "Number of transactions that this node has and the peer lacks.");
    // A node that has left is not expected to catch up.
    for (labels, member) in peers.iter().filter(|(_, member)| member.state != MemberState::Left) {
        page.sample(labels, lag(mine, member.revision));
    }
    page.gauge("tidegate_cluster_last_heard_seconds", "Time since a member last received a frame from the peer.");
    for (labels, member) in &peers {
        page.sample(labels, member.since_last_heard_ms as f64 / 1000.0);
    }
}

/// `peer_region` repeats `region`, which Fly.io overwrites with the region of the reporting node.
fn peer_labels(member: &Member) -> String {
    let peer = escaped(&member.node_id);
    let region = escaped(&member.region);
    format!("peer=\"{peer}\",region=\"{region}\",peer_region=\"{region}\"")
}

fn traffic(page: &mut MetricsPage, stats: &ClusterStats) {
    page.gauge("tidegate_cluster_connections", "Open connections to peers.").value(stats.connections);
    page.counter("tidegate_cluster_bytes_total", "Bytes of UDP payload exchanged with peers.");
    page.by("direction", [("sent", stats.bytes_sent), ("received", stats.bytes_received)]);
    page.counter("tidegate_cluster_frames_total", "Frames exchanged with peers, by kind.");
    for (kind, sent, _, received, _) in &stats.frames {
        page.sample(&format!("kind=\"{kind}\",direction=\"sent\""), sent);
        page.sample(&format!("kind=\"{kind}\",direction=\"received\""), received);
    }
    page.counter("tidegate_cluster_frame_bytes_total", "Bytes of frames exchanged with peers, by kind.");
    for (kind, _, sent, _, received) in &stats.frames {
        page.sample(&format!("kind=\"{kind}\",direction=\"sent\""), sent);
        page.sample(&format!("kind=\"{kind}\",direction=\"received\""), received);
    }
}

/// Adds counters of repairs and rejected peers. `epochs_adopted` is not part of `ClusterStats`, because a new epoch can
/// come from the database as well as from a peer.
fn events(page: &mut MetricsPage, stats: &ClusterStats, epochs_adopted: u64) {
    page.counter("tidegate_cluster_repairs_total", "Requests to peers for missing transactions.")
        .value(stats.pulls_sent);
    page.counter("tidegate_cluster_wholes_taken_total", "Full configurations fetched from a peer.")
        .value(stats.full_transfers);
    let help = "Times that the configuration was replaced by that of a newer epoch.";
    page.counter("tidegate_cluster_epochs_adopted_total", help).value(epochs_adopted);
    page.counter("tidegate_cluster_refused_handshakes_total", "Handshakes rejected, by reason.");
    page.by("reason", stats.refused_handshakes.iter().copied());
    let help = "Connections closed because the peer violated the protocol, by reason.";
    page.counter("tidegate_cluster_misbehaved_total", help);
    page.by("reason", stats.protocol_violations.iter().copied());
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
