//! The addresses of a pool, with the names by which replays and the headers of clients select them.

use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_entity::syntax::fly_names::area_includes;

use crate::balancer::pool::{AddressPool, PoolAddress, PoolTarget, UNUSED};
use crate::balancer::xxhash32::xxhash32;

/// An address with its names.
pub(super) struct Candidate<'a> {
    pub address: &'a PoolAddress,
    pub target: &'a PoolTarget,
    pub region: Arc<str>,
    /// The id of the Machine, or else of the target.
    pub instance: String,
    /// The level of the address's region; `UNUSED` if the locality or the algorithm excludes the address.
    pub level: u32,
    pub membership: HostMembership,
    pub is_on_standby: bool,
}

/// How an address relates to the host of its target. All addresses belong to the app of that host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HostMembership {
    /// The host resolves to the address.
    Listed,
    /// The host can stand for any Machine, as `APP.internal` and `top1.nearest.of.APP.internal` do.
    Eligible,
    /// The host names another region or Machine.
    OtherPlace,
    /// The host names a group by process or metadata. Other Machines may run another program.
    OtherGroup,
}

/// Returns all addresses, the nearest first and those on standby last. Each of equal distance comes first in proportion
/// to its weight. `seed` differs between requests.
pub(super) fn candidates(pool: &AddressPool, seed: u32) -> Vec<Candidate<'_>> {
    let with_turn = |at: usize| {
        let candidate = Candidate::new(pool, at)?;
        let draw = xxhash32([seed.to_le_bytes(), (at as u32).to_le_bytes()].as_flattened());
        let turn = -((f64::from(draw) + 1.0) / 2_f64.powi(32)).ln() / f64::from(candidate.address.weight);
        Some((turn, candidate))
    };
    let mut all: Vec<_> = (0..pool.addresses.len()).filter_map(with_turn).collect();
    let key = |it: &Candidate<'_>| (it.is_on_standby, it.level, it.membership);
    all.order_by(|(turn, one), (other_turn, other)| key(one).cmp(&key(other)).then(turn.total_cmp(other_turn)));
    all.into_iter().map(|(_, candidate)| candidate).collect()
}

impl<'a> Candidate<'a> {
    /// Returns the address at a position of the pool.
    pub fn new(pool: &'a AddressPool, at: usize) -> Option<Self> {
        let address = pool.addresses.get(at)?;
        let target = pool.targets.get(address.target as usize)?;
        let place = pool.places.get(at)?;
        Some(Self {
            address,
            target,
            region: place.region.clone().unwrap_or_default(),
            instance: place.machine.as_deref().map_or_else(|| target.id.to_string(), str::to_owned),
            level: *pool.machines.region_levels.get(at)?,
            membership: if at < pool.listed().len() { HostMembership::Listed } else { unlisted_in(&target.host) },
            is_on_standby: address.health.is_on_standby(),
        })
    }

    /// Returns the position of the first area that has this address. Without areas, all addresses have position 0.
    pub fn position_in(&self, areas: &[String]) -> Option<usize> {
        match areas {
            [] => Some(0),
            areas => areas.iter().position(|area| area_includes(area, &self.region)),
        }
    }

    pub fn is_usable(&self) -> bool {
        self.level != UNUSED && self.address.health.state().is_available()
    }

    pub fn is_ready(&self) -> bool {
        self.is_usable() && !self.is_on_standby
    }
}

/// Returns the membership of a Machine that the host of its app does not resolve to.
fn unlisted_in(host: &str) -> HostMembership {
    let mut before_app = host.trim_end_matches('.').rsplit('.').skip(2);
    match before_app.next() {
        None | Some("global" | "of") => HostMembership::Eligible,
        Some("process" | "_metadata") => HostMembership::OtherGroup,
        Some(_) => HostMembership::OtherPlace,
    }
}
