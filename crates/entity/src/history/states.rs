//! The states of an entity as entries have them, and the differences in which they are stored.

use serde_json::Value;
use uuid::Uuid;

use crate::declare::rules::is_vault_reference;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::Entity;
use crate::syntax::key_hash::stored_form;

/// The fields that a write changes even if it sets the same values.
pub(super) const TIMESTAMPS: &[&str] = &["created_at", "updated_at"];

/// Member of a difference: the names of the members that the document lacks.
const ABSENT: &str = "-";

/// Returns the document of an entity, with the hash of an API key in place of the key. So no entry has to be rewritten
/// when a key is converted to a hash.
pub(super) fn state_of(entity: &Entity) -> Doc {
    let mut doc = entity.doc();
    if entity.kind().has_hashable_key()
        && let Some(Value::String(key)) = doc.get_mut("key").filter(|key| !is_vault_reference(key))
    {
        *key = stored_form(key).into_owned();
    }
    doc
}

/// Whether two documents are equal apart from the `ignored` members. An absent member equals null.
pub(crate) fn is_same(one: &Doc, other: &Doc, ignored: &[&str]) -> bool {
    let is_equal = |name: &String| one.get(name).unwrap_or(&Value::Null) == other.get(name).unwrap_or(&Value::Null);
    one.keys().chain(other.keys()).all(|name| ignored.contains(&name.as_str()) || is_equal(name))
}

/// Returns the document that has only an id and defaults. The first state of a change is a difference from it.
pub(super) fn blank(kind: Kind, id: Uuid) -> Doc {
    let defaults = kind.fields.iter().map(|field| (field.name.to_owned(), field.default.map(|it| it.value()).into()));
    let mut doc: Doc = defaults.collect();
    doc.insert("id".to_owned(), id.to_string().into());
    doc
}

/// Returns the members in which `doc` differs from `base`, as JSON.
pub(super) fn difference(base: &Doc, doc: &Doc) -> String {
    let changed = doc.iter().filter(|(name, value)| base.get(*name) != Some(value));
    let mut difference: Doc = changed.map(|(name, value)| (name.clone(), value.clone())).collect();
    let absent: Vec<_> = base.keys().filter(|name| !doc.contains_key(*name)).cloned().collect();
    if !absent.is_empty() {
        difference.insert(ABSENT.to_owned(), absent.into());
    }
    Value::Object(difference).to_string()
}

/// Returns the document that has this `difference` from `base`.
pub(super) fn patched(mut base: Doc, difference: &str) -> Option<Doc> {
    let mut difference: Doc = serde_json::from_str(difference).ok()?;
    if let Some(absent) = difference.shift_remove(ABSENT) {
        absent.as_array()?.iter().filter_map(Value::as_str).for_each(|name| drop(base.shift_remove(name)));
    }
    base.extend(difference);
    Some(base)
}
