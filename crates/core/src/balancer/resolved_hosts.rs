//! The addresses of an upstream's targets, from the results of resolving their host names.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hashbrown::HashMap;

use crate::balancer::manual_health::ManualChanges;
use crate::balancer::places::AppPlaces;
use crate::balancer::pool::{PoolOptions, PoolTarget, TargetResolution};

/// An address of a host name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostAddress {
    pub ip: IpAddr,
    /// Port from an SRV record, which replaces that of the target.
    pub port: Option<u16>,
    /// Weight from an SRV record, which replaces that of the target.
    pub weight: Option<u32>,
    /// Host name in the SRV record, to which the address belongs.
    pub srv_name: Option<Arc<str>>,
}

impl From<IpAddr> for HostAddress {
    fn from(ip: IpAddr) -> Self {
        Self { ip, port: None, weight: None, srv_name: None }
    }
}

/// The addresses of a host, sorted, or the reason why there are none.
pub type HostResult = Result<Arc<[HostAddress]>, Arc<str>>;

/// Everything that determines a pool, except for the results of health checks.
#[derive(Default)]
pub(super) struct PoolSources {
    pub options: PoolOptions,
    pub targets: Arc<[PoolTarget]>,
    /// Results for the host names of the targets. A name without an entry was not resolved yet.
    pub hosts: HashMap<Box<str>, HostResult, foldhash::fast::RandomState>,
    /// The places of the addresses of those host names that are apps on Fly.io.
    pub places: HashMap<Box<str>, AppPlaces, foldhash::fast::RandomState>,
    pub manual_changes: ManualChanges,
    /// Whether available addresses get active checks.
    pub is_probed: bool,
}

/// An address that will be in the pool.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SourceAddress<'a> {
    pub host: &'a str,
    /// Host name in the SRV record, if the address comes from one.
    pub srv_name: Option<&'a Arc<str>>,
    /// Position in `PoolSources::targets`.
    pub target: u32,
    pub socket: SocketAddr,
    pub weight: u32,
}

impl PoolSources {
    /// Returns the addresses of all targets with a weight above 0, and the state of each target.
    pub fn addresses(&self) -> (Vec<SourceAddress<'_>>, Vec<TargetResolution>) {
        let mut addresses = Vec::new();
        let resolutions = (0..).zip(self.targets.iter()).map(|(number, target)| {
            let mut add = |ip, port: Option<u16>, weight: Option<u32>, srv_name| {
                if target.weight > 0 {
                    let socket = SocketAddr::new(ip, port.unwrap_or(target.port));
                    let weight = weight.unwrap_or(target.weight).max(1);
                    addresses.push(SourceAddress { host: &target.host, srv_name, target: number, socket, weight });
                }
            };
            match (target.host.parse(), self.hosts.get(&target.host)) {
                (Ok(ip), _) => add(ip, None, None, None),
                (Err(_), Some(Ok(found))) => {
                    found.iter().for_each(|found| add(found.ip, found.port, found.weight, found.srv_name.as_ref()));
                }
                (Err(_), Some(Err(reason))) => return TargetResolution::Failed(Arc::clone(reason)),
                (Err(_), None) => return TargetResolution::Pending,
            }
            TargetResolution::Resolved
        });
        let resolutions = resolutions.collect();
        (addresses, resolutions)
    }

    /// Returns the only target with its places, if it is an app on Fly.io.
    pub fn only_app(&self) -> Option<(&PoolTarget, &AppPlaces)> {
        let [target] = &*self.targets else { return None };
        Some((target, self.places.get(&target.host)?))
    }

    /// Returns the Machines of `only_app` that are not among the `listed` addresses.
    pub fn unlisted(&self, listed: &[SourceAddress<'_>]) -> Vec<SourceAddress<'_>> {
        let Some((target, places)) = self.only_app().filter(|(target, _)| target.weight > 0) else { return Vec::new() };
        let mut ips: Vec<IpAddr> = places.keys().copied().collect();
        ips.retain(|ip| listed.iter().all(|address| address.socket.ip() != *ip));
        ips.sort_unstable();

        let address = |ip| {
            let socket = SocketAddr::new(ip, target.port);
            SourceAddress { host: &target.host, srv_name: None, target: 0, socket, weight: target.weight }
        };
        ips.into_iter().map(address).collect()
    }

    /// Returns the host names of the targets.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.targets.iter().map(|target| &*target.host).filter(|host| host.parse::<IpAddr>().is_err())
    }
}
