//! Fixed `ExchangeDetails` for plugin tests.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tidegate_entity::Entity;
use uuid::Uuid;

use crate::plugin::exchange::client_certificate::ClientCertificate;
use crate::plugin::exchange::details::{ExchangeDetails, ResponseSource};
use crate::plugin::exchange::external_consumers::ExternalConsumers;
use crate::plugin::exchange::variables::{StoredVariables, VariableSource};
use crate::router::compiled::{CompiledRule, PathCaptures, compile};
use crate::router::{RouteMatch, RouteRule};

/// The third request on the seventh connection, to `a.test`, on port 8000 of 10.0.0.1. There is an upstream `up`.
#[derive(Default)]
pub struct FixedDetails {
    /// Whether the connection is encrypted.
    pub is_tls: bool,
    pub is_peer_trusted: bool,
    pub route: Option<Arc<Entity>>,
    pub response_source: Option<ResponseSource>,
    pub client_certificate: Option<Rc<ClientCertificate>>,
    pub is_misdirected: bool,
    pub ca_certificates: Vec<(Uuid, Arc<CertificateDer<'static>>)>,
    pub variables: StoredVariables,
    pub may_have_body: bool,
    external_consumers: ExternalConsumers,
    /// The rule of the matched route, and the normalised path of the request.
    matched: Option<(CompiledRule, Vec<u8>)>,
}

impl FixedDetails {
    /// `route_path`: the path of the matched route, such as `~/a/(?<b>.*)`.
    pub fn with_route_path(route_path: &str, path: &str) -> Self {
        let rule = RouteRule { paths: vec![route_path.to_owned()], ..RouteRule::default() };
        Self { matched: Some((compile(&rule).unwrap(), path.as_bytes().to_vec())), ..Self::default() }
    }
}

impl ExchangeDetails for FixedDetails {
    fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }

    fn peer_ip(&self) -> IpAddr {
        Ipv4Addr::new(10, 0, 0, 9).into()
    }

    fn peer_port(&self) -> u16 {
        40_000
    }

    fn is_peer_trusted(&self) -> bool {
        self.is_peer_trusted
    }

    fn host(&self) -> String {
        "a.test".to_owned()
    }

    fn external_port(&self) -> u16 {
        8000
    }

    fn local_ip(&self) -> Option<IpAddr> {
        Some(Ipv4Addr::new(10, 0, 0, 1).into())
    }

    fn connection_and_request_numbers(&self) -> (u64, u32) {
        (7, 3)
    }

    fn request_id(&self) -> &str {
        "0123456789abcdef0123456789abcdef"
    }

    fn upstream_path(&self) -> Option<Vec<u8>> {
        Some(b"/up/path".to_vec())
    }

    fn route(&self) -> Option<&Arc<Entity>> {
        self.route.as_ref()
    }

    fn service(&self) -> Option<&Arc<Entity>> {
        None
    }

    fn has_upstream(&self, name: &str) -> bool {
        name == "up"
    }

    fn response_source(&self) -> Option<ResponseSource> {
        self.response_source
    }

    fn client_certificate(&self) -> Option<&Rc<ClientCertificate>> {
        self.client_certificate.as_ref()
    }

    fn is_misdirected(&self) -> bool {
        self.is_misdirected
    }

    fn ca_certificate(&self, id: Uuid) -> Option<&Arc<CertificateDer<'static>>> {
        self.ca_certificates.iter().find(|(other, _)| *other == id).map(|(_, certificate)| certificate)
    }

    fn captures(&self) -> Option<PathCaptures<'_>> {
        let (rule, path) = self.matched.as_ref()?;
        rule.captures(&RouteMatch { rule: 0, matched_len: 0, path: Some(0) }, path)
    }

    fn variables(&self) -> Option<&dyn VariableSource> {
        Some(&self.variables)
    }

    fn may_have_body(&self) -> bool {
        self.may_have_body
    }

    fn external_consumers(&self) -> Option<&ExternalConsumers> {
        Some(&self.external_consumers)
    }
}
