//! Resolution of foreign keys that clients give by name: `{"name": "x"}` becomes `{"id": "…"}`.

use serde_json::Value;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::declare::check;
use crate::declare::{Field, FieldType};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::syntax::lua_table;
use crate::validate::rejection::Rejection;
use crate::validate::{foreign_id, foreign_key};

/// Replaces each foreign key that contains another unique field than `id` by the id of the entity with that field's
/// value. Returns an error when there is no such entity.
pub fn resolve(kind: Kind, doc: &mut Doc, draft: &Draft<'_>) -> Result<(), Rejection> {
    let mut unresolved = Vec::new();
    for field in kind.fields {
        let FieldType::Foreign { kind: target, .. } = field.field_type else { continue };
        let (Some(target), Some(value)) = (Kind::named(target), doc.get_mut(field.name)) else { continue };
        if foreign_id(value).is_some() {
            continue;
        }
        match find_target(target, value, draft) {
            Ok(Some(id)) => *value = foreign_key(id),
            Ok(None) => {}
            Err(not_found) => unresolved.extend(not_found.into_iter().map(|(sub, text)| (field.name, sub, text))),
        }
    }
    if unresolved.is_empty() { Ok(()) } else { Err(Rejection::Unresolved(unresolved)) }
}

/// Returns the id of the entity that `key` refers to. Returns `Ok(None)` when `key` has no valid value of a unique
/// field, and the name and error text of each unique field in `key` when no entity has one of the values.
fn find_target(target: Kind, key: &Value, draft: &Draft<'_>) -> Result<Option<Uuid>, Vec<(String, String)>> {
    let mut not_found = Vec::new();
    let identifies = |field: &&Field| field.unique || Some(field.name) == target.endpoint_key;
    for field in target.fields.iter().filter(identifies) {
        let Some(text) = key.get(field.name).and_then(Value::as_str) else { continue };
        if check::all(field, &text.into()).is_err() {
            continue;
        }
        if let Some(found) = draft.by_key(target, field.name, text) {
            return Ok(Some(found.id()));
        }
        let searched = lua_table::line(&Value::Object(Doc::from_iter([(field.name.to_owned(), text.into())])));
        let text = format!("the foreign key cannot be resolved with '{searched}' for an existing '{target}' entity");
        not_found.push((field.name.to_owned(), text));
    }
    if not_found.is_empty() { Ok(None) } else { Err(not_found) }
}
