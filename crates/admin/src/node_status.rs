//! What a node finds out by itself about its state and that of the cluster. The status, the metrics and the gossip
//! report it.

use tidegate_base::problem_codes::DATABASE_UNREACHABLE;
use tidegate_cluster::core::configuration_groups::{self, ConfigurationGroups};
use tidegate_cluster::core::peer_links;
use tidegate_cluster::core::view::{Attendance, Cluster, ClusterView};
use tidegate_store::ledger::Ledger;

use crate::handles::AdminHandles;

const OUTAGE: &str =
    "the node cannot use its database, and serves the configuration that it has: its log names the cause";

/// Returns the problems of this node as (code, sentence): absent nodes, broken links, an outage of the store, and those
/// on the board.
pub fn problems(ledger: &Ledger, attendance: &Attendance) -> Vec<(&'static str, String)> {
    let outage = (!ledger.reachable()).then(|| (DATABASE_UNREACHABLE, OUTAGE.to_owned()));
    attendance.problems().into_iter().chain(outage).chain(ledger.problems().list()).collect()
}

/// Returns which nodes have the same configuration. `None` with a database, where the revisions show that.
pub fn configuration_groups(ledger: &Ledger, cluster: &dyn Cluster, view: &ClusterView) -> Option<ConfigurationGroups> {
    let store = ledger.store();
    (!store.writable()).then(|| {
        let own = store.source_digest().map(|digest| digest.to_string());
        ConfigurationGroups::new(view, own, cluster.published(configuration_groups::KEY))
    })
}

/// Returns the cluster as it should be. Without a database, it is converged only if the configurations are equal.
pub(crate) fn attendance(handles: &AdminHandles) -> Attendance {
    let mut attendance = handles.cluster.attendance();
    peer_links::add_reported(&mut attendance, &handles.cluster.published(peer_links::KEY));
    if let Some(groups) = configuration_groups(&handles.ledger, &*handles.cluster, &attendance.view) {
        groups.apply_to(&mut attendance.view);
    }
    attendance
}
