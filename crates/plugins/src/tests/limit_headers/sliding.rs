//! What a sliding limit promises: its times, the clients that it serves, and the warning about a small one.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::write::{Intent, advice, prepare_standalone, warnings};

use crate::bundled::declarations;
use crate::testing::NOW_S;
use crate::tests::limit_headers::gateway::Gateway;

fn gateway(limit: u64, size_s: u64, window_type: &str) -> Gateway {
    let config = json!({"limit": [limit], "window_size": [size_s], "window_type": window_type});
    Gateway::new(&[("rate-limiting-advanced", config)])
}

/// Returns the number of refusals in 40 bursts of `burst` requests.
fn refusals(mut gateway: Gateway, burst: u64, pause_ms: u64) -> usize {
    let mut refused = 0;
    for _ in 0..40 {
        refused += (0..burst).filter(|_| gateway.send().status == 429).count();
        gateway.now_ms += pause_ms;
    }
    refused
}

#[tokio::test(start_paused = true)]
async fn the_reset_with_nothing_left_is_the_time_until_there_is_room() {
    for (limit, size_s, wait_s) in [(2, 6, 9), (1, 3, 6), (1, 86_400, 172_800)] {
        let mut gateway = gateway(limit, size_s, "sliding");
        assert_eq!(gateway.send_all(limit as usize).summary(), format!("200 {limit} 0 {wait_s} - -"));
        gateway.now_ms += (wait_s - 1) * 1_000;
        assert_eq!(gateway.send().summary(), format!("429 {limit} 0 1 1 -"));
        gateway.now_ms += 1_000;
        assert_eq!(gateway.send().status, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_steady_client_gets_the_limit_less_one_and_any_client_half() {
    for limit in 2..12 {
        for late_ms in [0, 1, 170, 900] {
            let pause_ms = 6_000_u64.div_ceil(limit - 1) + late_ms;
            assert_eq!(refusals(gateway(limit, 6, "sliding"), 1, pause_ms), 0, "{limit}, every {pause_ms} ms");
            assert_eq!(refusals(gateway(limit, 6, "sliding"), limit / 2, 6_000 + late_ms), 0, "{limit} in bursts");
        }
    }
    assert_eq!(refusals(gateway(1, 3, "sliding"), 1, 6_000), 0);
}

#[tokio::test(start_paused = true)]
async fn a_fixed_window_serves_the_clients_that_a_small_sliding_one_refuses() {
    for (limit, size_s, pause_ms) in [(1, 3, 4_500), (5, 5, 1_100)] {
        assert!(refusals(gateway(limit, size_s, "sliding"), 1, pause_ms) > 0, "the warning is needless");
        assert_eq!(refusals(gateway(limit, size_s, "fixed"), 1, pause_ms), 0);
    }
}

#[test]
fn only_a_small_sliding_limit_on_all_requests_gets_advice() {
    let advice_for = |name: &str, fields: Value| {
        let mut config = json!({"limit": [1], "window_size": [3]});
        config.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let plugin = json!({"name": name, "config": config}).as_object().unwrap().clone();
        let checked = prepare_standalone(Kind::PLUGINS, plugin, Intent::Insert, &declarations(), NOW_S as i64).unwrap();
        assert_eq!(warnings(Kind::PLUGINS, &checked.doc(), &declarations()), [""; 0], "--strict would fail");
        advice(checked.entity(), &declarations()).concat()
    };
    for name in ["rate-limiting-advanced", "service-protection"] {
        let text = advice_for(name, json!({}));
        assert!(text.contains("limit of 1 in 3 s") && text.contains("set window_type to fixed"), "{text}");
        assert!(advice_for(name, json!({"limit": [90, 9], "window_size": [1, 60]})).contains("of 9 in 60 s"));
        for fields in [
            json!({"window_type": "fixed"}),
            json!({"limit": [10]}),
            json!({"limit": [0]}),
            json!({"shadow": true}),
            json!({"count_statuses": [401]}),
        ] {
            assert_eq!(advice_for(name, fields.clone()), "", "{fields}");
        }
    }
}
