//! Named tokens: their life on all nodes, their roles, and their scopes.

mod effects;
pub mod gateway;
mod on_call;
mod pages;
mod plans;
mod roles;
mod routes;
mod scopes;

use std::time::Duration;

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded, guarded_node, open_stream};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, settings_of};
use crate::harness::time_limits::WAIT_MAX;

#[test]
fn a_token_is_valid_on_all_nodes_until_it_is_deleted_or_expires() {
    let database = Server::shared().create_database();
    for store in [vec![("database".to_owned(), "embedded".to_owned())], settings_of(&database)] {
        let mut fleet = Fleet::start(2, |_| [store.clone(), guarded()].concat());
        let root = TokenClient::of(&fleet.nodes[0], ROOT);
        let issue = |body: Value| root.expect(201, "POST /admin_tokens?wait=all", &body);
        let (ci, brief) = (
            issue(json!({"name": "ci", "role": "write"})),
            issue(json!({"name": "brief", "role": "read", "ttl": 600})),
        );
        let secret = ci["token"].as_str().unwrap();
        fleet.nodes[1].restart_with("log_level", "debug");
        fleet.until("the restarted node does not join", |fleet| fleet.is_converged(2));
        let [ci, brief] = [&ci, &brief].map(|token| TokenClient::of(&fleet.nodes[1], token["token"].as_str().unwrap()));
        ci.expect(201, "POST /services?wait=all", &json!({"host": "a.test"}));
        assert_eq!(root.read("/history?size=1")["data"][0]["actor"], "ci");
        for path in ["/admin_tokens", "/admin_tokens/ci", "/config?export=true", "/history", "/audit"] {
            let text = root.read(path).to_string();
            assert!(!text.contains(secret) && !text.contains("sha256:"), "{path}: {text}");
        }

        let cookie = ci.sign_in();
        let streams =
            [("/cluster/tail", ("Kong-Admin-Token", secret)), ("/console/requests/events", ("Cookie", &cookie))];
        let streams = streams.map(|(path, header)| open_stream(&fleet.nodes[1], path, header));
        assert_eq!(root.visit(&cookie, "/console/config").status, 200, "the session is valid on the other node");
        root.expect(204, "DELETE /admin_tokens/ci?wait=all", &Value::Null);
        ci.expect(401, "GET /services", &Value::Null);
        assert_eq!(ci.visit(&cookie, "/console/config").status, 401);
        for mut lines in streams {
            assert!(lines.any(|line| line == "0"), "the last chunk ends the stream");
        }
        root.expect(404, "DELETE /admin_tokens/ci", &Value::Null);

        brief.read("/services");
        fleet.clock.set_offset(Duration::from_secs(601));
        fleet.until("the token does not expire", |_| brief.call("GET /services", &Value::Null).status == 401);
        assert_eq!(root.read("/admin_tokens")["data"], json!([]));
        assert!(!fleet.nodes[1].log().contains(secret));
    }
}

#[test]
fn only_the_settings_decide_whether_a_token_is_required() {
    let mut node = Node::started([("database", "embedded")]);
    let anybody = TokenClient::of(&node, "not a named token");
    let issued = anybody.expect(201, "POST /admin_tokens", &json!({"name": "look", "role": "read"}));
    assert!(issued["warning"].as_str().unwrap().contains("no admin_token"), "{issued}");
    let (look, admin) =
        (TokenClient::of(&node, issued["token"].as_str().unwrap()), anybody.issue("boss", "admin", Value::Null));
    look.expect(403, "POST /consumers", &json!({"username": "a"}));
    assert_eq!(look.call("GET /console/tokens", &Value::Null).status, 403);
    assert_eq!(look.visit(&look.sign_in(), "/console/tokens").status, 403);
    anybody.expect(204, "DELETE /admin_tokens/look", &Value::Null);
    look.expect(401, "GET /consumers", &Value::Null);

    node.restart_with("admin_token_readonly", "reading");
    admin.read("/admin_tokens");
    admin.expect(403, "POST /consumers", &json!({"username": "a"}));

    let node =
        Node::started([vec![("database".to_owned(), "off".to_owned())], guarded()].concat().into_iter().chain([(
            "declarative_config_string".to_owned(),
            r#"{"_format_version": "3.0", "consumers": [{"username": "a"}]}"#.to_owned(),
        )]));
    let root = TokenClient::of(&node, ROOT);
    root.expect(405, "POST /admin_tokens", &json!({"name": "a", "role": "read"}));
    root.expect(400, "POST /config", &json!({"_format_version": "3.0", "admin_tokens": [{"name": "a"}]}));

    let mut node =
        Node::new([("database", "postgres"), ("pg_port", &free_address().port().to_string()), ("admin_token", ROOT)]);
    node.start();
    node.wait_for("the Admin API does not listen", WAIT_MAX, |node| node.get(node.admin, "/").is_ok());
    TokenClient::of(&node, &admin.token).expect(503, "GET /", &Value::Null);
}

#[test]
fn a_token_that_would_mislead_is_refused() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    for (body, part) in [
        (json!({"name": "a"}), "role: required"),
        (json!({"name": "a", "role": "owner"}), "admin, write, consumers, read"),
        (json!({"name": "admin_token", "role": "read"}), "another actor"),
        (json!({"name": "a", "role": "read", "hash": "x"}), "hash: unknown field"),
        (json!({"name": "a", "role": "read", "scope": {}}), "empty scope"),
        (json!({"name": "a", "role": "read", "scope": {"tag": ["a"]}}), "unknown field"),
        (json!({"name": "a", "role": "admin", "scope": {"tags": ["a"]}}), "use the role write"),
        (json!({"name": "a", "role": "read", "scope": {"paths": ["~/a"]}}), "should start with: /"),
        (json!({"name": "a", "role": "read", "scope": {"paths": ["/a/../b"]}}), "non-normalized"),
        (json!({"name": "a", "role": "read", "ttl": -1}), "ttl"),
    ] {
        let answer = root.expect(400, "POST /admin_tokens", &body);
        assert!(answer["message"].as_str().unwrap().contains(part), "{body}: {answer}");
    }

    let run = |words: &str| {
        let output = node.command(words).output().unwrap();
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let file = node.prefix().join("token");
    std::fs::write(&file, run("token create boss --role admin --ttl 90d")).unwrap();
    let as_boss = |words: &str| run(&format!("{words} --token-file {}", file.display()));
    as_boss("token create ci --role write --tag a --host a.test --path /a --path /b");
    assert_eq!(
        root.read("/admin_tokens/ci")["scope"],
        json!({"tags": ["a"], "hosts": ["a.test"], "paths": ["/a", "/b"]})
    );
    root.expect(409, "POST /admin_tokens", &json!({"name": "ci", "role": "read"}));
    assert!(as_boss("token list").contains("paths /a, /b"));
    as_boss("token delete boss");
    assert_eq!(root.read("/admin_tokens")["data"].as_array().unwrap().len(), 1);
}
