//! Instances that replace each other, written in every order and as a file. The advice of the warnings, copied, must make
//! all rules hold.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::holes::gateway::Gateway;

/// A rule as a user writes it: the foreign keys, the plugin, its config and its condition.
type Rule = (Value, &'static str, Value, Option<&'static str>);
/// The method and the path of a request with Ann's key, and the expected status.
type Probe = (&'static str, &'static str, u16);

const ADVICE: &str = "to apply both, set name=";
const READ_ONLY: &str =
    "credential.tags != null && 'read-only' in credential.tags && !(http.method in ['GET', 'HEAD'])";

fn cases() -> Vec<(Vec<Rule>, Vec<Probe>)> {
    let [route, service] = ["route", "service"].map(|field| json!({field: "app"}));
    let global = json!({});
    let ann = json!({"consumer": "ann"});
    let plan = json!({"consumer_group": "pro"});
    let limit =
        |scope: &Value, year: u32, condition| (scope.clone(), "rate-limiting", json!({"year": year}), condition);
    let quota = |scope: &Value, limit: u32, condition| {
        (scope.clone(), "quota", json!({"limits": [{"period": "year", "limit": limit}]}), condition)
    };
    let addresses = |scope: &Value, config, condition| (scope.clone(), "ip-restriction", config, condition);
    let answer = |scope: &Value, status: u16, condition| {
        (scope.clone(), "request-termination", json!({"status_code": status}), Some(condition))
    };
    let redirect = |scope: &Value, status: u16, condition| {
        (scope.clone(), "redirect", json!({"status_code": status, "location": "https://a.test"}), Some(condition))
    };
    let validator = |scope: &Value, condition| {
        (
            scope.clone(),
            "request-validator",
            json!({"version": "draft4", "body_schema": r#"{"type":"object"}"#}),
            condition,
        )
    };

    let hidden = answer(&route, 404, "http.path.matches('(?i)^/(metrics|internal)')");
    let read_only = answer(&service, 403, READ_ONLY);
    let maintenance = answer(&global, 503, "http.path.startsWith('/shop')");
    let export = Some("http.path.startsWith('/export')");
    let both_limits = vec![("GET", "/export", 200), ("GET", "/export", 429), ("GET", "/x", 200), ("GET", "/x", 429)];
    vec![
        (vec![limit(&service, 2, None), limit(&route, 1, export)], both_limits.clone()),
        (vec![limit(&plan, 2, None), limit(&ann, 1, export)], both_limits.clone()),
        (vec![quota(&plan, 2, None), quota(&ann, 1, export)], both_limits),
        (
            vec![
                addresses(&global, json!({"allow": ["10.0.0.0/8"]}), None),
                addresses(&service, json!({"allow": ["10.0.0.0/24"]}), Some("http.path.startsWith('/admin')")),
            ],
            vec![("GET", "/x", 403), ("GET", "/admin", 403)],
        ),
        (vec![read_only.clone(), (global.clone(), "request-termination", json!({}), None)], vec![("GET", "/x", 503)]),
        (
            vec![hidden, read_only, maintenance],
            vec![("GET", "/metrics", 404), ("DELETE", "/x", 403), ("GET", "/shop", 503), ("GET", "/x", 200)],
        ),
        (
            vec![redirect(&service, 301, "http.path == '/old'"), redirect(&route, 302, "http.path == '/new'")],
            vec![("GET", "/old", 301), ("GET", "/new", 302), ("GET", "/x", 200)],
        ),
        (vec![validator(&service, None), validator(&route, export)], vec![("POST", "/x", 400)]),
    ]
}

/// Returns the plugins of some rules, and last the login.
fn plugins(rules: &[Rule]) -> Vec<Value> {
    let login = (json!({"service": "app"}), "key-auth", json!({}), None);
    let entity = |(scope, name, config, condition): &Rule| {
        let mut plugin = scope.clone();
        plugin["name"] = json!(name);
        plugin["config"] = config.clone();
        plugin["condition"] = json!(condition);
        plugin
    };
    rules.iter().chain([&login]).map(entity).collect()
}

/// Returns the names that warnings suggest, each by the words that follow it.
fn advice(warnings: &[String]) -> BTreeMap<String, String> {
    let read = |warning: &String| {
        let (name, rest) = warning.split_once(ADVICE).expect(warning).1.split_once(" on ").unwrap();
        (rest.split(", or tag").next().unwrap().to_owned(), name.to_owned())
    };
    warnings.iter().filter(|it| it.contains(" replaces ")).map(read).collect()
}

fn orders(count: usize) -> Vec<Vec<usize>> {
    (0..count).fold(vec![Vec::new()], |orders, next| {
        let longer =
            orders.iter().flat_map(|it| (0..=it.len()).map(move |at| [&it[..at], &[next], &it[at..]].concat()));
        longer.collect()
    })
}

#[track_caller]
fn check(gateway: &mut Gateway, probes: &[Probe], case: &dyn std::fmt::Debug) {
    for (method, path, status) in probes {
        assert_eq!(gateway.status_for_ann(method, path), *status, "{method} {path}: {case:?}");
    }
}

#[test]
fn the_advice_about_writes_in_any_order_gives_all_rules() {
    let mut gateway = Gateway::start("embedded");
    let url = format!("http://{}", gateway.apps[0]);
    for (rules, probes) in cases() {
        let mut writes = Vec::from_iter(plugins(&rules).into_iter().map(|mut plugin| {
            for (field, key) in
                [("route", "name"), ("service", "name"), ("consumer", "username"), ("consumer_group", "name")]
            {
                if let Some(reference) = plugin.get_mut(field) {
                    *reference = json!({key: reference});
                }
            }
            ("/plugins", plugin)
        }));
        let membership = ("/consumer_groups/pro/consumers", json!({"consumer": "ann"}));
        writes.extend(rules.iter().any(|rule| rule.0.get("consumer_group").is_some()).then_some(membership));

        for order in orders(writes.len()) {
            // New entities have new counters.
            gateway.write("POST", "/services", &json!({"name": "app", "url": url}));
            gateway.write("POST", "/services/app/routes", &json!({"name": "app", "paths": ["/"]}));
            gateway.write("POST", "/consumer_groups", &json!({"name": "pro"}));
            gateway.write("POST", "/consumers", &json!({"username": "ann"}));
            gateway.write("POST", "/consumers/ann/key-auth", &json!({"key": "ann", "tags": ["read-only"]}));

            let warnings = order.iter().map(|at| gateway.write("POST", writes[*at].0, &writes[*at].1));
            let warnings = Vec::from_iter(warnings).concat();
            let mut later = Vec::new();
            for (words, name) in advice(&warnings) {
                let path = words.split_once("(PATCH ").unwrap().1.split(')').next().unwrap();
                later = gateway.write("PATCH", path, &json!({"name": name}));
            }
            assert!(later.iter().all(|it| !it.contains("protection")), "{later:?} after {warnings:?}");
            check(&mut gateway, &probes, &(&order, &rules, &warnings));

            for plugin in gateway.read("/plugins")["data"].as_array().unwrap() {
                gateway.write("DELETE", &format!("/plugins/{}", plugin["id"].as_str().unwrap()), &Value::Null);
            }
            for path in ["/routes/app", "/services/app", "/consumers/ann", "/consumer_groups/pro"] {
                gateway.write("DELETE", path, &Value::Null);
            }
        }
    }
}

#[test]
fn the_advice_about_a_file_gives_all_rules() {
    for (rules, probes) in cases() {
        let mut gateway = Gateway::start("off");
        let key = json!({"key": "ann", "tags": ["read-only"]});
        let mut file = json!({
            "_format_version": "3.0",
            "services": [{"name": "app", "url": format!("http://{}", gateway.apps[0])}],
            "routes": [{"name": "app", "service": "app", "paths": ["/"]}],
            "consumer_groups": [{"name": "pro"}],
            "consumers": [{"username": "ann", "keyauth_credentials": [key], "groups": [{"name": "pro"}]}],
            "plugins": plugins(&rules),
        });
        let warnings = gateway.write("POST", "/config", &file);
        for (words, name) in advice(&warnings) {
            let field = words.strip_prefix("the instance of the ").unwrap().split(' ').next().unwrap();
            let mut plugins = file["plugins"].as_array_mut().unwrap().iter_mut();
            plugins.find(|it| it.get(field).is_some()).unwrap()["name"] = name.into();
        }
        assert_eq!(gateway.write("POST", "/config", &file), [""; 0], "after {warnings:?}");
        check(&mut gateway, &probes, &(&rules, &warnings));
    }
}
