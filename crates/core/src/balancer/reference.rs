//! A simple model of each algorithm, and property tests that compare the selector with it step by step.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proptest::prelude::*;

use crate::balancer::health::{HealthEvent, HealthLimits};
use crate::balancer::pool::{AddressPool, Algorithm, Locality, PoolAddress, PoolOptions, PoolTarget, TargetResolution};
use crate::balancer::selector::{ChoiceInput, Selector, TargetLease, WorkerAddress};
use crate::balancer::shared_pool::{AddressKey, SharedPool};
use crate::balancer::wheel;
use crate::balancer::xxhash32::xxhash32;

const SLOTS: u32 = 10_000;
const HOSTS: usize = 6;

/// A change of the upstream, or a request.
#[derive(Clone, Debug)]
enum Operation {
    /// Selects an address for a request with this hash.
    Choose(u32),
    /// Chooses again after the last choice failed.
    Retry,
    /// Ends one of the requests in progress.
    Finish(usize),
    /// Reports a response time in seconds for the last selected address.
    Latency(f64),
    /// Advances the clock by this number of seconds.
    Wait(f64),
    /// Makes a healthy host unhealthy, or the reverse.
    FlipHealth(usize),
    /// Weights of all hosts; 0 removes a host.
    Reconfigure([u32; HOSTS]),
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        12 => any::<u32>().prop_map(Operation::Choose),
        2 => Just(Operation::Retry),
        4 => (0..8_usize).prop_map(Operation::Finish),
        4 => (0.001..2.0).prop_map(Operation::Latency),
        2 => (0.0..30.0).prop_map(Operation::Wait),
        2 => (0..HOSTS).prop_map(Operation::FlipHealth),
        1 => [0..5_u32, 0..5, 0..5, 0..5, 0..5, 0..5].prop_map(Operation::Reconfigure),
    ]
}

fn socket(host: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host as u8], 80))
}

fn host_of(address: &WorkerAddress) -> usize {
    (0..HOSTS).find(|host| socket(*host) == address.socket).unwrap()
}

fn pool(shared: &SharedPool, algorithm: Algorithm, weights: &[u32], now: Instant) -> AddressPool {
    let listed: Vec<_> = weights.iter().enumerate().filter(|(_, weight)| **weight > 0).collect();
    let names: Vec<String> = listed.iter().map(|(host, _)| format!("host{host}")).collect();
    let key = |(name, (host, _)): (&String, &(usize, &u32))| AddressKey {
        host: name.as_str().into(),
        srv_name: None,
        socket: socket(*host),
    };
    let health = shared.health_of(names.iter().zip(&listed).map(key), now);
    let targets: Vec<_> = names
        .iter()
        .zip(&listed)
        .map(|(name, (_, weight))| PoolTarget {
            host: name.as_str().into(),
            port: 80,
            weight: **weight,
            ..PoolTarget::default()
        })
        .collect();
    let address = |(target, ((host, weight), health)): (u32, ((usize, &u32), _))| PoolAddress {
        socket: socket(host),
        srv_name: None,
        target,
        weight: *weight,
        level: 0,
        health,
    };
    let addresses = (0..).zip(listed.into_iter().zip(health)).map(address).collect();
    let resolutions = vec![TargetResolution::Resolved; targets.len()].into();
    let options = PoolOptions { algorithm, slots: SLOTS, ..PoolOptions::default() };
    AddressPool::new(options, targets.into(), resolutions, addresses, Vec::new(), now)
}

/// The expected behaviour, computed with loops over all hosts.
#[derive(Default)]
struct Model {
    weights: [u32; HOSTS],
    is_down: [bool; HOSTS],
    active: [u32; HOSTS],
    /// Average response time, and the time at which it was measured.
    latency: [(f64, f64); HOSTS],
    /// Number of the last choice of each host.
    chosen: [u64; HOSTS],
    choices: u64,
    /// Number of turns so far, for `RoundRobin`.
    turn: usize,
    /// Host at each occupied slot of the hash ring.
    ring: HashMap<u32, usize>,
    now_s: f64,
}

impl Model {
    fn listed(&self) -> Vec<usize> {
        (0..HOSTS).filter(|host| self.weights[*host] > 0).collect()
    }

    fn available(&self) -> Vec<usize> {
        self.listed().into_iter().filter(|host| !self.is_down[*host]).collect()
    }

    fn reconfigure(&mut self, weights: [u32; HOSTS]) {
        let known = self.listed();
        let sum: f64 = known.iter().map(|host| self.latency_of(*host)).sum();
        let average = if known.is_empty() { 0.0 } else { sum / known.len() as f64 };
        self.weights = weights;
        for host in (0..HOSTS).filter(|host| !known.contains(host)) {
            self.latency[host] = (average, self.now_s);
            self.active[host] = 0;
        }
        self.turn = 0;
        self.chosen = [0; HOSTS];
        self.ring = HashMap::new();
        self.fill_ring();
    }

    fn fill_ring(&mut self) {
        let listed = self.listed();
        let total: u32 = listed.iter().map(|host| self.weights[*host]).sum();
        for host in &listed {
            let part = f64::from(self.weights[*host]) / f64::from(total);
            let points = (part * listed.len() as f64 * 160.0) as u32;
            let mut number = 1;
            let mut last = points.max(1);
            while number <= last {
                let slot = xxhash32(format!("10.0.0.{host}::80 {number}").as_bytes()) % SLOTS;
                match self.ring.entry(slot) {
                    Entry::Occupied(_) => last += 1,
                    Entry::Vacant(free) => _ = free.insert(*host),
                }
                number += 1;
            }
        }
    }

    fn latency_of(&self, host: usize) -> f64 {
        let (average, measured_at_s) = self.latency[host];
        average * (-(self.now_s - measured_at_s) / 10.0).exp()
    }

    fn record_latency(&mut self, host: usize, seconds: f64) {
        let weight = (-(self.now_s - self.latency[host].1) / 10.0).exp();
        self.latency[host] = (self.latency_of(host) + seconds * (1.0 - weight), self.now_s);
    }

    fn round_robin(&mut self) -> Option<usize> {
        let members: Vec<_> = self.listed().iter().map(|host| (*host as u32, self.weights[*host])).collect();
        let turns = wheel::turns(&members);
        for _ in 0..turns.len() {
            let host = turns[self.turn % turns.len()] as usize;
            self.turn += 1;
            if !self.is_down[host] {
                return Some(host);
            }
        }
        None
    }

    fn consistent_hashing(&self, hash: u32) -> Option<usize> {
        let slots = (0..SLOTS).map(|back| (hash % SLOTS + SLOTS - back) % SLOTS);
        slots.filter_map(|slot| self.ring.get(&slot).copied()).find(|host| !self.is_down[*host])
    }

    fn least_connections(&self, failed: &[usize]) -> Option<usize> {
        let rank = |host: &usize| {
            // Compared as fractions with the common denominator of all weights up to 4.
            ((self.active[*host] + 1) * 12 / self.weights[*host], self.chosen[*host])
        };
        let available = self.available();
        let fresh = available.iter().copied().filter(|host| !failed.contains(host)).min_by_key(rank);
        fresh.or_else(|| available.iter().copied().min_by_key(rank))
    }

    /// Checks a selection by response time. Rounding may decide between nearly equal scores, so each of them is
    /// accepted.
    fn check_latency(&self, failed: &[usize], chosen: Option<usize>) {
        let score = |host: usize| self.latency_of(host) / f64::from(self.weights[host]);
        let candidates: Vec<usize> = self.available().into_iter().filter(|host| !failed.contains(host)).collect();
        let Some(chosen) = chosen else { return assert!(candidates.is_empty()) };
        assert!(candidates.contains(&chosen));
        for host in candidates {
            assert!(score(chosen) <= score(host) * (1.0 + 1e-9), "{chosen} {host}");
        }
    }
}

fn compare(algorithm: Algorithm, weights: [u32; HOSTS], operations: Vec<Operation>) {
    let shared = Arc::new(SharedPool::default());
    let epoch = Instant::now();
    let mut model = Model::default();
    shared.replace(pool(&shared, algorithm, &weights, epoch));
    model.reconfigure(weights);
    let selector = Rc::new(std::cell::RefCell::new(Selector::new(Arc::clone(&shared), epoch)));
    let mut leases: Vec<(usize, u32, Option<TargetLease>)> = Vec::new();
    let mut failed: Vec<Rc<WorkerAddress>> = Vec::new();
    let mut last: Option<Rc<WorkerAddress>> = None;
    let mut hash = 0;
    let mut configurations = 0;
    for operation in operations {
        match operation {
            Operation::Choose(_) | Operation::Retry => {
                match operation {
                    Operation::Choose(key) => (hash, failed) = (key, Vec::new()),
                    _ => failed.extend(last.take()),
                }
                let failed_hosts: Vec<usize> = failed.iter().map(|address| host_of(address)).collect();
                let input = ChoiceInput { hash, failed: &failed, ..ChoiceInput::default() };
                last = selector.borrow_mut().choose(&input);
                let chosen = last.as_ref().map(|address| host_of(address));
                match algorithm {
                    Algorithm::ConsistentHashing => assert_eq!(chosen, model.consistent_hashing(hash)),
                    Algorithm::LeastConnections => assert_eq!(chosen, model.least_connections(&failed_hosts)),
                    Algorithm::Latency => model.check_latency(&failed_hosts, chosen),
                    Algorithm::RoundRobin | Algorithm::StickySessions => assert_eq!(chosen, model.round_robin()),
                }
                if let (Some(host), Some(address)) = (chosen, &last) {
                    model.choices += 1;
                    model.chosen[host] = model.choices;
                    model.active[host] += 1;
                    leases.push((host, configurations, TargetLease::new(&selector, address).unwrap()));
                }
            }
            Operation::Finish(at) if at < leases.len() => {
                let (host, began_in, lease) = leases.remove(at);
                drop(lease);
                if began_in == configurations || model.weights[host] > 0 {
                    model.active[host] = model.active[host].saturating_sub(1);
                }
            }
            Operation::Latency(seconds) => {
                if let Some(address) = &last {
                    let now = epoch + Duration::from_secs_f64(model.now_s);
                    selector.borrow_mut().record_latency(address, seconds, now);
                    model.record_latency(host_of(address), seconds);
                }
            }
            Operation::Wait(seconds) => model.now_s += seconds,
            Operation::FlipHealth(host) if model.weights[host] > 0 => {
                let limits = HealthLimits { successes: 1, http_failures: 1, ..HealthLimits::default() };
                let event = if model.is_down[host] { HealthEvent::Success } else { HealthEvent::HttpFailure };
                let current = shared.current();
                let address = current.addresses.iter().find(|address| address.socket == socket(host)).unwrap();
                assert!(address.health.report(event, &limits).is_some());
                model.is_down[host] ^= true;
            }
            Operation::Reconfigure(weights) => {
                // Requests in progress end first, so that the model need not follow addresses that leave and return.
                leases.clear();
                last = None;
                failed = Vec::new();
                model.active = [0; HOSTS];
                selector.borrow_mut().choose(&ChoiceInput::default());
                let now = epoch + Duration::from_secs_f64(model.now_s);
                shared.replace(pool(&shared, algorithm, &weights, now));
                model.reconfigure(weights);
                configurations += 1;
            }
            Operation::Finish(_) | Operation::FlipHealth(_) => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn choices_are_those_of_the_model(
        weights in [0..5_u32, 0..5, 0..5, 0..5, 0..5, 0..5],
        operations in proptest::collection::vec(operation(), 1..150),
    ) {
        for algorithm in
            [Algorithm::RoundRobin, Algorithm::ConsistentHashing, Algorithm::LeastConnections, Algorithm::Latency]
        {
            compare(algorithm, weights, operations.clone());
        }
    }
}

#[test]
fn a_million_choices_are_distributed_by_weight() {
    let weights = [10, 20, 30, 0, 40, 100];
    for algorithm in [Algorithm::RoundRobin, Algorithm::LeastConnections] {
        let shared = Arc::new(SharedPool::default());
        shared.replace(pool(&shared, algorithm, &weights, Instant::now()));
        let selector = Rc::new(std::cell::RefCell::new(Selector::new(shared, Instant::now())));
        let mut counts = [0_u32; HOSTS];
        let mut leases = Vec::new();
        for _ in 0..1_000_000 {
            let address = selector.borrow_mut().choose(&ChoiceInput::default()).unwrap();
            counts[host_of(&address)] += 1;
            // 200 requests are in progress at any time, and all end together.
            leases.push(TargetLease::new(&selector, &address).unwrap());
            if leases.len() == 200 {
                leases.clear();
            }
        }
        assert_eq!(counts, weights.map(|weight| weight * 5_000), "{algorithm:?}");
    }
}

#[test]
fn a_cookie_selects_its_address_even_if_the_address_is_unhealthy() {
    let shared = Arc::new(SharedPool::default());
    shared.replace(pool(&shared, Algorithm::StickySessions, &[1; HOSTS], Instant::now()));
    let mut selector = Selector::new(Arc::clone(&shared), Instant::now());
    let current = shared.current();
    for address in &current.addresses {
        address.health.set_manually(false, 1);
        let input = ChoiceInput { token: Some(current.token(address)), ..ChoiceInput::default() };
        assert_eq!(selector.choose(&input).unwrap().socket, address.socket);
    }
    assert!(selector.choose(&ChoiceInput { token: Some(1), ..ChoiceInput::default() }).is_none());
}

#[test]
fn retries_use_untried_addresses_of_the_region_and_then_of_the_next() {
    let shared = Arc::new(SharedPool::default());
    let now = Instant::now();
    for algorithm in
        [Algorithm::RoundRobin, Algorithm::ConsistentHashing, Algorithm::LeastConnections, Algorithm::Latency]
    {
        let AddressPool { mut options, targets, resolutions, mut addresses, .. } =
            pool(&shared, algorithm, &[1, 1, 1], now);
        options.locality = Some(Locality { own_region: "fra".into(), is_strict: false });
        addresses[2].level = 1;
        shared.replace(AddressPool::new(options, targets, resolutions, addresses.into(), Vec::new(), now));
        let mut selector = Selector::new(Arc::clone(&shared), now);
        let mut tried = Vec::new();
        for _ in 0..4 {
            let address = selector.choose(&ChoiceInput { failed: &tried, ..ChoiceInput::default() }).unwrap();
            tried.push(address);
        }
        let mut hosts: Vec<usize> = tried.iter().map(|address| host_of(address)).collect();
        hosts[..2].sort_unstable();
        assert_eq!(hosts[..3], [0, 1, 2], "{algorithm:?}");
        assert!(hosts[3] < 2, "after all have failed, the own region is used again: {algorithm:?}");
    }
}

#[test]
fn the_share_of_a_returning_address_grows_during_its_slow_start() {
    let shared = Arc::new(SharedPool::default());
    let start = Instant::now();
    let limits = HealthLimits { successes: 1, http_failures: 1, ..HealthLimits::default() };
    for algorithm in [Algorithm::RoundRobin, Algorithm::LeastConnections] {
        let mut new = pool(&shared, algorithm, &[1, 1], start);
        new.options.slow_start = Duration::from_secs(10);
        shared.replace(new);
        let selector = Rc::new(std::cell::RefCell::new(Selector::new(Arc::clone(&shared), start)));
        // Returns how many of 1,000 requests the first address gets. 100 requests are in progress at any time.
        let requests_at = |seconds| {
            let input = ChoiceInput { now: Some(start + Duration::from_secs(seconds)), ..ChoiceInput::default() };
            let mut leases = std::collections::VecDeque::new();
            let chosen = (0..1_000).map(|_| {
                let address = selector.borrow_mut().choose(&input).unwrap();
                leases.push_back(TargetLease::new(&selector, &address).unwrap());
                if leases.len() > 100 {
                    leases.pop_front();
                }
                host_of(&address)
            });
            chosen.filter(|host| *host == 0).count()
        };
        assert!(requests_at(0).abs_diff(500) < 5);
        let health = Arc::clone(&shared.current().addresses[0].health);
        health.report(HealthEvent::HttpFailure, &limits);
        assert_eq!(requests_at(1), 0);
        health.report(HealthEvent::Success, &limits);
        let parts = [1, 4, 20].map(requests_at);
        assert!(
            parts[0] < 150 && (150..350).contains(&parts[1]) && parts[2].abs_diff(500) < 5,
            "{algorithm:?} {parts:?}"
        );
    }
}

#[test]
fn a_full_address_gets_no_requests() {
    for algorithm in
        [Algorithm::RoundRobin, Algorithm::ConsistentHashing, Algorithm::LeastConnections, Algorithm::Latency]
    {
        let shared = Arc::new(SharedPool::default());
        let mut new = pool(&shared, algorithm, &[1, 1, 1], Instant::now());
        new.options.max_connections = Some(2);
        shared.replace(new);
        // Two workers share the limit.
        let selectors =
            [1, 2].map(|_| Rc::new(std::cell::RefCell::new(Selector::new(Arc::clone(&shared), Instant::now()))));
        let choose = |number: usize| {
            let selector = &selectors[number % 2];
            let address = selector.borrow_mut().choose(&ChoiceInput::default())?;
            TargetLease::new(selector, &address).ok()?
        };
        let mut leases: Vec<TargetLease> = (0..6).map(|number| choose(number).unwrap()).collect();
        assert!(choose(0).is_none() && choose(1).is_none(), "{algorithm:?}");
        leases.pop();
        assert!(choose(0).is_some(), "{algorithm:?}");
    }
}

#[test]
fn a_retry_waits_for_a_full_address_instead_of_returning_to_a_failed_one() {
    let shared = Arc::new(SharedPool::default());
    let mut new = pool(&shared, Algorithm::RoundRobin, &[1, 1], Instant::now());
    new.options.max_connections = Some(1);
    shared.replace(new);
    let selector = Rc::new(std::cell::RefCell::new(Selector::new(shared, Instant::now())));
    let choose = |failed: &[Rc<WorkerAddress>]| {
        selector.borrow_mut().choose_avoiding(&ChoiceInput { failed, ..ChoiceInput::default() }, true)
    };

    let failed = [choose(&[]).unwrap()];
    let other = choose(&failed).unwrap();
    let lease = TargetLease::new(&selector, &other).unwrap();
    assert!(choose(&failed).is_none());

    drop(lease);
    assert_eq!(choose(&failed).unwrap().socket, other.socket);
}
