//! Generated configurations, as the `EntityList` that a `SnapshotBuilder` compiles.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_bench::BenchResult;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::{Change, Entity, Kind};
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::compiled::{EntityList, Snapshot};
use uuid::Uuid;

/// API key of the consumer in [`limited`].
pub const KEY: &str = "a-key-of-somebody";
pub const ROUTES: usize = 100_000;

const SERVICES: usize = 1_000;
const CONSUMERS: usize = 1_000;
/// Distance between the first ids of two kinds of entities, so that no two entities have the same id.
const KIND: usize = 1_000_000;

/// Returns 100,000 routes of 1,000 services with key-auth, and 1,000 consumers with one key each.
pub fn large() -> BenchResult<EntityList> {
    let mut entities = Vec::new();
    for number in 0..SERVICES {
        entities.push(service(number)?);
        entities.push(plugin(number, "key-auth", json!({"service": reference(KIND + number)}), key_auth())?);
    }
    for number in 0..CONSUMERS {
        entities.extend(consumer(number, &format!("secret{number}"))?);
    }
    for number in 0..ROUTES {
        entities.push(route(number, &format!("/group{}/route{number}", number % 300))?);
    }
    Ok(entities)
}

/// Returns one route with key-auth and rate-limiting, and one consumer.
pub fn limited() -> BenchResult<EntityList> {
    let limits = json!({
        "minute": 1e9, "limit_by": "consumer", "policy": "cluster", "guarantee": "forecast",
        "fault_tolerant": true, "hide_client_headers": false, "error_code": 429,
        "error_message": "API rate limit exceeded", "sync_rate": -1
    });
    let on_service = json!({"service": reference(KIND)});
    let mut entities = vec![service(0)?, route(0, "/")?];
    entities.extend(consumer(0, KEY)?);
    entities.push(plugin(0, "key-auth", on_service.clone(), key_auth())?);
    entities.push(plugin(1, "rate-limiting", on_service, limits)?);
    Ok(entities)
}

/// Returns one route with a pre-function that copies a request header.
pub fn with_lua() -> BenchResult<EntityList> {
    let code = "kong.service.request.set_header('x', kong.request.get_header('accept'))";
    let on_service = json!({"service": reference(KIND)});
    Ok(vec![service(0)?, route(0, "/")?, plugin(0, "pre-function", on_service, json!({"access": [code]}))?])
}

/// Returns consumers with one key each.
pub fn consumers(count: usize) -> BenchResult<EntityList> {
    let consumers = (0..count).map(|number| consumer(number, &format!("secret{number}")));
    Ok(consumers.collect::<BenchResult<Vec<_>>>()?.into_iter().flatten().collect())
}

/// A configuration that changes, with the snapshot of its latest state.
pub struct ChangingConfiguration {
    catalog: Catalog,
    builder: SnapshotBuilder,
    position: Option<JournalPosition>,
    snapshot: Option<Snapshot>,
}

impl ChangingConfiguration {
    /// Builds the first snapshot.
    pub fn new(entities: EntityList) -> BenchResult<Self> {
        let catalog = Catalog::of(entities, Revision::new(1, 1));
        let mut configuration = Self { catalog, builder: SnapshotBuilder::default(), position: None, snapshot: None };
        configuration.publish()?;
        Ok(configuration)
    }

    /// Writes an entity, and builds the next snapshot as a node does.
    pub fn write(&mut self, entity: Arc<Entity>) -> BenchResult<()> {
        let change = Change { kind: entity.kind(), id: entity.id(), entity: Some(entity) };
        let revision = self.catalog.revision();
        self.catalog.apply(&[change], Revision::new(revision.epoch, revision.number + 1));
        self.publish()
    }

    fn publish(&mut self) -> BenchResult<()> {
        let (entities, position) = self.catalog.in_force_since(self.position.as_ref());
        let (snapshot, problems) = self.builder.update(entities, self.catalog.revision());
        (self.position, self.snapshot) = (Some(position), Some(snapshot));
        problems.first().map_or(Ok(()), |problem| Err(problem.reason.clone().into()))
    }
}

/// Builds a snapshot. Returns an error if an entity cannot be compiled.
pub fn build(builder: &mut SnapshotBuilder, entities: EntityList) -> BenchResult<Snapshot> {
    let (snapshot, problems) = builder.build(entities, Revision::default());
    match problems.first() {
        None => Ok(snapshot),
        Some(problem) => Err(problem.reason.clone().into()),
    }
}

fn id(number: usize) -> String {
    Uuid::from_u128(number as u128 + 1).to_string()
}

fn reference(number: usize) -> Value {
    json!({ "id": id(number) })
}

fn entity(kind: Kind, doc: &Value) -> BenchResult<Arc<Entity>> {
    let entity = doc.as_object().and_then(|doc| Entity::from_doc(kind, doc));
    Ok(Arc::new(entity.ok_or("no entity")?))
}

fn service(number: usize) -> BenchResult<Arc<Entity>> {
    let doc = json!({
        "id": id(KIND + number), "name": format!("service{number}"), "protocol": "http", "host": "origin.test",
        "port": 80, "path": null, "retries": 5, "connect_timeout": 60000, "write_timeout": 60000,
        "read_timeout": 60000, "tls_verify": null, "tls_verify_depth": null, "enabled": true
    });
    entity(Kind::SERVICES, &doc)
}

/// Returns a route. Those with a number below [`ROUTES`] are part of [`large`].
pub fn route(number: usize, path: &str) -> BenchResult<Arc<Entity>> {
    let doc = json!({
        "id": id(2 * KIND + number), "name": format!("route{number}"), "protocols": ["http", "https"],
        "methods": null, "hosts": null, "paths": [path], "headers": null, "snis": null,
        "https_redirect_status_code": 426, "strip_path": true, "preserve_host": false, "request_buffering": true,
        "response_buffering": true, "regex_priority": 0, "path_handling": "v0",
        "service": reference(KIND + number % SERVICES)
    });
    entity(Kind::ROUTES, &doc)
}

fn consumer(number: usize, key: &str) -> BenchResult<[Arc<Entity>; 2]> {
    let consumer = json!({"id": id(3 * KIND + number), "username": format!("consumer{number}"), "custom_id": null});
    Ok([entity(Kind::CONSUMERS, &consumer)?, key_of(number, number, key)?])
}

/// Returns a further key of a consumer.
pub fn key(number: usize, consumer: usize) -> BenchResult<Arc<Entity>> {
    key_of(number, consumer, &format!("secret{number}"))
}

fn key_of(number: usize, consumer: usize, key: &str) -> BenchResult<Arc<Entity>> {
    let key = json!({"id": id(4 * KIND + number), "key": key, "consumer": reference(3 * KIND + consumer)});
    entity(Kind::KEYAUTH_CREDENTIALS, &key)
}

fn plugin(number: usize, name: &str, scope: Value, config: Value) -> BenchResult<Arc<Entity>> {
    let mut doc = json!({
        "id": id(5 * KIND + number), "name": name, "route": null, "service": null, "consumer": null, "enabled": true
    });
    doc["config"] = config;
    if let (Some(doc), Value::Object(scope)) = (doc.as_object_mut(), scope) {
        doc.extend(scope);
    }
    entity(Kind::PLUGINS, &doc)
}

fn key_auth() -> Value {
    json!({
        "key_names": ["apikey"], "hide_credentials": false, "anonymous": null, "key_in_header": true,
        "key_in_query": true, "key_in_body": false, "run_on_preflight": true, "realm": null
    })
}
