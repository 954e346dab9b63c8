//! Refuses a write that a member of the cluster could not hold or apply.
//!
//! The records of the members decide, not their gossip, because records also cover unreachable nodes and commands can
//! read them. As in `room`, a change that was committed is always applied.

use tidegate_base::lock::Lock;
use tidegate_cluster::core::member_record::MemberRecord;
use tidegate_entity::Change;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::validate::rejection::Rejection;

use crate::StoreError;
use crate::ledger::Ledger;
use crate::ledger::older_members::OlderMembers;
use crate::ledger::proposal::Proposal;

impl Ledger {
    /// Sets the nodes that get the writes of this ledger.
    pub fn set_members(&self, records: &[MemberRecord]) {
        *self.older_members.locked() = OlderMembers::among(records);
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
        self.older_members.locked().without_conditions.clone()
    }

    /// Checks the edits of a rollout, which take effect before they are written.
    pub fn check_staged_conditions(&self, edits: &[EntityEdit]) -> Result<(), String> {
        let Some(older) = self.older_members() else { return Ok(()) };
        let mut of_plugins = edits.iter().filter(|edit| edit.kind.plugin_fields().is_some());
        of_plugins.try_for_each(|edit| {
            older.check(edit.before.as_ref(), edit.after.as_ref(), self.plugins).map_err(|(_, why)| why)
        })
    }

    /// Checks that all members can hold and apply a write. `changes` include the `earlier` ones of its transaction.
    pub fn check_for_members(
        &self,
        catalog: &Catalog,
        earlier: &[Change],
        changes: &[Change],
    ) -> Result<(), Rejection> {
        self.check_room(catalog, earlier, changes)?;
        self.check_plugins(catalog, earlier, changes)
    }

    fn check_plugins(&self, catalog: &Catalog, earlier: &[Change], changes: &[Change]) -> Result<(), Rejection> {
        let Some(older) = self.older_members() else { return Ok(()) };
        for change in changes.iter().filter(|change| change.kind.plugin_fields().is_some()) {
            let before = match earlier.iter().rfind(|other| other.kind == change.kind && other.id == change.id) {
                Some(other) => other.entity.as_ref(),
                None => catalog.get(change.kind, change.id),
            };
            let checked = older.check(before, change.entity.as_ref(), self.plugins);
            checked.map_err(|(field, reason)| Rejection::Schema(Violations::field(field, reason)))?;
        }
        Ok(())
    }

    /// Whether a peer may commit a write. That peer may be one of the older members, which do not check it.
    pub(super) fn may_forward(&self, proposal: &Proposal) -> bool {
        if self.older_members().is_none() {
            return true;
        }
        let Some(changes) = proposal.changes(None) else { return false };
        self.read(|catalog| self.check_plugins(catalog, &[], &changes)).is_ok()
    }

    fn older_members(&self) -> Option<OlderMembers> {
        let older = self.older_members.locked();
        older.without_labels.is_some().then(|| older.clone())
    }
}
