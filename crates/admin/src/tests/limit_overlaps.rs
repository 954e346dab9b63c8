//! The warnings about limits that replace each other, above all when a trial in shadow mode begins or ends.

use serde_json::{Value, json};
use tidegate_admin_http::reply;

use crate::tests::{AdminTestNode, AdminTestResponse};

const ADVANCED: &str = "rate-limiting-advanced";
const SERVICE: &str = "/services/app";
const ROUTE: &str = "/routes/all";
const GOLD: &str = "/consumer_groups/gold";
const GLOBAL: &str = "";
const MINUTE: u32 = 60;
const DAY: u32 = 86_400;

/// The owner of an instance, its limit, and the length of its window in seconds.
type Limit = (&'static str, u32, u32);

async fn app() -> AdminTestNode {
    let node = AdminTestNode::new();
    node.create("/services", json!({"name": "app", "host": "app.test"})).await;
    node.create("/services", json!({"name": "other", "host": "other.test"})).await;
    node.create("/services/app/routes", json!({"name": "all", "paths": ["/"]})).await;
    node.create("/services/app/plugins", json!({"name": "key-auth"})).await;
    node.create("/consumer_groups", json!({"name": "gold"})).await;
    node
}

fn instance(plugin: &str, limit: u32, window_s: u32, is_shadow: bool) -> Value {
    let period = if window_s == DAY { "day" } else { "minute" };
    let config = match plugin {
        "quota" => json!({"limits": [{"period": period, "limit": limit}], "shadow": is_shadow}),
        _ => json!({"limit": [limit], "window_size": [window_s], "shadow": is_shadow}),
    };
    json!({"name": plugin, "config": config})
}

async fn add(
    node: &AdminTestNode,
    plugin: &str,
    (owner, limit, window_s): Limit,
    is_shadow: bool,
) -> AdminTestResponse {
    node.call(&format!("POST {owner}/plugins"), instance(plugin, limit, window_s, is_shadow)).await
}

async fn set_shadow(node: &AdminTestNode, created: &AdminTestResponse, is_shadow: bool) -> AdminTestResponse {
    let line = format!("PATCH /plugins/{}", created.json()["id"].as_str().unwrap());
    node.call(&line, json!({"config": {"shadow": is_shadow}})).await
}

/// Checks that a response has exactly one warning with the expected text, or none if that is empty.
#[track_caller]
fn check(response: &AdminTestResponse, expected: &str) {
    let found = Vec::from_iter(reply::notices(&response.headers).filter(|text| text.contains("replaces")));
    assert!(response.status < 300, "{response:?}");
    assert_eq!(found.len(), usize::from(!expected.is_empty()), "{expected}: {found:?}");
    assert!(found.concat().contains(expected), "{expected}: {found:?}");
}

#[tokio::test]
async fn the_end_of_a_trial_names_the_limit_that_no_longer_applies() {
    let any_plugin = [
        ((GLOBAL, 2, MINUTE), (SERVICE, 1_000, DAY), "the service 'app' replaces the global instance"),
        ((GLOBAL, 2, DAY), (SERVICE, 1_000, DAY), "the service 'app' replaces the global instance"),
        ((SERVICE, 1_000, MINUTE), (GLOBAL, 1, DAY), "the service 'app' replaces the global instance"),
        ((SERVICE, 1_000, DAY), (GLOBAL, 1, DAY), "the service 'app' replaces the global instance"),
        ((GLOBAL, 1_000, DAY), (SERVICE, 2, DAY), ""),
        (("/services/other", 2, MINUTE), (SERVICE, 1_000, DAY), ""),
    ];
    let with_all_scopes = [
        ((SERVICE, 2, MINUTE), (ROUTE, 1_000, DAY), "set name=X.all on"),
        ((ROUTE, 1_000, DAY), (SERVICE, 2, MINUTE), "set name=X.all on"),
        ((SERVICE, 2, MINUTE), (GOLD, 1_000, DAY), "'gold' replaces the instance of the service 'app'"),
        ((SERVICE, 2, DAY), (GOLD, 1_000, DAY), ""),
        ((GOLD, 1_000, DAY), (SERVICE, 2, DAY), ""),
    ];
    for plugin in [ADVANCED, "quota", "service-protection"] {
        let further = if plugin == "service-protection" { &[][..] } else { &with_all_scopes };
        for &(live, tried, expected) in any_plugin.iter().chain(further) {
            println!("{plugin}: {tried:?} beside {live:?}");
            let node = app().await;
            check(&add(&node, plugin, live, false).await, "");
            let trial = add(&node, plugin, tried, true).await;
            check(&trial, "");
            check(&set_shadow(&node, &trial, false).await, &expected.replace('X', plugin));
        }
    }
}

#[tokio::test]
async fn the_beginning_of_a_trial_names_the_limit_that_returns() {
    for plugin in [ADVANCED, "quota"] {
        for (is_shadow, expected) in [(false, "no longer replaces the"), (true, "")] {
            let node = app().await;
            add(&node, plugin, (SERVICE, 2, DAY), is_shadow).await;
            let own = add(&node, plugin, (ROUTE, 1_000, DAY), false).await;
            check(&own, "");
            check(&set_shadow(&node, &own, true).await, expected);
        }
    }
}

#[tokio::test]
async fn a_new_limit_gets_a_warning_only_if_a_window_is_lost_outside_a_tier() {
    for (wide, narrow, expected) in [
        ((SERVICE, 2, MINUTE), (ROUTE, 1_000, DAY), "the limit per 60 s is gone"),
        ((GLOBAL, 1, DAY), (SERVICE, 1_000, MINUTE), "the limit per 86400 s is gone"),
        ((SERVICE, 2, MINUTE), (ROUTE, 1_000, MINUTE), ""),
        ((SERVICE, 1_000, MINUTE), (ROUTE, 5, DAY), ""),
        ((SERVICE, 2, MINUTE), (GOLD, 1_000, DAY), ""),
    ] {
        for [first, second] in [[wide, narrow], [narrow, wide]] {
            let node = app().await;
            check(&add(&node, ADVANCED, first, false).await, "");
            check(&add(&node, ADVANCED, second, false).await, expected);
        }
    }
}

#[tokio::test]
async fn a_file_and_a_batch_get_the_warning_too() {
    let wide = instance(ADVANCED, 2, MINUTE, false);
    let narrow = instance(ADVANCED, 1_000, DAY, false);
    let expected = "replaces the instance of the service 'app'";

    let routes = json!([{"paths": ["/"], "plugins": [narrow]}]);
    let service = json!({"name": "app", "host": "app.test", "plugins": [wide], "routes": routes});
    let file = json!({"_format_version": "3.0", "services": [service]});
    check(&AdminTestNode::declarative().call("POST /config", file).await, expected);

    let write = |owner: &str, body: &Value| json!({"method": "POST", "path": format!("{owner}/plugins"), "body": body});
    check(&app().await.call("POST /batch", json!([write(SERVICE, &wide), write(ROUTE, &narrow)])).await, expected);
}
