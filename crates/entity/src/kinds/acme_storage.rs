//! The kind `acme_storage`: accounts, challenges and locks of the plugin `acme`, by key.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Declaration, Field};

pub static DECLARATION: Declaration = Declaration {
    name: "acme_storage",
    path: Some("acme_storage"),
    nested_path: "acme_storage",
    endpoint_key: Some("key"),
    plugin: Some("acme"),
    fields: &[ID, Field::string("key").required().unique(), Field::string("value").required(), CREATED_AT],
    cache_key: &["key"],
    ttl: true,
    ..Declaration::EMPTY
};
