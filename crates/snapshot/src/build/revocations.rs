//! Applies revocations to a finished snapshot, while the build of the next one takes long.
//!
//! Only changes that refuse clients are applied ahead of their turn. A new key, or a removal from a group that a plugin
//! denies, could open what the unfinished build closes.

use std::collections::HashSet;
use std::sync::Arc;

use tidegate_core::plugin::directory::blocks::BlockIndex;
use tidegate_core::plugin::directory::tickets::TicketData;
use tidegate_core::plugin::directory::{CredentialKind, Directory};
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::catalog::unique_keys;
use tidegate_entity::{Change, Entity, Kind, revocation};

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

/// Whether a write with these edits has its whole effect once its revocations are applied.
pub fn only_revoke(edits: &[EntityEdit]) -> bool {
    let deleted = edits.iter().filter(|edit| edit.kind == Kind::CONSUMERS && edit.after.is_none());
    let deleted: HashSet<_> = deleted.map(|edit| edit.id).collect();
    edits.iter().all(|EntityEdit { kind, before, after, .. }| {
        let owner = before.as_ref().and_then(|entity| entity.reference("consumer"));
        let ends_with_its_consumer = after.is_none() && owner.is_some_and(|owner| deleted.contains(&owner));
        ends_with_its_consumer || is_revocation(*kind, before.as_deref(), after.as_deref())
    })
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

    /// Returns the `snapshot` of this build with the revocations among `changes`, which are all changes since the build.
    /// `of_rollout` belongs to its second snapshot, if it has one. `None` if there is no revocation.
    pub fn apply(&self, snapshot: &Snapshot, of_rollout: Option<&Self>, changes: &[Change]) -> Option<Snapshot> {
        let own = self.revoked_in(snapshot, changes);
        let Some(TrialRole::Old { trial, percent, new }) = &snapshot.role else { return own };
        // Without the revocations, the rollout must serve nobody.
        let Some(of_rollout) = of_rollout else { return own.map(|own| Snapshot { role: None, ..own }) };

        let revoked = of_rollout.revoked_in(new, changes);
        if own.is_none() && revoked.is_none() {
            return None;
        }
        // A copy, because a replaced snapshot is dropped only when nothing else refers to its second one.
        let new = Arc::new(revoked.unwrap_or_else(|| Snapshot::clone(new)));
        let role = Some(TrialRole::Old { trial: Arc::clone(trial), percent: *percent, new });
        Some(Snapshot { role, ..own.unwrap_or_else(|| snapshot.clone()) })
    }

    fn revoked_in(&self, snapshot: &Snapshot, changes: &[Change]) -> Option<Snapshot> {
        let revocations = self.revocations(changes);
        if revocations.is_empty() {
            return None;
        }
        let directory = self.clone().into_directory(revocations);
        let blocks_addresses = directory.blocks().is_some_and(BlockIndex::has_addresses);
        Some(Snapshot { directory: Arc::new(directory), blocks_addresses, ..snapshot.clone() })
    }

    /// Leaves out a deleted entity whose key another one has taken over, because that key has to work without a gap.
    fn revocations(&self, changes: &[Change]) -> Vec<Change> {
        let keys = |entity: &Entity| {
            let kind = entity.kind();
            unique_keys(kind, &entity.indexed_members()).into_iter().map(move |(key, _)| (kind, key))
        };
        let written = changes.iter().filter(|change| change.kind.gives_access()).filter_map(|it| it.entity.as_deref());
        let taken: HashSet<_> = written.flat_map(keys).collect();

        let mut revocations = Vec::new();
        for change in changes {
            let before = self.built(change).map(Arc::as_ref);
            let is_replaced =
                change.entity.is_none() && before.is_some_and(|it| keys(it).any(|key| taken.contains(&key)));
            let is_new_to_the_build = before.is_none() && !change.kind.denies_access();
            if !is_replaced && !is_new_to_the_build && is_revocation(change.kind, before, change.entity.as_deref()) {
                revocations.push(change.clone());
            }
        }
        revocations
    }

    /// Returns the state that a changed entity has in the build.
    fn built(&self, change: &Change) -> Option<&Arc<Entity>> {
        let Change { kind, id, .. } = *change;
        if kind == Kind::CONSUMERS {
            return self.consumers.rows.by_id.get(id);
        }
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

/// Whether a change refuses clients, and admits no other ones in any configuration.
fn is_revocation(kind: Kind, before: Option<&Entity>, after: Option<&Entity>) -> bool {
    let identifies_clients = kind == Kind::CONSUMERS || kind.is_credential() || kind.denies_access();
    // At the time 0, so that the result does not depend on when it is computed.
    identifies_clients && revocation::revokes(kind, before, after, 0)
}
