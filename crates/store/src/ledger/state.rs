//! The ledger's state in memory: the catalog behind its lock, and the channels that announce its changes. Each update
//! is one step under the write lock; complete configurations are decoded and sorted before.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use tidegate_cluster::core::databases::OwnDatabase;
use tidegate_entity::Change;
use tidegate_entity::catalog::Catalog;
use tidegate_proto::Revision;
use tidegate_proto::frame::Span;
use tokio::sync::{broadcast, watch};

use crate::known_entities::KnownEntities;
use crate::ledger::catalog_state::{CatalogState, PreparedUpdates, WriteMode};
use crate::ledger::comparison::{in_catalog_order, is_worth_rebuilding};
use crate::ledger::merge::MergeStep;
use crate::ledger::replacement::{Replacement, contents_of};
use crate::ledger::spans::{self, DecodedSpan};
use crate::{MergeCommit, StoreContents};

/// Maximum number of spans, which are encoded transactions for peers, that wait for a slow receiver. Beyond that the
/// receiver loses the oldest ones and gets `RecvError::Lagged`.
const SPANS_MAX: usize = 1_024;

/// Maximum number of replacements that wait for a slow receiver; each holds two lists of all entities.
const REPLACEMENTS_MAX: usize = 2;

/// The catalog, and the channels for its revision and for the changes that led there.
pub struct LedgerState {
    state: RwLock<CatalogState>,
    /// The revision of the catalog.
    published: watch::Sender<Revision>,
    /// The transactions for peers.
    spans: broadcast::Sender<Arc<Span>>,
    /// Number of times that another epoch was adopted since the start.
    epochs_adopted: AtomicU64,
    replacements: broadcast::Sender<Arc<Replacement>>,
    /// The shared database, as this node has read it.
    pub database: watch::Sender<OwnDatabase>,
}

/// The state of the catalog at the time of a request to the store.
#[derive(Clone, Copy, Debug)]
pub struct StorePosition {
    /// The revision after which the store's changes are requested.
    pub confirmed: Revision,
    /// The revision of the catalog.
    pub catalog_revision: Revision,
}

/// The effect of updates from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateOutcome {
    Unchanged,
    Applied,
    /// The store lacks changes that the catalog contains.
    Forked,
}

impl LedgerState {
    pub fn new(contents: StoreContents) -> Self {
        let state = CatalogState::new(contents);
        Self {
            published: watch::Sender::new(state.catalog.revision()),
            state: RwLock::new(state),
            spans: broadcast::Sender::new(SPANS_MAX),
            epochs_adopted: AtomicU64::new(0),
            replacements: broadcast::Sender::new(REPLACEMENTS_MAX),
            database: watch::Sender::default(),
        }
    }

    pub fn read<T>(&self, read: impl FnOnce(&CatalogState) -> T) -> T {
        read(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Removes all entities, and tells nobody.
    pub fn clear(&self) {
        let empty = CatalogState::new(StoreContents::default());
        let before = std::mem::replace(&mut *self.state.write().unwrap_or_else(PoisonError::into_inner), empty);
        drop(before);
    }

    pub fn revisions(&self) -> watch::Receiver<Revision> {
        self.published.subscribe()
    }

    pub fn spans(&self) -> broadcast::Receiver<Arc<Span>> {
        self.spans.subscribe()
    }

    pub(crate) fn replacements(&self) -> broadcast::Receiver<Arc<Replacement>> {
        self.replacements.subscribe()
    }

    pub fn epochs_adopted(&self) -> u64 {
        self.epochs_adopted.load(Ordering::Relaxed)
    }

    /// Returns the position for the next request to the store.
    pub fn position(&self) -> StorePosition {
        self.read(|state| StorePosition { confirmed: state.confirmed(), catalog_revision: state.catalog.revision() })
    }

    /// Returns the access to the catalog's entities, which does not keep the catalog alive.
    pub fn known_entities(self: &Arc<Self>) -> KnownEntities {
        let state = Arc::downgrade(self);
        KnownEntities::new(move |kind, id| state.upgrade()?.read(|state| state.catalog.get(kind, id).cloned()))
    }

    /// Prepares complete contents for being applied. Call this on a background thread.
    pub fn prepare(&self, contents: StoreContents) -> PreparedUpdates {
        let count = self.read(|state| state.catalog.after(None).count());
        if contents.replicated.is_some() || is_worth_rebuilding(count, contents.entities.len()) {
            return PreparedUpdates::Indexed(Box::new(CatalogState::new(contents)));
        }
        let entities = in_catalog_order(contents.entities.into()).into_owned();
        PreparedUpdates::Sorted(entities, contents.revision)
    }

    /// Applies the updates that the store returned for `position`, unless the catalog has a later revision by now.
    pub fn apply_store_updates(&self, position: StorePosition, mut updates: PreparedUpdates) -> UpdateOutcome {
        let revision = updates.revision();
        let span = self.span_for(position, &updates);
        let mut replaced = None;
        let outcome = self.write(|state| {
            if revision < position.catalog_revision || state.is_contradicted_by(&updates) {
                return UpdateOutcome::Forked;
            }
            let moved = state.catalog.revision() < revision;
            if moved {
                replaced = self.replaced_by_epoch(state, &updates);
                state.apply(&mut updates);
            }
            state.confirm(position.confirmed, revision);
            if moved { UpdateOutcome::Applied } else { UpdateOutcome::Unchanged }
        });

        updates.release();
        self.report_replaced(replaced);
        if outcome == UpdateOutcome::Applied {
            self.announce(position.catalog_revision, span);
        }
        outcome
    }

    /// Applies updates from another source than the store if they are newer than the catalog. Returns whether they
    /// were.
    pub fn apply_if_newer(&self, mut updates: PreparedUpdates) -> bool {
        let before = self.position().catalog_revision;
        let mut replaced = None;
        let moved = self.write(|state| {
            let moved = state.catalog.revision() < updates.revision();
            if moved {
                replaced = self.replaced_by_epoch(state, &updates);
                state.apply(&mut updates);
                state.request_full_contents();
            }
            moved
        });

        updates.release();
        self.report_replaced(replaced);
        if moved {
            self.announce(before, None);
        }
        moved
    }

    /// Gives the catalog the complete contents of the store, even if that lowers the revision. Returns false, and
    /// changes nothing, if `stored` is outdated: this node has meanwhile read a later revision from the store.
    pub fn roll_back(&self, mut stored: PreparedUpdates) -> bool {
        let mut replaced = None;
        let before = self.write(|state| {
            let before = state.catalog.revision();
            if state.confirmed() > stored.revision() {
                return None;
            }
            replaced = self.contents_to_report(state);
            state.apply(&mut stored);
            Some(before)
        });

        stored.release();
        let Some(before) = before else { return false };
        self.database.send_modify(|database| database.rollbacks += 1);
        self.report_replaced(replaced);
        self.announce(before, None);
        // Wakes the receivers also if the revision is the same.
        self.published.send_modify(|_| ());
        true
    }

    /// Returns the contents to report, if `updates` are the complete contents of another epoch.
    fn replaced_by_epoch(&self, state: &CatalogState, updates: &PreparedUpdates) -> Option<StoreContents> {
        let is_other_history = updates.is_complete() && updates.revision().epoch != state.catalog.revision().epoch;
        if is_other_history { self.contents_to_report(state) } else { None }
    }

    /// Returns the contents of a catalog that another history will replace, unless nobody needs them.
    fn contents_to_report(&self, state: &CatalogState) -> Option<StoreContents> {
        let is_needed = state.catalog.revision() != Revision::default() && self.replacements.receiver_count() > 0;
        is_needed.then(|| contents_of(&state.catalog))
    }

    fn report_replaced(&self, before: Option<StoreContents>) {
        let Some(before) = before else { return };
        let after = self.read(|state| contents_of(&state.catalog));
        // Fails only if there is no receiver.
        let _ = self.replacements.send(Arc::new(Replacement { before, after }));
    }

    /// Applies changes that this node committed to a single-leader store, at the revision that they got.
    pub fn apply_commit(&self, changes: Vec<Change>, revision: Revision) {
        let span = self.has_span_receivers().then(|| spans::from_database(&changes, revision.number - 1, revision));
        let (before, moved) = self.write(|state| {
            let before = state.catalog.revision();
            // A peer may have forwarded this revision already.
            let moved = before < revision;
            if moved {
                state.apply_changes(&changes, revision);
            }
            state.confirm(Revision::new(revision.epoch, revision.number - 1), revision);
            (before, moved)
        });
        if moved {
            self.announce(before, span);
        }
    }

    /// Applies changes that were committed in multi-leader replication. `indexed` is a catalog that already contains
    /// them, if the caller built one.
    pub fn apply_merge(&self, step: MergeStep, indexed: Option<Catalog>) {
        let previous = self.write(|state| {
            let WriteMode::MultiLeader(merge) = &mut state.write_mode else { return None };
            merge.apply(&step);
            match indexed {
                Some(catalog) => Some(std::mem::replace(&mut state.catalog, catalog)),
                None => {
                    state.count_replaced_keys(step.commit.changes.iter().map(|stamped| &stamped.change));
                    step.commit.apply_to(&mut state.catalog);
                    None
                }
            }
        });
        if let Some(previous) = previous {
            previous.release();
        }
        self.announce(Revision::default(), step.span);
    }

    /// Replaces everything by the contents of a ledger that this one is a copy of.
    pub fn replace(&self, contents: StoreContents) {
        let new = CatalogState::new(contents);
        let previous = self.write(|state| std::mem::replace(state, new));
        previous.catalog.release();
        self.announce(Revision::default(), None);
    }

    /// Applies the changes of a ledger that this one is a copy of, in single-leader replication.
    pub(crate) fn copy_changes(&self, changes: &[Change], revision: Revision, confirmed: Revision) {
        self.write(|state| {
            state.apply_changes(changes, revision);
            state.write_mode = WriteMode::confirmed_at(confirmed);
        });
        self.announce(Revision::default(), None);
    }

    /// Like `copy_changes`, in multi-leader replication.
    pub(crate) fn copy_commit(&self, commit: &MergeCommit) {
        self.write(|state| {
            if let WriteMode::MultiLeader(merge) = &mut state.write_mode {
                merge.copy(commit);
            }
            commit.apply_to(&mut state.catalog);
        });
        self.announce(Revision::default(), None);
    }

    /// Applies only the new origin of this process, for a step that commits nothing.
    pub fn apply_writer(&self, step: &MergeStep) {
        self.write(|state| match &mut state.write_mode {
            WriteMode::MultiLeader(merge) => merge.apply_writer(step),
            WriteMode::SingleLeader(_) => {}
        });
    }

    /// Records that the store is an older copy. Returns false if this was recorded before.
    pub fn set_outdated(&self) -> bool {
        self.write(|state| match &mut state.write_mode {
            WriteMode::MultiLeader(merge) => merge.set_outdated(),
            WriteMode::SingleLeader(_) => false,
        })
    }

    /// Returns the numbers of the transactions that peers forwarded and the store has not confirmed yet.
    pub fn unconfirmed(&self) -> Vec<u64> {
        self.read(CatalogState::unconfirmed)
    }

    /// Applies transactions of the shared database that peers forwarded. Those that do not follow on the catalog's
    /// revision are ignored.
    pub fn apply_spans(&self, spans: Vec<DecodedSpan>) {
        let (before, moved) = self.write(|state| {
            let before = state.catalog.revision();
            spans.into_iter().for_each(|span| state.apply_span(span));
            (before, state.catalog.revision() != before)
        });
        if moved {
            self.announce(before, None);
        }
    }

    fn write<T>(&self, step: impl FnOnce(&mut CatalogState) -> T) -> T {
        step(&mut self.state.write().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether the channel for peers has a receiver.
    fn has_span_receivers(&self) -> bool {
        self.spans.receiver_count() > 0
    }

    /// Returns the span that announces updates from the store to peers.
    fn span_for(&self, position: StorePosition, updates: &PreparedUpdates) -> Option<Span> {
        match updates {
            PreparedUpdates::Changes(changes, revision) if self.has_span_receivers() => {
                Some(spans::from_database(changes, position.confirmed.number, *revision))
            }
            PreparedUpdates::Changes(..) => None,
            PreparedUpdates::Sorted(_, revision) => Some(spans::position(*revision)),
            PreparedUpdates::Indexed(state) => {
                state.is_single_leader().then(|| spans::position(state.catalog.revision()))
            }
        }
    }

    /// Publishes the catalog's current revision, and the span if there is one. `before` is the revision before the
    /// update, or the default revision if the epoch cannot have changed.
    fn announce(&self, before: Revision, span: Option<Span>) {
        let catalog_revision = self.read(|state| state.catalog.revision());
        if before != Revision::default() && before.epoch != catalog_revision.epoch {
            self.epochs_adopted.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                %before,
                revision = %catalog_revision,
                "adopted another history of the configuration, such as that of a restored database"
            );
        }
        self.published.send_if_modified(|published| {
            let catalog_revision = self.read(|state| state.catalog.revision());
            std::mem::replace(published, catalog_revision) != catalog_revision
        });
        if let Some(span) = span {
            // Fails only if there is no receiver.
            let _ = self.spans.send(Arc::new(span));
        }
    }
}
