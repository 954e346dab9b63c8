//! The warnings about conditions, and the changes that a team's token may make where an operator has set a condition.

use serde_json::{Value, json};
use tidegate_admin_http::reply;
use tidegate_base::random::Random;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::ConditionBudget;
use tidegate_entity::syntax::condition::value::ConditionValue;

use crate::tests::AdminTestNode;
use crate::tests::review::{Write, assert_quiet, check, limit, login, plugin, route, site, write};
use crate::tests::scopes::{call_with, shop_token};

const UNLESS_OPEN: &str = "route.tags == null || !('open' in route.tags)";

pub(super) fn only_if(condition: &str, (line, mut body): Write) -> Write {
    body["condition"] = condition.into();
    (line, body)
}

/// Changes the condition of the global login.
fn edit(condition: &str) -> Write {
    write("PATCH /plugins/key-auth", json!({"condition": condition}))
}

fn refusal(condition: &str) -> Write {
    only_if(condition, plugin("", "request-termination", json!({"status_code": 403})))
}

pub(super) async fn notices(node: &AdminTestNode, (line, body): Write) -> Vec<String> {
    let response = node.call(&line, body).await;
    assert!(response.status < 300, "{response:?}");
    reply::notices(&response.headers).map(str::to_owned).collect()
}

#[tokio::test]
async fn a_new_exemption_is_named_with_an_example() {
    for (condition, expected) in [
        ("route.name != 'admin'", "'admin' lose the protection of key-auth (example: GET example.com/site/admin)"),
        ("http.path != '/site/up'", "some requests to the route 'site' lose"),
        ("!http.path.matches('^/site/v[0-9]+$')", "GET example.com/site/v1)"),
        ("!(http.method == 'POST' && http.path.startsWith('/site/hook'))", "POST example.com/site/hook)"),
        ("!cidr('10.0.0.0/8').containsIP(net.src.ip)", "with net.src.ip: 10.0.0.0"),
    ] {
        check(&[login(""), edit(condition)], expected).await;
    }
    let narrower = only_if("http.method == 'GET'", login("/routes/admin"));
    check(&[login(""), narrower], "replaces the global instance even where its condition is false").await;
}

#[tokio::test]
async fn a_trap_needs_an_example_that_no_conditional_login_refuses() {
    let reads = write("PATCH /routes/admin", json!({"methods": ["GET"]}));
    let other_login = |condition| only_if(condition, plugin("", "basic-auth", json!({})));

    assert_quiet(&site().await, &[other_login("http.path != '/site/up'"), reads.clone(), login("/routes/admin")]).await;
    let writes = [other_login("http.method != 'DELETE'"), reads, login("/routes/admin")];
    check(&writes, "key-auth (example: DELETE example.com/site/admin)").await;
}

#[tokio::test]
async fn a_name_or_tag_that_exempts_a_route_is_named() {
    for (condition, last) in [
        ("route.name != 'up'", write("PATCH /routes/admin", json!({"name": "up"}))),
        ("route.name != 'up'", route("app", "up", json!({"paths": ["/up"]}))),
        (UNLESS_OPEN, write("PATCH /routes/admin", json!({"tags": ["open"]}))),
        ("service.name == 'app'", write("PATCH /services/app", json!({"name": "shop"}))),
    ] {
        check(&[only_if(condition, login("")), last], "makes the condition of the global instance false").await;
    }
}

#[tokio::test]
async fn an_exemption_that_leads_to_protected_paths_is_a_hole() {
    let stripping = route("app", "up", json!({"paths": ["/up"], "strip_path": true, "tags": ["intent:public"]}));
    for condition in ["route.name != 'up'", "!http.path.startsWith('/up')"] {
        check(&[stripping.clone(), login(""), edit(condition)], "route 'up' forwards that request as /site").await;
        check(&[only_if(condition, login("")), stripping.clone()], "route 'up' forwards that request as /site").await;
    }

    let api = route("blog", "api", json!({"paths": ["/api"], "strip_path": true}));
    check(&[api, only_if("http.path.startsWith('/api/admin')", login(""))], "GET example.com/apiadmin").await;
    let retired = only_if("http.method == 'PUT'", plugin("/services/app", "request-termination", json!({})));
    check(&[retired, login("/routes/admin"), stripping], "forwards that request as /site/admin").await;
}

#[tokio::test]
async fn ordinary_work_with_conditions_has_no_warning() {
    let writes = [
        only_if("!http.path.startsWith('/site/p') && http.method != 'OPTIONS'", login("")),
        edit("!(http.method == 'OPTIONS' || http.path.startsWith('/site/p'))"),
        edit("http.path != '/site/ping'"),
        edit("route.name != 'up'"),
        route("app", "up", json!({"paths": ["/up"], "tags": ["intent:public"]})),
        write("PATCH /routes/site", json!({"tags": ["web"]})),
        only_if("route.name == 'admin'", plugin("", "ip-restriction", json!({"allow": ["10.0.0.0/8"]}))),
        route("blog", "v1", json!({"paths": ["/v1"], "strip_path": true})),
        route("blog", "v2", json!({"paths": ["/v2"], "strip_path": true})),
        refusal("http.path.startsWith('/v1') || http.headers.user_agent == 'bot'"),
        limit("", 5),
        write("PATCH /plugins/rate-limiting", json!({"condition": "consumer.username != 'ann'"})),
        only_if("http.headers.x_consumer_username != 'ann'", limit("/routes/site", 5)),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn a_client_that_leaves_a_condition_is_named() {
    let tag = |tags| write("PATCH /consumers/ann", json!({"tags": tags}));
    let readers = refusal("http.method != 'GET' && consumer.tags != null && 'reader' in consumer.tags");
    check(&[login(""), readers, tag(json!(["reader"])), tag(json!([]))], "(example: POST example.com/site").await;

    let guests = [
        login(""),
        refusal("consumer.username == 'ann' && consumer_group.names == null"),
        write("PATCH /plugins/key-auth", json!({"config": {"anonymous": "ann"}})),
        write("POST /consumer_groups", json!({"name": "staff"})),
        write("POST /consumer_groups/staff/consumers", json!({"consumer": "ann"})),
    ];
    check(&guests, "requests of the consumer 'ann'").await;
}

#[tokio::test]
async fn a_protection_that_a_client_can_switch_off_is_named() {
    check(&[only_if("http.headers.x_internal != 'yes'", login(""))], "reads http.headers.x_internal").await;
    check(&[only_if("http.queries.count == '1'", limit("", 5))], "reads http.queries.count").await;

    let keys = json!({"name": "key-auth", "condition": "http.headers.apikey != null"});
    let tokens = json!({"name": "jwt", "condition": "http.headers.apikey == null"});
    for (plugins, count) in [(json!([keys]), 1), (json!([keys, tokens]), 0)] {
        let file = write("POST /config", json!({"_format_version": "3.0", "plugins": plugins}));
        let found = notices(&AdminTestNode::declarative(), file).await;
        assert_eq!(found.concat().matches("a client can switch off").count(), count, "{found:?}");
    }
}

#[tokio::test]
async fn a_condition_that_fails_on_a_route_is_named_once() {
    let node = site().await;
    let unnamed = write("POST /services/blog/routes", json!({"paths": ["/b"]}));
    for (next, count) in [
        (only_if("!route.name.startsWith('up')", login("")), 0),
        (unnamed, 1),
        (edit("!route.name.endsWith('up')"), 1),
        (edit("!('open' in route.tags)"), 1),
    ] {
        let found = notices(&node, next).await;
        assert_eq!(found.concat().matches("status 500").count(), count, "{found:?}");
    }
}

#[tokio::test]
async fn a_disabled_instance_gets_the_condition_that_exempts_its_route() {
    let node = site().await;
    assert_quiet(&node, &[only_if("http.method == 'PUT' || http.method == 'POST'", login(""))]).await;
    let disabled = write("POST /routes/admin/plugins?dry_run=1", json!({"name": "key-auth", "enabled": false}));
    let found = notices(&node, disabled.clone()).await.concat();
    let advice = found.split_once(" to: ").unwrap().1;
    assert_eq!(advice, "(http.method == 'PUT' || http.method == 'POST') && route.name != 'admin'");

    notices(&node, edit(advice)).await;
    assert_eq!(notices(&node, disabled).await, [""; 0]);
}

#[tokio::test]
async fn a_team_cannot_turn_the_condition_of_an_operator() {
    let node = AdminTestNode::new();
    let token = shop_token(&node).await;
    let own = |(line, mut body): Write| {
        body["tags"] = json!(["shop"]);
        (line, body)
    };
    let path =
        |name: &str| own(route("shop", name, json!({"hosts": ["api.a.test"], "paths": [format!("/shop/{name}")]})));
    let adding =
        |owner: &str, header: &str| plugin(owner, "request-transformer", json!({"add": {"headers": [header]}}));
    let key = "/consumers/bob/key-auth/00000000-0000-4000-8000-000000000001";
    for next in [
        own(write("POST /services", json!({"name": "shop", "host": "shop.test"}))),
        path("cart"),
        path("pay"),
        own(write("POST /consumer_groups", json!({"name": "staff"}))),
        only_if(&format!("route.name != 'up' && service.name != 'status' && ({UNLESS_OPEN})"), login("")),
        only_if("consumer.username != 'monitor' && !('staff' in consumer_group.names)", limit("", 100)),
        refusal("credential.tags != null && 'reader' in credential.tags || http.headers.x_old == '1'"),
        adding("/routes/pay", "x-token:secret"),
    ] {
        notices(&node, next).await;
    }

    let turns = "would change for which requests";
    let marking = plugin("/routes/pay", "response-transformer", json!({"add": {"headers": ["x-hit:1"]}}));
    for ((line, body), expected) in [
        (path("list"), ""),
        (write("PATCH /routes/list", json!({"name": "items", "tags": ["shop", "web"]})), ""),
        (write("DELETE /routes/items", Value::Null), ""),
        (path("up"), turns),
        (write("PATCH /routes/cart", json!({"tags": ["shop", "open"]})), turns),
        (write("PATCH /services/shop", json!({"name": "status"})), turns),
        (own(write("POST /consumers", json!({"username": "bob"}))), ""),
        (own(write("POST /consumers", json!({"username": "monitor"}))), turns),
        (write("POST /consumer_groups/staff/consumers", json!({"consumer": "bob"})), turns),
        (write(&format!("PUT {key}"), json!({"key": "k", "tags": ["shop", "reader"]})), ""),
        (write(&format!("PATCH {key}"), json!({"tags": ["shop"]})), turns),
        (own(only_if("http.method == 'PUT'", limit("/routes/cart", 2))), "would meet neither"),
        (own(limit("/routes/cart", 2)), ""),
        (write("PATCH /plugins/rate-limiting.routes.cart", json!({"condition": "false"})), "would meet neither"),
        (own(adding("/routes/cart", "X-Old:0")), "could edit what the condition"),
        (own(adding("/routes/cart", "X-Team:shop")), ""),
        (own(only_if("http.headers.x_token == 'guess'", marking.clone())), "could pass on secrets"),
        (own(only_if("http.method == 'GET'", marking)), ""),
    ] {
        let response = call_with(&node, &token, &line, &body).await;
        let is_expected = match expected {
            "" => response.status < 300,
            _ => response.status == 403 && response.json().to_string().contains(expected),
        };
        assert!(is_expected, "{line} {body}: {response:?}");
    }
}

#[test]
fn a_condition_that_covers_another_skips_no_further_request() {
    let mut random = Random(1);
    let conditions = Vec::from_iter((0..80).map(|_| {
        let form = random.pick(&["_", "_", "default(_, true)", "default(_, false)"]);
        PluginCondition::parse(&form.replace('_', &random_term(&mut random, 2))).unwrap()
    }));
    let mut requests = Vec::new();
    for method in ["GET", "PUT", "POST"] {
        for name in [None, Some("a"), Some("ab"), Some("abc"), Some("b")] {
            let known = KnownFields::default().with(ConditionField::Method, ConditionValue::text(method));
            requests.push(known.with(ConditionField::Sni, name.map_or(ConditionValue::Null, ConditionValue::text)));
        }
    }

    let unknown = KnownFields::default();
    let skips = |condition: &PluginCondition, request: &KnownFields<'_>| {
        condition.holds(request, &ConditionBudget::default()) == Ok(false)
    };
    for new in &conditions {
        for old in &conditions {
            if new.covers(old, [&unknown, &unknown], &ConditionBudget::default()) {
                assert!(
                    requests.iter().all(|it| !skips(new, it) || skips(old, it)),
                    "{} for {}",
                    new.text(),
                    old.text()
                );
            } else {
                assert_ne!(new.text(), old.text());
            }
        }
    }
}

fn random_term(random: &mut Random, depth: u8) -> String {
    let tests = [
        "http.method == 'GET'",
        "http.method in ['GET', 'PUT']",
        "net.tls.sni != null",
        "net.tls.sni != 'ab'",
        "net.tls.sni.startsWith('a')",
        "net.tls.sni.startsWith('ab')",
    ];
    let sign = random.pick(&["", "!"]);
    if depth == 0 || random.chance(0.4) {
        return format!("{sign}({})", random.pick(&tests));
    }
    let operator = random.pick(&["&&", "||"]);
    format!("{sign}({} {operator} {})", random_term(random, depth - 1), random_term(random, depth - 1))
}
