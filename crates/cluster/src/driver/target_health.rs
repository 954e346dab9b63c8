//! Exchanges the health of upstream targets with peers: manual changes, and failed health checks.
//!
//! A manual change is sent to all peers at once (`Cluster::send_health_change`). `HealthExchange` sends all known
//! changes to each new peer, and regularly to one peer after the other, so that a lost frame delays a change but does
//! not prevent it.
//!
//! A failed check is sent only to the peers in this node's region, which share the health checks with it
//! (`ProbeSharing`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::serving::ServedConfig;
use tidegate_proto::frame::{Frame, HealthChange, ProbeFailures, TargetHealth};
use uuid::Uuid;

use crate::core::plausibility::AHEAD_MAX_MS;
use crate::transport::Mesh;

/// Interval at which all manual changes are sent to one of the peers.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of manual changes in a frame. A change takes at most 64 bytes.
const CHANGES_PER_FRAME: usize = 1_000;

/// Sends and applies manual health changes and failed checks.
pub struct HealthExchange {
    live: Arc<dyn ServedConfig>,
    probe_sharing: Arc<ProbeSharing>,
    /// Peer to which the changes were repeated last.
    last_peer: String,
    /// Time of the next repetition, since the start of the node.
    next_repeat: Duration,
}

impl HealthExchange {
    pub fn new(live: Arc<dyn ServedConfig>, probe_sharing: Arc<ProbeSharing>) -> Self {
        Self { live, probe_sharing, last_peer: String::new(), next_repeat: REPEAT_INTERVAL }
    }

    /// Sends all manual changes that this node has to a peer.
    pub fn send_all(&self, mesh: &Mesh, peer: &str) {
        let changes: Vec<HealthChange> =
            self.live.manual_health().iter().map(|(upstream, change)| encode(*upstream, change)).collect();
        for changes in changes.chunks(CHANGES_PER_FRAME) {
            let frame = TargetHealth { changes: changes.to_vec(), extensions: Vec::new() };
            mesh.send(peer, &Frame::TargetHealth(frame));
        }
    }

    /// Sends all manual changes to the next peer if that is due.
    pub fn repeat(&mut self, mesh: &Mesh, peers: &BTreeSet<String>, now: Duration) {
        if now < self.next_repeat {
            return;
        }
        self.next_repeat = now + REPEAT_INTERVAL;
        let next = peers.iter().find(|peer| **peer > self.last_peer).or_else(|| peers.first());
        if let Some(peer) = next {
            self.send_all(mesh, peer);
            self.last_peer.clone_from(peer);
        }
    }

    /// Sends the failed checks of this node to the peers of its region.
    pub fn send_failures(&self, mesh: &Mesh) {
        let Some((failures, peers)) = self.probe_sharing.take_failures() else { return };
        let failures = failures.into_iter().map(|(upstream, address)| (upstream.into_bytes(), address)).collect();
        let frame = Frame::ProbeFailures(ProbeFailures { failures, extensions: Vec::new() });
        for peer in peers {
            mesh.send(&peer, &frame);
        }
    }

    /// Sets the peers with which the node `me` shares the checks.
    pub fn set_peers(&self, me: &str, peers: Vec<String>) {
        self.probe_sharing.set_nodes(me, peers);
    }

    /// Requests an early check of each address for which a peer reports a failed check.
    pub fn receive_failures(&self, frame: &ProbeFailures) {
        for (upstream, address) in &frame.failures {
            self.live.suspect(Uuid::from_bytes(*upstream), *address);
        }
    }

    /// Applies the changes of target health that a peer sent because users made them in its Admin API. Changes of unknown
    /// targets are ignored: the peer repeats them later. Changes ahead of the cluster's clock are ignored too, because no
    /// later change could replace them.
    pub fn receive(&self, frame: &TargetHealth, cluster_ms: u64) {
        for change in frame.changes.iter().filter(|change| change.time_ms <= cluster_ms + AHEAD_MAX_MS) {
            self.live.set_health(Uuid::from_bytes(change.upstream), decode(change));
        }
    }
}

/// Returns the form of a change in frames.
pub fn encode(upstream: Uuid, change: &ManualHealth) -> HealthChange {
    let ManualHealth { target, address, is_healthy, at_ms } = *change;
    let upstream = upstream.into_bytes();
    let target = target.into_bytes();
    HealthChange { upstream, target, address, is_healthy, time_ms: at_ms }
}

fn decode(change: &HealthChange) -> ManualHealth {
    let HealthChange { upstream: _, target, address, is_healthy, time_ms } = *change;
    ManualHealth { target: Uuid::from_bytes(target), address, is_healthy, at_ms: time_ms }
}
