//! Tests of verdicts against the decisions of one node, and of the messages that nodes of 0.5.0 exchange.

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;

use crate::counter::consumption::credits::{Credit, Credits};
use crate::counter::consumption::{CountQuery, Meter, NodeCounts};
use crate::counter::quota::{QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};
use crate::counter::strict::CounterFamily;
use crate::counter::verdict::{CounterSurvey, LimitPrice, LimitRule, NodeReading, ObstacleCause, RoomQuery};
use crate::counter::{AnyLimit, AnyPeriod, AnyWindow, Charge, Consistency, CounterOptions, Counters, Period};
use crate::in_flight::SlotLimit;

/// The start of a minute.
const START_MS: u64 = 1_764_000_000_000;
const SUBJECT: u64 = 7;

fn counters() -> Arc<Counters> {
    Arc::new(Counters::new(CounterOptions { capacity: 1 << 10, ..CounterOptions::default() }))
}

fn meter(consistency: Consistency, period: Option<AnyPeriod>, limit: u64) -> Meter {
    Meter { period, ..Meter::new(SUBJECT, ("ip", String::new()), consistency, limit) }
}

fn survey(counters: &Counters, meter: &Meter, at_ms: u64) -> CounterSurvey {
    let mut survey = CounterSurvey::new(meter.clone(), at_ms);
    survey.add("here".to_owned(), counters.node_readings(&RoomQuery::new([meter].into_iter(), at_ms))[0]);
    survey
}

/// Returns the cause of each obstacle, and whether the request waits in a queue.
fn causes(survey: &CounterSurvey, rule: LimitRule, credits: &Credits) -> Vec<(ObstacleCause, bool)> {
    survey.verdict(&rule, credits, false).obstacles.iter().map(|it| (it.cause, it.is_queued)).collect()
}

proptest! {
    #[test]
    fn the_verdict_of_a_rate_is_the_decision_of_the_next_request(
        is_sliding: bool, has_penalty: bool, limit in 1_u64..8, credit in 0_u64..3,
        pauses_ms in prop::collection::vec(0_u64..4_000, 1..60),
    ) {
        let counters = counters();
        let period = if is_sliding { AnyPeriod::sliding(10) } else { AnyPeriod::fixed(10) }.unwrap();
        let given = Credit::new(Counters::key(SUBJECT, period), AnyWindow::at(period, START_MS / 1000), credit);
        counters.credits().merge([given], "here", START_MS / 1000);
        let meter = meter(Consistency::Local, Some(period), limit);

        let mut now_ms = START_MS;
        for pause_ms in pauses_ms {
            now_ms += pause_ms;
            let expected = causes(&survey(&counters, &meter, now_ms), LimitRule::ONE, counters.credits());
            let limits = [AnyLimit { period, limit: limit as f64 }];
            let charge = Charge { has_penalty, ..Charge::ONE };
            let verdict = counters.hit_any(SUBJECT, Consistency::Local, &limits, charge, now_ms);
            prop_assert_eq!(verdict.admitted, expected.is_empty(), "{} ms", now_ms - START_MS);
        }
    }
}

#[test]
fn a_price_needs_room_that_is_neither_counted_nor_held() {
    let counters = counters();
    let period = Period::Day.into();
    let limit =
        QuotaLimit { subject: SUBJECT, family: CounterFamily::UNKNOWN, period, limit: 12, mode: QuotaMode::Hard };
    let take = |units, is_held| {
        let request = QuotaRequest {
            payer: u64::MAX,
            limits: &[limit],
            units,
            is_held,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };
        let outcome = counters.take_quota(&request, &mut [QuotaUse::default()], START_MS);
        assert!(matches!(outcome, QuotaOutcome::Admitted(_)));
        outcome
    };
    take(7, false);
    let _running = take(3, true);

    let survey = survey(&counters, &meter(Consistency::Cluster, Some(period), 12), START_MS);
    let figures = survey.figures(counters.credits(), 0);
    assert_eq!((figures.counted, figures.held, figures.free), (7, 3, 2));
    let at_price = |units| causes(&survey, LimitRule::ONE.with_price(LimitPrice::Units(units)), counters.credits());
    assert_eq!([0, 2].map(at_price), [[], []]);
    assert_eq!(
        [3, 5, 6].map(|units| at_price(units)[0].0),
        [ObstacleCause::InFlight, ObstacleCause::InFlight, ObstacleCause::Counts]
    );
}

#[test]
fn a_request_that_waits_in_a_queue_is_not_refused() {
    let counters = counters();
    let slots = SlotLimit { places: 1, queue_len: 1, is_shared: false };
    let queued = || {
        let survey = survey(&counters, &meter(Consistency::Local, None, 1), START_MS);
        causes(&survey, LimitRule::ONE.with_queue(1), counters.credits())
    };
    assert_eq!(queued(), []);
    let _running = counters.in_progress().take(SUBJECT, slots);
    assert_eq!(queued(), [(ObstacleCause::InFlight, true)]);
    let _waiting = counters.in_progress().take(SUBJECT, slots);
    assert_eq!(queued(), [(ObstacleCause::InFlight, false)]);

    let period = Period::Minute.into();
    counters.hit_any(SUBJECT, Consistency::Local, &[AnyLimit { period, limit: 1.0 }], Charge::ONE, START_MS);
    let throttled = |after_ms| {
        let survey = survey(&counters, &meter(Consistency::Local, Some(period), 1), START_MS + after_ms);
        causes(&survey, LimitRule::ONE.with_patience(Duration::from_secs(15)), counters.credits())
    };
    assert_eq!([40_000, 50_000].map(throttled), [[(ObstacleCause::Counts, false)], [(ObstacleCause::Counts, true)]]);
}

#[test]
fn a_node_of_0_5_0_reads_the_messages_and_is_judged_by_its_counts() {
    let counters = counters();
    let meter = meter(Consistency::Local, Some(Period::Day.into()), 3);
    let query = RoomQuery::new([&meter].into_iter(), START_MS);
    let as_released: CountQuery = serde_json::from_str(&json!(query).to_string()).unwrap();
    let answer = json!(counters.node_readings(&query)).to_string();
    assert_eq!(serde_json::from_str::<Vec<NodeCounts>>(&answer).unwrap(), counters.node_usage(&as_released));

    let of_released: RoomQuery = serde_json::from_str(&json!(as_released).to_string()).unwrap();
    assert_eq!(json!(counters.node_readings(&of_released)), json!(counters.node_usage(&as_released)));

    let mut survey = survey(&counters, &meter, START_MS);
    for (node, own) in [("full", 3), ("not-full", 2)] {
        let counts = json!(NodeCounts { own: [own, 0], ..NodeCounts::default() });
        survey.add(node.to_owned(), serde_json::from_value::<NodeReading>(counts).unwrap());
    }
    let obstacles = survey.verdict(&LimitRule::ONE, counters.credits(), false).obstacles;
    assert_eq!(Vec::from_iter(obstacles.iter().flat_map(|it| &it.nodes)), ["full"]);
}
