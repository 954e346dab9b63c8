//! Tests of the effect of credits on decisions.

use std::sync::Arc;

use crate::counter::consumption::credits::{Credit, CreditRecord, Credits};
use crate::counter::consumption::{CountQuery, Meter};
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
    assert_eq!(counters.node_usage(&CountQuery::new(meters.iter(), START_MS))[0].own, [13, 0]);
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

fn granted(credits: &Credits) -> u64 {
    credits.in_window(Counters::key(SUBJECT, Period::Day), AnyWindow::at(Period::Day.into(), START_MS / 1000)).granted
}

#[test]
fn records_give_the_same_credit_in_any_order() {
    let (revoked, keyed) = (credit(Period::Day.into(), 500), credit(Period::Day.into(), 7));
    let noted = |amount, created_ms| {
        let credit = Credit { amount, ..keyed.clone() };
        Arc::new(CreditRecord { credit, created_ms: Some(created_ms), note: Some("note".to_owned()) })
    };
    let mut records = [revoked.revocation().into(), revoked.into(), noted(7, 1), noted(9, 2), keyed.clone().into()];
    let mut outcomes = Vec::new();
    for turn in 0..10 {
        if turn == 5 {
            records.reverse()
        } else {
            records.rotate_left(1)
        }
        let credits = Credits::default();
        records.iter().for_each(|record| credits.add([record.clone()], "here", START_MS / 1000));
        assert_eq!((granted(&credits), credits.record(keyed.id)), (7, Some(noted(7, 1))));
        outcomes.push(credits.digest());
    }
    outcomes.dedup();
    assert_eq!(outcomes.len(), 1);
}

#[test]
fn credits_follow_a_store_that_goes_back_and_held_ones_wait_for_it() {
    let (credits, now_s) = (Credits::default(), START_MS / 1000);
    let [first, second, held] =
        [1, 20, 300].map(|amount| Arc::<CreditRecord>::from(credit(Period::Day.into(), amount)));
    let check = |stored: &[&Arc<CreditRecord>], expected: u64| {
        credits.follow(stored.iter().copied().cloned().collect(), "here", now_s);
        assert_eq!((granted(&credits), credits.exist()), (expected, expected > 0), "{stored:?}");
    };
    check(&[&first, &second], 21);
    check(&[&first, &second, &first.credit.revocation().into()], 20);
    check(&[&first], 1);
    credits.hold(std::slice::from_ref(&held), "here", now_s);
    check(&[&first], 301);
    check(&[&held], 300);
    check(&[], 0);
}

#[test]
fn a_refusal_asks_for_the_name_of_a_counter_that_an_earlier_process_has_filled() {
    let limits = [Limit { period: Period::Hour, limit: 7.0 }, Limit { period: Period::Day, limit: 100.0 }];
    for limits in [&limits[..1], &limits] {
        let (counters, window) = (counters(), AnyWindow::at(Period::Hour.into(), START_MS / 1000));
        counters.restore_shared(Counters::key(SUBJECT, Period::Hour), window, 7, [0, 7], START_MS);
        let verdict = counters.hit(SUBJECT, Consistency::Cluster, limits, START_MS);
        assert!(!verdict.admitted && verdict.needs_name, "{verdict:?}");
    }
}
