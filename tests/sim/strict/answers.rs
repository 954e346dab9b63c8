//! A refusal under a strict limit is final if the limit is used up, and provisional while the counts have room.

use std::sync::Arc;
use std::time::Duration;

use tidegate_limits::counter::attempt::Ruling;
use tidegate_limits::counter::budget::Budget;
use tidegate_limits::counter::quota::{QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};
use tidegate_limits::counter::strict::StrictSubject;
use tidegate_limits::counter::{AnyLimit, Charge, Consistency, Limit, LimitHit, Period};

use crate::strict::faults::{Fault, NODES};
use crate::strict::run::{StrictRun, TICK_MS, WAIT_MS, Writer, strict_subject};

/// Returns a cluster without traffic whose nodes have their shares of a limit per day.
fn settled(limit: u64) -> StrictRun {
    let day = Limit { period: Period::Day, limit: limit as f64 };
    let mut world = StrictRun::quiet(Writer::Database, day, &[0; NODES], 0.0);
    world.run_until(8_000);
    world
}

fn limit_of(world: &StrictRun) -> AnyLimit {
    let Limit { period, limit } = world.nodes[0].limits[0][0];
    Limit { period: period.into(), limit }
}

/// Sends a request to a node. Returns its ruling, and its wait in ms.
fn send(world: &mut StrictRun, node: usize) -> (Ruling, u64) {
    let subject = strict_subject(0);
    let hit = LimitHit { subject: subject.hash, consistency: Consistency::Strict, charge: Charge::ONE, is_held: false };
    let limits = [limit_of(world)];
    let began_ms = world.now_ms();
    loop {
        let waited_ms = world.now_ms() - began_ms;
        let unix_ms = world.cluster.unix_ms(node);
        let counters = Arc::clone(&world.cluster.enter(node).0.counters);
        match counters.strict().attempt(subject, &limits, waited_ms < WAIT_MS, unix_ms) {
            Ok(verdict) => return (counters.hold_rights(&hit, &limits, verdict), waited_ms),
            Err(_wait) => world.run_until(world.now_ms() + TICK_MS),
        }
    }
}

/// Returns whether a refusal is provisional under a rate limit, a quota and a budget.
fn provisional_refusals(world: &mut StrictRun, node: usize) -> [bool; 3] {
    let (ruling, _) = send(world, node);
    let StrictSubject { hash: subject, family } = strict_subject(0);
    let limit = limit_of(world);
    let unix_ms = world.cluster.unix_ms(node);
    let counters = &world.cluster.enter(node).0.counters;

    let quota =
        QuotaLimit { subject, family, period: limit.period, limit: limit.max_requests(), mode: QuotaMode::Strict };
    let request = QuotaRequest {
        payer: subject,
        limits: &[quota],
        units: 1,
        is_held: false,
        is_shadow: false,
        waited: None,
        rights_wait: Duration::ZERO,
    };
    let outcome = counters.take_quota(&request, &mut [QuotaUse::default()], unix_ms);
    let budget = Budget { subject, family, consistency: Consistency::Strict, limit };
    [
        ruling.is_provisional,
        matches!(outcome, QuotaOutcome::Refused { is_provisional: true }),
        counters.refill_ms(&budget, 1, unix_ms) == 0,
    ]
}

fn requests_and_offers(world: &StrictRun) -> u64 {
    let stats = (0..NODES).map(|node| world.cluster.process(node).rights.stats());
    stats.map(|stats| stats.requests_sent + stats.offers_sent).sum()
}

#[test]
fn a_flood_of_a_used_up_limit_is_refused_at_once_and_causes_no_transfers() {
    let mut world = settled(7);
    assert!((0..7).all(|turn| send(&mut world, turn % NODES).0.verdict.admitted));
    for node in 0..NODES {
        assert_eq!(provisional_refusals(&mut world, node), [false; 3], "node {node}");
    }

    world.run_until(world.now_ms() + 1_000);
    let before = requests_and_offers(&world);
    for turn in 0..1_000 {
        let (ruling, waited_ms) = send(&mut world, turn % NODES);
        assert_eq!((ruling.verdict.admitted, ruling.is_provisional, waited_ms), (false, false, 0));
        world.run_until(world.now_ms() + TICK_MS);
    }
    assert!(requests_and_offers(&world) - before <= (NODES * (NODES - 1)) as u64);
}

#[test]
fn a_refusal_for_permits_behind_a_cut_link_is_provisional_and_ends_with_the_cut() {
    let mut world = settled(20);
    let admitted = |world: &mut StrictRun| (0..).take_while(|_| send(world, 0).0.verdict.admitted).count();
    world.apply_fault(&Fault::Cut { side: std::array::from_fn(|node| node == 1), one_way: false });
    let before = admitted(&mut world);
    assert_eq!(provisional_refusals(&mut world, 0), [true; 3], "while the peer counts as connected");

    world.run_until(world.now_ms() + 20_000);
    assert_eq!(provisional_refusals(&mut world, 0), [true; 3], "while its share is known to be missing");
    assert_eq!(send(&mut world, 0).1, 0, "only the first requests wait");

    world.apply_fault(&Fault::Heal);
    world.run_until(world.now_ms() + 5_000);
    assert_eq!(before + admitted(&mut world), 20);
    assert_eq!(provisional_refusals(&mut world, 0), [false; 3]);
}
