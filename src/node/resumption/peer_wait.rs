//! Decides for which peers a resumed node waits, and for how long.
//!
//! Any node may have started or stopped during the suspension. So the peers are listed again while the node waits, and
//! those that were absent before get a short time to appear, as at a start.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tidegate_cluster::core::members::DEAD_MS;
use tidegate_cluster::core::view::{Cluster, Member, MemberState, SeedState};
use tokio::time::sleep;

use crate::node::catch_up::RETURN_WAIT;
use crate::node::members;

/// Interval at which the peers are listed again.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of absent peers that are dialled at once. The mesh dials the others at its own pace.
const DIALS_MAX: usize = 8;

pub(super) struct PeerWait<'c> {
    pub cluster: &'c dyn Cluster,
    /// Whether the member records were read from the database after the suspension. They show which nodes run again.
    pub has_stored_records: bool,
    /// Times at which the process started, was suspended, and resumed.
    pub started: Instant,
    pub suspended: Instant,
    pub resumed: Instant,
}

impl PeerWait<'_> {
    pub(super) fn dial_absent(&self) {
        for address in self.absent().into_iter().take(DIALS_MAX) {
            self.cluster.dial(address);
        }
    }

    /// Runs `fetch` concurrently for all peers that `is_awaited` selects. `fetch` returns whether its peer is up to
    /// date. The wait ends with the first such peer, or else when all are done. Returns whether any peer was done.
    pub(super) async fn fetch<F>(&self, is_awaited: impl Fn(&Member) -> bool, fetch: impl Fn(String) -> F) -> bool
    where
        F: Future<Output = bool>,
    {
        let mut has_ended = BTreeMap::new();
        let mut running = FuturesUnordered::new();
        loop {
            let peers = self.peers();
            for peer in peers.iter().filter(|peer| is_awaited(peer)) {
                let node_id = peer.node_id.clone();
                if !has_ended.contains_key(&node_id) {
                    has_ended.insert(node_id.clone(), false);
                    running.push(fetch(node_id.clone()).map(|is_current| (node_id, is_current)));
                }
            }

            let is_waiting = peers.iter().any(|peer| has_ended.get(&peer.node_id) == Some(&false));
            if !is_waiting && (self.resumed.elapsed() >= RETURN_WAIT || self.absent().is_empty()) {
                return has_ended.into_values().any(|has_ended| has_ended);
            }

            tokio::select! {
                Some((node_id, is_current)) = running.next() => {
                    if is_current {
                        return true;
                    }
                    has_ended.insert(node_id, true);
                }
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Whether this process already took the peer for dead before the suspension, and has not heard from it since.
    pub(super) fn was_dead(&self, peer: &Member) -> bool {
        // The age of a peer's record also includes the time before this process began to dial it.
        let silence = Duration::from_millis(peer.since_last_heard_ms).min(self.started.elapsed());
        peer.state == MemberState::Dead && silence > self.suspended.elapsed() + Duration::from_millis(DEAD_MS)
    }

    /// Returns the addresses of the peers that did not run before the suspension, and may run now.
    fn absent(&self) -> Vec<SocketAddr> {
        let dead = self.peers().into_iter().filter(|peer| self.was_dead(peer));
        let mut addresses = Vec::from_iter(dead.filter_map(|peer| peer.address.parse().ok()));
        if !self.has_stored_records {
            addresses.extend(members::departed(self.cluster.member_records(), self.suspended.elapsed()));
            addresses.extend(self.cluster.attendance().seeds_in(SeedState::Vacated));
        }
        addresses
    }

    /// Includes the members that this process knows only from their records, because it has not reached them yet.
    fn peers(&self) -> Vec<Member> {
        let others = self.cluster.attendance().view.nodes.into_iter().skip(1);
        others.filter(|peer| peer.state != MemberState::Left).collect()
    }
}
