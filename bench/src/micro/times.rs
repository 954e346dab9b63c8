//! Measurements of time: the duration of a route match, of a configuration change, of the choice of a target, and of a
//! Lua function. They vary between runs, but include the cost of memory accesses, which instruction counts do not.
//!
//! Each route match is timed separately, for a request that was created just before, in an order without a pattern. The
//! time for reading the clock is subtracted. The mean over a loop would be too low, because the processor overlaps
//! successive matches, which does not happen in the proxy.

use std::hint::black_box;
use std::time::Instant;

use tidegate_bench::{BenchResult, random};
use tidegate_core::router::Router;

use crate::benchmarks;
use crate::choices;
use crate::configuration::{self, ChangingConfiguration};
use crate::requests::{self, RoutedRequest};

/// Maximum cost of a route match among 100,000 routes, as a multiple of that among 10 routes.
pub const SCALE_MAX: f64 = 3.0;

/// Number of route matches per measurement.
const MATCHES: usize = 100_000;
/// Number of bytes read between two route matches to simulate other work. More than the L1 cache holds.
const OTHER_BYTES: usize = 256 << 10;
/// Size of a cache line in bytes.
const LINE_BYTES: usize = 64;
/// Number of measured configuration changes.
const CHANGES: usize = 41;
/// Maximum time in ms from the change of one of 100,000 routes to the new snapshot.
const CHANGE_MAX_MS: f64 = 50.0;

/// Number of rounds in which the Lua function is measured.
const LUA_ROUNDS: usize = 101;
/// Maximum time in microseconds of the Lua function.
const LUA_MAX_US: f64 = 4.0;

/// Runs and prints all measurements. Returns whether they are within their limits.
pub fn measure() -> BenchResult<bool> {
    let (few, many) = (requests::router(10)?, requests::router(configuration::ROUTES)?);
    let mut is_within_limits = true;
    for (label, other) in [("without other work", 0), ("256 KiB of other memory read before each", OTHER_BYTES)] {
        let [few_ns, many_ns] = [match_ns(&few, 10, other), match_ns(&many, configuration::ROUTES, other)];
        let ratio = f64::from(many_ns) / f64::from(few_ns.max(1));
        println!(
            "route match, {label}: p50 {few_ns} ns among 10 routes, {many_ns} ns among 100,000: {ratio:.2} times (at most {SCALE_MAX})"
        );
        is_within_limits &= ratio <= SCALE_MAX;
    }
    let [p50_ms, max_ms] = change_ms()?;
    println!(
        "new snapshot after one of 100,000 routes has changed: p50 {p50_ms:.1} ms, maximum {max_ms:.1} ms (at most {CHANGE_MAX_MS})"
    );
    is_within_limits &= max_ms <= CHANGE_MAX_MS;
    let lua_us = lua_us()?;
    println!("pre-function that copies a request header: {lua_us:.1} us (at most {LUA_MAX_US})");
    is_within_limits &= lua_us <= LUA_MAX_US;
    is_within_limits &= choices::measure()?;
    println!("time limits: {}", if is_within_limits { "ok" } else { "EXCEEDED" });
    Ok(is_within_limits)
}

/// Returns the median time in microseconds of a Lua function that reads a request header and sets another one.
fn lua_us() -> BenchResult<f64> {
    let mut round = benchmarks::prepare_lua()?;
    let mut timed = || {
        let start = Instant::now();
        round();
        start.elapsed().as_secs_f64() * 1e6 / benchmarks::REPEATS as f64
    };
    let mut times: Vec<f64> = (0..LUA_ROUNDS).map(|_| timed()).collect();
    times.sort_by(f64::total_cmp);
    Ok(times[times.len() / 2])
}

/// Returns the median time of a route match in ns. Before each match, `other_bytes` of unrelated memory are read.
fn match_ns(router: &Router, routes: usize, other_bytes: usize) -> u32 {
    let order = random::order(routes);
    let other = vec![1_u8; other_bytes];
    let read_other = || black_box(other.iter().step_by(LINE_BYTES).map(|byte| u64::from(*byte)).sum::<u64>());
    let timed = |with_match: bool| {
        let one = |step: usize| {
            let request = RoutedRequest::of(order[step % routes]);
            read_other();
            // Reads the request, because the proxy has just received it.
            let query = black_box(request.query());
            black_box(
                query.headers.len()
                    + query.path.iter().chain(query.host.as_bytes()).map(|byte| usize::from(*byte)).sum::<usize>(),
            );
            let start = Instant::now();
            let found = if with_match { router.find(&query) } else { None };
            let ns = start.elapsed().as_nanos();
            assert!(!with_match || found.is_some_and(|found| found.rule == request.number));
            u32::try_from(ns).unwrap_or(u32::MAX)
        };
        median((0..MATCHES).map(one).collect())
    };
    timed(true).saturating_sub(timed(false))
}

fn median(mut numbers: Vec<u32>) -> u32 {
    numbers.sort_unstable();
    numbers[numbers.len() / 2]
}

/// Returns the median and the maximum time in ms of building a new snapshot after one route has changed.
fn change_ms() -> BenchResult<[f64; 2]> {
    let mut configuration = ChangingConfiguration::new(configuration::large()?)?;
    let mut ms = Vec::new();
    for change in 1..=CHANGES {
        let route = configuration::route(change * 2_399 % configuration::ROUTES, &format!("/moved{change}"))?;
        let start = Instant::now();
        configuration.write(route)?;
        ms.push(start.elapsed().as_secs_f64() * 1e3);
    }
    ms.sort_by(f64::total_cmp);
    Ok([ms[ms.len() / 2], ms[ms.len() - 1]])
}
