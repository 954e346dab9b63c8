//! What the extensions of a certificate permit, as `openssl verify -purpose` decides it.

use x509_parser::extensions::{NSCertType, ParsedExtension};
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::listen::chain::encoding::{self, UNREADABLE_EXTENSION};

/// The extensions that may be critical. As in OpenSSL without `-policy_check`, those about policies restrict nothing.
const UNDERSTOOD: [&str; 12] = [
    "2.5.29.15",             // keyUsage
    "2.5.29.17",             // subjectAltName
    "2.5.29.19",             // basicConstraints
    "2.5.29.30",             // nameConstraints
    "2.5.29.31",             // cRLDistributionPoints
    "2.5.29.32",             // certificatePolicies
    "2.5.29.33",             // policyMappings
    "2.5.29.36",             // policyConstraints
    "2.5.29.37",             // extKeyUsage
    "2.5.29.54",             // inhibitAnyPolicy
    "1.3.6.1.5.5.7.48.1.5",  // ocspNoCheck
    "2.16.840.1.113730.1.1", // nsCertType
];

/// The encoded arc 1.3.6.1.5.5.7.1, and the numbers of the extensions below it that need checks which this module lacks.
const PKIX_ARC: [u8; 7] = [0x2b, 6, 1, 5, 5, 7, 1];
const ADDRESS_BLOCKS: u8 = 7;
const AS_NUMBERS: u8 = 8;
const PROXY_INFO: u8 = 14;

/// The side of a TLS connection that presents a chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChainPurpose {
    Client,
    Server,
}

/// Checks the first certificate of a path. It may be that of an authority.
pub(super) fn check_leaf(leaf: &X509Certificate<'_>, purpose: Option<ChainPurpose>) -> Result<(), &'static str> {
    check_any(leaf, purpose)?;
    if has_pkix_extension(leaf, ADDRESS_BLOCKS) || has_pkix_extension(leaf, AS_NUMBERS) {
        return Err("the certificate claims address blocks or AS numbers (RFC 3779), which are not supported");
    }

    let Some(purpose) = purpose else { return Ok(()) };
    let is_server = purpose == ChainPurpose::Server;
    let usage = leaf.key_usage().map_err(|_| UNREADABLE_EXTENSION)?.map(|found| found.value);
    if usage.is_some_and(|it| !(it.digital_signature() || it.key_agreement() || (is_server && it.key_encipherment()))) {
        return Err("the certificate lacks the key usage digitalSignature");
    }

    match netscape_type(leaf).is_none_or(|kind| if is_server { kind.ssl_server() } else { kind.ssl_client() }) {
        true => Ok(()),
        false => Err("the certificate's nsCertType is for another purpose"),
    }
}

/// The position of an issuer's certificate in the chain from the leaf to the trusted certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IssuerPlace {
    Middle,
    /// A trusted intermediate certificate, which ends the chain.
    End,
    /// A self-signed certificate.
    Root,
}

/// Checks a further certificate of a path.
pub(super) fn check_issuer(
    issuer: &X509Certificate<'_>,
    purpose: Option<ChainPurpose>,
    authorities_below: u32,
    place: IssuerPlace,
) -> Result<(), &'static str> {
    check_any(issuer, purpose)?;
    let usage = issuer.key_usage().map_err(|_| UNREADABLE_EXTENSION)?;
    if usage.as_ref().is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err("an issuer lacks the key usage keyCertSign");
    }
    let is_old_authority = || usage.is_some() || netscape_type(issuer).is_some_and(|kind| kind.ssl_ca());
    match issuer.basic_constraints().map_err(|_| UNREADABLE_EXTENSION)?.map(|found| found.value) {
        Some(basic) if basic.ca && basic.path_len_constraint.is_some_and(|len_max| authorities_below > len_max) => {
            Err("the chain is longer than the path length of an issuer allows")
        }
        Some(basic) if basic.ca => Ok(()),
        // A root of version 1 cannot state that it is an authority.
        None if place == IssuerPlace::Root && issuer.version() == X509Version::V1 => Ok(()),
        // Old authorities state it by other extensions, which suffices only for a trusted one.
        None if place != IssuerPlace::Middle && is_old_authority() => Ok(()),
        Some(_) | None => Err("an issuer may not issue certificates"),
    }
}

fn check_any(certificate: &X509Certificate<'_>, purpose: Option<ChainPurpose>) -> Result<(), &'static str> {
    encoding::check(certificate)?;
    if has_pkix_extension(certificate, PROXY_INFO) {
        return Err("proxy certificates (RFC 3820) are not supported");
    }

    let extensions = certificate.extensions();
    if extensions.iter().any(|extension| extension.critical && !UNDERSTOOD.contains(&&*extension.oid.to_id_string())) {
        return Err("a certificate has an unknown critical extension");
    }
    match (certificate.extended_key_usage().map_err(|_| UNREADABLE_EXTENSION)?, purpose) {
        (Some(usage), Some(ChainPurpose::Client)) if !usage.value.client_auth => {
            Err("a certificate lacks the extended key usage clientAuth")
        }
        (Some(usage), Some(ChainPurpose::Server)) if !usage.value.server_auth => {
            Err("a certificate lacks the extended key usage serverAuth")
        }
        _ => Ok(()),
    }
}

fn has_pkix_extension(certificate: &X509Certificate<'_>, number: u8) -> bool {
    certificate.extensions().iter().any(|it| it.oid.as_bytes().split_last() == Some((&number, &PKIX_ARC[..])))
}

fn netscape_type(certificate: &X509Certificate<'_>) -> Option<NSCertType> {
    certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::NSCertType(kind) => Some(*kind),
        _ => None,
    })
}
