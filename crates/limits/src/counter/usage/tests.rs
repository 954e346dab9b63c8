//! Tests of the effect of credits on decisions.

use crate::counter::usage::credits::Credit;
use crate::counter::usage::{Meter, UsageQuery};
use crate::counter::{AnyLimit, AnyPeriod, AnyWindow, Charge, Consistency, CounterOptions, Counters, Limit, Period};

/// The start of a minute.
const START_MS: u64 = 1_764_000_000_000;
const SUBJECT: u64 = 7;

fn counters() -> Counters {
    Counters::new(CounterOptions { capacity: 1 << 10, ..CounterOptions::default() })
}

fn credit(period: AnyPeriod, amount: u64) -> Credit {
    Credit::new(Counters::key(SUBJECT, period), AnyWindow::at(period, START_MS / 1000), amount)
}

/// Sends 100 requests under a limit of 10, and returns how many were admitted.
fn admitted(counters: &Counters, period: AnyPeriod, after_ms: u64) -> usize {
    let limits = [AnyLimit { period, limit: 10.0 }];
    let hit =
        |_: &u32| counters.hit_any(SUBJECT, Consistency::Cluster, &limits, Charge::ONE, START_MS + after_ms).admitted;
    (0..100).filter(hit).count()
}

#[test]
fn credits_add_up_and_the_greatest_reset_counts_until_the_window_ends() {
    let (counters, minute) = (counters(), Period::Minute.into());
    let reset =
        |amount, node: Option<&str>| Credit { is_reset: true, node: node.map(str::to_owned), ..credit(minute, amount) };
    let check = |credits: &[Credit], expected: usize| {
        counters.credits().merge(credits.to_vec(), "here", START_MS / 1000);
        assert_eq!(admitted(&counters, minute, 0), expected, "{credits:?}");
    };
    let credits = [credit(minute, 2), credit(minute, 3)];
    check(&[], 10);
    check(&credits, 5);
    check(&credits, 0);
    check(&[reset(10, None), reset(9, None)], 10);
    check(&[reset(50, Some("there")), Credit { counter: "no key".to_owned(), ..credit(minute, 1) }], 0);
    check(&[reset(14, Some("here"))], 4);
    assert_eq!(admitted(&counters, minute, 60_000), 10);
    counters.credits().merge([credit(minute, 1)], "here", START_MS / 1000 + 120);
    assert!(!counters.credits().exist());
}

#[test]
fn the_reset_of_a_sliding_limit_also_holds_in_the_next_window() {
    let (counters, sliding) = (counters(), AnyPeriod::sliding(60).unwrap());
    assert_eq!(admitted(&counters, sliding, 0), 10);
    counters.credits().merge([Credit { is_reset: true, ..credit(sliding, 10) }], "here", START_MS / 1000);
    assert_eq!(admitted(&counters, sliding, 75_000), 10);
}

#[test]
fn plugins_see_the_usage_without_the_credit_and_the_admin_api_the_whole_count() {
    let (counters, limits) = (counters(), [Limit { period: Period::Minute, limit: 10.0 }]);
    let local = Consistency::Local;
    counters.add(SUBJECT, local, &limits, 10, START_MS);
    counters.credits().merge([credit(Period::Minute.into(), 6)], "here", START_MS / 1000);
    counters.add(SUBJECT, local, &limits, 2, START_MS);
    assert_eq!(counters.usage(SUBJECT, local, &limits, START_MS)[..], [6]);
    assert_eq!(counters.hit(SUBJECT, local, &limits, START_MS).usage[..], [6]);
    assert_eq!(counters.window_counts(SUBJECT, local, Period::Minute.into(), START_MS).current, 7);
    let meters = Meter::new(SUBJECT, ("ip", String::new()), local, 0).for_limits(&limits);
    assert_eq!(counters.node_usage(&UsageQuery::new(meters.iter(), START_MS))[0].own, [13, 0]);
}

#[test]
fn a_node_takes_over_the_resets_of_nodes_that_do_not_run_once_and_up_to_its_count() {
    let check = |resets: &[(&str, u64)], count: u64, expected: &[u64]| {
        let counters = counters();
        let reset = |(node, amount): &(&str, u64)| Credit {
            is_reset: true,
            node: Some((*node).to_owned()),
            ..credit(Period::Day.into(), *amount)
        };
        counters.credits().merge(resets.iter().map(reset), "new", START_MS / 1000);
        let taken = counters.credits().resets_to_take_over("new", |node| node == "peer", |_, _| Some(count));
        assert_eq!(Vec::from_iter(taken.iter().map(|reset| reset.amount)), expected, "{resets:?}");
    };
    check(&[("old", 7), ("older", 3), ("peer", 9)], 10, &[7]);
    check(&[("old", 7)], 2, &[2]);
    check(&[("old", 7), ("new", 0)], 10, &[]);
    check(&[("peer", 9)], 10, &[]);
}
