//! Time to select one of the targets of an upstream, with each algorithm. Each choice has a request in progress, and ends
//! an earlier one.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::hint::black_box;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use tidegate_bench::{BenchResult, random};
use tidegate_core::balancer::pool::{Algorithm, PoolOptions, PoolTarget};
use tidegate_core::balancer::selector::{ChoiceInput, Selector, TargetLease};
use tidegate_core::balancer::shared_pool::SharedPool;

const TARGETS: u32 = 1_000;
/// Number of requests in progress.
const ACTIVE: usize = 100;
/// Number of choices per measurement.
const CHOICES: usize = 1_000_000;
/// Maximum time in ns of a choice.
const CHOICE_MAX_NS: f64 = 300.0;

/// Prints the time per choice of each algorithm. Returns whether all are within their limit.
pub fn measure() -> BenchResult<bool> {
    let mut is_within_limit = true;
    let algorithms = [
        ("round-robin", Algorithm::RoundRobin),
        ("consistent-hashing", Algorithm::ConsistentHashing),
        ("least-connections", Algorithm::LeastConnections),
        ("latency", Algorithm::Latency),
        ("sticky-sessions", Algorithm::StickySessions),
    ];
    for (name, algorithm) in algorithms {
        let ns = choice_ns(algorithm)?;
        println!("choice among {TARGETS} targets, {name}: {ns:.0} ns (at most {CHOICE_MAX_NS})");
        is_within_limit &= ns <= CHOICE_MAX_NS;
    }
    Ok(is_within_limit)
}

fn choice_ns(algorithm: Algorithm) -> BenchResult<f64> {
    let (shared, start) = (Arc::new(SharedPool::default()), Instant::now());
    let target = |number: u32| PoolTarget {
        host: Ipv4Addr::from(0x0a00_0000 + number).to_string().into(),
        port: 80,
        weight: 100,
        ..PoolTarget::default()
    };
    let options = PoolOptions { algorithm, slots: 65_536, ..PoolOptions::default() };
    shared.configure(options, (0..TARGETS).map(target).collect(), start);
    let selector = Rc::new(RefCell::new(Selector::new(shared, start)));
    let hashes = random::order(CHOICES);
    let mut active = VecDeque::with_capacity(ACTIVE);
    let mut choose = |hash: usize| {
        let input = ChoiceInput { hash: black_box(hash as u32), ..ChoiceInput::default() };
        let address = selector.borrow_mut().choose(&input).ok_or("no target is available")?;
        let lease = TargetLease::new(&selector, &address).map_err(|_| "the target is full")?;
        selector.borrow_mut().record_latency(&address, hash as f64 / CHOICES as f64, start);
        if active.len() == ACTIVE {
            active.pop_front();
        }
        active.push_back(lease);
        Ok::<(), &str>(())
    };
    // The first choices prepare the state of the algorithm.
    (0..ACTIVE).try_for_each(&mut choose)?;
    let began = Instant::now();
    hashes.into_iter().try_for_each(&mut choose)?;
    Ok(began.elapsed().as_secs_f64() * 1e9 / CHOICES as f64)
}
