//! Refuses damaged certificates that x509-parser reads nevertheless, by skipping the damaged parts.

use tidegate_entity::syntax::x509::name::attribute_text;
use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{
    OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_CERT_TYPE,
    OID_X509_EXT_CRL_DISTRIBUTION_POINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_SUBJECT_ALT_NAME, OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
};
use x509_parser::prelude::{FromDer, X509Certificate, X509Extension, X509Version};

pub(super) const UNREADABLE_EXTENSION: &str = "an extension of a certificate cannot be read";

pub(super) fn check(certificate: &X509Certificate<'_>) -> Result<(), &'static str> {
    let extensions = certificate.extensions();
    if (certificate.version() != X509Version::V3 && !extensions.is_empty())
        || certificate.extensions_map().is_err()
        || !extensions.iter().all(is_intact)
    {
        return Err(UNREADABLE_EXTENSION);
    }

    for attribute in certificate.subject().iter_attributes() {
        let is_unicode =
            matches!(attribute.attr_value().tag(), Tag::Utf8String | Tag::BmpString | Tag::UniversalString);
        if is_unicode && attribute_text(attribute).is_none() {
            return Err("the subject of a certificate cannot be read");
        }
    }

    match dates(certificate) {
        Some(dates) if dates.iter().all(is_in_seconds_of_utc) => Ok(()),
        _ => Err("a date of a certificate lacks the seconds, or is not in UTC"),
    }
}

/// Returns the values in the content of a sequence.
pub(super) fn members(mut content: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut members = Vec::new();
    while !content.is_empty() {
        let (rest, member) = Any::from_der(content).ok()?;
        members.push(member);
        content = rest;
    }
    Some(members)
}

/// Whether an extension was read completely, or has no bearing on a verification.
fn is_intact(extension: &X509Extension<'_>) -> bool {
    let has_members = |count: usize| sequence(extension.value).is_some_and(|members| members.len() == count);
    match extension.parsed_extension() {
        ParsedExtension::ParseError { .. } => ![
            OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER,
            OID_X509_EXT_BASIC_CONSTRAINTS,
            OID_X509_EXT_CERT_TYPE,
            OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
            OID_X509_EXT_EXTENDED_KEY_USAGE,
            OID_X509_EXT_KEY_USAGE,
            OID_X509_EXT_SUBJECT_ALT_NAME,
            OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
        ]
        .contains(&extension.oid),
        ParsedExtension::AuthorityKeyIdentifier(id) => {
            let parts =
                [id.key_identifier.is_some(), id.authority_cert_issuer.is_some(), id.authority_cert_serial.is_some()];
            has_members(parts.into_iter().map(usize::from).sum())
        }
        ParsedExtension::CRLDistributionPoints(points) => {
            has_members(points.len())
                && points.iter().all(|point| point.distribution_point.is_some() || point.crl_issuer.is_some())
        }
        ParsedExtension::ExtendedKeyUsage(_) => {
            sequence(extension.value).is_some_and(|members| members.iter().all(|member| member.tag() == Tag::Oid))
        }
        ParsedExtension::KeyUsage(usage) => usage.flags != 0,
        // An e-mail address, host name or URI with other characters than ASCII only matches nothing.
        ParsedExtension::SubjectAlternativeName(names) => {
            !names.general_names.iter().any(|name| matches!(name, GeneralName::Invalid(Tag(0 | 4 | 9..), _)))
        }
        _ => true,
    }
}

fn sequence(der: &[u8]) -> Option<Vec<Any<'_>>> {
    members(Any::from_der(der).ok()?.1.data)
}

/// Returns the members of the validity: the third sequence, after the algorithm and the issuer.
fn dates<'a>(certificate: &'a X509Certificate<'_>) -> Option<Vec<Any<'a>>> {
    let fields = sequence(certificate.tbs_certificate.as_ref())?;
    members(fields.into_iter().filter(|field| field.tag() == Tag::Sequence).nth(2)?.data)
}

/// Whether a date has one of the two forms of RFC 5280 §4.1.2.5.
fn is_in_seconds_of_utc(date: &Any<'_>) -> bool {
    matches!((date.tag(), date.data.len()), (Tag::UtcTime, 13) | (Tag::GeneralizedTime, 15))
        && date.data.ends_with(b"Z")
}
