//! Programs that call an API with tokens or secrets.

use std::time::Duration;

use serde_json::{Value, json};

use crate::counterparts::openid::provider::{RealProvider, basic, config, secret_of};
use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::lua::plugin_folder::add_route;
use crate::scenario::client::{Client, Response};

const API: Option<&str> = Some("urn:api");

fn get(node: &Node, path: &str, authorization: &str) -> Response {
    let headers = [("Authorization", authorization), ("X_Client", "forged"), ("X-Missing", "forged")];
    requests::get(node.proxy, path, &headers)
}

fn status(node: &Node, path: &str, token: &str) -> u16 {
    get(node, path, &format!("Bearer {token}")).status
}

#[test]
fn tokens_of_a_real_provider_pass_through_its_outages_and_a_new_key() {
    let (address, backend) = (free_address(), Backend::responding_ok());
    let mut node = Node::started([("database", "embedded"), ("log_level", "debug")]);
    let route = |name: &str, further: Value| {
        add_route(&node, name, &backend.url(), &[("openid-connect", config(address, &further))])
    };
    route(
        "api",
        json!({
            "auth_methods": ["bearer"], "audience_required": ["urn:api"], "scopes_required": ["read"],
            "upstream_headers_names": ["X-Client", "X-Missing"], "upstream_headers_claims": ["client_id", "missing"],
            "upstream_access_token_header": "X-Token", "downstream_access_token_header": "X-Token",
        }),
    );
    route("opaque", json!({"auth_methods": ["introspection"], "cache_introspection": false}));
    route("secret", json!({"auth_methods": ["client_credentials"], "scopes": ["read"], "scopes_required": ["read"]}));
    route(
        "tier",
        json!({"consumer_groups_claim": ["scope"], "consumer_claim": ["client_id"], "consumer_optional": true}),
    );
    let log_file = node.prefix().join("requests.log");
    node.admin_ok("POST", "/plugins", &json!({"name": "file-log", "config": {"path": log_file}}));

    let provider = RealProvider::start(address, &[]);
    let (signed, opaque) = (provider.token(API), provider.token(None));
    assert_eq!(status(&node, "/api", &signed), 200, "{}", node.log());
    let head = backend.last_head().to_ascii_lowercase();
    assert!(head.contains("x-client: job\r\n") && head.contains("x-credential-identifier: job\r\n"), "{head}");
    assert!(!head.contains("forged") && !head.contains("authorization"), "{head}");
    assert_eq!([&provider.token(Some("urn:other")), &opaque].map(|token| status(&node, "/api", token)), [403, 401]);

    // The node reads a form that is longer than those in which it searches credentials.
    let headers =
        [("Authorization", &*format!("Bearer {signed}")), ("Content-Type", "application/x-www-form-urlencoded")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
    for (last, expected) in [("b", 200), ("access_token", 400)] {
        let form = format!("a={}&{last}=other", "1".repeat(100_000));
        let response =
            Client::new(node.proxy, false).request("POST", "/api", &headers, form.as_bytes(), WAIT_MAX).unwrap();
        assert_eq!(response.status, expected);
    }
    assert_eq!(status(&node, "/api?access_token=other", &signed), 400);

    assert_eq!([&*opaque, "invented"].map(|token| status(&node, "/opaque", token)), [200, 401]);
    provider.post("/token/revocation", &format!("token={opaque}"));
    assert_eq!(status(&node, "/opaque", &opaque), 401);

    let granted = provider.count("granted client_credentials");
    let statuses = [secret_of("job"), secret_of("job"), secret_of("web")]
        .map(|secret| get(&node, "/secret", &basic("job", &secret)).status);
    assert_eq!((statuses, provider.count("granted client_credentials")), ([200, 200, 401], granted + 1));

    // The scope `read` names a consumer group, whose limit applies without a consumer and with one.
    assert_eq!(status(&node, "/tier", &signed), 403);
    node.admin_ok("POST", "/consumer_groups", &json!({"name": "read"}));
    node.admin_ok("POST", "/routes/tier/plugins", &json!({"name": "rate-limiting", "config": {"minute": 50}}));
    let limit = || get(&node, "/tier", &format!("Bearer {signed}")).header("ratelimit-limit").unwrap().to_owned();
    assert_eq!(limit(), "50");
    node.admin_ok("POST", "/consumer_groups/read/plugins", &json!({"name": "rate-limiting", "config": {"minute": 70}}));
    assert_eq!(limit(), "70");
    node.admin_ok("POST", "/consumers", &json!({"username": "batch", "custom_id": "job"}));
    assert_eq!(
        (&*limit(), backend.last_head().to_ascii_lowercase().contains("x-consumer-username: batch")),
        ("70", true)
    );
    node.admin_ok("POST", "/consumers/batch/plugins", &json!({"name": "rate-limiting", "config": {"minute": 90}}));
    assert_eq!(limit(), "90");

    drop(provider);
    node.restart_with("log_level", "debug");
    assert_eq!([status(&node, "/api", &signed), status(&node, "/opaque", &opaque)], [200, 500]);
    let provider = RealProvider::start(address, &[]);
    assert_eq!([status(&node, "/api", &provider.token(API)), status(&node, "/api", &signed)], [200, 401]);
    assert_eq!(provider.count("GET /jwks"), 1);

    node.stop(WAIT_MAX);
    let logs = node.log() + &std::fs::read_to_string(log_file).unwrap();
    assert!(logs.contains(r#""x-token":"REDACTED""#), "{logs}");
    for secret in [&*signed, &*opaque, "secret/1", "secret%2F1"] {
        assert!(!logs.contains(secret), "{secret} is in:\n{logs}");
    }
}

#[test]
#[cfg(feature = "lua")]
fn a_custom_plugin_named_oidc_replaces_the_bundled_one() {
    let handler = "function Handler:access(config) return kong.response.exit(200, config.own) end";
    let folder = crate::lua::plugin_folder::PluginFolder::new().with("oidc", handler, "{ own = { type = 'string' } }");
    let (node, backend) = (folder.start(&[]), Backend::responding_ok());
    add_route(&node, "a", &backend.url(), &[("oidc", json!({"own": "custom"}))]);
    assert_eq!(node.get(node.proxy, "/a").unwrap().text(), "custom");
}

#[test]
#[ignore = "suite compatibility: takes half a minute"]
fn a_user_of_the_provider_has_one_limit_in_three_regions() {
    let (address, backend) = (free_address(), Backend::responding_ok());
    let provider = RealProvider::start(address, &[]);
    let fleet = Fleet::start_delayed(3, 75);
    let limit = json!({"minute": 100, "policy": "cluster", "limit_by": "credential"});
    let plugins = [("openid-connect", config(address, &json!({"auth_methods": ["bearer"]}))), ("rate-limiting", limit)];
    add_route(&fleet.nodes[0], "api", &backend.url(), &plugins);
    fleet.until("the nodes have different configurations", |fleet| fleet.is_converged(3));
    // Each region gets another token of the same subject, and five requests a second.
    let tokens = [(); 3].map(|()| provider.token(API));
    let end = fleet.clock.next_window(MINUTE) + Duration::from_secs(20);
    let load = Load::new(fleet.nodes.iter().map(|node| node.proxy), 15);
    let statuses = load.until(end, |_, number| status(&fleet.nodes[number % 3], "/api", &tokens[number % 3]));
    let count = |status: u16| statuses.iter().filter(|found| **found == status).count();
    println!("{} of {} requests were admitted", count(200), statuses.len());
    assert!((98..=102).contains(&count(200)) && count(200) + count(429) == statuses.len(), "{statuses:?}");
}
