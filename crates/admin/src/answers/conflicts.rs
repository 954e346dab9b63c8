//! The answer about entities that contradict each other.

use schemars::JsonSchema;
use serde::Serialize;
use tidegate_entity::Doc;
use uuid::Uuid;

/// The response to `GET /cluster/conflicts`.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Conflicts")]
pub(crate) struct ConflictReport {
    /// Unique keys that several entities claim.
    pub conflicts: Vec<ShownConflict>,
    /// References to deleted entities.
    pub dangling: Vec<ShownReference>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct ShownConflict {
    /// The kind of the entities.
    pub kind: &'static str,
    /// The fields and values of the key.
    pub key: Doc,
    /// The entity that has the key.
    pub winner: Uuid,
    /// The other entities.
    pub losers: Vec<Uuid>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct ShownReference {
    /// The kind of the entity that has the reference.
    pub kind: &'static str,
    /// The id of this entity.
    pub id: Uuid,
    /// The field that has the reference.
    pub field: &'static str,
    /// The deleted entity.
    pub to: DeletedEntity,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct DeletedEntity {
    /// Its kind.
    pub kind: &'static str,
    /// Its id.
    pub id: Uuid,
}
