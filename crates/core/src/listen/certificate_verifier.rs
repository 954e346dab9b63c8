//! Verifies the certificates of all servers that the node calls: upstreams, the servers of plugins, and PostgreSQL.
//!
//! `chain` verifies the chain, and this module the name. As in Kong, a host name may be in the common name if the
//! certificate has no alternative DNS name.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::CertificateError;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use tidegate_entity::kinds::service::TlsSans;
use tidegate_entity::syntax::pem;
use tidegate_entity::syntax::x509::name::attribute_text;
use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;

use crate::listen::chain::extensions::ChainPurpose;
use crate::listen::chain::path::ChainRules;
use crate::listen::chain::signatures::{parse, verify_tls12, verify_tls13};
pub use crate::listen::chain::trusted::TrustedCertificates;
use crate::signature_methods;

/// Returns the certificates in PEM files. The error names the file.
pub fn read_bundles(bundles: &[PathBuf]) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = |path: &Path| match std::fs::read(path).map_err(|error| error.to_string())? {
        // Containers mount an empty file where a bundle is optional.
        file if file.trim_ascii().is_empty() => Ok(Vec::new()),
        file => pem::certificates(&file),
    };
    let named =
        |path: &PathBuf| read(path).map_err(|why| format!("cannot read certificates from {}: {why}", path.display()));
    Ok(bundles.iter().map(named).collect::<Result<Vec<_>, _>>()?.concat())
}

/// Verifies the certificates of servers with one set of options.
pub struct CertificateVerifier {
    pub trusted: Arc<TrustedCertificates>,
    /// Maximum number of intermediate authorities in the path that are not in `trusted`.
    pub depth: usize,
    /// Names that are accepted in place of the server name.
    pub names: TlsSans,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl CertificateVerifier {
    /// Returns a verifier for chains of any length, which accepts only the server name.
    pub fn new(trusted: Arc<TrustedCertificates>, algorithms: WebPkiSupportedAlgorithms) -> Self {
        Self { trusted, depth: usize::MAX, names: TlsSans::default(), algorithms }
    }

    /// Checks that the certificate is a trusted root, or that a valid path leads to one.
    pub fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let rules = ChainRules::new(Some(ChainPurpose::Server), self.algorithms.all, now_s).with_depth(self.depth);
        rules.verify(end_entity, intermediates, &self.trusted).map_err(rustls::Error::from)
    }

    /// Checks that the certificate is for the server name or one of the other accepted names.
    pub fn verify_name(
        &self,
        end_entity: &CertificateDer<'_>,
        server_name: &ServerName<'_>,
    ) -> Result<(), rustls::Error> {
        let certificate = ParsedCertificate::try_from(end_entity);
        let verify = |name: &ServerName<'_>| match &certificate {
            Ok(certificate) => verify_server_name(certificate, name),
            Err(_) if has_alternative_name(&parse(end_entity)?, name) => Ok(()),
            Err(_) => Err(CertificateError::NotValidForName.into()),
        };
        let of_server = verify(server_name);
        let is_for = |name: &String| ServerName::try_from(name.as_str()).is_ok_and(|name| verify(&name).is_ok());
        if of_server.is_err()
            && (self.names.dnsnames.iter().flatten().any(is_for)
                || has_uri(end_entity, self.names.uris.as_deref().unwrap_or_default())
                || is_common_name(end_entity, server_name))
        {
            return Ok(());
        }
        of_server
    }
}

fn has_alternative_name(certificate: &X509Certificate<'_>, server_name: &ServerName<'_>) -> bool {
    alternative_names(certificate).any(|name| match (name, server_name) {
        (GeneralName::DNSName(pattern), ServerName::DnsName(host)) => {
            let covers_top_level_domain = pattern.strip_prefix("*.").is_some_and(|domain| !domain.contains('.'));
            !covers_top_level_domain && matches_host(pattern, host.as_ref())
        }
        (GeneralName::IPAddress(bytes), ServerName::IpAddress(address)) => match IpAddr::from(*address) {
            IpAddr::V4(address) => address.octets() == **bytes,
            IpAddr::V6(address) => address.octets() == **bytes,
        },
        _ => false,
    })
}

/// Whether a name of a certificate, whose first label may be a wildcard, matches a host name.
fn matches_host(pattern: &str, host: &str) -> bool {
    let rest = pattern.strip_prefix("*.").zip(host.split_once('.'));
    pattern.eq_ignore_ascii_case(host) || rest.is_some_and(|(rest, (_, of_host))| rest.eq_ignore_ascii_case(of_host))
}

/// Whether one of the certificate's alternative names is an accepted URI.
fn has_uri(certificate: &CertificateDer<'_>, accepted: &[String]) -> bool {
    !accepted.is_empty()
        && parse(certificate).is_ok_and(|certificate| {
            alternative_names(&certificate)
                .any(|name| matches!(name, GeneralName::URI(uri) if accepted.iter().any(|accepted| accepted == uri)))
        })
}

/// Whether a host name is the common name of a certificate that has no alternative DNS name.
pub fn is_common_name(certificate: &CertificateDer<'_>, server_name: &ServerName<'_>) -> bool {
    let (ServerName::DnsName(host), Ok(certificate)) = (server_name, parse(certificate)) else { return false };
    if alternative_names(&certificate)
        .any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(Tag(2), _)))
    {
        return false;
    }
    let subject = certificate.subject();
    subject.iter_common_name().filter_map(attribute_text).any(|name| matches_host(&name, host.as_ref()))
}

fn alternative_names<'a>(certificate: &'a X509Certificate<'_>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    extension.into_iter().flat_map(|extension| &extension.value.general_names)
}

impl ServerCertVerifier for CertificateVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify_chain(end_entity, intermediates, now)?;
        self.verify_name(end_entity, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!(verify_tls12, verify_tls13);
}

impl fmt::Debug for CertificateVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateVerifier")
            .field("depth", &self.depth)
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}
