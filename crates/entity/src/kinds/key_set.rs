//! The kind `key_sets`: named groups of keys.

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::{Declaration, Field, OnKeyConflict};

pub static DECLARATION: Declaration = Declaration {
    name: "key_sets",
    path: Some("key-sets"),
    nested_path: "key-sets",
    endpoint_key: Some("name"),
    fields: &[ID, Field::string("name").unique(), TAGS, CREATED_AT, UPDATED_AT],
    on_key_conflict: OnKeyConflict::ClearKey,
    ..Declaration::EMPTY
};
