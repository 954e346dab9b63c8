//! Keeps a local snapshot current, at a cost that follows the changes and not the number of entities.
//!
//! Changes are appended to a file beside the snapshot. All entities are written at first, when the catalog was replaced,
//! when the changes have grown large, and when the disk may have the clear text of an API key that was hashed, or
//! a name that was erased. All functions block.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use tidegate_base::{appended_file, durable_file, pace};
use tidegate_entity::Entity;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::erasure::search::has_erasure;
use tidegate_entity::rollout::keys::{has_clear_key, outdates_clear_keys};
use tidegate_entity::syntax::key_hash;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::ledger::Ledger;
use crate::local_snapshot::{LocalSnapshot, SnapshotHead};
use crate::snapshot_changes;

/// The changes may have this number of bytes, or half as many as the snapshot.
const CHANGES_LEN_MIN: u64 = 256 << 10;

/// The only writer of a local snapshot.
pub struct SnapshotSaver {
    local: LocalSnapshot,
    /// `None` if the next save has to write all entities.
    saved: Option<SavedFiles>,
}

/// What the disk has.
struct SavedFiles {
    position: JournalPosition,
    revision: Revision,
    instances: Vec<u64>,
    /// The checksum and the length of the snapshot.
    checksum: Vec<u8>,
    snapshot_len: u64,
    /// 0 while there is no file of changes.
    changes_len: u64,
    /// The ids of the entities of which a file has a state with a clear API key.
    clear_keys: HashSet<Uuid>,
    /// Whether one of those states was replaced or deleted.
    has_old_keys: bool,
}

impl SnapshotSaver {
    /// Does not access the disk.
    pub fn new(local: LocalSnapshot) -> Self {
        Self { local, saved: None }
    }

    /// Makes the catalog durable.
    pub fn save(&mut self, ledger: &Ledger) -> io::Result<()> {
        if let Some(saved) = &mut self.saved
            && saved.append(&self.local, ledger)?
        {
            return Ok(());
        }
        self.saved = None;
        self.saved = SavedFiles::rewrite(&self.local, ledger)?;
        Ok(())
    }

    /// As `save`, and merges the changes into the snapshot, which is all that older program versions read.
    pub fn save_merged(&mut self, ledger: &Ledger) -> io::Result<()> {
        // Quick, so the changes are durable even if the process is killed during the merge.
        let appended = self.saved.as_mut().map(|saved| saved.append(&self.local, ledger));
        if !matches!(appended, Some(Ok(true))) || self.saved.as_ref().is_some_and(|saved| saved.changes_len > 0) {
            self.saved = None;
        }
        self.save(ledger)
    }
}

impl SavedFiles {
    /// Writes all entities. Returns `None` for a catalog that has not been loaded, which must not replace a snapshot.
    fn rewrite(local: &LocalSnapshot, ledger: &Ledger) -> io::Result<Option<Self>> {
        // Read first, so that the entities are not older.
        let instances = ledger.database().borrow().instances.clone();
        let confirmed = ledger.confirmed();
        let (entities, position, revision) = ledger.read(|catalog| {
            (Vec::from_iter(catalog.everything().cloned()), catalog.journal_position(), catalog.revision())
        });
        if revision == Revision::default() {
            return Ok(None);
        }

        // Twice, so that the previous snapshot has no old keys, and can replace a damaged one without losing changes.
        let head = SnapshotHead { revision, confirmed, instances: &instances };
        local.write(head, &entities)?;
        let checksum = local.write(head, &entities)?;
        durable_file::remove(local.changes_path())?;

        let snapshot_len = len_of(local.path());
        let clear_keys = ids_of_clear_keys(entities.iter()).collect();
        let has_old_keys = false;
        Ok(Some(Self {
            position,
            revision,
            instances,
            checksum,
            snapshot_len,
            changes_len: 0,
            clear_keys,
            has_old_keys,
        }))
    }

    /// Appends what has changed. Returns false if all entities have to be written. Can be repeated after an error.
    fn append(&mut self, local: &LocalSnapshot, ledger: &Ledger) -> io::Result<bool> {
        // Read first, so that the entities are not older.
        let instances = ledger.database().borrow().instances.clone();
        let confirmed = ledger.confirmed();
        let (changes, position, revision) = ledger
            .read(|catalog| (catalog.changes_since(&self.position), catalog.journal_position(), catalog.revision()));
        let Some(changes) = changes else { return Ok(false) };
        if changes.is_empty() && revision == self.revision && instances == self.instances {
            return Ok(true);
        }

        if has_erasure(&changes) {
            return Ok(false);
        }

        let record = local.encode_changes(SnapshotHead { revision, confirmed, instances: &instances }, &changes)?;
        let has_old_keys = self.has_old_keys || changes.iter().any(|change| self.clear_keys.contains(&change.id));
        if has_old_keys && changes.iter().any(outdates_clear_keys) || !self.has_room(local, record.len()) {
            return Ok(false);
        }

        self.write(local.changes_path(), record)?;
        self.position = position;
        self.revision = revision;
        self.instances = instances;
        self.has_old_keys = has_old_keys;
        self.clear_keys.extend(ids_of_clear_keys(changes.iter().filter_map(|change| change.entity.as_ref())));
        Ok(true)
    }

    /// Whether a record fits, and neither a failed write nor another program has changed the length of a file.
    fn has_room(&self, local: &LocalSnapshot, record_len: usize) -> bool {
        self.changes_len + record_len as u64 <= CHANGES_LEN_MIN.max(self.snapshot_len / 2)
            && len_of(local.path()) == self.snapshot_len
            && len_of(local.changes_path()) == self.changes_len
    }

    fn write(&mut self, path: &Path, mut bytes: Vec<u8>) -> io::Result<()> {
        if self.changes_len == 0 {
            bytes = [snapshot_changes::header(&self.checksum), bytes].concat();
            durable_file::replace(path, &bytes)?;
        } else {
            appended_file::append_to(path, &bytes, true)?;
        }
        self.changes_len += bytes.len() as u64;
        Ok(())
    }
}

fn ids_of_clear_keys<'a>(entities: impl Iterator<Item = &'a Arc<Entity>>) -> impl Iterator<Item = Uuid> {
    let is_clear = |entity: &&Arc<Entity>| {
        pace::yield_point();
        // The first test spares the parsing of most clear keys.
        entity.kind().has_hashable_key() && !entity.contains(key_hash::PREFIX) || has_clear_key(entity)
    };
    entities.filter(is_clear).map(|entity| entity.id())
}

/// Returns 0 for a file that is missing.
fn len_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |file| file.len())
}
