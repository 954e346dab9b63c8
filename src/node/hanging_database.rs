//! Keeps a database that hangs from delaying a start, a stop or a zero-downtime restart.
//!
//! The rule: while the node starts or stops and has a current peer, each operation on a hanging database fails at once.
//! Every step then continues as in an outage. The peer provides the configuration and the counts, or takes the counts,
//! the usage and the permits, and stores them when the database answers again. Without such a peer the database may be
//! the only other copy, so each step waits for its full time limit.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio::time::sleep;

use crate::node::database_access;

/// Interval at which the peers are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Pause before each read by which `until_unreachable` tests the database.
const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// Applies the rule to a start or a stop, until it is dropped.
pub(super) struct DatabaseBypass {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
}

impl DatabaseBypass {
    pub(super) fn new(ledger: &Arc<Ledger>, cluster: &Arc<dyn Cluster>) -> Self {
        Self { ledger: ledger.clone(), cluster: cluster.clone() }
    }

    /// Runs `steps` under the rule.
    pub(super) async fn during<T>(&self, steps: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            never = self.follow_peers() => match never {},
            result = steps => result,
        }
    }

    async fn follow_peers(&self) -> Infallible {
        let store = self.ledger.store();
        while store.address().is_some() {
            let has_peer = self.cluster.has_current_peer();
            store.skip_if_hanging(has_peer.then(|| database_access::assumed_distance(&*self.cluster)));
            sleep(CHECK_INTERVAL).await;
        }
        std::future::pending().await
    }
}

impl Drop for DatabaseBypass {
    fn drop(&mut self) {
        self.ledger.store().skip_if_hanging(None);
    }
}

/// Reads the database, and returns whether it hangs.
pub(super) async fn is_hanging(ledger: &Ledger) -> bool {
    tokio::select! {
        biased;
        () = ledger.store().until_hanging() => true,
        _ = ledger.catch_up() => false,
    }
}

/// Completes when a read of the database fails. Ends the wait for a write that goes through a peer, to which the rule
/// does not apply.
pub(super) async fn until_unreachable(ledger: &Ledger) {
    while ledger.store().address().is_some() {
        sleep(PROBE_PAUSE).await;
        if ledger.catch_up().await.is_err() {
            return;
        }
    }
    std::future::pending().await
}
