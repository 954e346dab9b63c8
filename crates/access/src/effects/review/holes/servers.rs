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

    fn new(host: &str, port: u16) -> Self {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        Self { host: if LOOPBACK_NAMES.contains(&&*host) { LOOPBACK_NAMES[0].to_owned() } else { host }, port }
    }
}

/// Returns the hosts of all services that share a server with `service`, which includes its own.
pub(super) fn hosts_beside(state: &Draft<'_>, service: &Entity) -> BTreeSet<ServiceHost> {
    match state.by_key(Kind::UPSTREAMS, "name", &service.text_member("host").unwrap_or_default()) {
        Some(upstream) => hosts_beside_upstream(state, &upstream),
        None => hosts_reaching(state, &BTreeSet::from([Address::of_service(service)])),
    }
}

pub(super) fn hosts_beside_upstream(state: &Draft<'_>, upstream: &Entity) -> BTreeSet<ServiceHost> {
    let targets = state.children(Kind::TARGETS, "upstream", upstream.id());
    let mut hosts = hosts_reaching(state, &targets.iter().filter_map(|target| Address::of_target(target)).collect());
    hosts.insert(upstream_host(upstream));
    hosts
}

/// Returns the hosts of the services that reach one of these addresses: directly, or through an upstream with that target.
pub(super) fn hosts_reaching(state: &Draft<'_>, addresses: &BTreeSet<Address>) -> BTreeSet<ServiceHost> {
    // Many targets can share a host, so each host is looked up only once.
    let mut names = BTreeSet::from_iter(addresses.iter().map(|address| address.host.as_str()));
    if names.contains(LOOPBACK_NAMES[0]) {
        names.extend(LOOPBACK_NAMES);
    }
    let targets =
        names.into_iter().flat_map(|name| state.targets_at(name)).filter_map(|id| state.get(Kind::TARGETS, id));
    let equal = targets.filter(|target| Address::of_target(target).is_some_and(|it| addresses.contains(&it)));
    let upstreams = BTreeSet::from_iter(equal.filter_map(|target| target.reference("upstream")));

    let of_upstreams =
        upstreams.into_iter().filter_map(|id| state.get(Kind::UPSTREAMS, id)).map(|it| upstream_host(&it));
    of_upstreams.chain(addresses.iter().map(|address| (address.host_hash(), Some(address.port)))).collect()
}

pub(super) fn upstream_host(upstream: &Entity) -> ServiceHost {
    (Address::new(&upstream.text_member("name").unwrap_or_default(), 0).host_hash(), None)
}
