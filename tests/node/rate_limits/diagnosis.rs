//! A client that is refused, and the lookup that says why.
//!
//! Whatever the limits are, the first reason names the limit that the client has run into, and no row shows room in it.
//! The test knows that limit without the gateway: it is the only small one.

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::harness::requests::get;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::usage::{configuration, without_store};

const PLUGINS: [&str; 4] = ["rate-limiting", "rate-limiting-advanced", "service-protection", "quota"];
const SMALL: u64 = 3;

/// Returns a limit that applies to the requests of `bob` for the route `a`.
fn random_limit(random: &mut Random, name: &str, limit: u64) -> Value {
    let config = match name {
        "rate-limiting" => {
            let by = random.pick(&["consumer", "credential", "ip", "service", "header", "path"]);
            let policy = random.pick(&["local", "cluster"]);
            json!({"year": limit, "limit_by": by, "header_name": "X-Tenant", "path": "/a", "policy": policy})
        }
        "rate-limiting-advanced" => {
            let by = random.pick(&["consumer", "credential", "ip", "service", "route", "header", "path"]);
            let window = random.pick(&["fixed", "sliding"]);
            json!({"limit": [limit], "window_size": [31_536_000], "window_type": window, "identifier": by,
                "header_name": "X-Tenant", "path": "/a"})
        }
        "service-protection" => json!({"limit": [limit], "window_size": [31_536_000]}),
        _ => json!({"limits": [{"name": "calls", "limit": limit, "period": "year"}]}),
    };
    let mut plugin = json!({"name": name, "config": config, "instance_name": format!("{name}-of-{limit}")});
    let scopes = [("service", "a"), ("tags", ""), ("route", "a"), ("consumer", "bob")];
    match random.pick(if name == "service-protection" { &scopes[..2] } else { &scopes }) {
        ("tags", _) => {}
        (scope, key) => plugin[scope] = key.into(),
    }
    plugin
}

fn send(node: &Node, key: &str, client: &str) -> u16 {
    get(node.proxy, "/a", &[("apikey", key), ("X-Tenant", "acme"), ("X-Real-IP", client)]).status
}

fn check_seed(seed: u64, backend: &Backend) {
    let random = &mut Random(Random(seed).next_u64());
    let small = random.pick(&PLUGINS);
    let mut plugins = vec![random_limit(random, small, SMALL)];
    for other in PLUGINS.into_iter().filter(|other| *other != small) {
        if random.chance(0.7) {
            plugins.push(random_limit(random, other, 100));
        }
    }
    let mut settings = without_store(&configuration(backend, json!(plugins)));
    settings.push(("trusted_ips".to_owned(), "127.0.0.1".to_owned()));
    let mut node = Node::started(settings);

    let neighbour = random.pick(&["192.0.2.1", "192.0.2.2"]);
    for _ in 0..random.below(4) {
        send(&node, "ann", neighbour);
    }
    assert!((0..=SMALL).any(|_| send(&node, "bob", "192.0.2.1") == 429), "seed {seed}: {plugins:?}");
    node.wait_for("no refusal is kept", WAIT_MAX, |node| {
        node.read("/cluster/failures?consumer=bob")["data"] != json!([])
    });

    let name = format!("{small}-of-{SMALL}");
    let is_small = |row: &&Value| row["plugin"]["instance_name"] == name;
    let mut lookup = "/usage/diagnosis?consumer=bob".to_owned();
    let first = node.read(&lookup);
    if first["left_out"].as_array().unwrap().iter().any(|it| is_small(&it)) {
        assert_eq!(first["refusals"][0]["plugin"], small, "seed {seed}: {first}");
        lookup += "&header=X-Tenant:acme";
    }
    let found = node.read(&lookup);
    assert!(found["reasons"][0].as_str().unwrap().contains(&name), "seed {seed}: {found}");

    // A limit by service or route has a further counter for `/b`, which nobody has called.
    let found = node.read(&format!("{lookup}&route=a"));
    let rows = ["data", "shared"].into_iter().flat_map(|list| found[list].as_array().unwrap()).filter(is_small);
    assert_eq!(Vec::from_iter(rows.map(|row| &row["remaining"])), [0], "seed {seed}: {found}");
}

/// `SEEDS=500` searches further.
#[test]
fn the_lookup_names_the_limit_that_refuses() {
    let backend = Backend::responding_ok();
    for seed in 0..std::env::var("SEEDS").map_or(24, |count| count.parse().unwrap()) {
        check_seed(seed, &backend);
    }
}

#[test]
fn any_node_shows_the_blocks_and_refusals_of_a_client_and_selects_them_by_address() {
    let backend = Backend::responding_ok();
    let mut declared = configuration(&backend, json!([]));
    declared["blocks"] = json!([{"consumer": "bob", "reason": "unpaid"}, {"ip": "198.51.100.0/24"}]);
    let settings = [without_store(&declared), vec![("trusted_ips".to_owned(), "127.0.0.1".to_owned())]].concat();
    let fleet = Fleet::start(2, |_| settings.clone());
    assert_eq!([send(&fleet.nodes[1], "bob", "192.0.2.1"), send(&fleet.nodes[1], "ann", "198.51.100.7")], [403; 2]);
    let node = &fleet.nodes[0];
    fleet.until("the refusals are not kept", |_| node.run("tail --failures").lines().count() == 2);

    let of_range = node.run("tail --failures --ip 198.51.100.0/25");
    assert!(of_range.lines().count() == 1 && of_range.contains(" ip=198.51.100.7 "), "{of_range}");
    assert_eq!(node.admin("GET", "/cluster/failures?ip=bob", &Value::Null).unwrap().status, 400);
    let of_bob = node.command("limits --consumer bob").output().unwrap();
    assert!(of_bob.stdout.ends_with(b"The client is blocked: unpaid.\n"), "{of_bob:?}");
    assert!(String::from_utf8_lossy(&of_bob.stderr).contains("403 GET /a from 192.0.2.1"), "{of_bob:?}");
    assert!(node.run("limits --ip 198.51.100.9").ends_with("The address 198.51.100.0/24 is blocked.\n"));
    assert_eq!(node.read("/usage/diagnosis?consumer=ann")["reasons"], json!([]));
}
