//! Finds the addresses under which services reach the same server, directly or as a target of an upstream.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Entity, Kind};

/// The usual names of this machine. The first one stands for all.
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// A host in lower case, and a port. No name is resolved, so two names of one server count as two servers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    host: String,
    pub port: u16,
}

/// The hash of a host that services may name, and their port. `None` for an upstream, which ignores the port.
pub(super) type ServiceHost = (u64, Option<u16>);

impl Address {
    pub(super) fn of_service(service: &Entity) -> Self {
        let port = value_at(&service.members(&["port"]), "port").as_u64().and_then(|port| port.try_into().ok());
        Self::new(&service.text_member("host").unwrap_or_default(), port.unwrap_or_default())
    }

    /// `None` for a target that gets no requests.
    pub(super) fn of_target(target: &Entity) -> Option<Self> {
        if *value_at(&target.members(&["weight"]), "weight") == 0 {
            return None;
        }
        let address = target.text_member("target")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Self::new(host, port.parse().ok()?))
    }

    pub(super) fn host_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.host.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the hosts of the services that reach this address: its own, and the upstreams that have it as a target.
    pub(super) fn service_hosts(&self, state: &Draft<'_>) -> BTreeSet<ServiceHost> {
        let own = [self.host.as_str()];
        let names = if self.host == LOOPBACK_NAMES[0] { &LOOPBACK_NAMES[..] } else { &own };
        let targets =
            names.iter().flat_map(|name| state.targets_at(name)).filter_map(|id| state.get(Kind::TARGETS, id));
        let equal = targets.filter(|target| Self::of_target(target).as_ref() == Some(self));
        let upstreams = equal.filter_map(|target| state.get(Kind::UPSTREAMS, target.reference("upstream")?));
        upstreams.map(|upstream| upstream_host(&upstream)).chain([(self.host_hash(), Some(self.port))]).collect()
    }

    fn new(host: &str, port: u16) -> Self {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        Self { host: if LOOPBACK_NAMES.contains(&&*host) { LOOPBACK_NAMES[0].to_owned() } else { host }, port }
    }
}

/// Returns the hosts of all services that share a server with `service`, which includes its own.
pub(super) fn hosts_beside(state: &Draft<'_>, service: &Entity) -> BTreeSet<ServiceHost> {
    match state.by_key(Kind::UPSTREAMS, "name", &service.text_member("host").unwrap_or_default()) {
        Some(upstream) => hosts_beside_upstream(state, &upstream),
        None => Address::of_service(service).service_hosts(state),
    }
}

pub(super) fn hosts_beside_upstream(state: &Draft<'_>, upstream: &Entity) -> BTreeSet<ServiceHost> {
    let targets = state.children(Kind::TARGETS, "upstream", upstream.id());
    let addresses = targets.iter().filter_map(|target| Address::of_target(target));
    addresses.flat_map(|address| address.service_hosts(state)).chain([upstream_host(upstream)]).collect()
}

pub(super) fn upstream_host(upstream: &Entity) -> ServiceHost {
    (Address::new(&upstream.text_member("name").unwrap_or_default(), 0).host_hash(), None)
}
