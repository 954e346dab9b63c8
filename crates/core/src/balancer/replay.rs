//! Replays: a service answers with `fly-replay` instead of handling a request, and the gateway repeats the request at
//! another address of the same upstream, as the proxy of Fly.io would.
//!
//! A [`ReplayChain`] turns each [`Replay`] into the addresses to try. An address that has asked is not tried again,
//! unless a better choice is missing, and then only once. So every chain ends.

use std::net::SocketAddr;
use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_entity::syntax::fly_names::{app_of, area_includes};
use tidegate_entity::syntax::fly_replay::{Fallback, Replay};

use crate::balancer::pool::{AddressPool, PoolAddress, UNUSED};
use crate::balancer::xxhash32::xxhash32;

/// Maximum number of replays of one request, as on Fly.io.
const REPLAYS_MAX: usize = 10;

/// The addresses that have asked for a replay of one request.
#[derive(Debug)]
pub struct ReplayChain {
    askers: Vec<SocketAddr>,
    /// Differs between requests, and orders the addresses of equal distance.
    seed: u32,
}

/// How a replay is tried. The next list of addresses is used if none of the previous one was reached.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReplayPlan {
    /// The addresses of `prefer_instance`.
    pub preferred: Vec<SocketAddr>,
    /// The other addresses that fit, the best first.
    pub fitting: Vec<SocketAddr>,
    /// The addresses of `fallback`.
    pub fallback: Vec<SocketAddr>,
    /// Instance id and region of the address that asked for the replay, for `fly-replay-src`.
    pub source: (String, Arc<str>),
}

/// An address with the names by which a replay can select it.
struct Candidate<'a> {
    address: &'a PoolAddress,
    host: &'a str,
    region: Arc<str>,
    /// The id of the Machine, or else of the target.
    instance: String,
}

impl ReplayChain {
    pub fn new(seed: u32) -> Self {
        Self { askers: Vec::new(), seed }
    }

    /// Plans the replay that the address `asker` has asked for. The error is the cause, for the client and the log.
    pub fn plan(&mut self, replay: &Replay, asker: SocketAddr, pool: &AddressPool) -> Result<ReplayPlan, String> {
        self.askers.push(asker);
        if self.askers.len() > REPLAYS_MAX {
            return Err(format!("it is a loop: the request was replayed {REPLAYS_MAX} times"));
        }
        let all = self.candidates(pool);
        let source = all.iter().find(|candidate| candidate.address.socket == asker);
        if let Some(app) = &replay.app
            && !all.iter().any(|candidate| app_of(candidate.host) == Some(app))
        {
            return Err(format!("it names the app '{app}', and only targets of this service are followed"));
        }
        let mut named: Vec<_> = all.iter().filter_map(|it| Some((it.rank(replay)?, it))).collect();
        named.order_by(|(one, _), (other, _)| one.cmp(other));
        let is_preferred = |it: &Candidate<'_>| replay.prefer_instance.as_ref() == Some(&it.instance);
        let may_get = |it: &Candidate<'_>, is_first_choice: bool| match self.times_asked(it) {
            _ if !it.is_usable() => false,
            0 => true,
            times => times == 1 && !is_first_choice && !replay.elsewhere,
        };
        let fitting = named
            .iter()
            .filter(|(rank, it)| !is_preferred(it) && may_get(it, *rank == 0 && replay.prefer_instance.is_none()));
        let is_asker = |it: &&Candidate<'_>| it.address.socket == asker;
        let others = all.iter().filter(|it| replay.fallback == Some(Fallback::PreferSelf) && !is_asker(it));
        let fallback = source.filter(|_| replay.fallback.is_some()).into_iter().chain(others);
        let plan = ReplayPlan {
            preferred: sockets(all.iter().filter(|it| is_preferred(it) && may_get(it, true))),
            fitting: sockets(fitting.map(|(_, it)| *it)),
            fallback: sockets(fallback.filter(|it| it.is_usable())),
            source: source.map(|it| (it.instance.clone(), Arc::clone(&it.region))).unwrap_or_default(),
        };
        if plan.preferred.len() + plan.fitting.len() + plan.fallback.len() > 0 {
            return Ok(plan);
        }
        let wanted = replay.wanted();
        Err(match named.iter().map(|(_, it)| it).find(|it| it.address.level != UNUSED) {
            None if named.is_empty() => format!("the service has no target {wanted}"),
            None => format!(
                "the targets {wanted} are not used, because the tag locality:region or the algorithm excludes them"
            ),
            Some(_) if named.iter().any(|(_, it)| self.times_asked(it) > 0) => {
                format!("it is a loop: each available target {wanted} has itself asked for a replay")
            }
            Some(_) => format!("no target {wanted} is healthy"),
        })
    }

    /// Returns all addresses, the nearest first. Each of equal distance comes first in proportion to its weight.
    fn candidates<'a>(&self, pool: &'a AddressPool) -> Vec<Candidate<'a>> {
        let candidate = |(at, address): (usize, &'a PoolAddress)| {
            let target = pool.targets.get(address.target as usize)?;
            let place = pool.places.get(at)?.clone();
            let instance = place.machine.as_deref().map_or_else(|| target.id.to_string(), str::to_owned);
            let draw = xxhash32(&[self.seed.to_le_bytes(), (at as u32).to_le_bytes()].concat());
            let turn = -((f64::from(draw) + 1.0) / 2_f64.powi(32)).ln() / f64::from(address.weight);
            Some((turn, Candidate { address, host: &target.host, region: place.region.unwrap_or_default(), instance }))
        };
        let mut all: Vec<_> = pool.addresses.iter().enumerate().filter_map(candidate).collect();
        all.order_by(|(turn, one), (other_turn, other)| {
            one.address.level.cmp(&other.address.level).then(turn.total_cmp(other_turn))
        });
        all.into_iter().map(|(_, candidate)| candidate).collect()
    }

    fn times_asked(&self, candidate: &Candidate<'_>) -> usize {
        self.askers.iter().filter(|asker| **asker == candidate.address.socket).count()
    }
}

impl Candidate<'_> {
    /// Returns the position of the first of the replay's regions that has this address; `None` if it does not fit.
    fn rank(&self, replay: &Replay) -> Option<usize> {
        let fits = replay.app.as_deref().is_none_or(|app| app_of(self.host) == Some(app))
            && replay.instance.as_ref().is_none_or(|instance| *instance == self.instance);
        match &replay.regions[..] {
            _ if !fits => None,
            [] => Some(0),
            areas => areas.iter().position(|area| area_includes(area, &self.region)),
        }
    }

    fn is_usable(&self) -> bool {
        self.address.level != UNUSED && self.address.health.state().is_available()
    }
}

fn sockets<'a>(candidates: impl Iterator<Item = &'a Candidate<'a>>) -> Vec<SocketAddr> {
    candidates.map(|candidate| candidate.address.socket).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::IpAddr;
    use std::time::{Duration, Instant};

    use proptest::prelude::*;

    use super::*;
    use crate::balancer::places::AddressPlace;
    use crate::balancer::pool::{Locality, PoolOptions, PoolTarget};
    use crate::balancer::shared_pool::SharedPool;

    /// The regions of the Machines m0 to m4, and their distances in ms.
    const MACHINES: [(&str, u64); 5] = [("fra", 1), ("fra", 1), ("ams", 9), ("iad", 90), ("syd", 280)];

    fn socket(machine: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, machine], 80))
    }

    /// Returns the pool of `shop.internal` on a node in fra.
    fn shop(is_strict: bool, unhealthy: &[u8]) -> Arc<AddressPool> {
        let (shared, now, host) = (SharedPool::default(), Instant::now(), "shop.internal");
        let locality = Some(Locality { own_region: "fra".into(), is_strict });
        let target = PoolTarget { host: host.into(), port: 80, weight: 1, ..PoolTarget::default() };
        shared.configure(PoolOptions { locality, ..PoolOptions::default() }, [target].into(), now);
        let place = |(at, (region, _)): (u8, (&str, u64))| {
            (socket(at).ip(), AddressPlace { region: Some(region.into()), machine: Some(format!("m{at}").into()) })
        };
        shared.set_places(host, Some((0..).zip(MACHINES).map(place).collect()), now);
        shared.set_addresses(vec![(host.into(), Ok((0..5).map(|at| socket(at).ip().into()).collect()))], now);
        for ((at, address), (_, ms)) in (0..).zip(&shared.current().addresses).zip(MACHINES) {
            address.health.record_connect_time(Duration::from_millis(ms));
            address.health.set_manually(!unhealthy.contains(&at), 1);
        }
        shared.update_distances(now);
        shared.current()
    }

    /// Returns the lists of a plan as in `3|2 4|0`, or the cause.
    fn plan(chain: &mut ReplayChain, header: &str, asker: u8, pool: &AddressPool) -> String {
        let last = |socket: &SocketAddr| match socket.ip() {
            IpAddr::V4(ip) => ip.octets()[3].to_string(),
            IpAddr::V6(_) => unreachable!(),
        };
        let shown = |list: Vec<SocketAddr>| list.iter().map(last).collect::<Vec<_>>().join(" ");
        let plan = chain.plan(&Replay::from_header(header.as_bytes()).unwrap(), socket(asker), pool);
        plan.map_or_else(|cause| cause, |plan| [plan.preferred, plan.fitting, plan.fallback].map(shown).join("|"))
    }

    #[test]
    fn a_replay_selects_the_addresses_that_fly_would() {
        let table = [
            ("region=iad", &[][..], "|3|"),
            ("region=fra", &[], "|1|"),
            ("region=\"syd,us,eu\";elsewhere=true", &[], "|4 3 1 2|"),
            ("region=\"iad,any\"", &[1, 3], "|0 2 4|"),
            ("instance=m4;app=shop", &[], "|4|"),
            ("elsewhere=true", &[], "|1 2 3 4|"),
            ("prefer_instance=m3;region=apac", &[], "3|4|"),
            ("prefer_instance=m3", &[1, 2, 3], "|0 4|"),
            ("region=gru;fallback=force_self", &[], "||0"),
            ("region=iad;fallback=prefer_self", &[4], "|3|0 1 2 3"),
            (
                "instance=m0",
                &[],
                "it is a loop: each available target with the instance m0 has itself asked for a replay",
            ),
            ("region=gru", &[], "the service has no target in the region gru"),
            ("region=iad;instance=m4", &[], "the service has no target with the instance m4 in the region iad"),
            ("region=iad", &[3], "no target in the region iad is healthy"),
            ("app=billing", &[], "it names the app 'billing', and only targets of this service are followed"),
        ];
        for (header, unhealthy, expected) in table {
            assert_eq!(plan(&mut ReplayChain::new(1), header, 0, &shop(false, unhealthy)), expected, "{header}");
        }
        assert!(plan(&mut ReplayChain::new(1), "region=iad", 0, &shop(true, &[])).contains("locality:region"));
    }

    #[test]
    fn the_addresses_of_a_region_share_its_replays() {
        let pool = shop(false, &[]);
        let firsts = (0..1_000).filter(|seed| plan(&mut ReplayChain::new(*seed), "region=fra", 4, &pool) == "|0 1|");
        assert!((450..550).contains(&firsts.count()));
    }

    proptest! {
        #[test]
        fn no_address_gets_a_request_more_than_twice(
            headers in prop::array::uniform5("region=\"(fra|iad|eu)(,any)?\"|(prefer_)?instance=m[0-5]|elsewhere=true"),
            unhealthy in prop::collection::vec(0..5_u8, 0..3),
            seed: u32,
        ) {
            let (pool, mut chain, mut path) = (shop(false, &unhealthy), ReplayChain::new(seed), vec![0]);
            loop {
                let asker = *path.last().unwrap();
                let replay = Replay::from_header(headers[usize::from(asker)].as_bytes()).unwrap();
                let Ok(plan) = chain.plan(&replay, socket(asker), &pool) else { break };
                let next = *plan.preferred.iter().chain(&plan.fitting).next().unwrap();
                let next = (0..5).find(|machine| socket(*machine) == next).unwrap();
                path.push(next);
                prop_assert!(!unhealthy.contains(&next) && path.iter().filter(|it| **it == next).count() <= 2, "{path:?}");
            }
        }
    }
}
