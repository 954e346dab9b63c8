//! Revoked stays revoked: random writes of keys, passwords, admin tokens and stored sessions, between starts, partitions
//! and outages of the database. The production code gives the writes their timestamps, and decides when a node serves.
//!
//! Every third seed has a database.

mod cluster;
mod credentials;

use crate::random::Seeds;
use crate::revocations::cluster::{RevokingCluster, Safeguards};

const MOVES: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Law {
    /// A node that has received a revocation never admits the credential again, whatever was written concurrently.
    NeverReturns,
    /// A starting node admits nothing that all serving nodes refuse, if it reaches a peer or a database with the revocation.
    StartsRevoked,
    /// Every start ends, a write takes effect on its node, also after a deletion, and all nodes become equal.
    MakesProgress,
}

type Outcome = Result<(), (Law, String)>;

fn run(seed: u64, safeguards: Safeguards) -> Outcome {
    let mut cluster = RevokingCluster::new(seed, safeguards);
    let outcome = (0..MOVES).try_for_each(|_| cluster.make_random_move()).and_then(|()| cluster.finish());
    outcome.map_err(|(law, text)| (law, format!("{text}, after:\n  {}", cluster.moves.join("\n  "))))
}

#[test]
fn revoked_stays_revoked_under_random_moves() {
    for seed in Seeds::search(0..36) {
        if let Err((law, text)) = run(seed, Safeguards::All) {
            panic!("SEED={seed} breaks {law:?}: {text}");
        }
    }
}

#[test]
fn two_pairs_of_nodes_that_know_nothing_of_each_other_meet_at_their_seeds() {
    assert_eq!(run(53_623, Safeguards::All), Ok(()));
}

#[test]
#[ignore = "suite sim: simulates up to 72 clusters"]
fn the_search_finds_each_missing_safeguard() {
    for (safeguards, law) in [(Safeguards::NoPrecedence, Law::NeverReturns), (Safeguards::NoWait, Law::StartsRevoked)] {
        let breaks = |seed: &u64| run(*seed, safeguards).is_err_and(|(broken, _)| broken == law);
        let seeds: Vec<_> = (0..36).filter(breaks).take(3).collect();
        println!("with {safeguards:?}, the first seeds that break {law:?} are {seeds:?}");
        assert!(!seeds.is_empty());
    }
}
