//! The warnings about requests that arrive at a server like protected ones. `tests/node/holes` searches for further cases.

use serde_json::{Value, json};
use tidegate_access::effects::review::rollout;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled;

use crate::tests::AdminTestNode;
use crate::tests::review::{Write, assert_quiet, check, login, plugin, route, site, warnings, write};
use crate::tests::scopes::{call_with, shop_token};

/// Returns a route that strips its path, as it does by default.
fn stripping(service: &str, name: &str, path: &str) -> Write {
    route(service, name, json!({"paths": [path], "strip_path": true}))
}

fn service(name: &str, url: &str) -> Write {
    write("POST /services", json!({"name": name, "url": url}))
}

fn edit(route: &str, body: Value) -> Write {
    write(&format!("PATCH /routes/{route}"), body)
}

#[tokio::test]
async fn a_stripped_path_is_named_in_either_order_of_the_writes() {
    let writes = [login("/routes/admin"), stripping("app", "docs", "/docs")];
    let expected = "requests to the route 'admin' lose the protection of key-auth (example: GET example.com/docs/site/admin), \
                    because the open route 'docs' forwards that request as /site/admin, like the protected request GET \
                    example.com/site/admin: set strip_path=false on the route 'docs' (the app then receives /docs)";
    check(&writes, expected).await;
    check(&[writes[1].clone(), writes[0].clone()], expected).await;
}

#[tokio::test]
async fn each_write_that_can_make_a_hole_names_it() {
    let docs = route("app", "docs", json!({"paths": ["/docs"]}));
    let of_blog = stripping("blog", "docs", "/docs");
    let upstream = |name: &str| write("POST /upstreams", json!({ "name": name }));
    let target =
        |upstream: &str, at: &str| write(&format!("POST /upstreams/{upstream}/targets"), json!({ "target": at }));
    let mirror = route("app", "docs", json!({"paths": ["/docs"], "strip_path": true, "tags": ["mirrors:admin"]}));
    let shield = route("blog", "shield", json!({"paths": ["/docs/site", "/docssite"]}));
    let rewrite = plugin("/routes/docs", "request-transformer", json!({"replace": {"uri": "/site/admin/users"}}));
    for writes in [
        vec![docs.clone(), edit("docs", json!({"strip_path": true}))],
        vec![docs, rewrite],
        vec![mirror.clone(), edit("docs", json!({"tags": []}))],
        vec![mirror, edit("admin", json!({"name": "staff"}))],
        vec![shield, stripping("app", "docs", "/docs"), write("DELETE /routes/shield", Value::Null)],
        vec![of_blog.clone(), edit("docs", json!({"service": {"name": "app"}}))],
        vec![of_blog.clone(), write("PATCH /services/blog", json!({"host": "APP.test"}))],
        vec![service("part", "http://app.test/site"), stripping("part", "docs", "/docs")],
        vec![of_blog.clone(), upstream("blog.test"), target("blog.test", "app.test:80")],
        vec![
            of_blog.clone(),
            upstream("pool"),
            target("pool", "blog.test:80"),
            write("PATCH /upstreams/pool", json!({"name": "app.test"})),
        ],
        vec![
            of_blog,
            upstream("app.test"),
            upstream("blog.test"),
            target("app.test", "localhost:1"),
            target("blog.test", "127.0.0.1:1"),
        ],
    ] {
        check(&[vec![login("/routes/admin")], writes].concat(), "because the open route 'docs' forwards that request")
            .await;
    }
}

#[tokio::test]
async fn a_regex_that_strips_all_of_a_path_leads_to_the_path_of_its_service() {
    let writes = [
        service("part", "http://blog.test/api"),
        stripping("part", "home", "~/home$"),
        login("/routes/home"),
        stripping("part", "files", "~/files/.*"),
    ];
    check(&writes, "(example: GET example.com/files/x), because the open route 'files' forwards that request as /api,")
        .await;
}

#[tokio::test]
async fn an_example_for_a_route_without_http_has_its_scheme() {
    let docs = route("app", "docs", json!({"paths": ["/docs"], "strip_path": true, "protocols": ["https"]}));
    check(&[login("/routes/admin"), docs], "(example: GET https://example.com/docs/site/admin)").await;
}

#[tokio::test]
async fn routes_with_expressions_have_holes_and_can_outrank() {
    let expression = |name: &str, text: &str, priority: u32, strips: bool| {
        route("app", name, json!({"expression": text, "priority": priority, "strip_path": strips}))
    };
    for (open, expected) in [
        (expression("open", r#"http.path ^= "/docs""#, 1, true), Some("forwards that request as /admin,")),
        (
            expression("open", r#"http.path ^= "/""#, 3, false),
            Some("GET example.com/admin), because the route 'open' is tried"),
        ),
        (expression("open", r#"http.path ^= "/""#, 1, false), None),
        (expression("open", r#"http.path == "/admin/help""#, 3, false), None),
    ] {
        let plugins = bundled::declarations().with_kind(RouterFlavor::Expressions.route_kind());
        let node = AdminTestNode::with_plugins(false, plugins, |_| {});
        let admin = expression("admin", r#"http.path ^= "/admin""#, 2, false);
        assert_quiet(&node, &[service("app", "http://app.test"), admin, open.clone()]).await;
        let (line, body) = login("/routes/admin");
        let found = warnings(&node.call(&line, body).await);
        assert_eq!(found.len(), usize::from(expected.is_some()), "{open:?}: {found:?}");
        assert!(found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:?}");
    }
}

#[tokio::test]
async fn a_restriction_behind_a_common_login_can_have_a_hole() {
    let writes = [
        login("/services/app"),
        plugin("/routes/admin", "acl", json!({"allow": ["staff"]})),
        stripping("app", "docs", "/docs"),
    ];
    check(&writes, "lose the protection of acl (example: GET example.com/docs/site/admin), because the route 'docs'")
        .await;
}

#[tokio::test]
async fn routes_that_cannot_arrive_alike_have_no_warning() {
    let office = plugin("/routes/office", "ip-restriction", json!({"allow": ["10.0.0.0/8"]}));
    let writes = [
        login("/routes/admin"),
        stripping("blog", "other-server", "/blog"),
        service("other-port", "http://app.test:81"),
        stripping("other-port", "other-port", "/port"),
        service("other-path", "http://app.test/files"),
        stripping("other-path", "other-path", "/files"),
        stripping("app", "exact", "~/health$"),
        route("app", "preflights", json!({"paths": ["/cors"], "strip_path": true, "methods": ["OPTIONS"]})),
        // The protected route of this service takes all of its own paths.
        service("auth", "http://auth.test"),
        service("verify", "http://auth.test/verify"),
        stripping("verify", "verify", "/auth/verify"),
        stripping("auth", "auth", "/auth"),
        login("/routes/auth"),
        // A list of addresses and a login are alternatives.
        route("app", "office", json!({"paths": ["/office"]})),
        office,
        edit("site", json!({"paths": ["/pages"]})),
        edit("exact", json!({"strip_path": false})),
        write("DELETE /routes/other-path", Value::Null),
        route("app", "mock", json!({"paths": ["/mock"]})),
        plugin("/routes/mock", "request-termination", json!({"status_code": 200})),
        edit("mock", json!({"strip_path": true})),
    ];
    let node = site().await;
    assert_quiet(&node, &writes).await;

    let (line, body) = edit("office", json!({"strip_path": true}));
    let found = warnings(&node.call(&line, body).await);
    assert!(found.iter().all(|warning| !warning.contains("key-auth")), "{found:?}");
}

#[tokio::test]
async fn the_fix_of_a_warning_ends_it() {
    let keep = json!({"strip_path": false});
    let public = json!({"tags": ["intent:public"]});
    let both = json!({"strip_path": false, "tags": ["intent:public"]});
    for (open, fix, (patched, change)) in [
        (
            stripping("blog", "open", "/health"),
            "'open' (the app then receives /health), and give it the tag intent:public",
            ("open", both),
        ),
        (route("blog", "open", json!({"paths": ["/health"]})), "or the tag intent:public if that", ("open", public)),
        (
            stripping("blog", "open", "/"),
            "set strip_path=false on the route 'api' (the app then receives /api), or",
            ("api", keep),
        ),
        (stripping("blog", "open", "/"), "the tag mirrors:api if", ("open", json!({"tags": ["mirrors:api"]}))),
    ] {
        let node = site().await;
        assert_quiet(&node, &[stripping("blog", "api", "/api"), login("/routes/api")]).await;
        let found = warnings(&node.call(&open.0, open.1).await);
        assert!(found.len() == 1 && found[0].contains(fix), "{found:?}");
        assert_quiet(&node, &[edit(patched, change)]).await;
    }
}

#[tokio::test]
async fn a_public_route_excuses_only_the_paths_that_it_names() {
    let public = |path: &str, strips: bool| {
        route("app", "open", json!({"paths": [path], "strip_path": strips, "tags": ["intent:public"]}))
    };
    check(&[login("/routes/admin"), public("/docs", true)], "forwards that request as /site/admin").await;
    check(&[login("/routes/admin"), public("~/site/.*", false)], "has a regex").await;
    let deletion = write("DELETE /routes/admin", Value::Null);
    let tagged = edit("site", json!({"tags": ["intent:public"]}));
    check(&[login("/routes/admin"), tagged, deletion], "they go to the route 'site'").await;

    let writes = [
        login("/routes/admin"),
        public("/site/admin/help", false),
        edit("admin", json!({"tags": ["intent:public"]})),
        write("DELETE /plugins/key-auth.routes.admin", Value::Null),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn a_protected_path_that_moves_to_another_app_has_a_warning() {
    let moved = route("blog", "users", json!({"paths": ["/site/users"]}));
    check(
        &[login("/services/app"), moved],
        "(example: GET example.com/site/users), because they go to the route 'users'",
    )
    .await;
}

#[tokio::test]
async fn a_host_of_its_own_is_quiet_if_it_is_public_or_reaches_no_server() {
    let writes = [
        login("/services/app"),
        route("blog", "blog", json!({"hosts": ["blog.test"], "tags": ["intent:public"]})),
        write("POST /routes", json!({"name": "old", "hosts": ["old.test"]})),
        plugin("/routes/old", "redirect", json!({"location": "https://new.test"})),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn an_anonymous_consumer_passes_unless_something_refuses_it() {
    let guests = [
        write("DELETE /routes/site", Value::Null),
        write("POST /consumers", json!({"username": "guest"})),
        route("app", "docs", json!({"paths": ["/docs"]})),
        plugin("/routes/docs", "key-auth", json!({"anonymous": "guest"})),
        login("/routes/admin"),
    ];
    let strips = edit("docs", json!({"strip_path": true}));
    check(&[&guests[..], std::slice::from_ref(&strips)].concat(), "the open route 'docs' forwards").await;

    let id = "00000000-0000-4000-8000-000000000001";
    let block = write("POST /blocks", json!({"id": id, "consumer": {"username": "guest"}}));
    let termination = plugin("/consumers/guest", "request-termination", json!({"status_code": 401}));
    assert_quiet(&site().await, &[&guests[..], &[termination, strips.clone()]].concat()).await;
    let lifted = write(&format!("DELETE /blocks/{id}"), Value::Null);
    check(&[&guests[..], &[block, strips, lifted]].concat(), "once its block has ended").await;
}

#[tokio::test]
async fn a_status_at_the_beginning_of_a_line_of_lua_counts() {
    let code = plugin("/routes/admin", "pre-function", json!({"access": ["return kong.response.exit(\n\t401\n)"]}));
    check(&[code, write("DELETE /plugins/pre-function.routes.admin", Value::Null)], "the plugin is deleted").await;
}

#[tokio::test]
async fn a_rollout_waits_only_for_a_hole_that_lets_new_requests_pass() {
    let node = site().await;
    assert_quiet(&node, &[route("app", "docs", json!({"paths": ["/docs"]})), login("/routes/admin")]).await;
    let strips = json!({"strip_path": true});
    assert_eq!(openings(&node, strips.clone()).await, 1);
    assert_eq!(openings(&node, json!({"strip_path": true, "tags": ["mirrors:admin"]})).await, 0);

    node.call("PATCH /routes/docs", strips).await;
    assert_eq!(openings(&node, json!({"regex_priority": 1})).await, 0);
    assert_eq!(openings(&node, json!({"paths": ["/docs", "/help"]})).await, 1);
}

/// Returns the number of changes that may open access in a rollout which patches the route `docs`.
async fn openings(node: &AdminTestNode, patch: Value) -> usize {
    let tried = node.call("PATCH /routes/docs?dry_run=1", patch).await;
    let route = Entity::from_doc(Kind::ROUTES, tried.json().as_object().unwrap()).unwrap();
    node.handles.ledger.read(|catalog| {
        let before = catalog.get(Kind::ROUTES, route.id()).cloned();
        let edits = [EntityEdit { kind: Kind::ROUTES, id: route.id(), before, after: Some(route.into()) }];
        rollout::of(RouteOrder::ByPriority, &Draft::new(catalog, 0), &edits).openings.len()
    })
}

#[tokio::test]
async fn a_team_is_warned_of_a_hole_in_a_foreign_protection_and_cannot_excuse_it() {
    let node = AdminTestNode::new();
    let token = shop_token(&node).await;
    let writes = [
        service("back-office", "http://shop.test"),
        route("back-office", "payroll", json!({"paths": ["/salaries"]})),
        login("/routes/payroll"),
        write("POST /services", json!({"name": "shop", "host": "shop.test", "tags": ["shop"]})),
    ];
    assert_quiet(&node, &writes).await;

    let cart = json!({"name": "cart", "hosts": ["api.a.test"], "paths": ["/shop"], "tags": ["shop"]});
    let found = warnings(&call_with(&node, &token, "POST /services/shop/routes", &cart).await).concat();
    assert!(found.contains("a route outside the scope lose the protection of key-auth"), "{found}");
    assert!(!found.contains("payroll") && !found.contains("salaries"), "{found}");

    for (tags, status) in [(["shop", "mirrors:*"], 403), (["shop", "other"], 200)] {
        let response = call_with(&node, &token, "PATCH /routes/cart", &json!({ "tags": tags })).await;
        assert_eq!(response.status, status, "{response:?}");
    }
    let closed = json!({"strip_path": false, "tags": ["shop", "intent:public"]});
    assert_eq!(warnings(&call_with(&node, &token, "PATCH /routes/cart", &closed).await), [""; 0]);
}
