//! The catalog, how far the store has confirmed it, and the updates that change it.
//!
//! With a shared database, peers forward its transactions before this node reads them from the database.
//! `StoreConfirmation` tracks these unconfirmed changes until the database's own log has shown them. If the log lacks
//! them, the catalog has forked (`history`). This is detected even if the revision number of the database has grown
//! beyond the known one.

use std::collections::HashSet;
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::rollout::keys::{has_clear_key, may_have_key};
use tidegate_entity::{Change, Entity, Kind};
use tidegate_proto::{Revision, VersionVector};
use uuid::Uuid;

use crate::ledger::comparison::changes_to;
use crate::ledger::merge::MergeState;
use crate::ledger::spans::DecodedSpan;
use crate::{StoreContents, StoreUpdates};

/// Maximum number of unconfirmed changes. Beyond that the complete contents are read from the database.
const UNCONFIRMED_MAX: usize = 10_000;

/// The catalog, with the replication state that decides between concurrent writes.
pub struct CatalogState {
    pub catalog: Catalog,
    pub write_mode: WriteMode,
    /// Number of times that a change has replaced or deleted an entity with a clear API key. Older files may have the
    /// key.
    pub replaced_keys: u64,
}

/// How concurrent changes of an entity are resolved.
pub enum WriteMode {
    /// Single-leader replication: one store orders all transactions.
    SingleLeader(StoreConfirmation),
    /// Multi-leader replication: every node accepts writes, and the latest timestamp wins.
    MultiLeader(Box<MergeState>),
}

/// How far the store has confirmed the catalog.
pub struct StoreConfirmation {
    /// The latest revision that was read from the store. The default revision: read the complete contents next.
    pub confirmed: Revision,
    /// Changes that peers forwarded after `confirmed`: number, kind and id.
    unconfirmed: Vec<(u64, Kind, Uuid)>,
}

/// Updates in a form that can be applied quickly under the lock.
pub enum PreparedUpdates {
    Changes(Vec<Change>, Revision),
    /// All entities in catalog order. Only their differences from the catalog are applied.
    Sorted(Vec<Arc<Entity>>, Revision),
    /// All entities with their indexes, which replace the catalog.
    Indexed(Box<CatalogState>),
}

impl CatalogState {
    pub fn new(contents: StoreContents) -> Self {
        let StoreContents { revision, entities, replicated, confirmed } = contents;
        let Some(replicated) = replicated else {
            let confirmed = confirmed.map_or(revision, |confirmed| confirmed.revision);
            let catalog = Catalog::of(entities, revision);
            return Self { catalog, write_mode: WriteMode::confirmed_at(confirmed), replaced_keys: 0 };
        };
        drop(entities);
        let (merge, changes) = MergeState::new(replicated);
        let catalog = Catalog::from_stamped(changes, merge.vector.revision());
        Self { catalog, write_mode: WriteMode::MultiLeader(Box::new(merge)), replaced_keys: 0 }
    }

    /// Returns the version vector of the catalog.
    pub fn vector(&self) -> VersionVector {
        match &self.write_mode {
            WriteMode::SingleLeader(_) => VersionVector::of_database(self.catalog.revision()),
            WriteMode::MultiLeader(merge) => merge.vector.clone(),
        }
    }

    /// Returns the latest revision that was read from the store.
    pub fn confirmed(&self) -> Revision {
        match &self.write_mode {
            WriteMode::SingleLeader(confirmation) => confirmation.confirmed,
            WriteMode::MultiLeader(_) => self.catalog.revision(),
        }
    }

    /// Returns the numbers of the transactions that peers forwarded and the store has not confirmed yet.
    pub fn unconfirmed(&self) -> Vec<u64> {
        let WriteMode::SingleLeader(confirmation) = &self.write_mode else { return Vec::new() };
        let mut numbers: Vec<u64> = confirmation.unconfirmed.iter().map(|(number, ..)| *number).collect();
        numbers.dedup();
        numbers
    }

    pub fn is_single_leader(&self) -> bool {
        matches!(self.write_mode, WriteMode::SingleLeader(_))
    }

    /// Whether `updates` lack changes that peers had forwarded as changes of the store. The store then has another
    /// history.
    pub fn is_contradicted_by(&self, updates: &PreparedUpdates) -> bool {
        let (WriteMode::SingleLeader(confirmation), PreparedUpdates::Changes(changes, revision)) =
            (&self.write_mode, updates)
        else {
            return false;
        };
        let mut expected = confirmation.unconfirmed.iter().filter(|(number, ..)| *number <= revision.number).peekable();
        if expected.peek().is_none() || confirmation.confirmed.epoch != revision.epoch {
            return false;
        }
        let known: HashSet<_> = changes.iter().map(|change| (change.kind, change.id)).collect();
        expected.any(|(_, kind, id)| !known.contains(&(*kind, *id)))
    }

    /// Applies updates, and leaves in them what the caller should free after it has released the lock. Changes that are
    /// already applied do no harm, because each contains the complete entity.
    pub fn apply(&mut self, updates: &mut PreparedUpdates) {
        match updates {
            PreparedUpdates::Changes(changes, revision) => self.apply_changes(changes, *revision),
            PreparedUpdates::Sorted(entities, revision) => {
                // Compared under the lock, because peers may have sent changes while the entities were read.
                let changes = changes_to(&self.catalog, entities.iter());
                self.apply_changes(&changes, *revision);
                self.write_mode = WriteMode::confirmed_at(*revision);
            }
            PreparedUpdates::Indexed(state) => std::mem::swap(self, &mut **state),
        }
    }

    pub fn apply_changes(&mut self, changes: &[Change], revision: Revision) {
        self.count_replaced_keys(changes.iter());
        self.catalog.apply(changes, revision);
    }

    /// Updates `replaced_keys` for changes that the catalog does not have yet.
    pub fn count_replaced_keys<'a>(&mut self, changes: impl Iterator<Item = &'a Change>) {
        for change in changes.filter(|change| may_have_key(change.kind)) {
            let replaced = self.catalog.get(change.kind, change.id).filter(|old| Some(*old) != change.entity.as_ref());
            self.replaced_keys += u64::from(replaced.is_some_and(|old| has_clear_key(old)));
        }
    }

    /// Records that the store has confirmed all changes from `after` to `revision`. An outdated confirmation has no
    /// effect.
    pub fn confirm(&mut self, after: Revision, revision: Revision) {
        let WriteMode::SingleLeader(confirmation) = &mut self.write_mode else { return };
        if after <= confirmation.confirmed && confirmation.confirmed < revision {
            confirmation.confirmed = revision;
            confirmation.unconfirmed.retain(|(number, ..)| *number > revision.number);
        }
    }

    /// Requests the store's complete contents next, because changes of the catalog can no longer be confirmed one by
    /// one.
    pub fn request_full_contents(&mut self) {
        let WriteMode::SingleLeader(confirmation) = &mut self.write_mode else { return };
        confirmation.confirmed = Revision::default();
        confirmation.unconfirmed.clear();
    }

    /// Applies a transaction of the shared database, if it follows on the catalog's revision.
    pub fn apply_span(&mut self, span: DecodedSpan) {
        let catalog_revision = self.catalog.revision();
        let fits = span.epoch == catalog_revision.epoch
            && span.after <= catalog_revision.number
            && catalog_revision.number < span.upto;
        let WriteMode::SingleLeader(confirmation) = &mut self.write_mode else { return };
        if !fits || !span.origin.is_empty() {
            return;
        }
        let changes: Vec<_> = span.changes.into_iter().map(|stamped| stamped.change).collect();
        // For a span that begins before `confirmed`, it is unknown which of its changes the database has already
        // confirmed.
        if confirmation.confirmed != Revision::default() && confirmation.confirmed.number <= span.after {
            confirmation.unconfirmed.extend(changes.iter().map(|change| (span.upto, change.kind, change.id)));
        }
        if confirmation.unconfirmed.len() > UNCONFIRMED_MAX {
            self.request_full_contents();
        }
        self.apply_changes(&changes, Revision::new(span.epoch, span.upto));
    }
}

impl WriteMode {
    pub(crate) fn confirmed_at(confirmed: Revision) -> Self {
        Self::SingleLeader(StoreConfirmation { confirmed, unconfirmed: Vec::new() })
    }
}

impl PreparedUpdates {
    /// Indexes complete contents on the calling thread, whatever the catalog has.
    pub fn new(updates: StoreUpdates) -> Self {
        match updates {
            StoreUpdates::Changes { changes, revision } => Self::Changes(changes, revision),
            StoreUpdates::Full(contents) => Self::Indexed(Box::new(CatalogState::new(contents))),
        }
    }

    pub fn revision(&self) -> Revision {
        match self {
            Self::Changes(_, revision) | Self::Sorted(_, revision) => *revision,
            Self::Indexed(state) => state.catalog.revision(),
        }
    }

    /// Whether the updates are a complete configuration.
    pub fn is_complete(&self) -> bool {
        !matches!(self, Self::Changes(..))
    }

    /// Frees the updates in small steps.
    pub fn release(self) {
        match self {
            Self::Changes(..) => {}
            Self::Sorted(entities, _) => pace::drop_all(entities),
            Self::Indexed(state) => state.catalog.release(),
        }
    }
}
