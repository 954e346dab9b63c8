//! Refuses a write that gives a plugin a condition or a label while a member of the cluster is too old for it.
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
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};

use crate::StoreError;
use crate::ledger::Ledger;
use crate::ledger::proposal::Proposal;

/// The beginnings of the versions that store a condition without applying it.
const VERSIONS_WITHOUT_CONDITIONS: &[&str] = &["0.1.", "0.2.", "0.3.", "0.4."];
/// The beginnings of the versions that fail the requests of a labelled plugin, as those of any unknown plugin.
const VERSIONS_WITHOUT_LABELS: &[&str] = &["0.1.", "0.2.", "0.3.", "0.4.", "0.5."];

/// The members that lack a feature, as texts; `None` if there are none.
#[derive(Clone, Default)]
pub(super) struct OlderMembers {
    without_conditions: Option<String>,
    /// Includes those without conditions.
    without_labels: Option<String>,
}

impl Ledger {
    /// Sets the nodes that get the writes of this ledger.
    pub fn set_members(&self, records: &[MemberRecord]) {
        let with_version = |versions: &[&str]| {
            let has_version = |record: &&MemberRecord| versions.iter().any(|it| record.version.starts_with(it));
            let older = records.iter().filter(has_version).filter(|record| !record.has_ended());
            some_nodes(&Vec::from_iter(older.map(|record| record.node_id.as_str())))
        };
        *self.older_members.locked() = OlderMembers {
            without_conditions: with_version(VERSIONS_WITHOUT_CONDITIONS),
            without_labels: with_version(VERSIONS_WITHOUT_LABELS),
        };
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

impl OlderMembers {
    /// Refuses a change that sets a condition or a label, or enables a plugin that has one. The error has the field.
    fn check(
        &self,
        before: Option<&Arc<Entity>>,
        after: Option<&Arc<Entity>>,
        plugins: fn() -> Plugins,
    ) -> Result<(), (&'static str, String)> {
        let Some(after) = after else { return Ok(()) };
        let brings_in = |field: &str| {
            let is_kept = |before: &Arc<Entity>| {
                before.text_member(field) == after.text_member(field) && (is_enabled(before) || !is_enabled(after))
            };
            after.text_member(field).is_some() && !before.is_some_and(is_kept)
        };
        let name = after.text_member("name").unwrap_or_default();
        let way_out = "upgrade these nodes first, or run 'tidegate cluster remove' for a node that is gone";

        if let Some(nodes) = &self.without_conditions
            && brings_in(CONDITION)
        {
            let effect = format!("would ignore the condition and run {name} for every request");
            return Err((CONDITION, format!("the earlier version on {nodes} {effect}: {way_out}")));
        }
        if let Some(nodes) = &self.without_labels
            && has_label(&name, plugins)
            && brings_in("name")
        {
            let effect = format!("knows no labels, and would fail the requests of {name}");
            return Err(("name", format!("the earlier version on {nodes} {effect}: {way_out}")));
        }
        Ok(())
    }
}

/// The name of a custom plugin can have a dot too.
fn has_label(name: &str, plugins: fn() -> Plugins) -> bool {
    PluginName::labelled_plugin(name).is_some() && plugins().named(name).is_some()
}

fn is_enabled(plugin: &Entity) -> bool {
    plugin.members(&["enabled"]).get("enabled").is_none_or(|enabled| *enabled != false)
}
