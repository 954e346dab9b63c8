//! Finds entities that are linked by entities of a third kind, such as the consumers of a consumer group.

use std::sync::Arc;

use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

/// Returns the entities that are linked to the entity of `kind` with this id, as `Declaration::linked` describes. They
/// are sorted by the ids of the linking entities.
pub(crate) fn linked_entities(kind: Kind, id: Uuid, draft: &Draft<'_>) -> Vec<Arc<Entity>> {
    let Some(list) = &kind.declaration().linked else { return Vec::new() };
    let (Some(links), Some(member)) = (Kind::named(list.links), Kind::named(list.member)) else { return Vec::new() };
    let links = Draft::children(draft, links, list.owner_field, id);
    let members = links.iter().filter_map(|link| foreign_id(link.doc().get(list.member_field)?));
    members.filter_map(|id| draft.get(member, id)).collect()
}
