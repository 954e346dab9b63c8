//! Random changes under traffic. The law: a change that fails or opens a tenth of the requests of a route never commits by
//! itself. Its rollout aborts, or waits with a reason.
//!
//! A seed determines a working configuration, its traffic, one change and one stage. The [`oracle`] applies the change by
//! an ordinary write, and so finds its harm. Another node then runs it as a rollout. Both nodes are new, so that a case
//! inherits no counter, cache or earlier traffic. To run one case, or another range of seeds:
//!
//!     SEED=17 cargo test --test node many_random_changes -- --ignored --nocapture
//!     FIRST_SEED=500 CHANGES=100 NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node many_random_changes -- --ignored

mod change;
mod configuration;
mod oracle;
mod servers;
mod stage;
mod tally;
mod traffic;
mod values;

use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_entity::Kind;

use crate::rollouts::random_changes::configuration::{ABSENT_KINDS, KINDS, Subject};
use crate::rollouts::random_changes::oracle::Case;
use crate::rollouts::random_changes::servers::Servers;
use crate::rollouts::random_changes::stage::Stage;
use crate::rollouts::random_changes::tally::{Record, Tally};

/// Number of cases that run at the same time. They mostly wait.
const CONCURRENT_CASES: usize = 4;

#[test]
fn a_few_random_changes_commit_no_harm() {
    // No request of these cases hangs, which would take 15 s.
    check(seeds(38..42), Duration::from_secs(3)).assert_no_violations();
}

#[test]
#[ignore = "takes about 20 minutes"]
fn many_random_changes_commit_no_harm() {
    // In this time, half of the clients send 600 requests to the quietest route.
    let tally = check(seeds(0..500), Duration::from_secs(20));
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

fn seeds(default: Range<u64>) -> Range<u64> {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    if let Some(seed) = variable("SEED") {
        return seed..seed + 1;
    }
    let first = variable("FIRST_SEED").unwrap_or(default.start);
    first..first + variable("CHANGES").unwrap_or(default.end - default.start)
}

/// Runs the cases of these seeds. `patience`: the time for which a waiting rollout gets traffic.
fn check(seeds: Range<u64>, patience: Duration) -> Tally {
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().unwrap().next();
    let run_cases = || {
        let servers = Servers::start();
        Vec::from_iter(std::iter::from_fn(&next_seed).map(|seed| run(seed, &servers, patience)))
    };
    let tally = std::thread::scope(|scope| {
        let threads = [(); CONCURRENT_CASES].map(|()| scope.spawn(run_cases));
        Tally::new(threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect())
    });
    println!("{tally}");
    tally
}

fn run(seed: u64, servers: &Servers, patience: Duration) -> Record {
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
