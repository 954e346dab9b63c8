//! The members of a cluster that are too old for the conditions or the labels of plugins.

use std::sync::Arc;

use tidegate_cluster::core::member_record::MemberRecord;
use tidegate_cluster::core::plugin_lists::some_nodes;
use tidegate_entity::Entity;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::kinds::plugin::name::PluginName;

/// The beginnings of the versions that store a condition without applying it.
const VERSIONS_WITHOUT_CONDITIONS: &[&str] = &["0.1.", "0.2.", "0.3.", "0.4."];
/// The beginnings of the versions that fail the requests of a labelled plugin, as those of any unknown plugin.
const VERSIONS_WITHOUT_LABELS: &[&str] = &["0.1.", "0.2.", "0.3.", "0.4.", "0.5."];

/// The members that lack a feature, as texts; `None` if there are none.
#[derive(Clone, Default)]
pub(super) struct OlderMembers {
    pub without_conditions: Option<String>,
    /// Includes those without conditions.
    pub without_labels: Option<String>,
}

impl OlderMembers {
    pub(super) fn among(records: &[MemberRecord]) -> Self {
        let with_version = |versions: &[&str]| {
            let has_version = |record: &&MemberRecord| versions.iter().any(|it| record.version.starts_with(it));
            let older = records.iter().filter(has_version).filter(|record| !record.has_ended());
            some_nodes(&Vec::from_iter(older.map(|record| record.node_id.as_str())))
        };
        Self {
            without_conditions: with_version(VERSIONS_WITHOUT_CONDITIONS),
            without_labels: with_version(VERSIONS_WITHOUT_LABELS),
        }
    }

    /// Refuses a change that sets a condition or a label, or enables a plugin that has one. The error has the field.
    pub(super) fn check(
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
