//! The kind `ca_certificates`: certificates of authorities, with which those of upstreams and clients are verified.

use serde_json::Value;
use uuid::Uuid;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::rules::value_at;
use crate::declare::violations::Violations;
use crate::declare::{Check, Declaration, DocumentRule, EntityLookup, Field, OnKeyConflict, ProposedWrite, Violation};
use crate::doc::Doc;
use crate::syntax::x509;

pub static DECLARATION: Declaration = Declaration {
    name: "ca_certificates",
    path: Some("ca_certificates"),
    nested_path: "ca_certificates",
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        Field::string("cert").required().checks(&[Check::Custom(x509::check_certificate)]),
        // SHA-256 of the certificate. `set_digest` computes it and ignores a value that the client sends.
        Field::string("cert_digest").unique(),
        TAGS,
    ],
    rules: &[DocumentRule::Custom { name: "", fields: &["cert"], check: check_authority }],
    rewrite: Some(set_digest),
    cross_entity_check: Some(check_expiry),
    on_key_conflict: OnKeyConflict::ClearKey,
    deletion_check: Some(check_unused),
    ..Declaration::EMPTY
};

/// Sets `cert_digest` when the client sends a certificate.
fn set_digest(sent: &mut Doc, stored: Option<&Doc>) -> Result<(), Violations> {
    let certificate = sent.get("cert").and_then(Value::as_str).map(x509::certificate);
    match certificate {
        Some(Ok(certificate)) => drop(sent.insert("cert_digest".to_owned(), certificate.digest.into())),
        // The certificate is invalid or missing, which validation reports, or an update does not change it.
        _ if stored.is_some() => drop(sent.remove("cert_digest")),
        _ => drop(sent.insert("cert_digest".to_owned(), Value::Null)),
    }
    Ok(())
}

fn check_authority(doc: &Doc) -> Vec<Violation> {
    let text = value_at(doc, "cert").as_str().unwrap_or_default();
    let violation = if x509::certificate_count(text) > 1 {
        "please submit only one certificate at a time"
    } else if x509::certificate(text).is_ok_and(|certificate| !certificate.is_ca) {
        "certificate does not appear to be a CA because it is missing the \"CA\" basic constraint"
    } else {
        return Vec::new();
    };
    vec![Violation::Entity(violation.to_owned())]
}

/// Rejects a new certificate that has expired. Unlike in Kong, this does not apply to declarative files. Otherwise, a
/// node could no longer start after a certificate in its file has expired.
fn check_expiry(written: &ProposedWrite<'_>, _: &dyn EntityLookup) -> Result<(), Violations> {
    let Some(Ok(certificate)) = written.sent.get("cert").and_then(Value::as_str).map(x509::certificate) else {
        return Ok(());
    };
    if certificate.not_after_s >= written.now_s {
        return Ok(());
    }
    let text = "certificate expired, \"Not After\" time is in the past".to_owned();
    Err(Violations { entity: vec![text], fields: Doc::new() })
}

/// Rejects the deletion of a certificate that a service or the config of a plugin lists.
fn check_unused(id: Uuid, entities: &dyn EntityLookup) -> Result<(), String> {
    let id = id.to_string();
    let lists = |value: &Value| value.as_array().is_some_and(|ids| ids.iter().any(|other| *other == id));
    for (kind, field) in [("services", "ca_certificates"), ("plugins", "config.ca_certificates")] {
        let user = entities.containing(kind, &id).into_iter().find(|doc| lists(value_at(doc, field)));
        if let Some(user) = user.as_ref().and_then(|user| user.get("id")?.as_str()) {
            return Err(format!("ca certificate {id} is still referenced by {kind} (id = {user})"));
        }
    }
    Ok(())
}

/// The fields of a certificate authority that the data plane uses.
#[derive(serde::Deserialize)]
pub struct CaCertificate {
    pub cert: String,
}
