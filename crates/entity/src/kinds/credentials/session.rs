//! The kind `sessions`: the sessions that the plugin `session` stores in the database.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Declaration, Field};

pub static DECLARATION: Declaration = Declaration {
    name: "sessions",
    path: Some("sessions"),
    nested_path: "sessions",
    endpoint_key: Some("session_id"),
    plugin: Some("session"),
    fields: &[
        ID,
        Field::string("session_id").required().unique(),
        // Unix time in seconds.
        Field::integer("expires"),
        Field::string("data"),
        CREATED_AT,
    ],
    cache_key: &["session_id"],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};

/// The fields of a session that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct StoredSession {
    pub session_id: String,
    /// Time in Unix seconds at which the entity expires. An internal member: the Admin API shows `ttl` instead.
    #[serde(default)]
    pub expires_at: Option<i64>,
}
