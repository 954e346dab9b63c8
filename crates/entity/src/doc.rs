//! `Doc`, the JSON object that represents an entity, and `Reference`, a foreign key in it.

use serde_json::{Map, Value};
use uuid::Uuid;

/// A JSON object. In a validated entity the members have the order of the kind's declaration.
pub type Doc = Map<String, Value>;

/// A foreign key: `{"id": "…"}` in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
pub struct Reference {
    pub id: Uuid,
}
