//! Notices that the node was suspended, and makes it catch up at once.
//!
//! A stopped process sees both clocks advance. A virtual machine that was restored from a snapshot sees only its wall
//! clock jump, so its timers and caches would take the suspension for no time at all.

use std::time::{Duration, Instant};

use futures_util::future::join;
use tidegate_base::clock::{self, unix_ms, until_next};
use tidegate_cluster::core::view::{Cluster, ClusterView, Member, MemberState};
use tidegate_store::ledger::Ledger;
use tokio::time::{sleep, timeout};

/// Interval at which the clocks are read.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two readings that counts as a suspension.
const SUSPENSION_MIN: Duration = Duration::from_secs(5);
/// Time for which the node tries to catch up, and the pause between its attempts.
const CATCH_UP_MAX: Duration = Duration::from_secs(15);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);

/// Watches the clocks. `has_database`: whether other nodes can write to the store.
pub(crate) async fn run(ledger: &Ledger, cluster: &dyn Cluster, has_database: bool) {
    loop {
        let read_at = Instant::now();
        let read_ms = unix_ms();
        sleep(until_next(CHECK_INTERVAL)).await;
        let counted = read_at.elapsed();
        let by_wall = Duration::from_millis(unix_ms().saturating_sub(read_ms));
        if counted.max(by_wall) < SUSPENSION_MIN {
            continue;
        }
        clock::add_suspension(by_wall.saturating_sub(counted));
        tracing::warn!(
            seconds = counted.max(by_wall).as_secs(),
            "the node was suspended, or its clock has jumped: until it has caught up, it decides by the configuration \
             and the counts from before"
        );
        catch_up(ledger, cluster, has_database).await;
    }
}

/// Reads the database without waiting for the next poll, and logs when the node is up to date.
async fn catch_up(ledger: &Ledger, cluster: &dyn Cluster, has_database: bool) {
    let resumed = Instant::now();
    let database = async {
        while has_database && ledger.catch_up().await.is_err() {
            sleep(CATCH_UP_PAUSE).await;
        }
    };
    let peers = async {
        while !agrees_with_peers(&cluster.view(), resumed.elapsed()) {
            sleep(CATCH_UP_PAUSE).await;
        }
    };
    let missing = match join(timeout(CATCH_UP_MAX, database), timeout(CATCH_UP_MAX, peers)).await {
        (Ok(()), Ok(())) => return tracing::info!(after_ms = resumed.elapsed().as_millis(), "the node has caught up"),
        (Ok(()), Err(_)) => "its peers",
        (Err(_), Ok(())) => "the database",
        (Err(_), Err(_)) => "its peers and the database",
    };
    tracing::warn!(
        "the node has not caught up with {missing}, and serves what it has: check `tidegate cluster status`"
    );
}

/// Whether the node has no peers, or has their configuration. `elapsed`: the time since it resumed. Frames of the first
/// moment prove nothing, because they may have waited in the socket.
fn agrees_with_peers(view: &ClusterView, elapsed: Duration) -> bool {
    let Some((me, others)) = view.nodes.split_first() else { return true };
    let mut peers = others.iter().filter(|peer| peer.state != MemberState::Left).peekable();
    let is_heard = |peer: &Member| Duration::from_millis(peer.since_last_heard_ms) + CATCH_UP_PAUSE < elapsed;
    peers.peek().is_none() || peers.any(|peer| is_heard(peer) && peer.digest == me.digest)
}
