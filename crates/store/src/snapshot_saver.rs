//! Keeps a local snapshot current, at a cost that follows the changes and not the number of entities.
//!
//! Changes are appended to a file beside the snapshot, also to the one that a start has loaded. All entities are
//! written if there are no intact files, when the catalog's journal lacks changes, when the changes have grown large,
//! and when the disk may have the clear text of an API key that was hashed, or a name that was erased. All functions
//! block.

use std::io;
use std::path::Path;

use tidegate_base::{appended_file, durable_file};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::erasure::search::has_erasure;
use tidegate_entity::rollout::keys::outdates_clear_keys;
use tidegate_proto::Revision;

use crate::ledger::Ledger;
use crate::local_snapshot::{IntactFiles, LocalSnapshot, SnapshotHead};
use crate::{ConfirmedRevision, snapshot_changes};

/// The changes may have half as many bytes as the snapshot, within these bounds. A start reads them into memory.
const CHANGES_LEN_MIN: u64 = 256 << 10;
const CHANGES_LEN_MAX: u64 = 16 << 20;

/// The only writer of a local snapshot.
pub struct SnapshotSaver {
    local: LocalSnapshot,
    /// `None` if the next save has to write all entities.
    saved: Option<SavedFiles>,
}

/// What the disk has.
struct SavedFiles {
    files: IntactFiles,
    point: LedgerPoint,
}

/// The state of a ledger at one moment, apart from its entities.
struct LedgerPoint {
    position: JournalPosition,
    revision: Revision,
    confirmed: Option<ConfirmedRevision>,
    instances: Vec<u64>,
    /// As in `CatalogState`.
    replaced_keys: u64,
}

impl SnapshotSaver {
    /// Does not access the disk.
    pub fn new(local: LocalSnapshot) -> Self {
        Self { local, saved: None }
    }

    /// Continues the files from which `ledger` was created. Call this before anything changes the ledger.
    pub fn resume(local: LocalSnapshot, files: IntactFiles, ledger: &Ledger) -> Self {
        let (point, ()) = LedgerPoint::read(ledger, |_| ());
        Self { local, saved: Some(SavedFiles { files, point }) }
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
        if !matches!(appended, Some(Ok(true))) || self.saved.as_ref().is_some_and(|saved| saved.files.changes_len > 0) {
            self.saved = None;
        }
        self.save(ledger)
    }
}

impl SavedFiles {
    /// Writes all entities. Returns `None` for a catalog that has not been loaded, which must not replace a snapshot.
    fn rewrite(local: &LocalSnapshot, ledger: &Ledger) -> io::Result<Option<Self>> {
        let (point, entities) = LedgerPoint::read(ledger, |catalog| Vec::from_iter(catalog.everything().cloned()));
        if point.revision == Revision::default() {
            return Ok(None);
        }

        let checksum = local.write(point.head(), &entities)?;
        // So the previous snapshot has no old keys, and can replace a damaged one without losing changes.
        local.copy_to_previous()?;
        durable_file::remove(local.changes_path())?;

        let files = IntactFiles { checksum, snapshot_len: len_of(local.path()), changes_len: 0, has_old_keys: false };
        Ok(Some(Self { files, point }))
    }

    /// Appends what has changed. Returns false if all entities have to be written. Can be repeated after an error.
    fn append(&mut self, local: &LocalSnapshot, ledger: &Ledger) -> io::Result<bool> {
        let (point, changes) = LedgerPoint::read(ledger, |catalog| catalog.changes_since(&self.point.position));
        let Some(changes) = changes else { return Ok(false) };
        if changes.is_empty() && point.starts_like(&self.point) {
            return Ok(true);
        }

        let has_old_keys = self.files.has_old_keys || point.replaced_keys != self.point.replaced_keys;
        if has_erasure(&changes) || has_old_keys && changes.iter().any(outdates_clear_keys) {
            return Ok(false);
        }

        let record = local.encode_changes(point.head(), &changes)?;
        if !self.has_room(local, record.len()) {
            return Ok(false);
        }

        self.write(local.changes_path(), record)?;
        self.files.has_old_keys = has_old_keys;
        self.point = point;
        Ok(true)
    }

    /// Whether a record fits, and neither a failed write nor another program has changed the length of a file.
    fn has_room(&self, local: &LocalSnapshot, record_len: usize) -> bool {
        let IntactFiles { snapshot_len, changes_len, .. } = self.files;
        changes_len + record_len as u64 <= (snapshot_len / 2).clamp(CHANGES_LEN_MIN, CHANGES_LEN_MAX)
            && len_of(local.path()) == snapshot_len
            && len_of(local.changes_path()) == changes_len
    }

    fn write(&mut self, path: &Path, mut bytes: Vec<u8>) -> io::Result<()> {
        if self.files.changes_len == 0 {
            bytes = [snapshot_changes::header(&self.files.checksum), bytes].concat();
            durable_file::replace(path, &bytes)?;
        } else {
            appended_file::append_to(path, &bytes, true)?;
        }
        self.files.changes_len += bytes.len() as u64;
        Ok(())
    }
}

impl LedgerPoint {
    /// Returns the present point, and what `read` finds in the catalog at that point.
    fn read<T>(ledger: &Ledger, read: impl FnOnce(&Catalog) -> T) -> (Self, T) {
        // Read first, so that the entities are not older.
        let instances = ledger.database().borrow().instances.clone();
        let confirmed = ledger.confirmed();
        ledger.state.read(|state| {
            let position = state.catalog.journal_position();
            let revision = state.catalog.revision();
            let point = Self { position, revision, confirmed, instances, replaced_keys: state.replaced_keys };
            (point, read(&state.catalog))
        })
    }

    fn head(&self) -> SnapshotHead<'_> {
        SnapshotHead { revision: self.revision, confirmed: self.confirmed, instances: &self.instances }
    }

    /// Whether a start from either point does about the same. A later confirmed revision spares it only a few changes,
    /// but without any it reads all entities from the database.
    fn starts_like(&self, other: &Self) -> bool {
        let reads_all = |point: &Self| point.confirmed.is_some_and(|it| it.revision == Revision::default());
        self.revision == other.revision && self.instances == other.instances && reads_all(self) == reads_all(other)
    }
}

/// Returns 0 for a file that is missing.
fn len_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |file| file.len())
}
