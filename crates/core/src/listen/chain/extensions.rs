//! What the extensions of a certificate permit, as `openssl verify -purpose` decides it.

use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{X509Certificate, X509Extension, X509Version};

pub(super) const UNREADABLE_EXTENSION: &str = "an extension of a certificate cannot be read";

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

/// The side of a TLS connection that presents a chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChainPurpose {
    Client,
    Server,
}

/// Checks the first certificate of a path. It may be that of an authority.
pub(super) fn check_leaf(leaf: &X509Certificate<'_>, purpose: ChainPurpose) -> Result<(), &'static str> {
    check_any(leaf, purpose)?;
    let is_server = purpose == ChainPurpose::Server;
    let usage = leaf.key_usage().map_err(|_| UNREADABLE_EXTENSION)?.map(|found| found.value);
    if usage.is_some_and(|it| !(it.digital_signature() || it.key_agreement() || (is_server && it.key_encipherment()))) {
        return Err("the certificate lacks the key usage digitalSignature");
    }
    let is_for_others = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::NSCertType(kind) => !if is_server { kind.ssl_server() } else { kind.ssl_client() },
        _ => false,
    };
    match leaf.extensions().iter().any(is_for_others) {
        true => Err("the certificate's nsCertType is for another purpose"),
        false => Ok(()),
    }
}

/// Checks a further certificate of a path. `is_root`: whether it is trusted, and its own issuer.
pub(super) fn check_issuer(
    issuer: &X509Certificate<'_>,
    purpose: ChainPurpose,
    authorities_below: u32,
    is_root: bool,
) -> Result<(), &'static str> {
    check_any(issuer, purpose)?;
    if issuer.key_usage().map_err(|_| UNREADABLE_EXTENSION)?.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err("an issuer lacks the key usage keyCertSign");
    }
    match issuer.basic_constraints().map_err(|_| UNREADABLE_EXTENSION)?.map(|found| found.value) {
        Some(basic) if basic.ca && basic.path_len_constraint.is_some_and(|len_max| authorities_below > len_max) => {
            Err("the chain is longer than the path length of an issuer allows")
        }
        Some(basic) if basic.ca => Ok(()),
        // A root of version 1 cannot state that it is an authority.
        None if is_root && issuer.version() == X509Version::V1 => Ok(()),
        Some(_) | None => Err("an issuer may not issue certificates"),
    }
}

fn check_any(certificate: &X509Certificate<'_>, purpose: ChainPurpose) -> Result<(), &'static str> {
    let extensions = certificate.extensions();
    if (certificate.version() != X509Version::V3 && !extensions.is_empty())
        || certificate.extensions_map().is_err()
        || certificate.basic_constraints().is_err()
        || certificate.subject_alternative_name().is_err()
    {
        return Err(UNREADABLE_EXTENSION);
    }
    if extensions.iter().any(|extension| extension.critical && !UNDERSTOOD.contains(&&*extension.oid.to_id_string())) {
        return Err("a certificate has an unknown critical extension");
    }
    match (certificate.extended_key_usage().map_err(|_| UNREADABLE_EXTENSION)?, purpose) {
        (Some(usage), ChainPurpose::Client) if !usage.value.client_auth => {
            Err("a certificate lacks the extended key usage clientAuth")
        }
        (Some(usage), ChainPurpose::Server) if !usage.value.server_auth => {
            Err("a certificate lacks the extended key usage serverAuth")
        }
        _ => Ok(()),
    }
}
