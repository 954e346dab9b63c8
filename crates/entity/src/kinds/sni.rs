//! The kind `snis`: TLS server names, each with the certificate that clients of this name get.

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::format;
use crate::declare::{Check, Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "snis",
    path: Some("snis"),
    nested_path: "snis",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        Field::string("name").required().unique().checks(&[Check::Format(&format::WILDCARD_HOST)]),
        CREATED_AT,
        UPDATED_AT,
        TAGS,
        Field::foreign("certificate", "certificates", OnDelete::Cascade).required(),
    ],
    parent_endpoints: false,
    ..Declaration::EMPTY
};

/// The fields of an SNI that the data plane uses.
#[derive(serde::Deserialize)]
pub struct Sni {
    pub name: String,
    pub certificate: Reference,
}
