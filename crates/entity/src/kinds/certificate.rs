//! The kind `certificates`: certificates with their private keys. The server names (SNIs) of a certificate are entities
//! of the kind `snis`; the member `snis` lists their names.

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::rules::value_at;
use crate::declare::{Check, ChildList, Declaration, DocumentRule, Field, Violation};
use crate::doc::Doc;
use crate::kinds::sni;
use crate::syntax::x509;

pub static DECLARATION: Declaration = Declaration {
    name: "certificates",
    path: Some("certificates"),
    nested_path: "certificates",
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        Field::string("cert").required().referenceable().checks(CERTIFICATE),
        Field::string("key").required().referenceable().checks(PRIVATE_KEY),
        // A second pair with another type of key, for clients that do not support the first one.
        Field::string("cert_alt").referenceable().checks(CERTIFICATE),
        Field::string("key_alt").referenceable().checks(PRIVATE_KEY),
        TAGS,
    ],
    rules: &[
        DocumentRule::MutuallyRequired(&["cert_alt", "key_alt"]),
        DocumentRule::Custom { name: "", fields: &["cert", "key"], check: check_pair },
        DocumentRule::Custom { name: "", fields: &["cert_alt", "key_alt"], check: check_alternative_pair },
        DocumentRule::Custom { name: "", fields: &["cert", "cert_alt"], check: check_types },
    ],
    child_lists: &[ChildList {
        field: "snis",
        child: &sni::DECLARATION,
        key: "name",
        parent: "certificate",
        not_found: Some("SNI not found"),
    }],
    ..Declaration::EMPTY
};

const CERTIFICATE: &[Check] = &[Check::Custom(x509::check_certificate)];
const PRIVATE_KEY: &[Check] = &[Check::Custom(x509::check_private_key)];

fn check_pair(doc: &Doc) -> Vec<Violation> {
    violation_unless(is_pair(doc, "cert", "key"), "certificate does not match key")
}

fn check_alternative_pair(doc: &Doc) -> Vec<Violation> {
    violation_unless(is_pair(doc, "cert_alt", "key_alt"), "alternative certificate does not match key")
}

/// Checks that the two certificates have keys of different types, such as RSA and ECDSA.
fn check_types(doc: &Doc) -> Vec<Violation> {
    let public_key = |field: &str| Some(x509::certificate(value_at(doc, field).as_str()?).ok()?.public_key);
    let same_type =
        public_key("cert").zip(public_key("cert_alt")).is_some_and(|(key, other)| key.has_same_type(&other));
    let text = "certificate and alternative certificate need to have different type (e.g. RSA and ECDSA), \
                the provided certificates were both of the same type";
    violation_unless(!same_type, text)
}

/// Whether the private key in the field `key` belongs to the certificate in the field `cert`. True if one is missing.
fn is_pair(doc: &Doc, cert: &str, key: &str) -> bool {
    let (Some(cert), Some(key)) = (value_at(doc, cert).as_str(), value_at(doc, key).as_str()) else { return true };
    match (x509::certificate(cert), x509::private_key(key)) {
        (Ok(certificate), Ok(key)) => certificate.public_key == key,
        _ => true,
    }
}

/// The fields of a certificate that the data plane uses.
#[derive(serde::Deserialize)]
pub struct CertificatePairs {
    pub cert: String,
    pub key: String,
    pub cert_alt: Option<String>,
    pub key_alt: Option<String>,
}

fn violation_unless(holds: bool, text: &str) -> Vec<Violation> {
    if holds { Vec::new() } else { vec![Violation::Entity(text.to_owned())] }
}
