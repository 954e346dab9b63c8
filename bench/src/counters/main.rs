//! `tidegate-bench-counters`: checks that a rate-limit decision allocates no memory, and that a flood of keys changes
//! the limit of no other client. It is a program of its own, because its allocator would add to the counts of others.
#![allow(clippy::print_stdout)]

use std::alloc::System;
use std::hint::black_box;
use std::process::ExitCode;

use clap::Parser;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tidegate_bench::BenchResult;
use tidegate_bench::baseline::MEMORY;
use tidegate_bench::harness::gauges;
use tidegate_limits::counter::{Consistency, CounterName, CounterOptions, Counters, Limit, Period};
use uuid::Uuid;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const COUNTERS: CounterOptions = CounterOptions { capacity: 1 << 20, key: *b"of this run only" };
/// Unix time of the first decisions in ms.
const NOW_MS: u64 = 1_796_083_020_000;
const KEYS: u64 = 1_000_000;
const FLOOD_KEYS: u64 = 10_000_000;
/// Number of clients beside the flood.
const BYSTANDERS: u64 = 1_000;

/// Checks the allocations of rate-limit decisions, and limits and memory in a flood of ten million keys
#[derive(Parser)]
#[command(name = "tidegate-bench-counters", after_help = "The exit code is 1 if a check fails.")]
struct Options {
    /// Save the measured memory as the new baseline
    #[arg(long)]
    save: bool,
}

fn main() -> BenchResult<ExitCode> {
    let options = Options::parse();
    let wrong_limits = wrong_limits_in_a_flood();
    let peak_mb = gauges::memory(std::process::id()).ok_or("cannot read the memory of this process")?.peak_mb;
    println!("clients with a wrong limit beside a flood: {wrong_limits}, at most 0");
    let allocations = allocations_of_decisions();
    println!("allocations in decisions on existing counters: {allocations}, at most 0");

    let fits = MEMORY.check(&[("peak of a flood of keys", peak_mb * 1024.0 * 1024.0)], options.save)?;
    Ok(if fits && wrong_limits == 0 && allocations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn allocations_of_decisions() -> usize {
    let limits = [Limit { period: Period::Hour, limit: 1_000_000.0 }];
    let counters = Counters::new(COUNTERS);
    counters.set_peers(35, 0, 0);
    let decide_all = |now_ms| {
        // Each key once, and then keys that are the more frequent the lower they are.
        for number in (0..KEYS).chain((1..KEYS).map(|rank| rank.isqrt() / (1 + rank % 100))) {
            let subject = counters.subject(Uuid::nil(), Uuid::max(), &number.to_le_bytes());
            if black_box(counters.hit(subject, Consistency::Cluster, &limits, now_ms)).needs_name {
                let name = || CounterName { limit_by: "ip", identifier: String::new(), route: None, service: None };
                counters.set_name(subject, &limits, name);
            }
        }
    };
    // Creates the counters and their display names.
    decide_all(NOW_MS);

    let region = Region::new(ALLOCATOR);
    decide_all(NOW_MS + 1);
    region.change().allocations + region.change().reallocations
}

/// Sends one request for each key of the flood within a simulated minute. Each bystander has used half of its limit
/// before, and sends further requests meanwhile. Returns how many of them did not get exactly their limit.
fn wrong_limits_in_a_flood() -> usize {
    let limits = [Limit { period: Period::Minute, limit: 10.0 }];
    let counters = Counters::new(COUNTERS);
    let hit = |number: u64, now_ms: u64| {
        let subject = counters.subject(Uuid::nil(), Uuid::max(), &number.to_le_bytes());
        u64::from(counters.hit(subject, Consistency::Cluster, &limits, now_ms).admitted)
    };

    let mut admitted: Vec<u64> = (0..BYSTANDERS).map(|number| (0..5).map(|_| hit(number, NOW_MS)).sum()).collect();
    for key in 0..FLOOD_KEYS {
        let now_ms = NOW_MS + key * 59_000 / FLOOD_KEYS;
        hit(BYSTANDERS + key, now_ms);
        // Each bystander sends a request about every second.
        if key % 170 == 0 {
            let number = key / 170 % BYSTANDERS;
            admitted[number as usize] += hit(number, now_ms);
        }
    }
    admitted.iter().filter(|&&admitted| admitted != 10).count()
}
