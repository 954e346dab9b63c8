//! Complete configurations that replace the catalog's, after any history of a shared database.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::EntityRecord;

use super::*;
use crate::ledger::replacement::differences;

/// The version of each entity, by its number.
type Rows = BTreeMap<u8, u8>;

/// A database without a log of changes, which returns the members of documents in another order.
#[derive(Default)]
struct Database {
    contents: StdMutex<(Revision, Rows)>,
    known: StdMutex<KnownEntities>,
}

/// How the node gets the contents of the database.
#[derive(Clone, Copy, Debug)]
enum Source {
    Database,
    /// The database, after a peer has sent a transaction that the database does not have.
    Rollback,
    Peer,
    /// A peer, while another one sends a transaction.
    BusyPeer,
}

impl Store for Database {
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
        let (revision, rows) = self.contents.lock().unwrap().clone();
        let known = self.known.lock().unwrap().clone();
        let entities = rows.iter().rev().map(|row| known.reuse(entity(row, true))).collect();
        Box::pin(async move { Ok(StoreContents { revision, entities, ..StoreContents::default() }) })
    }

    fn reuse_entities(&self, known: KnownEntities) {
        *self.known.lock().unwrap() = known;
    }

    fn begin(&self, _: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        unreachable!("the ledger never writes")
    }

    fn since(&self, _: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
        Box::pin(async { self.load().await.map(StoreUpdates::Full) })
    }

    fn instance(&self) -> Option<u64> {
        Some(1)
    }

    fn name(&self) -> &'static str {
        "postgres"
    }
}

/// Consumers with the same version have the same name, so names move between them.
fn entity((number, version): (&u8, &u8), is_reordered: bool) -> Arc<Entity> {
    let kind = if number % 2 == 0 { Kind::CONSUMERS } else { Kind::SERVICES };
    let id = Uuid::from_bytes([number.wrapping_mul(37); 16]);
    let text = match is_reordered {
        false => format!(r#"{{"id":"{id}","username":"{version}"}}"#),
        true => format!(r#"{{"username":"{version}","id":"{id}"}}"#),
    };
    Arc::new(Entity::from_text(kind, &text).unwrap())
}

/// Applies the next transaction of the database as a peer has sent it: it writes an entity that `Rows` never have.
async fn receive_transaction(ledger: &Ledger) {
    let entity = entity((&200, &0), false);
    let change = Change { kind: entity.kind(), id: entity.id(), entity: Some(entity) };
    let revision = ledger.revision();
    ledger.apply_spans(vec![spans::from_database(&[change], revision.number, revision.next())]).await.unwrap();
}

async fn adopt(ledger: &Arc<Ledger>, revision: Revision, rows: &Rows, is_busy: bool) {
    let mut records: Vec<EntityRecord> = rows.iter().map(|row| spans::encode_entity(&entity(row, false))).collect();
    records.sort_by_key(|record| (record.kind.clone(), record.id));

    let vector = VersionVector::of_database(revision);
    let mut adoption = ledger.begin_adoption();
    for part in records.chunks(7) {
        assert_eq!(adoption.absorb(&vector, part.to_vec()).await, []);
    }
    if is_busy {
        receive_transaction(ledger).await;
    }
    adoption.finish(vector, Vec::new()).await.unwrap();
}

/// Edits the database, lets the node follow it, and checks the catalog.
async fn check_step(
    database: &Database,
    ledger: &Arc<Ledger>,
    edits: Vec<(u8, Option<u8>)>,
    is_restore: bool,
    source: Source,
) {
    let (before, revision) = ledger.entities();
    let mut replacements = ledger.replacements();
    let mut rows = database.contents.lock().unwrap().1.clone();
    for (number, version) in edits {
        match version {
            Some(version) => rows.insert(number, version),
            None => rows.remove(&number),
        };
    }
    let revision = match source {
        Source::Rollback => revision,
        _ if is_restore => Revision::new(revision.epoch + 1, 1),
        _ => Revision::new(revision.epoch, revision.number + 2),
    };
    *database.contents.lock().unwrap() = (revision, rows.clone());

    match source {
        Source::Database => assert!(ledger.catch_up().await.unwrap()),
        Source::Rollback => {
            receive_transaction(ledger).await;
            ledger.catch_up().await.unwrap();
        }
        Source::Peer => adopt(ledger, revision, &rows, false).await,
        Source::BusyPeer => adopt(ledger, revision, &rows, true).await,
    }

    let documents = |entities: &[Arc<Entity>]| BTreeMap::from_iter(entities.iter().map(|it| (it.id(), it.doc())));
    let stored = Vec::from_iter(rows.iter().map(|row| entity(row, false)));
    let (after, reached) = ledger.entities();
    assert_eq!((documents(&after), reached), (documents(&stored), revision));
    for old in &before {
        let unchanged = after.iter().find(|new| new.doc() == old.doc());
        assert!(unchanged.is_none_or(|new| Arc::ptr_eq(new, old)), "{} was copied", old.text());
    }
    let rebuilt = Catalog::of(stored, revision);
    for name in ["0", "1", "2"] {
        let owner = |catalog: &Catalog| catalog.by_key(Kind::CONSUMERS, "username", name).map(|it| it.id());
        assert_eq!(ledger.read(owner), owner(&rebuilt));
    }

    let replacement = replacements.try_recv().ok();
    assert_eq!(replacement.is_some(), is_restore || matches!(source, Source::Rollback));
    if let Some(replacement) = replacement {
        let mut undone = differences(&replacement.before.entities, &replacement.after.entities);
        undone.retain(|(_, undone)| *undone != entity((&200, &0), false));
        assert_eq!(undone, differences(&before, &after));
    }
}

proptest! {
    #[test]
    fn after_any_replacement_the_catalog_equals_the_store_and_keeps_its_unchanged_entities(
        steps in vec(
            (
                vec((0..40_u8, proptest::option::of(0..3_u8)), 0..30),
                any::<bool>(),
                prop::sample::select(&[Source::Database, Source::Rollback, Source::Peer, Source::BusyPeer][..]),
            ),
            1..8,
        ),
    ) {
        let database = Arc::new(Database::default());
        let contents = StoreContents { revision: Revision::new(1, 1), ..StoreContents::default() };
        let ledger = Arc::new(Ledger::new(database.clone(), contents));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        for (edits, is_restore, source) in steps {
            runtime.block_on(check_step(&database, &ledger, edits, is_restore, source));
        }
    }
}
