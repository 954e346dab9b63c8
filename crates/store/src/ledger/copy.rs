//! Copies a ledger to another process while it changes. A successor thus loads the configuration before it owns the
//! node's files.
//!
//! The first update has all entities, and each later one has those that have changed. An update is a line of JSON with
//! its head, and one with each record. It passes between releases, so members can only be added.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_base::pace;
use tidegate_cluster::core::registers::{Presence, Registers};
use tidegate_cluster::core::writer;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::{Change, Entity, Kind, StampedChange};
use tidegate_proto::{Revision, Stamp, VersionVector};
use uuid::Uuid;

use crate::ledger::catalog_state::{CatalogState, WriteMode};
use crate::ledger::{Ledger, spans};
use crate::{ConfirmedRevision, MergeCommit, ReplicatedContents, StoreContents};

/// Writes the updates for one copy.
#[derive(Default)]
pub struct LedgerCopier {
    /// The position after the last update.
    position: Option<JournalPosition>,
}

#[derive(Serialize, Deserialize)]
struct UpdateHead {
    /// Whether the records replace all entities.
    is_complete: bool,
    records: usize,
    revision: Revision,
    /// The members of a `ConfirmedRevision`.
    confirmed: Option<(Revision, Uuid)>,
    instances: Vec<u64>,
    /// In multi-leader replication: the origin of the copied process, and the counts of its version vector.
    replicated: Option<(String, BTreeMap<String, u64>)>,
}

/// Kind, id, stamp and document. In multi-leader replication, a record without a document is a tombstone, and one that
/// also lacks the stamp is removed for good.
type UpdateRecord<'a> = (Cow<'a, str>, Uuid, Option<(u64, u64, Cow<'a, str>)>, Option<String>);

/// The entities of an update, as pointers that were taken under the catalog's lock.
enum CopiedEntities {
    /// In order of kind and id.
    All(Vec<Arc<Entity>>, Option<Registers>),
    Changed(Vec<(Change, Option<Stamp>)>),
}

impl LedgerCopier {
    /// Writes what the copy lacks. Blocks.
    pub fn write_update(&mut self, ledger: &Ledger, out: &mut impl Write) -> io::Result<()> {
        // Read first, so that the entities are not older.
        let instances = ledger.database().borrow().instances.clone();
        let confirmed = ledger.confirmed().map(|confirmed| (confirmed.revision, confirmed.fingerprint));
        let (head, entities) = ledger.state.read(|state| {
            let entities = CopiedEntities::since(self.position.as_ref(), state);
            self.position = Some(state.catalog.journal_position());
            let head = UpdateHead {
                is_complete: matches!(entities, CopiedEntities::All(..)),
                records: entities.len(),
                revision: state.catalog.revision(),
                confirmed,
                instances,
                replicated: match &state.write_mode {
                    WriteMode::SingleLeader(_) => None,
                    WriteMode::MultiLeader(merge) => Some((merge.origin().to_owned(), merge.vector.counts.clone())),
                },
            };
            (head, entities)
        });

        write_line(out, &head)?;
        entities.write(out)?;
        out.flush()
    }
}

impl Ledger {
    /// Frees the catalog of a process that has handed the node over. Later writes fail.
    pub async fn drop_entities(&self) {
        self.waiting.close();
        let _no_writer = self.write_lock.lock().await;
        self.state.clear();
    }

    /// Applies an update of a `LedgerCopier`. Changes only the memory, because the store has these changes. Blocks.
    pub fn read_update(&self, input: &mut impl BufRead) -> io::Result<()> {
        let mut line = String::new();
        let head: UpdateHead = read_line(input, &mut line)?;
        let mut changes = Vec::with_capacity(head.records);
        for _ in 0..head.records {
            changes.push(self.decode(read_line(input, &mut line)?)?);
        }

        let confirmed = head.confirmed.map(|(revision, fingerprint)| ConfirmedRevision { revision, fingerprint });
        let revision = head.revision;
        let replicated =
            head.replicated.map(|(origin, counts)| (origin, VersionVector { epoch: revision.epoch, counts }));
        match (replicated, head.is_complete) {
            (None, true) => {
                let entities = changes.into_iter().filter_map(|(change, _)| change.entity).collect();
                self.state.replace(StoreContents { revision, entities, confirmed, replicated: None });
            }
            (None, false) => {
                let changes = Vec::from_iter(changes.into_iter().map(|(change, _)| change));
                self.state.copy_changes(&changes, revision, confirmed.map_or(revision, |it| it.revision));
            }
            (Some((origin, vector)), true) => {
                let next_origin = writer::successor(&origin, writer::first_random());
                let changes = commit_of(changes, vector.clone()).changes;
                let replicated = Some(ReplicatedContents { origin, next_origin, vector, changes });
                self.state.replace(StoreContents { revision, replicated, ..StoreContents::default() });
            }
            (Some((_, vector)), false) => self.state.copy_commit(&commit_of(changes, vector)),
        }

        if let Some(confirmed) = confirmed {
            self.store.restore_fingerprint(confirmed.revision, confirmed.fingerprint);
        }
        self.restore_instances(head.instances);
        Ok(())
    }

    fn decode(&self, (kind, id, stamp, text): UpdateRecord<'_>) -> io::Result<(Change, Option<Stamp>)> {
        let change = match text {
            Some(text) => spans::decode_entity(&kind, id, &text),
            None => Kind::named_or_unknown(&kind).map(|kind| Change { kind, id, entity: None }),
        };
        let mut change = change.ok_or_else(|| io::Error::other(format!("cannot read the entity {id} of {kind}")))?;
        change.entity = change.entity.map(|entity| self.known.reuse(entity));
        Ok((change, stamp.map(|(epoch, time, origin)| Stamp { epoch, time, origin: origin.into_owned() })))
    }
}

impl CopiedEntities {
    fn since(position: Option<&JournalPosition>, state: &CatalogState) -> Self {
        let registers = match &state.write_mode {
            WriteMode::SingleLeader(_) => None,
            WriteMode::MultiLeader(merge) => Some(&merge.registers),
        };
        let Some(changes) = position.and_then(|position| state.catalog.changes_since(position)) else {
            return Self::All(state.catalog.after(None).cloned().collect(), registers.cloned());
        };

        let with_stamp = |change: Change| {
            let stamp = registers.and_then(|registers| registers.stamp_of(change.kind.name, change.id.as_bytes()));
            (change, stamp)
        };
        Self::Changed(changes.into_iter().map(with_stamp).collect())
    }

    /// Returns the number of records.
    fn len(&self) -> usize {
        match self {
            Self::All(entities, None) => entities.len(),
            Self::All(_, Some(registers)) => registers.len(),
            Self::Changed(changes) => changes.len(),
        }
    }

    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let mut write = |kind: &str, id: Uuid, stamp: Option<(u64, u64, &str)>, entity: Option<&Arc<Entity>>| {
            write_line(out, &(kind, id, stamp, entity.map(|entity| entity.text())))
        };
        match self {
            Self::All(entities, None) => {
                entities.iter().try_for_each(|entity| write(entity.kind().name, entity.id(), None, Some(entity)))
            }
            Self::All(entities, Some(registers)) => registers.iter_after(None).try_for_each(|entry| {
                let id = Uuid::from_bytes(*entry.id);
                let found = entities.binary_search_by(|it| (it.kind().name, it.id()).cmp(&(entry.kind, id)));
                let entity = found.ok().map(|at| &entities[at]);
                // An entity without a document must not become a tombstone.
                let is_whole = entity.is_some() == (entry.presence == Presence::Present);
                write(entry.kind, id, is_whole.then_some((entry.epoch, entry.time, entry.origin)), entity)
            }),
            Self::Changed(changes) => changes.iter().try_for_each(|(change, stamp)| {
                let stamp = stamp.as_ref().map(|stamp| (stamp.epoch, stamp.time, stamp.origin.as_str()));
                write(change.kind.name, change.id, stamp, change.entity.as_ref())
            }),
        }
    }
}

/// Returns the commit that has led to these changes in multi-leader replication.
fn commit_of(records: Vec<(Change, Option<Stamp>)>, vector: VersionVector) -> MergeCommit {
    let mut purged = Vec::new();
    let stamped = records.into_iter().filter_map(|(change, stamp)| {
        if stamp.is_none() {
            purged.push((change.kind.name.to_owned(), *change.id.as_bytes()));
        }
        Some(StampedChange { change, stamp: stamp? })
    });
    MergeCommit { changes: stamped.collect(), purged, origin: None, vector }
}

fn write_line(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    pace::yield_point();
    serde_json::to_writer(&mut *out, value)?;
    out.write_all(b"\n")
}

fn read_line<'a, T: Deserialize<'a>>(input: &mut impl BufRead, line: &'a mut String) -> io::Result<T> {
    line.clear();
    input.read_line(line)?;
    // The parser's error can quote a secret.
    serde_json::from_str(line).map_err(|_| io::Error::other("the copy of the configuration is incomplete"))
}
