//! Replication between the ledgers of several nodes: transactions that nodes send each other as spans, change
//! notifications of PostgreSQL, databases that were replaced by another copy, and embedded stores that are opened
//! again.

use std::sync::Arc;
use std::time::Duration;

use tidegate::entity::{Entity, Kind};
use tidegate::store::embedded::EmbeddedStore;
use tidegate::store::ledger::Ledger;
use tidegate::store::local_snapshot::LocalSnapshot;
use tidegate::store::{Store, StoreContents, StoreError};
use tidegate_proto::frame::Span;
use tidegate_proto::{Revision, VersionVector};
use tokio::sync::broadcast;
use uuid::Uuid;

use crate::harness::postgres::{Database, Server};
use crate::storage::store::{postgres_in, service};

fn ledger(database: &Database) -> Ledger {
    Ledger::new(postgres_in(database), StoreContents::default())
}

/// Replaces all services with the given ones (id, host) in one transaction.
async fn replace_services(ledger: &Ledger, services: &[(u128, &str)]) -> Revision {
    ledger.replace_all(services.iter().map(|(number, host)| service(*number, host)).collect()).await.unwrap()
}

/// Returns number and host of each service.
fn hosts(ledger: &Ledger) -> Vec<(u128, String)> {
    let host = |entity: &Arc<Entity>| (entity.id().as_u128(), entity.doc()["host"].as_str().unwrap().to_owned());
    ledger.entities().0.iter().map(host).collect()
}

/// Returns the spans that a ledger has published since the last call.
fn received_spans(spans: &mut broadcast::Receiver<Arc<Span>>) -> Vec<Span> {
    std::iter::from_fn(|| spans.try_recv().ok()).map(|span| Span::clone(&span)).collect()
}

fn postgres_database(database: &Database) -> Database {
    Database { port: database.port, name: "postgres".to_owned() }
}

/// Closes all connections to a database.
fn disconnect(database: &Database) {
    let name = &database.name;
    postgres_database(database)
        .sql(&format!("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{name}'"));
}

/// Copies a database in its current state.
fn backup(database: &Database) -> Database {
    disconnect(database);
    let copy = Database { name: format!("{}_copy", database.name), ..database.clone() };
    postgres_database(database).sql(&format!("CREATE DATABASE {} TEMPLATE {}", copy.name, database.name));
    copy
}

/// Replaces a database with its copy.
fn restore(database: &Database, copy: &Database) {
    disconnect(copy);
    let (name, copy) = (&database.name, &copy.name);
    postgres_database(database).sql(&format!("DROP DATABASE {name} WITH (FORCE)"));
    postgres_database(database).sql(&format!("ALTER DATABASE {copy} RENAME TO {name}"));
}

#[tokio::test]
async fn nodes_receive_commits_from_the_node_that_made_them() {
    let database = Server::shared().create_database();
    let (first, second) = (ledger(&database), ledger(&database));
    first.catch_up().await.unwrap();
    second.catch_up().await.unwrap();
    let mut spans = first.spans();
    replace_services(&first, &[(1, "a")]).await;
    replace_services(&first, &[(1, "b"), (2, "b")]).await;
    let spans = received_spans(&mut spans);
    // First the second span without the first, then both in order, then both again.
    assert_eq!(second.apply_spans(spans[1..].to_vec()).await.unwrap(), VersionVector::of_database(Revision::new(1, 0)));
    assert_eq!(second.apply_spans(spans.clone()).await.unwrap(), first.vector());
    assert_eq!(second.apply_spans(spans).await.unwrap(), first.vector());
    assert_eq!(second.entities(), first.entities());
    // The database has the same revision, so nothing changes.
    assert!(!second.catch_up().await.unwrap());
    let other_epoch = Span { epoch: 2, origin: String::new(), after: 0, upto: 9, changes: Vec::new() };
    assert_eq!(second.apply_spans(vec![other_epoch]).await.unwrap(), first.vector());

    // An edit by SQL reaches the other nodes through the node that reads it first.
    let mut spans = second.spans();
    database.sql("UPDATE entities SET doc = doc || '{\"host\": \"by hand\"}'");
    assert!(second.catch_up().await.unwrap());
    assert_eq!(first.apply_spans(received_spans(&mut spans)).await.unwrap(), second.vector());
    assert_eq!(first.entities(), second.entities());
    assert!(!first.catch_up().await.unwrap());
    assert_eq!((first.epochs_adopted(), second.epochs_adopted()), (0, 0));
}

#[tokio::test]
async fn a_node_adopts_a_peers_snapshot_without_the_database() {
    let database = Server::shared().create_database();
    let first = ledger(&database);
    replace_services(&first, &[(1, "a"), (2, "b"), (3, "c")]).await;
    let joining = ledger(&Database { port: 1, ..database.clone() });
    let (mut records, mut after) = (Vec::new(), None);
    loop {
        let (batch, last) = first.records(after.take(), 100);
        after = batch.last().map(|record| (record.kind.clone(), record.id));
        records.extend(batch);
        if last {
            break;
        }
    }
    assert_eq!(joining.adopt(first.vector(), records.clone()).await.unwrap(), first.vector());
    assert_eq!(joining.entities(), first.entities());
    // A snapshot that is not newer changes nothing.
    assert_eq!(joining.adopt(first.vector(), Vec::new()).await.unwrap(), first.vector());
    assert_eq!(joining.entities(), first.entities());
    let next = VersionVector::of_database(Revision::new(2, 0));
    assert_eq!(joining.adopt(next.clone(), records[..1].to_vec()).await.unwrap(), next);
    assert_eq!((joining.entities().0.len(), joining.epochs_adopted()), (1, 1));
}

#[tokio::test]
async fn a_restore_changes_only_the_entities_that_differ() {
    let database = Server::shared().create_database();
    let ledger = ledger(&database);
    // More rows than the store decodes at once.
    let host = "a".repeat(200);
    let mut services = Vec::from_iter((1..=2_000).map(|number| (number, host.as_str())));
    replace_services(&ledger, &services).await;
    let copy = backup(&database);
    services.push((2_001, "lost"));
    replace_services(&ledger, &services).await;
    let (before, _) = ledger.entities();
    let position = ledger.read(|catalog| catalog.journal_position());

    restore(&database, &copy);
    assert!(ledger.catch_up().await.unwrap());
    let changes = ledger.read(|catalog| catalog.changes_since(&position)).unwrap();
    assert_eq!(Vec::from_iter(changes.into_iter().map(|it| (it.id.as_u128(), it.entity))), [(2_001, None)]);
    assert!(ledger.entities().0.iter().zip(&before).all(|(new, old)| Arc::ptr_eq(new, old)));
}

#[tokio::test]
async fn an_older_copy_with_newer_commits_starts_a_new_epoch() {
    let database = Server::shared().create_database();
    let (asking, following, idle) = (ledger(&database), ledger(&database), ledger(&database));
    let directory = tempfile::tempdir().unwrap();
    let local = LocalSnapshot::new(directory.path(), "postgres", "here");
    replace_services(&asking, &[(1, "a"), (2, "a")]).await;
    for ledger in [&following, &idle] {
        ledger.catch_up().await.unwrap();
    }
    let copy = backup(&database);
    // Commits that the restored copy will lack. `following` receives them from `asking`, `idle` does not.
    let mut spans = asking.spans();
    replace_services(&asking, &[(1, "lost"), (2, "a"), (3, "lost")]).await;
    replace_services(&asking, &[(1, "lost"), (2, "a"), (3, "lost"), (4, "lost")]).await;
    following.apply_spans(received_spans(&mut spans)).await.unwrap();
    assert_eq!(following.entities(), asking.entities());
    local.save(&asking.contents()).unwrap();
    // The copy gets more commits than the original had, before any node reads it.
    for host in ["b", "c", "d"] {
        copy.sql(&format!(
            "UPDATE entities SET doc = doc || '{{\"host\": \"{host}\"}}' WHERE doc ->> 'host' <> 'lost'"
        ));
    }
    restore(&database, &copy);

    let expected = [(1, "d".to_owned()), (2, "d".to_owned())];
    assert!(idle.catch_up().await.unwrap());
    assert_eq!(
        (hosts(&idle), idle.vector().revision()),
        (expected.to_vec(), Revision::new(1, 4)),
        "a node without the lost commits keeps its epoch"
    );
    assert!(following.catch_up().await.unwrap());
    assert_eq!((hosts(&following), following.vector().revision()), (expected.to_vec(), Revision::new(2, 4)));
    for ledger in [&asking, &idle] {
        assert!(ledger.catch_up().await.unwrap());
        assert_eq!(ledger.entities(), following.entities());
        assert_eq!(ledger.epochs_adopted(), 1);
    }
    // A node that was down detects the other history: the database has another random id (table `marks`) for the
    // revision in the node's local snapshot.
    database.sql("UPDATE revision SET epoch = 1");
    let restarted = Ledger::new(postgres_in(&database), local.load().contents.unwrap());
    assert_eq!(restarted.vector().revision(), Revision::new(1, 3));
    assert!(restarted.catch_up().await.unwrap());
    assert_eq!((hosts(&restarted), restarted.vector().revision()), (expected.to_vec(), Revision::new(2, 4)));
    // A writer also adopts the new history before it commits.
    let late = Ledger::new(postgres_in(&database), local.load().contents.unwrap());
    database.sql("UPDATE revision SET epoch = 1");
    assert_eq!(replace_services(&late, &[(1, "d"), (9, "new")]).await, Revision::new(2, 5));
}

#[tokio::test]
async fn a_standby_without_the_last_commits_starts_a_new_epoch() {
    let database = Server::shared().create_database();
    let (asking, following) = (ledger(&database), ledger(&database));
    replace_services(&asking, &[(1, "a")]).await;
    following.catch_up().await.unwrap();
    let copy = backup(&database);
    let mut spans = asking.spans();
    replace_services(&asking, &[(1, "lost")]).await;
    following.apply_spans(received_spans(&mut spans)).await.unwrap();
    restore(&database, &copy);
    // `following` asks for changes after the last revision that it read from the database, and receives none.
    assert!(following.catch_up().await.unwrap());
    assert_eq!((hosts(&following), following.vector().revision()), (vec![(1, "a".to_owned())], Revision::new(2, 1)));
    assert!(asking.catch_up().await.unwrap());
    assert_eq!(asking.entities(), following.entities());
}

#[tokio::test]
async fn a_restored_database_that_has_used_a_lost_revision_again_starts_a_new_epoch() {
    let database = Server::shared().create_database();
    let (asking, following) = (ledger(&database), ledger(&database));
    replace_services(&asking, &[(1, "a")]).await;
    following.catch_up().await.unwrap();
    let copy = backup(&database);
    let mut spans = asking.spans();
    replace_services(&asking, &[(1, "lost")]).await;
    following.apply_spans(received_spans(&mut spans)).await.unwrap();
    replace_services(&ledger(&copy), &[(1, "b")]).await;
    restore(&database, &copy);
    assert!(following.catch_up().await.unwrap());
    assert_eq!((hosts(&following), following.vector().revision()), (vec![(1, "b".to_owned())], Revision::new(2, 2)));
}

#[tokio::test]
async fn configurations_of_peers_never_change_the_epoch_of_the_database() {
    let (database, elsewhere) = (Server::shared().create_database(), Server::shared().create_database());
    let (own, peer) = (ledger(&database), ledger(&elsewhere));
    replace_services(&own, &[(1, "own")]).await;
    replace_services(&peer, &[(1, "peer")]).await;
    let records = peer.records(None, usize::MAX).0;
    let check = async |ledger: &Ledger| {
        assert!(ledger.has_unconfirmed() && hosts(ledger) == [(1, "peer".to_owned())]);
        assert!(ledger.catch_up().await.unwrap());
        assert_eq!((hosts(ledger), ledger.vector().revision()), (vec![(1, "own".to_owned())], Revision::new(1, 1)));
        assert_eq!(database.sql("SELECT epoch FROM revision"), "1");
    };

    let mut spans = peer.spans();
    replace_services(&peer, &[(1, "peer"), (2, "peer")]).await;
    replace_services(&peer, &[(1, "other")]).await;
    replace_services(&peer, &[(1, "peer")]).await;
    own.apply_spans(received_spans(&mut spans)).await.unwrap();
    check(&own).await;
    // A complete configuration with a greater epoch, before and after a restart.
    own.adopt(VersionVector::of_database(Revision::new(7, 1)), records.clone()).await.unwrap();
    let restarted = Ledger::new(postgres_in(&database), own.contents());
    check(&own).await;
    check(&restarted).await;
    // One with the same revision as the database.
    let new = ledger(&database);
    new.adopt(own.vector(), records).await.unwrap();
    check(&new).await;
}

#[tokio::test]
async fn a_database_is_not_used_before_its_restore_has_finished() {
    let (original, restored) = (Server::shared().create_database(), Server::shared().create_empty_database());
    replace_services(&ledger(&original), &[(1, "a")]).await;
    let reader = ledger(&restored);
    restored.sql(&original.dump(&["--section=pre-data"]));
    for tables in ["--exclude-table-data=entities", "--table=entities"] {
        restored.sql(&original.dump(&["--section=data", tables]));
        let (read, written) = (reader.catch_up().await, reader.replace_all(vec![service(2, "b")]).await);
        for refused in [read.err(), written.err()] {
            assert!(matches!(&refused, Some(StoreError::Unavailable(why)) if why.contains("restore")), "{refused:?}");
        }
    }
    restored.sql(&original.dump(&["--section=post-data"]));
    assert!(reader.catch_up().await.unwrap());
    assert_eq!((hosts(&reader), reader.vector().revision()), (vec![(1, "a".to_owned())], Revision::new(1, 1)));
}

#[tokio::test]
async fn continuing_the_same_history_keeps_the_epoch() {
    let database = Server::shared().create_database();
    let (first, second) = (ledger(&database), ledger(&database));
    let mut spans = first.spans();
    second.catch_up().await.unwrap();
    for number in 0..20u128 {
        let host = number.to_string();
        replace_services(if number % 3 == 0 { &second } else { &first }, &[(number % 4, &host), (7, &host)]).await;
        second.apply_spans(received_spans(&mut spans)).await.unwrap();
        if number % 5 == 0 {
            database.sql(&format!("UPDATE entities SET doc = doc || '{{\"host\": \"by hand {number}\"}}'"));
            first.catch_up().await.unwrap();
        }
    }
    // The random ids of revisions (table `marks`) identify a history. If they are only missing, no new epoch may start.
    database.sql("DELETE FROM marks");
    first.catch_up().await.unwrap();
    second.catch_up().await.unwrap();
    assert_eq!(first.entities(), second.entities());
    assert_eq!((first.vector().epoch, first.epochs_adopted(), second.epochs_adopted()), (1, 0, 0));
}

#[tokio::test]
async fn an_edit_by_sql_sends_a_notification() {
    let database = Server::shared().create_database();
    let ledger = ledger(&database);
    replace_services(&ledger, &[(1, "a")]).await;
    let notified = tokio::time::timeout(Duration::from_secs(60), ledger.announced());
    // Repeats the edit, because the connection that receives notifications may not be open yet.
    let editing = async {
        for number in 0..u32::MAX {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let database = database.clone();
            let edit = format!("UPDATE entities SET doc = doc || '{{\"host\": \"h{number}\"}}'");
            tokio::task::spawn_blocking(move || database.sql(&edit)).await.unwrap();
        }
    };
    tokio::select! {
        result = notified => assert!(result.is_ok(), "no notification"),
        () = editing => unreachable!("the edits never end"),
    }
    assert!(ledger.catch_up().await.unwrap());
}

fn open_embedded(directory: &std::path::Path) -> Arc<EmbeddedStore> {
    // The thread of the previous store closes the file shortly after its last handle was dropped.
    loop {
        match EmbeddedStore::open(directory, "node") {
            Ok(store) => return Arc::new(store),
            Err(StoreError::Unavailable(_)) => std::thread::yield_now(),
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test]
async fn an_embedded_store_keeps_the_history_of_all_nodes() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let open = async |directory: &tempfile::TempDir| {
        let store = open_embedded(directory.path());
        let contents = store.load().await.unwrap();
        Ledger::new(store, contents)
    };
    let (one, two) = (open(&first).await, open(&second).await);
    let mut spans = one.spans();
    replace_services(&one, &[(1, "a"), (2, "a")]).await;
    replace_services(&one, &[(1, "b")]).await;
    two.apply_spans(received_spans(&mut spans)).await.unwrap();
    replace_services(&two, &[(1, "c")]).await;
    let (vector, records) = (two.vector(), two.records(None, usize::MAX));
    assert_eq!((vector.counts.len(), vector.revision()), (2, Revision::new(1, 3)));
    assert!(vector.counts.keys().all(|origin| origin.starts_with("node.")));
    assert_eq!(records.0.iter().filter(|record| record.text.is_none()).count(), 1);
    drop((one, two));
    let two = open(&second).await;
    assert_eq!((two.vector(), two.records(None, usize::MAX)), (vector.clone(), records));
    assert_eq!(replace_services(&two, &[(1, "d")]).await, Revision::new(1, 4));
    // The other store receives the complete content in one step.
    let one = open(&first).await;
    one.adopt(two.vector(), two.records(None, usize::MAX).0).await.unwrap();
    assert_eq!((one.vector(), one.entities()), (two.vector(), two.entities()));
    assert!(!one.catch_up().await.unwrap());
    let end = one.write(0, |draft| draft.delete(Kind::SERVICES, Uuid::from_u128(1))).await.unwrap();
    assert_eq!(end, (true, Revision::new(1, 5)));
}
