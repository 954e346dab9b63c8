//! The kind `keys`: asymmetric keys, each either as a JSON Web Key (JWK, RFC 7517) or as PEM text.

use serde_json::Value;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::rules::{is_vault_reference, value_at};
use crate::declare::{Declaration, DocumentRule, Field, OnDelete, RecordSchema, Violation};
use crate::doc::Doc;
use crate::syntax::x509;

pub static DECLARATION: Declaration = Declaration {
    name: "keys",
    path: Some("keys"),
    nested_path: "keys",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        Field::foreign("set", "key_sets", OnDelete::Cascade),
        Field::string("name").unique(),
        // Identifies the key within its set.
        Field::string("kid").required(),
        // The JWK as JSON text.
        Field::string("jwk").referenceable(),
        Field::record("pem", &PEM),
        TAGS,
        CREATED_AT,
        UPDATED_AT,
    ],
    rules: &[
        DocumentRule::MutuallyExclusive(&["jwk", "pem"]),
        DocumentRule::AtLeastOneOf(&["jwk", "pem"]),
        DocumentRule::Custom { name: "", fields: &["jwk", "kid"], check: check_jwk },
        DocumentRule::Custom { name: "", fields: &["pem"], check: check_pem },
    ],
    unique_together: &["kid", "set"],
    cache_key: &["kid", "set"],
    ..Declaration::EMPTY
};

static PEM: RecordSchema =
    RecordSchema::of(&[Field::string("private_key").referenceable(), Field::string("public_key").referenceable()]);

fn check_jwk(doc: &Doc) -> Vec<Violation> {
    let Some(text) = value_at(doc, "jwk").as_str() else { return Vec::new() };
    let violation = match serde_json::from_str::<Doc>(text) {
        Err(_) => "could not json decode jwk string",
        Ok(jwk) if jwk.get("kid") != doc.get("kid") => "kid in jwk.kid must be equal to keys.kid",
        Ok(jwk) if !is_key(&jwk) => "could not load JWK, likely not a valid key",
        Ok(_) => return Vec::new(),
    };
    vec![Violation::Entity(violation.to_owned())]
}

/// Whether the JWK has the members of an asymmetric key of its type.
fn is_key(jwk: &Doc) -> bool {
    let members: &[&str] = match jwk.get("kty").and_then(Value::as_str) {
        Some("RSA") => &["n", "e"],
        Some("EC") => &["crv", "x", "y"],
        Some("OKP") => &["crv", "x"],
        _ => return false,
    };
    let is_base64url =
        |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    members.iter().all(|name| jwk.get(*name).and_then(Value::as_str).is_some_and(is_base64url))
}

fn check_pem(doc: &Doc) -> Vec<Violation> {
    let Some(pem) = value_at(doc, "pem").as_object() else { return Vec::new() };
    let keys = ["public_key", "private_key"].map(|name| value_at(pem, name));
    if keys.into_iter().any(is_vault_reference) {
        return Vec::new();
    }
    let [public, private] = keys.map(Value::as_str);
    let violation = match (public.map(x509::public_key), private.map(x509::private_key)) {
        (None, None) => "need to supply a PEM formatted public and/or private key.".to_owned(),
        (Some(Err(_)), _) => "could not load public key".to_owned(),
        (_, Some(Err(reason))) => format!("could not load private key: {reason}"),
        (Some(Ok(public)), Some(Ok(private))) if public != private => {
            "public key does not match private key".to_owned()
        }
        _ => return Vec::new(),
    };
    vec![Violation::Entity(violation)]
}
