//! The order in which `ai-proxy-advanced` tries its targets. The port of a target identifies it.

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_core::plugin::diversion::{Diversion, TryOutcome};
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::{Plugin, Step};

use crate::ai_proxy_advanced::PLUGIN;
use crate::testing::{ExchangeFixture, build_validated};
use crate::tests::{CHAT, access_at, end_try, request, sent, target};

const REFUSED: TryOutcome = TryOutcome::Failure { is_timeout: false, was_sent: false };
const ANSWERED: TryOutcome = TryOutcome::Response(StatusCode::OK);

/// `targets`: the port and the weight of each. The model at port 1 has the name `m1`.
fn balanced(balancer: Value, targets: &[(u16, u32)]) -> Box<dyn Plugin> {
    let at = |(port, weight): &(u16, u32)| {
        let options = json!({"upstream_url": format!("http://127.0.0.1:{port}")});
        target(json!({"weight": weight, "model": {"name": format!("m{port}"), "options": options}}))
    };
    let targets: Vec<Value> = targets.iter().map(at).collect();
    build_validated("ai-proxy-advanced", json!({"balancer": balancer, "targets": targets})).unwrap()
}

/// Returns the ports that a request tries `later_ms` after the time of the fixtures.
fn tried(plugin: &dyn Plugin, mut fixture: ExchangeFixture, later_ms: u64, outcome: fn(u16) -> TryOutcome) -> Vec<u16> {
    let (mut exchange, mut ports) = (fixture.exchange(), Vec::new());
    exchange.now_ms += later_ms;
    assert!(matches!(plugin.access(&mut exchange), Step::Continue));
    while fixture.exchange().extensions.find::<Diversion>().is_some() {
        let destination = fixture.request_edits.destination.as_ref().unwrap();
        let Some(TargetEdit::Host { port, .. }) = destination.target else { panic!("{destination:?}") };
        ports.push(port);
        end_try(&mut fixture, outcome(port));
    }
    ports
}

fn shares(ports: &[u16]) -> [usize; 3] {
    [1, 2, 3].map(|port| ports.iter().filter(|other| **other == port).count())
}

#[test]
fn round_robin_follows_the_weights_and_tries_each_target_once() {
    let plugin = balanced(json!({}), &[(1, 300), (2, 200), (3, 100)]);
    let first: Vec<u16> = (0..12).flat_map(|_| tried(&*plugin, request(CHAT), 0, |_| ANSWERED)).collect();
    assert!(first.chunks(6).all(|rotation| shares(rotation) == [3, 2, 1]), "{first:?}");
    assert_eq!(shares(&tried(&*plugin, request(CHAT), 0, |_| REFUSED)), [1, 1, 1]);
}

#[test]
fn priority_shares_requests_in_the_best_group_and_retries_bound_the_tries() {
    let plugin = balanced(json!({"algorithm": "priority", "retries": 2}), &[(4, 1), (1, 9), (3, 5), (2, 9)]);
    assert_eq!([(); 2].map(|()| tried(&*plugin, request(CHAT), 0, |_| REFUSED)), [[1, 2, 3], [2, 1, 3]]);
}

#[test]
fn hashing_follows_the_weights_and_moves_only_the_keys_of_a_removed_target() {
    let selected = |targets: &[(u16, u32)]| -> Vec<u16> {
        let plugin = balanced(json!({"algorithm": "consistent-hashing", "hash_on_header": "x-chat"}), targets);
        let with_key = |key: u32| request(CHAT).with_header("x-chat", &key.to_string());
        (0..200).flat_map(|key| tried(&*plugin, with_key(key), 0, |_| ANSWERED)).collect()
    };
    let (all, fewer) = (selected(&[(1, 1), (2, 1), (3, 2)]), selected(&[(3, 2), (2, 1)]));
    assert!(matches!(shares(&all), [30..70, 30..70, 75..125]), "{:?}", shares(&all));
    assert!(all.iter().zip(&fewer).all(|(before, after)| before == after || *before == 1), "{all:?} {fewer:?}");
}

#[test]
fn a_target_that_has_failed_too_often_comes_last_until_the_timeout() {
    let first_is_down = |port: u16| if port == 1 { REFUSED } else { ANSWERED };
    let by_name = r#"{"model":"m1","messages":[{}]}"#;
    for body in [CHAT, by_name] {
        let balancer = json!({"algorithm": "priority", "max_fails": 2, "fail_timeout": 3_600_000});
        let plugin = balanced(balancer, &[(1, 2), (2, 1)]);
        let ports = [(); 3].map(|()| tried(&*plugin, request(body), 0, first_is_down));
        assert_eq!(ports, [vec![1, 2], vec![1, 2], vec![2]], "{body}");
        assert_eq!(tried(&*plugin, request(body), 0, |_| REFUSED), [2, 1], "{body}");
        // A success after the timeout resets the number of failures.
        assert_eq!(tried(&*plugin, request(body), 7_200_000, |_| ANSWERED), [1], "{body}");
        assert_eq!([(); 2].map(|()| tried(&*plugin, request(body), 7_200_000, first_is_down)), [[1, 2]; 2], "{body}");
    }
}

#[test]
fn a_request_that_was_sent_is_repeated_only_with_non_idempotent_and_a_write_says_so() {
    let overloaded = |_: u16| TryOutcome::Response(StatusCode::from_u16(529).unwrap());
    for (criteria, tries, notices) in
        [(json!(["http_503"]), 1, 1), (json!(["http_503", "non_idempotent"]), 2, 0), (json!(["error"]), 1, 0)]
    {
        let config = json!({"balancer": {"failover_criteria": criteria}});
        let plugin = balanced(config["balancer"].clone(), &[(1, 1), (2, 1)]);
        assert_eq!(tried(&*plugin, request(CHAT), 0, overloaded).len(), tries, "{criteria}");
        assert_eq!(PLUGIN.declaration.notices(config.as_object().unwrap()).count(), notices, "{criteria}");
    }
}

#[test]
fn the_next_target_gets_the_path_of_the_client_under_preserve() {
    let targets = [(2, Some("/own")), (1, None)].map(|(weight, path)| {
        target(json!({"route_type": "preserve", "weight": weight, "model": {"options": {"upstream_path": path}}}))
    });
    let config = json!({"balancer": {"algorithm": "priority"}, "targets": targets});
    let (plugin, mut fixture) = (build_validated("ai-proxy-advanced", config).unwrap(), request(CHAT));
    assert_eq!(access_at("/path", &*plugin, &mut fixture), "continue");
    assert_eq!(sent(&fixture).0, "/own");
    end_try(&mut fixture, REFUSED);
    assert_eq!(sent(&fixture).0, "/path");
}
