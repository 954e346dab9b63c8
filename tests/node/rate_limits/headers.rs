//! The response headers of several limits and of the service, and the warning about a small sliding limit.

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::clock::HOUR;
use crate::harness::process::Node;

/// Adds a service with the route `/NAME` and these plugins. Returns the warnings of the writes.
fn add_service(node: &Node, name: &str, backend: &Backend, plugins: &Value) -> String {
    node.admin_ok("POST", "/services", &json!({"name": name, "url": backend.url()}));
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
    let mut warnings = String::new();
    for (plugin, config) in plugins.as_object().unwrap() {
        let body = json!({"name": plugin, "config": config});
        let written = node.admin("POST", &format!("/services/{name}/plugins"), &body).unwrap();
        assert_eq!(written.status, 201, "{}", written.text());
        warnings += written.header("warning").unwrap_or_default();
    }
    warnings
}

#[test]
fn headers_describe_all_limits_together() {
    let node = Node::started([("database", "embedded")]);
    node.clock.reserve(HOUR / 12, HOUR);
    let plain = Backend::responding_ok();
    let send = |path: &str, names: &[&str]| {
        let response = node.get(node.proxy, path).unwrap();
        let values = Vec::from_iter(names.iter().map(|name| response.header(name).unwrap_or("-")));
        format!("{} {}", response.status, values.join(" "))
    };

    let two =
        json!({"rate-limiting": {"month": 10_000}, "rate-limiting-advanced": {"limit": [2], "window_size": [3_600]}});
    let warning = add_service(&node, "two", &plain, &two);
    assert!(warning.contains("a sliding limit of 2 in 3600 s can refuse"), "{warning}");
    let names = ["ratelimit-remaining", "x-ratelimit-remaining-month", "x-should-retry"];
    assert_eq!([(); 3].map(|()| send("/two", &names)), ["200 1 9999 -", "200 0 9998 -", "429 0 9998 false"]);

    // The first limit refuses until the end of the hour. The turn of the second one does not come.
    let spent = json!({"rate-limiting": {"hour": 1}, "service-protection": {"limit": [1], "window_size": [86_400]}});
    add_service(&node, "spent", &plain, &spent);
    assert_eq!(send("/spent", &names[..1]), "200 0");
    let refusal = node.get(node.proxy, "/spent").unwrap();
    assert!(refusal.header("retry-after").unwrap().parse::<u64>().unwrap() > 86_400);

    let limited =
        Backend::always(response(200, "RateLimit-Limit: 50\r\nRateLimit-Remaining: 1\r\nRateLimit-Reset: 7\r\n", ""));
    let config = json!({"limit": [3], "window_size": [3_600], "window_type": "fixed", "ietf_headers": true});
    assert_eq!(add_service(&node, "own", &limited, &json!({"rate-limiting-advanced": config})), "");
    assert_eq!(
        send("/own", &["ratelimit-limit", "ratelimit-remaining", "ratelimit"]),
        r#"200 50 1 "upstream";r=1;t=7"#
    );
    assert_eq!([(); 2].map(|()| send("/own", &names[..1])), ["200 1", "200 0"]);
}
