//! The local snapshot: a copy of the configuration under `prefix`, from which a node can start while its store is
//! unreachable.
//!
//! A snapshot is written to a temporary file, synced and renamed, and the previous one is kept. So a crash at any time
//! leaves a complete file, and a damaged current file is replaced by the previous one. The file has the format of
//! `tidegate_proto::Snapshot`, followed by its SHA-256. Later changes are appended to a second file
//! (`snapshot_changes`), which older program versions ignore. All functions block.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest;
use tidegate_base::durable_file;
use tidegate_base::pace;
use tidegate_base::record;
use tidegate_base::write_watch;
use tidegate_entity::{Change, Entity, Kind};
use tidegate_proto::{Revision, SNAPSHOT_LEN_MAX, Snapshot, SnapshotRecord, SnapshotWriter};
use uuid::Uuid;

use crate::{ConfirmedRevision, StoreContents, snapshot_changes};

/// Kind name of the record that holds the confirmed revision: its id is the fingerprint and its text the revision.
/// Older program versions skip the record.
const CONFIRMED_REVISION: &str = "(anchor)";

/// Kind name of the records with the instances of the database (`Store::instance`), newest first. The text is the
/// decimal number. Older program versions skip these records, too.
const INSTANCE: &str = "(instance)";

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

/// Writes a file and computes its checksum.
struct ChecksummedFile<'a> {
    file: &'a mut File,
    path: &'a Path,
    checksum: digest::Context,
}

/// One snapshot file.
struct SnapshotFile {
    origin: String,
    contents: StoreContents,
    instances: Vec<u64>,
    checksum: Vec<u8>,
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
        let mut found = LoadedSnapshot::default();
        for path in [&self.current, &self.previous] {
            match read(path) {
                Ok(mut file) if file.origin == self.origin => {
                    if let Err(error) = file.apply_changes(&self.changes) {
                        found.skipped.push(format!("the rest of {}: {error}", self.changes.display()));
                    }
                    found.contents = Some(file.contents);
                    return (found, file.instances);
                }
                Ok(SnapshotFile { origin, .. }) => {
                    found.skipped.push(format!("{}: it belongs to {origin}, not to {}", path.display(), self.origin));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => found.skipped.push(format!("{}: {error}", path.display())),
            }
        }
        (found, Vec::new())
    }

    /// Loads the current snapshot if it belongs to another store.
    pub fn load_foreign(&self) -> Option<StoreContents> {
        let mut file = read(&self.current).ok().filter(|file| file.origin != self.origin)?;
        // The changes before a defect are applied.
        let _ = file.apply_changes(&self.changes);
        Some(file.contents)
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
            file.write_all(&checksum)?;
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

    /// Returns the record for the file of changes.
    pub(crate) fn encode_changes(&self, head: SnapshotHead<'_>, changes: &[Change]) -> io::Result<Vec<u8>> {
        let mut message = Vec::new();
        let states = changes.iter().map(|change| (change.kind, change.id, change.entity.as_deref()));
        self.encode(&mut message, head, states)?;
        Ok(record::frame(&message))
    }

    /// Returns the checksum of the written bytes.
    fn write_entities(&self, file: &mut File, head: SnapshotHead<'_>, entities: &[Arc<Entity>]) -> io::Result<Vec<u8>> {
        let mut checksummed =
            ChecksummedFile { file, path: &self.current, checksum: digest::Context::new(&digest::SHA256) };
        let mut buffered = pace::yielding_writer(&mut checksummed);
        self.encode(&mut buffered, head, entities.iter().map(|entity| (entity.kind(), entity.id(), Some(&**entity))))?;
        buffered.flush()?;
        drop(buffered);
        Ok(checksummed.checksum.finish().as_ref().to_vec())
    }

    fn encode<'a>(
        &self,
        out: &mut impl Write,
        head: SnapshotHead<'_>,
        states: impl ExactSizeIterator<Item = (Kind, Uuid, Option<&'a Entity>)>,
    ) -> io::Result<()> {
        let SnapshotHead { revision, confirmed, instances } = head;
        let text = confirmed.map(|confirmed| confirmed.revision.to_string()).unwrap_or_default();
        let confirmed = confirmed.map(|confirmed| SnapshotRecord {
            kind: CONFIRMED_REVISION,
            id: *confirmed.fingerprint.as_bytes(),
            text: &text,
        });
        let count = states.len() + usize::from(confirmed.is_some()) + instances.len();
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

impl SnapshotFile {
    /// Applies the changes in the file at `path` that follow this snapshot, up to the first defect.
    fn apply_changes(&mut self, path: &Path) -> io::Result<()> {
        let content = match read_bounded(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            content => content?,
        };

        let mut latest = BTreeMap::new();
        let result = snapshot_changes::records(&content, &self.checksum).into_iter().try_for_each(|message| {
            let changes = Snapshot::decode(message.map_err(damaged)?).map_err(|error| damaged(&error.to_string()))?;
            self.contents.revision = changes.revision;
            self.contents.confirmed = changes.records.iter().find_map(confirmed);
            self.instances = instances(&changes);
            for record in changes.records {
                latest.insert((record.kind, record.id), record);
            }
            Ok(())
        });

        let entities = &mut self.contents.entities;
        entities.retain(|entity| !latest.contains_key(&(entity.kind().name, *entity.id().as_bytes())));
        entities.extend(latest.values().filter_map(entity).map(Arc::new));
        result
    }
}

fn read(path: &Path) -> io::Result<SnapshotFile> {
    let bytes = read_bounded(path)?;
    let split = bytes.len().checked_sub(digest::SHA256_OUTPUT_LEN).ok_or_else(|| damaged("too short"))?;
    let (bytes, checksum) = bytes.split_at(split);
    if sha256(bytes).as_ref() != checksum {
        return Err(damaged("the checksum does not match"));
    }
    let snapshot = Snapshot::decode(bytes).map_err(|error| damaged(&error.to_string()))?;
    let confirmed = snapshot.records.iter().find_map(confirmed);
    let entities = snapshot.records.iter().filter_map(entity).map(Arc::new).collect();
    let contents = StoreContents { revision: snapshot.revision, entities, confirmed, replicated: None };
    let origin = snapshot.origin.to_owned();
    Ok(SnapshotFile { origin, contents, instances: instances(&snapshot), checksum: checksum.to_vec() })
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(SNAPSHOT_LEN_MAX as u64 + 64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_owned())
}

fn instances(snapshot: &Snapshot<'_>) -> Vec<u64> {
    let records = snapshot.records.iter().filter(|record| record.kind == INSTANCE);
    records.filter_map(|record| record.text.parse().ok()).collect()
}

impl Write for ChecksummedFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.checksum.update(&bytes[..written]);
        write_watch::note_progress(self.path);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Decodes the record of the confirmed revision; `None` for other records.
fn confirmed(record: &SnapshotRecord<'_>) -> Option<ConfirmedRevision> {
    let revision = record.text.parse().ok().filter(|_| record.kind == CONFIRMED_REVISION)?;
    Some(ConfirmedRevision { revision, fingerprint: Uuid::from_bytes(record.id) })
}

/// Decodes an entity. Returns `None` if its kind name or its document is not valid.
fn entity(record: &SnapshotRecord<'_>) -> Option<Entity> {
    Entity::from_text(Kind::named_or_unknown(record.kind)?, record.text)
        .filter(|entity| entity.id() == Uuid::from_bytes(record.id))
}

fn sha256(bytes: &[u8]) -> digest::Digest {
    digest::digest(&digest::SHA256, bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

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
        let file =
            read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases/with-instances.snapshot")).unwrap();
        assert_eq!(file.instances, [3_504_289_725_025_012_451, 3_225_809_543_526_943_334]);
        assert_eq!((file.contents.revision, file.contents.entities.len()), (Revision::new(3, 4), 4));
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
