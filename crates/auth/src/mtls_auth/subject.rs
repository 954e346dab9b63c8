//! The names of a certificate's subject, by which its consumer is found.

use std::borrow::Cow;
use std::net::IpAddr;

use http::HeaderValue;
use tidegate_core::listen::chain::name_constraints::IssuableNames;
use tidegate_core::plugin::exchange::client_certificate::distinguished_name;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::syntax::x509::name::{attribute_text, attribute_type};
use uuid::Uuid;
use x509_parser::objects::{oid_registry, oid2abbrev, oid2sn};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate};

/// The subject of a verified certificate.
pub(super) struct CertificateSubject {
    /// Stands for the credential if no entity does. Equal for certificates with the same issuer and names.
    pub id: Uuid,
    /// The alternative names; the common name only if the certificate lacks that extension.
    pub names: Vec<SubjectName>,
    pub common_name: Option<Box<str>>,
    pub distinguished_name: SubjectName,
    /// The alternative names, separated by commas. Those with a comma are left out, because they could pass for two.
    pub alternative_names: Option<HeaderValue>,
}

pub(super) struct SubjectName {
    pub text: Box<str>,
    /// `None` if the text is not valid in a header.
    pub header: Option<HeaderValue>,
}

impl CertificateSubject {
    /// `directory_types`: the types of the attributes that count as names in an alternative name of the type
    /// `directoryName`. A name that `issuers` may not issue is left out, whatever type of name it is written as.
    pub(super) fn of(
        certificate: &X509Certificate<'_>,
        issuers: &[IssuableNames<'_>],
        directory_types: &[String],
    ) -> Self {
        let extension = certificate.subject_alternative_name().ok().flatten();
        let general_names = extension.iter().flat_map(|extension| &extension.value.general_names);
        let alternatives: Vec<String> = general_names.flat_map(|name| texts(name, directory_types)).collect();
        let is_permitted = |name: &&str| issuers.iter().all(|issuer| issuer.permits_text(name));
        let permitted = || alternatives.iter().map(String::as_str).filter(is_permitted);
        let listed: Vec<&str> = permitted().filter(|name| !name.contains(',') && header(name).is_some()).collect();
        // The last common name is the most specific one.
        let common_name = certificate.subject().iter_common_name().last().and_then(text);
        let common_name = common_name.as_deref().filter(is_permitted);
        let issuer = distinguished_name(certificate.issuer());
        let subject = distinguished_name(certificate.subject());
        Self {
            id: Uuid::new_v5(&Uuid::NAMESPACE_X500, format!("{issuer}\n{subject}\n{alternatives:?}").as_bytes()),
            names: permitted().chain(common_name.filter(|_| extension.is_none())).map(SubjectName::new).collect(),
            common_name: common_name.map(Box::from),
            distinguished_name: SubjectName {
                header: HeaderValue::from_bytes(subject.as_bytes()).ok(),
                text: subject.into(),
            },
            alternative_names: if listed.is_empty() { None } else { utf8_value(listed.join(",")).ok() },
        }
    }
}

impl SubjectName {
    fn new(text: &str) -> Self {
        Self { text: text.into(), header: header(text) }
    }
}

/// Returns the key of a credential in the directory. `authority`: the one that the credential requires.
pub(super) fn credential_key(authority: Option<Uuid>, name: &str) -> String {
    authority.map_or_else(|| format!(" {name}"), |authority| format!("{authority} {name}"))
}

/// Returns `None` for a text with control characters, or with spaces at an end, which a service would not see.
fn header(text: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| text.trim_ascii() == text)
}

fn texts(name: &GeneralName<'_>, directory_types: &[String]) -> Vec<String> {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => vec![(*text).to_owned()],
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.iter().map(IpAddr::to_string).collect()
        }
        GeneralName::DirectoryName(name) => {
            let selected = name.iter_attributes().filter(|attribute| has_type(attribute, directory_types));
            selected.filter_map(|attribute| text(attribute).map(Cow::into_owned)).collect()
        }
        _ => Vec::new(),
    }
}

/// Unlike OpenSSL, this reads UTF-8 also in the string types for ASCII, where some authorities put it.
fn text<'a>(attribute: &'a AttributeTypeAndValue<'_>) -> Option<Cow<'a, str>> {
    attribute.as_str().ok().map(Cow::Borrowed).or_else(|| attribute_text(attribute))
}

/// Whether the type of an attribute is listed, in one of the forms `CN`, `commonName` and `2.5.4.3`.
fn has_type(attribute: &AttributeTypeAndValue<'_>, types: &[String]) -> bool {
    let oid = attribute.attr_type();
    let registry = oid_registry();
    let dotted = oid.to_id_string();
    let forms = [attribute_type(attribute), oid2abbrev(oid, registry).ok(), oid2sn(oid, registry).ok(), Some(&dotted)];
    types.iter().any(|listed| forms.contains(&Some(listed)))
}
