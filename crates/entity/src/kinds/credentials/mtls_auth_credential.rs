//! The kind `mtls_auth_credentials`: the names in client certificates by which the plugin `mtls-auth` finds consumers.

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::{Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "mtls_auth_credentials",
    path: Some("mtls-auths"),
    nested_path: "mtls-auth",
    plugin: Some("mtls-auth"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("subject_name").required(),
        Field::foreign("ca_certificate", "ca_certificates", OnDelete::Cascade),
        TAGS,
    ],
    unique_together: &["subject_name", "ca_certificate"],
    cache_key: &["subject_name", "ca_certificate"],
    ..Declaration::EMPTY
};

/// The fields of a credential that the data plane uses.
#[derive(serde::Deserialize)]
pub struct MtlsAuthCredential {
    pub consumer: Reference,
    pub subject_name: String,
    pub ca_certificate: Option<Reference>,
}
