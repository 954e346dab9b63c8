//! Tests of `concurrency-limiting` with exchanges that share their counters.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_counters::counter::Counters;

use super::*;
use crate::testing::{ExchangeFixture, build_validated, describe};

const REFUSED: &str = "429 Too many requests in progress";

fn plugin(config: Value) -> (Box<dyn Plugin>, Arc<Counters>) {
    (build_validated("concurrency-limiting", config).unwrap(), ExchangeFixture::get("/").counters)
}

fn request(counters: &Arc<Counters>, tenant: &str) -> ExchangeFixture {
    let mut fixture = ExchangeFixture::get("/").with_header("x-tenant", tenant);
    fixture.counters = Arc::clone(counters);
    fixture
}

#[test]
fn each_subject_has_its_own_slots_until_its_exchanges_end() {
    let (plugin, counters) = plugin(json!({"limit": 2, "limit_by": "header", "header_name": "x-tenant"}));
    let start = |tenant: &str, expected: &str, remaining: &str| {
        let mut fixture = request(&counters, tenant);
        assert_eq!(describe(&plugin.access(&mut fixture.exchange())), expected);
        let values: Vec<_> = fixture.response_headers.iter().map(|(_, value)| value.to_str().unwrap()).collect();
        assert_eq!(values[..2], ["2", remaining]);
        fixture
    };
    let first = start("a", "continue", "1");
    let _others = [start("a", "continue", "0"), start("a", REFUSED, "0"), start("b", "continue", "1")];
    drop(first);
    start("a", "continue", "0");
}

#[test]
fn routes_count_separately() {
    let (plugin, counters) = plugin(json!({"limit": 1, "limit_by": "route", "hide_client_headers": true}));
    let mut fixtures = ["a", "b", "c"].map(|tenant| request(&counters, tenant));
    for (fixture, (route, expected)) in fixtures.iter_mut().zip([(1, "continue"), (2, "continue"), (1, REFUSED)]) {
        let mut exchange = Exchange { route_id: Some(Uuid::from_u128(route)), ..fixture.exchange() };
        assert_eq!(describe(&plugin.access(&mut exchange)), expected);
        let lines =
            Vec::from_iter(exchange.response_headers.iter().map(|(name, value)| (name.lower, value.as_bytes())));
        assert_eq!(lines, Vec::from_iter((expected == REFUSED).then_some(("retry-after", &b"1"[..]))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_request_continues_when_a_slot_is_free_or_is_refused_after_the_timeout() {
    let (plugin, counters) = plugin(json!({"limit": 1, "queue_size": 2, "error_code": 503, "error_message": "busy"}));
    let [mut first, mut second, mut third, mut fourth] = ["a"; 4].map(|tenant| request(&counters, tenant));
    assert_eq!(describe(&plugin.access(&mut first.exchange())), "continue");
    let Step::Wait(second_turn) = plugin.access(&mut second.exchange()) else { panic!("not queued") };
    let Step::Wait(third_turn) = plugin.access(&mut third.exchange()) else { panic!("not queued") };
    assert_eq!(describe(&plugin.access(&mut fourth.exchange())), "503 busy");
    drop(first);
    assert_eq!(describe(&second_turn.await(&mut second.exchange())), "continue");
    assert_eq!(describe(&third_turn.await(&mut third.exchange())), "503 busy");
    assert_eq!(counters.in_progress().stats().held, 1);
}
