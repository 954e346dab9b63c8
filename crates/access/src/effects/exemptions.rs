//! Finds a foreign plugin whose condition a team would turn: by a name, a tag or a group, or by editing the request.

use serde_json::Value;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::syntax::condition::field::ConditionField;

use crate::effects::attached::{AttachedPlugin, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::labels;
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, STEP_COST, ScopedWrite, changes};

/// The members of a plugin that decide which requests it edits, and how.
const EFFECT: &[&str] =
    &["name", "config", "enabled", "condition", "protocols", "route", "service", "consumer", "consumer_group"];

pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    let foreign = Vec::from_iter(plugins.conditional().iter().filter(|it| it.is_foreign));
    if foreign.is_empty() {
        return Ok(());
    }

    for (_, place) in labels::relabelled_places(write) {
        if let Some(name) = turned(write, plugins, &write.precedents(place), place)? {
            return Err(Harm::TurnsCondition(name));
        }
    }
    for client in labels::relabelled_clients(write) {
        if let Some(escaped) = plugins.escaped_by(&client)?.iter().find(|it| it.is_foreign) {
            return Err(Harm::TurnsCondition(escaped.name.clone()));
        }
    }

    let written = write.edits(Kind::PLUGINS).filter(|edit| changes(edit, EFFECT));
    for own in written.filter_map(|edit| plugins.read(edit.after.as_ref()?)) {
        write.spend(foreign.len())?;
        let mut beside = foreign.iter().filter(|it| write.intersection(own.attachment, it.attachment).is_some());
        if let Some(reader) = beside.find(|it| feeds(&own, it)) {
            return Err(Harm::FeedsCondition { own: own.name.clone(), foreign: reader.name.clone() });
        }
    }
    Ok(())
}

/// Returns the name of a foreign plugin that may skip more requests at `to` than at the first of the `precedents` to which
/// it applies, or add its secrets to more.
pub(super) fn turned(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    precedents: &[Attachment],
    to: Attachment,
) -> Result<Option<String>, Harm> {
    write.spend(plugins.conditional().len())?;
    let foreign = plugins.conditional().iter().filter(|it| it.is_foreign && it.tests(ConditionField::is_of_route));
    for plugin in foreign.filter(|it| it.attachment.includes(to)) {
        let Some(from) = precedents.iter().find(|it| plugin.attachment.includes(**it)) else { continue };
        write.spend(STEP_COST)?;
        let old = labels::at(write, Before, *from);
        let new = labels::at(write, After, to);
        let gains_secrets = plugin.facts.adds_secrets(plugin.config()) && !plugin.covers(plugin, [&old, &new]);
        if gains_secrets || !plugin.covers(plugin, [&new, &old]) {
            return Ok(Some(plugin.name.clone()));
        }
    }
    Ok(None)
}

/// Whether `editor` may change a part of the request that the condition of `reader` then reads.
fn feeds(editor: &AttachedPlugin, reader: &AttachedPlugin) -> bool {
    editor.may_precede(reader) && reader.tested_fields().iter().any(|field| may_edit(editor, field))
}

/// Returns the name of the header or the query argument that a field reads.
pub(super) fn parameter(field: &ConditionField) -> Option<&str> {
    match field {
        ConditionField::Header(name)
        | ConditionField::HeaderList(name)
        | ConditionField::Query(name)
        | ConditionField::QueryList(name) => Some(name),
        _ => None,
    }
}

/// Whether a text such as `X-Team:shop` names a parameter.
pub(super) fn names(text: &str, parameter: &str) -> bool {
    text.split(':').any(|part| part.trim().replace('-', "_").eq_ignore_ascii_case(&parameter.replace('-', "_")))
}

/// A plugin that edits requests is assumed to edit each parameter that its config names.
fn may_edit(plugin: &AttachedPlugin, field: &ConditionField) -> bool {
    let Some(name) = parameter(field) else {
        return *field == ConditionField::Method && plugin.forwarded_path() == ForwardedPath::Unknown;
    };
    let config = plugin.config();
    let edits_requests = plugin.facts.forwarding.is_some()
        || matches!(plugin.facts.category, PluginCategory::Messages | PluginCategory::Monitoring | PluginCategory::Ai);
    let is_hidden = config["hide_credentials"] == true && name.ends_with("authorization");
    is_hidden
        || plugin.identity_headers().iter().any(|it| names(it, name))
        || (edits_requests && has_name(config, name))
}

fn has_name(config: &Value, parameter: &str) -> bool {
    match config {
        Value::String(text) => names(text, parameter),
        Value::Array(elements) => elements.iter().any(|it| has_name(it, parameter)),
        Value::Object(members) => members.values().any(|it| has_name(it, parameter)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
