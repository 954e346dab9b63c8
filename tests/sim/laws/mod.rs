//! The laws of limits, under random moves. The simulated cluster of `world` gets the production code of counters,
//! tally, rights, keeper, credits, places and metering, with disks, a database and clocks. `oracle` states the laws.
//!
//! `SEED=7 cargo test --test sim laws::` repeats one run; `FIRST_SEED` and `SEEDS` select a range. Even seeds have a
//! database. A failure is shrunk to the fewest moves.

mod checks;
pub mod cluster;
mod credits;
mod customers;
pub mod exchange;
mod invoices;
mod metering;
mod moves;
#[cfg(test)]
mod operations;
mod operator;
mod oracle;
pub mod process;
#[cfg(test)]
mod quotas;
mod rights;
#[cfg(test)]
mod sequences;
mod statements;
pub mod storage;
pub mod strict;
mod traffic;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::laws::cluster::LimitCluster;
use crate::laws::moves::{Move, random_moves};
use crate::laws::oracle::Violation;

/// Number of seeds, and the same with `ALL_SEEDS`.
const SEEDS: u64 = 100;
const ALL_SEEDS: u64 = 1_000;
const MOVES: usize = 36;
/// Number of failures of each law that are shrunk and printed, unless `SHRUNK` gives another.
const SHRUNK_MAX: u64 = 1;

fn run(seed: u64, moves: &[Move]) -> Result<(), Violation> {
    let mut cluster = LimitCluster::new(seed);
    moves.iter().try_for_each(|next| cluster.make(next))?;
    cluster.finish()
}

/// Removes moves, and then pauses, as long as the same law is broken.
fn shrink(seed: u64, mut moves: Vec<Move>, mut violation: Violation) -> (Vec<Move>, Violation) {
    let mut adopt = |moves: &mut Vec<Move>, fewer: Vec<Move>| {
        let found = run(seed, &fewer).err().filter(|found| found.law == violation.law);
        found.map(|found| (*moves, violation) = (fewer, found)).is_some()
    };
    for len in [8, 3, 1, 1] {
        let mut at = 0;
        while at < moves.len() {
            let fewer = [&moves[..at], &moves[moves.len().min(at + len)..]].concat();
            at += if adopt(&mut moves, fewer) { 0 } else { len };
        }
    }
    for at in 0..moves.len() {
        let mut faster = moves.clone();
        faster[at].pause_ms = 0;
        adopt(&mut moves, faster);
    }
    (moves, violation)
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// Returns the seeds that the environment selects. Without a selection there are `usual` ones, or with `ALL_SEEDS` `all`.
fn selected_seeds(usual: u64, all: u64) -> Range<u64> {
    let count = number("SEEDS").unwrap_or(if std::env::var_os("ALL_SEEDS").is_some() { all } else { usual });
    let first = number("FIRST_SEED").unwrap_or(0);
    number("SEED").map_or(first..first + count, |seed| seed..seed + 1)
}

/// Runs the selected seeds that have this store.
fn check(has_database: bool) {
    let seeds = selected_seeds(SEEDS, ALL_SEEDS);
    let count = seeds.end - seeds.start;
    let mut broken = BTreeMap::<_, Vec<u64>>::new();
    for seed in seeds.filter(|seed| seed.is_multiple_of(2) == has_database) {
        let moves = random_moves(seed, MOVES);
        let Err(violation) = run(seed, &moves) else { continue };
        let seeds = broken.entry(violation.law).or_default();
        seeds.push(seed);
        eprintln!("SEED={seed} breaks {:?}: {}", violation.law, violation.text);
        if seeds.len() <= number("SHRUNK").unwrap_or(SHRUNK_MAX) as usize {
            let (moves, Violation { law, text }) = shrink(seed, moves, violation);
            eprintln!("  The fewest moves that break {law:?} ({text}):");
            moves.iter().for_each(|Move { action, pause_ms }| eprintln!("    {action:?}, then {pause_ms} ms"));
        }
    }
    assert!(broken.is_empty(), "the seeds that break each law: {broken:?}");
    let final_rows = invoices::FINAL_ROWS.load(Ordering::Relaxed);
    let compared_rows = statements::COMPARED_ROWS.load(Ordering::Relaxed);
    println!("final reports had {final_rows} rows, and {compared_rows} final statements were read again");
    assert!(final_rows.min(compared_rows) > 0 || count < SEEDS);
}

#[test]
fn no_law_is_broken_with_a_database() {
    check(true);
}

#[test]
fn no_law_is_broken_with_the_embedded_store() {
    check(false);
}
