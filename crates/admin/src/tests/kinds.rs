//! Tests of what single kinds add to the CRUD endpoints: names of certificates, targets, groups, and other declared
//! endpoints.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_core::balancer::resolved_hosts::HostAddress;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::syntax::x509::test_keys::{CA_CERTIFICATE, CA_KEY, EC_CERTIFICATE, EC_KEY};
use tidegate_plugins::bundled;

use crate::tests::AdminTestNode;

const ID: &str = "11111111-2222-4333-8444-555555555555";

#[tokio::test]
async fn certificate_is_addressed_by_its_server_names() {
    let node = AdminTestNode::new();
    let body = |names: Value| json!({ "cert": EC_CERTIFICATE, "key": EC_KEY, "snis": names });
    let id = node.create("/certificates", body(json!(["b.test", "a.test"]))).await;
    let both = json!({ "id": id, "snis": ["a.test", "b.test"] });
    node.call("GET /certificates/b.test", Value::Null).await.check(200, both.clone());
    let tagged = node.call("PATCH /certificates/a.test", json!({ "tags": ["t"] })).await;
    tagged.check(200, both);
    let missing = json!({ "message": "SNI not found" });
    for line in ["GET", "PATCH", "DELETE"] {
        node.call(&format!("{line} /certificates/c.test"), Value::Null).await.check(404, missing.clone());
    }
    let missing = json!({ "code": 6, "fields": { "id": ID } });
    node.call(&format!("GET /certificates/{ID}"), Value::Null).await.check(404, missing);
    // The name in the path is kept although the body does not list it.
    node.call("PUT /certificates/a.test", body(json!(["c.test"])))
        .await
        .check(200, json!({ "id": id, "snis": ["a.test", "c.test"] }));
    let created = node.call("PUT /certificates/new.test", json!({ "cert": CA_CERTIFICATE, "key": CA_KEY })).await;
    created.check(200, json!({ "snis": ["new.test"] }));
    node.call("GET /snis/b.test", Value::Null).await.check(404, json!({}));
    node.call(&format!("PUT /certificates/{id}"), json!({ "cert": EC_CERTIFICATE, "key": EC_KEY }))
        .await
        .check(200, json!({ "snis": [] }));
    node.call("GET /snis/new.test/certificate", Value::Null).await.check(404, json!({ "message": "Not found" }));
    assert_eq!(node.call("DELETE /certificates/new.test", Value::Null).await.status, 204);
    node.call("GET /snis", Value::Null).await.check(200, json!({ "data": [] }));
    let form = node.call_with_form("POST /schemas/certificates/validate", "snis[]=a.test").await;
    form.check(400, json!({ "fields": { "cert": "required field missing", "key": "required field missing" } }));
}

#[tokio::test]
async fn the_validation_of_a_certificate_checks_its_server_names() {
    let node = AdminTestNode::new();
    let validate = |snis: Value| {
        node.call("POST /schemas/certificates/validate", json!({ "cert": EC_CERTIFICATE, "key": EC_KEY, "snis": snis }))
    };
    assert_eq!(validate(json!(["a.test", "*.b.test"])).await.status, 200);
    let message = "schema violation (snis.1: must not be an IP)";
    validate(json!(["192.0.2.1:90", "a.test"])).await.check(400, json!({ "code": 2, "message": message }));
    let second = json!({ "fields": { "snis": [null, "must not have a port"] } });
    validate(json!(["a.test", "b.test:90"])).await.check(400, second);
}

#[tokio::test]
async fn ca_certificate_in_use_is_not_deleted() {
    let node = AdminTestNode::new();
    let id = node.create("/ca_certificates", json!({ "cert": CA_CERTIFICATE })).await;
    let service = json!({ "host": "a.test", "protocol": "https", "ca_certificates": [id] });
    let service = node.create("/services", service).await;
    let line = format!("DELETE /ca_certificates/{id}");
    let message = format!("ca certificate {id} is still referenced by services (id = {service})");
    node.call(&line, Value::Null).await.check(400, json!({ "code": 19, "message": message }));
    assert_eq!(node.call(&format!("DELETE /services/{service}"), Value::Null).await.status, 204);
    assert_eq!(node.call(&line, Value::Null).await.status, 204);
}

#[tokio::test]
async fn targets_are_addressed_by_address_and_listed_newest_first() {
    let node = AdminTestNode::new();
    let upstream = node.create("/upstreams", json!({ "name": "u" })).await;
    for (at, target) in ["a.test", "b.test:80", "10.0.0.1"].into_iter().enumerate() {
        node.create("/upstreams/u/targets", json!({ "target": target, "created_at": at + 1 })).await;
    }
    let first = node.call("GET /upstreams/u/targets?size=2", Value::Null).await;
    let page = json!([{ "target": "10.0.0.1:8000" }, { "target": "b.test:80" }]);
    first.check(200, json!({ "data": page, "offset": "2", "next": "/upstreams/u/targets?offset=2" }));
    let last = node.call("GET /upstreams/u/targets?offset=2", Value::Null).await;
    last.check(200, json!({ "data": [{ "target": "a.test:8000" }], "next": null }));
    node.call("GET /upstreams/u/targets?offset=x", Value::Null).await.check(400, json!({ "code": 7 }));
    let all = node.call("GET /upstreams/u/targets/all", Value::Null).await.json();
    assert_eq!(all["data"].as_array().map(Vec::len), Some(3));
    let line = |method: &str| format!("{method} /upstreams/{upstream}/targets/b.test:80");
    node.call(&line("PUT"), json!({ "weight": 7 })).await.check(200, json!({ "weight": 7, "target": "b.test:80" }));
    assert_eq!(node.call(&line("DELETE"), Value::Null).await.status, 204);
    for method in ["GET", "PUT", "PATCH", "DELETE"] {
        node.call(&line(method), Value::Null).await.check(404, json!({ "message": "Not found" }));
    }
    node.call("GET /targets", Value::Null).await.check(404, json!({ "message": "Not found" }));
}

#[tokio::test]
async fn the_health_of_a_new_name_is_its_first_result_or_else_a_dns_error() {
    let node = AdminTestNode::new();
    let id = node.create("/upstreams", json!({ "name": "unused" })).await;
    node.create("/upstreams/unused/targets", json!({ "target": "new.test:9" })).await;
    node.publish();
    tokio::time::pause();
    let report = || node.call("GET /upstreams/unused/health", Value::Null);
    report().await.check(200, json!({ "data": [{ "health": "DNS_ERROR" }] }));

    let resolve = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let snapshot = node.handles.live.load().unwrap();
        let group = snapshot.upstreams.get(id.parse().unwrap()).unwrap();
        let addresses = vec![HostAddress::from(IpAddr::from([127, 0, 0, 1]))];
        group.pool.set_addresses(vec![("new.test".into(), Ok(addresses.into()))], Instant::now());
    };
    let (reply, ()) = tokio::join!(report(), resolve);
    reply.check(200, json!({ "data": [{ "health": "HEALTHCHECKS_OFF" }] }));
}

#[tokio::test]
async fn health_of_targets_has_kongs_format() {
    let node = AdminTestNode::new();
    let passive = json!({ "passive": { "unhealthy": { "http_failures": 1 } } });
    node.create("/upstreams", json!({ "name": "checked", "healthchecks": passive })).await;
    node.create("/upstreams", json!({ "name": "plain" })).await;
    for upstream in ["checked", "plain"] {
        node.create(&format!("/upstreams/{upstream}/targets"), json!({ "target": "127.0.0.1:9", "weight": 5 })).await;
    }
    node.publish();
    let addresses = json!([{ "ip": "127.0.0.1", "port": 9, "weight": 5, "health": "HEALTHY" }]);
    let data = json!({ "host": "127.0.0.1", "port": 9, "nodeWeight": 5, "addresses": addresses });
    let target = json!({ "target": "127.0.0.1:9", "health": "HEALTHY", "data": data });
    node.call("GET /upstreams/checked/health", Value::Null).await.check(200, json!({ "data": [target], "next": null }));
    let off = json!({ "data": [{ "health": "HEALTHCHECKS_OFF" }] });
    node.call("GET /upstreams/plain/health", Value::Null).await.check(200, off);
    let whole = json!({ "data": { "health": "HEALTHY", "details": { "healthy": true, "weight": { "total": 5 } } } });
    node.call("GET /upstreams/checked/health?balancer_health=1", Value::Null).await.check(200, whole);
    let set = |upstream: &str, target: &str| format!("PUT /upstreams/{upstream}/targets/{target}/unhealthy");
    let none = json!({ "message": "no healthchecker found for plain" });
    node.call(&set("plain", "127.0.0.1:9"), Value::Null).await.check(400, none);
    node.call(&set("checked", "127.0.0.1:10"), Value::Null).await.check(404, json!({}));
    node.call(&set("checked", "127.0.0.1:9/127.0.0.1:10"), Value::Null).await.check(404, json!({}));
    for address in ["127.0.0.1:9", "127.0.0.1:9/127.0.0.1:9"] {
        assert_eq!(node.call(&set("checked", address), Value::Null).await.status, 204);
        let down = json!({ "data": [{ "health": "UNHEALTHY" }] });
        node.call("GET /upstreams/checked/health", Value::Null).await.check(200, down);
    }
    let metrics = String::from_utf8(node.call("GET /metrics", Value::Null).await.body.to_vec()).unwrap();
    for (upstream, available) in [("checked", 0), ("plain", 1)] {
        let labels = format!("upstream=\"{upstream}\",address=\"127.0.0.1:9\"");
        assert!(
            metrics.contains(&format!("tidegate_upstream_address_available{{{labels}}} {available}\n")),
            "{metrics}"
        );
    }
    let sent = node.cluster.health_changes.lock().unwrap().clone();
    assert_eq!(sent.iter().map(|(_, change)| change.address.is_some()).collect::<Vec<_>>(), [false, true]);
}

#[tokio::test]
async fn addresses_are_marked_by_the_name_of_their_target_or_of_their_srv_record() {
    let node = AdminTestNode::new();
    let passive = json!({ "passive": { "unhealthy": { "http_failures": 1 } } });
    let id = node.create("/upstreams", json!({ "name": "u", "healthchecks": passive })).await;
    node.create("/upstreams/u/targets", json!({ "target": "app.test:80" })).await;
    node.publish();
    let snapshot = node.handles.live.load().unwrap();
    let pool = &snapshot.upstreams.get(id.parse().unwrap()).unwrap().pool;
    let addresses = [(1, "a.test"), (2, "a.test"), (3, "b.test")].map(|(last, name)| HostAddress {
        port: Some(90),
        srv_name: Some(name.into()),
        ..HostAddress::from(IpAddr::from([127, 0, 0, last]))
    });
    pool.set_addresses(vec![("app.test".into(), Ok(addresses.to_vec().into()))], Instant::now());

    for (change, status, available) in [
        ("a.test:80/unhealthy", 404, 3),
        ("c.test:90/unhealthy", 404, 3),
        ("app.test/unhealthy", 404, 3),
        ("A.test:90/unhealthy", 204, 1),
        ("app.test:80/unhealthy", 204, 0),
        ("b.test:90/healthy", 204, 1),
    ] {
        let reply = node.call(&format!("PUT /upstreams/u/targets/app.test:80/{change}"), Value::Null).await;
        assert_eq!(reply.status, status, "{change}");
        let expected = json!({ "data": [{ "data": { "weight": { "available": available * 100 } } }] });
        node.call("GET /upstreams/u/health", Value::Null).await.check(200, expected);
    }
}

#[tokio::test]
async fn health_of_an_address_shows_the_state_of_the_features_that_its_upstream_uses() {
    let node = AdminTestNode::new();
    let own_state = |tag: &str| match tag {
        "locality:nearest" => json!({ "connect_ms": null, "priority": 0 }),
        "max-connections:5" => json!({ "requests_in_progress": 0 }),
        "circuit-breaker:50%" => json!({ "is_paused": false }),
        _ => Value::Null,
    };
    let tags = ["locality:nearest", "max-connections:5", "circuit-breaker:50%", "team:a"];
    for (number, tag) in tags.iter().enumerate() {
        node.create("/upstreams", json!({ "name": format!("u{number}"), "tags": [tag] })).await;
        node.create(&format!("/upstreams/u{number}/targets"), json!({ "target": "127.0.0.1:9" })).await;
    }
    node.publish();
    for (number, tag) in tags.iter().enumerate() {
        let reply = node.call(&format!("GET /upstreams/u{number}/health"), Value::Null).await;
        let body: Value = serde_json::from_slice(&reply.body).unwrap();
        assert_eq!(body["data"][0]["data"]["addresses"][0]["tidegate"], own_state(tag), "{tag}");
    }
}

#[tokio::test]
async fn group_of_an_acl_is_unique_per_consumer() {
    let node = AdminTestNode::new();
    let mut ids = Vec::new();
    for consumer in ["ann", "bob"] {
        node.create("/consumers", json!({ "username": consumer })).await;
        ids.push(node.create(&format!("/consumers/{consumer}/acls"), json!({ "group": "g" })).await);
    }
    node.call("POST /consumers/ann/acls", json!({ "group": "g" })).await.check(409, json!({ "code": 5 }));
    node.call("GET /consumers/ann/acls/g", Value::Null).await.check(200, json!({ "id": ids[0] }));
    let renamed = node.call("PUT /consumers/bob/acls/g", json!({ "tags": ["t"] })).await;
    renamed.check(200, json!({ "id": ids[1], "group": "g", "tags": ["t"] }));
    node.call("PUT /consumers/bob/acls/h", Value::Null).await.check(200, json!({ "group": "h" }));
    assert_eq!(node.call("DELETE /consumers/bob/acls/g", Value::Null).await.status, 204);
    let missing = node.call("GET /consumers/bob/acls/g", Value::Null).await;
    missing.check(404, json!({ "message": "Not found" }));
    assert_eq!(missing.json()["request_id"].as_str().map(str::len), Some(32));
}

#[tokio::test]
async fn consumer_groups_show_members_from_both_sides() {
    let node = AdminTestNode::new();
    let group = node.create("/consumer_groups", json!({ "name": "gold" })).await;
    let ann = node.create("/consumers", json!({ "username": "ann" })).await;
    let bob = node.create("/consumers", json!({ "username": "bob" })).await;
    let added = node.call("POST /consumer_groups/gold/consumers", json!({ "consumer": "ann" })).await;
    added.check(201, json!({ "consumer_group": { "id": group }, "consumers": [{ "id": ann }] }));
    let added = node.call("POST /consumers/bob/consumer_groups", json!({ "group": group })).await;
    added.check(201, json!({ "consumer": { "id": bob }, "consumer_groups": [{ "name": "gold" }] }));
    node.call("POST /consumers/bob/consumer_groups", json!({ "group": "gold" })).await.check(409, json!({ "code": 5 }));
    node.call("POST /consumers/bob/consumer_groups", json!({ "group": "none" })).await.check(404, json!({}));
    node.call("POST /consumers/bob/consumer_groups", json!({})).await.check(400, json!({}));
    let single = node.call("GET /consumer_groups/gold", Value::Null).await.json();
    assert_eq!(
        (&single["consumer_group"]["id"], single["consumers"].as_array().map(Vec::len)),
        (&json!(group), Some(2))
    );
    let short = node.call("GET /consumer_groups/gold?list_consumers=false", Value::Null).await.json();
    assert!(short.get("consumers").is_none());
    let page = node.call("GET /consumer_groups/gold/consumers?size=1", Value::Null).await.json();
    assert_eq!(page["data"].as_array().map(Vec::len), Some(1));
    let next = format!("GET {}", page["next"].as_str().unwrap());
    node.call(&next, Value::Null).await.check(200, json!({ "next": null }));
    let groups = json!({ "data": [{ "id": group }], "next": null });
    node.call("GET /consumers/ann/consumer_groups", Value::Null).await.check(200, groups);
    assert_eq!(node.call("DELETE /consumer_groups/gold/consumers/ann", Value::Null).await.status, 204);
    node.call("GET /consumer_groups/gold/consumers/ann", Value::Null).await.check(404, json!({}));
    node.call("GET /consumer_groups/gold/consumers/bob", Value::Null).await.check(200, json!({ "id": bob }));
    assert_eq!(node.call("DELETE /consumers/bob/consumer_groups", Value::Null).await.status, 204);
    node.call("GET /consumers/bob/consumer_groups", Value::Null).await.check(200, json!({ "data": [] }));
    node.call("PATCH /consumer_groups/gold", json!({ "name": "silver" })).await.check(200, json!({ "id": group }));
}

#[tokio::test]
async fn a_plugin_can_be_limited_to_a_consumer_group() {
    let node = AdminTestNode::new();
    let group = node.create("/consumer_groups", json!({ "name": "gold" })).await;
    let plugin = |minute: u32| json!({ "name": "rate-limiting", "config": { "minute": minute } });
    node.create("/plugins", plugin(1)).await;
    let limited = node.call("POST /consumer_groups/gold/plugins", plugin(2)).await;
    limited.check(201, json!({ "consumer_group": { "id": group } }));
    let taken = node.call("POST /consumer_groups/gold/plugins", plugin(3)).await;
    taken.check(409, json!({ "fields": { "consumer_group": { "id": group }, "consumer": null } }));
    let taken = node.call("POST /plugins", plugin(3)).await;
    assert!(taken.json()["fields"].get("consumer_group").is_none(), "the key of other plugins is Kong's");
}

#[tokio::test]
async fn the_default_workspace_is_another_name_of_each_path() {
    let node = AdminTestNode::new();
    node.create("/default/services", json!({ "name": "s", "host": "a.test" })).await;
    node.call("GET /services/s", Value::Null).await.check(200, json!({ "name": "s" }));
    node.call("GET /default/services/s", Value::Null).await.check(200, json!({ "name": "s" }));
    node.call("GET /default/kong", Value::Null).await.check(200, json!({ "edition": "community" }));
    node.call("GET /default/workspaces/default", Value::Null).await.check(200, json!({ "name": "default" }));
    for path in ["/default", "/default/", "/workspaces", "/workspaces/default", "/other/services"] {
        node.call(&format!("GET {path}"), Value::Null).await.check(404, json!({ "message": "Not found" }));
    }
}

#[tokio::test]
async fn every_field_of_every_schema_has_a_description() {
    /// Returns the descriptions of all fields at any depth, by the name of the field.
    fn sentences(schema: &Value) -> Vec<(&str, Option<&str>)> {
        let fields = schema["fields"].as_array().into_iter().flatten().flat_map(|field| field.as_object().unwrap());
        let mut found = Vec::new();
        for (name, field) in fields {
            found.push((name.as_str(), field["description"].as_str()));
            found.extend(sentences(field));
        }
        found.extend(["elements", "values"].iter().filter_map(|part| schema.get(part)).flat_map(sentences));
        found
    }
    let node = AdminTestNode::new();
    let kinds = tidegate_entity::Kind::all().iter().map(|kind| kind.name).chain(["tags", "vaults/env"]);
    let plugins = tidegate_plugins::bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name);
    let plugins = plugins.flat_map(|name| [format!("/schemas/plugins/{name}"), format!("/plugins/schema/{name}")]);
    for path in kinds.map(|name| format!("/schemas/{name}")).chain(plugins) {
        let schema = node.call(&format!("GET {path}"), Value::Null).await.json();
        let found = sentences(&schema);
        assert!(!found.is_empty() && found.iter().all(|(_, sentence)| sentence.is_some()), "{path}: {found:#?}");
    }
    let schema = node.call("GET /schemas/plugins/zipkin", Value::Null).await.json();
    assert!(sentences(&schema).contains(&("value", Some("Value of the tag."))), "a field of the records in a list");
}

#[tokio::test]
async fn schemas_of_vaults_and_filters_are_answered() {
    let node = AdminTestNode::new();
    let config = json!({ "type": "record", "required": true, "fields": [{ "prefix": { "type": "string" } }] });
    node.call("GET /schemas/vaults/env", Value::Null).await.check(200, json!({ "fields": [{ "config": config }] }));
    node.call("GET /schemas/vaults/hcv", Value::Null).await.check(404, json!({ "message": "No vault named 'hcv'" }));
    let tag = node.call("GET /schemas/tags", Value::Null).await.json();
    assert_eq!(tag["fields"][0]["tag"]["type"], "string");
    let service = node.call("GET /schemas/services", Value::Null).await.json();
    assert!(!service.to_string().contains("tls_sans"), "decK fills records of the schema");
    node.call("GET /schemas/filters/f", Value::Null).await.check(404, json!({ "message": "Filter 'f' not found" }));
    node.call("GET /filter-chains", Value::Null).await.check(200, json!({ "data": [], "next": null }));
    node.call("POST /filter-chains", json!({ "filters": [] })).await.check(400, json!({ "code": 2 }));
}

#[tokio::test]
async fn a_key_that_repeats_name_and_kid_conflicts_by_its_name() {
    let node = AdminTestNode::new();
    let key = |name: &str| json!({ "name": name, "kid": "k1", "pem": { "private_key": EC_KEY } });
    node.create("/keys", key("a")).await;
    let taken = |key: &str| json!({ "message": format!("UNIQUE violation detected on '{key}'") });
    node.call("POST /keys", key("a")).await.check(409, taken(r#"{name="a"}"#));
    node.call("POST /keys", key("b")).await.check(409, taken(r#"{kid="k1",set=null}"#));

    let plugin = json!({ "name": "cors", "instance_name": "a" });
    node.create("/plugins", plugin.clone()).await;
    node.call("POST /plugins", plugin).await.check(409, json!({ "fields": { "name": "cors" } }));
}

#[tokio::test]
async fn validation_names_an_invalid_target_and_a_write_does_not() {
    let node = AdminTestNode::new();
    let upstream = node.create("/upstreams", json!({ "name": "u" })).await;
    let target = json!({ "target": "123", "upstream": { "id": upstream } });
    let invalid = |text: &str| json!({ "fields": { "target": format!("{text}; not a valid hostname or ip address") } });
    node.call("POST /schemas/targets/validate", target.clone()).await.check(400, invalid("Invalid target ('123')"));
    node.call("POST /upstreams/u/targets", target).await.check(400, invalid("Invalid target"));
}

#[tokio::test]
async fn validation_has_the_refusals_and_warnings_of_a_write() {
    let unsupported = json!({ "name": "ai-prompt-guard", "config": { "deny_patterns": ["a"] } });
    let mut disabled = unsupported.clone();
    disabled["enabled"] = false.into();
    for (policy, kind, entity, is_valid, has_warning) in [
        (UnsupportedPlugins::Refuse, "plugins", unsupported.clone(), false, false),
        (UnsupportedPlugins::Refuse, "plugins", json!({ "name": "grpc-gateway" }), true, true),
        (UnsupportedPlugins::Refuse, "plugins", disabled, true, false),
        (UnsupportedPlugins::Store, "plugins", unsupported, true, true),
        (UnsupportedPlugins::Refuse, "upstreams", json!({ "name": "u", "tags": ["slow-start:x"] }), true, true),
        (UnsupportedPlugins::Refuse, "routes", json!({ "headers": { "x-v": [] } }), false, false),
    ] {
        let plugins = bundled::declarations().with_unsupported(["ai-prompt-guard"]).with_policy(policy);
        let node = AdminTestNode::with_plugins(false, plugins, |_| {});
        let validated = node.call(&format!("POST /schemas/{kind}/validate"), entity.clone()).await;
        let written = node.call(&format!("POST /{kind}"), entity.clone()).await;
        assert_eq!((validated.status, written.status), if is_valid { (200, 201) } else { (400, 400) }, "{entity}");
        assert!(is_valid || validated.json() == written.json(), "{entity}: {}", validated.json());
        assert!(validated.headers.get_all("warning") == written.headers.get_all("warning"), "{entity}");
        assert_eq!(validated.header("warning").is_some(), has_warning, "{entity}");
    }
}

#[tokio::test]
async fn a_name_that_is_not_utf8_is_not_stored_as_another_name() {
    let node = AdminTestNode::new();
    assert_eq!(node.call("PUT /consumers/zo%EB", json!({})).await.status, 400);
    let replacement = json!({ "username": "zo\u{fffd}", "tags": ["\u{fffd}"] });
    node.call("PUT /consumers/zo%EF%BF%BD", replacement.clone()).await.check(200, replacement.clone());
    node.call("GET /consumers?tags=%EF%BF%BD", Value::Null).await.check(200, json!({ "data": [replacement] }));
    node.call("GET /consumers?tags=%EB", Value::Null).await.check(400, json!({ "code": 11 }));
}
