//! Passes the routes of `Members` to the parts that use them: calls, counts, gossip and forwarded writes.

use crate::driver::cluster_task::ClusterTask;

impl ClusterTask {
    /// Applies the current routes. Cheap enough to call after every heartbeat.
    pub(super) fn follow_routes(&mut self) {
        let routes = self.handle.with_state(|state| {
            let routes = state.members.routes();
            for (peer, route) in &routes.0 {
                state.positions.record_peer(peer, route.revision, route.digest);
            }
            routes
        });
        let before = self.mesh().routes();
        if routes.0.is_empty() && before.0.is_empty() {
            return;
        }

        // The database of a connected peer is compared directly.
        for peer in before.0.keys().chain(routes.0.keys()).filter(|peer| !self.connected.contains(*peer)) {
            self.storage.set_shares_database(peer, routes.0.get(peer).is_some_and(|route| route.shares_database));
        }
        self.handle.limit_sync.set_upstreams(routes.upstreams());
        self.mesh().set_routes(routes);
    }

    /// Lets gossip use the links that carry routes.
    pub(super) fn route_gossip(&self) {
        self.membership.set_bridges(self.handle.with_state(|state| state.members.neighbours_on_routes()));
    }
}
