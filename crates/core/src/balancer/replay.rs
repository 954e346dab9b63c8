//! Replays: a service answers with `fly-replay` instead of handling a request, and the gateway repeats the request at
//! another address of the same upstream, as the proxy of Fly.io would.
//!
//! A [`ReplayChain`] turns each [`Replay`] into the addresses to try. An address that has asked is not tried again,
//! unless a better choice is missing, and then only once. So every chain ends.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::order::Order;
use tidegate_entity::syntax::fly_names::app_of;
use tidegate_entity::syntax::fly_replay::{Fallback, Replay};

use crate::balancer::candidates::{Candidate, HostMembership, candidates};
use crate::balancer::pool::{AddressPool, UNUSED};

/// Maximum number of replays of one request, as on Fly.io.
const REPLAYS_MAX: usize = 10;
/// Time for which a replay without `timeout` and `fallback` waits for a Machine on Fly.io; enough for a restart.
const DEFAULT_WAIT: Duration = Duration::from_secs(15);
/// Maximum time for which the replays of one request wait together.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The addresses that have asked for a replay of one request.
#[derive(Debug)]
pub struct ReplayChain {
    askers: Vec<SocketAddr>,
    replays: usize,
    /// Instance id and region of the last of `askers`.
    source: (String, Arc<str>),
    /// Time for which the earlier replays have waited.
    waited: Duration,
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

/// Why a replay has no address to try.
#[derive(Debug)]
#[non_exhaustive]
pub struct ReplayRefusal {
    /// For the client and the log.
    pub cause: String,
    /// Whether an address may still appear or recover.
    pub is_temporary: bool,
}

impl ReplayChain {
    pub fn new(seed: u32) -> Self {
        Self { askers: Vec::new(), replays: 0, source: Default::default(), waited: Duration::ZERO, seed }
    }

    /// Plans the replay that the address `asker` has asked for. The error is the cause, for the client and the log.
    pub fn plan(&mut self, replay: &Replay, asker: SocketAddr, pool: &AddressPool) -> Result<ReplayPlan, String> {
        self.begin(asker, pool)?;
        self.plan_round(replay, pool, true).map_err(|refusal| refusal.cause)
    }

    /// Records that the address `asker` has asked for a replay. The error is the cause.
    pub fn begin(&mut self, asker: SocketAddr, pool: &AddressPool) -> Result<(), String> {
        self.replays += 1;
        if self.replays > REPLAYS_MAX {
            return Err(format!("it is a loop: the request was replayed {REPLAYS_MAX} times"));
        }
        self.askers.push(asker);
        let position = pool.addresses.iter().position(|address| address.socket == asker);
        let source = position.and_then(|at| Candidate::new(pool, at));
        self.source = source.map(|it| (it.instance, it.region)).unwrap_or_default();
        Ok(())
    }

    /// Returns the time for which a replay tries to reach an address. `connect_timeout` is that of the service.
    pub fn wait_max(&self, replay: &Replay, pool: &AddressPool, connect_timeout: Duration) -> Duration {
        let waits_by_default = pool.is_fly_app() && replay.fallback.is_none();
        let default = if waits_by_default { DEFAULT_WAIT.min(connect_timeout) } else { Duration::ZERO };
        replay.timeout.unwrap_or(default).min(WAIT_MAX.saturating_sub(self.waited))
    }

    /// Records that a replay has ended after waiting. An address that has asked may have become the primary meanwhile,
    /// so it can get the request again.
    pub fn end_wait(&mut self, waited: Duration) {
        self.waited += waited;
        self.askers.clear();
    }

    /// Plans one round of tries for the replay that has begun. `is_last`: whether its time is over.
    pub fn plan_round(&self, replay: &Replay, pool: &AddressPool, is_last: bool) -> Result<ReplayPlan, ReplayRefusal> {
        if let Some(app) = &replay.app
            && !pool.targets.iter().any(|target| app_of(&target.host) == Some(app))
        {
            let cause = format!("it names the app '{app}', and only targets of this service are followed");
            return Err(ReplayRefusal { cause, is_temporary: false });
        }
        let is_asker = |it: &Candidate<'_>| self.askers.last() == Some(&it.address.socket);
        let has_id =
            |it: &Candidate<'_>| replay.instance.iter().chain(&replay.prefer_instance).any(|id| *id == it.instance);
        let mut all = candidates(pool, self.seed);
        all.retain(|it| it.membership != HostMembership::OtherGroup || has_id(it) || is_asker(it));
        let uses_standby = (is_last && replay.fallback.is_none()) || !all.iter().any(Candidate::is_ready);

        let mut named: Vec<_> = all.iter().filter_map(|it| Some((rank(it, replay)?, it))).collect();
        named.order_by(|(one, _), (other, _)| one.cmp(other));
        let is_preferred = |it: &Candidate<'_>| replay.prefer_instance.as_ref() == Some(&it.instance);
        let may_get = |it: &Candidate<'_>, is_first_choice: bool| match self.times_asked(it) {
            _ if !it.is_usable() || (it.is_on_standby && !uses_standby) => false,
            0 => true,
            times => times == 1 && !is_first_choice && !replay.elsewhere,
        };
        let fitting = named
            .iter()
            .filter(|(rank, it)| !is_preferred(it) && may_get(it, *rank == 0 && replay.prefer_instance.is_none()));
        let source = all.iter().find(|it| is_asker(it));
        let others = all.iter().filter(|it| replay.fallback == Some(Fallback::PreferSelf) && !is_asker(it));
        let fallback = source.filter(|_| replay.fallback.is_some()).into_iter().chain(others);
        let plan = ReplayPlan {
            preferred: sockets(all.iter().filter(|it| is_preferred(it) && may_get(it, true))),
            fitting: sockets(fitting.map(|(_, it)| *it)),
            fallback: sockets(fallback.filter(|it| it.is_usable())),
            source: self.source.clone(),
        };
        if plan.preferred.len() + plan.fitting.len() + plan.fallback.len() > 0 {
            return Ok(plan);
        }
        Err(self.refusal(replay, &named))
    }

    /// Returns why none of the addresses that a replay names can be tried.
    fn refusal(&self, replay: &Replay, named: &[(usize, &Candidate<'_>)]) -> ReplayRefusal {
        let wanted = replay.wanted();
        if named.is_empty() {
            ReplayRefusal { cause: format!("the service has no target {wanted}"), is_temporary: true }
        } else if named.iter().all(|(_, it)| it.level == UNUSED) {
            let cause = format!(
                "the targets {wanted} are not used, because the tag locality:region or the algorithm excludes them"
            );
            // A Machine whose region is not known yet may turn out to be local.
            ReplayRefusal { cause, is_temporary: named.iter().any(|(_, it)| it.region.is_empty()) }
        } else if named.iter().any(|(_, it)| self.times_asked(it) > 0) {
            let cause = format!("it is a loop: each available target {wanted} has itself asked for a replay");
            ReplayRefusal { cause, is_temporary: false }
        } else {
            ReplayRefusal { cause: format!("no target {wanted} is healthy"), is_temporary: true }
        }
    }

    fn times_asked(&self, candidate: &Candidate<'_>) -> usize {
        self.askers.iter().filter(|asker| **asker == candidate.address.socket).count()
    }
}

/// Returns the position of the candidate's region in the replay's list; `None` if the replay excludes the candidate.
fn rank(candidate: &Candidate<'_>, replay: &Replay) -> Option<usize> {
    let fits = replay.app.as_deref().is_none_or(|app| app_of(&candidate.target.host) == Some(app))
        && replay.instance.as_ref().is_none_or(|instance| *instance == candidate.instance);
    candidate.position_in(&replay.regions).filter(|_| fits)
}

fn sockets<'a>(candidates: impl Iterator<Item = &'a Candidate<'a>>) -> Vec<SocketAddr> {
    candidates.map(|candidate| candidate.address.socket).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::IpAddr;
    use std::time::Instant;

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

    #[test]
    fn the_replays_of_a_request_wait_for_a_minute_at_most() {
        let pool = shop(false, &[]);
        for (header, connect_s, waited_s, expected_s) in [
            ("region=iad", 60, 0, 15),
            ("region=iad", 2, 0, 2),
            ("timeout=10s", 2, 0, 10),
            ("fallback=force_self", 60, 0, 0),
            ("timeout=999m", 600, 45, 15),
        ] {
            let mut chain = ReplayChain::new(1);
            chain.end_wait(Duration::from_secs(waited_s));
            let replay = Replay::from_header(header.as_bytes()).unwrap();
            assert_eq!(chain.wait_max(&replay, &pool, Duration::from_secs(connect_s)).as_secs(), expected_s);
        }
    }

    #[test]
    fn after_a_wait_the_request_may_return_but_the_chain_ends() {
        let pool = shop(false, &[]);
        let mut chain = ReplayChain::new(1);
        for _ in 0..REPLAYS_MAX / 2 {
            for (header, asker, expected) in [("instance=m3", 0, "|3|"), ("instance=m0", 3, "|0|")] {
                assert_eq!(plan(&mut chain, header, asker, &pool), expected);
                chain.end_wait(Duration::from_secs(1));
            }
        }
        assert!(plan(&mut chain, "instance=m3", 0, &pool).contains("10 times"));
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
