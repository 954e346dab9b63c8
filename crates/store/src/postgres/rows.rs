//! Decodes entities and changes from database rows.

use std::sync::Arc;

use tidegate_entity::{Change, Entity, Kind};
use uuid::Uuid;

/// Decodes an entity. `jsonb` does not keep the order of members, so the order of the declaration is restored. Returns
/// `None` if the kind name or the document is not valid.
pub fn entity(kind: &str, text: &str) -> Option<Arc<Entity>> {
    let kind = Kind::named_or_unknown(kind)?;
    let mut doc = serde_json::from_str::<tidegate_entity::Doc>(text).ok()?;
    let declared = kind.fields.iter().filter_map(|field| doc.shift_remove_entry(field.name)).collect::<Vec<_>>();
    let ordered = declared.into_iter().chain(doc).collect();
    Entity::from_doc(kind, &ordered).map(Arc::new)
}

/// Decodes a change; without `text` it is a deletion.
pub fn change(kind: &str, id: Uuid, text: Option<&str>) -> Option<Change> {
    let entity = match text {
        Some(text) => Some(entity(kind, text)?),
        None => None,
    };
    Some(Change { kind: Kind::named_or_unknown(kind)?, id, entity })
}
