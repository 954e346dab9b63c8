//! Several instances of `quota` on one request, who the customer is, and what customers read.

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

use crate::harness::process::Node;
use crate::rate_limits::prices::shop::{Shop, monthly};

fn columns(rows: &[Value], names: &[&str]) -> Value {
    rows.iter().map(|row| Value::from_iter(names.iter().map(|name| row[name].clone()))).collect()
}

fn own_usage(shop: &Shop, names: &[&str]) -> Value {
    columns(shop.call("/usage").json().unwrap()["limits"].as_array().unwrap(), names)
}

#[test]
fn stacked_instances_apply_in_addition_and_take_all_or_nothing() {
    let shop = Shop::open();
    shop.plan(6, json!({"usage_path": "/usage"}));
    assert_eq!(shop.plugin("/routes/one", "quota", monthly("exports", 2, json!({"stack": true}))), "");
    let first = shop.call("/");
    let headers = ["x-ratelimit-remaining-calls", "x-ratelimit-remaining-exports", "ratelimit-limit"];
    assert_eq!(headers.map(|name| first.header(name).unwrap()), ["5", "1", "2"]);
    shop.calls(1, "/", 200);
    shop.calls(8, "/", 429);
    let refused = shop.call("/");
    assert_eq!(headers.map(|name| refused.header(name).unwrap()), ["4", "0", "2"]);
    shop.expect(json!({"requests": 2, "refused": 9, "units": 2}));
    assert_eq!(own_usage(&shop, &["name", "used"]), json!([["calls", 2], ["exports", 2]]));

    // A more specific instance with the same names replaces a stacked one. A counter of two instances counts once.
    assert_eq!(shop.plugin("/consumers/ann", "quota", monthly("exports", 100, json!({"stack": true}))), "");
    for limit in [4, 50] {
        shop.plugin("/services/api", "quota", monthly("calls", limit, json!({"stack": true})));
        shop.calls(2, "/", 200);
        shop.calls(2, "/", 429);
    }
    shop.expect(json!({"units": 6}));
    let statements = columns(&shop.rows("/usage/statements"), &["limit_name", "plan", "included", "used"]);
    assert_eq!(statements, json!([["calls", "pro", 6, 6], ["exports", null, 100, 6]]));
}

#[test]
fn a_write_that_displaces_a_limit_or_a_price_gets_a_warning() {
    let shop = Shop::open();
    assert_eq!(shop.plan(5, json!({"cost_header": "X-Cost"})), "");
    let warning = shop.plugin("/consumers/ann", "quota", monthly("calls", 500, json!({})));
    assert!(warning.contains("replaces the quota of /consumer_groups/pro, and lacks its cost_header"), "{warning}");
    shop.plugin("", "metering", json!({"cost_header": "X-Cost"}));
    assert_eq!(shop.plugin("/consumers/ann", "quota", monthly("calls", 500, json!({}))), "");
    shop.calls(1, "/?cost=50", 200);
    shop.expect(json!({"units": 50}));

    let exports = monthly("exports", 2, json!({}));
    let warning = shop.plugin("/routes/dear", "quota", exports.clone());
    assert!(warning.contains("the limit 'exports' is gone: to apply both, set name=quota.dear on"), "{warning}");
    let on_both = json!({"name": "quota", "route": {"name": "one"}, "config": exports});
    let response = shop.node.admin("POST", "/consumer_groups/pro/plugins", &on_both).unwrap();
    assert!(response.header("warning").unwrap().contains("the consumer group 'pro', and the limit 'calls' is gone"));

    let file = json!({
        "_format_version": "3.0",
        "plugins": [{"name": "quota", "config": monthly("calls", 5, json!({"count_statuses": ["2xx"]}))}],
        "routes": [{"name": "export", "paths": ["/"], "plugins": [{"name": "quota", "config": exports}]}],
    });
    let node = Node::started([("database", "off"), ("declarative_config_string", &file.to_string())]);
    node.wait_for_log("replaces the global instance, and the limit 'calls' is gone");
    node.wait_for_log("lacks its count_statuses");
}

#[test]
fn customers_read_what_they_have_used_and_why_they_are_refused() {
    let shop = Shop::open();
    shop.plan(100, json!({"usage_path": "/usage", "cost_header": "X-Cost"}));
    shop.plugin("", "metering", json!({}));
    shop.post("/consumers/ann/usage/credit", json!({"amount": 500}));
    shop.calls(1, "/?cost=300", 200);
    assert_eq!(own_usage(&shop, &["used", "counted", "credit", "remaining"]), json!([[0, 300, 500, 300]]));

    shop.calls(1, "/?cost=400", 200);
    let message = || shop.call("/").json().unwrap()["message"].as_str().unwrap().to_owned();
    let spent = message();
    assert!(spent.starts_with("API quota exceeded: the limit 'calls' renews at ") && spent.ends_with("-01T00:00:00Z"));
    shop.calls(2, "/free", 200);
    shop.expect(json!({"requests": 4, "units": 700}));

    shop.node.admin_ok("DELETE", "/consumers/ann/consumer_groups/pro", &Value::Null);
    assert_eq!(own_usage(&shop, &["name"]), json!([]));
    shop.plugin("/consumers/ann", "quota", json!({"limits": [{"limit": 0, "period": "minute"}]}));
    assert_eq!(own_usage(&shop, &["name"]), json!([["minute"]]));
    assert_eq!(message(), "API rate limit exceeded");
    shop.await_report(&json!({"requests": 4, "refused": 2, "units": 700}));

    shop.node.admin_ok("DELETE", "/plugins/key-auth", &Value::Null);
    assert_eq!(shop.call("/usage?bytes=1").text(), "x", "a service without customers keeps the path");
}

#[test]
fn users_of_an_identity_provider_are_billed_by_their_subject() {
    let shop = Shop::open();
    shop.node.admin_ok("DELETE", "/plugins/key-auth", &Value::Null);
    let issuer = shop.backend.url();
    let config = json!({
        "issuer": issuer, "using_pseudo_issuer": true, "client_id": ["web"], "client_secret": ["secret"],
        "enable_hs_signatures": true, "auth_methods": ["bearer"], "consumer_groups_claim": ["plans"],
    });
    shop.plugin("", "openid-connect", config);
    shop.plan(2, json!({}));
    let call = |user: &str| {
        let claims = json!({"iss": issuer, "sub": user, "aud": "web", "exp": u32::MAX, "plans": ["pro"]});
        let signed =
            [json!({"alg": "HS256"}), claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), signed.as_bytes());
        let token = format!("Bearer {signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
        shop.send("GET", "/", &[("Authorization", &token), ("X-Credential-Identifier", "ann")], "").status
    };
    assert_eq!(["uma", "uma", "uma", "vic"].map(call), [200, 200, 429, 200]);

    let report = columns(&shop.rows("/usage/report?sort=units"), &["username", "custom_id", "units", "refused"]);
    assert_eq!(report, json!([["uma", "uma", 2, 1], ["vic", "vic", 1, 0]]));
    let mut statements = shop.rows("/usage/statements");
    statements.retain(|row| row["username"] == "uma");
    assert_eq!(columns(&statements, &["plan", "included", "used"]), json!([["pro", 2, 2]]));
}

#[test]
fn a_strict_limit_admits_a_request_that_needs_more_than_the_rest_of_its_lease() {
    let shop = Shop::open();
    // The lease is 1 % of the limit: less than a dear request needs, but more than half of that.
    let limits = json!([{"name": "calls", "limit": 3_000, "period": "month", "mode": "strict"}]);
    shop.plugin("/consumer_groups/pro", "quota", json!({"limits": limits, "strict_wait_ms": 10_000}));
    shop.calls(1, "/", 200);
    shop.calls(1, "/geo/export", 200);
    shop.expect(json!({"units": 41}));
}
