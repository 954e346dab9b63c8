//! Complete builds: the content of snapshots, incremental builds, and entities that fail closed.

use std::rc::Rc;
use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use tidegate_core::plugin::chain::ChainRun;
use tidegate_core::plugin::directory::Credential;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::router::RouteQuery;
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::secrets::Secrets;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled;
use tidegate_plugins::testing::{ExchangeFixture, describe};
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::build::SnapshotBuilder;
use crate::compiled::{EntityList, Snapshot};
use crate::live::{LiveSnapshot, WAIT_MAX};
use crate::plan::{RoutePlan, ServiceBackend};

mod customers;

const SERVICE: u128 = 1;
const ROUTE: u128 = 2;
const CONSUMER: u128 = 3;
const KEY: u128 = 4;
const AUTH: u128 = 5;

fn entity(kind: Kind, id: u128, mut doc: Value) -> Arc<Entity> {
    doc["id"] = json!(Uuid::from_u128(id));
    Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
}

fn reference(id: u128) -> Value {
    json!({ "id": Uuid::from_u128(id) })
}

fn service(id: u128, host: &str, enabled: bool) -> Arc<Entity> {
    let doc = json!({
        "name": format!("s{id}"), "protocol": "http", "host": host, "port": 80, "path": null, "retries": 5,
        "connect_timeout": 60000, "write_timeout": 60000, "read_timeout": 60000, "tls_verify": null,
        "tls_verify_depth": null, "enabled": enabled
    });
    entity(Kind::SERVICES, id, doc)
}

fn route(id: u128, path: &str, service: Option<u128>, protocols: &[&str]) -> Arc<Entity> {
    let doc = json!({
        "name": format!("r{id}"), "protocols": protocols, "methods": null, "hosts": null, "paths": [path],
        "headers": null, "snis": null, "https_redirect_status_code": 426, "strip_path": true, "preserve_host": false,
        "request_buffering": true, "response_buffering": true, "regex_priority": 0, "path_handling": "v0",
        "service": service.map(reference)
    });
    entity(Kind::ROUTES, id, doc)
}

fn consumer(id: u128, username: &str) -> Arc<Entity> {
    entity(Kind::CONSUMERS, id, json!({"username": username, "custom_id": null}))
}

fn key(id: u128, consumer: u128, key: &str) -> Arc<Entity> {
    entity(Kind::KEYAUTH_CREDENTIALS, id, json!({"key": key, "consumer": reference(consumer)}))
}

fn plugin(id: u128, name: &str, scope: Value, config: Value) -> Arc<Entity> {
    let mut doc =
        json!({"name": name, "route": null, "service": null, "consumer": null, "config": config, "enabled": true});
    doc.as_object_mut().unwrap().extend(scope.as_object().unwrap().clone());
    entity(Kind::PLUGINS, id, doc)
}

fn key_auth(id: u128, scope: Value) -> Arc<Entity> {
    let config = json!({
        "key_names": ["apikey"], "hide_credentials": false, "anonymous": null, "key_in_header": true,
        "key_in_query": true, "key_in_body": false, "run_on_preflight": true, "realm": null
    });
    plugin(id, "key-auth", scope, config)
}

/// A service with a route that requires an API key, and a consumer that has one.
fn configuration() -> EntityList {
    vec![
        service(SERVICE, "origin.test", true),
        route(ROUTE, "/a", Some(SERVICE), &["http", "https"]),
        consumer(CONSUMER, "ann"),
        key(KEY, CONSUMER, "secret"),
        key_auth(AUTH, json!({"service": reference(SERVICE)})),
    ]
}

fn target(id: u128, upstream: u128, address: &str, weight: u32) -> Arc<Entity> {
    entity(Kind::TARGETS, id, json!({"upstream": reference(upstream), "target": address, "weight": weight}))
}

#[test]
fn a_service_whose_host_names_an_upstream_uses_its_targets() {
    const UPSTREAM: u128 = 20;
    let backend = |builder: &mut SnapshotBuilder, entities: &EntityList| {
        let (snapshot, errors) = builder.build(entities.clone(), Revision::default());
        assert!(errors.is_empty(), "{errors:?}");
        match &find(&snapshot, "/a").unwrap().service.as_ref().unwrap().backend {
            ServiceBackend::Host { host, port } => format!("host {host}:{port}"),
            ServiceBackend::Group(group) => {
                let targets =
                    group.targets.iter().map(|target| format!(" {}:{}*{}", target.host, target.port, target.weight));
                format!("upstream{}", targets.collect::<String>())
            }
        }
    };
    let own = "host origin.test:80";
    let mut builder = SnapshotBuilder::default();
    let mut entities = configuration();
    assert_eq!(backend(&mut builder, &entities), own);
    entities.push(entity(Kind::UPSTREAMS, UPSTREAM, json!({"name": "origin.test"})));
    assert_eq!(backend(&mut builder, &entities), "upstream");
    entities.push(target(21, UPSTREAM, "a.test:8000", 100));
    entities.push(target(22, UPSTREAM, "[0000:0000:0000:0000:0000:0000:0000:0001]:81", 100));
    entities.push(target(23, UPSTREAM, "off.test:80", 0));
    let both = "upstream a.test:8000*100 0000:0000:0000:0000:0000:0000:0000:0001:81*100 off.test:80*0";
    assert_eq!(backend(&mut builder, &entities), both);
    entities = with(entities, service(SERVICE, "origin.test", true));
    assert_eq!(backend(&mut builder, &entities), both, "a changed service is linked again");
    entities.retain(|entity| entity.kind() != Kind::UPSTREAMS);
    assert_eq!(backend(&mut builder, &entities), own);
}

#[test]
fn an_instance_for_a_group_runs_for_its_members() {
    const GOLD: u128 = 30;
    const SILVER: u128 = 31;
    let limit = |id: u128, scope: Value, minute: u32| {
        let config = json!({
            "minute": minute, "limit_by": "consumer", "hide_client_headers": false, "error_code": 429, "error_message": ""
        });
        plugin(id, "rate-limiting", scope, config)
    };
    let member = |id: u128, group: u128, consumer: u128| {
        let doc = json!({"consumer_group": reference(group), "consumer": reference(consumer)});
        entity(Kind::CONSUMER_GROUP_CONSUMERS, id, doc)
    };
    let mut builder = SnapshotBuilder::default();
    // Returns the limit per minute that applies to the consumer, as the response header shows it.
    let mut limit_of = |entities: &EntityList, key: &str| {
        let (snapshot, errors) = builder.build(entities.clone(), Revision::default());
        assert!(errors.is_empty(), "{errors:?}");
        let mut fixture = ExchangeFixture::get("/").with_header("apikey", key).with_directory(&snapshot.directory);
        let mut exchange = fixture.exchange();
        let _ = find(&snapshot, "/a").unwrap().chain.access(&mut exchange, &mut ChainRun::default());
        let limits = exchange.response_headers.iter().filter(|(name, _)| name.lower.starts_with("x-ratelimit-limit"));
        limits.map(|(_, value)| value.to_str().unwrap().to_owned()).collect::<String>()
    };
    let mut entities = configuration();
    entities.extend([
        consumer(32, "bob"),
        key(33, 32, "other"),
        entity(Kind::CONSUMER_GROUPS, GOLD, json!({"name": "gold"})),
        entity(Kind::CONSUMER_GROUPS, SILVER, json!({"name": "silver"})),
        member(34, GOLD, CONSUMER),
        member(35, SILVER, CONSUMER),
        limit(40, json!({}), 1),
        limit(41, json!({"consumer_group": reference(SILVER)}), 2),
    ]);
    assert_eq!((limit_of(&entities, "secret"), limit_of(&entities, "other")), ("2".to_owned(), "1".to_owned()));
    entities.push(limit(42, json!({"consumer_group": reference(GOLD)}), 3));
    assert_eq!(limit_of(&entities, "secret"), "3", "the group with the first name applies");
    entities.push(limit(43, json!({"consumer_group": reference(SILVER), "route": reference(ROUTE)}), 4));
    assert_eq!(limit_of(&entities, "secret"), "4", "a group with a route comes before a group");
    entities.push(limit(44, json!({"consumer": reference(CONSUMER), "service": reference(SERVICE)}), 5));
    assert_eq!(limit_of(&entities, "secret"), "5", "a consumer with a service comes before a group with a route");
    entities.retain(|entity| entity.kind() != Kind::CONSUMER_GROUP_CONSUMERS && entity.id() != Uuid::from_u128(44));
    assert_eq!(limit_of(&entities, "secret"), "1", "a group without members limits nobody");
}

/// Returns `entities` with `entity` in place of the one with the same kind and id.
fn with(mut entities: EntityList, entity: Arc<Entity>) -> EntityList {
    entities.retain(|other| (other.kind(), other.id()) != (entity.kind(), entity.id()));
    entities.push(entity);
    entities
}

fn find<'a>(snapshot: &'a Snapshot, path: &str) -> Option<&'a Arc<RoutePlan>> {
    let headers = HeaderMap::new();
    let query = RouteQuery {
        method: "GET",
        host: "h",
        path: path.as_bytes(),
        headers: &headers,
        sni: None,
        port: 80,
        origin: None,
    };
    snapshot.find(&query).map(|found| found.plan)
}

/// Runs the plugins of the route at `path` for a request to `target`, and describes the result.
fn run_plugins(snapshot: &Snapshot, path: &str, target: &str) -> String {
    let mut fixture = ExchangeFixture::get(target).with_directory(&snapshot.directory);
    let mut exchange = fixture.exchange();
    describe(&find(snapshot, path).unwrap().chain.access(&mut exchange, &mut ChainRun::default()))
}

fn credential<'a>(snapshot: &'a Snapshot, key: &str) -> Option<&'a Credential> {
    snapshot.directory.credentials.find(Kind::KEYAUTH_CREDENTIALS, key)
}

fn build(builder: &mut SnapshotBuilder, entities: EntityList) -> (Snapshot, Vec<String>) {
    let (snapshot, errors) = builder.build(entities, Revision::default());
    let errors = errors.iter().map(|error| format!("{} {}: {}", error.kind, error.id.as_u128(), error.reason));
    (snapshot, errors.collect())
}

#[test]
fn a_snapshot_has_routes_services_plugins_and_credentials() {
    let (snapshot, errors) = build(&mut SnapshotBuilder::default(), configuration());
    assert_eq!(errors, Vec::<String>::new());
    let plan = find(&snapshot, "/a/b").unwrap();
    assert_eq!(plan.route_id, Uuid::from_u128(ROUTE));
    assert_eq!(plan.route_name.as_deref(), Some("r2"));
    assert_eq!(plan.https_redirect_status_code, StatusCode::UPGRADE_REQUIRED);
    assert!(plan.strip_path && !plan.preserve_host && !plan.protocols.https_only());
    let service = plan.service.as_ref().unwrap();
    assert_eq!(service.backend, ServiceBackend::Host { host: "origin.test".into(), port: 80 });
    assert_eq!((service.tls, service.retries), (false, 5));
    assert_eq!(run_plugins(&snapshot, "/a", "/"), "401 No API key found in request");
    assert_eq!(run_plugins(&snapshot, "/a", "/?apikey=secret"), "continue");
    assert!(find(&snapshot, "/b").is_none());
    assert!(snapshot.unmatched.is_empty());
}

#[test]
fn unchanged_entities_keep_their_compiled_forms() {
    let mut builder = SnapshotBuilder::default();
    let other = route(20, "/other", Some(SERVICE), &["http"]);
    let entities = with(configuration(), other);
    let (before, _) = build(&mut builder, entities.clone());
    // The same documents in new allocations and in reverse order.
    let again = entities.iter().rev().map(|old| Arc::new(Entity::from_doc(old.kind(), &old.doc()).unwrap())).collect();
    let (after, _) = build(&mut builder, again);
    assert!(Arc::ptr_eq(&before.router, &after.router));
    let rows = [&before, &after].map(|snapshot| snapshot.directory.consumer_entities().next().unwrap());
    assert!(rows[0] == rows[1] && !Arc::ptr_eq(rows[0], rows[1]), "a row is that of the newest catalog");
    assert!(Arc::ptr_eq(find(&before, "/a").unwrap(), find(&after, "/a").unwrap()));

    let (moved, _) = build(&mut builder, with(entities.clone(), route(ROUTE, "/moved", Some(SERVICE), &["http"])));
    assert!(find(&moved, "/a").is_none() && find(&moved, "/moved").is_some());
    assert!(Arc::ptr_eq(find(&before, "/other").unwrap(), find(&moved, "/other").unwrap()));

    let limited = with(entities.clone(), key_auth(21, json!({"route": reference(ROUTE)})));
    let (limited, _) = build(&mut builder, limited);
    assert!(!Arc::ptr_eq(find(&before, "/a").unwrap(), find(&limited, "/a").unwrap()));
    assert!(Arc::ptr_eq(find(&before, "/other").unwrap(), find(&limited, "/other").unwrap()));
    // Earlier snapshots do not change.
    assert_eq!(run_plugins(&before, "/a", "/?apikey=secret"), "continue");
}

#[test]
fn changed_entities_take_effect_in_the_next_build() {
    let mut builder = SnapshotBuilder::default();
    build(&mut builder, configuration());
    let (snapshot, _) = build(&mut builder, with(configuration(), service(SERVICE, "elsewhere.test", true)));
    let backend = &find(&snapshot, "/a").unwrap().service.as_ref().unwrap().backend;
    assert_eq!(*backend, ServiceBackend::Host { host: "elsewhere.test".into(), port: 80 });
    let (snapshot, _) = build(&mut builder, with(configuration(), consumer(CONSUMER, "renamed")));
    assert_eq!(credential(&snapshot, "secret").unwrap().consumer.username.as_deref(), Some("renamed"));
    assert!(snapshot.directory.consumer("ann").is_none());
    let (snapshot, _) = build(&mut builder, with(configuration(), key(KEY, CONSUMER, "fresh")));
    assert_eq!(run_plugins(&snapshot, "/a", "/?apikey=secret"), "401 Unauthorized");
    assert_eq!(run_plugins(&snapshot, "/a", "/?apikey=fresh"), "continue");
    let (snapshot, errors) = build(&mut builder, EntityList::new());
    assert!(find(&snapshot, "/a").is_none() && errors.is_empty() && credential(&snapshot, "secret").is_none());
}

#[test]
fn requests_match_no_stream_routes_and_nothing_matches_routes_of_disabled_services() {
    let mut builder = SnapshotBuilder::default();
    let mut stream_route = route(20, "/tcp", Some(SERVICE), &["tcp", "tls"]).doc();
    stream_route.insert("destinations".to_owned(), json!([{"port": 1}]));
    let entities = with(configuration(), entity(Kind::ROUTES, 20, stream_route.into()));
    let (snapshot, errors) = build(&mut builder, entities.clone());
    assert!(find(&snapshot, "/tcp").is_none() && errors.is_empty());
    assert_eq!(snapshot.streams.plans().count(), 1);
    let (snapshot, errors) = build(&mut builder, with(entities.clone(), service(SERVICE, "origin.test", false)));
    assert!(find(&snapshot, "/a").is_none() && errors.is_empty());
    assert_eq!(snapshot.streams.plans().count(), 0);
    let (snapshot, _) = build(&mut builder, entities);
    assert!(find(&snapshot, "/a").is_some());
}

#[test]
fn disabled_instances_do_not_override_others() {
    let off = plugin(20, "key-auth", json!({"route": reference(ROUTE), "enabled": false}), json!({}));
    let (snapshot, errors) = build(&mut SnapshotBuilder::default(), with(configuration(), off));
    assert_eq!(run_plugins(&snapshot, "/a", "/"), "401 No API key found in request");
    assert!(errors.is_empty());
}

#[test]
fn entities_that_cannot_be_compiled_fail_closed() {
    let free = route(21, "/free", None, &["http"]);
    let check = |broken: Arc<Entity>, a: &str, free_route: &str, expected: &str| {
        let mut builder = SnapshotBuilder::default();
        let entities = with(with(configuration(), free.clone()), broken);
        for _ in 0..2 {
            let (snapshot, errors) = build(&mut builder, entities.clone());
            assert_eq!(run_plugins(&snapshot, "/a", "/?apikey=secret"), a, "{errors:?}");
            assert_eq!(run_plugins(&snapshot, "/free", "/"), free_route, "{errors:?}");
            assert!(errors.len() == 1 && errors[0].starts_with(expected), "{errors:?}");
        }
    };
    let on_route = json!({"route": reference(ROUTE)});
    check(plugin(20, "ghost", on_route.clone(), json!({})), "fail", "continue", "plugins 20: there is no plugin ghost");
    check(plugin(20, "ghost", json!({}), json!({})), "fail", "fail", "plugins 20: there is no plugin ghost");
    check(plugin(20, "key-auth", on_route, json!({})), "fail", "continue", "plugins 20: missing field");
    // An instance with a more specific scope runs in place of the broken one.
    check(plugin(20, "key-auth", json!({}), json!({})), "continue", "fail", "plugins 20: missing field");
    check(entity(Kind::PLUGINS, 20, json!({"name": 7})), "fail", "fail", "plugins 20: invalid type");

    let broken = with(configuration(), entity(Kind::SERVICES, SERVICE, json!({"enabled": true})));
    let (snapshot, errors) = build(&mut SnapshotBuilder::default(), with(broken, free.clone()));
    assert!(
        find(&snapshot, "/a").unwrap().build_error.is_some() && find(&snapshot, "/free").unwrap().build_error.is_none()
    );
    assert_eq!(errors.len(), 2);
    let (snapshot, errors) = build(&mut SnapshotBuilder::default(), vec![route(20, "/a", Some(99), &["http"])]);
    assert_eq!(find(&snapshot, "/a").unwrap().build_error.as_deref(), Some("its service does not exist"));
    assert_eq!(errors, ["routes 20: its service does not exist"]);
    let (snapshot, errors) = build(&mut SnapshotBuilder::default(), vec![route(20, "~/(", None, &["http"]), free]);
    assert!(find(&snapshot, "/free").is_some());
    assert!(errors[0].starts_with("routes 20: "), "{errors:?}");
    assert_eq!(errors.len(), 1);
}

#[test]
fn expressions_need_their_router_flavor() {
    let of_flavor = |flavor, entities: EntityList| {
        let mut builder = SnapshotBuilder::default().with_router_flavor(flavor);
        build(&mut builder, entities)
    };
    let mut doc = route(20, "/a", None, &["http", "https"]).doc();
    doc.extend([("paths".to_owned(), Value::Null), ("expression".to_owned(), json!(r#"http.path ^= "/a""#))]);
    let expression = Arc::new(Entity::from_doc(Kind::ROUTES, &doc).unwrap());
    let (snapshot, errors) = of_flavor(RouterFlavor::Expressions, vec![expression.clone()]);
    assert!(errors.is_empty() && find(&snapshot, "/a").is_some(), "{errors:?}");
    let (snapshot, errors) = of_flavor(RouterFlavor::TraditionalCompatible, vec![expression]);
    assert!(find(&snapshot, "/a").is_none());
    assert!(errors[0].contains("set router_flavor = expressions"), "{errors:?}");
}

#[test]
fn readers_load_the_snapshot_published_last() {
    let live = LiveSnapshot::default();
    let mut reader = live.reader();
    assert!(reader.load().is_none() && live.load().is_none());
    let mut builder = SnapshotBuilder::default();
    let first = Arc::new(build(&mut builder, configuration()).0);
    live.publish(Arc::clone(&first), std::time::Duration::ZERO);
    let loaded = reader.load().unwrap();
    assert!(std::ptr::eq(&*loaded, &*first) && Rc::ptr_eq(&loaded.0, &reader.load().unwrap().0));
    let second = Arc::new(build(&mut builder, configuration()).0);
    live.publish(Arc::clone(&second), std::time::Duration::ZERO);
    assert!(std::ptr::eq(&*reader.load().unwrap(), &*second) && std::ptr::eq(&*loaded, &*first));
}

#[tokio::test(start_paused = true)]
async fn writers_wait_for_their_revision_however_slow_builds_are() {
    let live = Arc::new(LiveSnapshot::default());
    let revision = |number| Revision::new(1, number);
    let publish = |number| {
        let snapshot = SnapshotBuilder::default().build(Vec::new(), revision(number)).0;
        live.publish(Arc::new(snapshot), std::time::Duration::from_secs(60));
    };
    let begun = tokio::time::Instant::now();
    live.wait_for(revision(1)).await;
    publish(1);
    live.wait_for(revision(1)).await;
    assert_eq!(begun.elapsed(), std::time::Duration::ZERO, "nothing to wait for");
    let waiting = tokio::spawn({
        let live = live.clone();
        async move { live.wait_for(revision(3)).await }
    });
    tokio::task::yield_now().await;
    publish(2);
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    publish(3);
    waiting.await.unwrap();
    assert_eq!(begun.elapsed(), std::time::Duration::ZERO, "the revision was published");
    live.wait_for(revision(4)).await;
    assert_eq!(begun.elapsed(), WAIT_MAX);
    assert!(live.is_in_effect(revision(3)) && !live.is_in_effect(revision(4)));
}

#[test]
fn previous_snapshots_are_dropped_by_the_publisher() {
    let live = LiveSnapshot::default();
    let mut reader = live.reader();
    let mut builder = SnapshotBuilder::default();
    let mut publish = || {
        let snapshot = Arc::new(build(&mut builder, configuration()).0);
        live.publish(Arc::clone(&snapshot), std::time::Duration::ZERO);
        Arc::downgrade(&snapshot)
    };
    let first = publish();
    let used = reader.load().unwrap();
    let second = publish();
    publish();
    assert!(first.upgrade().is_some(), "a request still uses it");
    drop((used, reader.load()));
    assert!(first.upgrade().is_some() && second.upgrade().is_some(), "the worker that was last frees nothing");
    publish();
    assert!(first.upgrade().is_none() && second.upgrade().is_none());
}

/// Returns a plugin for the route with a reference to a secret in `config.redis`.
fn with_secret(field: &str, secret: &str) -> Arc<Entity> {
    let mut input = json!({
        "id": Uuid::from_u128(20), "name": "rate-limiting", "route": reference(ROUTE),
        "config": {"minute": 5, "redis": {"host": "redis.test"}}
    });
    input["config"]["redis"][field] = secret.into();
    let input = input.as_object().unwrap().clone();
    prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &bundled::declarations(), 1).unwrap().into_entity()
}

#[test]
fn references_to_secrets_are_resolved_or_fail_closed() {
    let variables = [("LIMITS_REDIS", "secret"), ("EMPTY", "")];
    let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let tools = Tools { secrets: Arc::new(Secrets::new(environment, "")), ..Tools::none() };
    let mut builder = SnapshotBuilder::new(tools, UnsupportedPlugins::Refuse);
    let mut check = |entities: EntityList, expected: &str, error: &str| {
        let (snapshot, errors) = build(&mut builder, entities);
        assert_eq!(run_plugins(&snapshot, "/a", "/?apikey=secret"), expected, "{errors:?}");
        assert_eq!(errors.join(" "), error);
    };
    check(with(configuration(), with_secret("password", "{vault://env/limits-redis}")), "continue", "");
    let unset = "cannot resolve '{vault://env/unset}': environment variable UNSET is not set";
    let unset = format!("plugins 20: config.redis.password: {unset}");
    check(with(configuration(), with_secret("password", "{vault://env/unset}")), "fail", &unset);

    let empty = "plugins 20: the secret that config.redis.username refers to is not a valid value of this field";
    check(with(configuration(), with_secret("username", "{vault://env/empty}")), "fail", empty);

    // The plugin does not change with the vault that it refers to, but it is built again.
    let in_vault = with(configuration(), with_secret("password", "{vault://mine/redis}"));
    let missing = "plugins 20: config.redis.password: cannot resolve '{vault://mine/redis}': vault not found (mine)";
    check(in_vault.clone(), "fail", missing);
    let vault = |prefix: &str| entity(Kind::VAULTS, 21, json!({"prefix": "mine", "config": {"prefix": prefix}}));
    check(with(in_vault.clone(), vault("LIMITS_")), "continue", "");
    let other = missing.replace("vault not found (mine)", "environment variable X_REDIS is not set");
    check(with(in_vault.clone(), vault("X_")), "fail", &other);
    check(in_vault, "fail", missing);
}

#[test]
fn an_unreadable_document_is_logged() {
    let nested = (0..200).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    let doc = json!({ "id": Uuid::from_u128(SERVICE), "tags": nested });
    let entity = Entity::from_doc(Kind::SERVICES, doc.as_object().unwrap()).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish();
    assert!(tracing::subscriber::with_default(subscriber, || entity.doc()).is_empty());
    let log = std::fs::read_to_string(file.path()).unwrap();
    assert!(log.contains("cannot parse the document") && log.contains(&entity.id().to_string()), "{log}");
}
