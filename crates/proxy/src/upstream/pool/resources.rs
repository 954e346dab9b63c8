//! The resources that the pools of HTTP/1 and HTTP/2 share.

use std::rc::Rc;
use std::sync::Arc;

use tidegate_core::listen::socket_budget::SOCKETS;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::connection_waits::ConnectionWaits;
use tidegate_snapshot::live::LiveSnapshot;

use crate::upstream::connection_count::UpstreamConnectionCount;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::keepalive::recipe::SpareRecipe;
use crate::upstream::keepalive::times::{ServerTable, SharedTimes};
use crate::upstream::tls::TlsClientConfigs;

/// The part of the pools that the workers of a node share.
#[derive(Clone, Default)]
pub(crate) struct NodePools {
    pub servers: ServerTable,
    /// Whether connections are opened in advance.
    pub warms: bool,
    pub live: Arc<LiveSnapshot>,
    pub traffic: Arc<Traffic>,
}

/// The resources of one worker's pools.
pub(in crate::upstream) struct PoolResources {
    pub node: NodePools,
    pub tls: Rc<TlsClientConfigs>,
    pub connection_count: Rc<UpstreamConnectionCount>,
}

impl PoolResources {
    pub fn times_of(&self, key: &ConnectionKey) -> SharedTimes {
        self.node.servers.times_of(key.address, key.tls.as_ref().map_or("", |tls| &tls.name))
    }

    pub fn counts(&self) -> &ConnectionWaits {
        self.node.traffic.connection_waits()
    }

    /// Returns the number of further spares for which the worker has files that no request is likely to need. `None`: it
    /// keeps no spares of this recipe.
    pub fn room_for_spares(&self, recipe: &SpareRecipe) -> Option<usize> {
        self.connection_count.left_of_half().filter(|_| {
            self.node.warms
                && !SOCKETS.is_scarce()
                && self.node.live.load().is_some_and(|snapshot| recipe.is_valid_in(&snapshot))
        })
    }
}
