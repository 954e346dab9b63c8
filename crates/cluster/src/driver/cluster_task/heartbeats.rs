//! Completes and sends the heartbeats of this node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_base::order::Order;
use tidegate_proto::frame::Frame;

use crate::core::clock_sync::CLOCK_CLAIM;
use crate::driver::cluster_task::ClusterTask;

impl ClusterTask {
    /// Sends the heartbeats that are due.
    pub(super) fn send_heartbeats(&mut self) {
        self.refresh_own_database();
        let now_ms = self.handle.now_ms();
        let (heartbeats, wake_ms) = self.handle.with_clock(|state, _, unix_ms| {
            state.members.set_starting(!self.announced.serves() || self.handle.is_outdated.load(Ordering::SeqCst));
            let mut heartbeats = state.members.due_heartbeats(now_ms, unix_ms);
            for (peer, heartbeat) in &mut heartbeats {
                state.positions.add_acknowledgement(peer, self.announced.vector(), heartbeat);
                state.databases.iter().for_each(|databases| databases.add_claim(peer, heartbeat));
                heartbeat.extensions.push((CLOCK_CLAIM, state.clock.claim(unix_ms).to_bytes()));
                heartbeat.extensions.order_by_key(|(number, _)| *number);
            }
            (heartbeats, state.members.wake_ms())
        });
        self.next_heartbeat = Duration::from_millis(wake_ms);
        for (peer, heartbeat) in heartbeats {
            self.mesh().send(&peer, &Frame::Heartbeat(heartbeat));
        }
    }
}
