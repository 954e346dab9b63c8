//! The addresses of an upstream, prepared for its algorithm. A pool never changes; a new one replaces it when the
//! configuration or a DNS response changes. Only the health of its addresses changes, which `AddressHealth` contains.

use std::hash::Hasher;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use siphasher::sip::SipHasher13;
use uuid::Uuid;

use crate::balancer::address_health::AddressHealth;
use crate::balancer::levels::{self, LevelWeight};
use crate::balancer::places::AddressPlace;
use crate::balancer::ring::{HashRing, RingMember};
use crate::balancer::wheel;

/// How the target of a request is selected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Algorithm {
    /// The addresses have turns according to their weights.
    #[default]
    RoundRobin,
    /// Requests with the same key go to the same address.
    ConsistentHashing,
    /// The address with the fewest requests in progress, relative to its weight.
    LeastConnections,
    /// The address with the shortest response time, relative to its weight.
    Latency,
    /// A cookie identifies the address. Requests without a cookie use the addresses in turn.
    StickySessions,
}

/// Options of a pool.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PoolOptions {
    pub algorithm: Algorithm,
    /// Number of slots of the hash ring.
    pub slots: u32,
    /// Percentage of the weight that must be exceeded by available addresses. Otherwise all requests are refused.
    pub threshold: f64,
    /// `None`: the region of a target does not matter.
    pub locality: Option<Locality>,
    /// Time during which an address that becomes available gets more and more requests. Zero: it gets its full part at
    /// once. Not used with `ConsistentHashing`.
    pub slow_start: Duration,
    /// Maximum number of simultaneous requests to an address.
    pub max_connections: Option<u32>,
}

/// Preference for targets near the node.
#[derive(Clone, Debug, PartialEq)]
pub struct Locality {
    /// Region of this node.
    pub own_region: Box<str>,
    /// Whether targets in other regions are never used.
    pub is_strict: bool,
}

/// A target of an upstream, as configured.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PoolTarget {
    pub id: Uuid,
    /// Host name or IP address, without brackets.
    pub host: Box<str>,
    pub port: u16,
    pub weight: u32,
    /// Whether the target is used only while no other target is available.
    pub is_failover: bool,
    /// Region in which the target runs, if it is known.
    pub region: Option<Box<str>>,
}

/// Level of addresses that never receive requests.
pub const UNUSED: u32 = u32::MAX;

/// Result of resolving the host of a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TargetResolution {
    /// The name was not resolved yet.
    Pending,
    Resolved,
    /// The reason why the target has no addresses.
    Failed(Arc<str>),
}

/// An address that receives requests while it is healthy.
#[derive(Clone, Debug)]
pub struct PoolAddress {
    pub socket: SocketAddr,
    /// Host name in the SRV record, if the address comes from one.
    pub srv_name: Option<Arc<str>>,
    /// Position in `AddressPool::targets`.
    pub target: u32,
    /// Above 0.
    pub weight: u32,
    /// Priority level; addresses of level 0 are used first. The last level has the failover targets, if there are any.
    /// `UNUSED`: the address receives no requests.
    pub level: u32,
    pub health: Arc<AddressHealth>,
}

impl PoolAddress {
    /// Returns the priority level, the first one being 0; `None` if the address never receives requests.
    pub fn priority(&self) -> Option<u32> {
        Some(self.level).filter(|level| *level != UNUSED)
    }
}

/// The addresses of an upstream.
#[derive(Debug, Default)]
pub struct AddressPool {
    pub options: PoolOptions,
    pub targets: Arc<[PoolTarget]>,
    /// For each target, whether its host was resolved.
    pub resolutions: Box<[TargetResolution]>,
    pub addresses: Box<[PoolAddress]>,
    pub(super) levels: Box<[PoolLevel]>,
    /// The places of `addresses`, at the same positions.
    pub(super) places: Box<[AddressPlace]>,
    pub(super) machines: PoolMachines,
    /// The regions of the addresses, the nearest first. Empty without `PoolOptions::locality`.
    pub(super) regions: Vec<Box<str>>,
    /// Token and position of each address, sorted by token. Empty unless the algorithm is `StickySessions`.
    tokens: Box<[(u64, u32)]>,
    /// `None` for the empty pool of an upstream that was not built yet.
    pub(super) built_at: Option<Instant>,
}

/// What replays and readiness need beyond the places of a pool's addresses.
#[derive(Debug, Default)]
pub(super) struct PoolMachines {
    /// Whether DNS has shown that the host of a target is an app on Fly.io.
    pub is_app: bool,
    /// Whether new addresses are on standby until a probe finds them ready.
    pub tracks_readiness: bool,
    /// Number of addresses at the end that belong to the app, but not to the target's host. Their level is `UNUSED`.
    pub unlisted: usize,
    /// For each address, the level that it would have if it were listed and ready.
    pub region_levels: Box<[u32]>,
}

/// The addresses of one priority level, in the form that the algorithm needs.
#[derive(Debug)]
pub(super) struct PoolLevel {
    pub is_failover: bool,
    pub order: LevelOrder,
}

#[derive(Debug)]
pub(super) enum LevelOrder {
    /// Positions of the addresses in the order in which they have turns. An address occurs as often as its weight
    /// requires.
    Turns(Box<[u32]>),
    Ring(HashRing),
    /// The address with the lowest score is next. Scores change with each request, and each worker has its own.
    Score,
}

impl AddressPool {
    /// `resolutions` has one element per target.
    pub fn new(
        options: PoolOptions,
        targets: Arc<[PoolTarget]>,
        resolutions: Box<[TargetResolution]>,
        addresses: Vec<PoolAddress>,
        regions: Vec<Box<str>>,
        now: Instant,
    ) -> Self {
        let level_count = addresses
            .iter()
            .filter(|address| address.level != UNUSED)
            .map(|address| address.level + 1)
            .max()
            .unwrap_or_default();
        let levels = (0..level_count).map(|level| level_of(&options, &targets, &addresses, level)).collect();
        let addresses = addresses.into();
        let tokens = Box::default();
        let built_at = Some(now);
        let places = Box::default();
        let machines = PoolMachines::default();
        let mut pool =
            Self { options, targets, resolutions, addresses, levels, places, machines, regions, tokens, built_at };
        if pool.options.algorithm == Algorithm::StickySessions {
            let mut tokens: Vec<_> =
                (0..).zip(&pool.addresses).map(|(at, address)| (pool.token(address), at)).collect();
            tokens.sort_unstable();
            pool.tokens = tokens.into();
        }
        pool
    }

    /// Adds the places of the addresses. No cookie selects an unlisted address.
    pub(super) fn with_places(self, places: Box<[AddressPlace]>, machines: PoolMachines) -> Self {
        let listed = self.addresses.len() - machines.unlisted;
        let tokens = self.tokens.iter().copied().filter(|(_, at)| (*at as usize) < listed).collect();
        Self { places, machines, tokens, ..self }
    }

    /// Returns the addresses to which the hosts of the targets resolve.
    pub(super) fn listed(&self) -> &[PoolAddress] {
        &self.addresses[..self.addresses.len().saturating_sub(self.machines.unlisted)]
    }

    /// Whether DNS has shown that the host of a target is an app on Fly.io.
    pub fn is_fly_app(&self) -> bool {
        self.machines.is_app
    }

    /// Whether new addresses are on standby until a probe finds them ready.
    pub fn tracks_readiness(&self) -> bool {
        self.machines.tracks_readiness
    }

    /// Returns where the address with this health runs.
    pub fn place(&self, health: &Arc<AddressHealth>) -> AddressPlace {
        let position = self.addresses.iter().position(|address| Arc::ptr_eq(&address.health, health));
        position.and_then(|at| self.places.get(at)).cloned().unwrap_or_default()
    }

    /// Whether some target was not resolved yet.
    pub fn is_pending(&self) -> bool {
        self.resolutions.contains(&TargetResolution::Pending)
    }

    /// Returns the weights of the levels. `is_available`: whether the address at a position is available.
    pub(super) fn level_weights(&self, is_available: impl Fn(usize) -> bool) -> Vec<LevelWeight> {
        let mut weights: Vec<_> = self
            .levels
            .iter()
            .map(|level| LevelWeight { is_failover: level.is_failover, ..LevelWeight::default() })
            .collect();
        for (at, address) in self.addresses.iter().enumerate() {
            if let Some(level) = weights.get_mut(address.level as usize) {
                level.total += u64::from(address.weight);
                level.available += if is_available(at) { u64::from(address.weight) } else { 0 };
            }
        }
        weights
    }

    /// Whether the upstream serves requests.
    pub fn is_healthy(&self) -> bool {
        let is_available =
            |at: usize| self.addresses.get(at).is_some_and(|address| address.health.state().is_available());
        levels::is_healthy(&self.level_weights(is_available), self.options.threshold)
    }

    /// Returns the value by which a cookie identifies an address. It is the same on all nodes of a cluster.
    pub fn token(&self, address: &PoolAddress) -> u64 {
        let mut hasher = SipHasher13::new();
        if let Some(target) = self.targets.get(address.target as usize) {
            hasher.write(target.id.as_bytes());
        }
        hasher.write(address.socket.to_string().as_bytes());
        hasher.finish()
    }

    /// Returns the position of the address with this token.
    pub(super) fn by_token(&self, token: u64) -> Option<u32> {
        let at = self.tokens.binary_search_by_key(&token, |(token, _)| *token).ok()?;
        self.tokens.get(at).map(|(_, address)| *address)
    }
}

/// Prepares the addresses of one priority level for the algorithm.
fn level_of(options: &PoolOptions, targets: &[PoolTarget], addresses: &[PoolAddress], level: u32) -> PoolLevel {
    let members = || (0_u32..).zip(addresses).filter(move |(_, address)| address.level == level);
    let target = |address: &PoolAddress| targets.get(address.target as usize);
    let order = match options.algorithm {
        Algorithm::RoundRobin | Algorithm::StickySessions => {
            let members: Vec<_> = members().map(|(at, address)| (at, address.weight)).collect();
            LevelOrder::Turns(wheel::turns(&members))
        }
        Algorithm::LeastConnections | Algorithm::Latency => LevelOrder::Score,
        Algorithm::ConsistentHashing => {
            let mut sorted: Vec<_> = members().collect();
            sorted.sort_by_cached_key(|(_, address)| {
                (target(address).map(|target| (&*target.host, target.port)), address.socket.to_string())
            });
            let member = |(at, address): &(u32, &PoolAddress)| RingMember {
                address: *at,
                host: match &address.srv_name {
                    Some(name) => name.to_string(),
                    None => address.socket.ip().to_string(),
                },
                port: address.socket.port(),
                weight: address.weight,
            };
            let members: Vec<_> = sorted.iter().map(member).collect();
            LevelOrder::Ring(HashRing::new(options.slots, targets.len(), &members))
        }
    };
    let is_failover = members().any(|(_, address)| target(address).is_some_and(|target| target.is_failover));
    PoolLevel { is_failover, order }
}
