//! The ledger's state in memory: the catalog, how far the store has confirmed it, and the channels that announce its
//! changes. Each update takes the write lock only briefly; complete configurations are indexed before.
//!
//! With a shared database, peers forward its transactions before this node reads them from the database.
//! `StoreConfirmation` tracks these unconfirmed changes until the database's own log has shown them. If the log lacks
//! them, the catalog has forked (`history`). This is detected even if the revision number of the database has grown
//! beyond the known one.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use tidegate_base::pace;
use tidegate_cluster::core::databases::OwnDatabase;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::{Change, Kind};
use tidegate_proto::frame::Span;
use tidegate_proto::{Revision, VersionVector};
use tokio::sync::{broadcast, watch};
use uuid::Uuid;

use crate::ledger::merge::{MergeState, MergeStep};
use crate::ledger::replacement::{Replacement, contents_of};
use crate::ledger::spans::{self, DecodedSpan};
use crate::{StoreContents, StoreError, StoreUpdates};

/// Maximum number of spans, which are encoded transactions for peers, that wait for a slow receiver. Beyond that the
/// receiver loses the oldest ones and gets `RecvError::Lagged`.
const SPANS_MAX: usize = 1_024;

/// Maximum number of unconfirmed changes. Beyond that the complete contents are read from the database.
const UNCONFIRMED_MAX: usize = 10_000;

/// Maximum number of replacements that wait for a slow receiver; each holds two configurations.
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

/// The catalog, and how its changes are ordered.
pub struct CatalogState {
    pub catalog: Catalog,
    pub write_mode: WriteMode,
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

/// Updates with their indexes already built, so that they can be applied quickly under the lock.
pub enum PreparedUpdates {
    Changes(Vec<Change>, Revision),
    Full(Box<CatalogState>),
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

    /// Applies the updates that the store returned for `position`, unless the catalog has a later revision by now.
    pub fn apply_store_updates(&self, position: StorePosition, updates: PreparedUpdates) -> UpdateOutcome {
        let revision = updates.revision();
        let span = self.span_for(position, &updates);
        let (outcome, previous) = self.write(|state| {
            if revision < position.catalog_revision || state.is_contradicted_by(&updates) {
                return (UpdateOutcome::Forked, None);
            }
            let moved = state.catalog.revision() < revision;
            let previous = moved.then(|| state.apply(updates)).flatten();
            state.confirm(position.confirmed, revision);
            (if moved { UpdateOutcome::Applied } else { UpdateOutcome::Unchanged }, previous)
        });
        // The replaced catalog is dropped after the lock was released.
        if let Some(previous) = previous {
            self.release_replaced(previous, false);
        }
        if outcome == UpdateOutcome::Applied {
            self.announce(position.catalog_revision, span);
        }
        outcome
    }

    /// Applies updates from another source than the store if they are newer than the catalog. Returns whether they
    /// were.
    pub fn apply_if_newer(&self, updates: PreparedUpdates) -> bool {
        let before = self.position().catalog_revision;
        let revision = updates.revision();
        let (moved, previous) = self.write(|state| {
            let moved = state.catalog.revision() < revision;
            let previous = moved.then(|| state.apply(updates)).flatten();
            if moved {
                state.request_full_contents();
            }
            (moved, previous)
        });
        if let Some(previous) = previous {
            self.release_replaced(previous, false);
        }
        if moved {
            self.announce(before, None);
        }
        moved
    }

    /// Replaces the catalog by the contents of the store, even if that lowers the revision. Returns false, and changes
    /// nothing, if `stored` is outdated: this node has meanwhile read a later revision from the store.
    pub fn roll_back(&self, stored: CatalogState) -> bool {
        let previous = self.write(|state| {
            let is_current = state.confirmed() <= stored.catalog.revision();
            is_current.then(|| std::mem::replace(state, stored))
        });
        let Some(previous) = previous else { return false };
        let before = previous.catalog.revision();
        self.database.send_modify(|database| database.rollbacks += 1);
        self.release_replaced(previous, true);
        self.announce(before, None);
        // Wakes the receivers also if the revision is the same.
        self.published.send_modify(|_| ());
        true
    }

    /// Frees a catalog that was replaced as a whole. Reports the replacement if it belongs to another history.
    fn release_replaced(&self, previous: CatalogState, is_rollback: bool) {
        let before = previous.catalog.revision();
        let epoch = self.read(|state| state.catalog.revision().epoch);
        let is_other_history = before != Revision::default() && (is_rollback || before.epoch != epoch);
        if is_other_history && self.replacements.receiver_count() > 0 {
            let before = contents_of(&previous.catalog);
            let after = self.read(|state| contents_of(&state.catalog));
            // Fails only if there is no receiver.
            let _ = self.replacements.send(Arc::new(Replacement { before, after }));
        }
        previous.release();
    }

    /// Applies changes that this node committed to a single-leader store, at the revision that they got.
    pub fn apply_commit(&self, changes: Vec<Change>, revision: Revision) {
        let span = self.has_span_receivers().then(|| spans::from_database(&changes, revision.number - 1, revision));
        let (before, moved) = self.write(|state| {
            let before = state.catalog.revision();
            // A peer may have forwarded this revision already.
            let moved = before < revision;
            if moved {
                state.catalog.apply(&changes, revision);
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
        self.read(|state| match &state.write_mode {
            WriteMode::SingleLeader(confirmation) => {
                let mut numbers: Vec<u64> = confirmation.unconfirmed.iter().map(|(number, ..)| *number).collect();
                numbers.dedup();
                numbers
            }
            WriteMode::MultiLeader(_) => Vec::new(),
        })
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
            PreparedUpdates::Full(state) => state.is_single_leader().then(|| spans::position(state.catalog.revision())),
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

impl CatalogState {
    pub fn new(contents: StoreContents) -> Self {
        let StoreContents { revision, entities, replicated, confirmed } = contents;
        let Some(replicated) = replicated else {
            let confirmed = confirmed.map_or(revision, |confirmed| confirmed.revision);
            let confirmation = StoreConfirmation { confirmed, unconfirmed: Vec::new() };
            return Self {
                catalog: Catalog::of(entities, revision),
                write_mode: WriteMode::SingleLeader(confirmation),
            };
        };
        let (merge, changes) = MergeState::new(replicated);
        let catalog = Catalog::from_stamped(changes, merge.vector.revision());
        Self { catalog, write_mode: WriteMode::MultiLeader(Box::new(merge)) }
    }

    fn release(self) {
        self.catalog.release();
    }

    /// Returns the version vector of the catalog.
    pub fn vector(&self) -> VersionVector {
        match &self.write_mode {
            WriteMode::SingleLeader(_) => VersionVector::of_database(self.catalog.revision()),
            WriteMode::MultiLeader(merge) => merge.vector.clone(),
        }
    }

    /// Returns the latest revision that was read from the store.
    fn confirmed(&self) -> Revision {
        match &self.write_mode {
            WriteMode::SingleLeader(confirmation) => confirmation.confirmed,
            WriteMode::MultiLeader(_) => self.catalog.revision(),
        }
    }

    pub fn is_single_leader(&self) -> bool {
        matches!(self.write_mode, WriteMode::SingleLeader(_))
    }

    /// Whether `updates` lack changes that peers had forwarded as changes of the store. The store then has another
    /// history.
    fn is_contradicted_by(&self, updates: &PreparedUpdates) -> bool {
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

    /// Applies updates. Returns the previous state if it was replaced as a whole. Changes that are already applied do
    /// no harm, because each contains the complete entity.
    fn apply(&mut self, updates: PreparedUpdates) -> Option<CatalogState> {
        match updates {
            PreparedUpdates::Changes(changes, revision) => {
                self.catalog.apply(&changes, revision);
                None
            }
            PreparedUpdates::Full(state) => Some(std::mem::replace(self, *state)),
        }
    }

    /// Records that the store has confirmed all changes from `after` to `revision`. An outdated confirmation has no
    /// effect.
    fn confirm(&mut self, after: Revision, revision: Revision) {
        let WriteMode::SingleLeader(confirmation) = &mut self.write_mode else { return };
        if after <= confirmation.confirmed && confirmation.confirmed < revision {
            confirmation.confirmed = revision;
            confirmation.unconfirmed.retain(|(number, ..)| *number > revision.number);
        }
    }

    /// Requests the store's complete contents next, because changes of the catalog can no longer be confirmed one by
    /// one.
    fn request_full_contents(&mut self) {
        let WriteMode::SingleLeader(confirmation) = &mut self.write_mode else { return };
        confirmation.confirmed = Revision::default();
        confirmation.unconfirmed.clear();
    }

    /// Applies a transaction of the shared database, if it follows on the catalog's revision.
    fn apply_span(&mut self, span: DecodedSpan) {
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
        self.catalog.apply(&changes, Revision::new(span.epoch, span.upto));
        if confirmation.unconfirmed.len() > UNCONFIRMED_MAX {
            self.request_full_contents();
        }
    }
}

impl PreparedUpdates {
    pub fn new(updates: StoreUpdates) -> Self {
        match updates {
            StoreUpdates::Changes { changes, revision } => Self::Changes(changes, revision),
            StoreUpdates::Full(contents) => Self::Full(Box::new(CatalogState::new(contents))),
        }
    }

    /// Like `new`, but indexes complete contents on a background thread.
    pub async fn prepare(updates: StoreUpdates) -> Result<Self, StoreError> {
        match updates {
            StoreUpdates::Changes { .. } => Ok(Self::new(updates)),
            StoreUpdates::Full(_) => {
                let indexing = pace::run_in_background(|| Self::new(updates)).await;
                indexing.map_err(|error| StoreError::Broken(format!("the configuration cannot be indexed: {error}")))
            }
        }
    }

    fn revision(&self) -> Revision {
        match self {
            Self::Changes(_, revision) => *revision,
            Self::Full(state) => state.catalog.revision(),
        }
    }
}
