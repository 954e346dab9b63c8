//! Replication of the ledger: applies changes from peers, and provides this node's changes to them.
//!
//! With a shared database, the changes of peers are already in the database, so they are only applied to the catalog,
//! in order. With multi-leader replication they are merged by timestamp and written to this node's store before they
//! become visible.

use std::sync::Arc;

use tidegate_base::pace;
use tidegate_cluster::core::registers::{Presence, Registers};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityRecord, Span};
use tokio::sync::broadcast;
use uuid::Uuid;

use crate::StoreError;
use crate::ledger::catalog_state::{CatalogState, WriteMode};
use crate::ledger::comparison::is_worth_rebuilding;
use crate::ledger::merge::{MergeState, MergeStep};
use crate::ledger::peers::Peers;
use crate::ledger::spans::DecodedSpan;
use crate::ledger::state::LedgerState;
use crate::ledger::{Ledger, Turn, spans};

/// Spans with more changes than this are decoded on a background thread.
const INLINE_MAX: usize = 100;

/// Up to this number of changes are always applied to the current catalog, under its lock.
const LOCKED_MAX: usize = 1_000;

impl Ledger {
    /// Returns the version vector: all transactions up to it are contained in the catalog.
    pub fn vector(&self) -> VersionVector {
        self.state.read(CatalogState::vector)
    }

    /// Returns a channel with all transactions that were committed on this node or that `catch_up` read from the store,
    /// in order. A receiver that is too slow loses the oldest ones (`RecvError::Lagged`); peers then detect the gap by
    /// the version vector.
    ///
    /// A span with `after == upto` and no changes announces only a position. It is sent instead of a transaction that
    /// is too long for a frame, and after the complete contents were read from the store. Peers then have to request
    /// the complete contents.
    pub fn spans(&self) -> broadcast::Receiver<Arc<Span>> {
        self.state.spans()
    }

    /// Returns how often this node has adopted another history, such as that of a restored database, since it started.
    pub fn epochs_adopted(&self) -> u64 {
        self.state.epochs_adopted()
    }

    /// Applies transactions of peers, in the given order. Transactions that are already known, that follow on a missing
    /// one, or that belong to another epoch are ignored. Returns this node's version vector afterwards.
    pub async fn apply_spans(&self, spans: Vec<Span>) -> Result<VersionVector, StoreError> {
        let count = spans.iter().flat_map(|span| &span.changes).map(|it| spans::weight(it.text.as_deref())).sum();
        let is_single_leader = self.state.read(CatalogState::is_single_leader);
        let plugins = self.document_check().filter(|_| !is_single_leader);
        let decode = move || spans.into_iter().map(|span| spans::decode(span, plugins.as_ref())).collect::<Vec<_>>();
        let decoded = run_sized(count, decode).await?;
        decoded.iter().filter(|span| span.rejected > 0).for_each(|span| self.log_rejected(span));
        if is_single_leader {
            self.state.apply_spans(decoded);
            return Ok(self.vector());
        }
        let now_ms = self.peers.cluster_ms();
        self.merge_changes(|merge, _| Some(merge.remote_spans(decoded, now_ms))).await
    }

    /// Returns the state of the other members, which the cluster layer updates.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns records of all entities and tombstones, in order of kind and id, after the position `after`: as many as
    /// fit in `size_max` bytes, but at least one. Also returns whether these were the last ones.
    pub fn records(&self, after: Option<(String, [u8; 16])>, size_max: usize) -> (Vec<EntityRecord>, bool) {
        let after = after.as_ref().map(|(kind, id)| (kind.as_str(), id));
        self.state.read(|catalog_state| match &catalog_state.write_mode {
            WriteMode::SingleLeader(_) => {
                let after = after.map(|(kind, id)| (kind, Uuid::from_bytes(*id)));
                fitting(catalog_state.catalog.after(after).map(|entity| spans::encode_entity(entity)), size_max)
            }
            WriteMode::MultiLeader(merge) => {
                fitting(stamped_records(&merge.registers, &catalog_state.catalog, after), size_max)
            }
        })
    }

    /// Returns the plugins with which documents of peers are validated. `None` while the cluster has several versions
    /// of tidegate, because a newer version may allow more.
    pub(super) fn document_check(&self) -> Option<Plugins> {
        self.peers.has_one_version().then(self.plugins)
    }

    fn log_rejected(&self, span: &DecodedSpan) {
        tracing::error!(
            member = self.peers.sender(&span.origin, span.upto),
            origin = span.origin,
            entities = span.rejected,
            "a member sent invalid entities: they are left out"
        );
    }

    /// Commits the changes that `decide` returns, in a writing transaction.
    pub(super) async fn merge_changes(
        &self,
        decide: impl FnOnce(&MergeState, &Catalog) -> Option<MergeStep>,
    ) -> Result<VersionVector, StoreError> {
        let (write_lock, group) = self.begin(Turn::for_replacing()).await?;
        let step = self.state.read(|catalog_state| match &catalog_state.write_mode {
            WriteMode::MultiLeader(merge) => Ok(decide(merge, &catalog_state.catalog)),
            WriteMode::SingleLeader(_) => {
                Err(StoreError::Broken("the store does not support multi-leader replication".into()))
            }
        });
        let Some(step) = step? else { return Ok(self.vector()) };
        if step.commit.vector == self.vector() {
            self.state.apply_writer(&step);
            return Ok(step.commit.vector);
        }
        let state = self.state.clone();
        // Runs in a separate task, so that the commit completes even if the caller does not wait any more.
        let settle = async move {
            let _write_lock = write_lock;
            group.transaction.merge(step.commit.clone()).await?;
            let is_rebuilt = outgrows_catalog(&state, step.commit.changes.len());
            let new_catalog = if is_rebuilt { Some(rebuilt_catalog(&state, &step).await?) } else { None };
            state.apply_merge(step, new_catalog);
            Ok(())
        };
        let settled = tokio::spawn(settle).await;
        self.track_reachability(settled.unwrap_or_else(|panic| Err(StoreError::Broken(panic.to_string()))))?;
        Ok(self.vector())
    }
}

/// Whether this number of changes is applied to a new catalog, because the current one has far fewer entities.
fn outgrows_catalog(state: &LedgerState, changes: usize) -> bool {
    if changes <= LOCKED_MAX {
        return false;
    }
    let count = state.read(|catalog_state| catalog_state.catalog.after(None).take(changes).count());
    is_worth_rebuilding(count, count + changes)
}

/// Returns a new catalog with the changes of a step. Built in the background, so that readers do not wait. The caller
/// holds the write lock, so the current catalog does not change meanwhile.
async fn rebuilt_catalog(state: &LedgerState, step: &MergeStep) -> Result<Catalog, StoreError> {
    let entities = state.read(|catalog_state| catalog_state.catalog.stamped());
    let commit = step.commit.clone();
    let index = move || {
        let mut catalog = Catalog::from_stamped(entities, commit.vector.revision());
        commit.apply_to(&mut catalog);
        catalog
    };
    run_sized(usize::MAX, index).await
}

/// Returns the records of all entities and tombstones in the order of kind and id, beginning after the position
/// `after`. An entity without a document in the catalog is left out, so that peers never receive an empty one.
fn stamped_records<'a>(
    registers: &'a Registers,
    catalog: &'a Catalog,
    after: Option<(&'a str, &'a [u8; 16])>,
) -> impl Iterator<Item = EntityRecord> + 'a {
    registers.iter_after(after).filter_map(|entry| {
        let entity = catalog.named(entry.kind, Uuid::from_bytes(*entry.id));
        (entity.is_some() == (entry.presence == Presence::Present)).then(|| spans::encode_register(&entry, entity))
    })
}

/// Returns as many records as fit in `size_max` bytes, but at least one, and whether these were all.
fn fitting(records: impl Iterator<Item = EntityRecord>, size_max: usize) -> (Vec<EntityRecord>, bool) {
    let mut fitting = Vec::new();
    let mut size = 0;
    for record in records {
        size += record.size();
        if size > size_max && !fitting.is_empty() {
            return (fitting, false);
        }
        fitting.push(record);
    }
    (fitting, true)
}

/// Runs `work`, on a background thread if `count` exceeds `INLINE_MAX`.
pub(super) async fn run_sized<T: Send + 'static>(
    count: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, StoreError> {
    if count <= INLINE_MAX {
        return Ok(work());
    }
    pace::run_in_background(work).await.map_err(|panic| StoreError::Broken(panic.to_string()))
}
