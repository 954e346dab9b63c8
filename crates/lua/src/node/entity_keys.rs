//! The cache keys of entities, as `kong.db.KIND:cache_key` returns them: the kind, five values and the workspace, joined
//! by colons.

use serde_json::{Value, json};
use tidegate_core::plugin::entry::WORKSPACE;
use tidegate_entity::declare::FieldType;
use tidegate_entity::{Doc, Entity, Kind};

const VALUES: usize = 5;

/// Returns the keys under which plugins cache an entity. Kong invalidates the key of the declared fields, that of a
/// consumer's username, and that of the consumer of an ACL. Here the id and every unique field have a key, too.
pub(super) fn keys_of(entity: &Entity) -> Vec<String> {
    let kind = entity.kind();
    let doc = entity.doc();
    let text = |field: &str| doc.get(field).and_then(|value| value.get("id").unwrap_or(value).as_str());
    let unique = kind.fields.iter().filter(|field| field.unique).map(|field| field.name);
    let parent = kind.cache_key.first().copied().filter(|field| is_foreign(kind, field));
    let singles = std::iter::once("id").chain(unique).chain(parent).filter_map(text);
    let mut keys: Vec<_> = singles.map(|value| key(kind, &[value])).collect();
    if !kind.cache_key.is_empty() {
        keys.push(key(kind, &Vec::from_iter(kind.cache_key.iter().map(|field| text(field).unwrap_or_default()))));
    }
    keys
}

/// Returns the fields that the key of an entity was made of; `None` if `key` is no key of this kind.
pub(super) fn fields_in(kind: Kind, key: &str) -> Option<Doc> {
    let fields = kind.cache_key;
    let end = format!("{}:{WORKSPACE}", ":".repeat(VALUES.checked_sub(fields.len())?));
    let mut rest = key.strip_prefix(kind.name)?.strip_prefix(':')?.strip_suffix(&end)?;
    // At most one field is a text, which may contain colons. The others are ids.
    let text_at = fields.iter().position(|field| !is_foreign(kind, field)).unwrap_or(0);
    let mut values = Vec::new();
    for field in fields.iter().take(text_at) {
        let (value, after) = rest.split_once(':')?;
        rest = after;
        values.push((field, value));
    }
    for field in fields.iter().skip(text_at + 1).rev() {
        let (before, value) = rest.rsplit_once(':')?;
        rest = before;
        values.push((field, value));
    }
    values.push((fields.get(text_at)?, rest));
    let member = |(field, value): (&&str, &str)| match value {
        "" => ((*field).to_owned(), Value::Null),
        _ if is_foreign(kind, field) => ((*field).to_owned(), json!({ "id": value })),
        _ => ((*field).to_owned(), value.into()),
    };
    Some(values.into_iter().map(member).collect())
}

fn key(kind: Kind, values: &[&str]) -> String {
    format!("{kind}:{}{}:{WORKSPACE}", values.join(":"), ":".repeat(VALUES.saturating_sub(values.len())))
}

fn is_foreign(kind: Kind, field: &str) -> bool {
    kind.field(field).is_some_and(|field| matches!(field.field_type, FieldType::Foreign { .. }))
}
