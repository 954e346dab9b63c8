//! The request of an exchange as plugins see it.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use http::{HeaderValue, Version};
use rustls::pki_types::CertificateDer;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;
use tidegate_core::plugin::exchange::details::{ExchangeDetails, ResponseSource};
use tidegate_core::plugin::exchange::external_consumers::ExternalConsumers;
use tidegate_core::plugin::exchange::variables::VariableSource;
use tidegate_core::router::RouteMatch;
use tidegate_core::router::compiled::PathCaptures;
use tidegate_entity::Entity;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::{RoutePlan, ServiceBackend};
use tidegate_snapshot::upstream_path::{RequestPath, UpstreamPath};
use uuid::Uuid;

use crate::exchange::error_body::{ErrorFormat, ErrorSource};
use crate::exchange::facts::ExchangeFacts;
use crate::exchange::request::admission::RequestHost;
use crate::exchange::request::forwarded;

/// The request as plugins see it.
#[derive(Clone, Copy)]
pub struct RequestView<'a> {
    pub facts: &'a ExchangeFacts,
    pub head: &'a RequestHead,
    /// The normalised path.
    pub path: &'a [u8],
    pub variables: &'a dyn VariableSource,
}

/// The data with which `ExchangeDetails` is implemented: facts about a request that few plugins need.
pub struct RequestDetails<'a> {
    pub request: RequestView<'a>,
    pub snapshot: &'a Snapshot,
    pub matched: Option<RouteMatch>,
    /// The plan of the matched route.
    pub plan: Option<&'a RoutePlan>,
    /// `None` before there is a response.
    pub response_source: Option<ResponseSource>,
}

impl ExchangeDetails for RequestDetails<'_> {
    fn scheme(&self) -> &'static str {
        if self.request.facts.connection.is_tls() { "https" } else { "http" }
    }

    fn forwarded_scheme(&self) -> &'static str {
        let RequestView { facts, head, .. } = self.request;
        if forwarded::is_https(head.fields(), facts.is_peer_trusted, facts.connection.is_tls()) {
            "https"
        } else {
            "http"
        }
    }

    fn credential_names(&self) -> Option<&CredentialNames> {
        Some(self.plan.map_or(&self.snapshot.unmatched, |plan| &plan.chain).credential_names())
    }

    fn server_name(&self) -> Option<&str> {
        let session = self.request.facts.connection.tls_session.as_ref()?;
        Some(&*session.server_name).filter(|name| !name.is_empty())
    }

    fn peer_ip(&self) -> IpAddr {
        self.request.facts.connection.peer_ip
    }

    fn peer_port(&self) -> u16 {
        self.request.facts.connection.peer_port
    }

    fn is_peer_trusted(&self) -> bool {
        self.request.facts.is_peer_trusted
    }

    fn host(&self) -> String {
        host_name(self.request.head)
    }

    fn external_port(&self) -> u16 {
        self.request.facts.connection.listener.port
    }

    fn local_ip(&self) -> Option<IpAddr> {
        self.request.facts.connection.local_ip
    }

    fn connection_and_request_numbers(&self) -> (u64, u32) {
        let connection = &self.request.facts.connection;
        (connection.number, connection.requests())
    }

    fn request_id(&self) -> &str {
        self.request.facts.id.as_str()
    }

    fn error_from_template(&self, message: &str) -> Option<(HeaderValue, String)> {
        let worker = &self.request.facts.connection.worker;
        let headers = self.request.head.header_map();
        let format = ErrorFormat::choose(ErrorSource::Gateway, headers, &worker.options.error_default_type);
        let template = format.template(&worker.error_templates)?;
        Some((format.content_type(), template.fill(message, self.request_id())))
    }

    fn upstream_path(&self) -> Option<Vec<u8>> {
        let plan = self.plan?;
        let request_path = RequestPath {
            path: self.request.path,
            matched_len: self.matched.map_or(0, |matched| matched.matched_len),
            replaced: None,
            query: None,
            is_query_replaced: false,
        };
        let mut path = Vec::new();
        let base = plan.service.as_ref().and_then(|service| service.path.as_deref());
        // Stripped for a gRPC service, too: with `pass_stripped_path`, `grpc-web` sends it this path.
        let joined = UpstreamPath::new(base, plan.strip_path, request_path)?;
        joined.with_v1(self.snapshot.has_path_handling_v1(plan)).write(&mut path);
        Some(path)
    }

    fn route(&self) -> Option<&Arc<Entity>> {
        Some(&self.plan?.entity)
    }

    fn service(&self) -> Option<&Arc<Entity>> {
        Some(&self.plan?.service.as_ref()?.entity)
    }

    fn has_upstream(&self, name: &str) -> bool {
        self.snapshot.upstreams.named(name).is_some()
    }

    fn response_source(&self) -> Option<ResponseSource> {
        self.response_source
    }

    fn client_certificate(&self) -> Option<&Rc<ClientCertificate>> {
        self.request.facts.connection.tls_session.as_ref()?.client_certificate.as_ref()
    }

    fn is_misdirected(&self) -> bool {
        let facts = self.request.facts;
        let host = self.host();
        let session = facts.connection.tls_session.as_ref().filter(|_| facts.version == Version::HTTP_2);
        session.is_some_and(|session| !session.has_asked && *session.server_name != host)
            && self.snapshot.client_authentication.request(&host).is_some()
    }

    fn ca_certificate(&self, id: Uuid) -> Option<&Arc<CertificateDer<'static>>> {
        self.snapshot.client_authentication.authority(id)
    }

    fn captures(&self) -> Option<PathCaptures<'_>> {
        self.snapshot.captures(self.matched.as_ref()?, self.request.path)
    }

    fn variables(&self) -> Option<&dyn VariableSource> {
        Some(self.request.variables)
    }

    fn describe_forwarding(&self, add: &mut dyn FnMut(&[u8])) {
        // Not the port itself, because a purge names one key of the cache for all nodes.
        add(&self.request.facts.connection.listener.port_position.to_le_bytes());

        let Some(plan) = self.plan else { return };
        let stripped = self.matched.filter(|_| plan.strip_path);
        add(&stripped.map_or(usize::MAX, |matched| matched.matched_len).to_le_bytes());
        add(if plan.preserve_host { RequestHost::of(self.request.head).0 } else { &[] });

        let Some(service) = &plan.service else { return };
        add(service.id.as_bytes());
        add(&[u8::from(service.tls), u8::from(service.grpc)]);
        add(service.path.as_deref().unwrap_or_default().as_bytes());
        add(service.host_header.as_deref().unwrap_or_default().as_bytes());
        add(service.tls_settings.as_ref().map(|settings| settings.digest()).unwrap_or_default());
        match &service.backend {
            ServiceBackend::Host { host, port } => {
                add(host.as_bytes());
                add(&port.to_le_bytes());
            }
            // The targets of an upstream are interchangeable, except for those that a rollout tries out.
            ServiceBackend::Group(group) => {
                add(group.id.as_bytes());
                add(self.snapshot.rollout_changing(group.id).unwrap_or_default().as_bytes());
            }
        }
    }

    fn may_have_body(&self) -> bool {
        self.request.facts.fields.announces_body() || self.request.facts.version == Version::HTTP_2
    }

    fn external_consumers(&self) -> Option<&ExternalConsumers> {
        Some(&self.request.facts.external_consumers)
    }
}

/// Returns the requested host in lower case, without the port.
pub fn host_name(head: &RequestHead) -> String {
    let host = RequestHost::of(head).0;
    let name = match host.iter().rposition(|byte| !byte.is_ascii_digit()) {
        Some(colon) if host[colon] == b':' => &host[..colon],
        _ => host,
    };
    let ascii = name.is_ascii().then(|| String::from_utf8(name.to_ascii_lowercase()).ok()).flatten();
    ascii.unwrap_or_else(|| String::from_utf8_lossy(name).to_lowercase())
}
