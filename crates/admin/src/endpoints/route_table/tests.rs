//! The table for small configurations. `tests/node/admin/route_table.rs` compares it with the proxy.

use serde_json::{Value, json};
use tidegate_entity::declarative;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_plugins::bundled;

use super::*;
use crate::answers::route_table::{ListedRoute, RoutePlugin};

fn table_of(mut file: Value) -> RouteTable {
    file["_format_version"] = "3.0".into();
    let loaded = declarative::load(file.to_string().as_bytes(), &bundled::declarations(), 1);
    let loaded = loaded.unwrap_or_else(|errors| panic!("{}", errors.report_on(b"")));
    of_file(&loaded.entities(), SnapshotBuilder::default()).0
}

/// Returns the row of the route `r` of the service `s`. The consumer `guest` is in the group `guests`.
fn row(route: Value, plugins: Value) -> ListedRoute {
    let mut file = json!({
        "services": [{"name": "s", "host": "a.test"}, {"name": "db", "url": "tcp://a.test:5432"}],
        "routes": [{"name": "r", "service": "s"}],
        "consumers": [{"username": "guest", "acls": [{"group": "guests"}]}, {"username": "ann"}],
        "consumer_groups": [{"name": "gold"}],
        "plugins": plugins,
    });
    file["routes"][0].as_object_mut().unwrap().extend(route.as_object().unwrap().clone());
    table_of(file).data.remove(0)
}

fn plugin(name: &str, config: Value) -> Value {
    json!({"name": name, "config": config})
}

fn remarks(plugins: &[RoutePlugin]) -> Vec<String> {
    let line = |it: &RoutePlugin| format!("{} ({}): {}", it.name, it.scope, it.remark.as_deref().unwrap_or("-"));
    plugins.iter().map(line).collect()
}

#[test]
fn a_route_is_open_unless_a_plugin_stops_a_stranger() {
    use RouteAccess::{Closed, Open, Protected, Unknown};
    let key = plugin("key-auth", json!({}));
    let optional_key = plugin("key-auth", json!({"anonymous": "guest"}));
    let addresses = |config| plugin("ip-restriction", config);
    let code = |phase: &str| plugin("pre-function", json!({ phase: ["return"] }));
    let termination = plugin("request-termination", json!({}));

    for (plugins, expected) in [
        (json!([]), Open),
        (json!([plugin("rate-limiting", json!({"minute": 1})), plugin("bot-detection", json!({}))]), Open),
        (json!([key]), Protected),
        (json!([{"name": "key-auth", "protocols": ["https"]}]), Protected),
        (json!([{"name": "key-auth", "enabled": false}]), Open),
        (json!([optional_key]), Open),
        (json!([plugin("key-auth", json!({"anonymous": "nobody"}))]), Protected),
        (json!([optional_key, {"name": "request-termination", "consumer": "guest"}]), Protected),
        (json!([optional_key, {"name": "request-termination", "consumer": "ann"}]), Open),
        (json!([optional_key, plugin("acl", json!({"deny": ["guests"]}))]), Protected),
        (json!([optional_key, plugin("acl", json!({"allow": ["guests"]}))]), Open),
        (json!([plugin("acl", json!({"deny": ["guests"]}))]), Protected),
        (json!([addresses(json!({"deny": ["192.0.2.7"]}))]), Open),
        (json!([addresses(json!({"allow": ["10.0.0.0/8"]}))]), Protected),
        (json!([addresses(json!({"allow": ["10.0.0.0/8", "::/0"]}))]), Open),
        (json!([addresses(json!({"allow": ["0.0.0.0/1", "128.0.0.0/1"], "deny": ["192.0.2.7"]}))]), Open),
        (json!([addresses(json!({"deny": ["0.0.0.0/0", "::/0"]}))]), Protected),
        (json!([key, termination]), Closed),
        (json!([plugin("request-termination", json!({"trigger": "x-stop"}))]), Open),
        (json!([code("access")]), Unknown),
        (json!([code("access"), key]), Protected),
        (json!([code("log")]), Open),
        // The node that loads the file may have the secret.
        (json!([plugin("standard-webhooks", json!({"secret_v1": "{vault://env/absent}"}))]), Protected),
    ] {
        assert_eq!(row(json!({"paths": ["/"]}), plugins.clone()).access.known(), Some(expected), "{plugins}");
    }
}

#[test]
fn the_fields_of_a_route_can_open_or_close_it() {
    let key = json!([plugin("key-auth", json!({"run_on_preflight": false}))]);
    let function = json!([plugin("aws-lambda", json!({"function_name": "f", "aws_region": "eu-west-1"}))]);
    let stream = |source: Value| json!({"service": "db", "protocols": ["tcp"], "sources": [source]});
    for (route, plugins, expected) in [
        (json!({"methods": ["OPTIONS"]}), &key, RouteAccess::Open),
        (json!({"methods": ["GET", "OPTIONS"]}), &key, RouteAccess::Protected),
        (json!({"paths": ["/"], "service": null}), &json!([]), RouteAccess::Closed),
        (json!({"paths": ["/"], "service": null}), &function, RouteAccess::Open),
        (stream(json!({"ip": "10.0.0.0/8"})), &key, RouteAccess::Protected),
        (stream(json!({"port": 1})), &key, RouteAccess::Open),
    ] {
        assert_eq!(row(route.clone(), plugins.clone()).access.known(), Some(expected), "{route} {plugins}");
    }
}

#[test]
fn each_protection_that_does_not_run_has_its_reason() {
    let limit = |is_shadow: bool| json!({"limit": [1], "window_size": [60], "shadow": is_shadow});
    let plugins = json!([
        {"name": "ip-restriction", "service": "s", "config": {"allow": ["10.0.0.0/8"]}},
        {"name": "ip-restriction", "route": "r", "config": {"deny": ["192.0.2.7"]}},
        {"name": "rate-limiting-advanced", "config": limit(false)},
        {"name": "rate-limiting-advanced", "route": "r", "config": limit(true)},
        {"name": "jwt", "route": "r", "enabled": false},
        {"name": "cors", "route": "r"},
    ]);
    let route = row(json!({"paths": ["/"]}), plugins);
    let running = Vec::from_iter(route.plugins.iter().map(|it| (&*it.name, &*it.scope, it.remark.is_some())));
    let expected = [
        ("ip-restriction", "route", false),
        ("rate-limiting-advanced", "global", false),
        ("rate-limiting-advanced", "route", true),
    ];
    assert_eq!(running, expected);
    let expected = ["jwt (route): it is disabled", "ip-restriction (service): the instance of the route replaces it"];
    assert_eq!(remarks(&route.inactive), expected);

    let stream = json!({"service": "db", "protocols": ["tcp"], "destinations": [{"port": 5432}]});
    let stream = row(stream, json!([{"name": "key-auth"}]));
    assert_eq!(remarks(&stream.inactive), ["key-auth (global): it does not run for streams"]);
    assert_eq!(stream.matches.conditions(), ["tcp", "to port 5432"]);
}

#[test]
fn both_routes_of_a_hole_name_it() {
    let table = table_of(json!({"services": [{"host": "a.test", "routes": [
        {"name": "docs", "paths": ["/docs"], "headers": {"x-token": ["secret"]}, "tags": ["intent:public"]},
        {"name": "images", "paths": ["~/.*[.]png$"], "strip_path": false},
        {"name": "private", "paths": ["/private"], "strip_path": false, "plugins": [{"name": "key-auth"}]},
    ]}]}));
    let [docs, images, private] = &table.data[..] else { panic!() };
    let hole = "GET example.com/docs/private with x-token: ... evades key-auth and arrives as /private, like GET \
                example.com/private; set strip_path=false on the route 'docs' (the app then receives /docs)";
    assert_eq!(docs.findings()[0], format!("exposes the route 'private': {hole}"));
    assert_eq!(private.findings()[1], format!("exposed by the route 'docs': {hole}"));
    assert!(private.findings()[0].starts_with("exposed by the route 'images': GET example.com/private/x.png evades"));
    assert!(!docs.is_open_by_mistake() && images.is_open_by_mistake());
}

#[test]
fn a_computed_path_may_be_a_hole_until_a_tag_names_the_protected_route() {
    for (tag, has_hole, is_intended) in
        [("intent:public", true, true), ("mirrors:admn", true, false), ("mirrors:admin", false, true)]
    {
        let rewrite = plugin("request-transformer", json!({"replace": {"uri": "/$(uri_captures.rest)"}}));
        let table = table_of(json!({"services": [{"host": "a.test", "routes": [
            {"name": "admin", "paths": ["/admin"], "strip_path": false, "plugins": [{"name": "key-auth"}]},
            {"name": "open", "paths": ["~/t/(?<rest>.*)"], "plugins": [rewrite], "tags": [tag]},
        ]}]}));
        assert!(table.data.iter().all(|route| route.has_hole() == has_hole), "{tag}");
        assert_eq!(table.data[1].intended, is_intended, "{tag}");
        assert_eq!(table.data[1].findings()[0].starts_with("perhaps exposes the route 'admin'"), has_hole);
    }
}

#[test]
fn an_open_route_names_the_identity_headers_that_it_lets_through() {
    let forgeable = |login: Value, own: Value| {
        let routes = json!([
            {"name": "a", "paths": ["/a"], "strip_path": false, "plugins": own},
            {"name": "b", "paths": ["/b"], "strip_path": false, "plugins": [login]},
        ]);
        let services = json!([{"host": "a.test", "routes": routes}, {"host": "b.test", "routes": [{"name": "c", "paths": ["/c"]}]}]);
        let table = table_of(json!({"services": services, "consumers": [{"username": "guest"}]}));
        assert!(table.data[1..].iter().all(|route| route.forgeable_headers.is_empty()));
        table.data[0].forgeable_headers.join(" ")
    };
    let key = plugin("key-auth", json!({}));
    let removal =
        plugin("request-transformer", json!({"remove": {"headers": ["x-consumer-id", "X-Consumer-Username"]}}));
    let optional_key = plugin("key-auth", json!({"anonymous": "guest"}));
    let approval =
        plugin("forward-auth", json!({"url": "http://auth.test", "upstream_headers": ["X-User", "Authorization"]}));
    assert_eq!(forgeable(key.clone(), json!([removal])), "X-Consumer-Custom-ID X-Credential-Identifier");
    assert_eq!(forgeable(key, json!([optional_key])), "");
    assert_eq!(forgeable(approval, json!([optional_key])), "X-User");
}

#[test]
fn a_blocked_anonymous_consumer_does_not_pass() {
    let table = table_of(json!({
        "services": [{"host": "a.test", "routes": [{"paths": ["/"]}], "plugins": [plugin("key-auth", json!({"anonymous": "guest"}))]}],
        "consumers": [{"username": "guest"}],
        "blocks": [{"consumer": "guest"}],
    }));
    assert_eq!(table.data[0].access.known(), Some(RouteAccess::Protected));
}

#[test]
fn the_instances_of_customers_are_only_counted() {
    let limit = json!({"limit": [1], "window_size": [60]});
    let plugins = json!([
        {"name": "rate-limiting-advanced", "consumer": "ann", "config": limit},
        {"name": "rate-limiting-advanced", "consumer": "guest", "route": "r", "config": limit},
        {"name": "rate-limiting-advanced", "consumer": "guest", "config": limit, "enabled": false},
        {"name": "rate-limiting-advanced", "consumer_group": "gold", "config": limit},
    ]);
    let route = row(json!({"paths": ["/"]}), plugins);
    assert!(route.plugins.is_empty() && route.inactive.is_empty());
    assert_eq!(json!(route.per_consumer), json!([{"name": "rate-limiting-advanced", "consumers": 2, "groups": 1}]));
}

fn exception(route: Value, condition: &str) -> Option<String> {
    row(route, json!([{"name": "key-auth", "condition": condition}])).except
}

#[test]
fn an_exception_is_the_opposite_of_what_the_route_leaves_of_a_condition() {
    let check = |condition: &str, expected: &str| {
        let route = json!({"methods": ["GET", "POST"]});
        assert_eq!(exception(route, condition).as_deref().unwrap_or("-"), expected, "{condition}");
    };
    check("http.method != 'OPTIONS'", "-");
    check("http.method != 'GET' // reads\n", "http.method == 'GET'");
    check("route.name == 'r' ? http.path.startsWith('/a') : true", "!http.path.startsWith('/a')");
    check("default(http.headers.a.contains('b'), false)", "default(!http.headers.a.contains('b'), true)");
    check(
        "http.path != '/a' && (http.host != 'b' || net.dst.port < 2)",
        "http.path == '/a' || (http.host == 'b' && !(net.dst.port < 2))",
    );
    for test in [
        r"http.path in ['/a', '/it\'s']",
        r"http.path.matches('^/v\\d+')",
        "http.path_segments.exists(x, ['a', http.host].all(xx, x != xx && (x == 'a' || has(http.queries['a-b']))))",
        "(size(http.path_segments[0]) - (net.dst.port - 1)) > 2",
        "(http.host == 'a' ? has(kong.ctx.shared.a.b) : false)",
    ] {
        check(&format!("!({test})"), test);
    }
}

#[test]
fn a_further_exception_applies_to_the_whole_condition() {
    for existing in [
        "route.name == 'r'",
        "route.name == 'r' || false",
        "route.name == 'r' ? true : false",
        "true\n|| false // why",
        "default(route.name == 'r' || 'a' in route.tags, true) // why",
    ] {
        let extended = PluginCondition::parse(existing).unwrap().text_with("http.path != '/a'");
        assert_eq!(exception(json!({"paths": ["/"]}), &extended).as_deref(), Some("http.path == '/a'"), "{extended}");
    }
}

#[test]
fn a_skipped_instance_still_replaces_a_wider_one() {
    let plugins = json!([{"name": "key-auth"}, {"name": "key-auth", "service": "s", "condition": "route.name != 'r'"}]);
    let route = row(json!({"paths": ["/"]}), plugins);
    let expected = [
        "key-auth (global): the instance of the service replaces it",
        "key-auth (service): its condition is false on this route",
    ];
    assert!(route.is_open_by_mistake() && route.plugins.is_empty());
    assert_eq!(remarks(&route.inactive), expected);
}
