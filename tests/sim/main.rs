//! Simulation of a whole cluster in one thread: the production state machines with a virtual clock, a simulated
//! network, and faults determined by a seed.
//!
//! `SEED=7 cargo test --test sim NAME -- --include-ignored` repeats a run that a failure named. Tests with `random` in
//! their path are searches, whose seeds [`random`] selects. Slow tests are ignored: the suite `accuracy` runs those in
//! modules named `large`, and the suite `sim` runs the others.
//!
//! After each step the simulation checks that the applied revisions of each node never decrease, that each frame comes
//! from the peer whose identity the connection proved, that calls obey their law, and that no node processes events in
//! an endless loop. Most tests end with the check that all nodes are equal, and equal to the acknowledged writes.

#![allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]

mod calls;
mod connections;
mod database;
mod graphs;
mod invariants;
mod lies;
mod limits;
#[path = "limits/accuracy.rs"]
mod limits_accuracy;
#[path = "limits/failures.rs"]
mod limits_failures;
#[path = "limits/fuzz.rs"]
mod limits_fuzz;
#[path = "limits/served.rs"]
mod limits_served;
#[path = "limits/sliding.rs"]
mod limits_sliding;
#[path = "limits/well_behaved.rs"]
mod limits_well_behaved;
mod membership;
mod network;
mod node;
mod performance;
mod random;
mod random_faults;
mod replication;
mod restore;
mod revocations;
mod rollouts;
mod status;
mod strict;
mod world;
