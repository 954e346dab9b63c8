//! Claims and homes, in windows of 10 s or more.

use std::time::Duration;

use super::{NOW_MS, Pair, admitted_of, process};
use crate::counter::strict::CounterFamily;
use crate::counter::{Charge, Consistency, Counters, Limit, LimitHit, Period};
use crate::sync::SyncInput;

/// Returns the time in which the first node admits a whole limit while its peer receives nothing.
fn unanswered_burst_ms(pair: &mut Pair, subject: u64) -> u64 {
    let hit = LimitHit { subject, consistency: Consistency::Cluster, charge: Charge::ONE, is_held: false };
    let limits = [Limit { period: Period::Month.into(), limit: 10.0 }];
    let counters = pair.nodes[0].1.clone();
    let decide = |_| counters.decide_rate(&hit, &limits, (CounterFamily::UNKNOWN, Duration::ZERO), pair.now_ms);
    let mut waiting: Vec<_> = (0..10).map(decide).filter_map(Result::err).collect();
    let began_ms = pair.now_ms;
    while !waiting.is_empty() {
        pair.run(1, |pair| pair.in_flight.clear());
        let retried = waiting.into_iter().map(|wait| wait.retry(pair.now_ms));
        waiting = retried.filter_map(|it| it.map(|ruling| assert!(ruling.verdict.admitted)).err()).collect();
    }
    pair.now_ms - began_ms
}

#[test]
fn only_the_first_claim_waits_for_a_silent_peer() {
    let mut pair = Pair::new();
    pair.run(1_500, |_| {});
    let [first_ms, second_ms] = [5, 6].map(|subject| unanswered_burst_ms(&mut pair, subject));
    assert!(first_ms >= 750 && (1..200).contains(&second_ms), "{first_ms} {second_ms}");
}

#[test]
fn a_silent_peer_has_no_request_refused_however_long_its_round_trip_seems() {
    for rtt_ms in [300, 900, 1_600, 12_000] {
        let mut pair = Pair::new();
        pair.run(1_500, |_| {});
        pair.nodes[0].0.on(SyncInput::Rtt { peer: "b".to_owned(), rtt_ms }, pair.now_ms);
        let waits_ms = [5, 6].map(|subject| unanswered_burst_ms(&mut pair, subject));
        assert!(waits_ms[0] >= 750, "{rtt_ms}: {waits_ms:?}");
    }
}

#[test]
fn only_a_process_that_still_runs_in_another_region_prevents_a_home() {
    let is_home_after = |has_restarted: bool| {
        let mut pair = Pair::new();
        for (at, peer) in [(0, "b"), (1, "a")] {
            pair.nodes[at].0.set_regions(&at.to_string(), peer, "far");
            pair.nodes[at].0.on(SyncInput::Rtt { peer: peer.to_owned(), rtt_ms: 200 }, NOW_MS + 20_000);
        }
        pair.run(1_500, |_| {});
        assert_eq!(admitted_of(&mut pair, 1, 3, 10), 3);
        pair.run(2_000, |_| {});
        if has_restarted {
            pair.nodes[1] = process("b", 2);
            pair.nodes[1].0.on(SyncInput::Connected { peer: "a".to_owned(), incarnation: 1 }, pair.now_ms);
            pair.nodes[0].0.on(SyncInput::Connected { peer: "b".to_owned(), incarnation: 2 }, pair.now_ms);
        }

        assert_eq!(admitted_of(&mut pair, 0, 20, 1), 20);
        pair.run(1_000, |_| {});
        pair.nodes[0].0.shared[&Counters::key(5, Period::Month)].confirmation.is_home
    };
    assert_eq!([is_home_after(false), is_home_after(true)], [false, true]);
}
