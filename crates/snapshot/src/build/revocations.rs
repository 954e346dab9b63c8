//! Applies revocations to a finished snapshot, while the build of the next one takes long.
//!
//! Only deleted credentials and new blocks are applied ahead of their turn, because they admit nobody and nothing else
//! depends on them. A changed key could open what the unfinished build closes, and a plugin of the snapshot in use may
//! still name a deleted consumer as its `anonymous`.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tidegate_core::plugin::directory::blocks::BlockIndex;
use tidegate_core::plugin::directory::tickets::TicketData;
use tidegate_core::plugin::directory::{CredentialKind, Directory};
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::catalog::unique_keys;
use tidegate_entity::{Change, Entity, Kind};
use uuid::Uuid;

use crate::blocks::BlockLinks;
use crate::build::SnapshotBuilder;
use crate::compiled::{Snapshot, TrialRole};
use crate::compiled_kind::{AnyCompiledKind, CompiledKind, UpdatesByKind};
use crate::directory_links;
use crate::row_kind::RowKind;

/// The consumers, credentials and blocks of one build. It shares them with the `SnapshotBuilder`.
#[derive(Clone)]
pub struct RevocationBuilder {
    tools: Tools,
    consumers: RowKind,
    credentials: Vec<(&'static CredentialKind, RowKind)>,
    tickets: Vec<CompiledKind<TicketData>>,
    block_links: BlockLinks,
    directory: Arc<Directory>,
}

/// The revocations that were selected during one build. None is taken back, whatever is written later.
#[derive(Clone, Default)]
pub struct EarlyRevocations(BTreeMap<(Kind, Uuid), Change>);

/// Whether a write with these edits has its whole effect once its revocations are applied.
pub fn only_revoke(edits: &[EntityEdit]) -> bool {
    edits.iter().all(|edit| is_revocation(edit.kind, edit.before.is_some(), edit.after.is_some()))
}

impl RevocationBuilder {
    pub fn new(builder: &SnapshotBuilder) -> Self {
        Self {
            tools: builder.tools.clone(),
            consumers: builder.consumers.clone(),
            credentials: builder.credentials.clone(),
            tickets: builder.tickets.clone(),
            block_links: builder.block_links.clone(),
            directory: Arc::clone(&builder.directory),
        }
    }

    /// Adds the revocations among `changes`, which are all changes since the build. Returns whether it has added all: a
    /// deleted credential whose key another one has taken over waits for the build, so that the key works without a gap.
    pub fn select(&self, changes: &[Change], selected: &mut EarlyRevocations) -> bool {
        let keys = |entity: &Entity| {
            let kind = entity.kind();
            unique_keys(kind, &entity.indexed_members()).into_iter().map(move |(key, _)| (kind, key))
        };
        let written = changes.iter().filter(|change| change.kind.is_credential()).filter_map(|it| it.entity.as_deref());
        let taken: HashSet<_> = written.flat_map(keys).collect();

        let mut has_all = true;
        for change in changes {
            let before = self.built(change);
            let id = (change.kind, change.id);
            if !is_revocation(change.kind, before.is_some(), change.entity.is_some()) {
                continue;
            }
            if before.is_some_and(|it| keys(it).any(|key| taken.contains(&key))) && !selected.0.contains_key(&id) {
                has_all = false;
            } else {
                selected.0.insert(id, change.clone());
            }
        }
        has_all
    }

    /// Returns the `snapshot` of this build with the revocations. `of_rollout` belongs to its second snapshot, if it has
    /// one. `None` if they change nothing.
    pub fn apply(
        &self,
        snapshot: &Snapshot,
        of_rollout: Option<&Self>,
        revocations: &EarlyRevocations,
    ) -> Option<Snapshot> {
        let own = self.revoked_in(snapshot, revocations);
        let Some(TrialRole::Old { trial, percent, new }) = &snapshot.role else { return own };
        // Without the revocations, the rollout must serve nobody.
        let Some(of_rollout) = of_rollout else { return own.map(|own| Snapshot { role: None, ..own }) };

        let revoked = of_rollout.revoked_in(new, revocations);
        if own.is_none() && revoked.is_none() {
            return None;
        }
        // A copy, because a replaced snapshot is dropped only when nothing else refers to its second one.
        let new = Arc::new(revoked.unwrap_or_else(|| Snapshot::clone(new)));
        let role = Some(TrialRole::Old { trial: Arc::clone(trial), percent: *percent, new });
        Some(Snapshot { role, ..own.unwrap_or_else(|| snapshot.clone()) })
    }

    fn revoked_in(&self, snapshot: &Snapshot, revocations: &EarlyRevocations) -> Option<Snapshot> {
        let has_effect = |change: &&Change| change.entity.is_some() || self.built(change).is_some();
        let revocations = Vec::from_iter(revocations.0.values().filter(has_effect).cloned());
        if revocations.is_empty() {
            return None;
        }
        let directory = self.clone().into_directory(revocations);
        let blocks_addresses = directory.blocks().is_some_and(BlockIndex::has_addresses);
        Some(Snapshot { directory: Arc::new(directory), blocks_addresses, ..snapshot.clone() })
    }

    /// Returns the state that a changed entity has in the build.
    fn built(&self, change: &Change) -> Option<&Arc<Entity>> {
        let Change { kind, id, .. } = *change;
        if kind == Kind::BLOCKS {
            return self.block_links.blocks.cache().get(id).map(|cached| &cached.entity);
        }
        if let Some((_, rows)) = self.credentials.iter().find(|(declared, _)| declared.kind == kind) {
            return rows.from_vaults.get(id).or_else(|| rows.rows.by_id.get(id));
        }
        let tickets = self.tickets.iter().find(|tickets| tickets.kind() == kind)?;
        tickets.cache().get(id).map(|cached| &cached.entity)
    }

    fn into_directory(mut self, revocations: Vec<Change>) -> Directory {
        let mut updates = UpdatesByKind::group(EntitiesInForce::Changes(revocations));
        let mut directory = Arc::unwrap_or_clone(self.directory);

        self.consumers.refresh(&mut updates, &self.tools);
        for (_, rows) in &mut self.credentials {
            rows.refresh(&mut updates, &self.tools);
        }
        directory.set_rows(directory_links::customer_rows(&self.consumers, &self.credentials));

        for tickets in &mut self.tickets {
            tickets.refresh(&mut updates, &self.tools);
            directory_links::update_tickets(&mut directory, tickets);
        }

        self.block_links.blocks.refresh(&mut updates, &self.tools);
        if self.block_links.link_with(None) {
            directory.set_blocks(self.block_links.index());
        }
        directory
    }
}

/// Whether a change deletes a credential or creates a block.
fn is_revocation(kind: Kind, has_existed: bool, exists: bool) -> bool {
    (kind.is_credential() && !exists) || (kind.denies_access() && exists && !has_existed)
}
