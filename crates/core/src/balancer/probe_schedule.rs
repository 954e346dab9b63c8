//! Decides when the addresses of an upstream are probed.
//!
//! Each address has its own schedule with a random offset, so that probes are spread over the interval. An address is
//! never probed twice at the same time, and at most `ProbeOptions::concurrency` probes run at once; others wait. If the
//! nodes of a region share the probes, a node probes only its part and the addresses that it considers unhealthy.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;

use crate::balancer::address_health::AddressHealth;
use crate::balancer::checks::ProbeOptions;
use crate::balancer::pool::AddressPool;

/// Maximum delay of the first probe of an address.
const FIRST_DELAY_MAX: Duration = Duration::from_secs(1);
/// Greatest deviation from the interval, as a part of it.
const JITTER: f64 = 0.05;
/// Minimum time between two probes of an address that other nodes report as failing, as a part of the interval.
const SUSPECT_INTERVAL: f64 = 0.9;

/// Identifies an address in a schedule: the memory address of its `AddressHealth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProbedAddress(usize);

impl ProbedAddress {
    pub fn new(health: &Arc<AddressHealth>) -> Self {
        Self(Arc::as_ptr(health).addr())
    }
}

#[derive(Clone, Copy, Debug)]
/// The schedule of one address.
struct PlannedProbe {
    /// When the next probe starts.
    due: Instant,
    /// When the last probe started.
    last: Option<Instant>,
    is_running: bool,
}

/// The planned and running probes of one upstream.
#[derive(Debug, Default)]
pub struct ProbeSchedule {
    planned: HashMap<ProbedAddress, PlannedProbe, foldhash::fast::RandomState>,
}

impl ProbeSchedule {
    /// Returns the positions of the addresses whose probes start now, and the time at which the next probe is due. The
    /// caller must call `finish` after each probe. `is_prober`: whether this node probes an address if the probes are
    /// shared. `random`: returns numbers from 0 to 1.
    pub fn start_due(
        &mut self,
        pool: &AddressPool,
        options: &ProbeOptions,
        now: Instant,
        is_prober: impl Fn(SocketAddr) -> bool,
        mut random: impl FnMut() -> f64,
    ) -> (Vec<usize>, Option<Instant>) {
        let mut running = self.planned.values().filter(|probe| probe.is_running).count();
        let mut started = Vec::new();
        let mut next: Option<Instant> = None;
        let mut planned =
            HashMap::with_capacity_and_hasher(pool.addresses.len(), foldhash::fast::RandomState::default());
        for (position, address) in pool.addresses.iter().enumerate() {
            let key = ProbedAddress::new(&address.health);
            let before = self.planned.remove(&key);
            let Some(interval) = options.interval(address.health.state().is_available()) else {
                planned.extend(before.filter(|probe| probe.is_running).map(|probe| (key, probe)));
                continue;
            };
            let mut first = || match address.health.is_on_standby() {
                true => now,
                false => now + interval.min(FIRST_DELAY_MAX).mul_f64(random()),
            };
            let mut probe = before.unwrap_or_else(|| PlannedProbe { due: first(), last: None, is_running: false });
            // The interval is shorter than before if the health or the configuration has changed.
            probe.due = probe.due.min(now + interval.mul_f64(1.0 + JITTER));
            let is_recent = probe.last.is_some_and(|last| now < last + interval.mul_f64(SUSPECT_INTERVAL));
            let is_suspect = address.health.take_suspicion() && !is_recent;
            if is_suspect {
                probe.due = now;
            }
            if !probe.is_running && probe.due <= now && running < options.concurrency {
                let is_for_this_node = !options.is_shared
                    || is_suspect
                    || address.health.is_on_standby()
                    || !address.health.state().is_available()
                    || is_prober(address.socket);
                probe.due = now + interval.mul_f64(1.0 + JITTER * (2.0 * random() - 1.0));
                if is_for_this_node {
                    running += 1;
                    probe.last = Some(now);
                    probe.is_running = true;
                    started.push(position);
                }
            }
            if !probe.is_running {
                next = Some(next.map_or(probe.due, |next| next.min(probe.due)));
            }
            planned.insert(key, probe);
        }
        self.planned = planned;
        (started, next)
    }

    /// Records that the probe of an address has ended.
    pub fn finish(&mut self, address: ProbedAddress) {
        if let Some(probe) = self.planned.get_mut(&address) {
            probe.is_running = false;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::balancer::pool::{PoolOptions, PoolTarget};
    use crate::balancer::shared_pool::SharedPool;

    fn target(last: u8) -> PoolTarget {
        PoolTarget { host: format!("10.0.0.{last}").into(), port: 80, weight: 1, ..PoolTarget::default() }
    }

    #[test]
    fn addresses_are_probed_at_their_intervals() {
        let (shared, start) = (SharedPool::default(), Instant::now());
        shared.configure(PoolOptions::default(), (0..4).map(target).collect(), start);
        let pool = shared.current();
        let options = ProbeOptions {
            concurrency: 3,
            healthy_interval: Duration::from_secs(10),
            unhealthy_interval: Duration::from_secs(2),
            ..ProbeOptions::default()
        };
        let mut schedule = ProbeSchedule::default();
        let at = |schedule: &mut ProbeSchedule, seconds: f64| {
            let now = start + Duration::from_secs_f64(seconds);
            let (started, next) = schedule.start_due(&pool, &options, now, |_| true, || 0.5);
            (started, next.map(|next| (next - start).as_secs_f64()))
        };
        assert_eq!(at(&mut schedule, 0.0), (vec![], Some(0.5)));
        assert_eq!(at(&mut schedule, 0.5), (vec![0, 1, 2], Some(0.5)), "three at once");
        let finish = |schedule: &mut ProbeSchedule, position: usize| {
            schedule.finish(ProbedAddress::new(&pool.addresses[position].health));
        };
        finish(&mut schedule, 0);
        assert_eq!(at(&mut schedule, 0.6), (vec![3], Some(10.5)));
        [1, 2, 3].iter().for_each(|position| finish(&mut schedule, *position));
        pool.addresses[1].health.set_manually(false, 1);
        assert_eq!(at(&mut schedule, 1.0), (vec![], Some(3.1)), "unhealthy addresses have a shorter interval");
        assert_eq!(at(&mut schedule, 3.2).0, [1]);
        assert_eq!(at(&mut schedule, 9.0).0, [] as [usize; 0], "still running");
    }

    #[test]
    fn addresses_that_other_nodes_probe_are_probed_only_after_a_failure() {
        let (shared, start) = (SharedPool::default(), Instant::now());
        shared.configure(PoolOptions::default(), (0..2).map(target).collect(), start);
        let (pool, interval) = (shared.current(), Duration::from_secs(10));
        let options = ProbeOptions {
            concurrency: 9,
            healthy_interval: interval,
            unhealthy_interval: interval,
            is_shared: true,
            ..ProbeOptions::default()
        };
        let mut schedule = ProbeSchedule::default();
        let own = pool.addresses[0].socket;
        let mut at = |seconds| {
            let now = start + Duration::from_secs(seconds);
            let (started, _) = schedule.start_due(&pool, &options, now, |address| address == own, || 0.5);
            started.iter().for_each(|at| schedule.finish(ProbedAddress::new(&pool.addresses[*at].health)));
            started
        };
        assert_eq!((at(0), at(1), at(2)), (vec![], vec![0], vec![]));
        shared.suspect(pool.addresses[1].socket);
        assert_eq!((at(3), at(4)), (vec![1], vec![]));
        pool.addresses[1].health.set_manually(false, 1);
        assert_eq!((at(20), at(40)), (vec![0, 1], vec![0, 1]));
    }
}
