//! Keeps the catalog on the history of this node's database: applies what the store returns, and resolves forks.
//!
//! A fork is a catalog with changes that the database lacks. Only what this node has read itself starts a new epoch:
//!
//! | the changes came from | the database is | result |
//! |---|---|---|
//! | the database | any instance | The store starts a new epoch, which replaces the configuration on all nodes |
//! | peers | another instance than before | The same: a restore or a failover has lost the changes |
//! | peers | the same instance, or the first | A rollback: this node drops the changes, and writes nothing |
//!
//! `tidegate_cluster::core::databases` explains instances.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use tidegate_cluster::core::databases::{INSTANCES_MAX, OwnDatabase, ReadStatus};
use tidegate_entity::Change;
use tidegate_proto::Revision;
use tokio::sync::{broadcast, watch};

use crate::known_entities::has_same_document;
use crate::ledger::catalog_state::PreparedUpdates;
use crate::ledger::comparison::in_catalog_order;
use crate::ledger::replacement::{Replacement, contents_of, differences};
use crate::ledger::replicate::run_sized;
use crate::ledger::state::{LedgerState, StorePosition, UpdateOutcome};
use crate::ledger::{Ledger, history_unstable};
use crate::{StoreContents, StoreError, StoreUpdates};

impl Ledger {
    /// Applies all changes that the store has and this node lacks. Returns whether there were any.
    pub async fn catch_up(&self) -> Result<bool, StoreError> {
        let result = self.track_reachability(self.read_store().await);
        if result.is_err() {
            self.set_status(ReadStatus::Unreachable);
        }
        result
    }

    /// Whether this node exchanges configuration with a connected peer, because both use the same PostgreSQL database.
    /// False while that is not known.
    pub fn shares_database_with(&self, peer: &str) -> bool {
        self.peers.shares_database(peer)
    }

    /// Returns a channel with the state of this node's database.
    pub fn database(&self) -> watch::Receiver<OwnDatabase> {
        self.state.database.subscribe()
    }

    /// Returns the number of rollbacks. Each may have changed the catalog without changing its revision.
    pub fn rollbacks(&self) -> u64 {
        self.state.database.borrow().rollbacks
    }

    /// Sets the instances that an earlier process has saved in the local snapshot.
    pub fn restore_instances(&self, mut instances: Vec<u64>) {
        instances.truncate(INSTANCES_MAX);
        self.state.database.send_modify(|database| database.instances = instances);
    }

    /// Returns a channel with each replacement of the catalog by another history.
    pub fn replacements(&self) -> broadcast::Receiver<Arc<Replacement>> {
        self.state.replacements()
    }

    /// Applies the updates that the store returned for `position`. After `UpdateOutcome::Forked`, call `resolve_fork`
    /// and read again.
    pub(super) async fn take_updates(
        &self,
        position: StorePosition,
        updates: StoreUpdates,
    ) -> Result<UpdateOutcome, StoreError> {
        let instance = self.store.instance();
        let is_other_instance = self.has_other_instance();
        if is_other_instance {
            self.set_status(ReadStatus::Changing);
        }
        let outcome = match updates {
            StoreUpdates::Changes { changes, revision } => {
                // Only another instance may have used a revision number twice.
                if is_other_instance && self.differs_at(revision, &changes) {
                    return Ok(UpdateOutcome::Forked);
                }
                self.state.apply_store_updates(position, PreparedUpdates::Changes(changes, revision))
            }
            StoreUpdates::Full(mut contents) => {
                let state = self.state.clone();
                let take = move || {
                    contents.entities = in_catalog_order(contents.entities.into()).into_owned();
                    if instance.is_some() && differs_at_same_revision(&state, &contents) {
                        return UpdateOutcome::Forked;
                    }
                    state.apply_store_updates(position, state.prepare(contents))
                };
                run_sized(usize::MAX, take).await?
            }
        };
        if let Some(instance) = instance.filter(|_| outcome != UpdateOutcome::Forked) {
            self.confirm_instance(instance);
        }
        Ok(outcome)
    }

    /// Starts a new epoch or rolls back, because the store lacks changes that the catalog had at `position`.
    pub(super) async fn resolve_fork(&self, position: StorePosition) -> Result<(), StoreError> {
        if self.store.instance().is_none() || self.has_other_instance() {
            return self.store.start_epoch(position.catalog_revision).await;
        }
        let members: BTreeSet<String> =
            self.state.unconfirmed().iter().map(|number| self.peers.sender("", *number)).collect();
        let contents = self.store.load().await?;
        let state = self.state.clone();
        if run_sized(usize::MAX, move || state.roll_back(state.prepare(contents))).await? {
            tracing::warn!(
                ?members,
                before = %position.catalog_revision,
                revision = %self.revision(),
                "dropped transactions that the database does not have"
            );
        }
        Ok(())
    }

    async fn read_store(&self) -> Result<bool, StoreError> {
        for round in 0..2 {
            let position = self.state.position();
            match self.take_updates(position, self.store.since(position.confirmed).await?).await? {
                UpdateOutcome::Unchanged => return Ok(round > 0),
                UpdateOutcome::Applied => return Ok(true),
                UpdateOutcome::Forked => self.resolve_fork(position).await?,
            }
        }
        Err(history_unstable())
    }

    /// Whether `changes` lead to the revision of the catalog, but to other entities.
    fn differs_at(&self, revision: Revision, changes: &[Change]) -> bool {
        let latest: HashMap<_, _> =
            changes.iter().map(|change| ((change.kind, change.id), change.entity.as_ref())).collect();
        self.read(|catalog| {
            catalog.revision() == revision
                && latest.iter().any(|((kind, id), entity)| !has_same_document(catalog.get(*kind, *id), *entity))
        })
    }

    /// Whether the store has reached another instance than the one that last confirmed the catalog.
    fn has_other_instance(&self) -> bool {
        let confirmed = self.state.database.borrow().instances.first().copied();
        confirmed.zip(self.store.instance()).is_some_and(|(confirmed, current)| confirmed != current)
    }

    /// Records that the catalog has the history of this instance.
    fn confirm_instance(&self, instance: u64) {
        self.state.database.send_if_modified(|database| {
            if database.status == ReadStatus::Reachable && database.instances.first() == Some(&instance) {
                return false;
            }
            database.status = ReadStatus::Reachable;
            database.instances.retain(|known| *known != instance);
            database.instances.insert(0, instance);
            database.instances.truncate(INSTANCES_MAX);
            true
        });
    }

    fn set_status(&self, status: ReadStatus) {
        self.state.database.send_if_modified(|database| std::mem::replace(&mut database.status, status) != status);
    }
}

/// Whether `stored` has the revision of the catalog, but other entities.
fn differs_at_same_revision(state: &LedgerState, stored: &StoreContents) -> bool {
    let own = state.read(|state| (state.catalog.revision() == stored.revision).then(|| contents_of(&state.catalog)));
    own.is_some_and(|own| !differences(&own.entities, &stored.entities).is_empty())
}
