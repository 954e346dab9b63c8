//! What `explain`, `routes` and `limits` say about conditions must agree with the proxy.

use form_urlencoded::Serializer;
use serde_json::{Value, json};

use crate::admin::route_table::node_without_database;
use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::scenario::client::Client;

type Headers<'a> = &'a [(&'a str, &'a str)];

const KEY: (&str, &str) = ("apikey", "of-ann");
const NOT_HEALTH: &str = "http.path != '/health'";

/// A node with the route `all`.
struct Gateway {
    node: Node,
    backend: Backend,
}

impl Gateway {
    fn start() -> Self {
        Self { node: node_without_database(), backend: Backend::responding_ok() }
    }

    fn load(&self, plugins: Value) {
        let keys = json!([{"key": KEY.1, "tags": ["read"]}]);
        let configuration = json!({
            "_format_version": "3.0",
            "services": [{"name": "app", "url": self.backend.url(), "routes": [{"name": "all", "paths": ["/"]}]}],
            "consumer_groups": [{"name": "gold"}],
            "consumers": [
                {"username": "ann", "groups": [{"name": "gold"}], "keyauth_credentials": keys},
                {"username": "eve", "keyauth_credentials": [{"key": "of-eve"}]},
                {"username": "guest"},
            ],
            "blocks": [{"consumer": "eve"}],
            "plugins": plugins,
        });
        self.node.admin_ok("POST", "/config", &configuration);
    }

    fn explain(&self, target: &str, headers: Headers<'_>) -> Value {
        let mut query = Serializer::new(String::new());
        query.append_pair("url", &format!("http://{}{target}", self.node.proxy));
        query.extend_pairs(headers.iter().map(|(name, value)| ("header", format!("{name}: {value}"))));
        self.node.read(&format!("/debug/match?{}", query.finish()))
    }

    fn status(&self, target: &str, headers: Headers<'_>) -> u16 {
        Client::new(self.node.proxy, false).call("GET", target, headers, "").status
    }
}

fn login(condition: &str) -> Value {
    json!({"name": "key-auth", "condition": condition})
}

fn teapot(condition: &str) -> Value {
    json!({"name": "request-termination", "condition": condition, "config": {"status_code": 418}})
}

fn condition_of<'a>(explained: &'a Value, name: &str) -> &'a Value {
    let mut plugins = ["plugins", "skipped"].into_iter().filter_map(|list| explained[list].as_array()).flatten();
    &plugins.find(|plugin| plugin["name"] == name).unwrap()["condition"]
}

#[test]
fn an_explained_condition_has_the_value_that_the_proxy_finds() {
    let gateway = Gateway::start();
    let requests: [(&str, Headers<'_>); 10] = [
        ("/health", &[KEY]),
        ("/health", &[("apikey", "of-eve")]),
        ("/x", &[("apikey", "of-eve")]),
        ("/pub/x?a=1", &[KEY, ("x-a", "1")]),
        ("/pub/..;/x?a=1&a=2", &[KEY, ("x_a", "1")]),
        ("/pub/..%2fx?%61=%31", &[KEY, ("x-a", "1"), ("x-a", "2")]),
        ("/pub/../x?a", &[KEY, ("x-a", "1"), ("connection", "x-a")]),
        ("//health", &[KEY]),
        ("/health;x", &[KEY]),
        ("/x", &[KEY, ("host", "A.test.:81")]),
    ];
    for condition in [
        "!http.path.startsWith('/pub/')",
        "http.headers.x_a != '1'",
        "http.headers.x_a.startsWith('1')",
        "default(size(http.headers_list.x_a) == 1, false)",
        "http.queries.a != '1'",
        "http.host == 'a.test' && http.method == 'GET' && net.protocol == 'http' && net.tls.sni == null",
        "cidr('127.0.0.0/8').containsIP(net.src.ip) && service.name == 'app'",
        "route.name != 'all'",
        "route.name == 'all'",
        "consumer.username != 'ann'",
        "'gold' in consumer_group.names",
        "credential.tags != null && 'read' in credential.tags",
        "kong.ctx.shared.absent == 1",
    ] {
        gateway.load(json!([login(NOT_HEALTH), teapot(condition)]));
        for (target, headers) in requests {
            let explained = gateway.explain(target, headers);
            let refusal = explained["result"].as_str().unwrap().strip_prefix("status ");
            let expected = match (refusal, condition_of(&explained, "request-termination")["value"].as_str()) {
                (Some(refusal), _) => refusal[..3].parse().unwrap(),
                (None, Some("true")) => 418,
                (None, Some("false")) => 200,
                (None, _) => panic!("{explained:#}"),
            };
            assert_eq!(gateway.status(target, headers), expected, "{target} {headers:?} {explained:#}");
        }
    }
}

#[test]
fn an_unknown_value_has_its_reason() {
    let gateway = Gateway::start();
    let edits = json!({"http_method": "PUT", "add": {"headers": ["X-A:1"]}, "rename": {"querystring": ["a:b"]}});
    let transformer = json!({"name": "request-transformer", "config": edits});
    let code = json!({"name": "pre-function", "config": {"access": ["kong.ctx.shared.a = 1"]}});
    for (earlier, field, reason) in [
        (&transformer, "http.headers.x_a", Some("request-transformer may change")),
        (&transformer, "http.queries.b", Some("request-transformer may change")),
        (&transformer, "http.method", Some("request-transformer may change")),
        (&transformer, "http.headers.x_b", None),
        (&transformer, "net.src.port", Some("depends on the connection")),
        (&code, "kong.ctx.shared.a", Some("pre-function may change")),
        (&login(NOT_HEALTH), "http.headers.x_consumer_id", Some("key-auth may change")),
        (&login(NOT_HEALTH), "consumer.id", Some("name the consumer")),
        (&login("net.dst.port == 1"), "consumer.id", Some("key-auth may change")),
    ] {
        gateway.load(json!([earlier, teapot(&format!("has({field})"))]));
        let explained = gateway.explain("/x", &[]);
        let found = condition_of(&explained, "request-termination");
        assert_eq!(found["value"] == "unknown", reason.is_some(), "{found}");
        assert!(found["reason"].to_string().contains(reason.unwrap_or("null")), "{found}");
    }
}

#[test]
fn a_route_names_the_requests_that_reach_its_service_without_a_credential() {
    let gateway = Gateway::start();
    let jwt = |condition: &str| json!({"name": "jwt", "condition": condition});
    let optional =
        |condition: &str| json!({"name": "key-auth", "condition": condition, "config": {"anonymous": "guest"}});
    let of_guest = json!({"name": "request-termination", "consumer": "guest"});
    let health = Some("http.path == '/health'");
    let office = "cidr('10.0.0.0/8').containsIP(net.src.ip)";
    for (plugins, access, except) in [
        (json!([login(NOT_HEALTH)]), "protected", health),
        (json!([login("route.name != 'docs' && http.path != '/health'")]), "protected", health),
        (json!([login("route.name != 'all' && http.path != '/health'")]), "open", None),
        (json!([login("default('a' in route.tags && http.path != '/health', false)")]), "open", None),
        (json!([login("consumer.id == null")]), "protected", None),
        (json!([login(office)]), "open", None),
        (json!([login(&format!("!{office}"))]), "protected", Some(office)),
        (json!([login(NOT_HEALTH), jwt("true")]), "protected", None),
        (json!([login(NOT_HEALTH), jwt(NOT_HEALTH)]), "protected", health),
        (json!([login(NOT_HEALTH), jwt("http.path == '/health'")]), "protected", None),
        (json!([optional(NOT_HEALTH), of_guest]), "protected", health),
        (json!([optional(NOT_HEALTH), teapot("consumer.username != 'ann'")]), "protected", None),
        (json!([optional("true"), teapot("consumer.username != 'guest'")]), "open", None),
        (json!([teapot("http.path.startsWith('/v1')")]), "open", None),
        (json!([teapot(office)]), "open", None),
        (json!([teapot(&format!("!{office}"))]), "protected", Some(office)),
        (json!([teapot("route.name == 'all'")]), "closed", None),
    ] {
        gateway.load(plugins.clone());
        let route = &gateway.node.read("/debug/routes")["data"][0];
        assert_eq!((route["access"].as_str(), route["except"].as_str()), (Some(access), except), "{plugins}");
        assert_eq!(gateway.status("/x", &[]) == 200, access == "open", "{plugins}");
        assert_eq!(gateway.status("/health", &[]) == 200, access == "open" || except == health, "{plugins}");
    }
}

#[test]
fn the_commands_print_conditions() {
    let gateway = Gateway::start();
    let limit = json!({"name": "rate-limiting", "condition": "consumer.username != 'ann'", "config": {"hour": 5}});
    let cache = json!({"name": "proxy-cache", "condition": NOT_HEALTH, "config": {"strategy": "memory"}});
    gateway.load(json!([login("http.path\n  != '/health'"), limit, cache]));
    for (command, printed) in [
        ("routes --check", "- protected, except http.path == '/health'\n"),
        ("explain /health", "skipped    key-auth (global)\ncondition  http.path != '/health'\nvalue      false\n"),
        ("explain /health", "cache      not used, because its condition is false\n"),
        ("explain /health --consumer ann", "a condition skips the login"),
        ("explain /x --consumer ann", "skipped    rate-limiting"),
        ("limits --consumer ann", "No limit counts such requests"),
        ("limits --consumer guest", "counts only if consumer.username != 'ann'\n"),
    ] {
        check(&gateway.node, command, 0, printed, "");
    }

    gateway.load(json!([login("route.name != 'all'")]));
    check(&gateway.node, "routes --check", 1, "the condition of key-auth exempts this route", "may be open: all;");
    check(&gateway.node, "routes", 0, "only if route.name != 'all'; its condition is false on this route", "");
}

#[test]
fn a_token_sees_no_condition_of_a_plugin_that_it_may_not_read() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let limit =
        json!({"name": "rate-limiting", "condition": "http.queries.alien.contains('a')", "config": {"hour": 5}});
    for (line, body) in [
        ("POST /services", json!({"name": "shop", "host": "a.test", "tags": ["team"]})),
        ("POST /services/shop/routes", json!({"name": "own", "paths": ["/"], "tags": ["team"]})),
        ("POST /consumers", json!({"username": "ann", "tags": ["team"]})),
        ("POST /plugins", login("http.path != '/alien'")),
        ("POST /plugins", teapot("route.name == 'alien'")),
        ("POST /plugins", limit),
    ] {
        root.expect(201, line, &body);
    }

    let team = root.issue("team", "read", json!({"tags": ["team"]}));
    let cookie = team.sign_in();
    for path in ["/debug/routes", "/debug/match?url=/x", "/usage?consumer=ann"] {
        assert!(root.read(path).to_string().contains("alien"), "{path}");
        assert!(!team.read(path).to_string().contains("alien"), "{path}");
    }
    for page in ["protection", "explain?url=/x", "config/routes/own", "limits?consumer=ann"] {
        let response = team.visit(&cookie, &format!("/console/{page}"));
        assert!(response.status == 200 && !response.text().contains("alien"), "{page}");
    }
    assert!(team.read("/debug/routes")["data"][0]["except"].is_string());
    let signup = root.issue("signup", "consumers", Value::Null);
    assert!(!signup.read("/usage?consumer=ann").to_string().contains("alien"));
}
