//! The option `ipv6_prefix`, in each plugin that can count by client IP.

use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;

use crate::testing::{ExchangeFixture, build_validated};

/// Returns the plugins and their configs. Those that count by consumer fall back to the client IP.
fn limits() -> Vec<(&'static str, Value)> {
    let budget = json!([{"limit": 9, "window_size": 60}]);
    vec![
        ("rate-limiting", json!({"day": 1})),
        ("rate-limiting-advanced", json!({"limit": [1], "window_size": [60], "identifier": "ip"})),
        (
            "rate-limiting-advanced",
            json!({"limit": [1], "window_size": [60], "compound_identifier": ["ip", "consumer"]}),
        ),
        ("response-ratelimiting", json!({"limits": {"video": {"day": 1}}})),
        ("quota", json!({"limits": [{"limit": 1, "period": "day"}]})),
        ("concurrency-limiting", json!({"limit": 1})),
        ("connection-limiting", json!({"open": 1})),
        ("ai-rate-limiting-advanced", json!({"policies": [{"limits": budget}]})),
        (
            "ai-rate-limiting-advanced",
            json!({"policies": [{"match": [{"type": "ip", "partition_by": true}], "limits": budget}]}),
        ),
    ]
}

#[test]
fn the_addresses_of_one_ipv6_network_share_a_counter() {
    for (name, config) in limits() {
        let mut fixture = ExchangeFixture::get("/");
        let mut counter = |prefix: Option<u8>, client: &str| {
            let mut config = config.clone();
            config["ipv6_prefix"] = json!(prefix);
            let exchange = Exchange { client_ip: client.parse().unwrap(), ..fixture.exchange() };
            let meter = build_validated(name, config).unwrap().meters(&exchange).remove(0);
            (meter.subject, meter.identifier)
        };

        let network = counter(Some(64), "2001:db8::1");
        assert!(network.1.contains("2001:db8::/64"), "{name}: {}", network.1);
        assert_eq!(counter(Some(64), "2001:db8::ffff:2"), network, "{name}");
        assert_ne!(counter(Some(64), "2001:db8:0:1::1").0, network.0, "{name}");
        assert_ne!(counter(None, "2001:db8::1").0, counter(None, "2001:db8::2").0, "{name}");
        assert_eq!(counter(Some(128), "2001:db8::1"), counter(None, "2001:db8::1"), "{name}");
        assert_eq!(counter(Some(8), "::ffff:192.0.2.7"), counter(None, "192.0.2.7"), "{name}");
    }
}

#[test]
fn a_prefix_has_1_to_128_bits() {
    for (name, mut config) in limits() {
        for (prefix, expected) in
            [(json!(0), "between 1 and 128"), (json!(129), "between 1 and 128"), (json!("/64"), "integer")]
        {
            config["ipv6_prefix"] = prefix;
            let rejection = super::prepare(&json!({"name": name, "config": config})).unwrap_err();
            let text = format!("{rejection:?}");
            assert!(text.contains("ipv6_prefix") && text.contains(expected), "{name}: {text}");
        }
    }
}
