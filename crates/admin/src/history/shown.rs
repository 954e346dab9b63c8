//! Entries and changes as responses have them: with masked secrets, and with the fields that differ.

use serde_json::Value;
use tidegate_access::secrets::masked;
use tidegate_entity::history::format::HistoryEntry;
use tidegate_entity::history::lines::{ChangeLine, ChangeNames};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::credentials::keyauth_credential::HASH_KEY;
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

use crate::answers::history::{
    ChangeOperation, ChangedEntity, ChangedParent, FieldDifference, ShownChange, ShownEntry,
};

/// The members that every write of an entity has or changes.
const UNREMARKABLE: [&str; 3] = ["id", "created_at", "updated_at"];

impl ShownEntry {
    pub(super) fn new(entry: HistoryEntry, changes: Vec<ShownChange>) -> Self {
        let HistoryEntry { id, revision, at_ms, actor, client, consumer, action, count, is_incomplete, .. } = entry;
        let at = at_ms / 1_000;
        let complete = !is_incomplete;
        let drafted_by = entry.rollout.as_ref().map(|rollout| rollout.author.clone());
        let reason = entry.rollout.and_then(|rollout| rollout.reason);
        Self { id, revision, at, actor, client, consumer, action, count, complete, changes, drafted_by, reason }
    }
}

impl ShownChange {
    /// A change of a kind that only a newer version has is shown without values, because its secrets are not known.
    pub fn of(line: &ChangeLine<'_>, plugins: &Plugins) -> Self {
        let entity = ChangedEntity::new(line.kind, line.id, line.names());
        let Some((kind, before, after)) = line.states() else {
            return Self {
                entity,
                operation: ChangeOperation::Changed.into(),
                before: Value::Null,
                after: Value::Null,
                differences: vec![],
            };
        };
        let operation = match (&before, &after) {
            (None, Some(_)) => ChangeOperation::Created,
            // An erasure has removed both states.
            (Some(_), Some(_)) | (None, None) => ChangeOperation::Changed,
            (Some(_), None) => ChangeOperation::Deleted,
        };
        let clear = [before, after].map(|doc| doc.map(|doc| presented(kind, doc)));
        let shown = clear.clone().map(|doc| Value::from(doc.map(|doc| masked(kind, doc, plugins))));
        let mut differences = Vec::new();
        compare("", clear.map(Value::from).each_ref(), shown.each_ref(), &mut differences);
        let [before, after] = shown;
        Self { entity, operation: operation.into(), before, after, differences }
    }
}

impl ChangedEntity {
    pub(super) fn new(kind: &str, id: Uuid, ChangeNames { name, parent, .. }: ChangeNames) -> Self {
        Self { kind: kind.to_owned(), id, name, parent: parent.map(|(kind, name)| ChangedParent { kind, name }) }
    }

    /// Returns the entity as a message names it.
    pub(super) fn label(&self) -> String {
        format!("{} '{}'", self.kind, self.name.clone().unwrap_or_else(|| self.id.to_string()))
    }
}

/// Returns a state without internal members. Not `write::present`, which repeats secrets under their old names.
fn presented(kind: Kind, mut doc: Doc) -> Doc {
    doc.shift_remove("as_sent");
    let end = doc.shift_remove("expires_at").unwrap_or_default();
    if kind.has_hashable_key() {
        doc.insert(HASH_KEY.to_owned(), end.is_array().into());
    }
    if kind.ttl {
        doc.insert("expires_at".to_owned(), if end.is_array() { end[0].clone() } else { end });
    }
    doc
}

/// Adds the values below `path` in which the `clear` pair differs, as the `shown` pair has them.
fn compare(path: &str, clear: [&Value; 2], shown: [&Value; 2], found: &mut Vec<FieldDifference>) {
    if clear[0] == clear[1] {
        return;
    }
    if !shown.iter().all(|value| value.is_object() || value.is_null()) {
        let [before, after] = shown.map(Value::clone);
        return found.push(FieldDifference { field: path.to_owned(), before, after });
    }
    let [before, after] = shown.map(|value| value.as_object().into_iter().flat_map(Doc::keys));
    let names = after.chain(before.filter(|name| shown[1].get(*name).is_none()));
    for name in names.filter(|name| !path.is_empty() || !UNREMARKABLE.contains(&name.as_str())) {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        compare(&path, clear.map(|value| &value[name]), shown.map(|value| &value[name]), found);
    }
}
