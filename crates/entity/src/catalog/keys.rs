//! The keys by which the catalog finds an entity: its unique keys, foreign keys and tags.

use std::borrow::Cow;

use serde_json::Value;
use tidegate_base::order::Order;
use uuid::Uuid;

use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::Entity;
use crate::stored::index::{KeyHashes, key_hash_of};
use crate::stored::packed::PackedValue;
use crate::stored::packed::pack::plain_string;
use crate::syntax::key_hash::{digest_start, stored_form};

/// A foreign key in a document.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignKey {
    pub(super) field: &'static str,
    /// Name of the referenced kind, which may be undeclared.
    pub(super) kind: &'static str,
    pub(super) id: Uuid,
}

/// Returns the unique keys of a document: the text of each key, which is unique within the kind, and the members that
/// form it.
///
/// The keys are in the order in which their first fields are declared, because Kong reports conflicts in this order.
pub fn unique_keys(kind: Kind, doc: &Doc) -> Vec<(String, Doc)> {
    let mut keys = Vec::new();
    if !kind.unique_together.is_empty() {
        let members = together_members(kind, doc);
        keys.push((together_text(&members), members));
    }
    for field in kind.fields.iter().filter(|field| field.unique) {
        let Some(value) = member_text(doc, field.name) else { continue };
        keys.push((key_text(field.name, &value), Doc::from_iter([(field.name.to_owned(), member(doc, field.name))])));
    }
    keys.order_by_key(|(_, members)| {
        let first = members.keys().next().map(String::as_str);
        kind.fields.iter().position(|field| Some(field.name) == first)
    });
    keys
}

/// Returns (field, referenced kind, referenced id) for each foreign key that is set in a document. Leaves out
/// references to kinds that this version does not declare.
pub fn references(kind: Kind, doc: &Doc) -> Vec<(&'static str, Kind, Uuid)> {
    foreign_keys(kind, doc).filter_map(|key| Some((key.field, Kind::named(key.kind)?, key.id))).collect()
}

pub(super) fn foreign_keys(kind: Kind, doc: &Doc) -> impl Iterator<Item = ForeignKey> + '_ {
    kind.0.fields.iter().filter_map(|field| {
        let FieldType::Foreign { kind, .. } = field.field_type else { return None };
        let id = doc.get(field.name)?.get("id")?.as_str()?.parse().ok()?;
        Some(ForeignKey { field: field.name, kind, id })
    })
}

/// Returns the members that are unique together, in the order of the declaration.
fn together_members(kind: Kind, doc: &Doc) -> Doc {
    let members = kind.unique_together.iter().map(|name| ((*name).to_owned(), member(doc, name)));
    // Fields that only tidegate has are omitted while they are null, so that the messages about conflicts, which
    // contain the key, equal Kong's.
    let is_optional = |name: &str| kind.field(name).is_some_and(|field| field.tidegate_only);
    members.filter(|(name, value)| !value.is_null() || !is_optional(name)).collect()
}

/// Returns the content of a string, and the JSON text of another value. `None` for null.
fn member_text(doc: &Doc, name: &str) -> Option<String> {
    let value = doc.get(name).filter(|value| !value.is_null())?;
    Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// Returns the value of a member as it appears in a unique key: a foreign key is reduced to its `id`, and an absent
/// member is null.
fn member(doc: &Doc, name: &str) -> Value {
    match doc.get(name) {
        Some(Value::Object(object)) if object.contains_key("id") => Value::Object(
            object.iter().filter(|(name, _)| *name == "id").map(|(k, v)| (k.clone(), v.clone())).collect(),
        ),
        Some(value) => value.clone(),
        None => Value::Null,
    }
}

/// Returns the index text of the fields that are unique together. `members` has them in the order of the declaration.
pub(super) fn together_text(members: &Doc) -> String {
    let names: Vec<&str> = members.keys().map(String::as_str).collect();
    key_text(&names.join(","), &Value::Object(members.clone()).to_string())
}

/// Returns the index text of a unique key. Field names contain no `=`, so different keys have different texts.
pub(super) fn key_text(field: &str, value: &str) -> String {
    format!("{field}={value}")
}

/// As `unique_keys`, with the texts that the catalog's index has.
pub(crate) fn index_keys(kind: Kind, doc: &Doc) -> Vec<(String, Doc)> {
    unique_keys(kind, doc).into_iter().map(|(text, members)| (index_text(kind, text), members)).collect()
}

/// Returns the text of a unique key as the catalog's index has it. A key that can be hashed is always indexed by its hash.
/// So it cannot exist both clear and hashed, either form finds it, and the lookups of a forwarded write contain no key.
pub(super) fn index_text(kind: Kind, text: String) -> String {
    match text.split_once('=').filter(|_| kind.has_hashable_key()) {
        Some((field, value)) => key_text(field, &stored_form(value)),
        None => text,
    }
}

/// Returns the texts of an entity's unique keys as `index_keys` does, in any order.
pub(crate) fn index_texts(entity: &Entity) -> Vec<String> {
    let mut texts = Vec::new();
    visit_key_texts(entity, |text| texts.push(index_text(entity.kind(), text.to_owned())));
    texts
}

/// Returns the hash of the text of a unique key. An API key and its stored form have the same.
pub(super) fn unique_hash(kind: Kind, text: &str) -> u32 {
    match text.split_once('=').filter(|_| kind.has_hashable_key()) {
        Some((_, value)) => key_hash_of(digest_start(value)),
        None => key_hash_of(text),
    }
}

pub(super) fn unique_hashes(entity: &Entity) -> KeyHashes {
    let mut hashes = KeyHashes::new();
    visit_key_texts(entity, |text| hashes.push(unique_hash(entity.kind(), text)));
    hashes
}

pub(super) fn parent_hash(field: &str, parent: Uuid) -> u32 {
    key_hash_of((field, parent))
}

pub(super) fn parent_hashes(entity: &Entity) -> KeyHashes {
    let foreign = entity.kind().0.fields.iter().filter(|field| matches!(field.field_type, FieldType::Foreign { .. }));
    foreign.filter_map(|field| Some(parent_hash(field.name, entity.reference(field.name)?))).collect()
}

/// Returns the tags of an entity. Empty for unknown kinds, because their entities are not listed.
pub(super) fn tags(entity: &Entity) -> Vec<String> {
    if entity.kind().is_unknown() || entity.packed().is_absent_or_null("tags") {
        return Vec::new();
    }
    let doc = entity.members(&["tags"]);
    let tags = doc.get("tags").and_then(Value::as_array).into_iter().flatten();
    tags.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Calls `visit` with each text that `unique_keys` returns. Parses no JSON for keys of strings and references, because a
/// start does this for each customer.
fn visit_key_texts(entity: &Entity, mut visit: impl FnMut(&str)) {
    let kind = entity.kind();
    let mut text = String::with_capacity(160);
    if !kind.unique_together.is_empty() {
        match write_together_text(&mut text, entity) {
            Some(()) => visit(&text),
            None => visit(&together_text(&together_members(kind, &entity.indexed_members()))),
        }
    }

    for field in kind.0.fields.iter().filter(|field| field.unique && !entity.packed().is_absent_or_null(field.name)) {
        let as_json = || Cow::Owned(member_text(&entity.members(&[field.name]), field.name).unwrap_or_default());
        text.clear();
        text.extend([field.name, "=", &entity.text_member(field.name).unwrap_or_else(as_json)]);
        visit(&text);
    }
}

/// Writes what `together_text` returns. Returns `None` unless each of the members is a UUID or a string without escapes.
fn write_together_text(text: &mut String, entity: &Entity) -> Option<()> {
    let names = entity.kind().0.unique_together;
    for name in names {
        text.extend([name, ","]);
    }
    text.pop();

    text.push_str("={");
    for name in names {
        let is_plain = |value: PackedValue<'_>| {
            matches!(value, PackedValue::Id(_)) || value.text().and_then(plain_string).is_some()
        };
        let (field, value) = entity.packed().member(name).filter(|(_, value)| is_plain(*value))?;
        text.extend(["\"", name, "\":"]);
        value.write(text, field);
        text.push(',');
    }
    text.pop();
    text.push('}');
    Some(())
}
