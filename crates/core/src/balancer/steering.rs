//! Selects addresses by the headers with which a client asks for a region or a Machine, such as `fly-prefer-region`.
//!
//! The values are only compared with the addresses that a pool has. They cause no DNS query and no waiting.

use std::net::SocketAddr;

use tidegate_base::order::Order;

use crate::balancer::candidates::{Candidate, HostMembership, candidates};
use crate::balancer::pool::AddressPool;

/// Where a client wants its request to go. Lists have regions or areas, the best first.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Steering {
    pub preferred_regions: Vec<String>,
    pub preferred_instance: Option<String>,
    pub forced_regions: Vec<String>,
    pub forced_instance: Option<String>,
}

/// The result of steering.
#[derive(Debug)]
pub struct SteeredAddresses {
    /// The best first. Empty if no address fits.
    pub addresses: Vec<SocketAddr>,
    /// Whether the first address is the preferred instance.
    pub has_preferred_instance: bool,
}

impl Steering {
    /// Whether the request must fail if no address fits.
    pub fn is_forced(&self) -> bool {
        self.forced_instance.is_some() || !self.forced_regions.is_empty()
    }

    /// Returns the addresses to try. `seed` differs between requests.
    pub fn addresses(&self, pool: &AddressPool, seed: u32) -> SteeredAddresses {
        let is_preferred = |it: &Candidate<'_>| self.preferred_instance.as_ref() == Some(&it.instance);
        let preference =
            |it: &Candidate<'_>| it.position_in(&self.preferred_regions).filter(|_| !self.preferred_regions.is_empty());
        let key = |it: &Candidate<'_>| {
            let region = (preference(it).unwrap_or(usize::MAX), it.position_in(&self.forced_regions));
            (it.is_on_standby, !is_preferred(it), region)
        };
        let mut all = candidates(pool, seed);
        all.retain(|it| self.allows(it));
        all.order_by(|one, other| key(one).cmp(&key(other)));

        let fits = all.first().is_some_and(|it| self.is_forced() || is_preferred(it) || preference(it).is_some());
        if !fits {
            all.clear();
        }
        SteeredAddresses {
            addresses: all.iter().map(|it| it.address.socket).collect(),
            has_preferred_instance: all.first().is_some_and(is_preferred),
        }
    }

    /// A client reaches no address that the operator has kept from ordinary requests.
    fn allows(&self, candidate: &Candidate<'_>) -> bool {
        candidate.is_usable()
            && candidate.membership <= HostMembership::Eligible
            && !candidate.target.is_failover
            && candidate.position_in(&self.forced_regions).is_some()
            && self.forced_instance.as_ref().is_none_or(|id| *id == candidate.instance)
    }
}
