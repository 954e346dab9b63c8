//! Reading and correcting usage: through the Admin API and `tidegate limits`, on one node and in a cluster.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of, start_all};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;

/// Returns a configuration with the routes `/a` and `/b` of two services, the consumers `ann` and `bob` with two keys
/// and one, and these plugins besides `key-auth`.
pub fn configuration(backend: &Backend, plugins: Value) -> Value {
    let service = |name: &str| {
        let routes = [json!({"name": name, "paths": [format!("/{name}")]})];
        json!({"name": name, "url": backend.url(), "routes": routes})
    };
    let consumers = json!([
        {"username": "ann", "keyauth_credentials": [{"key": "ann"}, {"key": "ann-2"}]},
        {"username": "bob", "keyauth_credentials": [{"key": "bob"}]},
    ]);
    let plugins = [plugins.as_array().unwrap().clone(), vec![json!({"name": "key-auth"})]].concat();
    let services = [service("a"), service("b")];
    json!({"_format_version": "3.0", "services": services, "consumers": consumers, "plugins": plugins})
}

/// Returns a limit per year for the service `a` and all nodes, and one for the service `b` and each node.
pub fn two_limits(backend: &Backend) -> Value {
    let limit = |service: &str, policy: &str| {
        let config = json!({"year": 4, "policy": policy});
        json!({"name": "rate-limiting", "service": service, "config": config})
    };
    configuration(backend, json!([limit("a", "cluster"), limit("b", "local")]))
}

pub fn without_store(configuration: &Value) -> Vec<(String, String)> {
    let settings = [("database", "off".to_owned()), ("declarative_config_string", configuration.to_string())];
    settings.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Sends requests with a key, and returns how many were admitted.
pub fn admitted(node: &Node, path: &str, key: &str, requests: usize) -> usize {
    let statuses = (0..requests).map(|_| node.status_of(&format!("{path}?apikey={key}")));
    statuses.inspect(|status| assert!([200, 429].contains(status), "{status}")).filter(|status| *status == 200).count()
}

/// Returns these members of each counter in a response, in alphabetical order of the lines.
pub fn lines(usage: &Value, members: &[&str]) -> Vec<String> {
    let line =
        |row: &Value| Vec::from_iter(members.iter().map(|name| row[*name].to_string().replace('"', ""))).join(" ");
    let mut lines: Vec<_> = usage["data"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

pub fn usage(node: &Node, query: &str, members: &[&str]) -> Vec<String> {
    lines(&node.read(&format!("/usage?{query}")), members)
}

#[test]
fn an_ipv6_network_is_limited_looked_up_and_reset_as_one_client() {
    let backend = Backend::responding_ok();
    let config = json!({"year": 2, "limit_by": "ip", "ipv6_prefix": 64});
    let plugins = json!([{"name": "rate-limiting", "service": "a", "config": config}]);
    let mut settings = without_store(&configuration(&backend, plugins));
    settings.push(("trusted_ips".to_owned(), "127.0.0.1".to_owned()));
    let node = Node::started(settings);
    let status = |client: &str| {
        let response = requests::get(node.proxy, "/a?apikey=ann", &[("X-Real-IP", client)]);
        response.status
    };
    assert_eq!(["2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8:0:1::1"].map(status), [200, 200, 429, 200]);

    for ip in ["2001:db8::9", "2001:db8::/64"] {
        assert_eq!(usage(&node, &format!("ip={ip}"), &["identifier", "used"]), ["2001:db8::/64 2"]);
    }
    assert_eq!(usage(&node, "ip=2001:db8::/48", &["identifier"]), [""; 0]);
    node.admin_ok("POST", "/usage/reset", &json!({"ip": "2001:db8::/64"}));
    assert_eq!(status("2001:db8::3"), 200);
}

#[test]
fn a_lookup_shows_the_limits_that_apply_and_uses_none_of_them() {
    let backend = Backend::responding_ok();
    let limit = |mut plugin: Value, config: Value| {
        (plugin["name"], plugin["config"]) = ("rate-limiting".into(), config);
        plugin
    };
    let videos = json!({"limits": {"video": {"year": 3}}, "limit_by": "credential"});
    let plugins = json!([
        limit(json!({"service": "a"}), json!({"month": 50, "year": 100})),
        limit(json!({"service": "a", "consumer": "bob"}), json!({"year": 7, "limit_by": "ip"})),
        limit(json!({"service": "b"}), json!({"year": 9, "limit_by": "header", "header_name": "Host"})),
        {"name": "response-ratelimiting", "route": "a", "config": videos},
        {"name": "concurrency-limiting", "config": {"limit": 20, "limit_by": "route"}},
    ]);
    let node = Node::started(without_store(&configuration(&backend, plugins)));
    for (path, key, requests) in [("/a", "ann", 3), ("/a", "bob", 2), ("/b", "bob", 1)] {
        assert_eq!(admitted(&node, path, key, requests), requests);
    }

    let (shown, video) = (["limit_by", "period", "unit", "used", "remaining"], "credential year video 0 3");
    let of_ann = ["consumer month null 3 47", "consumer year null 3 97", video, video];
    assert_eq!(lines(&node.read("/consumers/ann/usage"), &shown), of_ann);
    assert_eq!(usage(&node, "consumer=ann&service=a", &shown), of_ann);
    let key = node.read("/key-auths/ann-2")["id"].as_str().unwrap().to_owned();
    assert_eq!(usage(&node, &format!("credential={key}"), &shown), of_ann[..3]);
    let of_bob = "consumer=bob&ip=127.0.0.1&plugin=rate-limiting&route=a";
    assert_eq!(usage(&node, of_bob, &shown), ["ip year null 2 5"]);
    assert_eq!(usage(&node, &format!("header=Host:{}", node.proxy), &shown), ["header year null 1 8"]);
    assert_eq!(usage(&node, "route=b", &["limit_by", "period", "limit", "waiting"]), ["route null 20 0"]);

    for (request, body, status, message) in [
        ("GET /usage", Value::Null, 400, "name at least one of"),
        ("GET /usage?ip=x", Value::Null, 400, "ip: 'x' is not an IP address"),
        ("GET /usage?ip=::1&period=decade", Value::Null, 400, "period: 'decade' is not one of second, minute,"),
        ("GET /consumers/eve/usage", Value::Null, 404, "consumer: none has the id or name 'eve'"),
        ("POST /consumers/ann/usage/reset", json!({"periods": "year"}), 400, "unknown argument 'periods'"),
        ("POST /consumers/ann/usage/reset", json!({"consumer": "bob"}), 400, "consumer: give it only once"),
        ("POST /consumers/ann/usage/reset", json!({"period": "day"}), 404, "no rate limit counts such requests"),
        ("POST /consumers/ann/usage/credit", json!({"amount": -1}), 400, "amount: '-1' is not a whole number"),
        ("POST /consumers/ann/usage/credit", json!({"amount": 1}), 400, "a credit is for one counter, but 4 match"),
    ] {
        let (method, target) = request.split_once(' ').unwrap();
        let response = node.admin(method, target, &body).unwrap();
        assert!(response.status == status && response.text().contains(message), "{request}: {}", response.text());
    }

    let run = |words: &str| {
        let output = node.command(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let ambiguous = node.command("limits credit 10 --consumer ann").output().unwrap().stderr;
    let ambiguous = String::from_utf8(ambiguous).unwrap();
    assert!(ambiguous.matches("; period ").count() == 3 && !ambiguous.contains('…'), "{ambiguous}");
    let credited = run("limits credit 10 --consumer ann --period month --json");
    assert_eq!(lines(&serde_json::from_str(&credited).unwrap(), &["counted", "credit", "remaining"]), ["3 10 57"]);
    assert_eq!(run("limits reset --consumer ann").lines().count(), 5);
    let table = run("limits --consumer ann --period year --plugin rate-limiting");
    assert!(table.ends_with(" 100       3     3        100\n"), "{table}");
    assert!(table.contains("\nrate-limiting  a        -      ann "), "{table}");
    let most_used = run("limits");
    assert!(most_used.starts_with("IDENTIFIER ") && most_used.contains(" b        -      year "), "{most_used}");
    assert_eq!(usage(&node, of_bob, &["used"]), ["2"]);
}

#[test]
fn sliding_shared_and_strict_limits_are_shown_and_only_those_of_the_client_are_reset() {
    let backend = Backend::responding_ok();
    let advanced = |name: &str, service: &str, mut config: Value| {
        (config["window_size"], config["disable_penalty"]) = (json!([864_000]), true.into());
        json!({"name": name, "service": service, "config": config})
    };
    let strict = json!({"year": 5, "policy": "cluster", "guarantee": "strict"});
    let plugins = json!([
        advanced("rate-limiting-advanced", "a", json!({"limit": [3], "compound_identifier": ["consumer", "route"]})),
        advanced("service-protection", "a", json!({"limit": [50]})),
        {"name": "rate-limiting", "service": "b", "config": strict},
    ]);
    let mut node = Node::started(without_store(&configuration(&backend, plugins)));
    let shown = ["limit_by", "policy", "period", "used", "remaining"];
    node.wait_for("the strict limit has no rights", WAIT_MAX, |node| {
        usage(node, "consumer=ann&service=b", &shown) == ["consumer strict year 0 5"]
    });
    assert_eq!((admitted(&node, "/a", "ann", 5), admitted(&node, "/b", "ann", 2)), (3, 2));
    let of_ann = ["consumer strict year 2 3", "consumer+route local 864000s sliding 3 0"];
    assert_eq!(usage(&node, "consumer=ann", &shown), of_ann);

    let refused = node.admin("POST", "/consumers/ann/usage/reset", &json!({})).unwrap();
    assert!(refused.status == 400 && refused.text().contains("is strict"), "{}", refused.text());
    assert_eq!(usage(&node, "consumer=ann", &shown), of_ann);
    node.admin_ok("POST", "/consumers/ann/usage/reset", &json!({"service": "a"}));
    assert_eq!(admitted(&node, "/a", "ann", 5), 3);
    assert_eq!(usage(&node, "service=a", &shown), ["service local 864000s sliding 6 44"]);
}

/// Uses up the limits of [`two_limits`], and corrects them while the second node runs and while it is away.
fn corrections_reach_all_nodes_and_last(mut fleet: Fleet) {
    let until = |fleet: &Fleet, node: usize, expected: [&str; 2]| {
        fleet.until(&format!("node {node} does not show {expected:?}"), |fleet| {
            usage(&fleet.nodes[node], "consumer=ann", &["policy", "counted", "remaining", "nodes"]) == expected
        });
    };
    // A node that has just started admits only a part of a limit at first.
    let use_up = |fleet: &Fleet, path: &str, expected: usize| {
        let mut count = 0;
        fleet.until(&format!("{path} admits fewer than {expected} requests"), |fleet| {
            count += admitted(&fleet.nodes[1], path, "ann", 6);
            count >= expected
        });
        assert_eq!(count, expected, "{path}");
    };
    ["/a", "/b"].iter().for_each(|path| use_up(&fleet, path, 4));
    assert_eq!(admitted(&fleet.nodes[0], "/b", "ann", 1), 1);
    until(&fleet, 0, ["cluster 4 0 null", "local 4 0 {node-0:1,node-1:4}"]);

    for _ in 0..2 {
        fleet.nodes[0].admin_ok("POST", "/consumers/ann/usage/reset?wait=all&timeout_ms=60000", &json!({}));
    }
    until(&fleet, 1, ["cluster 4 4 null", "local 4 4 {node-0:0,node-1:0}"]);
    ["/a", "/b"].iter().for_each(|path| use_up(&fleet, path, 4));

    fleet.nodes[1].stop(WAIT_MAX);
    fleet.nodes[0].admin_ok("POST", "/usage/credit", &json!({"consumer": "ann", "service": "a", "amount": 3}));
    fleet.nodes[1].start_ready();
    until(&fleet, 1, ["cluster 8 3 null", "local 8 0 {node-0:0,node-1:4}"]);

    fleet.nodes.iter_mut().for_each(|node| _ = node.stop(WAIT_MAX));
    start_all(&mut fleet.nodes);
    until(&fleet, 1, ["cluster 8 3 null", "local 8 0 {node-0:0,node-1:4}"]);
    use_up(&fleet, "/a", 3);
}

#[test]
fn corrections_are_stored_with_the_configuration() {
    let (backend, file) = (Backend::responding_ok(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(file.path(), two_limits(&backend).to_string()).unwrap();
    let mut fleet = Fleet::new(2, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    let imported = fleet.nodes[0].command("config db_import").arg(file.path()).output().unwrap();
    assert!(imported.status.success(), "{imported:?}");
    fleet = fleet.started();
    corrections_reach_all_nodes_and_last(fleet);
}

#[test]
fn corrections_need_no_store() {
    let backend = Backend::responding_ok();
    corrections_reach_all_nodes_and_last(Fleet::start(2, |_| without_store(&two_limits(&backend))));
}

#[test]
fn a_credit_that_could_not_be_saved_is_saved_later() {
    let backend = Backend::responding_ok();
    let mut node = Node::started(without_store(&two_limits(&backend)));
    let obstacle = node.prefix().join("credits.json.new");
    std::fs::create_dir(&obstacle).unwrap();
    node.admin_ok("POST", "/consumers/ann/usage/credit", &json!({"service": "a", "amount": 3}));
    node.wait_for_log("credits.json");
    std::fs::remove_dir(&obstacle).unwrap();
    node.wait_for("the credit is not saved", WAIT_MAX, |node| node.prefix().join("credits.json").exists());
    node.kill();
    node.start_ready();
    assert_eq!(usage(&node, "consumer=ann&service=a", &["credit", "remaining"]), ["3 7"]);
}

#[test]
fn a_reset_stays_with_a_local_count_that_new_nodes_continue() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut node = Node::started(settings_of(&database));
    let limit = json!({"name": "rate-limiting", "config": {"year": 4, "limit_by": "ip"}});
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &limit);
    assert_eq!(admitted(&node, "/", "", 5), 4);
    node.admin_ok("POST", "/usage/reset", &json!({"ip": "127.0.0.1"}));
    node.admin_ok("POST", "/usage/credit", &json!({"ip": "127.0.0.1", "amount": 1}));
    for (remaining, requests) in [(5, 2), (3, 9)] {
        assert_eq!(node.stop(WAIT_MAX), Some(0));
        node = Node::started(settings_of(&database));
        assert_eq!(usage(&node, "ip=127.0.0.1", &["remaining"]), [remaining.to_string()]);
        assert_eq!(admitted(&node, "/", "", requests), requests.min(remaining));
    }

    // The counter of a consumer group is reset only on request.
    let config = json!({"limit": [3], "window_size": [3_600], "identifier": "consumer-group"});
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumer_groups", &json!({"name": "gold"}));
    node.admin_ok("POST", "/consumer_groups/gold/consumers", &json!({"consumer": "ann"}));
    node.admin_ok(
        "POST",
        "/consumer_groups/gold/plugins",
        &json!({"name": "rate-limiting-advanced", "config": config}),
    );
    let refused = node.admin("POST", "/consumers/ann/usage/reset", &json!({})).unwrap();
    assert!(refused.status == 404 && refused.text().contains("--plugin"), "{}", refused.text());
}
