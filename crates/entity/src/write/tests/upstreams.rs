//! Validation of upstreams and targets.

use crate::write::tests::*;

fn upstream(more: Value) -> Value {
    let mut input = doc(json!({"name": "u"}));
    input.extend(doc(more));
    Value::Object(input)
}

#[test]
fn algorithm_and_hash_on_are_adapted_to_each_other() {
    let check = |sent: Value, algorithm: &str, hash_on: &str| {
        assert_accepted(Kind::UPSTREAMS, upstream(sent), json!({"algorithm": algorithm, "hash_on": hash_on}));
    };
    check(json!({}), "round-robin", "none");
    check(json!({"hash_on": "ip"}), "consistent-hashing", "ip");
    check(json!({"hash_on": "ip", "algorithm": "round-robin"}), "consistent-hashing", "ip");
    check(json!({"hash_on": "none", "algorithm": "consistent-hashing"}), "round-robin", "none");
    check(json!({"hash_on": "none", "algorithm": "least-connections"}), "least-connections", "none");
    check(json!({"hash_on": "ip", "algorithm": "latency"}), "latency", "none");
    check(json!({"hash_on": null, "algorithm": "consistent-hashing"}), "consistent-hashing", "none");
    check(json!({"hash_on": "none", "algorithm": "sticky-sessions"}), "sticky-sessions", "none");
    let stored = insert(Kind::UPSTREAMS, upstream(json!({"id": ID, "hash_on": "ip"}))).unwrap();
    let changed = update(Kind::UPSTREAMS, &stored, json!({"algorithm": "least-connections"})).unwrap();
    assert_eq!(changed["hash_on"], "none");
}

#[test]
fn fields_of_newer_kongs_are_stored_but_absent_while_null() {
    let newer =
        json!({"algorithm": "sticky-sessions", "sticky_sessions_cookie": "c", "sticky_sessions_cookie_path": "/"});
    assert_accepted(Kind::UPSTREAMS, upstream(newer.clone()), newer);
    assert!(!insert(Kind::UPSTREAMS, upstream(json!({}))).unwrap().contains_key("sticky_sessions_cookie"));
    let target = json!({"target": "a.test", "upstream": {"id": ID}, "failover": true});
    assert_accepted(Kind::TARGETS, target, json!({"target": "a.test:8000", "weight": 100, "failover": true}));
    let service = json!({"host": "a", "tls_sans": {"dnsnames": ["b.test"]}});
    assert_accepted(Kind::SERVICES, service, json!({"tls_sans": {"dnsnames": ["b.test"], "uris": null}}));
    let text = "expected one of: consistent-hashing, least-connections, round-robin, latency";
    assert_invalid_field(Kind::UPSTREAMS, upstream(json!({"algorithm": "random"})), "algorithm", json!(text));
}

#[test]
fn settings_without_effect_are_announced() {
    let notices_of =
        |more: Value| notices(Kind::UPSTREAMS, &insert(Kind::UPSTREAMS, upstream(more)).unwrap(), &plugins());
    assert_eq!(notices_of(json!({})), [""; 0]);
    assert_eq!(notices_of(json!({"hash_on": "ip", "host_header": "h"})), [""; 0]);
    assert_eq!(notices_of(json!({"tags": ["slow-start:30s"]})), [""; 0]);
    assert_eq!(notices_of(json!({"tags": ["slow-start:30"]})), ["the tag slow-start must have a value such as 30s"]);
    let active = |kind: &str, interval: u32| json!({"active": {"type": kind, "healthy": {"interval": interval}}});
    for (kind, interval, count) in [("http", 5, 0), ("https", 5, 0), ("tcp", 0, 0), ("tcp", 5, 1), ("grpc", 5, 0)] {
        let doc = insert(Kind::UPSTREAMS, upstream(json!({"healthchecks": active(kind, interval)}))).unwrap();
        let notice = crate::kinds::upstream::tcp_checks_notice(&doc);
        assert_eq!(notice.iter().count(), count, "{kind} {interval}");
    }
}

#[test]
fn an_invalid_address_of_a_target_is_shown_by_updates_only() {
    let target = json!({"id": ID, "target": "a.test", "upstream": {"id": ID}});
    let stored = insert(Kind::TARGETS, target).unwrap();
    let times = stored["created_at"].as_f64().unwrap();
    assert!((NOW as f64..(NOW + 1) as f64).contains(&times));
    let message =
        |value: &str| format!("schema violation (target: Invalid target{value}; not a valid hostname or ip address)");
    let created = insert(Kind::TARGETS, json!({"target": "b c", "upstream": {"id": ID}})).unwrap_err();
    assert_eq!(created.message(), message(""));
    let updated = update(Kind::TARGETS, &stored, json!({"target": "b c"})).unwrap_err();
    assert_eq!(updated.message(), message(" ('b c')"));
    assert_eq!(
        update(Kind::TARGETS, &stored, json!({"target": "::1"})).unwrap()["target"],
        "[0000:0000:0000:0000:0000:0000:0000:0001]:8000"
    );
}
