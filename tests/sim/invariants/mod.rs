//! The invariants of limits, under random moves. The simulated cluster of `world` gets the production code of counters,
//! counter sync, permits, persister, credits, amounts in flight and metering, with disks, a database and clocks. `oracle` states
//! the invariants.
//!
//! Even seeds have a database. A failure is shrunk to the fewest moves.

#[cfg(test)]
mod busy_stops;
mod checks;
pub mod cluster;
mod credits;
mod customers;
#[cfg(test)]
mod deployments;
mod draining;
mod escrow;
pub mod exchange;
#[cfg(test)]
mod first_weights;
#[cfg(test)]
mod freed_shares;
mod generator;
mod in_flight;
mod invoices;
mod metering;
mod moves;
#[cfg(test)]
mod operations;
mod operator;
mod oracle;
#[cfg(test)]
mod period_ends;
pub mod process;
#[cfg(test)]
mod quotas;
#[cfg(test)]
mod removed_disks;
#[cfg(test)]
mod restarts;
#[cfg(test)]
mod sequences;
mod series;
#[cfg(test)]
mod slow_services;
mod statements;
pub mod storage;
pub mod strict;
mod traffic;
#[cfg(test)]
mod usage_traffic;

use std::collections::BTreeMap;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::generator::random_moves;
use crate::invariants::moves::Move;
use crate::invariants::oracle::Violation;
use crate::random::Seeds;

const MOVES: usize = 36;
/// Number of failures of each invariant that are shrunk and printed, unless `SHRUNK` gives another.
const SHRUNK_MAX: usize = 1;

fn run(seed: u64, moves: &[Move]) -> Result<(), Violation> {
    let mut cluster = LimitCluster::new(seed);
    moves.iter().try_for_each(|next| cluster.make(next))?;
    cluster.finish()
}

/// Removes moves, and then pauses, as long as the same invariant is broken.
fn shrink(seed: u64, mut moves: Vec<Move>, mut violation: Violation) -> (Vec<Move>, Violation) {
    let mut adopt = |moves: &mut Vec<Move>, fewer: Vec<Move>| {
        let found = run(seed, &fewer).err().filter(|found| found.invariant == violation.invariant);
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

fn search(mut seeds: Seeds) {
    let shrunk_max = std::env::var("SHRUNK").map_or(SHRUNK_MAX, |text| text.parse().unwrap());
    let mut broken = BTreeMap::<_, Vec<u64>>::new();
    for seed in &mut seeds {
        let moves = random_moves(seed, MOVES);
        let Err(violation) = run(seed, &moves) else { continue };
        let of_invariant = broken.entry(violation.invariant).or_default();
        of_invariant.push(seed);
        eprintln!("SEED={seed} breaks {:?}: {}", violation.invariant, violation.text);
        if of_invariant.len() <= shrunk_max {
            let (moves, Violation { invariant, text }) = shrink(seed, moves, violation);
            eprintln!("  The fewest moves that break {invariant:?} ({text}):");
            moves.iter().for_each(|Move { action, pause_ms }| eprintln!("    {action:?}, then {pause_ms} ms"));
        }
    }
    assert!(broken.is_empty(), "the seeds that break each law: {broken:?}");
    let final_rows = invoices::FINAL_ROWS.get();
    let compared_rows = statements::COMPARED_ROWS.get();
    println!("final reports had {final_rows} rows, and {compared_rows} final statements were read again");
    assert!(final_rows.min(compared_rows) > 0 || !seeds.is_representative());
}

#[test]
fn random_moves_break_no_law() {
    search(Seeds::search(0..20));
}
