//! The local snapshot: a copy of the configuration under `prefix`, from which a node can start while its store is
//! unreachable.
//!
//! A snapshot is written to a temporary file, synced and renamed, and the previous one is kept. So a crash at any time
//! leaves a complete file, and a damaged current file is replaced by the previous one. The file has the format of
//! `tidegate_proto::Snapshot`, followed by its checksum (`snapshot_checksum`). Later changes are appended to a second
//! file (`snapshot_changes`), which older program versions ignore. All functions block.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_base::durable_file;
use tidegate_base::pace;
use tidegate_base::record;
use tidegate_base::write_watch;
use tidegate_entity::rollout::keys::has_clear_key;
use tidegate_entity::{Change, Entity, Kind};
use tidegate_proto::{
    Revision, SNAPSHOT_LEN_MAX, Snapshot, SnapshotError, SnapshotReader, SnapshotRecord, SnapshotWriter,
};
use uuid::Uuid;

use crate::known_entities::KnownEntities;
use crate::snapshot_checksum::{ChecksumReader, ChecksumWriter, FileEnding};
use crate::{ConfirmedRevision, StoreContents, snapshot_changes};

/// Kind name of the record that holds the confirmed revision: its id is the fingerprint and its text the revision.
/// Older program versions skip the record.
const CONFIRMED_REVISION: &str = "(anchor)";

/// Kind name of the records with the instances of the database (`Store::instance`), newest first. The text is the
/// decimal number. Older program versions skip these records, too.
const INSTANCE: &str = "(instance)";

/// Number of bytes that are copied between two syncs, so that a long copy does not count as a hanging write.
const COPY_LEN: u64 = 16 << 20;

/// Paths of the files of one store: the current and the previous snapshot, and the changes.
#[derive(Clone, Debug)]
pub struct LocalSnapshot {
    current: PathBuf,
    previous: PathBuf,
    changes: PathBuf,
    /// Identifies the store that the snapshots belong to.
    origin: String,
}

/// The state of a catalog apart from its entities.
#[derive(Clone, Copy)]
pub(crate) struct SnapshotHead<'a> {
    pub revision: Revision,
    pub confirmed: Option<ConfirmedRevision>,
    pub instances: &'a [u64],
}

/// One snapshot file, with the changes that were applied to it.
#[derive(Default)]
struct SnapshotFile {
    origin: String,
    contents: StoreContents,
    instances: Vec<u64>,
    checksum: Vec<u8>,
    len: u64,
    /// As in `IntactFiles`.
    has_old_keys: bool,
}

/// Loaded files to which a saver can append: none has a defect, and the previous snapshot is a copy of the current one.
pub struct IntactFiles {
    pub(crate) checksum: Vec<u8>,
    pub(crate) snapshot_len: u64,
    /// 0 if there is no file of changes.
    pub(crate) changes_len: u64,
    /// Whether a file has a clear API key that a later change has replaced or deleted.
    pub(crate) has_old_keys: bool,
}

/// The files of another store. They can still be loaded after a saver has replaced them.
pub struct ForeignSnapshot {
    file: File,
    changes: Vec<u8>,
}

/// The result of loading a snapshot.
#[derive(Debug, Default)]
pub struct LoadedSnapshot {
    /// `None`: there is no readable snapshot.
    pub contents: Option<StoreContents>,
    /// Why files were skipped, one message per file.
    pub skipped: Vec<String>,
}

impl LocalSnapshot {
    /// Uses the files `NAME.snapshot`, `NAME.snapshot.previous` and `NAME.changes` in `directory`. `origin` identifies
    /// the store, such as `postgres://HOST:PORT/DATABASE`; snapshots with another origin are skipped.
    pub fn new(directory: &Path, name: &str, origin: impl Into<String>) -> Self {
        let file = |suffix: &str| directory.join(format!("{name}.snapshot{suffix}"));
        let changes = directory.join(format!("{name}.changes"));
        Self { current: file(""), previous: file(".previous"), changes, origin: origin.into() }
    }

    /// Returns the path of the current snapshot.
    pub(crate) fn path(&self) -> &Path {
        &self.current
    }

    pub(crate) fn changes_path(&self) -> &Path {
        &self.changes
    }

    /// Loads the current snapshot, or the previous one if the current one cannot be read, with the changes that follow
    /// it. Also returns the instances of the database.
    pub fn load_with_instances(&self) -> (LoadedSnapshot, Vec<u64>) {
        let (found, instances, _) = self.load_to_resume();
        (found, instances)
    }

    /// Like `load_with_instances`. Also returns the files, if `SnapshotSaver::resume` can continue them.
    pub fn load_to_resume(&self) -> (LoadedSnapshot, Vec<u64>, Option<IntactFiles>) {
        let mut found = LoadedSnapshot::default();
        let previous = File::open(&self.previous).and_then(|file| FileEnding::of(&file)).ok();
        for (path, copy) in [(&self.current, previous.as_ref()), (&self.previous, None)] {
            match File::open(path).and_then(|file| read(&file, copy, Some(&self.origin), &KnownEntities::default())) {
                Ok(mut file) if file.origin == self.origin => {
                    let mut intact = None;
                    match self.read_changes().and_then(|changes| file.apply_changes(&changes).map(|()| changes)) {
                        Ok(changes) => intact = copy.and_then(|copy| file.with_copy(copy, &changes)),
                        Err(error) => found.skipped.push(format!("the rest of {}: {error}", self.changes.display())),
                    }
                    found.contents = Some(file.contents);
                    return (found, file.instances, intact);
                }
                Ok(SnapshotFile { origin, .. }) => {
                    found.skipped.push(format!("{}: it belongs to {origin}, not to {}", path.display(), self.origin));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => found.skipped.push(format!("{}: {error}", path.display())),
            }
        }
        (found, Vec::new(), None)
    }

    /// Loads the current snapshot if it belongs to another store.
    pub fn load_foreign(&self) -> Option<StoreContents> {
        self.open_foreign()?.load(&KnownEntities::default())
    }

    /// Opens the current snapshot if it belongs to another store. Decodes none of its entities.
    pub fn open_foreign(&self) -> Option<ForeignSnapshot> {
        let file = File::open(&self.current).ok()?;
        let origin = read(&file, None, Some(&self.origin), &KnownEntities::default()).ok()?.origin;
        (origin != self.origin).then(|| ForeignSnapshot { file, changes: self.read_changes().unwrap_or_default() })
    }

    /// Whether there is a current snapshot of this store. Reads only the beginning of the file, which has the origin.
    pub fn exists(&self) -> bool {
        let mut beginning = Vec::new();
        let origin = self.origin.as_bytes();
        let read = File::open(&self.current).and_then(|file| file.take(1024).read_to_end(&mut beginning));
        read.is_ok() && beginning.windows(origin.len().max(1)).any(|bytes| bytes == origin)
    }

    /// Saves a snapshot without a confirmed revision.
    pub fn save_entities(&self, revision: Revision, entities: &[Arc<Entity>]) -> io::Result<()> {
        self.write(SnapshotHead { revision, confirmed: None, instances: &[] }, entities).map(drop)
    }

    /// Saves the contents and the instances of the database as the current snapshot, which is durable when this
    /// function returns.
    pub fn save_with_instances(&self, contents: &StoreContents, instances: &[u64]) -> io::Result<()> {
        let head = SnapshotHead { revision: contents.revision, confirmed: contents.confirmed, instances };
        self.write(head, &contents.entities).map(drop)
    }

    /// Replaces the current snapshot. Returns its checksum.
    pub(crate) fn write(&self, head: SnapshotHead<'_>, entities: &[Arc<Entity>]) -> io::Result<Vec<u8>> {
        let mut checksum = Vec::new();
        let write = |file: &mut File| {
            checksum = self.write_entities(file, head, entities)?;
            // The current snapshot keeps its name until the new one is on the disk.
            file.sync_all()?;
            match fs::rename(&self.current, &self.previous) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            }
        };
        durable_file::replace_with(&self.current, write)?;
        Ok(checksum)
    }

    /// Makes the previous snapshot a copy of the current one. A crash may leave a part of it, which a start does not
    /// use.
    pub(crate) fn copy_to_previous(&self) -> io::Result<()> {
        write_watch::watch(&self.current, || {
            let current = File::open(&self.current)?;
            match fs::remove_file(&self.previous) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }

            let mut previous = File::options().write(true).create_new(true).mode(0o600).open(&self.previous)?;
            while io::copy(&mut (&current).take(COPY_LEN), &mut previous)? > 0 {
                previous.sync_all()?;
                write_watch::note_progress(&self.current);
            }
            Ok(())
        })
    }

    /// Returns the record for the file of changes.
    pub(crate) fn encode_changes(&self, head: SnapshotHead<'_>, changes: &[Change]) -> io::Result<Vec<u8>> {
        let mut message = Vec::new();
        let states = changes.iter().map(|change| (change.kind, change.id, change.entity.as_deref()));
        self.encode(&mut message, head, states, 0)?;
        Ok(record::frame(&message))
    }

    /// Returns the content of the file of changes; empty if there is none.
    fn read_changes(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match File::open(&self.changes) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => _ = file?.take(SNAPSHOT_LEN_MAX as u64).read_to_end(&mut bytes)?,
        }
        Ok(bytes)
    }

    /// Writes a snapshot of `entities` to `file`, and returns its SHA-256.
    fn write_entities(&self, file: &File, head: SnapshotHead<'_>, entities: &[Arc<Entity>]) -> io::Result<Vec<u8>> {
        let mut checksummed = ChecksumWriter::new(file, &self.current);
        let mut buffered = pace::yielding_writer(&mut checksummed);
        let states = entities.iter().map(|entity| (entity.kind(), entity.id(), Some(&**entity)));
        self.encode(&mut buffered, head, states, 1)?;
        buffered.flush()?;
        drop(buffered);
        checksummed.finish()
    }

    /// `later` is the number of records that the caller adds.
    fn encode<'a>(
        &self,
        out: &mut impl Write,
        head: SnapshotHead<'_>,
        states: impl ExactSizeIterator<Item = (Kind, Uuid, Option<&'a Entity>)>,
        later: usize,
    ) -> io::Result<()> {
        let SnapshotHead { revision, confirmed, instances } = head;
        let text = confirmed.map(|confirmed| confirmed.revision.to_string()).unwrap_or_default();
        let confirmed = confirmed.map(|confirmed| SnapshotRecord {
            kind: CONFIRMED_REVISION,
            id: *confirmed.fingerprint.as_bytes(),
            text: &text,
        });
        let count = states.len() + usize::from(confirmed.is_some()) + instances.len() + later;
        let mut pieces = SnapshotWriter::begin(out, &self.origin, revision, count).map_err(io::Error::other)?;
        if let Some(confirmed) = confirmed {
            pieces.add(&confirmed).map_err(io::Error::other)?;
        }
        for text in instances.iter().map(u64::to_string) {
            pieces.add(&SnapshotRecord { kind: INSTANCE, id: [0; 16], text: &text }).map_err(io::Error::other)?;
        }
        for (kind, id, entity) in states {
            let text = entity.map(Entity::text).unwrap_or_default();
            pieces
                .add(&SnapshotRecord { kind: kind.name, id: *id.as_bytes(), text: &text })
                .map_err(io::Error::other)?;
        }
        Ok(())
    }
}

impl ForeignSnapshot {
    /// Loads the contents, with the `known` entities in place of equal ones.
    pub fn load(&self, known: &KnownEntities) -> Option<StoreContents> {
        let mut file = read(&self.file, None, None, known).ok()?;
        // If the file of changes is damaged, those before the damage still apply.
        let _ = file.apply_changes(&self.changes);
        Some(file.contents)
    }
}

impl SnapshotFile {
    /// Decodes the records of a snapshot, or only its header if it has another origin than `wanted`.
    fn decode(
        input: &mut io::Take<impl Read>,
        wanted: Option<&str>,
        known: &KnownEntities,
    ) -> Result<Self, SnapshotError> {
        let reader = SnapshotReader::begin(input)?;
        let mut file = Self { origin: reader.origin.clone(), ..Self::default() };
        file.contents.revision = reader.revision;
        if wanted.is_some_and(|wanted| wanted != file.origin) {
            return Ok(file);
        }

        reader.for_each(|record| {
            if !file.take_head(&record) {
                file.contents.entities.extend(entity(&record).map(|entity| known.reuse(entity)));
            }
        })?;
        Ok(file)
    }

    /// Returns `None` if a rewrite was interrupted. The other files may then have what it should have removed.
    fn with_copy(&self, previous: &FileEnding, changes: &[u8]) -> Option<IntactFiles> {
        let is_copy = previous.len == self.len && previous.sha256 == self.checksum;
        let follows = changes.is_empty() || changes.starts_with(&snapshot_changes::header(&self.checksum));

        (is_copy && follows).then(|| IntactFiles {
            checksum: self.checksum.clone(),
            snapshot_len: self.len,
            changes_len: changes.len() as u64,
            has_old_keys: self.has_old_keys,
        })
    }

    /// Applies a record that is no entity. Returns false for all others.
    fn take_head(&mut self, record: &SnapshotRecord<'_>) -> bool {
        match record.kind {
            CONFIRMED_REVISION => self.contents.confirmed = confirmed(record),
            INSTANCE => self.instances.extend(record.text.parse::<u64>().ok()),
            _ => return false,
        }
        true
    }

    /// Applies the changes in `content` that follow this snapshot, up to the first defect.
    fn apply_changes(&mut self, content: &[u8]) -> io::Result<()> {
        let mut latest: BTreeMap<_, Option<Arc<Entity>>> = BTreeMap::new();
        let result = snapshot_changes::records(content, &self.checksum).into_iter().try_for_each(|message| {
            let changes = Snapshot::decode(message.map_err(damaged)?).map_err(|error| damaged(&error.to_string()))?;
            self.contents.revision = changes.revision;
            self.contents.confirmed = None;
            self.instances.clear();
            for record in changes.records {
                if !self.take_head(&record) {
                    let replaced = latest.insert((record.id, record.kind), entity(&record)).flatten();
                    self.has_old_keys |= replaced.is_some_and(|old| has_clear_key(&old));
                }
            }
            Ok(())
        });

        let entities = &mut self.contents.entities;
        let is_replaced =
            |entity: &mut Arc<Entity>| latest.contains_key(&(*entity.id().as_bytes(), entity.kind().name));
        for old in entities.extract_if(.., is_replaced) {
            self.has_old_keys |= has_clear_key(&old);
        }
        entities.extend(latest.into_values().flatten());
        result
    }
}

/// Reads a snapshot as a stream. `copy` is the ending of another file that may be a copy of it. The further arguments are
/// those of `SnapshotFile::decode`.
fn read(
    file: &File,
    copy: Option<&FileEnding>,
    wanted: Option<&str>,
    known: &KnownEntities,
) -> io::Result<SnapshotFile> {
    let ending = FileEnding::of(file)?;
    let mut input = ChecksumReader::new(file, &ending, copy == Some(&ending))?;
    let decoded = SnapshotFile::decode(&mut input, wanted, known);

    // A wrong checksum explains an error of the decoder, so it is reported first.
    io::copy(&mut input, &mut io::sink())?;
    if !input.into_inner().matches() {
        return Err(damaged("the checksum does not match"));
    }
    let decoded = decoded.map_err(|error| damaged(&error.to_string()))?;
    Ok(SnapshotFile { checksum: ending.sha256, len: ending.len, ..decoded })
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_owned())
}

/// Decodes the record of the confirmed revision.
fn confirmed(record: &SnapshotRecord<'_>) -> Option<ConfirmedRevision> {
    Some(ConfirmedRevision { revision: record.text.parse().ok()?, fingerprint: Uuid::from_bytes(record.id) })
}

/// Decodes an entity. Returns `None` if its kind name or its document is not valid.
fn entity(record: &SnapshotRecord<'_>) -> Option<Arc<Entity>> {
    let entity = Entity::from_text(Kind::named_or_unknown(record.kind)?, record.text)?;
    (entity.id() == Uuid::from_bytes(record.id)).then(|| Arc::new(entity))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use aws_lc_rs::digest;

    use super::*;

    fn sha256(bytes: &[u8]) -> digest::Digest {
        digest::digest(&digest::SHA256, bytes)
    }

    fn service(number: u128) -> Arc<Entity> {
        let text = format!(r#"{{"id":"{}","host":"é"}}"#, Uuid::from_u128(number));
        Arc::new(Entity::from_text(Kind::SERVICES, &text).unwrap())
    }

    fn with_two_snapshots(directory: &Path) -> LocalSnapshot {
        let local = LocalSnapshot::new(directory, "config", "here");
        local.save_entities(Revision::new(1, 1), &[service(1)]).unwrap();
        local.save_entities(Revision::new(1, 2), &[service(1), service(2)]).unwrap();
        local
    }

    #[test]
    fn the_latest_snapshot_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let found = with_two_snapshots(directory.path()).load();
        assert_eq!(found.skipped, [""; 0]);
        let contents = found.contents.unwrap();
        assert_eq!((contents.revision, contents.entities), (Revision::new(1, 2), vec![service(1), service(2)]));
    }

    #[test]
    fn the_confirmed_revision_and_the_instances_are_saved() {
        let directory = tempfile::tempdir().unwrap();
        let local = LocalSnapshot::new(directory.path(), "config", "here");
        let confirmed = Some(ConfirmedRevision { revision: Revision::new(1, 7), fingerprint: Uuid::from_u128(9) });
        let contents =
            StoreContents { revision: Revision::new(1, 8), entities: vec![service(1)], confirmed, replicated: None };
        local.save_with_instances(&contents, &[u64::MAX, 3]).unwrap();
        let (found, instances) = local.load_with_instances();
        let found = found.contents.unwrap();
        assert_eq!(instances, [u64::MAX, 3]);
        assert_eq!(
            (found.revision, found.entities, found.confirmed),
            (contents.revision, contents.entities, confirmed)
        );
    }

    #[test]
    fn the_stored_sample_with_instances_is_read() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases/with-instances.snapshot");
        let file = read(&File::open(path).unwrap(), None, None, &KnownEntities::default()).unwrap();
        assert_eq!(file.instances, [3_504_289_725_025_012_451, 3_225_809_543_526_943_334]);
        assert_eq!((file.contents.revision, file.contents.entities.len()), (Revision::new(3, 4), 4));
    }

    #[test]
    fn the_stored_sample_with_a_crc_is_written_and_each_damaged_byte_of_it_is_noticed() {
        let directory = tempfile::tempdir().unwrap();
        let local = LocalSnapshot::new(directory.path(), "config", "here");
        local.save_entities(Revision::new(1, 1), &[service(1)]).unwrap();
        local.copy_to_previous().unwrap();
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases/with-crc.snapshot");
        let sample = fs::read(sample).unwrap();
        assert_eq!(fs::read(&local.current).unwrap(), sample);
        assert!(local.load_to_resume().2.is_some());

        for at in 0..sample.len() {
            let mut damaged = sample.clone();
            damaged[at] ^= 4;
            fs::write(&local.current, damaged).unwrap();
            let (found, _, intact) = local.load_to_resume();
            assert_eq!(found.contents.unwrap().entities, [service(1)]);
            assert!(intact.is_none() && found.skipped[0].contains("checksum"), "byte {at}");
        }
    }

    #[test]
    fn a_missing_snapshot_is_not_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let found = LocalSnapshot::new(directory.path(), "config", "here").load();
        assert!(found.contents.is_none() && found.skipped.is_empty());
    }

    #[test]
    fn a_damaged_snapshot_is_replaced_by_the_previous_one() {
        let check = |damage: &dyn Fn(&mut Vec<u8>), reason: &str| {
            let directory = tempfile::tempdir().unwrap();
            let local = with_two_snapshots(directory.path());
            let mut bytes = fs::read(&local.current).unwrap();
            damage(&mut bytes);
            fs::write(&local.current, bytes).unwrap();
            let found = local.load();
            assert_eq!(found.contents.unwrap().revision, Revision::new(1, 1), "{reason}");
            assert!(found.skipped.len() == 1 && found.skipped[0].contains(reason), "{:?}", found.skipped);
        };
        check(&|bytes| bytes[20] ^= 1, "checksum");
        check(&|bytes| bytes.truncate(40), "checksum");
        check(&|bytes| bytes.clear(), "too short");
        check(&|bytes| bytes.extend(b"more"), "checksum");
        check(
            &|bytes| {
                bytes[0] = 99;
                let len = bytes.len() - digest::SHA256_OUTPUT_LEN;
                let checksum = sha256(&bytes[..len]);
                bytes[len..].copy_from_slice(checksum.as_ref());
            },
            "format 99",
        );
    }

    #[test]
    fn a_crash_between_the_renames_leaves_the_previous_snapshot() {
        let directory = tempfile::tempdir().unwrap();
        let local = with_two_snapshots(directory.path());
        fs::rename(&local.current, &local.previous).unwrap();
        let found = local.load();
        assert_eq!(found.contents.unwrap().revision, Revision::new(1, 2));
        local.save_entities(Revision::new(1, 3), &[]).unwrap();
        assert_eq!(local.load().contents.unwrap().revision, Revision::new(1, 3));
    }

    #[test]
    fn a_snapshot_of_another_store_is_skipped() {
        let directory = tempfile::tempdir().unwrap();
        with_two_snapshots(directory.path());
        let found = LocalSnapshot::new(directory.path(), "config", "elsewhere").load();
        assert!(found.contents.is_none());
        assert_eq!(found.skipped.len(), 2);
    }

    #[test]
    fn unknown_kinds_are_kept_and_invalid_records_skipped() {
        let directory = tempfile::tempdir().unwrap();
        let local = LocalSnapshot::new(directory.path(), "config", "here");
        let text = r#"{"id":"00000000-0000-0000-0000-000000000001"}"#;
        let id = *Uuid::from_u128(1).as_bytes();
        let records = vec![
            SnapshotRecord { kind: "newer_things", id, text },
            SnapshotRecord { kind: "no kind", id, text },
            SnapshotRecord { kind: "services", id, text },
            SnapshotRecord { kind: "routes", id: [9; 16], text },
        ];
        let bytes = Snapshot { origin: "here", revision: Revision::new(1, 1), records }.encode().unwrap();
        fs::write(&local.current, [&bytes, sha256(&bytes).as_ref()].concat()).unwrap();
        let entities = local.load().contents.unwrap().entities;
        local.save_entities(Revision::new(1, 2), &entities).unwrap();
        let kinds = local.load().contents.unwrap().entities.iter().map(|entity| entity.kind().name).collect::<Vec<_>>();
        assert_eq!(kinds, ["newer_things", "services"]);
    }
}
