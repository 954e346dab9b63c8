//! Verifies the certificates of all servers that the node calls: upstreams, the servers of plugins, and PostgreSQL.
//!
//! As in Kong, a certificate that is itself trusted needs no authority, and a host name may be in the common name if
//! the certificate has no alternative DNS name. rustls verifies the chains of the public web, and `chain` those that
//! rustls refuses for their form.

use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use memchr::memmem;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;

use crate::entity::kinds::service::TlsSans;
use crate::entity::syntax::pem;
use crate::entity::syntax::x509::name::attribute_text;
use crate::listen::chain::extensions::ChainPurpose;
use crate::listen::chain::path::{self, PathRules};
use crate::listen::chain::signatures::{parse, verify_tls12, verify_tls13};

/// The certificate authorities of the system. Read once for all threads, because there are hundreds of files.
static SYSTEM_CERTIFICATES: LazyLock<Arc<TrustedCertificates>> = LazyLock::new(|| {
    let mut trusted = TrustedCertificates::none();
    trusted.add(rustls_native_certs::load_native_certs().certs);
    Arc::new(trusted)
});

/// Trusted certificates. Each can sign certificates of servers or be one itself.
#[derive(Clone)]
pub struct TrustedCertificates {
    authorities: RootCertStore,
    certificates: HashSet<CertificateDer<'static>>,
}

impl TrustedCertificates {
    pub fn none() -> Self {
        Self { authorities: RootCertStore::empty(), certificates: HashSet::new() }
    }

    /// Returns the certificate authorities of the system, and `more`.
    pub fn of_system_and(more: Vec<CertificateDer<'static>>) -> Arc<Self> {
        let mut trusted = Arc::clone(&SYSTEM_CERTIFICATES);
        if !more.is_empty() {
            Arc::make_mut(&mut trusted).add(more);
        }
        trusted
    }

    /// Adds certificates. Invalid ones are skipped.
    pub fn add(&mut self, certificates: impl IntoIterator<Item = CertificateDer<'static>>) {
        for certificate in certificates {
            self.authorities.add_parsable_certificates([CertificateDer::from(&*certificate)]);
            self.certificates.insert(certificate);
        }
    }
}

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
    /// Maximum number of intermediate certificates between the server's certificate and the authority.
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

    /// Checks that the certificate is trusted itself, or that a trusted authority has issued it.
    pub fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let trusted: &HashSet<CertificateDer<'_>> = &self.trusted.certificates;
        if trusted.contains(end_entity) {
            return path::check_time(&parse(end_entity)?, now_s).map_err(refusal);
        }
        // Servers send their chain in order, so the certificates that are cut off could only lengthen the chain.
        let intermediates = &intermediates[..self.depth.min(intermediates.len())];
        let (authorities, algorithms) = (&self.trusted.authorities, self.algorithms.all);
        let of_rustls = ParsedCertificate::try_from(end_entity).and_then(|certificate| {
            verify_server_cert_signed_by_trust_anchor(&certificate, authorities, intermediates, now, algorithms)
        });
        match of_rustls {
            Err(_) if is_self_signed(end_entity) => Err(CertificateError::UnknownIssuer.into()),
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(_))) => {
                self.search_path(end_entity, intermediates, now_s)
            }
            result => result,
        }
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

    fn search_path(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now_s: i64,
    ) -> Result<(), rustls::Error> {
        // The system has hundreds of authorities, so only those that contain the name of an issuer are parsed.
        let sent = intermediates.iter().chain([end_entity]).filter_map(|der| parse(der).ok());
        let issuers: HashSet<Vec<u8>> = sent.map(|certificate| certificate.issuer().as_raw().to_vec()).collect();
        let is_named = |der: &&CertificateDer<'_>| issuers.iter().any(|issuer| memmem::find(der, issuer).is_some());
        let trusted = &Vec::from_iter(self.trusted.certificates.iter().filter(is_named));
        let rules = PathRules { trusted, purpose: ChainPurpose::Server, algorithms: self.algorithms.all, now_s };
        rules.path(end_entity, &Vec::from_iter(intermediates)).map(drop).map_err(refusal)
    }
}

fn refusal(reason: &'static str) -> rustls::Error {
    rustls::Error::InvalidCertificate(match reason {
        path::UNKNOWN_ISSUER => CertificateError::UnknownIssuer,
        path::EXPIRED => CertificateError::Expired,
        path::NOT_VALID_YET => CertificateError::NotValidYet,
        _ => CertificateError::Other(OtherError(Box::<dyn std::error::Error + Send + Sync>::from(reason).into())),
    })
}

/// Whether a certificate names itself as its issuer. If it is also an authority, rustls would report only that.
fn is_self_signed(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|certificate| certificate.issuer() == certificate.subject())
}

fn has_alternative_name(certificate: &X509Certificate<'_>, server_name: &ServerName<'_>) -> bool {
    alternative_names(certificate).any(|name| match (name, server_name) {
        (GeneralName::DNSName(pattern), ServerName::DnsName(host)) => matches_host(pattern, host.as_ref()),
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
    if alternative_names(&certificate).any(|name| matches!(name, GeneralName::DNSName(_))) {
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

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl fmt::Debug for CertificateVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateVerifier")
            .field("depth", &self.depth)
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}
