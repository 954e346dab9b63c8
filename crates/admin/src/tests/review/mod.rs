//! The warnings about requests that lose a protection.

mod conditions;
mod examples;
mod holes;
mod replacements;

use serde_json::{Value, json};
use tidegate_admin_http::reply;

use crate::tests::scopes::{call_with, shop_token};
use crate::tests::{AdminTestNode, AdminTestResponse};

/// The line and the body of a request.
type Write = (String, Value);

fn write(line: &str, body: Value) -> Write {
    (line.to_owned(), body)
}

/// The route forwards its whole path, unless `fields` says otherwise.
fn route(service: &str, name: &str, mut fields: Value) -> Write {
    fields["strip_path"] = fields["strip_path"].as_bool().unwrap_or_default().into();
    fields["name"] = name.into();
    (format!("POST /services/{service}/routes"), fields)
}

fn plugin(owner: &str, name: &str, config: Value) -> Write {
    let instance = format!("{name}{}", owner.replace('/', "."));
    (format!("POST {owner}/plugins"), json!({"name": name, "instance_name": instance, "config": config}))
}

fn login(owner: &str) -> Write {
    plugin(owner, "key-auth", json!({}))
}

fn limit(owner: &str, hour: u32) -> Write {
    plugin(owner, "rate-limiting", json!({"hour": hour, "policy": "local"}))
}

fn warnings(response: &AdminTestResponse) -> Vec<String> {
    assert!(response.status < 300, "{response:?}");
    reply::notices(&response.headers).filter(|text| text.contains("protection")).map(str::to_owned).collect()
}

/// Returns a node with two apps, of which `app` has the routes `/site` and `/site/admin`, and with a consumer.
async fn site() -> AdminTestNode {
    let node = AdminTestNode::new();
    let writes = [
        write("POST /services", json!({"name": "app", "host": "app.test"})),
        write("POST /services", json!({"name": "blog", "host": "blog.test"})),
        route("app", "site", json!({"paths": ["/site"]})),
        route("app", "admin", json!({"paths": ["/site/admin"]})),
        write("POST /consumers", json!({"username": "ann"})),
    ];
    assert_quiet(&node, &writes).await;
    node
}

async fn assert_quiet(node: &AdminTestNode, writes: &[Write]) {
    for (line, body) in writes {
        assert_eq!(warnings(&node.call(line, body.clone()).await), [""; 0], "{line} {body}");
    }
}

/// Only the last write has a warning, which its dry run has too.
async fn check(writes: &[Write], expected: &str) {
    let node = site().await;
    let ((line, body), earlier) = writes.split_last().unwrap();
    assert_quiet(&node, earlier).await;

    for line in [format!("{line}?dry_run=1"), line.clone()] {
        let found = warnings(&node.call(&line, body.clone()).await);
        assert!(found.len() == 1 && found[0].contains(expected), "{line} {body}: {found:?}");
    }
}

#[tokio::test]
async fn a_trap_is_named_in_either_order_of_its_writes() {
    let host = write("PATCH /routes/site", json!({"hosts": ["shop.test"]}));
    let open = |path: &str| route("app", "open", json!({"paths": [path]}));
    let office = plugin("/services/app", "ip-restriction", json!({"allow": ["10.0.0.0/8"]}));
    let ban = plugin("/routes/site", "ip-restriction", json!({"deny": ["10.0.0.66"]}));
    for (one, other, expected) in [
        (
            login("/routes/admin"),
            host.clone(),
            "key-auth (example: GET shop.test/site/admin), because the route 'site'",
        ),
        (limit("/routes/admin", 2), host, "'admin' lose the protection of rate-limiting"),
        (office, ban, "the route 'site' replaces the instance of the service 'app', and the allow list is gone"),
        (login("/routes/admin"), open("~/site/[^/]+/info$"), "/site/admin/info), because the route 'open' has a regex"),
        (login("/routes/admin"), open("~/site/\\w+/info"), "GET example.com/site/admin/info"),
        (login("/routes/admin"), open("~/.*\\.(png|css)$"), "GET example.com/site/admin/x.png"),
        (
            login("/routes/admin"),
            route("app", "open", json!({"paths": ["/site/admin"], "id": "ffffffff-ffff-4fff-bfff-ffffffffffff"})),
            "the route 'open' matches them with the same priority",
        ),
    ] {
        check(&[one.clone(), other.clone()], expected).await;
        check(&[other, one], expected).await;
    }
}

#[tokio::test]
async fn a_consumers_limit_displaces_that_of_a_route_only_behind_a_login() {
    let mut writes = [limit("/routes/site", 2), limit("/consumers/ann", 100), login("/routes/site")];
    for _ in 0..writes.len() {
        check(&writes, "the limit per hour rises from 2 to 100").await;
        writes.rotate_left(1);
    }
}

#[tokio::test]
async fn a_host_or_method_that_only_the_open_route_has_is_named() {
    let edit = |name: &str, body: &Value| write(&format!("PATCH /routes/{name}"), body.clone());
    for (both, wider, expected) in [
        (json!({"hosts": ["a.test"]}), json!({"hosts": ["a.test", "b.test"]}), "GET b.test/site/admin"),
        (json!({"hosts": ["a.test"]}), json!({"hosts": null}), "GET example.com/site/admin"),
        (json!({"methods": ["GET"]}), json!({"methods": ["GET", "POST"]}), "POST example.com/site/admin"),
    ] {
        let mut writes = [edit("site", &both), edit("admin", &both), login("/routes/admin"), edit("site", &wider)];
        check(&writes, expected).await;
        writes.swap(2, 3);
        check(&writes, expected).await;
    }
}

#[tokio::test]
async fn a_protected_regex_behind_a_shorter_one_is_a_trap() {
    let writes = [
        route("app", "open", json!({"paths": ["~/v/\\d+"], "regex_priority": 5})),
        route("app", "secret", json!({"paths": ["~/v/\\d+/secret"]})),
        login("/routes/secret"),
    ];
    check(&writes, "/v/1/secret), because the route 'open' has a higher regex_priority").await;
}

#[tokio::test]
async fn ordinary_exceptions_are_no_traps() {
    let writes = [
        plugin("/consumers/ann", "ip-restriction", json!({"deny": ["10.0.0.66"]})),
        write("DELETE /plugins/ip-restriction.consumers.ann", Value::Null),
        route("app", "read", json!({"paths": ["/items"]})),
        route("app", "add", json!({"paths": ["/items", "/site/items"], "methods": ["POST"]})),
        login("/routes/add"),
        route("app", "me", json!({"paths": ["~/users/me$"], "methods": ["GET"], "regex_priority": 1})),
        route("app", "user", json!({"paths": ["~/users/[^/]+$"], "methods": ["GET"]})),
        login("/routes/user"),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn each_way_to_lose_a_login_is_named() {
    let edit = |body| write("PATCH /plugins/key-auth.routes.admin", body);
    for (last, expected) in [
        (write("DELETE /plugins/key-auth.routes.admin", Value::Null), "the plugin is deleted"),
        (edit(json!({"enabled": false})), "the plugin is disabled"),
        (edit(json!({"route": {"name": "site"}})), "field route changes"),
        (edit(json!({"config": {"anonymous": "ann"}})), "pass as the anonymous consumer"),
        (edit(json!({"config": {"anonymous": "ann"}})), "lose the protection"),
        (write("DELETE /routes/admin", Value::Null), "because they go to the route 'site'"),
        (route("app", "help", json!({"paths": ["~/site/admin/(en|de)/\\d+"]})), "GET example.com/site/admin/en/1"),
        (route("app", "beta", json!({"paths": ["/site/admin"], "headers": {"x-beta": ["1"]}})), "with x-beta: 1"),
    ] {
        check(&[login("/routes/admin"), last], expected).await;
    }

    let guests = plugin("/routes/site", "key-auth", json!({"anonymous": "guest"}));
    check(&[login("/services/app"), guests.clone()], "replaces the instance of the service 'app'").await;
    check(&[guests, write("POST /consumers", json!({"username": "guest"}))], "pass as the consumer 'guest'").await;
    let moved = write("PATCH /routes/site", json!({"service": {"name": "blog"}}));
    check(&[login("/services/app"), moved], "the route gets another service").await;
}

#[tokio::test]
async fn lifting_a_ban_has_a_warning() {
    let writes = [
        login("/services/app"),
        plugin("/services/app", "acl", json!({"deny": ["banned"], "include_consumer_groups": true})),
        write("POST /consumer_groups", json!({"name": "banned"})),
        write("POST /consumer_groups/banned/consumers", json!({"consumer": "ann"})),
        write("PATCH /consumer_groups/banned", json!({"name": "suspended"})),
    ];
    check(&writes, "they leave the denied group 'banned'").await;
}

#[tokio::test]
async fn ordinary_work_has_no_warning() {
    let writes = [
        route("app", "rest", json!({"paths": ["/"]})),
        login("/routes/rest"),
        route("blog", "docs", json!({"paths": ["/docs"], "tags": ["intent:public"]})),
        route("blog", "blog", json!({"hosts": ["blog.test"], "tags": ["intent:public"]})),
        write("POST /consumers/ann/key-auth", json!({})),
        limit("/services/app", 2),
        limit("/consumers/ann", 100),
        write("PATCH /plugins/rate-limiting.services.app", json!({"config": {"hour": 50}})),
        write("DELETE /plugins/rate-limiting.services.app", Value::Null),
        plugin("/services/app", "request-termination", json!({})),
        write("PATCH /plugins/request-termination.services.app", json!({"enabled": false})),
        plugin("/services/app", "ip-restriction", json!({"allow": ["10.0.0.0/8"]})),
        plugin("/routes/admin", "ip-restriction", json!({"allow": ["10.1.0.0/16"]})),
        write("PATCH /plugins/key-auth.routes.rest", json!({"config": {"hide_credentials": true}})),
        write("DELETE /routes/rest", Value::Null),
        write("PATCH /services/app", json!({"enabled": false})),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn a_file_is_compared_with_the_one_before_and_searched_for_traps() {
    let node = AdminTestNode::declarative();
    let file = |hosts: Value, plugins: Value| {
        let site = json!({"name": "site", "paths": ["/site"], "hosts": hosts, "strip_path": false});
        let admin = json!({"name": "admin", "paths": ["/site/admin"], "plugins": plugins, "strip_path": false});
        json!({"_format_version": "3.0", "services": [{"name": "app", "host": "app.test", "routes": [site, admin]}]})
    };
    let login = json!([{"name": "key-auth"}]);
    assert_quiet(&node, &[write("POST /config", file(Value::Null, login.clone()))]).await;

    for (line, body, expected) in [
        ("POST /config?dry_run=1", file(Value::Null, json!([])), "the plugin is deleted"),
        ("POST /config", file(json!(["shop.test"]), login.clone()), "GET shop.test/site/admin"),
        ("POST /config", file(json!(["shop.test"]), login), "GET shop.test/site/admin"),
    ] {
        let found = warnings(&node.call(line, body).await);
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}

#[tokio::test]
async fn a_warning_shows_a_team_nothing_foreign() {
    let node = AdminTestNode::new();
    let token = shop_token(&node).await;
    let own = json!({"hosts": ["api.a.test"], "paths": ["/shop"], "tags": ["shop"]});
    let writes = [
        write("POST /services", json!({"name": "shop", "host": "shop.test", "tags": ["shop"]})),
        route("shop", "cart", own),
        login("/routes/cart"),
        write("POST /consumers", json!({"username": "alien"})),
        limit("/consumers/alien", 777),
    ];
    assert_quiet(&node, &writes).await;

    let (line, mut body) = limit("/routes/cart", 2);
    body["tags"] = json!(["shop"]);
    let found = warnings(&call_with(&node, &token, &line, &body).await).concat();
    assert!(found.contains("a consumer outside the scope") && found.contains("config.hour"), "{found}");
    assert!(!found.contains("alien") && !found.contains("777"), "{found}");
}

#[tokio::test]
async fn very_many_findings_fail_no_write_and_fit_one_header() {
    let node = site().await;
    let batch = |writes: Vec<Write>| {
        let step = |(line, body): Write| {
            let (method, path) = line.split_once(' ').unwrap();
            json!({"method": method, "path": path, "body": body})
        };
        Value::from_iter(writes.into_iter().map(step))
    };
    assert_quiet(&node, &[login("/routes/admin")]).await;

    let open = (0..60).map(|at| route("app", &format!("r{at}"), json!({"paths": [format!("/site/admin/{at}/")]})));
    let response = node.call("POST /batch", batch(open.collect())).await;
    assert!(warnings(&response)[0].contains("stopped early"), "{response:?}");
    let lines = Vec::from_iter(response.headers.get_all("warning"));
    assert!(lines.len() == 1 && lines[0].len() < 3_200, "{lines:?}");
}
