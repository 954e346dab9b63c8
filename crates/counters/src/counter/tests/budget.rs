//! Reservations on one node. `tests/sim/strict` has those of clusters.

use std::sync::Arc;

use crate::counter::budget::{Budget, BudgetBalance, BudgetClaim};
use crate::counter::strict::share::Share;
use crate::counter::strict::{CounterFamily, ShareSchedule};
use crate::counter::{AnyPeriod, Consistency, CounterOptions, Counters, Limit};

const NOW_MS: u64 = 1_764_000_000_000;
const BOTH: [Consistency; 2] = [Consistency::Local, Consistency::Strict];

fn counters() -> Arc<Counters> {
    let counters = Counters::new(CounterOptions { capacity: 1_024, key: [7; 16] });
    counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
    counters.strict().carry_counts_over();
    Arc::new(counters)
}

/// Returns a claim on a budget of 100 per minute.
fn claim(subject: u64, consistency: Consistency, amount: u64) -> BudgetClaim {
    let limit = Limit { period: AnyPeriod::fixed(60).unwrap(), limit: 100.0 };
    BudgetClaim { budget: Budget { subject, family: CounterFamily(1), consistency, limit }, amount, needed: amount }
}

fn balance(counters: &Counters, claim: &BudgetClaim, unix_ms: u64) -> [u64; 3] {
    let BudgetBalance { left, free, reserved } = counters.balance(&claim.budget, unix_ms);
    [left, free, reserved]
}

#[test]
fn the_unused_part_of_a_reservation_is_free_again() {
    for consistency in BOTH {
        let (counters, claims) = (counters(), [claim(1, consistency, 60)]);
        let first = counters.reserve(&claims, NOW_MS).unwrap();
        assert_eq!(balance(&counters, &claims[0], NOW_MS), [100, 40, 60]);
        let wait = counters.reserve(&claims, NOW_MS).unwrap_err().wait;
        assert_eq!(wait.is_some(), consistency == Consistency::Strict);
        first.settle(|_| 25, NOW_MS);
        assert!(wait.is_none_or(|wait| wait.has_changed()));
        drop(counters.reserve(&claims, NOW_MS).unwrap());
        assert_eq!((balance(&counters, &claims[0], NOW_MS), counters.open_reservations()), ([75, 75, 0], 0));
    }
}

#[test]
fn a_shortage_in_one_budget_reserves_nothing_in_the_others() {
    for consistency in BOTH {
        let (counters, claims) = (counters(), [claim(1, consistency, 60), claim(2, consistency, 101)]);
        let shortage = counters.reserve(&claims, NOW_MS).unwrap_err();
        assert_eq!((shortage.position, shortage.wait.is_some()), (1, false));
        assert_eq!((balance(&counters, &claims[0], NOW_MS), counters.open_reservations()), ([100, 100, 0], 0));
    }
}

#[test]
fn more_than_the_reservation_counts_in_full() {
    for consistency in BOTH {
        let (counters, claims) = (counters(), [claim(1, consistency, 10)]);
        counters.reserve(&claims, NOW_MS).unwrap().settle(|_| 150, NOW_MS);
        assert_eq!(balance(&counters, &claims[0], NOW_MS), [0, 0, 0]);
        assert!(counters.reserve(&claims, NOW_MS).is_err());
        assert_eq!(counters.refill_ms(&claims[0].budget, 10, NOW_MS + 1_000), 59_000);
    }
}

#[test]
fn a_call_that_outlasts_its_window_costs_the_next_only_what_exceeded_the_budget() {
    let (counters, claims) = (counters(), [claim(1, Consistency::Cluster, 10)]);
    let calls = [(); 3].map(|()| counters.reserve(&claims, NOW_MS).unwrap());
    let later_ms = NOW_MS + 60_000;
    assert_eq!(balance(&counters, &claims[0], later_ms), [100, 100, 0]);

    let left = calls.map(|call| {
        call.settle(|_| 45, later_ms);
        balance(&counters, &claims[0], later_ms)[0]
    });
    assert_eq!(left, [100, 100, 65]);
}

#[test]
fn rights_return_only_to_their_own_window() {
    for minutes in [1, 2, 3] {
        let (counters, claims) = (counters(), [claim(1, Consistency::Strict, 100)]);
        let late = counters.reserve(&claims, NOW_MS).unwrap();
        for minute in 1..=minutes {
            counters.reserve(&claims, NOW_MS + minute * 60_000).unwrap().settle(|_| 70, NOW_MS + minute * 60_000);
        }
        late.settle(|_| 5, NOW_MS + minutes * 60_000);
        assert_eq!(balance(&counters, &claims[0], NOW_MS + minutes * 60_000), [30, 30, 0]);
    }
}

#[test]
fn reserved_rights_are_neither_given_nor_saved() {
    let (counters, claims) = (counters(), [claim(1, Consistency::Strict, 60)]);
    let reservation = counters.reserve(&claims, NOW_MS).unwrap();
    let period = claims[0].budget.limit.period;
    let (key, window) = (Counters::key(1, period), crate::counter::Window::at(period, NOW_MS / 1000));
    assert_eq!(counters.strict().give(key, window, 100, 30, 0).unwrap().spare, 10);
    let saved = counters.strict().close();
    drop(reservation);
    let successor = self::counters();
    successor.strict().restore(&saved, u64::MAX);
    assert_eq!(successor.balance(&claims[0].budget, NOW_MS).free, 10);
}

#[test]
fn the_count_carries_over_when_the_guarantee_changes() {
    let counters = counters();
    let [strict, forecast] = [Consistency::Strict, Consistency::Cluster].map(|it| [claim(1, it, 40)]);
    counters.reserve(&strict, NOW_MS).unwrap().settle(|_| 30, NOW_MS);
    counters.reserve(&forecast, NOW_MS).unwrap().settle(|_| 20, NOW_MS);
    assert_eq!([strict, forecast].map(|claims| balance(&counters, &claims[0], NOW_MS)), [[50, 50, 0]; 2]);
}
