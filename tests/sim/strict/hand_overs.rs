//! A zero-downtime restart loses no permit, whichever grants are under way, and however many nodes restart at once.

use tidegate_base::random::Random;
use tidegate_limits::counter::{Limit, Period};

use crate::random::Seeds;
use crate::strict::faults::Fault;
use crate::strict::run::{StrictRun, Writer};

const LIMIT: u64 = 1_500;
/// The requests of this time use the limit up.
const LOAD_MS: u64 = 30_000;

/// Returns the number of requests that three nodes admit in all, with an uneven load and frequent restarts.
fn admitted_with_hand_overs(seed: u64) -> u64 {
    let mut random = Random(seed);
    let day = Limit { period: Period::Day, limit: LIMIT as f64 };
    let mut world = StrictRun::quiet(Writer::Database, day, &[0; 3], LIMIT as f64 / LOAD_MS as f64);
    world.cluster.options.loses_permits = false;
    world.run_until(8_000);

    let end_ms = world.now_ms() + LOAD_MS;
    let busy = random.below(3);
    world.nodes[busy].traffic_share = 1;
    while world.now_ms() < end_ms {
        world.run_until(world.now_ms() + random.between(1, 2_000));
        world.apply_fault(&Fault::HandOver { node: random.below(3) });
    }
    world.run_until(end_ms + 2 * LOAD_MS);
    world.admitted
}

#[test]
fn the_whole_limit_is_admitted_after_random_hand_overs() {
    for seed in Seeds::search(0..8) {
        assert_eq!(admitted_with_hand_overs(seed), LIMIT, "seed {seed}");
    }
}
