//! Writes the entities in which rollouts are stored.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::kind::Kind;
use crate::stored::{Change, Entity};

/// The foreign key of changes and events.
pub(super) const PARENT: &str = "rollout";

#[derive(Serialize, Deserialize)]
pub(super) struct RolloutReference {
    pub id: Uuid,
}

/// An entity of the kind `rollout_events`.
#[derive(Serialize, Deserialize)]
pub(super) struct EventRecord {
    pub id: Uuid,
    pub rollout: RolloutReference,
    /// The JSON text of a `RolloutEvent`, or of one of the `facts`.
    pub event: String,
}

/// Returns the id of a change or an event. It is the same on all nodes, so that concurrent writes leave one entity.
pub(super) fn part_id(rollout: Uuid, key: &str) -> Uuid {
    Uuid::new_v5(&rollout, key.as_bytes())
}

/// `record` is a struct with the member `id`.
pub(super) fn write(draft: &mut Draft<'_>, kind: Kind, record: &impl Serialize) {
    let entity = serde_json::to_string(record).ok().and_then(|text| Entity::from_text(kind, &text));
    debug_assert!(entity.is_some());
    draft.apply(entity.map(|entity| Change { kind, id: entity.id(), entity: Some(Arc::new(entity)) }).as_slice());
}

pub(super) fn remove(draft: &mut Draft<'_>, kind: Kind, id: Uuid) {
    draft.apply(&[Change { kind, id, entity: None }]);
}
