//! Keeps a stopping node with the embedded store running until its peers have its configuration.

use std::time::{Duration, Instant};

use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio_util::sync::CancellationToken;

/// Maximum time for which a stopping node waits for peers to connect and to receive its configuration.
const PASS_ON_MAX: Duration = Duration::from_secs(10);
/// Part of that time for the handshakes. A node whose attempts keep failing would otherwise use all of it.
const CONNECTING_MAX: Duration = Duration::from_secs(4);
/// Interval at which a stopping node checks whether a peer is still connecting.
const CONNECTING_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the peers, and the nodes that are just connecting, have the configuration of this stopping node. Without
/// a database, the nodes that replace all others have no other source for it.
pub async fn pass_on_configuration(cluster: &dyn Cluster, ledger: &Ledger, no_time_left: &CancellationToken) {
    if ledger.store().name() != "embedded" {
        return;
    }

    let passed_on = async {
        let started = Instant::now();
        while cluster.has_connecting_peer() && started.elapsed() < CONNECTING_MAX {
            tokio::time::sleep(CONNECTING_CHECK_INTERVAL).await;
        }
        cluster.wait_until_applied(ledger.vector(), PASS_ON_MAX.saturating_sub(started.elapsed())).await
    };
    no_time_left.run_until_cancelled(passed_on).await;
}
