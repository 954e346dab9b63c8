//! A token with a scope reads and changes nothing outside it.

use std::time::Instant;

use regex::Regex;
use serde_json::{Value, json};

use crate::admin::tokens::gateway::{Planted, ROOT, TokenClient, entities_of, filled, guarded_node, operations};
use crate::counterparts::clients::program::{Changes, Deck, certificate};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Response;

/// The beginnings of the ids of the two teams.
const OWN: &str = "aaaaaaaa";
const ALIEN: &str = "f0f0f0f0";

fn own_scope() -> Value {
    json!({"tags": ["own"], "hosts": ["own.test"], "paths": ["/own"]})
}

/// Fails if a response has an id, a name or a secret of the other team that the request did not have.
#[track_caller]
fn assert_no_mark(marks: &Regex, request: &str, response: &Response) {
    let text = format!("{:?} {}", response.headers, response.text());
    let leaked: Vec<_> = marks.find_iter(&text).map(|it| it.as_str()).filter(|it| !request.contains(it)).collect();
    assert!(leaked.is_empty() && response.status != 500, "{request}: {} shows {leaked:?}: {text}", response.status);
}

fn marks() -> Regex {
    Regex::new(&format!("{ALIEN}[0-9a-f-]*|alien[a-z.-]*[a-z]|alien")).unwrap()
}

#[test]
#[ignore = "suite endurance: sends thousands of requests"]
fn no_operation_reads_or_changes_anything_outside_the_scope() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let (own, mut alien) = (entities_of("own", OWN), entities_of("alien", ALIEN));
    let mut operators = |placeholder, collection: &str, mut doc: Value| {
        doc["id"] = format!("{ALIEN}-0000-4000-8000-{:012}", alien.len()).into();
        alien.push(Planted { placeholder, collection: collection.to_owned(), doc });
    };
    operators("vault", "/vaults", json!({"name": "env", "prefix": "alien-vault"}));
    operators("session", "/sessions", json!({"session_id": "alien-session", "data": "alien-data"}));
    operators("block", "/blocks", json!({"subject": "alien-user", "reason": "alien-reason"}));
    operators("acme_storage", "/acme_storage", json!({"key": "alien-acme", "value": "alien-value"}));
    root.plant(&alien);
    root.expect(201, "POST /consumer_groups/alien-group/consumers", &json!({"consumer": "alien-consumer"}));
    let entry = root.read("/history")["data"][2]["id"].as_str().unwrap().to_owned();
    let other = root.issue("alien-token", "write", json!({"tags": ["alien"]}));
    other.expect(201, "POST /rollouts", &json!({"name": "alien-rollout"}));
    other.in_rollout(Some("alien-rollout")).expect(200, "PATCH /services/alien-service", &json!({"retries": 1}));
    let state = || ["/config?export=true", "/rollouts/alien-rollout", "/admin_tokens"].map(|path| root.read(path));
    let client = root.issue("ci", "write", own_scope());
    let before = state();

    let keys = |placeholder: &str| {
        let of = |entities: &'_ [Planted]| Some(entities.iter().find(|it| it.placeholder == placeholder)?.doc.clone());
        let Some(doc) = of(&alien) else { return ["alien-rollout", "alien-token", &entry].map(str::to_owned).to_vec() };
        let name = ["instance_name", "client_id", "name", "username"].iter().find_map(|it| doc[it].as_str());
        let own = of(&own).map(|doc| doc["id"].as_str().unwrap().to_owned());
        own.into_iter().chain(doc["id"].as_str().into_iter().chain(name).map(str::to_owned)).collect()
    };
    let (marks, operations) = (marks(), operations(&root));
    let (mut sent, mut written) = (0, 0);
    client.expect(201, "POST /rollouts", &json!({"name": "own"}));
    for client in [client.in_rollout(Some("own")), client.in_rollout(None)] {
        client.plant(&own);
        // The stream has no end; `on_call` reads it.
        for (method, pattern, operation) in operations.iter().filter(|(_, path, _)| path != "/cluster/tail") {
            for path in filled(pattern, &keys) {
                for body in bodies(operation, &own) {
                    let line = format!("{method} {path}");
                    let batch = json!([{"method": method, "path": path, "body": body}]);
                    let in_batch = (method != "GET").then_some(("POST /batch", &batch));
                    for (line, body) in [(line.as_str(), &body)].into_iter().chain(in_batch) {
                        let response = client.call(line, body);
                        assert_no_mark(&marks, &format!("{line} {body}"), &response);
                        assert!(operation["x-right"]["scoped"] == true || response.status >= 400, "{line} {body}");
                        let has_written = method != "GET" && response.status < 300;
                        (sent, written) = (sent + 1, written + usize::from(has_written));
                        if has_written {
                            client.plant(&own);
                        }
                    }
                }
            }
        }
        if client.rollout.is_some() {
            client.in_rollout(None).expect(200, "POST /rollouts/own/commit", &json!({}));
        }
    }
    let pages = alien.iter().map(|it| format!("/console/config{}", it.path()));
    for (page, response) in client.crawl(pages.chain(["/console/config?q=e".to_owned()]).collect()) {
        assert_no_mark(&marks, &page, &response);
    }

    // Routes and services come last, because other entities refer to them.
    let tagged = own.iter().filter(|it| !["target", "oauth2_token"].contains(&it.placeholder));
    for collection in tagged.rev().map(|it| &it.collection) {
        for entity in root.read(&format!("{collection}?tags=own&size=1000"))["data"].as_array().unwrap() {
            root.expect(204, &format!("DELETE {collection}/{}", entity["id"].as_str().unwrap()), &Value::Null);
        }
    }
    assert_eq!(state(), before);
    assert!(written > 100, "{written}");
    println!("{} operations, {sent} requests, {written} successful writes", operations.len());
}

/// Returns the bodies for an operation: an empty one, and for an entity the own one, also with references to the other team.
fn bodies(operation: &Value, own: &[Planted]) -> Vec<Value> {
    let Some(body) = operation.get("requestBody") else { return vec![Value::Null] };
    let schema = body["content"]["application/json"]["schema"]["$ref"].as_str().unwrap_or_default().to_lowercase();
    let is_for = |it: &&Planted| {
        ["input", "patch"].iter().any(|form| schema.ends_with(&format!("/{}{form}", it.placeholder.replace('_', ""))))
    };
    let Some(entity) = own.iter().find(is_for) else {
        return vec![json!({}), json!({"consumer": "alien-consumer"}), json!({"group": "alien-group"})];
    };
    let mut hostile: Value = entity.doc.to_string().replace(OWN, ALIEN).parse().unwrap();
    hostile.as_object_mut().unwrap().remove("id");
    vec![json!({}), entity.doc.clone(), hostile]
}

#[test]
fn a_scope_cannot_be_left_through_another_entity() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let (client, own, alien) =
        (root.issue("ci", "write", own_scope()), entities_of("own", OWN), entities_of("alien", ALIEN));
    root.plant(&alien);
    client.plant(&own);
    let on_alien =
        |name: &str, config: Value| json!({"name": name, "config": config, "route": {"name": "alien-route"}});
    let window = json!({"limit": [1], "window_size": [60], "namespace": "shared"});
    for (path, body) in [
        ("/plugins", on_alien("acl", json!({"allow": ["staff"]}))),
        ("/plugins", on_alien("rate-limiting-advanced", window.clone())),
        ("/services", json!({"host": "billing.internal"})),
        ("/routes", json!({"hosts": ["own.test"], "paths": ["/own-admin"]})),
        ("/routes/own-route/plugins", json!({"name": "bot-detection", "instance_name": "guard"})),
    ] {
        root.expect(201, &format!("POST {path}"), &body);
    }
    let route = |more: Value| {
        let mut route = json!({"hosts": ["own.test"], "paths": ["/own/x"]});
        route.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        route
    };
    let on_own =
        |name: &str, config: Value| json!({"name": name, "config": config, "service": {"name": "own-service"}});
    let (cert, key) = certificate("a");
    for (line, mut body, part) in [
        ("POST /routes", route(json!({"hosts": null})), "needs host names"),
        ("POST /routes", route(json!({"hosts": ["own.*"]})), "needs host names"),
        ("POST /routes", route(json!({"snis": ["alien.test"]})), "needs host names"),
        ("POST /routes", route(json!({"paths": null})), "needs paths"),
        ("POST /routes", route(json!({"paths": ["/own2"]})), "needs paths"),
        ("POST /routes", route(json!({"paths": ["~/own/a|/alien"]})), "needs paths"),
        ("POST /routes", route(json!({"paths": ["/own"], "methods": ["GET"]})), "take requests"),
        ("POST /routes", route(json!({"paths": ["/own"]})), "no longer meet a plugin bot-detection"),
        ("POST /routes", route(json!({"service": {"name": "alien-service"}})), "its service is outside"),
        ("POST /routes", json!({"expression": "http.path ^= \"/own/\""}), "expression"),
        ("POST /routes", json!({"protocols": ["tls"], "snis": ["own.test"]}), "streams"),
        ("PUT /routes/alien-route", route(json!({})), "outside the scope"),
        ("PUT /services/own-service/routes/alien-route", route(json!({})), "outside the scope"),
        ("POST /services", json!({"host": "alien-upstream"}), "upstream outside"),
        (
            "POST /services",
            json!({"host": "a", "protocol": "https", "client_certificate": {"id": alien[4].id()}}),
            "client_certificate",
        ),
        ("POST /upstreams", json!({"name": "billing.internal"}), "host of a service outside"),
        ("POST /certificates", json!({"cert": cert, "key": key, "snis": ["*.test"]}), "server name outside"),
        ("POST /consumers/own-consumer/plugins", json!({"name": "request-termination"}), "routes outside"),
        ("POST /plugins", on_own("key-auth", json!({"anonymous": "alien-consumer"})), "anonymous"),
        ("POST /plugins", on_own("rate-limiting-advanced", window), "another namespace"),
        (
            "POST /plugins",
            on_own("oauth2", json!({"enable_client_credentials": true, "global_credentials": true})),
            "global",
        ),
        ("POST /consumers/own-consumer/acls", json!({"group": "staff"}), "gives access"),
        ("POST /consumer_groups", json!({"name": "staff"}), "gives access"),
        ("DELETE /routes/own-route", json!({}), "also delete plugins outside"),
    ] {
        body["tags"] = json!(["own"]);
        client.is_refused(line, &body, part);
    }
    client.is_refused("POST /services", &json!({"host": "a"}), "give it the tags own");
    client.is_refused("PATCH /services/own-service", &json!({"tags": ["alien"]}), "give it the tags own");
    client.expect(404, "DELETE /plugins/guard", &Value::Null);
    client.expect(404, "PATCH /key-auths/alien-hush-key", &json!({}));
    let join = json!({"method": "POST", "path": "/consumer_groups/own-group/consumers", "body": {"consumer": "alien-consumer"}});
    client.expect(404, "POST /batch", &json!([join, {"method": "DELETE", "path": "/consumer_groups/own-group"}]));

    // A part without tags follows its owner, and no page or position in a list has an entity of the other team.
    (0..3).for_each(|_| _ = client.expect(201, "POST /consumers/own-consumer/key-auth", &json!({})));
    let (mut next, mut found) = (json!("/key-auths?size=1"), 0);
    while let Some(path) = next.as_str() {
        let page = client.read(path);
        assert_eq!(page["data"][0]["consumer"]["id"], own[2].id());
        (next, found) = (page["next"].clone(), found + 1);
    }
    assert_eq!(found, 4);

    let marks = marks();
    for path in ["/history", "/rollouts", "/console/config?q=e", "/console/history", "/console/config/routes/own-route"]
    {
        let response = client.call(&format!("GET {path}"), &Value::Null);
        assert_eq!(response.status, 200, "{path}");
        assert_no_mark(&marks, path, &response);
    }
    // The console keeps the answer for an operator, and still refuses the team.
    assert_eq!(root.call("GET /console/upstreams", &Value::Null).status, 200);
    assert_eq!(client.call("GET /console/upstreams", &Value::Null).status, 403);

    let by_path = root.issue("by-path", "write", json!({"paths": ["/own"]}));
    by_path.expect(200, "PATCH /services/own-service", &json!({"retries": 1}));
    by_path.expect(404, "PATCH /services/alien-service", &json!({"retries": 1}));
    assert_eq!(by_path.read("/consumers")["data"], json!([]));
}

#[test]
fn a_token_runs_the_rollouts_of_its_scope_and_sees_no_others() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let client = root.issue("ci", "write", own_scope());
    root.plant(&[&entities_of("own", OWN)[..2], &entities_of("alien", ALIEN)[..2]].concat());
    root.expect(201, "POST /rollouts", &json!({"name": "alien"}));
    root.in_rollout(Some("alien")).expect(200, "PATCH /services/alien-service", &json!({"retries": 1}));
    for line in
        ["GET /rollouts/alien", "DELETE /rollouts/alien", "POST /rollouts/alien/commit", "POST /rollouts/alien/abort"]
    {
        client.expect(404, line, &json!({}));
    }
    client.in_rollout(Some("alien")).expect(404, "PATCH /services/own-service", &json!({"retries": 1}));

    let stages = json!({"stages": [{"percent": 100, "seconds": 1}]});
    let start = |name: &'static str, path: &str| {
        client.expect(201, "POST /rollouts", &json!({"name": name}));
        let filling = client.in_rollout(Some(name));
        filling.is_refused("PATCH /routes/own-route", &json!({"paths": ["/alien"]}), "needs paths");
        filling.expect(200, "PATCH /routes/own-route", &json!({"paths": ["/own/old", path]}));
        client.expect(200, &format!("POST /rollouts/{name}/start"), &stages);
    };
    // A stage ends only after enough requests of the changed route.
    root.expect(201, "POST /plugins", &json!({"name": "request-termination", "config": {"status_code": 200}}));
    let end = |name: &str| {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let rollout = client.read(&format!("/rollouts/{name}"));
            if rollout["state"] != "running" {
                return rollout;
            }
            assert!(Instant::now() < deadline, "{rollout}");
            (0..20).for_each(|_| _ = requests::get(node.proxy, "/own/old", &[("Host", "own.test")]));
        }
    };
    start("first", "/own/v1");
    assert_eq!(end("first")["state"], "committed");
    let entry = client.read("/history")["data"][0].take();
    assert_eq!((&entry["actor"], &entry["action"]), (&json!("ci"), &json!("rollout first")));

    start("second", "/own/v2");
    root.expect(201, "POST /routes", &json!({"hosts": ["own.test"], "paths": ["/own/"]}));
    let second = end("second");
    assert!(second["state"] == "aborted" && second["reason"].to_string().contains("take requests"), "{second}");
    assert_eq!(client.read("/rollouts")["data"].as_array().unwrap().len(), 2);

    // Of an entry with changes of both teams, the token sees its own, and cannot revert them.
    let planting = client.read("/history?kind=routes")["data"][1].take();
    assert_eq!(planting["count"], 2);
    client.is_refused(
        &format!("POST /history/{}/revert", planting["id"].as_str().unwrap()),
        &json!({}),
        "does not see",
    );
}

mod interop {
    use super::*;

    #[test]
    fn deck_manages_the_entities_of_a_scope() {
        let deck = Deck::built();
        let node = guarded_node();
        let root = TokenClient::of(&node, ROOT);
        root.plant(&entities_of("alien", ALIEN));
        let (before, client) = (root.read("/config?export=true"), root.issue("ci", "write", own_scope()));
        let (cert, key) = certificate("own.test");
        let state = |paths: &[&str]| {
            let route =
                json!({"name": "orders", "hosts": ["own.test"], "paths": paths, "plugins": [{"name": "key-auth"}]});
            let limit = json!({"name": "rate-limiting", "config": {"minute": 5}});
            let state = json!({
                "_format_version": "3.0",
                "services": [{"name": "orders", "host": "pool", "routes": [route], "plugins": [limit]}],
                "upstreams": [{"name": "pool", "targets": [{"target": "127.0.0.1:9"}]}],
                "certificates": [{"id": format!("{OWN}-0000-4000-8000-000000000004"), "cert": cert, "key": key, "snis": [{"name": "own.test"}]}],
                "consumers": [{"username": "ann", "keyauth_credentials": [{"key": "k"}], "acls": [{"group": "a"}]}],
            });
            deck.write("state.json", &state.to_string())
        };
        let (program, options) = (deck.of(&node), ["-token", &client.token, "-select-tag", "own"]);
        let run = |command: &str, files: &[&str]| {
            let output = program.run(&options, command, files);
            assert!(output.succeeded && !output.text.contains("alien"), "{command}: {output:?}");
            output
        };
        run("ping", &[]);
        assert_eq!(run("sync", &[&state(&["/own"])]).changes(), Changes { created: 11, updated: 0, deleted: 0 });
        assert_eq!(run("sync", &[&state(&["/own"])]).changes(), Changes::default());
        assert_eq!(run("sync", &[&state(&["/own/v2", "~/own/\\d+"])]).changes().updated, 1);
        assert!(run("dump", &[]).text.contains("/own/v2"));
        assert!(program.run(&options, "sync", &[&state(&["/alien"])]).errors.contains("HTTP status 403"));
        assert_eq!(run("reset", &[]).changes().deleted, 11);
        assert_eq!(root.read("/config?export=true"), before);
    }
}
