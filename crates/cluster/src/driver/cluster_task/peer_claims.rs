//! Checks what peers claim about transactions, before `Replica` processes it: transactions in the name of this node,
//! and changes with timestamps in the future.

use std::time::Duration;

use tidegate_proto::VersionVector;
use tidegate_proto::frame::Spans;

use crate::core::members::MemberEvent;
use crate::core::plausibility::{RETRY_MS, remove_future_spans};
use crate::core::replica::ReplicaInput;
use crate::driver::cluster_task::ClusterTask;
use crate::driver::storage_queue::StorageJob;

/// Minimum time between two log lines about changes with timestamps in the future.
const FUTURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

impl ClusterTask {
    /// Checks the version vector in a frame of `peer`. Returns the origin of this process if the peer has more of its
    /// transactions than this process wrote.
    pub(super) fn check_origin(&mut self, peer: &str, vector: &VersionVector) -> Option<String> {
        self.handle.with_state(|state| state.members.vector_received(peer, vector));
        let origin = self.storage.compare_origins(peer, vector)?;
        if self.contested_origin.as_ref() != Some(&origin) {
            self.mesh().count_violation("transactions in the name of another node");
            tracing::warn!(
                peer,
                origin,
                "a peer has transactions of this node that this node did not write: another member sent them; writing \
                 this node's changes again"
            );
            self.storage_queue.push(StorageJob::RenewOrigin(origin.clone()));
            self.contested_origin = Some(origin.clone());
        }
        Some(origin)
    }

    pub(super) fn on_spans(&mut self, peer: String, mut spans: Spans) {
        if let Some(origin) = self.check_origin(&peer, &spans.vector) {
            spans.spans.retain(|span| span.origin != origin);
        }
        self.storage.record_sender(&peer, &spans.spans);
        let ahead_ms = remove_future_spans(&mut spans.spans, self.cluster_ms());
        if ahead_ms.is_some() {
            // Without the number of the pull, the rest of the frame does not count as a useless answer.
            spans.extensions.clear();
        }
        self.update_members(MemberEvent::transactions(&peer, &spans));
        self.step_replica(ReplicaInput::Spans { peer: peer.clone(), spans });
        if let Some(ahead_ms) = ahead_ms {
            self.report_future_changes(&peer, ahead_ms);
            self.step_replica(ReplicaInput::Busy { peer, retry_after_ms: RETRY_MS });
        }
    }

    /// Counts and logs changes of a peer that are ahead of the cluster's clock.
    pub(super) fn report_future_changes(&mut self, peer: &str, ahead_ms: u64) {
        self.mesh().count_violation("timestamp in the future");
        let now = self.handle.now();
        if self.next_future_log <= now {
            self.next_future_log = now + FUTURE_LOG_INTERVAL;
            tracing::warn!(
                peer,
                ahead_ms,
                "changes with timestamps in the future are left out for now: check the clock of the node that wrote them"
            );
        }
    }

    /// Returns the current Unix time in ms according to the median of all members' clocks.
    pub(super) fn cluster_ms(&self) -> u64 {
        self.handle.with_clock(|state, _, unix_ms| unix_ms.saturating_add_signed(state.clock.skew_ms()))
    }

    /// Reports the cluster's clock and the versions of the members to the storage.
    pub(super) fn update_storage_peers(&self) {
        let (skew_ms, has_one_version) =
            self.handle.with_clock(|state, _, _| (state.clock.skew_ms(), state.members.has_one_version()));
        self.storage.update_peers(skew_ms, has_one_version);
    }
}
