//! TLS settings of the connections to upstreams, linked from services, upstreams, certificates and authorities.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use rustls::pki_types::CertificateDer;
use tidegate_core::listen::tls::stored_certificate::StoredCertificate;
use tidegate_entity::kinds::service::{Service, TlsSans};
use uuid::Uuid;

use crate::certificates::CompiledAuthority;
use crate::compile_cache::CompileCache;

/// TLS settings of the connections to the targets of a service. Connections with equal settings are interchangeable.
#[derive(Debug)]
pub struct UpstreamTls {
    /// Whether the certificate of the target is verified; `None`: by the node's settings.
    pub verify: Option<bool>,
    /// Maximum number of intermediate certificates; `None`: by the node's settings.
    pub verify_depth: Option<u32>,
    /// The trusted authorities; `None`: those of the node.
    pub authorities: Option<Box<[CertificateDer<'static>]>>,
    /// Names that the certificate may have in place of the name of the target.
    pub names: TlsSans,
    /// The certificate that is presented to the target; `None`: that of the node.
    pub client_certificate: Option<Arc<StoredCertificate>>,
    /// SHA-256 of all other fields. Two values are equal if their digests are.
    digest: [u8; 32],
}

impl PartialEq for UpstreamTls {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for UpstreamTls {}

impl Hash for UpstreamTls {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

impl UpstreamTls {
    /// Returns a hash of all settings.
    pub fn digest(&self) -> &[u8] {
        &self.digest
    }

    pub fn new(
        (verify, verify_depth): (Option<bool>, Option<u32>),
        authorities: Option<Box<[CertificateDer<'static>]>>,
        names: TlsSans,
        client_certificate: Option<Arc<StoredCertificate>>,
    ) -> Self {
        let mut hash = Context::new(&SHA256);
        let mut add = |part: &[u8]| {
            hash.update(&part.len().to_be_bytes());
            hash.update(part);
        };
        add(&[verify.map_or(2, u8::from)]);
        add(&verify_depth.unwrap_or(u32::MAX).to_be_bytes());
        for list in [&names.dnsnames, &names.uris] {
            add(&list.iter().flatten().count().to_be_bytes());
            list.iter().flatten().for_each(|name| add(name.as_bytes()));
        }
        add(&authorities.as_ref().map_or(usize::MAX, |authorities| authorities.len()).to_be_bytes());
        authorities.iter().flatten().for_each(|authority| add(authority));
        client_certificate.iter().for_each(|certificate| add(certificate.digest()));
        let mut digest = [0; 32];
        digest.copy_from_slice(hash.finish().as_ref());
        Self { verify, verify_depth, authorities, names, client_certificate, digest }
    }
}

/// The TLS fields of a service, before they are linked to certificates and authorities.
#[derive(Clone)]
pub(crate) struct ServiceTls {
    verify: Option<bool>,
    verify_depth: Option<u32>,
    authorities: Option<Vec<Uuid>>,
    names: TlsSans,
    client_certificate: Option<Uuid>,
}

impl ServiceTls {
    pub(crate) fn of(service: &mut Service) -> Self {
        Self {
            verify: service.tls_verify,
            verify_depth: service.tls_verify_depth,
            // The order has no meaning.
            authorities: service.ca_certificates.take().map(|mut ids| {
                ids.sort_unstable();
                ids.dedup();
                ids
            }),
            names: service.tls_sans.take().unwrap_or_default(),
            client_certificate: service.client_certificate.as_ref().map(|certificate| certificate.id),
        }
    }
}

/// The entities to which the TLS settings of services refer.
pub(crate) struct UpstreamTlsLinks<'a> {
    pub certificates: &'a CompileCache<Arc<StoredCertificate>>,
    pub authorities: &'a CompileCache<CompiledAuthority>,
}

impl UpstreamTlsLinks<'_> {
    /// Returns the TLS settings of a service, which take precedence over those of its upstream. `None` if neither has
    /// any. `of_upstream`: the client certificate of the upstream.
    ///
    /// As in Kong, a client certificate that cannot be used is left out, and authorities that do not exist are not
    /// trusted. If none is left, every verification fails.
    pub(crate) fn settings(&self, service: &ServiceTls, of_upstream: Option<Uuid>) -> Option<Arc<UpstreamTls>> {
        let client_certificate = service.client_certificate.or(of_upstream);
        let ServiceTls { verify, verify_depth, authorities, names, .. } = service;
        let has_verification = verify.is_some() || verify_depth.is_some() || authorities.is_some() || !names.is_empty();
        if client_certificate.is_none() && !has_verification {
            return None;
        }
        let client_certificate = client_certificate.and_then(|id| self.certificates.get(id)?.compiled.clone());
        let trusted = |ids: &Vec<Uuid>| {
            let known = ids.iter().filter_map(|id| self.authorities.get(*id)?.compiled.as_ref());
            known.map(|(_, der)| (**der).clone()).collect::<Box<[_]>>()
        };
        let settings = UpstreamTls::new(
            (*verify, *verify_depth),
            authorities.as_ref().map(trusted),
            names.clone(),
            client_certificate,
        );
        Some(Arc::new(settings))
    }
}
