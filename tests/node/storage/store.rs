//! Tests of all stores: first the behaviour that they share, then what is specific to one of them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};
use tidegate::entity::catalog::draft::Draft;
use tidegate::entity::kind::plugin_declaration::Plugins;
use tidegate::entity::validate::rejection::Rejection;
use tidegate::entity::write::{Intent, prepare};
use tidegate::entity::{Change, Entity, Kind};
use tidegate::store::declarative::DeclarativeStore;
use tidegate::store::embedded::EmbeddedStore;
use tidegate::store::ledger::{Ledger, WriteError};
use tidegate::store::postgres::{self, MigrationStatus, PostgresOptions, PostgresStore};
use tidegate::store::{Store, StoreContents, StoreError, StoreUpdates};
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::harness::postgres::{Database, Server};

type SharedStore = Arc<dyn Store>;

/// Entities by id.
type EntitiesById = BTreeMap<Uuid, Arc<Entity>>;

fn open_embedded(directory: &Path) -> SharedStore {
    // The thread of the previous store closes the file shortly after its last handle was dropped.
    loop {
        match EmbeddedStore::open(directory, "here") {
            Ok(store) => return Arc::new(store),
            Err(StoreError::Unavailable(_)) => std::thread::yield_now(),
            Err(error) => panic!("{error}"),
        }
    }
}

pub(crate) fn postgres_in(database: &Database) -> SharedStore {
    Arc::new(PostgresStore::new(database.options()).unwrap())
}

/// Runs `check` on each writable store, starting empty. The function passed to it returns another handle on the same
/// store: another connection with PostgreSQL, as another node has it; the same store object with the embedded store.
async fn for_each_store(check: impl AsyncFn(&dyn Fn() -> SharedStore)) {
    let directory = tempfile::tempdir().unwrap();
    let store = open_embedded(directory.path());
    check(&|| store.clone()).await;
    let database = Server::shared().create_database();
    check(&|| postgres_in(&database)).await;
}

pub(crate) fn service(number: u128, host: &str) -> Arc<Entity> {
    let id = Uuid::from_u128(number);
    Arc::new(Entity::from_text(Kind::SERVICES, &format!(r#"{{"id":"{id}","host":"{host}"}}"#)).unwrap())
}

/// Returns the change that writes a service.
fn upsert(number: u128, host: &str) -> Change {
    let entity = service(number, host);
    Change { kind: entity.kind(), id: entity.id(), entity: Some(entity) }
}

fn deletion(number: u128) -> Change {
    Change { kind: Kind::SERVICES, id: Uuid::from_u128(number), entity: None }
}

async fn commit(store: &SharedStore, seen: Revision, changes: Vec<Change>) -> Revision {
    store.begin(seen).await.unwrap().commit(changes).await.unwrap()
}

fn by_id(entities: impl IntoIterator<Item = Arc<Entity>>) -> EntitiesById {
    entities.into_iter().map(|entity| (entity.id(), entity)).collect()
}

/// Applies the updates that a store has returned. Returns the new revision.
fn apply(by_id: &mut EntitiesById, updates: StoreUpdates) -> Revision {
    match updates {
        StoreUpdates::Full(contents) => {
            *by_id = self::by_id(contents.entities);
            contents.revision
        }
        StoreUpdates::Changes { changes, revision } => {
            for change in changes {
                match change.entity {
                    Some(entity) => drop(by_id.insert(change.id, entity)),
                    None => drop(by_id.remove(&change.id)),
                }
            }
            revision
        }
    }
}

/// Returns the revision of updates that must contain no changes.
fn revision_without_changes(updates: StoreUpdates) -> Revision {
    match updates {
        StoreUpdates::Changes { changes, revision } if changes.is_empty() => revision,
        other => panic!("{other:?}"),
    }
}

fn schema_error<T>(result: Result<T, StoreError>) -> String {
    match result {
        Err(StoreError::Schema(text)) => text,
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("expected a schema error"),
    }
}

#[tokio::test]
async fn a_new_store_is_empty() {
    for_each_store(async |open| {
        let store = open();
        let contents = store.load().await.unwrap();
        assert_eq!((contents.revision, contents.entities.len()), (Revision::new(1, 0), 0));
        assert!(matches!(store.since(Revision::default()).await.unwrap(), StoreUpdates::Full(_)));
        assert_eq!(revision_without_changes(store.since(contents.revision).await.unwrap()), contents.revision);
    })
    .await;
}

#[tokio::test]
async fn changes_since_any_revision_lead_to_the_current_entities() {
    for_each_store(async |open| {
        let (store, other) = (open(), open());
        let transactions = [
            vec![upsert(1, "a"), upsert(2, "a")],
            vec![upsert(1, "b")],
            vec![deletion(2), upsert(3, "c")],
            vec![deletion(9)],
            vec![upsert(2, "d"), deletion(1)],
        ];
        let mut revision = store.load().await.unwrap().revision;
        let mut states = vec![(revision, EntitiesById::new())];
        for changes in transactions {
            let mut state = states.last().unwrap().1.clone();
            let next = commit(&store, revision, changes.clone()).await;
            assert_eq!(next, revision.next());
            revision = apply(&mut state, StoreUpdates::Changes { changes, revision: next });
            states.push((revision, state));
        }
        let last = states.last().unwrap().1.clone();
        assert_eq!(by_id(other.load().await.unwrap().entities), last);
        for (seen, mut state) in states {
            assert_eq!(apply(&mut state, other.since(seen).await.unwrap()), revision, "since {seen}");
            assert_eq!(state, last, "since {seen}");
        }
        if store.name() == "postgres" {
            let expected = [deletion(9), upsert(2, "d"), deletion(1)];
            let updates = other.since(Revision::new(1, 3)).await.unwrap();
            assert!(matches!(updates, StoreUpdates::Changes { changes, .. } if changes == expected));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writers_get_consecutive_revisions_and_all_changes() {
    const WRITERS: u128 = 6;
    const WRITES: u128 = 5;
    for_each_store(async |open| {
        let writers = (0..WRITERS).map(|writer| {
            let store = open();
            tokio::spawn(async move {
                let (mut seen, mut state, mut own_numbers) = (Revision::default(), EntitiesById::new(), Vec::new());
                for write in 0..WRITES {
                    let mut transaction = store.begin(seen).await.unwrap();
                    seen = apply(&mut state, transaction.updates());
                    // Each writer increments the same number, based on the state that its transaction returned.
                    let count = state
                        .get(&Uuid::from_u128(0))
                        .map_or(0, |entity| entity.doc()["host"].as_str().unwrap().parse().unwrap());
                    let changes = vec![upsert(0, &format!("{}", count + 1)), upsert(1 + writer * 100 + write, "x")];
                    let next = transaction.commit(changes.clone()).await.unwrap();
                    assert_eq!(next, seen.next());
                    seen = apply(&mut state, StoreUpdates::Changes { changes, revision: next });
                    own_numbers.push(next.number);
                }
                own_numbers
            })
        });
        let mut numbers = Vec::new();
        for writer in writers.collect::<Vec<_>>() {
            numbers.extend(writer.await.unwrap());
        }
        numbers.sort_unstable();
        let all = WRITERS * WRITES;
        assert_eq!(numbers, (1..=u64::try_from(all).unwrap()).collect::<Vec<_>>());
        let contents = by_id(open().load().await.unwrap().entities);
        assert_eq!(contents[&Uuid::from_u128(0)], service(0, &all.to_string()));
        assert_eq!(contents.len(), usize::try_from(all).unwrap() + 1);
    })
    .await;
}

#[tokio::test]
async fn a_dropped_transaction_has_no_effect() {
    for_each_store(async |open| {
        let (store, other) = (open(), open());
        let first = commit(&store, Revision::new(1, 0), vec![upsert(1, "a")]).await;
        drop(store.begin(first).await.unwrap());
        drop(other.begin(first).await.unwrap().commit(vec![upsert(1, "never polled")]));
        assert_eq!(revision_without_changes(other.since(first).await.unwrap()), first);
        assert_eq!(commit(&other, first, vec![upsert(1, "b")]).await, first.next());
        assert_eq!(commit(&store, first, vec![upsert(1, "c")]).await, first.next().next());
    })
    .await;
}

#[tokio::test]
async fn a_reader_with_an_unknown_revision_receives_all_entities() {
    for_each_store(async |open| {
        let store = open();
        let first = commit(&store, Revision::new(1, 0), vec![upsert(1, "a")]).await;
        for seen in [Revision::new(1, 40), Revision::new(7, 0)] {
            let StoreUpdates::Full(contents) = store.since(seen).await.unwrap() else { panic!("{seen}") };
            assert_eq!((contents.revision.number, contents.entities), (first.number, vec![service(1, "a")]));
        }
        let mut transaction = store.begin(Revision::new(99, 0)).await.unwrap();
        assert!(matches!(transaction.updates(), StoreUpdates::Full(_)));
    })
    .await;
}

#[tokio::test]
async fn a_reader_older_than_the_log_receives_all_entities() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    for number in 0..3 {
        commit(&store, Revision::new(1, number), vec![upsert(1, "a"), upsert(2, "a")]).await;
    }
    database.sql("DELETE FROM changes WHERE ordinal <= 3");
    assert!(matches!(store.since(Revision::new(1, 1)).await.unwrap(), StoreUpdates::Full(_)));
    assert!(
        matches!(store.since(Revision::new(1, 2)).await.unwrap(), StoreUpdates::Changes { changes, .. } if changes.len() == 2)
    );
}

#[tokio::test]
async fn a_reader_receives_all_entities_if_the_log_lacks_any_new_revision() {
    for lost in 2..=4 {
        let database = Server::shared().create_database();
        let store = postgres_in(&database);
        for number in 0..4 {
            commit(&store, Revision::new(1, number), vec![upsert(number.into(), "a")]).await;
        }
        database.sql(&format!("DELETE FROM changes WHERE number = {lost}"));

        let seen = Revision::new(1, 1);
        for updates in [store.since(seen).await.unwrap(), store.begin(seen).await.unwrap().updates()] {
            assert!(matches!(updates, StoreUpdates::Full(contents) if contents.entities.len() == 4), "{lost}");
        }
    }
}

#[tokio::test]
async fn logged_changes_are_read_in_the_order_of_their_revisions() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    for (number, host) in (0..).zip(["first", "second", "third"]) {
        commit(&store, Revision::new(1, number), vec![upsert(1, host)]).await;
    }
    database.sql("UPDATE changes SET ordinal = DEFAULT WHERE number = 2");

    let StoreUpdates::Changes { changes, .. } = store.since(Revision::new(1, 1)).await.unwrap() else { panic!() };
    assert_eq!(changes.last().unwrap().entity, Some(service(1, "third")));
}

#[tokio::test]
async fn an_embedded_store_is_persistent_and_opened_once() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_embedded(directory.path());
    let revision = commit(&store, Revision::new(1, 0), vec![upsert(1, "a")]).await;
    let second = EmbeddedStore::open(directory.path(), "here").err();
    assert!(matches!(&second, Some(StoreError::Unavailable(reason)) if reason.contains("in use")), "{second:?}");
    drop(store);
    let contents = open_embedded(directory.path()).load().await.unwrap();
    assert_eq!((contents.revision, contents.entities), (revision, vec![service(1, "a")]));
}

#[tokio::test]
async fn a_declarative_configuration_is_replaced_completely_and_persisted() {
    let directory = tempfile::tempdir().unwrap();
    let open = |entities| {
        let (store, problems) = DeclarativeStore::open(directory.path(), entities);
        assert_eq!(problems, [""; 0]);
        Ledger::new(Arc::new(store), StoreContents::default())
    };
    let ledger = open(None);
    assert!(!ledger.catch_up().await.unwrap());
    let revision = ledger.replace_all(vec![service(1, "a"), service(2, "a")]).await.unwrap();
    assert_eq!(ledger.entities(), (vec![service(1, "a"), service(2, "a")], revision));
    let refused = ledger.write(0, |_| Ok(())).await.err();
    assert!(matches!(refused, Some(WriteError::Store(StoreError::ReadOnly))));
    assert!(matches!(ledger.store().begin(revision).await.err(), Some(StoreError::ReadOnly)));

    let again = open(None);
    assert!(again.catch_up().await.unwrap() && !again.catch_up().await.unwrap());
    assert_eq!(again.entities().0.len(), 2);
    let same = open(Some(vec![service(1, "a"), service(2, "a")])).store().load().await.unwrap();
    assert_eq!(same.revision, revision);
    let other = open(Some(vec![service(3, "a")])).store().load().await.unwrap();
    assert_eq!((other.revision, other.entities.len()), (revision.next(), 1));
}

#[tokio::test]
async fn ledgers_can_replace_all_entities_of_writable_stores() {
    for_each_store(async |open| {
        let (ledger, other) =
            (Ledger::new(open(), StoreContents::default()), Ledger::new(open(), StoreContents::default()));
        ledger.replace_all(vec![service(1, "a"), service(2, "a")]).await.unwrap();
        let revision = other.replace_all(vec![service(2, "b"), service(3, "a")]).await.unwrap();
        let mut announced = ledger.revisions();
        assert!(ledger.catch_up().await.unwrap());
        assert_eq!(*announced.borrow_and_update(), revision);
        assert_eq!(ledger.entities(), (vec![service(2, "b"), service(3, "a")], revision));
        assert_eq!(ledger.entities(), other.entities());
        // Replacing the entities by equal ones commits nothing.
        assert_eq!(other.replace_all(vec![service(3, "a"), service(2, "b")]).await.unwrap(), revision);
    })
    .await;
}

/// Time at which the tests write entities, in seconds since 1970.
const NOW_S: i64 = 1;

/// Inserts an entity like a `POST` request.
fn insert(draft: &mut Draft<'_>, kind: Kind, body: Value) -> Result<Uuid, Rejection> {
    let Value::Object(body) = body else { panic!("{body}") };
    let checked = prepare(kind, body, Intent::Insert, draft, &Plugins::default(), NOW_S)?;
    draft.insert(checked).map(|entity| entity.id())
}

async fn post(ledger: &Ledger, kind: Kind, body: Value) -> Result<Uuid, WriteError> {
    ledger.write(0, |draft| insert(draft, kind, body)).await.map(|(id, _)| id)
}

async fn delete(ledger: &Ledger, kind: Kind, id: Uuid) -> Result<bool, WriteError> {
    ledger.write(0, |draft| draft.delete(kind, id)).await.map(|(deleted, _)| deleted)
}

fn rejection<T>(result: Result<T, WriteError>) -> Rejection {
    match result {
        Err(WriteError::Rejected(rejection)) => rejection,
        Err(WriteError::Store(error)) => panic!("{error}"),
        Ok(_) => panic!("expected a rejection"),
    }
}

#[tokio::test]
async fn rules_hold_for_writes_of_nodes_with_old_state() {
    for_each_store(async |open| {
        let (first, second) =
            (Ledger::new(open(), StoreContents::default()), Ledger::new(open(), StoreContents::default()));
        let service = post(&first, Kind::SERVICES, json!({"name": "s", "host": "h"})).await.unwrap();
        let taken = rejection(post(&second, Kind::SERVICES, json!({"name": "s", "host": "h"})).await);
        assert!(matches!(taken, Rejection::UniqueTaken { .. }), "{taken:?}");
        let route = json!({"name": "r", "hosts": ["a.test"], "service": {"name": "s"}});
        let route = post(&second, Kind::ROUTES, route).await.unwrap();
        let kept = rejection(delete(&first, Kind::SERVICES, service).await);
        assert_eq!(kept, Rejection::StillReferenced { kind: Kind::SERVICES, by: Kind::ROUTES });
        assert!(delete(&first, Kind::ROUTES, route).await.unwrap());
        assert!(delete(&second, Kind::SERVICES, service).await.unwrap());

        // A unique value that is too long for PostgreSQL's index entries (2,704 bytes), also after compression.
        let consumer = post(&first, Kind::CONSUMERS, json!({"username": "u"})).await.unwrap();
        let digits: String = (0..250).map(|_| Uuid::new_v4().simple().to_string()).collect();
        let key = json!({"key": digits, "consumer": {"id": consumer}});
        post(&second, Kind::KEYAUTH_CREDENTIALS, key.clone()).await.unwrap();
        let taken = rejection(post(&first, Kind::KEYAUTH_CREDENTIALS, key).await);
        assert!(matches!(taken, Rejection::UniqueTaken { .. }));
        // Entities that the store returns have the same members in the same order.
        assert_eq!(by_id(open().load().await.unwrap().entities), by_id(second.entities().0));
        assert!(delete(&first, Kind::CONSUMERS, consumer).await.unwrap());
        assert!(second.catch_up().await.unwrap());
        assert_eq!((second.entities().0.len(), first.entities().0.len()), (0, 0));
    })
    .await;
}

#[tokio::test]
async fn keys_and_references_of_sql_edits_are_enforced_after_the_next_write() {
    let database = Server::shared().create_database();
    let ledger = Ledger::new(postgres_in(&database), StoreContents::default());
    let bob = post(&ledger, Kind::CONSUMERS, json!({"username": "bob"})).await.unwrap();
    let key = json!({"key": "k", "consumer": {"id": bob}});
    post(&ledger, Kind::KEYAUTH_CREDENTIALS, key).await.unwrap();
    let keys = || database.sql("SELECT string_agg(key, ' ' ORDER BY key) FROM entity_keys");
    let references = || database.sql("SELECT string_agg(field || ' ' || on_delete, ', ') FROM entity_refs");
    assert_eq!((keys(), references()), ("key=k username=bob".into(), "consumer cascade".into()));

    database.sql("UPDATE entities SET doc = doc || '{\"username\": \"eve\"}' WHERE kind = 'consumers'");
    // A second consumer with the same username. The first one keeps the unique key.
    database.sql(
        "INSERT INTO entities (kind, id, doc) SELECT 'consumers', id, jsonb_build_object('id', id, 'username', 'eve')
         FROM (SELECT gen_random_uuid() AS id) AS new",
    );
    database.sql("INSERT INTO entities (kind, id, doc) SELECT 'things', id, jsonb_build_object('id', id) FROM (SELECT gen_random_uuid() AS id) AS new");
    let taken = rejection(post(&ledger, Kind::CONSUMERS, json!({"username": "eve"})).await);
    assert!(matches!(taken, Rejection::UniqueTaken { .. }));
    post(&ledger, Kind::CONSUMERS, json!({"username": "bob"})).await.unwrap();
    assert_eq!((keys(), references()), ("key=k username=bob username=eve".into(), "consumer cascade".into()));
    assert_eq!(database.sql("SELECT count(*) FROM entities WHERE by_hand"), "0");

    database.sql(&format!("DELETE FROM entities WHERE id = '{bob}'"));
    assert!(ledger.catch_up().await.unwrap());
    assert_eq!(
        ledger.read(|catalog| catalog.count(Kind::KEYAUTH_CREDENTIALS)),
        0,
        "the key must be deleted with its consumer"
    );
    assert_eq!(ledger.read(|catalog| catalog.count(Kind::CONSUMERS)), 2);

    let service = post(&ledger, Kind::SERVICES, json!({"host": "h"})).await.unwrap();
    post(&ledger, Kind::ROUTES, json!({"hosts": ["a"], "service": {"id": service}})).await.unwrap();
    let refused = database.try_sql(&format!("DELETE FROM entities WHERE id = '{service}'")).unwrap_err();
    assert!(refused.contains("still referenced"), "{refused}");
}

#[tokio::test]
async fn sql_edits_get_a_revision_and_log_entries() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    let first = commit(&store, Revision::new(1, 0), vec![upsert(1, "a"), upsert(2, "a"), upsert(3, "a")]).await;
    database.sql(
        "BEGIN;
         UPDATE entities SET doc = doc || '{\"host\": \"by hand\"}' WHERE doc ->> 'host' = 'a' AND id <> '00000000-0000-0000-0000-000000000003';
         DELETE FROM entities WHERE id = '00000000-0000-0000-0000-000000000003';
         INSERT INTO entities (kind, id, doc) SELECT kind, id, jsonb_build_object('id', id)
         FROM (VALUES ('things', gen_random_uuid()), ('consumers', gen_random_uuid())) AS new (kind, id);
         COMMIT;",
    );
    let StoreUpdates::Changes { changes, revision } = store.since(first).await.unwrap() else { panic!("everything") };
    let expected = [upsert(1, "by hand"), upsert(2, "by hand"), deletion(3)];
    assert_eq!((&changes[..3], changes.len(), revision), (&expected[..], 5, first.next()));
    // The entity of the unknown kind `things` is kept, for nodes of a version that has this kind.
    assert!(changes[3].kind.is_unknown() && changes[4].kind == Kind::CONSUMERS);
    assert_eq!(store.load().await.unwrap().entities.len(), 4);
    database.sql("UPDATE entities SET doc = doc WHERE kind = 'nothing'");
    assert_eq!(revision_without_changes(store.since(revision).await.unwrap()), revision);

    let next = commit(&store, revision, vec![upsert(4, "a")]).await;
    assert_eq!(next, revision.next());
    assert_eq!(database.sql("SELECT count(*) FROM entities WHERE by_hand"), "0");
    for refused in [
        "TRUNCATE entities CASCADE",
        "INSERT INTO entities (kind, id, doc) VALUES ('services', gen_random_uuid(), '{}')",
        "UPDATE entities SET doc = '[]'",
    ] {
        database.try_sql(refused).unwrap_err();
    }
    assert_eq!(revision_without_changes(store.since(next).await.unwrap()), next);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_edits_and_writers_do_not_deadlock() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    commit(&store, Revision::new(1, 0), (0..20).map(|number| upsert(number, "a")).collect()).await;
    let hand = database.clone();
    let by_hand = std::thread::spawn(move || {
        for _ in 0..10 {
            hand.sql("UPDATE entities SET doc = doc || '{\"path\": \"/\"}'");
        }
    });
    let mut seen = Revision::new(1, 1);
    while !by_hand.is_finished() {
        let mut transaction = store.begin(seen).await.unwrap();
        drop(transaction.updates());
        seen = transaction.commit((0..20).rev().map(|number| upsert(number, "b")).collect()).await.unwrap();
    }
    by_hand.join().unwrap();
}

#[tokio::test]
async fn views_have_columns_for_members() {
    let database = Server::shared().create_empty_database();
    database.sql("CREATE TABLE services (id uuid)");
    postgres::bootstrap(database.options()).await.unwrap();
    commit(&postgres_in(&database), Revision::new(1, 0), vec![upsert(1, "example.test")]).await;
    assert_eq!(database.sql("SELECT host FROM tidegate_services"), "example.test");
    assert_eq!(database.sql("SELECT count(*) FROM routes, consumers, plugins, keyauth_credentials"), "0");
    assert_eq!(database.sql("SELECT count(upstream_id) FROM targets, certificates, acls, consumer_groups"), "0");
    assert_eq!(database.sql("SELECT count(subject_name) + count(ca_certificate_id) FROM mtls_auth_credentials"), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parallel_migrations_run_once() {
    let database = Server::shared().create_empty_database();
    let migrators: Vec<_> = (0..6).map(|_| tokio::spawn(postgres::bootstrap(database.options()))).collect();
    let mut applied = Vec::new();
    for migrator in migrators {
        applied.extend(migrator.await.unwrap().unwrap());
    }
    let status = postgres::status(database.options()).await.unwrap();
    let files = std::fs::read_dir("migrations").unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut files: Vec<_> = files.filter_map(|name| name.strip_suffix(".sql").map(str::to_owned)).collect();
    files.sort();
    assert_eq!(applied, files);
    assert_eq!(status, MigrationStatus { applied, ..MigrationStatus::default() });
    assert_eq!(postgres::up(database.options()).await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn an_unsuitable_schema_names_the_command_to_run() {
    let database = Server::shared().create_empty_database();
    let store = || postgres_in(&database);
    let every_call = async |command: &str| {
        let seen = Revision::new(1, 0);
        for problem in [
            schema_error(store().load().await),
            schema_error(store().since(seen).await),
            schema_error(store().begin(seen).await),
        ] {
            assert!(problem.contains(command), "{problem}");
        }
    };
    every_call("`tidegate migrations bootstrap`").await;
    assert!(schema_error(postgres::up(database.options()).await).contains("`tidegate migrations bootstrap`"));
    postgres::bootstrap(database.options()).await.unwrap();

    // The schema as a newer version finds it, which has one more migration.
    database.sql("DELETE FROM tidegate_migrations WHERE number = 3; DROP VIEW services, routes, consumers, plugins, keyauth_credentials");
    every_call("`tidegate migrations up`").await;
    assert_eq!(postgres::up(database.options()).await.unwrap(), ["0003_views"]);
    let running = store();
    running.load().await.unwrap();

    database.sql("INSERT INTO tidegate_migrations VALUES (9999, 'later', 'x')");
    every_call("upgrade tidegate").await;
    assert!(schema_error(postgres::bootstrap(database.options()).await).contains("upgrade tidegate"));
    // During a deploy the nodes of this version continue to work, also over new connections.
    database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()");
    running.load().await.unwrap();

    database.sql("DELETE FROM tidegate_migrations WHERE number = 9999; UPDATE tidegate_migrations SET checksum = 'x' WHERE number = 2");
    every_call("0002_edits_by_hand").await;
    database.sql("DROP TABLE tidegate_migrations, revision");
    assert!(schema_error(running.load().await).contains("tidegate migrations"));
    assert!(schema_error(running.load().await).contains("`tidegate migrations bootstrap`"));
}

#[tokio::test]
async fn another_schema_name_can_be_used() {
    let database = Server::shared().create_empty_database();
    let options = PostgresOptions { schema: Some("Kong's \"own\"".into()), ..database.options() };
    postgres::bootstrap(options.clone()).await.unwrap();
    let store: SharedStore = Arc::new(PostgresStore::new(options).unwrap());
    let revision = commit(&store, Revision::new(1, 0), vec![upsert(1, "a")]).await;
    // An edit by a session with another search path.
    database.sql(r#"DELETE FROM "Kong's ""own""".entities"#);
    assert!(
        matches!(store.since(revision).await.unwrap(), StoreUpdates::Changes { changes, .. } if changes == [deletion(1)])
    );
    assert_eq!(database.sql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"), "0");
}

#[tokio::test]
async fn tls_is_used_and_verified_according_to_the_options() {
    let server = Server::shared();
    let database = server.create_database();
    let load = async |options: PostgresOptions| {
        PostgresStore::new(options).unwrap().load().await.map(|contents| contents.revision)
    };
    let any = PostgresOptions { ssl: true, ..database.options() };
    assert_eq!(load(any.clone()).await.unwrap(), Revision::new(1, 0));
    let verified = PostgresOptions { ssl_verify: true, ..any };
    let refused = load(verified.clone()).await;
    assert!(matches!(&refused, Err(StoreError::Unavailable(reason)) if reason.contains("certificate")), "{refused:?}");
    let trusted = PostgresOptions { roots: vec![server.certificate.clone().into_bytes()], ..verified.clone() };
    assert_eq!(load(trusted.clone()).await.unwrap(), Revision::new(1, 0));
    let elsewhere = PostgresOptions { host: "localhost".into(), ..trusted };
    assert!(matches!(load(elsewhere).await, Err(StoreError::Unavailable(_))));
    assert!(
        PostgresStore::new(PostgresOptions { roots: vec![b"-----BEGIN CERTIFICATE-----\n!".to_vec()], ..verified })
            .is_err()
    );
}

#[tokio::test]
async fn a_closed_idle_connection_is_replaced() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    let mut revision = Revision::new(1, 0);
    for _ in 0..3 {
        revision = commit(&store, revision, vec![upsert(1, "a")]).await;
        assert_eq!(revision_without_changes(store.since(revision).await.unwrap()), revision);
        database.sql("SELECT pg_terminate_backend(pid, 1000) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()");
    }
    assert_eq!(commit(&store, revision, vec![upsert(1, "b")]).await, Revision::new(1, 4));
}

#[tokio::test]
async fn a_read_only_standby_is_reported_as_unavailable() {
    let database = Server::shared().create_database();
    database.sql(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", database.name));
    let store = postgres_in(&database);
    store.load().await.unwrap();
    let refused = store.begin(Revision::new(1, 0)).await.err();
    assert!(matches!(&refused, Some(StoreError::Unavailable(reason)) if reason.contains("25006")), "{refused:?}");
}

#[tokio::test]
async fn a_wrong_password_is_reported() {
    let options = PostgresOptions { password: Some("wrong".into()), ..Server::shared().create_database().options() };
    let refused = PostgresStore::new(options).unwrap().load().await.err();
    assert!(matches!(&refused, Some(StoreError::Unavailable(reason)) if reason.contains("password")), "{refused:?}");
}

#[tokio::test]
async fn a_restored_backup_starts_a_new_epoch() {
    let database = Server::shared().create_database();
    let (ledger, other) = (
        Ledger::new(postgres_in(&database), StoreContents::default()),
        Ledger::new(postgres_in(&database), StoreContents::default()),
    );
    for host in ["a", "b", "c"] {
        ledger.replace_all(vec![service(1, host)]).await.unwrap();
    }
    other.catch_up().await.unwrap();
    database.sql("SET tidegate.writer = 'on'; UPDATE entities SET doc = doc || '{\"host\": \"a\"}'; DELETE FROM changes WHERE number > 1; UPDATE revision SET number = 1");
    assert!(ledger.catch_up().await.unwrap());
    assert_eq!(ledger.entities(), (vec![service(1, "a")], Revision::new(2, 1)));
    // A writer that had read the lost commits adopts the restored state before it commits.
    let revision = other.replace_all(vec![service(1, "a"), service(2, "d")]).await.unwrap();
    assert_eq!(revision, Revision::new(2, 2));
    assert!(ledger.catch_up().await.unwrap());
    assert_eq!(ledger.entities(), other.entities());
}

#[tokio::test]
async fn an_outage_is_reported_and_writes_recover() {
    let server = Server::start();
    let database = server.create_database();
    let ledger = Ledger::new(postgres_in(&database), StoreContents::default());
    ledger.replace_all(vec![service(1, "a")]).await.unwrap();
    server.stop();
    for _ in 0..3 {
        let refused = ledger.write(0, |draft| draft.delete(Kind::SERVICES, Uuid::from_u128(1))).await.err();
        assert!(matches!(&refused, Some(WriteError::Store(StoreError::Unavailable(_)))), "{refused:?}");
        assert!(!ledger.reachable());
        assert!(ledger.catch_up().await.is_err());
    }
    assert_eq!(ledger.entities().0.len(), 1);
    server.start_again();
    let (deleted, revision) = ledger.write(0, |draft| draft.delete(Kind::SERVICES, Uuid::from_u128(1))).await.unwrap();
    assert!(deleted && ledger.reachable());
    assert_eq!((revision, ledger.entities().0.len()), (Revision::new(1, 2), 0));
}

#[tokio::test]
async fn a_server_that_never_responds_is_reported() {
    let silent_server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = PostgresOptions {
        port: silent_server.local_addr().unwrap().port(),
        ..Database { port: 0, name: "any".into() }.options()
    };
    let ledger = Ledger::new(Arc::new(PostgresStore::new(options).unwrap()), StoreContents::default());
    let refused = ledger.write(0, |_| Ok(())).await.err();
    assert!(matches!(refused, Some(WriteError::Store(StoreError::Unavailable(_)))));
}

#[tokio::test]
async fn a_write_fails_while_another_one_keeps_the_lock() {
    let database = Server::shared().create_database();
    let (ledger, other) = (Ledger::new(postgres_in(&database), StoreContents::default()), postgres_in(&database));
    ledger.replace_all(vec![service(1, "a")]).await.unwrap();
    let holding = other.begin(Revision::new(1, 1)).await.unwrap();
    let refused = ledger.write(0, |draft| draft.delete(Kind::SERVICES, Uuid::from_u128(1))).await.err();
    assert!(matches!(refused, Some(WriteError::Store(StoreError::Unavailable(_)))));
    holding.commit(vec![upsert(2, "b")]).await.unwrap();
    let (_, revision) = ledger.write(0, |draft| draft.delete(Kind::SERVICES, Uuid::from_u128(1))).await.unwrap();
    assert_eq!((revision, ledger.entities().0), (Revision::new(1, 3), vec![service(2, "b")]));
}

#[tokio::test]
async fn thousands_of_changes_fit_into_one_transaction() {
    for_each_store(async |open| {
        let ledger = Ledger::new(open(), StoreContents::default());
        let entities: Vec<_> = (0..1_500).map(|number| service(number, "a")).collect();
        assert_eq!(ledger.replace_all(entities.clone()).await.unwrap(), Revision::new(1, 1));
        assert_eq!(ledger.entities().0, entities);
        assert_eq!(by_id(open().load().await.unwrap().entities), by_id(entities));
    })
    .await;
}
