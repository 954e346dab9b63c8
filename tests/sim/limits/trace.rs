//! Prints the course of a simulation if the environment variable `TRACE` is set, for tuning the synchronization of
//! counts.
//!
//! `TRACE=1` prints for each window: number of requests, number of admitted ones, overshoot, time from the start of the
//! window until the limit was reached, and the nodes that admitted more requests afterwards. `TRACE=2` adds, for every
//! 10 ms of virtual time, the difference between the nodes' estimates and the true count.

use crate::limits::run::{START_MS, TrafficRun};
use crate::limits::scenario::Scenario;

/// Maximum number of nodes listed per window.
const SHOWN: usize = 6;
const STEP_MS: u64 = 10;

/// Runs the simulation for `ms`.
pub fn run(world: &mut TrafficRun, ms: u64) {
    if std::env::var("TRACE").is_ok_and(|level| level == "2") {
        for _ in 0..ms / STEP_MS {
            world.run_ms(STEP_MS);
            print_estimates(world);
        }
        world.run_ms(ms % STEP_MS);
    } else {
        world.run_ms(ms);
    }
}

/// Prints by how much the nodes' estimates for the first key differ from the true count: minimum, maximum and mean.
fn print_estimates(world: &mut TrafficRun) {
    let window = world.window(0);
    let truth = world.oracle.admitted((0, window.number)) as f64;
    let into_ms = world.unix_us() / 1_000 - window.start_s() * 1_000;
    let mut errors: Vec<(f64, String)> = Vec::new();
    for index in world.running() {
        if let Some(row) = world.reported_counters(index).get(&0).filter(|row| row.window_start_s == window.start_s()) {
            let error = (row.own + row.remote) as f64 + row.forecast - truth;
            errors.push((
                error,
                format!("{} {}+{}+{:.0}", world.node_label(index as u16), row.own, row.remote, row.forecast),
            ));
        }
    }
    errors.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mean = errors.iter().map(|(error, _)| error).sum::<f64>() / errors.len().max(1) as f64;
    if let (Some(least), Some(most)) = (errors.first(), errors.last()) {
        println!(
            "  {into_ms:>5} ms: {truth} admitted; estimates differ by {:+.0} ({}) to {:+.0} ({}), mean {mean:+.1}",
            least.0, least.1, most.0, most.1
        );
    }
}

pub fn print(scenario: &Scenario, world: &TrafficRun) {
    if std::env::var_os("TRACE").is_none() {
        return;
    }
    println!(
        "{}: {} messages, {} decisions, {} in another window than the true one",
        scenario.name, world.cluster.frames_sent, world.oracle.decisions, world.oracle.wrong_window_decisions
    );
    for key in 0..world.keys.len() {
        for (number, totals) in world.oracle.windows(key as u16) {
            let start_us = u64::from(number) * scenario.length_us();
            let full_us = totals
                .limit_reached_us
                .map(|limit_reached_us| (START_MS * 1_000 + limit_reached_us) as i64 - start_us as i64);
            let full = full_us.map_or("never full".to_owned(), |us| format!("full at {:>6.1} ms", us as f64 / 1e3));
            let above = 100.0 * (totals.admitted as f64 / scenario.limit - 1.0);
            let mut admitted_after_limit: Vec<_> = totals.admitted_after_limit.iter().collect();
            admitted_after_limit.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
            let admitted_after_limit: Vec<_> = admitted_after_limit
                .iter()
                .take(SHOWN)
                .map(|(node, count)| format!("{}:{count}", world.node_label(**node)))
                .collect();
            println!(
                "  key {key:>2} window {:>4} offered {:>6} admitted {:>6} {above:>+7.2} %  {full}  {}",
                number as u64 - world.first_window(scenario.period) as u64,
                totals.offered,
                totals.admitted,
                admitted_after_limit.join(" ")
            );
        }
    }
}
