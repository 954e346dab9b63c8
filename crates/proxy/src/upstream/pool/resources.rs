//! The resources that the pools of HTTP/1 and HTTP/2 share.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use tidegate_core::listen::socket_budget::SOCKETS;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::connection_waits::ConnectionWaits;
use tidegate_snapshot::live::LiveSnapshot;

use crate::shedding::borrowing::CommonSockets;
use crate::upstream::connection_count::UpstreamConnectionCount;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::keepalive::recipe::SpareRecipe;
use crate::upstream::keepalive::times::{ServerTable, SharedTimes};
use crate::upstream::pool::spare_table::SpareTable;
use crate::upstream::resolve::NameResolver;
use crate::upstream::tls::TlsClientConfigs;

/// The part of the pools that the workers of a node share.
#[derive(Clone, Default)]
pub(crate) struct NodePools {
    pub servers: ServerTable,
    pub spares: Arc<Mutex<SpareTable>>,
    pub sockets: Arc<CommonSockets>,
    /// Number of workers.
    pub workers: usize,
    /// Whether connections are opened in advance.
    pub warms: bool,
    pub live: Arc<LiveSnapshot>,
    pub traffic: Arc<Traffic>,
}

/// The resources of one worker's pools.
pub(in crate::upstream) struct PoolResources {
    pub node: NodePools,
    pub names: Rc<NameResolver>,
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

    /// Whether a request of the recipe's service could still go to `address`. An address that DNS has dropped may belong
    /// to someone else. Like a request, this renews an expired name.
    pub async fn is_listed(&self, recipe: &SpareRecipe, address: SocketAddr) -> bool {
        let Some(service) = recipe.service() else { return false };
        let Some(host) = service.host() else {
            let pool = service.upstream().map(|upstream| upstream.pool.current());
            return pool.is_some_and(|pool| pool.addresses.iter().any(|listed| listed.socket == address));
        };
        if host.parse::<IpAddr>().is_ok() {
            return true;
        }

        let listed = self.names.addresses(host).await.unwrap_or_default();
        listed.iter().any(|it| it.ip == address.ip() && it.port.is_none_or(|port| port == address.port()))
    }

    /// Returns the number of further spares for which the worker has files that no request is likely to need. `None`: it
    /// keeps no spares of this recipe, or it drains and has dropped its customers.
    pub fn room_for_spares(&self, recipe: &SpareRecipe) -> Option<usize> {
        self.connection_count.left_of_half().filter(|_| {
            self.node.warms
                && !SOCKETS.is_scarce()
                && self
                    .node
                    .live
                    .load()
                    .is_some_and(|snapshot| snapshot.has_customers() && recipe.is_valid_in(&snapshot))
        })
    }
}
