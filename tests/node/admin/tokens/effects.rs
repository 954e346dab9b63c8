//! A write of a token with a scope is judged by its result: foreign requests, plugins, secrets and counters stay as they are.

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::counterparts::clients::program::{Changes, Deck};
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;

const NO_LOGIN: &str = "no longer meet a plugin key-auth";
const DIVERTED: &str = "would reach another address";

/// A team with the services `shop` and `spare`, and the route `shop` to the first.
struct TeamShop {
    node: Node,
    backend: Backend,
    root: TokenClient,
    team: TokenClient,
}

impl TeamShop {
    fn open() -> Self {
        let node = guarded_node();
        let root = TokenClient::of(&node, ROOT);
        let team = root.issue("ci", "write", json!({"tags": ["own"], "hosts": ["api.a.test"], "paths": ["/shop"]}));
        let backend = Backend::responding_ok();
        for name in ["shop", "spare"] {
            team.expect(201, "POST /services", &json!({"name": name, "url": backend.url(), "tags": ["own"]}));
        }
        team.expect(200, "PUT /routes/shop", &route("/shop", "shop"));
        Self { node, backend, root, team }
    }

    fn status(&self, path: &str) -> u16 {
        requests::get(self.node.proxy, path, &[("Host", "api.a.test")]).status
    }
}

fn route(path: &str, service: &str) -> Value {
    json!({"hosts": ["api.a.test"], "paths": [path], "service": {"name": service}, "tags": ["own"]})
}

fn plugin(name: &str, config: Value) -> Value {
    json!({"name": name, "config": config, "tags": ["own"]})
}

fn secret_header() -> Value {
    json!({"name": "request-transformer", "config": {"add": {"headers": ["Authorization:hush"]}}})
}

fn step(line: &str, body: &Value) -> Value {
    let (method, path) = line.split_once(' ').unwrap();
    json!({"method": method, "path": path, "body": body})
}

fn one_stage() -> Value {
    json!({"stages": [{"percent": 100, "seconds": 600}]})
}

#[test]
fn no_kind_of_write_takes_requests_away_from_the_login_of_an_operator() {
    let shop = TeamShop::open();
    let TeamShop { root, team, .. } = &shop;
    let moved = json!({"service": {"name": "spare"}});
    team.expect(200, "PATCH /routes/shop", &moved);
    team.expect(200, "PATCH /routes/shop", &json!({"service": {"name": "shop"}}));
    let entry = team.read("/history")["data"][0]["id"].as_str().unwrap().to_owned();
    for name in ["early", "late"] {
        team.expect(201, "POST /rollouts", &json!({"name": name}));
    }
    team.in_rollout(Some("early")).expect(200, "PATCH /routes/shop", &moved);
    root.expect(201, "POST /services/shop/plugins", &json!({"name": "key-auth"}));

    for (line, body) in [
        ("PATCH /routes/shop", moved),
        ("PATCH /routes/shop", json!({"methods": ["POST"]})),
        ("DELETE /routes/shop", json!({})),
        ("PATCH /services/shop", json!({"enabled": false})),
        ("POST /routes", route("/shop/cart", "spare")),
    ] {
        team.is_refused(line, &body, NO_LOGIN);
        team.is_refused("POST /batch", &json!([step(line, &body)]), NO_LOGIN);
        team.in_rollout(Some("late")).is_refused(line, &body, NO_LOGIN);
    }
    team.is_refused("POST /rollouts/early/start", &one_stage(), NO_LOGIN);
    team.is_refused("POST /rollouts/early/commit", &json!({}), NO_LOGIN);
    team.is_refused(&format!("POST /history/{entry}/revert"), &json!({}), NO_LOGIN);

    team.expect(200, "PUT /routes/renamed", &route("/shop", "shop"));
    team.expect(204, "DELETE /routes/shop", &Value::Null);
    team.expect(200, "PATCH /routes/renamed", &json!({"paths": ["/shop", "~/shop/\\d+"]}));
    team.expect(200, "PATCH /services/shop", &json!({"name": "store", "path": "/v2"}));
    assert_eq!(shop.status("/shop/cart"), 401);
}

#[test]
fn a_weaker_plugin_replaces_that_of_an_operator_only_if_the_operator_has_created_it() {
    let shop = TeamShop::open();
    let TeamShop { root, team, .. } = &shop;
    let ban = json!({"name": "ip-restriction", "config": {"deny": ["127.0.0.0/8"]}});
    root.expect(201, "POST /services/shop/plugins", &ban);
    let open = plugin("ip-restriction", json!({"allow": ["127.0.0.0/8"]}));
    team.is_refused("POST /routes/shop/plugins", &open, "ip-restriction would run in place");
    assert_eq!(shop.status("/shop"), 403);

    root.expect(201, "POST /plugins", &json!({"name": "rate-limiting", "config": {"minute": 5}}));
    let limit = plugin("rate-limiting", json!({"minute": 50}));
    team.is_refused("POST /services/shop/plugins", &limit, "create it with the tags");
    root.expect(200, "PUT /services/shop/plugins/limit", &limit);
    team.expect(200, "PATCH /plugins/limit", &json!({"config": {"minute": 500}}));
    team.expect(201, "POST /routes", &route("/shop/cart", "shop"));
}

#[test]
fn a_team_may_tighten_what_an_operator_allows() {
    let shop = TeamShop::open();
    let TeamShop { root, team, .. } = &shop;
    let limit = |minute: u32| plugin("rate-limiting", json!({"minute": minute}));
    root.expect(201, "POST /plugins", &json!({"name": "rate-limiting", "config": {"minute": 6_000}}));
    root.expect(200, "PUT /routes/shop/plugins/exception", &limit(5));
    team.expect(200, "PATCH /plugins/exception", &limit(9_000));
    team.expect(204, "DELETE /plugins/exception", &Value::Null);

    team.expect(200, "PUT /routes/shop/plugins/login", &limit(5));
    team.expect(200, "PATCH /plugins/login", &json!({"tags": ["own"]}));
    assert_eq!(team.read("/plugins/login")["tags"], json!(["own", "only-stricter"]));
    team.is_refused("PATCH /plugins/login", &limit(6_001), "config.minute");
    team.is_refused("PATCH /plugins/login", &json!({"config": {"limit_by": "ip"}}), "config.limit_by");

    team.expect(200, "PATCH /plugins/login", &limit(3_000));
    for name in ["cart", "pay"] {
        team.expect(200, &format!("PUT /routes/{name}"), &route(&format!("/shop/{name}"), "shop"));
    }
    team.expect(201, "POST /routes/cart/plugins", &limit(3_000));
    team.is_refused("POST /routes/pay/plugins", &limit(1), "admit more together");

    let allowing = |network: &str| plugin("ip-restriction", json!({"allow": [network]}));
    root.expect(
        201,
        "POST /services/shop/plugins",
        &json!({"name": "ip-restriction", "config": {"allow": ["127.0.0.0/8"]}}),
    );
    team.expect(200, "PUT /routes/shop/plugins/office", &allowing("127.9.0.0/16"));
    team.is_refused("PATCH /plugins/office", &allowing("10.0.0.0/8"), "config.allow");
    assert_eq!(["/shop", "/shop/pay"].map(|path| shop.status(path)), [403, 200]);
}

#[test]
fn the_secret_of_an_operator_reaches_no_new_receiver() {
    let shop = TeamShop::open();
    let TeamShop { root, team, backend, .. } = &shop;
    root.expect(201, "POST /routes/shop/plugins", &secret_header());
    team.is_refused("PATCH /services/shop", &json!({"port": 9}), DIVERTED);
    team.is_refused("PATCH /services/shop", &json!({"tags": ["own", "fly-replay:pass"]}), DIVERTED);
    team.is_refused("PATCH /routes/shop", &json!({"preserve_host": true}), DIVERTED);
    for disclosing in [
        plugin("http-log", json!({"http_endpoint": backend.url()})),
        plugin("request-termination", json!({"echo": true})),
        plugin("redirect", json!({"location": backend.url(), "keep_incoming_path": true})),
        plugin("request-transformer-advanced", json!({"replace": {"headers": ["Host:other.test"]}})),
    ] {
        team.is_refused("POST /services/shop/plugins", &disclosing, "could pass on secrets");
    }
    team.expect(201, "POST /services/shop/plugins", &plugin("cors", json!({})));
    team.expect(200, "PATCH /services/shop", &json!({"retries": 1}));
    assert_eq!(shop.status("/shop"), 200);
    assert!(backend.last_head().contains("hush"));

    // Each of these two writes is harmless without the other.
    team.expect(201, "POST /rollouts", &json!({"name": "port"}));
    team.in_rollout(Some("port")).expect(200, "PATCH /services/spare", &json!({"path": "/echo"}));
    team.expect(200, "POST /rollouts/port/start", &one_stage());
    team.is_refused("PATCH /routes/shop", &json!({"service": {"name": "spare"}}), "running rollout");
    team.expect(200, "POST /rollouts/port/abort", &json!({}));
    team.expect(200, "PATCH /routes/shop", &json!({"service": {"name": "spare"}}));

    root.expect(200, "PATCH /services/spare", &json!({"host": "localhost"}));
    let upstream = json!({"name": "localhost", "tags": ["own"]});
    team.is_refused("POST /upstreams", &upstream, DIVERTED);
    root.expect(201, "POST /upstreams", &upstream);
    team.is_refused("POST /upstreams/localhost/targets", &json!({"target": "127.0.0.1:9"}), DIVERTED);
    team.is_refused("DELETE /upstreams/localhost", &Value::Null, DIVERTED);
}

#[test]
fn the_quotas_of_two_teams_count_apart() {
    let shop = TeamShop::open();
    let TeamShop { root, team, backend, .. } = &shop;
    let other = root.issue("other", "write", json!({"tags": ["blog"]}));
    other.expect(200, "PUT /services/blog", &json!({"url": backend.url(), "tags": ["blog"]}));
    other.expect(201, "POST /services/blog/routes", &json!({"paths": ["/blog"], "tags": ["blog"]}));
    let limits =
        |name: Option<&str>, limit: u32| json!({"limits": [{"name": name, "limit": limit, "period": "month"}]});
    let quota = |name| json!({"name": "quota", "config": limits(name, 1_000), "tags": ["blog"]});
    team.expect(200, "PUT /services/shop/plugins/plan", &plugin("quota", limits(None, 2)));
    team.expect(201, "POST /services/spare/plugins", &plugin("quota", limits(None, 2)));

    other.is_refused("POST /services/blog/plugins", &quota(None), "'month' would share the counters");
    other.expect(200, "PUT /services/blog/plugins/posts", &quota(Some("posts")));
    assert_eq!(["/blog", "/blog", "/shop"].map(|path| shop.status(path)), [200; 3]);

    // Counters that are shared already get no new reader.
    root.expect(200, "PATCH /plugins/posts", &quota(Some("month")));
    team.expect(200, "PATCH /plugins/plan", &json!({"config": limits(None, 3)}));
    let notify = json!({"url": backend.url(), "secret": "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5", "at": [1]});
    team.is_refused("PATCH /plugins/plan", &json!({"config": {"notify": notify}}), "would share the counters");
}

#[test]
fn a_route_takes_requests_only_from_a_default_for_its_scope() {
    let shop = TeamShop::open();
    let TeamShop { root, team, .. } = &shop;
    team.expect(204, "DELETE /routes/shop", &Value::Null);
    for (foreign, refusal) in [
        (json!({"paths": ["/shop/refunds"]}), Some("take requests")),
        (json!({"paths": ["/shop/refunds"], "hosts": ["*.a.test"]}), Some("take requests")),
        (json!({"paths": ["/shop"]}), Some("take requests")),
        (json!({"paths": ["~/[a-z]+/refunds"]}), Some("a regex is compared only")),
        (json!({"paths": ["~/(?i)SHOP/refunds"]}), Some("a regex is compared only")),
        (json!({"paths": ["~/docs|/refunds"]}), Some("a regex is compared only")),
        (json!({"paths": ["~/(en|de)/docs"]}), None),
        (json!({"paths": ["/shop/refunds"], "hosts": ["api.a.test"]}), None),
        (json!({"paths": ["/shop"], "hosts": ["b.test"]}), None),
        (json!({"paths": ["/", "~/.*", "~/$"]}), None),
        (json!({"expression": "http.path ^= \"/shop/refunds\""}), None),
    ] {
        root.expect(200, "PUT /routes/foreign", &foreign);
        match refusal {
            Some(part) => team.is_refused("POST /routes", &route("/shop", "shop"), part),
            None => _ = team.expect(201, "POST /routes?dry_run=1", &route("/shop", "shop")),
        }
    }
}

#[test]
fn a_scope_without_tags_has_only_its_own_services_without_routes() {
    let shop = TeamShop::open();
    let TeamShop { root, backend, .. } = &shop;
    let client = root.issue("by-path", "write", json!({"paths": ["/x"]}));
    root.expect(200, "PUT /services/spare/plugins/header", &secret_header());
    for line in ["GET /services/spare", "GET /plugins/header", "DELETE /services/spare"] {
        client.expect(404, line, &Value::Null);
    }
    let to = |service: &str| step("PUT /routes/x", &json!({"paths": ["/x"], "service": {"name": service}}));
    let bare = |line: &str| step(line, &json!({}));
    let glance = json!([to("spare"), bare("PATCH /plugins/header"), bare("DELETE /routes/x")]);
    client.is_refused("POST /batch", &glance, "its service is outside");
    root.expect(204, "DELETE /services/spare", &Value::Null);
    assert_eq!(client.read("/history")["data"], json!([]));

    let service = json!({"name": "x", "url": backend.url()});
    let other = root.issue("other", "write", json!({"paths": ["/y"]}));
    client.expect(201, "POST /services", &service);
    other.expect(404, "POST /services/x/routes", &json!({"paths": ["/y"]}));
    client.expect(201, "POST /services/x/routes", &json!({"name": "x", "paths": ["/x"]}));
    client.expect(204, "DELETE /routes/x", &Value::Null);
    other.expect(404, "DELETE /services/x", &Value::Null);
    client.expect(204, "DELETE /services/x", &Value::Null);

    client.expect(200, "POST /batch", &json!([step("POST /services", &service), to("x")]));
    client.expect(201, "POST /services/x/plugins", &json!({"name": "cors"}));
    client.expect(200, "PATCH /routes/x", &json!({"strip_path": false}));
    assert_eq!(shop.status("/x"), 200);
    client.expect(200, "POST /batch", &json!([bare("DELETE /routes/x"), bare("DELETE /services/x")]));
}

#[test]
fn the_role_consumers_deletes_no_plan_with_its_group() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let support = root.issue("support", "consumers", Value::Null);
    support.expect(201, "POST /consumers", &json!({"username": "ann"}));
    for name in ["free", "unused"] {
        support.expect(201, "POST /consumer_groups", &json!({"name": name}));
        support.expect(201, &format!("POST /consumer_groups/{name}/consumers"), &json!({"consumer": "ann"}));
    }
    let plan = plugin("quota", json!({"limits": [{"limit": 5, "period": "day"}]}));
    root.expect(201, "POST /consumer_groups/free/plugins", &plan);

    support.is_refused("DELETE /consumer_groups/free", &Value::Null, "deleted with its consumer group");
    support.expect(204, "DELETE /consumer_groups/unused", &Value::Null);
    root.issue("ci", "write", Value::Null).expect(204, "DELETE /consumer_groups/free", &Value::Null);
}

mod interop {
    use super::*;

    #[test]
    fn deck_syncs_beside_the_plugins_of_an_operator_but_cannot_rename_their_service() {
        let deck = Deck::built();
        let shop = TeamShop::open();
        shop.root.expect(201, "POST /plugins", &secret_header());
        shop.root.expect(201, "POST /plugins", &json!({"name": "prometheus"}));
        let sync = |service: &str, route: &str| {
            let route =
                json!({"name": route, "hosts": ["api.a.test"], "paths": ["/shop"], "plugins": [{"name": "cors"}]});
            let service = json!({"name": service, "url": shop.backend.url(), "routes": [route]});
            let file = deck.write("state.json", &json!({"_format_version": "3.0", "services": [service]}).to_string());
            deck.of(&shop.node).run(&["-token", &shop.team.token, "-select-tag", "own"], "sync", &[&file])
        };
        assert_eq!(sync("store", "shop").changes(), Changes { created: 2, updated: 1, deleted: 2 });

        shop.root.expect(201, "POST /services/store/plugins", &json!({"name": "key-auth"}));
        assert_eq!(sync("store", "front").changes(), Changes { created: 2, updated: 0, deleted: 2 });
        let renamed = sync("market", "front");
        assert_eq!(shop.status("/shop"), 401);
        assert!(renamed.errors.contains(NO_LOGIN), "{renamed:?}");
    }
}
