//! `tidegate-bench-counters`: time, allocations and throughput of rate-limit decisions with a million counters. With
//! `--flood N`, the effect of ten million different keys on a table of N counters.
//!
//! Keys follow Zipf's law, as in real traffic, and then occur once each in random order, so that nearly every counter
//! must be read from main memory. Each decision is timed separately, without the time of reading the clock. For
//! comparison, the program prints the mean time of a chain of decisions in which each key depends on the previous
//! decision, which prevents overlapping execution, and the time of one read from main memory.
#![allow(clippy::print_stdout)]

use std::alloc::System;
use std::hint::black_box;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use stats_alloc::INSTRUMENTED_SYSTEM;
use stats_alloc::Region;
use stats_alloc::StatsAlloc;
use tidegate_bench::random::shuffle;
use tidegate_limits::counter::Consistency;
use tidegate_limits::counter::CounterName;
use tidegate_limits::counter::CounterOptions;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::Limit;
use tidegate_limits::counter::Period;
use uuid::Uuid;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const KEYS: u64 = 1_000_000;
/// Unix time of the first decisions in ms.
const NOW_MS: u64 = 1_796_083_020_000;
const LIMIT: [Limit; 1] = [Limit { period: Period::Hour, limit: 1_000_000.0 }];
/// Number of different keys with `--flood`.
const FLOOD_KEYS: u64 = 10_000_000;
const HASH_KEY: [u8; 16] = *b"of this run only";

/// Measures time, allocations and throughput of rate-limit decisions with a million counters
#[derive(Parser)]
#[command(name = "tidegate-bench-counters", after_help = "The exit code is 1 if a limit is exceeded.")]
struct DecisionOptions {
    /// Send ten million different keys to a table of this many counters instead
    #[arg(long, value_name = "COUNTERS")]
    flood: Option<usize>,
    /// Only count the allocations of decisions
    #[arg(long, conflicts_with = "flood")]
    no_times: bool,
}

fn main() -> ExitCode {
    let options = DecisionOptions::parse();
    let is_within_limits = options.flood.map_or_else(|| decisions(!options.no_times), flood);
    ExitCode::from(u8::from(!is_within_limits))
}

/// Decides one request: hashes the identifier, counts, and stores the display name if the counter has none yet.
fn decide(counters: &Counters, number: u64, now_ms: u64) -> u64 {
    let subject = counters.subject(Uuid::nil(), Uuid::max(), &number.to_le_bytes());
    let verdict = counters.hit(subject, Consistency::Cluster, &LIMIT, now_ms);
    if verdict.needs_name {
        let name = || CounterName { limit_by: "ip", identifier: String::new(), route: None, service: None };
        counters.set_name(subject, &LIMIT, name);
    }
    verdict.usage[0]
}

fn decisions(with_times: bool) -> bool {
    let counters = Counters::new(CounterOptions { capacity: 1 << 20, key: HASH_KEY });
    counters.set_peers(35, 0, 0);
    let mut order: Vec<u64> = (0..KEYS).collect();
    shuffle(&mut order);
    for &number in &order {
        decide(&counters, number, NOW_MS);
    }
    // In a node, a task removes changed counters from the list of changes. Here they stay in it, as under constant
    // traffic.
    shuffle(&mut order);
    let zipf = zipf(&order);
    // Stores all display names before the measurement, so that it includes none of their allocations.
    for &number in &zipf {
        decide(&counters, number, NOW_MS);
    }
    let mut is_within_limits = decide_without_allocations(&counters, &[&zipf[..], &order].concat());
    if !with_times {
        return is_within_limits;
    }

    let mut clock: Vec<u32> = (0..KEYS).map(|_| timed(|| 0)).collect();
    clock.sort_unstable();
    let clock_ns = clock[clock.len() / 2];
    println!("decisions on {KEYS} counters, including the hash, without {clock_ns} ns for reading the clock");
    for (name, keys) in [("by Zipf's law", &zipf), ("in random order", &order)] {
        is_within_limits &= timed_decisions(&counters, name, keys, clock_ns);
    }
    println!("repeated decisions on one counter: p50 {} ns", same_counter_ns(&counters, clock_ns));
    println!("mean of dependent decisions in random order: {:.0} ns", chained_decisions_ns(&counters));
    println!("one read from main memory: p50 {} ns", memory_read_ns(&order, clock_ns));
    for threads in [1, 2] {
        println!("{threads} threads: {:.1} million decisions per second", throughput(&counters, &order, threads) / 1e6);
    }
    is_within_limits
}

/// Decides a request for each key. Returns whether no decision allocated memory.
fn decide_without_allocations(counters: &Counters, keys: &[u64]) -> bool {
    let region = Region::new(ALLOCATOR);
    for &number in keys {
        black_box(decide(counters, number, NOW_MS + 1));
    }
    let allocations = region.change().allocations + region.change().reallocations;
    let result = if allocations == 0 { "ok" } else { "EXCEEDED" };
    println!("{} decisions: {allocations} allocations, at most 0: {result}", keys.len());
    allocations == 0
}

fn timed_decisions(counters: &Counters, name: &str, keys: &[u64], clock_ns: u32) -> bool {
    let mut ns: Vec<u32> = vec![0; keys.len()];
    for (ns, &number) in ns.iter_mut().zip(keys) {
        *ns = timed(|| decide(counters, number, NOW_MS + 1)).saturating_sub(clock_ns);
    }
    ns.sort_unstable();
    let [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map(|share| ns[((ns.len() - 1) as f64 * share) as usize]);
    let is_within_limits = p50 <= 150 && p99 <= 1_000;
    println!("{name}: p50 {p50} ns, p90 {p90} ns, p99 {p99} ns, p99.9 {p999} ns");
    println!("{name}: required p50 <= 150 ns, p99 <= 1 us: {}", if is_within_limits { "ok" } else { "EXCEEDED" });
    is_within_limits
}

/// Returns as many keys as there are in `keys`, drawn so that the n-th one has a frequency proportional to 1 / n.
fn zipf(keys: &[u64]) -> Vec<u64> {
    let mut sum = 0.0;
    let sums: Vec<f64> = (1..=keys.len()).map(|rank| (sum += 1.0 / rank as f64, sum).1).collect();
    let draw = |number: usize| (mix(number as u64) >> 11) as f64 / (1_u64 << 53) as f64 * sum;
    (0..keys.len()).map(draw).map(|at| keys[sums.partition_point(|sum| *sum < at).min(keys.len() - 1)]).collect()
}

fn timed(what: impl FnOnce() -> u64) -> u32 {
    let start = Instant::now();
    black_box(what());
    u32::try_from(start.elapsed().as_nanos()).unwrap_or(u32::MAX)
}

/// Returns the median time in ns of decisions on one counter, which stays in the L1 cache.
fn same_counter_ns(counters: &Counters, clock_ns: u32) -> u32 {
    let mut ns: Vec<u32> =
        (0..KEYS).map(|_| timed(|| decide(counters, 7, NOW_MS + 1)).saturating_sub(clock_ns)).collect();
    ns.sort_unstable();
    ns[ns.len() / 2]
}

/// Returns the mean time in ns of one decision, when each key depends on the result of the previous decision. So the
/// processor cannot overlap decisions.
fn chained_decisions_ns(counters: &Counters) -> f64 {
    let (hits, start) = (2_000_000_u32, Instant::now());
    let mut number = 7_u64;
    for hit in 0..hits {
        let usage = decide(counters, number, NOW_MS + 2);
        // Includes the number of the decision, because keys that depend on earlier keys only soon repeat in a short
        // cycle.
        number = mix(number ^ u64::from(hit) << 20 ^ (usage >> 40)) % KEYS;
    }
    black_box(number);
    start.elapsed().as_nanos() as f64 / f64::from(hits)
}

/// Returns the median time in ns of reading one cache line from an array of the same size as the counters, in the same
/// order. This is the lower limit for a decision, and shows how busy the machine's memory is.
fn memory_read_ns(order: &[u64], clock_ns: u32) -> u32 {
    let lines = vec![[1_u64; 8]; order.len()];
    let read = |&number: &u64| timed(|| lines[number as usize][0]).saturating_sub(clock_ns);
    let mut ns: Vec<u32> = order.iter().map(read).collect();
    ns.sort_unstable();
    ns[ns.len() / 2]
}

fn throughput(counters: &Counters, order: &[u64], threads: usize) -> f64 {
    let start = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                let begin = thread * order.len() / threads;
                for &number in order[begin..].iter().chain(&order[..begin]) {
                    black_box(decide(counters, number, NOW_MS + 3));
                }
            });
        }
    });
    (threads * order.len()) as f64 / start.elapsed().as_secs_f64()
}

/// Sends one request for each of ten million keys within a simulated minute, and checks a thousand other clients. Each
/// of these has used half of its limit before, and sends further requests during the flood. Returns whether each of
/// them was admitted exactly as often as its limit allows, and whether the memory is within its limit.
fn flood(capacity: usize) -> bool {
    const OTHER_CLIENTS: u64 = 1_000;
    let limits = [Limit { period: Period::Minute, limit: 10.0 }];
    let counters = Counters::new(CounterOptions { capacity, key: HASH_KEY });
    let hit = |number: u64, now_ms: u64| {
        let subject = counters.subject(Uuid::nil(), Uuid::max(), &number.to_le_bytes());
        u64::from(counters.hit(subject, Consistency::Cluster, &limits, now_ms).admitted)
    };
    let mut admitted = vec![0_u64; OTHER_CLIENTS as usize];
    for number in 0..OTHER_CLIENTS {
        admitted[number as usize] += (0..5).map(|_| hit(number, NOW_MS)).sum::<u64>();
    }
    let start = Instant::now();
    for flood in 0..FLOOD_KEYS {
        let now_ms = NOW_MS + flood * 59_000 / FLOOD_KEYS;
        hit(OTHER_CLIENTS + flood, now_ms);
        // Each of the other clients sends a request about every second.
        if flood % 170 == 0 {
            let number = flood / 170 % OTHER_CLIENTS;
            admitted[number as usize] += hit(number, now_ms);
        }
    }
    let ns = start.elapsed().as_nanos() as f64 / FLOOD_KEYS as f64;
    let above_limit = admitted.iter().filter(|&&admitted| admitted > 10).count();
    let below_limit = admitted.iter().filter(|&&admitted| admitted < 10).count();
    let stats = counters.stats();
    let rss_mb = rss_kb() / 1024;
    println!("{FLOOD_KEYS} keys against {capacity} counters, {ns:.0} ns each; resident {rss_mb} MB");
    println!(
        "{} counters, {} evicted, {} requests decided by the sketch",
        stats.counters, stats.evicted, stats.sketched
    );
    println!(
        "of {OTHER_CLIENTS} other clients, {above_limit} were admitted more often than their limit and {below_limit} less often"
    );
    let is_within_limits = rss_mb <= 1_300 && above_limit == 0 && below_limit == 0;
    println!(
        "required at most 1,300 MB and exact limits for the other clients: {}",
        if is_within_limits { "ok" } else { "EXCEEDED" }
    );
    is_within_limits
}

/// Returns the resident memory of this process in kB, or 0 if it is not available.
fn rss_kb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}

fn mix(number: u64) -> u64 {
    let mixed = (number ^ 0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb) ^ (mixed >> 32)
}
