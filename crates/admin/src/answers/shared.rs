//! The parts that the answers of many endpoints have.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_entity::validate::foreign_id;
use uuid::Uuid;

/// Rows that all nodes have contributed to.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterRows<T> {
    #[serde(default = "Vec::new")]
    pub data: Vec<T>,
    /// Ids of the nodes that did not answer.
    #[serde(default)]
    pub missing: Vec<String>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Reference")]
#[non_exhaustive]
pub struct EntityId {
    /// The id of the entity.
    pub id: Uuid,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "NamedReference")]
#[non_exhaustive]
pub struct NamedEntity {
    /// The id of the entity.
    pub id: Uuid,
    /// The name of the entity.
    pub name: Option<String>,
}

/// The answer to `GET /config`.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExportedConfig {
    /// The declarative configuration in YAML.
    pub config: String,
}

impl EntityId {
    /// Reads a foreign key of an entity; `None` if it is null.
    pub(crate) fn of(foreign_key: &Value) -> Option<Self> {
        foreign_id(foreign_key).map(|id| Self { id })
    }
}
