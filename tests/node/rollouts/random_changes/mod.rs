//! Random changes under traffic. The law: a change that fails or opens a tenth of the requests of a route never commits by
//! itself. Its rollout aborts, or waits with a reason.
//!
//! A seed determines a working configuration, its traffic, one change and one stage. The [`oracle`] applies the change by
//! an ordinary write, and so finds its harm. Another node then runs it as a rollout. Both nodes are new, so that a case
//! inherits no counter, cache or earlier traffic. To run one case, or another range of seeds:
//!
//!     SEED=17 cargo test --test node random_changes_commit -- --nocapture
//!     FIRST_SEED=500 SEARCH_SECONDS=600 NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node random_changes

mod change;
mod configuration;
mod oracle;
mod servers;
mod stage;
mod tally;
mod traffic;
mod values;
mod warnings;

use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;
use tidegate_entity::Kind;

use crate::rollouts::random_changes::configuration::{ABSENT_KINDS, KINDS, Subject};
use crate::rollouts::random_changes::oracle::Case;
use crate::rollouts::random_changes::servers::Servers;
use crate::rollouts::random_changes::stage::Stage;
use crate::rollouts::random_changes::tally::{Record, Tally};

/// Number of cases that run at the same time. They mostly wait.
const CONCURRENT_CASES: usize = 4;
/// No request of these cases hangs, which would take 15 s.
const DEFAULT_SEEDS: Range<u64> = 38..42;
/// Time for which a waiting rollout gets traffic. In it, half of the clients send 600 requests to the quietest route.
const PATIENCE: Duration = Duration::from_secs(20);
const DEFAULT_SEEDS_PATIENCE: Duration = Duration::from_secs(3);

#[test]
fn random_changes_commit_no_harm() {
    let seeds = Mutex::new(Seeds::search(DEFAULT_SEEDS));
    let next_seed = || seeds.lock().unwrap().next_batch(1);
    let run_cases = || {
        let servers = Servers::start();
        Vec::from_iter(std::iter::from_fn(&next_seed).map(|running| run(running.0.start, &servers)))
    };
    let tally = std::thread::scope(|scope| {
        let threads = [(); CONCURRENT_CASES].map(|()| scope.spawn(run_cases));
        Tally::new(threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect())
    });

    println!("{tally}");
    tally.assert_no_violations();
    tally.assert_not_vacuous();
}

#[test]
fn each_kind_with_a_path_is_changed_or_has_a_reason() {
    for kind in Kind::all().iter().filter(|kind| kind.path.is_some() && **kind != Kind::PLUGINS) {
        let is_listed = KINDS.iter().any(|row| row.0 == *kind) || ABSENT_KINDS.iter().any(|row| row.0 == *kind);
        assert!(is_listed, "{kind} needs a row in tests/node/rollouts/random_changes/configuration.rs");
    }
}

fn run(seed: u64, servers: &Servers) -> Record {
    let patience = if DEFAULT_SEEDS.contains(&seed) { DEFAULT_SEEDS_PATIENCE } else { PATIENCE };
    let random = &mut Random(Random(seed).next_u64());
    let subject = Subject::of_seed(seed);
    let stage = Stage::generate(random);
    let case = Case::generate(random, subject, servers);
    let (end, seen) = stage.run(&case, servers, patience);
    servers.clear_records();

    let description = format!("{}\n    {}\n    {stage:?}; the clients saw {seen}", case.change, case.configuration);
    let record = Record { seed, subject: subject.name(), description, effect: case.effect, end };
    println!("{record}");
    record
}
