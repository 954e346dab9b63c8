//! `GET /debug/routes`, `tidegate routes` and their page of the console must agree with the proxy about open routes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use serde_json::{Value, json};
use tidegate_core::testing::search::Seeds;

use crate::admin::explain::runner_with;
use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::gauges;
use crate::harness::process::Node;
use crate::scenario::client::Client;

/// Default number of random configurations. Each is generated from one seed.
const CONFIGURATIONS: u64 = 16;
const ROUTES: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(30);
/// A plugin with this secret cannot be built.
const ABSENT_SECRET: &str = "{vault://env/absent}";

/// Returns plugins without a scope, each with whether a consumer or a group can have it.
fn plugin_choices() -> Vec<(Value, bool)> {
    let plugin = |name: &str, config: Value| json!({"name": name, "config": config});
    let general = [
        plugin("key-auth", json!({})),
        plugin("key-auth", json!({"anonymous": "guest"})),
        plugin("key-auth", json!({"anonymous": "guest", "run_on_preflight": false})),
        plugin("key-auth", json!({"anonymous": "nobody"})),
        plugin("basic-auth", json!({"anonymous": "guest"})),
        plugin("jwt", json!({"anonymous": "guest"})),
        plugin("hmac-auth", json!({"anonymous": "visitor"})),
        plugin("acl", json!({"allow": ["a"]})),
        plugin("acl", json!({"deny": ["b", "club"]})),
        plugin("acl", json!({"allow": ["club"], "include_consumer_groups": true})),
        plugin("bot-detection", json!({})),
        plugin("standard-webhooks", json!({"secret_v1": ABSENT_SECRET})),
    ];
    let personal = [
        plugin("request-termination", json!({"status_code": 401})),
        plugin("request-termination", json!({"trigger": "x-stop"})),
        plugin("ip-restriction", json!({"allow": ["192.0.2.0/24"]})),
        plugin("ip-restriction", json!({"allow": ["0.0.0.0/0"], "deny": ["192.0.2.7"]})),
        plugin("ip-restriction", json!({"deny": ["192.0.2.7"]})),
        plugin("rate-limiting", json!({"second": 100_000})),
    ];
    general.map(|it| (it, false)).into_iter().chain(personal.map(|it| (it, true))).collect()
}

fn plugins() -> impl Strategy<Value = Vec<Value>> {
    let places = select(vec![
        json!({}),
        json!({"service": "s0"}),
        json!({"service": "s1"}),
        json!({"route": "r0"}),
        json!({"route": "r1"}),
        json!({"route": "r2"}),
        json!({"route": "r0", "service": "s0"}),
    ]);
    let audiences = select(vec![
        json!({}),
        json!({"consumer": "guest"}),
        json!({"consumer": "visitor"}),
        json!({"consumer_group": "club"}),
    ]);
    let switches =
        select(vec![json!({}), json!({}), json!({}), json!({"enabled": false}), json!({"protocols": ["https"]})]);
    vec((select(plugin_choices()), places, audiences, switches), 2..12).prop_map(|choices| {
        // A scope can have only one instance of a plugin.
        let mut unique = BTreeMap::new();
        for ((mut plugin, is_personal), place, audience, switch) in choices {
            let audience = if is_personal { audience } else { json!({}) };
            let key = format!("{} {place} {audience}", plugin["name"]);
            for part in [place, audience, switch] {
                plugin.as_object_mut().unwrap().extend(part.as_object().unwrap().clone());
            }
            unique.insert(key, plugin);
        }
        unique.into_values().collect()
    })
}

/// The route `rN` has the path `/rN`. The last two have a service that may be disabled, and none.
fn configurations(url: String) -> impl Strategy<Value = Value> {
    let methods = vec(select(vec!["GET", "GET", "GET", "OPTIONS"]), ROUTES);
    let acls = subsequence(vec![json!({"group": "a"}), json!({"group": "b"})], 0..=2);
    let groups = subsequence(vec![json!({"name": "club"})], 0..=1);
    (plugins(), methods, acls, groups, any::<bool>()).prop_map(move |(plugins, methods, acls, groups, is_enabled)| {
        let services = [Some("s0"), Some("s0"), Some("s1"), Some("s1"), Some("s2"), None];
        let route = |number: usize| {
            json!({
                "name": format!("r{number}"), "paths": [format!("/r{number}")],
                "methods": [methods[number]], "service": services[number],
            })
        };
        json!({
            "_format_version": "3.0",
            "services": [
                {"name": "s0", "url": url}, {"name": "s1", "url": url},
                {"name": "s2", "url": url, "enabled": is_enabled},
            ],
            "routes": Vec::from_iter((0..ROUTES).map(route)),
            "consumer_groups": [{"name": "club"}],
            "consumers": [{"username": "guest", "acls": acls, "groups": groups}, {"username": "visitor"}],
            "plugins": plugins,
        })
    })
}

pub(super) fn node_without_database() -> Node {
    // Without any entity, the node would not become ready.
    let initial = json!({"_format_version": "3.0", "services": [{"host": "a.test"}]}).to_string();
    Node::started([("database", "off"), ("declarative_config_string", &initial)])
}

#[track_caller]
fn printed_json(node: &Node, arguments: &str) -> Value {
    let output = node.command(arguments).current_dir(node.prefix()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn column(table: &Value, field: &str) -> Vec<String> {
    table["data"].as_array().unwrap().iter().map(|route| route[field].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_random_route_is_shown_as_open_exactly_if_a_stranger_reaches_its_service() {
    let backend = Backend::responding_ok();
    let node = node_without_database();
    let mut proxy = Client::new(node.proxy, false);
    let configurations = configurations(backend.url());
    let mut reasons = BTreeSet::new();
    let mut seeds = Seeds::search(0..CONFIGURATIONS);
    for seed in &mut seeds {
        let configuration = configurations.new_tree(&mut runner_with(seed)).unwrap().current();
        let loaded = node.admin("POST", "/config", &configuration).unwrap();
        assert_eq!(loaded.status, 201, "{}\n{configuration}", loaded.text());

        let table = node.read("/debug/routes");
        assert_eq!(table["total"], ROUTES);
        for route in table["data"].as_array().unwrap() {
            let [method, path] = ["methods", "paths"].map(|field| route["matches"][field][0].as_str().unwrap());
            let response = proxy.call(method, path, &[], "");
            let status = response.status;
            assert_eq!(route["access"] == "open", status == 200, "status {status}\n{route:#}\n{configuration:#}");
            reasons.extend(route["reason"].as_str().map(str::to_owned));
        }

        if seed % 16 == 0 && !configuration.to_string().contains(ABSENT_SECRET) {
            fs::write(node.prefix().join("file.json"), configuration.to_string()).unwrap();
            let of_file = printed_json(&node, "routes file.json --json");
            assert_eq!(column(&of_file, "access"), column(&table, "access"), "{configuration:#}");
        }
    }

    if seeds.is_representative() {
        for reason in [
            "its authentication admits strangers",
            "acl refuses the anonymous consumer",
            "request-termination refuses the anonymous consumer",
            "standard-webhooks cannot run",
        ] {
            assert!(reasons.contains(reason), "{reason}: {reasons:#?}");
        }
    }
}

#[test]
fn the_command_reads_all_pages_and_needs_no_node_for_a_file() {
    let route = |number: usize| json!({"name": format!("r{number:04}"), "paths": [format!("/{number}/")]});
    let mut node = node_without_database();
    let log = node.prefix().join("requests.log");
    let mut configuration = json!({
        "_format_version": "3.0",
        "services": [
            {"host": "a.test", "routes": [route(0), route(1)]},
            {"host": "b.test", "routes": Vec::from_iter((2..1_010).map(route)), "plugins": [{"name": "key-auth"}]},
        ],
    });
    node.admin_ok("POST", "/config", &configuration);

    let names = Vec::from_iter((0..1_010).map(|number| format!("r{number:04}")));
    let table = printed_json(&node, "routes --json");
    assert_eq!(column(&table, "name"), names);
    assert_eq!(table["open"], 2);
    let first = node.read("/debug/routes?open=1&size=1");
    let second = node.read(first["next"].as_str().unwrap());
    assert_eq!(column(&second, "name"), ["r0001"]);
    assert!(second["next"].is_null());
    assert_eq!(column(&node.read("/debug/routes?search=/77/"), "name"), ["r0077"]);
    assert_eq!(node.admin("GET", "/debug/routes?offset=x", &Value::Null).unwrap().status, 400);

    node.kill();
    configuration["plugins"] = json!([{"name": "file-log", "config": {"path": log}}]);
    let file = node.prefix().join("file.json");
    fs::write(&file, configuration.to_string()).unwrap();
    check(&node, &format!("routes {}", file.display()), 0, "\n2 of 1010 routes are open.\n", "");
    assert!(!log.exists());
    check(&node, "routes absent.yml", 1, "", "absent.yml: No such file or directory");
}

#[test]
fn the_check_passes_only_if_each_open_route_is_meant_and_has_no_hole() {
    let node = node_without_database();
    let file = node.prefix().join("file.json");
    let public = json!(["intent:public"]);
    for (tags, strips, status, stdout, stderr) in [
        (Value::Null, false, 1, "OPEN       health", "routes that are or may be open: health;"),
        (public.clone(), true, 1, "EXPOSED    orders", "routes with a way past a protection: health, orders;"),
        (public, false, 0, "a client can forge X-Consumer-ID, ", ""),
    ] {
        let health = json!({"name": "health", "paths": ["/health"], "strip_path": strips, "tags": tags});
        let orders = json!({"name": "orders", "paths": ["/orders"], "plugins": [{"name": "key-auth"}]});
        let configuration =
            json!({"_format_version": "3.0", "services": [{"host": "a.test", "routes": [health, orders]}]});
        fs::write(&file, configuration.to_string()).unwrap();
        node.admin_ok("POST", "/config", &configuration);

        check(&node, "routes --check", status, stdout, stderr);
        check(&node, &format!("routes {} --check", file.display()), status, stdout, stderr);
        let page = node.get(node.admin, "/console/protection").unwrap().text().to_string();
        assert_eq!(page.contains("Exposed by the route"), status == 1, "{page}");
    }
}

#[test]
fn a_team_sees_its_own_routes_and_no_foreign_name() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let addresses = json!({"allow": ["203.0.113.0/24"]});
    for (line, body) in [
        ("POST /services", json!({"name": "shop", "host": "a.test", "tags": ["team"]})),
        ("POST /services", json!({"name": "alien", "host": "a.test"})),
        ("POST /services/shop/routes", json!({"name": "own", "paths": ["/<b>"], "tags": ["team"]})),
        ("POST /services/alien/routes", json!({"name": "alien", "paths": ["/alien"]})),
        ("POST /routes/own/plugins", json!({"name": "rate-limiting", "config": {"minute": 5}, "tags": ["team"]})),
        ("POST /plugins", json!({"name": "ip-restriction", "config": addresses})),
        ("POST /plugins", json!({"name": "hmac-auth", "enabled": false})),
    ] {
        root.expect(201, line, &body);
    }

    let whole = root.issue("reader", "read", Value::Null).read("/debug/routes");
    assert_eq!(column(&whole, "name"), ["alien", "own"]);
    assert_eq!(whole["data"][1]["plugins"][0]["summary"], "allow 203.0.113.0/24");
    root.issue("signup", "consumers", Value::Null).expect(403, "GET /debug/routes", &Value::Null);

    let team = root.issue("team", "read", json!({"tags": ["team"]}));
    let table = team.read("/debug/routes");
    assert_eq!(table["total"], 1);
    assert_eq!(column(&table, "access"), ["protected"]);
    assert_eq!(column(&table, "note"), ["not visible to this token: further plugins that run"]);
    assert_eq!(table["data"][0]["plugins"][0]["name"], "rate-limiting");

    let cookie = team.sign_in();
    assert!(team.visit(&cookie, "/console/config/routes").text().contains(r#"href="/console/protection""#));
    let page = team.visit(&cookie, "/console/protection").text().to_string();
    assert!(page.contains("0 of 1 route is open") && page.contains("5/minute") && !page.contains("<b>"), "{page}");
    for foreign in ["alien", "ip-restriction", "203.0.113", "hmac-auth"] {
        assert!(!page.contains(foreign) && !table.to_string().contains(foreign), "{foreign}\n{table:#}\n{page}");
    }
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: measures the memory of the release program"]
    fn a_page_takes_no_memory_for_the_routes_that_it_does_not_show() {
        let plugins =
            json!([{"name": "key-auth"}, {"name": "rate-limiting", "config": {"minute": 5, "policy": "local"}}]);
        let route =
            |number: usize| json!({"name": format!("r{number}"), "paths": [format!("/{number}/")], "plugins": plugins});
        let routes = Vec::from_iter((0..2_000).map(route));
        let mut node = Node::new([("database", "off")]);
        node.declare(&json!({"_format_version": "3.0", "services": [{"host": "a.test", "routes": routes}]}));
        // Otherwise the allocator would keep the memory of the start for a moment, and a page could use that unnoticed.
        node.return_freed_memory();
        node.start();
        node.wait_ready(10 * TIMEOUT);

        gauges::reset_peak(node.pid());
        // Code that runs for the first time becomes resident too.
        let peak_of_data = || node.memory().data_peak_mb;
        let before = peak_of_data();
        assert_eq!(node.read("/debug/routes?size=10")["total"], 2_000);
        let growth = peak_of_data() - before;
        assert!(growth < 5.0, "{growth} MB");
    }
}
