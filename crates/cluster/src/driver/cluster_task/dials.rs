//! Resolves the seeds, and dials them and the members without a connection.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;

use crate::driver::cluster_task::{ClusterTask, as_millis};
use crate::membership::seeds::look_up;

impl ClusterTask {
    /// Dials members without a connection, as many as the transport can handle now.
    pub(super) fn dial_members(&mut self, now: Duration) {
        let max = self.mesh().dial_vacancies();
        let due = self.handle.with_state(|state| state.members.due_to_dial(max, as_millis(now)));
        for address in due.iter().filter_map(|address| address.parse().ok()) {
            self.mesh().dial(address);
        }
    }

    pub(super) fn dial_seeds(&mut self, now: Duration) {
        let alive = self.handle.with_state(|state| state.members.peers_for_seeds(as_millis(now)));
        if let Some(names) = self.seeds.due_to_look_up(alive, now) {
            let found = self.seed_addresses.clone();
            let lookups = join_all(names.into_iter().map(|name| look_up(vec![name])));
            tokio::spawn(async move { found.send(lookups.await).await });
        }
        for address in self.seeds.due_to_dial(alive, &self.membership.addresses(), now) {
            self.mesh().dial(address);
        }
    }

    /// `found` has the addresses of each seed.
    pub(super) fn on_seeds_resolved(&mut self, found: &[Vec<SocketAddr>]) {
        self.seeds.set_addresses(found.concat());

        let with_node = |address: &SocketAddr| (*address, self.mesh().node_at(*address));
        let lookups = found.iter().map(|addresses| addresses.iter().map(with_node).collect()).collect();
        self.handle.with_state(|state| state.members.seeds_resolved(lookups, self.handle.now_ms()));
        self.handle.notify_changed();
        self.tick_soon();
    }
}
