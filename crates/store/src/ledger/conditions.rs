//! Refuses a write that gives a plugin a condition while a member of the cluster would ignore the condition.
//!
//! The records of the members decide, not their gossip, because records also cover unreachable nodes and commands can
//! read them. As in `room`, a change that was committed is always applied.

use std::sync::Arc;

use tidegate_base::lock::Lock;
use tidegate_cluster::core::member_record::MemberRecord;
use tidegate_cluster::core::plugin_lists::some_nodes;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};

use crate::StoreError;
use crate::ledger::Ledger;
use crate::ledger::proposal::Proposal;

/// The beginnings of the versions that store a condition without applying it.
const VERSIONS_WITHOUT_CONDITIONS: [&str; 4] = ["0.1.", "0.2.", "0.3.", "0.4."];

impl Ledger {
    /// Sets the nodes that get the writes of this ledger.
    pub fn set_members(&self, records: &[MemberRecord]) {
        let is_older = |version: &str| VERSIONS_WITHOUT_CONDITIONS.iter().any(|older| version.starts_with(older));
        let older = records.iter().filter(|record| !record.has_ended() && is_older(&record.version));
        let ids: Vec<&str> = older.map(|record| record.node_id.as_str()).collect();
        *self.ignoring_conditions.locked() = some_nodes(&ids);
    }

    /// Calls `set_members` with the records in a shared database. For a command, which has no peers.
    pub async fn load_members(&self) -> Result<(), StoreError> {
        if let Some(table) = self.store.member_table() {
            self.set_members(&table.read().await?);
        }
        Ok(())
    }

    /// Returns the members that ignore conditions, as a text; `None` if there are none.
    pub fn members_ignoring_conditions(&self) -> Option<String> {
        self.ignoring_conditions.locked().clone()
    }

    /// Checks the edits of a rollout, which take effect before they are written.
    pub fn check_staged_conditions(&self, edits: &[EntityEdit]) -> Result<(), String> {
        let Some(nodes) = self.members_ignoring_conditions() else { return Ok(()) };
        let mut of_plugins = edits.iter().filter(|edit| edit.kind.plugin_fields().is_some());
        of_plugins.try_for_each(|edit| check_plugin(edit.before.as_ref(), edit.after.as_ref(), &nodes))
    }

    /// Checks that all members can hold and apply a write. `changes` include the `earlier` ones of its transaction.
    pub(super) fn check_for_members(
        &self,
        catalog: &Catalog,
        earlier: &[Change],
        changes: &[Change],
    ) -> Result<(), Rejection> {
        self.check_room(catalog, earlier, changes)?;
        self.check_conditions(catalog, earlier, changes)
    }

    fn check_conditions(&self, catalog: &Catalog, earlier: &[Change], changes: &[Change]) -> Result<(), Rejection> {
        let Some(nodes) = self.members_ignoring_conditions() else { return Ok(()) };
        for change in changes.iter().filter(|change| change.kind.plugin_fields().is_some()) {
            let before = match earlier.iter().rfind(|other| other.kind == change.kind && other.id == change.id) {
                Some(other) => other.entity.as_ref(),
                None => catalog.get(change.kind, change.id),
            };
            check_plugin(before, change.entity.as_ref(), &nodes)
                .map_err(|reason| Rejection::Schema(Violations::field(CONDITION, reason)))?;
        }
        Ok(())
    }

    /// Whether a peer may commit a write. That peer may be one of the older members, which do not check conditions.
    pub(super) fn may_forward(&self, proposal: &Proposal) -> bool {
        if self.members_ignoring_conditions().is_none() {
            return true;
        }
        let Some(changes) = proposal.changes(None) else { return false };
        self.read(|catalog| self.check_conditions(catalog, &[], &changes)).is_ok()
    }
}

/// Refuses a change that sets a condition, or enables a plugin that has one. `nodes` names the older members.
fn check_plugin(before: Option<&Arc<Entity>>, after: Option<&Arc<Entity>>, nodes: &str) -> Result<(), String> {
    let Some(after) = after else { return Ok(()) };
    let Some(condition) = after.text_member(CONDITION) else { return Ok(()) };
    if let Some(before) = before
        && before.text_member(CONDITION) == Some(condition)
        && (is_enabled(before) || !is_enabled(after))
    {
        return Ok(());
    }

    let name = after.text_member("name").unwrap_or_default();
    Err(format!(
        "the earlier version on {nodes} would ignore the condition and run {name} for every request: upgrade these \
         nodes first, or run 'tidegate cluster remove' for a node that is gone"
    ))
}

fn is_enabled(plugin: &Entity) -> bool {
    plugin.members(&["enabled"]).get("enabled").is_none_or(|enabled| *enabled != false)
}
