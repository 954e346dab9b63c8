//! The local snapshot and the file of its changes: what is written, and what a start finds.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::json;
use tempfile::TempDir;
use tidegate_entity::syntax::key_hash::stored_form;
use tidegate_entity::{Change, Entity, Kind};
use tidegate_proto::Revision;
use tidegate_store::declarative::DeclarativeStore;
use tidegate_store::ledger::Ledger;
use tidegate_store::local_snapshot::LocalSnapshot;
use tidegate_store::snapshot_saver::SnapshotSaver;
use tidegate_store::{StoreContents, StoreUpdates};
use uuid::Uuid;

use crate::storage::store::service;

const FILES: [&str; 3] = ["postgres.snapshot", "postgres.snapshot.previous", "postgres.changes"];

/// A ledger whose changes are saved one by one.
struct Saved {
    folder: TempDir,
    ledger: Ledger,
    local: LocalSnapshot,
    saver: SnapshotSaver,
}

impl Saved {
    fn new(entities: Vec<Arc<Entity>>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let contents = StoreContents { revision: Revision::new(1, 1), entities, ..StoreContents::default() };
        let ledger = Ledger::new(Arc::new(DeclarativeStore::open(folder.path(), None).0), contents);
        let local = LocalSnapshot::new(folder.path(), "postgres", "here");
        let mut saver = SnapshotSaver::new(local.clone());
        saver.save(&ledger).unwrap();
        Self { folder, ledger, local, saver }
    }

    /// Starts again from the files, as after a crash. Returns whether the first save has replaced the snapshot.
    fn restart(&mut self) -> bool {
        // Kept open, so that no new file gets its inode.
        let snapshot = fs::File::open(self.path("postgres.snapshot")).unwrap();
        let (found, _, files) = self.local.load_to_resume();
        self.ledger = Ledger::new(self.ledger.store().clone(), found.contents.unwrap());
        self.saver = match files {
            Some(files) => SnapshotSaver::resume(self.local.clone(), files, &self.ledger),
            None => SnapshotSaver::new(self.local.clone()),
        };
        self.saver.save(&self.ledger).unwrap();
        self.path("postgres.snapshot").metadata().unwrap().ino() != snapshot.metadata().unwrap().ino()
    }

    fn put(&mut self, entity: Arc<Entity>) {
        self.apply(Change { kind: entity.kind(), id: entity.id(), entity: Some(entity) });
    }

    fn delete(&mut self, kind: Kind, number: u128) {
        self.apply(Change { kind, id: Uuid::from_u128(number), entity: None });
    }

    fn apply(&mut self, change: Change) {
        let revision = self.ledger.entities().1.next();
        self.ledger.apply_updates(StoreUpdates::Changes { changes: vec![change], revision });
        self.saver.save(&self.ledger).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap_or_default()
    }

    fn has_text(&self, text: &str) -> bool {
        FILES.iter().any(|name| String::from_utf8_lossy(&self.read(name)).contains(text))
    }

    /// Returns the number of the revision that a start finds, and that of its warnings.
    fn found(&self) -> (u64, usize) {
        let found = self.local.load();
        (found.contents.unwrap().revision.number, found.skipped.len())
    }

    fn assert_is_current(&self) {
        let mut found = self.local.load().contents.unwrap();
        found.entities.sort_by_key(|entity| (entity.kind().name, entity.id()));
        assert_eq!((found.entities, found.revision), self.ledger.entities());
    }
}

fn key(number: u128, key: &str) -> Arc<Entity> {
    let doc = json!({"id": Uuid::from_u128(number), "key": key});
    Arc::new(Entity::from_doc(Kind::KEYAUTH_CREDENTIALS, doc.as_object().unwrap()).unwrap())
}

#[test]
fn changes_are_appended_until_a_stop_merges_them() {
    let mut saved = Saved::new(vec![service(1, "a"), service(2, "a")]);
    let snapshot = saved.read("postgres.snapshot");
    saved.put(service(3, "a"));
    saved.put(service(1, "b"));
    saved.delete(Kind::SERVICES, 2);
    saved.put(service(3, "b"));
    assert_eq!(saved.read("postgres.snapshot"), snapshot);
    saved.assert_is_current();

    saved.saver.save_merged(&saved.ledger).unwrap();
    assert!(!saved.path("postgres.changes").exists());
    saved.assert_is_current();
}

#[test]
fn the_changes_do_not_outgrow_their_bound() {
    let mut saved = Saved::new(Vec::new());
    for number in 0..10 {
        saved.put(service(1, &number.to_string().repeat(100_000)));
        assert!(saved.read("postgres.changes").len() < 300_000);
        saved.assert_is_current();
    }
}

#[test]
fn a_hashed_key_leaves_no_clear_copy() {
    let mut saved = Saved::new(vec![key(1, "in-the-snapshot"), key(2, "recreated")]);
    let snapshot = saved.read("postgres.snapshot");
    saved.put(key(3, &stored_form("new")));
    saved.put(key(4, "in-the-changes"));
    assert_eq!(saved.read("postgres.snapshot"), snapshot, "a new key is appended");

    for (deleted, number, text) in
        [(None, 4, "in-the-changes"), (None, 1, "in-the-snapshot"), (Some(2), 5, "recreated")]
    {
        assert!(saved.has_text(text));
        if let Some(deleted) = deleted {
            saved.delete(Kind::KEYAUTH_CREDENTIALS, deleted);
        }
        saved.put(key(number, &stored_form(text)));
        assert!(!saved.has_text(text), "{text}");
        saved.assert_is_current();
    }
}

#[test]
fn a_start_continues_the_files_that_it_has_loaded() {
    let mut saved = Saved::new(vec![service(1, "a")]);
    assert!(!saved.restart());
    assert!(!saved.path("postgres.changes").exists());

    let snapshot = saved.read("postgres.snapshot");
    for number in 2..=3 {
        saved.put(service(number, "a"));
        assert!(!saved.restart());
    }
    assert_eq!([saved.read("postgres.snapshot"), saved.read("postgres.snapshot.previous")], [&snapshot[..]; 2]);
    assert_eq!(saved.found(), (3, 0));
    saved.assert_is_current();
}

#[test]
fn a_start_rewrites_files_that_a_crash_has_left_unfinished() {
    for name in FILES {
        let mut saved = Saved::new(vec![service(1, "a")]);
        saved.put(service(2, "a"));
        let bytes = saved.read(name);
        fs::write(saved.path(name), &bytes[..bytes.len() - 1]).unwrap();
        assert!(saved.restart(), "{name}");
        assert!(!saved.restart(), "{name}");
    }

    let mut saved = Saved::new(vec![service(1, "a")]);
    saved.put(service(2, "merged"));
    let changes = saved.read("postgres.changes");
    saved.saver.save_merged(&saved.ledger).unwrap();
    fs::write(saved.path("postgres.changes"), changes).unwrap();
    assert!(saved.restart());
    assert!(!saved.path("postgres.changes").exists());
}

#[test]
fn a_key_that_was_deleted_before_a_start_leaves_no_clear_copy_when_it_is_hashed() {
    for (number, text) in [(1, "in-the-snapshot"), (2, "in-the-changes")] {
        let mut saved = Saved::new(vec![key(1, "in-the-snapshot")]);
        saved.put(key(2, "in-the-changes"));
        saved.delete(Kind::KEYAUTH_CREDENTIALS, number);
        assert!(!saved.restart() && saved.has_text(text));
        saved.put(key(3, &stored_form(text)));
        assert!(!saved.has_text(text), "{text}");
    }
}

#[test]
fn the_snapshot_of_another_store_can_be_loaded_after_it_was_replaced() {
    let mut saved = Saved::new(vec![service(1, "a")]);
    saved.put(service(2, "a"));
    let moved = LocalSnapshot::new(saved.folder.path(), "postgres", "elsewhere");
    assert!(saved.local.open_foreign().is_none());
    let foreign = moved.open_foreign().unwrap();
    SnapshotSaver::new(moved).save(&saved.ledger).unwrap();

    let entities = foreign.load(saved.ledger.known_entities()).unwrap().entities;
    assert_eq!(entities, saved.ledger.entities().0);
    assert!(Arc::ptr_eq(&entities[0], &saved.ledger.entities().0[0]));
}

#[test]
fn damage_costs_only_the_changes_from_there_on() {
    let check = |name: &str, damage: fn(&mut Vec<u8>), expected: u64| {
        let mut saved = Saved::new(vec![service(1, "a")]);
        for number in 2..=4 {
            saved.put(service(number, "a"));
        }
        let mut bytes = saved.read(name);
        damage(&mut bytes);
        fs::write(saved.path(name), bytes).unwrap();
        assert_eq!(saved.found(), (expected, 1), "{name}");
    };
    check("postgres.snapshot", |bytes| bytes[20] ^= 1, 4);
    check("postgres.changes", |bytes| _ = bytes.pop(), 3);
    check("postgres.changes", |bytes| bytes[100] ^= 1, 1);
    check("postgres.changes", |bytes| bytes[20] ^= 1, 1);
}

#[test]
fn a_deleted_file_is_written_again() {
    for name in ["postgres.snapshot", "postgres.changes"] {
        let mut saved = Saved::new(vec![service(1, "a")]);
        saved.put(service(2, "a"));
        fs::remove_file(saved.path(name)).unwrap();
        saved.put(service(3, "a"));
        assert!(saved.path("postgres.snapshot").exists());
        saved.assert_is_current();
    }
}

#[test]
fn changes_are_not_applied_to_the_snapshot_of_an_older_release() {
    let mut saved = Saved::new(vec![service(1, "a")]);
    saved.put(service(2, "a"));
    saved.local.save_entities(Revision::new(1, 7), &[]).unwrap();
    assert_eq!(saved.found(), (7, 0));
}

#[test]
fn the_sample_with_changes_opens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/changes-1");
    let local = LocalSnapshot::new(&folder, "postgres", "postgres://127.0.0.1:54329/sample/public");
    let (found, instances) = local.load_with_instances();
    assert_eq!((found.skipped, instances.len()), (Vec::new(), 1));

    let contents = found.contents.unwrap();
    let consumers = contents.entities.iter().filter(|entity| entity.kind() == Kind::CONSUMERS);
    assert_eq!(Vec::from_iter(consumers.map(|consumer| consumer.doc()["username"].clone())), ["bob"]);
    assert_eq!(contents.confirmed.unwrap().revision, Revision::new(1, 3));
}
