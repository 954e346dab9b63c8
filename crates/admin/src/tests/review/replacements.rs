//! The warnings about instances that replace each other and about exempt requests, and what labels permit a team.

use serde_json::{Value, json};
use tidegate_admin_http::reply;

use crate::tests::AdminTestNode;
use crate::tests::review::conditions::{notices, only_if};
use crate::tests::review::{Write, assert_quiet, check, limit, login, plugin, route, site, write};
use crate::tests::scopes::{call_with, shop_token};

const UNLESS_UP: &str = "http.path != '/site/up'";

fn tagged(tag: &str, (line, mut body): Write) -> Write {
    body["tags"] = json!([tag]);
    (line, body)
}

fn quota(owner: &str, name: &str, limit: &str) -> Write {
    plugin(owner, name, json!({"limits": [{"name": limit, "period": "month", "limit": 100}]}))
}

#[tokio::test]
async fn the_suggested_name_is_in_use_nowhere() {
    let stricter = only_if("http.method == 'POST'", limit("/routes/admin", 1));
    let namesake = plugin("/services/blog", "rate-limiting.admin", json!({"hour": 9}));
    let expected = "set name=rate-limiting.admin-2 on the instance of the route 'admin' (PATCH /plugins/";
    check(&[namesake, limit("", 5), stricter], expected).await;
}

#[tokio::test]
async fn a_tier_keeps_its_name() {
    let writes = [login(""), quota("/routes/admin", "quota", "exports"), quota("/consumers/ann", "quota", "calls")];
    check(&writes, "the limit 'exports' is gone: to apply both, set name=quota.admin on the instance of the route")
        .await;
}

#[tokio::test]
async fn a_plan_replaces_the_default_plan_or_that_of_a_group_without_a_warning() {
    let writes = [
        login(""),
        write("POST /consumer_groups", json!({"name": "pro"})),
        write("POST /consumer_groups/pro/consumers", json!({"consumer": "ann"})),
        quota("/services/app", "quota", "free"),
        quota("/consumer_groups/pro", "quota", "pro"),
        quota("/consumers/ann", "quota", "contract"),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn a_limit_that_replaces_a_stricter_default_is_copied_instead_of_renamed() {
    let earlier = [login(""), limit("/routes/admin", 50), limit("/services/app", 2)];
    let tier = limit("/consumers/ann", 100);
    let expected = "add a copy of the instance of the route 'admin' with name=rate-limiting.admin,";
    check(&[&earlier[..], std::slice::from_ref(&tier)].concat(), expected).await;

    let copy = plugin("/routes/admin", "rate-limiting.admin", limit("", 50).1["config"].take());
    assert_quiet(&site().await, &[&earlier[..], &[copy, tier]].concat()).await;
}

#[tokio::test]
async fn the_advice_names_what_a_label_does_to_exceptions_and_to_a_higher_limit() {
    let for_posts = |hour| only_if("http.method == 'POST'", limit("/routes/admin", hour));
    let exemption = only_if("false", limit("/consumers/ann", 1));
    check(&[login(""), limit("", 5), exemption, for_posts(1)], "and copy the exceptions from it under that name").await;
    check(&[limit("", 5), for_posts(9)], "to admit more than the other instance, remove that condition; to apply")
        .await;
}

#[tokio::test]
async fn an_exception_that_a_later_label_leaves_without_effect_is_named() {
    let exemption = only_if("false", limit("/consumers/ann", 1));
    let rename = write("PATCH /plugins/rate-limiting.services.app", json!({"name": "rate-limiting.burst"}));
    let labelled = plugin("/services/app", "rate-limiting.burst", json!({"hour": 5}));
    for (earlier, last, expected) in [
        (vec![limit("/services/app", 5)], rename, "no longer replace the instance of the service 'app'"),
        (Vec::new(), labelled, "replaces nothing"),
    ] {
        let node = site().await;
        assert_quiet(&node, &[&[login(""), exemption.clone()], &earlier[..]].concat()).await;
        let found = notices(&node, last).await;
        assert!(
            found.len() == 1 && found[0].contains(expected) && found[0].ends_with("name=rate-limiting.burst"),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn a_labelled_quota_that_sets_the_price_of_the_plan_is_named() {
    let plan = quota("/services/app", "quota", "calls");
    let errors = json!({"limits": [{"limit": 5, "period": "day"}], "count_statuses": ["5xx"]});
    let errors = plugin("/routes/admin", "quota.errors", errors);
    for [first, second] in [[&plan, &errors], [&errors, &plan]] {
        let node = site().await;
        notices(&node, first.clone()).await;
        let found = notices(&node, second.clone()).await.concat();
        assert!(found.contains("also decides what") && found.contains("the count_statuses of"), "{found}");
    }
}

#[tokio::test]
async fn a_lost_status_or_ban_is_named_in_either_order() {
    let advanced = |statuses: Value| json!({"limit": [3], "window_size": [60], "window_type": "fixed", "count_statuses": statuses});
    for (name, wider, narrower, expected) in [
        ("bot-detection", json!({"deny": ["evil"]}), json!({"deny": ["other"]}), "deny no longer has evil"),
        ("rate-limiting-advanced", advanced(Value::Null), advanced(json!([401])), "some statuses still count"),
        (
            "ip-restriction",
            json!({"deny": ["10.0.0.1"]}),
            json!({"deny": ["10.0.0.2"]}),
            "10.0.0.1 is no longer denied",
        ),
    ] {
        let [wider, narrower] = [plugin("/services/app", name, wider), plugin("/routes/admin", name, narrower)];
        let expected = format!("{expected}: to apply both, set name={name}.admin on");
        check(&[wider.clone(), narrower.clone()], &expected).await;
        check(&[narrower, wider], &expected).await;
    }
}

#[tokio::test]
async fn an_exception_with_another_label_is_named() {
    let burst = plugin("/services/app", "rate-limiting.burst", json!({"hour": 5}));
    let misspelt = plugin("/consumers/ann", "rate-limiting.brust", json!({"hour": 50}));
    for exception in [only_if("false", limit("/consumers/ann", 1)), tagged("intent:replace", misspelt)] {
        let expected = "to replace the instance of the service 'app', set name=rate-limiting.burst";
        let node = site().await;
        assert_quiet(&node, &[login(""), burst.clone()]).await;
        let found = notices(&node, exception).await;
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}

#[tokio::test]
async fn a_tier_whose_label_keeps_it_from_admitting_more_is_named_in_either_order() {
    let hourly = |owner: &str, name: &str, hour: u64| plugin(owner, name, json!({"hour": hour}));
    for (default_name, tier_name) in [("rate-limiting.tier", "rate-limiting"), ("rate-limiting", "rate-limiting.paid")]
    {
        let [default, tier] = [hourly("", default_name, 2), hourly("/consumers/ann", tier_name, 7)];
        for [first, second] in [[&default, &tier], [&tier, &default]] {
            let node = site().await;
            for earlier in [login(""), first.clone()] {
                notices(&node, earlier).await;
            }
            let found = notices(&node, second.clone()).await;
            let advice = format!("to replace that limit, set name={default_name}, which starts new counts");
            assert!(
                found.len() == 1 && found[0].contains("does not lift the stricter") && found[0].ends_with(&advice),
                "{found:?}"
            );
        }
    }

    // Each of these refuses some requests that the others admit.
    let node = site().await;
    for next in [
        login(""),
        route("blog", "blog", json!({"paths": ["/blog"]})),
        hourly("/services/app", "rate-limiting.fragile", 2),
        hourly("/routes/blog", "rate-limiting.export", 2),
        plugin("", "rate-limiting.burst", json!({"second": 5})),
        hourly("/consumers/ann", "rate-limiting", 7),
    ] {
        assert_eq!(notices(&node, next).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_tier_under_the_limit_of_its_group_its_routes_or_its_consumer_is_named() {
    let hourly = |owner: &str, name: &str, hour: u64| plugin(owner, name, json!({"hour": hour}));
    let tier = hourly("/consumers/ann", "rate-limiting", 7);
    let of_group = hourly("/consumer_groups/trial", "rate-limiting.api", 2);
    let joins = write("POST /consumer_groups/trial/consumers", json!({"consumer": "ann"}));
    let on_route = write(
        "POST /routes/site/plugins",
        json!({"name": "rate-limiting.apo", "consumer": {"username": "ann"}, "config": {"hour": 7}}),
    );
    let of_group_and_service = write(
        "POST /services/app/plugins",
        json!({"name": "rate-limiting.api", "consumer_group": {"name": "trial"}, "config": {"hour": 2}}),
    );
    let renamed = "set name=rate-limiting.api, which starts new counts";
    for (earlier, last, advice) in [
        (vec![&of_group, &joins], &tier, renamed),
        (vec![&tier, &joins], &of_group, renamed),
        (vec![&tier, &of_group], &joins, renamed),
        (vec![&hourly("/routes/site", "rate-limiting.api", 2)], &on_route, renamed),
        (vec![&hourly("/consumers/ann", "rate-limiting.api", 2)], &tier, "raise or delete that limit"),
        (vec![&tier], &hourly("/consumers/ann", "rate-limiting.api", 2), "raise or delete that limit"),
        (vec![&hourly("", "rate-limiting.api", 3), &hourly("/routes/site", "rate-limiting.api", 2)], &tier, renamed),
        (vec![&of_group_and_service, &joins], &tier, "and with the route and service of that limit"),
    ] {
        let node = site().await;
        for next in [&login(""), &write("POST /consumer_groups", json!({"name": "trial"}))].into_iter().chain(earlier) {
            notices(&node, next.clone()).await;
        }
        let found = notices(&node, last.clone()).await;
        assert!(found.len() == 1 && found[0].ends_with(advice), "{last:?}: {found:?}");
    }
}

#[tokio::test]
async fn a_tier_that_replaces_one_of_two_limits_is_advised_to_keep_its_name() {
    let hourly = |owner: &str, name: &str, hour: u64| plugin(owner, name, json!({"hour": hour}));
    let node = site().await;
    assert_quiet(&node, &[login(""), hourly("", "rate-limiting", 2), hourly("", "rate-limiting.api", 3)]).await;
    let found = notices(&node, hourly("/consumers/ann", "rate-limiting", 6)).await.concat();
    assert!(
        found.contains("stricter rate-limiting.api") && found.ends_with("add a copy with name=rate-limiting.api"),
        "{found}"
    );
    assert_eq!(notices(&node, hourly("/consumers/ann", "rate-limiting.api", 6)).await, [""; 0]);
}

#[tokio::test]
async fn an_exemption_without_a_label_gets_all_names_that_it_needs() {
    let node = site().await;
    let limits = ["rate-limiting.a", "rate-limiting.b"].map(|name| plugin("", name, json!({"hour": 5})));
    assert_quiet(&node, &[&[login("")], &limits[..]].concat()).await;
    let found = notices(&node, only_if("false", limit("/consumers/ann", 1))).await.concat();
    assert!(
        found.ends_with("set name=rate-limiting.a; each other name needs a copy of it: rate-limiting.b"),
        "{found}"
    );
}

#[tokio::test]
async fn another_label_on_a_quota_is_said_to_start_new_counts() {
    let node = site().await;
    assert_quiet(&node, &[login(""), quota("/services/app", "quota", "calls")]).await;
    let found = notices(&node, write("PATCH /plugins/quota.services.app", json!({"name": "quota.a"}))).await.concat();
    assert!(found.contains("another label starts new counts and second statements, without the credits"), "{found}");
}

#[tokio::test]
async fn the_route_or_the_condition_can_come_last() {
    let posts = only_if("http.method == 'POST'", limit("/services/blog", 1));
    let expected = "set name=rate-limiting.service-blog on";
    let blog = route("blog", "blog", json!({"paths": ["/blog"]}));
    check(&[limit("", 5), posts, blog.clone()], expected).await;
    let edit = write("PATCH /plugins/rate-limiting.services.blog", json!({"condition": "http.method == 'POST'"}));
    check(&[limit("", 5), blog, limit("/services/blog", 1), edit], expected).await;
}

#[tokio::test]
async fn a_plugin_without_labels_has_another_way_out() {
    let writes = [only_if("http.method == 'GET'", login("/routes/admin")), login("")];
    check(&writes, ": remove the condition of the instance of the route 'admin', or tag").await;
}

#[tokio::test]
async fn tiers_exemptions_and_declared_replacements_have_no_warning() {
    let writes = [
        login(""),
        only_if("consumer.username != 'monitor'", limit("", 5)),
        limit("/consumers/ann", 100),
        write("PATCH /plugins/rate-limiting.consumers.ann", json!({"condition": "false"})),
        only_if("consumer.username != 'monitor'", limit("/services/app", 50)),
        tagged("intent:replace", only_if("http.method == 'POST'", limit("/routes/admin", 1))),
        plugin("/services/app", "ip-restriction", json!({"allow": ["10.0.0.0/8"]})),
        tagged("intent:replace", plugin("/routes/site", "ip-restriction", json!({"deny": ["10.0.0.66"]}))),
    ];
    assert_quiet(&site().await, &writes).await;
}

#[tokio::test]
async fn a_labelled_guard_is_a_protection() {
    let office = plugin("/services/app", "ip-restriction.office", json!({"allow": ["10.0.0.0/8"]}));
    let path = "/plugins/ip-restriction.office.services.app";
    let rename = |name: &str| write(&format!("PATCH {path}"), json!({"name": name}));
    let deletion = write(&format!("DELETE {path}"), Value::Null);
    check(&[office.clone(), rename("ip-restriction.vpn"), deletion], "protection of ip-restriction.vpn").await;

    let ban = plugin("/routes/site", "ip-restriction", json!({"deny": ["10.0.0.66"]}));
    let node = site().await;
    assert_quiet(&node, &[office, ban]).await;
    let found = notices(&node, rename("ip-restriction")).await.concat();
    assert!(found.contains("'site' lose the protection of ip-restriction.office"), "{found}");

    let writes = [
        login("/services/app"),
        plugin("/services/app", "acl.bans", json!({"deny": ["banned"], "include_consumer_groups": true})),
        write("POST /consumer_groups", json!({"name": "banned"})),
        write("POST /consumer_groups/banned/consumers", json!({"consumer": "ann"})),
        write("PATCH /consumer_groups/banned", json!({"name": "suspended"})),
    ];
    check(&writes, "they leave the denied group 'banned'").await;
}

#[tokio::test]
async fn a_second_instance_is_refused_with_a_name_that_is_accepted() {
    let node = site().await;
    for name in ["rate-limiting.extra", "rate-limiting.extra-2"] {
        let mut body = json!({"name": "rate-limiting", "config": {"hour": 1}});
        node.call("POST /plugins", body.clone()).await;
        let refused = node.call("POST /plugins", body.clone()).await;
        refused.check(409, json!({"code": 5}));
        assert!(reply::notices(&refused.headers).any(|it| it.contains(&format!("set name={name} on"))), "{refused:?}");
        body["name"] = name.into();
        node.create("/plugins", body).await;
    }

    node.create("/plugins", json!({"name": "key-auth"})).await;
    let refused = node.call("POST /plugins", json!({"name": "key-auth"})).await;
    assert!(reply::notices(&refused.headers).any(|it| it.contains("cannot have a label")), "{refused:?}");
}

#[tokio::test]
async fn the_plugins_that_harm_exempt_requests_are_named_with_their_condition() {
    for (later, expected) in [
        (quota("/services/app", "quota.plan", "calls"), "quota.plan (the instance of the service 'app') counts them"),
        (
            plugin("/services/app", "acl", json!({"allow": ["staff"]})),
            "acl (the instance of the service 'app') refuses",
        ),
        (only_if("!consumer.username.startsWith('internal-')", limit("", 5)), "fails with status 500"),
    ] {
        for exemption in [UNLESS_UP, "route.name != 'admin'"] {
            let login = only_if(exemption, login("/services/app"));
            for [first, second] in [[&login, &later], [&later, &login]] {
                let node = site().await;
                notices(&node, first.clone()).await;
                let found = notices(&node, second.clone()).await;
                let found = Vec::from_iter(found.iter().filter(|it| it.contains(expected)));
                assert!(
                    found.len() == 1 && found[0].contains("(example: GET example.com/site/"),
                    "{expected}: {found:?}"
                );

                let (id, condition) = found[0].split_once("of the plugin ").unwrap().1.split_once(" to: ").unwrap();
                let after =
                    notices(&node, write(&format!("PATCH /plugins/{id}"), json!({"condition": condition}))).await;
                assert!(
                    after.iter().all(|it| it.contains("lose the protection") && it.contains("unless that is intended")),
                    "{after:?}"
                );
            }

            let routes = json!([{"name": "admin", "paths": ["/site"], "strip_path": false}]);
            let service = json!({"name": "app", "host": "app.test", "routes": routes, "plugins": [login.1, later.1]});
            let file = write("POST /config", json!({"_format_version": "3.0", "services": [service]}));
            let found = notices(&AdminTestNode::declarative(), file).await.concat();
            assert_eq!(found.matches("have no consumer").count(), 1, "{found}");
        }
    }
}

#[tokio::test]
async fn a_guard_for_all_but_some_consumers_is_said_to_refuse_exempt_requests() {
    let node = site().await;
    notices(&node, only_if(UNLESS_UP, login(""))).await;
    let guard = only_if("consumer.username != 'ann'", plugin("", "request-termination", json!({})));
    let found = notices(&node, guard).await.concat();
    assert!(found.contains("is true, and it refuses them: exempt the same requests in the condition"), "{found}");
}

#[tokio::test]
async fn plugins_that_are_meant_for_exempt_requests_have_no_warning() {
    let node = site().await;
    for next in [
        only_if(UNLESS_UP, login("")),
        limit("", 5),
        plugin("", "ip-restriction", json!({"allow": ["10.0.0.0/8"]})),
        only_if(UNLESS_UP, quota("", "quota", "calls")),
        only_if("consumer.id == null", quota("", "quota.guests", "calls")),
        quota("/consumers/ann", "quota.own", "calls"),
    ] {
        assert_eq!(notices(&node, next).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_condition_that_fails_for_ordinary_requests_is_named() {
    let node = site().await;
    notices(&node, login("")).await;
    for (owner, condition, expected) in [
        ("", "http.path_segments[1] == 'export'", "status 500 for some paths (example: GET example.com/site)"),
        ("/services/blog", "credential.name.startsWith('ci-')", "status 500 where credential.name is absent"),
    ] {
        let found = notices(&node, only_if(condition, limit(owner, 5))).await.concat();
        assert!(found.contains(expected), "{found}");
    }
}

#[tokio::test]
async fn a_disabled_instance_of_a_client_gets_the_condition_that_exempts_it() {
    for owner in ["/consumers/ann", "/consumer_groups/pro"] {
        let node = site().await;
        let group = write("POST /consumer_groups", json!({"name": "pro"}));
        assert_quiet(&node, &[group, login(""), limit("/services/app", 5)]).await;
        let (line, mut body) = limit(owner, 5);
        body["enabled"] = false.into();
        let found = notices(&node, (line, body)).await.concat();
        assert!(found.contains("does not exempt the consumer") && found.ends_with("the text: false"), "{found}");

        let id = found.split_once("enable the plugin ").unwrap().1.split(' ').next().unwrap();
        let exemption = write(&format!("PATCH /plugins/{id}"), json!({"enabled": true, "condition": "false"}));
        assert_eq!(notices(&node, exemption).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_label_gives_a_team_no_permission() {
    let node = AdminTestNode::new();
    let token = shop_token(&node).await;
    let own = |next: Write| tagged("shop", next);
    let path =
        |name: &str| own(route("shop", name, json!({"hosts": ["api.a.test"], "paths": [format!("/shop/{name}")]})));
    let cart = |name: &str, config: Value| own(plugin("/routes/cart", name, config));
    let adding = json!({"add": {"headers": ["x-token:secret"]}});
    let counting = json!({"limit": [5], "window_size": [60], "namespace": "all"});
    let redirect = json!({"location": "https://a.test"});
    for next in [
        own(write("POST /services", json!({"name": "shop", "host": "shop.test"}))),
        write("POST /services", json!({"name": "bank", "host": "bank.test"})),
        path("cart"),
        path("pay"),
        plugin("/routes/pay", "request-transformer.key", adding.clone()),
        plugin("", "response-transformer.hsts", adding.clone()),
        only_if("http.method == 'PUT'", plugin("", "redirect.https", redirect.clone())),
        limit("", 5),
        plugin("/services/bank", "acl.staff", json!({"allow": ["staff"]})),
        plugin("/services/bank", "rate-limiting-advanced.bank", counting.clone()),
        quota("/services/bank", "quota.bank", "calls"),
        quota("", "quota.all", "calls"),
        plugin("", "acl.bans", json!({"deny": ["banned"], "hide_groups_header": true})),
        only_if("http.method == 'TRACE'", plugin("", "request-termination.methods", json!({}))),
    ] {
        notices(&node, next).await;
    }

    let free = json!({"limits": [{"limit": 5, "period": "day"}], "count_statuses": ["5xx"]});
    let log = json!({"http_endpoint": "http://log.test"});
    for ((line, body), expected) in [
        (cart("pre-function.x", json!({"access": ["return"]})), "role admin"),
        (cart("file-log.x", json!({"path": "/tmp/x"})), "role admin"),
        (own(plugin("/routes/pay", "http-log.x", log.clone())), "could pass on secrets"),
        (own(plugin("/routes/pay", "request-transformer.a", json!({}))), "could override"),
        (cart("http-log.x", log), ""),
        (cart("response-transformer.x", json!({"remove": {"headers": ["x-token"]}})), "could override"),
        (cart("response-transformer", adding), "could override"),
        (cart("redirect", redirect), "could override"),
        (cart("rate-limiting", json!({"hour": 50})), "as in rate-limiting.team"),
        (cart("rate-limiting.team", json!({"hour": 50})), ""),
        (cart("rate-limiting-advanced.bank", counting.clone()), "would share the counters"),
        (cart("rate-limiting-advanced", counting), ""),
        (own(quota("/routes/cart", "quota.bank", "calls")), "would share the counters"),
        (own(quota("/routes/cart", "quota", "bank.calls")), "would share the counters"),
        (own(quota("/routes/cart", "quota", "calls")), ""),
        (cart("quota.free", free), "could override"),
        (cart("acl.t", json!({"deny": ["other"], "include_consumer_groups": true})), "could override"),
        (cart("acl.t", json!({"deny": ["other"], "always_use_authenticated_groups": true})), "could override"),
        (cart("acl.u", json!({"deny": ["other"]})), ""),
        (cart("acl.t", json!({"deny": ["other"], "hide_groups_header": true})), ""),
        (cart("request-termination", json!({"status_code": 200})), "could override"),
        (cart("request-termination", json!({"status_code": 403})), ""),
        (own(write("POST /consumer_groups", json!({"name": "staff"}))), "gives access to routes outside"),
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
fn the_code_of_a_labelled_function_is_masked() {
    let doc = json!({"name": "pre-function.x", "config": {"access": ["return 'secret'"]}});
    let plugins = tidegate_plugins::bundled::declarations();
    let masked =
        tidegate_access::secrets::masked(tidegate_entity::Kind::PLUGINS, doc.as_object().unwrap().clone(), &plugins);
    assert!(!Value::from(masked).to_string().contains("secret"));
}
