//! The kind `acls`: the groups of consumers that the plugin `acl` allows or denies.

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::{Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "acls",
    path: Some("acls"),
    nested_path: "acls",
    nested_key: Some("group"),
    plugin: Some("acl"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("group").required(),
        TAGS,
    ],
    unique_together: &["consumer", "group"],
    cache_key: &["consumer", "group"],
    ..Declaration::EMPTY
};

/// The fields of an `acls` entity that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct AclMembership {
    pub consumer: Reference,
    pub group: String,
}
