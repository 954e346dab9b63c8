//! The routes that a token with a scope can write capture no other traffic.

use http::HeaderMap;
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::router::compiled::compile;
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_core::router::{RouteQuery, RouteRule, Router};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};

const HOSTS: [&str; 11] = [
    "a.test",
    "a.test",
    "a.test:8000",
    "x.w.test",
    "*.w.test",
    "*.x.w.test",
    "w.test",
    "b.test",
    "*.test",
    "a.*",
    "xa.test",
];
const BEGINNINGS: [&str; 8] =
    ["/orders", "/orders", "/orders/", "/orders/", "/order", "/", "/billing", "/orders-admin"];
const REGEX_PARTS: [&str; 20] = [
    "$",
    "/?$",
    "(/.*)?$",
    "(/|$)",
    "?",
    "*",
    ".*",
    "\\d+",
    "|/billing",
    "|",
    "(a|b)",
    "/",
    "x",
    "{0}",
    "(?i)",
    "-admin",
    "[|]",
    "(?!x)",
    "../billing",
    "(?x) #",
];
const REQUEST_HOSTS: [&str; 8] =
    ["a.test", "a.test:8000", "x.w.test", "y.x.w.test", "w.test", "b.test", "xa.test", "a.b"];
const REQUEST_PATHS: [&str; 12] = [
    "/",
    "/order",
    "/orders",
    "/orders/",
    "/orders/1",
    "/orders/x",
    "/orders/audit",
    "/orders-admin",
    "/orders-admin/1",
    "/ordersx",
    "/billing",
    "/billing/orders/1",
];

#[test]
fn random_routes_that_are_accepted_capture_no_other_traffic() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let foreign = [
        json!({"paths": ["/billing"]}),
        json!({"paths": ["/orders-admin"], "methods": ["POST"]}),
        json!({"paths": ["/orders/audit"], "hosts": ["x.w.test"]}),
        json!({"hosts": ["b.test"]}),
    ];
    let foreign: Vec<_> = foreign.iter().map(|route| rule(&root.expect(201, "POST /routes", route))).collect();
    let (before, headers) = (router(&foreign), HeaderMap::new());
    let (hosts, paths) = (json!(["a.test", "*.w.test"]), json!(["/orders"]));
    let scopes = [(true, true), (false, true), (true, false), (false, false)];
    for (seed, (has_hosts, has_paths)) in scopes.into_iter().enumerate() {
        let scope =
            json!({"tags": ["own"], "hosts": has_hosts.then_some(&hosts), "paths": has_paths.then_some(&paths)});
        let (client, mut random) = (root.issue(&format!("t{seed}"), "write", scope.clone()), Random(seed as u64));
        let (mut accepted, mut refused) = (0, 0);
        for _ in 0..250 {
            let response = client.call("POST /routes?dry_run=1", &random_route(&mut random));
            refused += usize::from(response.status == 403);
            let Some(route) = response.json().filter(|_| response.status == 201) else { continue };
            accepted += 1;
            let after = router(&[&foreign[..], &[rule(&route)]].concat());
            let requests = REQUEST_HOSTS.iter().flat_map(|host| REQUEST_PATHS.map(|path| (*host, path)));
            for (method, (host, path)) in requests.flat_map(|request| [("GET", request), ("POST", request)]) {
                let query = RouteQuery {
                    method,
                    host,
                    path: path.as_bytes(),
                    headers: &headers,
                    sni: None,
                    port: 8000,
                    origin: None,
                };
                if after.find(&query).is_none_or(|found| found.rule != foreign.len()) {
                    continue;
                }
                let case = format!("{scope}: {route} gets {method} {host}{path}");
                assert!(!has_hosts || host.starts_with("a.test") || host.ends_with(".w.test"), "{case}");
                assert!(!has_paths || path.starts_with("/orders"), "{case}");
                // A route that is wider than the scope gives up the hosts and paths that the scope was granted.
                let is_granted = |loser: usize| match loser {
                    0 | 1 => has_hosts && !has_paths,
                    2 => false,
                    _ => has_paths && !has_hosts,
                };
                assert!(before.find(&query).is_none_or(|found| is_granted(found.rule)), "{case}");
            }
        }
        assert!(accepted >= 10 && refused >= 10, "{scope}: {accepted} accepted, {refused} refused");
        println!("{scope}: {accepted} accepted, {refused} refused");
    }
}

fn random_route(random: &mut Random) -> Value {
    let pick = |random: &mut Random, texts: &[&'static str]| texts[random.below(texts.len())];
    let path = |random: &mut Random| match (pick(random, &BEGINNINGS), random.below(4)) {
        (beginning, 0) => beginning.to_owned(),
        (beginning, 1) => format!("{beginning}{}", pick(random, &["x", "audit", "/audit", "1"])),
        (beginning, count) => (1..count).fold(format!("~{beginning}"), |text, _| text + pick(random, &REGEX_PARTS)),
    };
    let count = |random: &mut Random| [0, 1, 1, 1, 1, 2][random.below(6)];
    let hosts: Vec<_> = (0..count(random)).map(|_| pick(random, &HOSTS)).collect();
    let paths: Vec<_> = (0..count(random)).map(|_| path(random)).collect();
    let methods = random.chance(0.3).then(|| [pick(random, &["GET", "POST"])]);
    json!({"tags": ["own"], "hosts": hosts, "paths": paths, "methods": methods, "regex_priority": random.below(3)})
}

fn rule(route: &Value) -> RouteRule {
    let list = |name: &str| serde_json::from_value(route[name].clone()).unwrap_or_default();
    RouteRule {
        id: route["id"].as_str().unwrap().parse().unwrap(),
        methods: list("methods"),
        hosts: list("hosts"),
        paths: list("paths"),
        regex_priority: route["regex_priority"].as_i64().unwrap(),
        ..RouteRule::default()
    }
}

fn router(rules: &[RouteRule]) -> Router {
    let compiled = rules.iter().enumerate().map(|(at, rule)| (at, Some(compile(rule).unwrap().into())));
    Router::new(RouterFlavor::default()).with_changes(&compiled.collect::<Vec<_>>())
}
