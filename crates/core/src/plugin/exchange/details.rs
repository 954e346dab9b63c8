//! Properties of an exchange that few plugins read, computed on demand.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

use http::HeaderValue;
use rustls::pki_types::CertificateDer;
use tidegate_entity::Entity;
use uuid::Uuid;

use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::exchange::client_certificate::ClientCertificate;
use crate::plugin::exchange::external_consumers::ExternalConsumers;
use crate::plugin::exchange::variables::VariableSource;
use crate::router::compiled::PathCaptures;

/// Computes each property when a plugin calls its method, so that other exchanges do not pay for it.
pub trait ExchangeDetails {
    /// Returns `https` if the client's connection is encrypted, otherwise `http`. For a stream: `tcp`, `tls` or `udp`.
    fn scheme(&self) -> &'static str;

    /// Returns the address of the client's connection, which may be that of a proxy.
    fn peer_ip(&self) -> IpAddr;

    /// Returns the port of the client's connection.
    fn peer_port(&self) -> u16;

    /// Whether the client's connection comes from an address in `trusted_ips`.
    fn is_peer_trusted(&self) -> bool;

    /// Returns the requested host in lower case, without the port.
    fn host(&self) -> String;

    /// Returns the port that the client connected to, after the setting `port_maps` was applied.
    fn external_port(&self) -> u16;

    /// Returns the address of this node that the client connected to; `None` if it is unknown.
    fn local_ip(&self) -> Option<IpAddr>;

    /// Returns the number of the client's connection since the start of the process, and the number of the request on
    /// this connection. Both begin with 1.
    fn connection_and_request_numbers(&self) -> (u64, u32);

    /// Returns the id of the request, which its log lines and headers contain.
    fn request_id(&self) -> &str;

    /// Returns the path for the upstream without the query, before edits of plugins; `None` if no route has matched.
    fn upstream_path(&self) -> Option<Vec<u8>>;

    /// Returns the entity of the matched route.
    fn route(&self) -> Option<&Arc<Entity>>;

    /// Returns the entity of the matched route's service.
    fn service(&self) -> Option<&Arc<Entity>>;

    /// Whether the configuration has an upstream with this name.
    fn has_upstream(&self, name: &str) -> bool;

    /// Returns the origin of the response; `None` before there is one.
    fn response_source(&self) -> Option<ResponseSource>;

    /// Returns the capture groups of the matched route's regex; `None` if the route's path is not a regex or has no
    /// groups.
    fn captures(&self) -> Option<PathCaptures<'_>>;

    /// As `scheme`, but `https` also if a trusted proxy has ended the client's TLS.
    fn forwarded_scheme(&self) -> &'static str {
        self.scheme()
    }

    /// Returns the server name in the client's TLS handshake.
    fn server_name(&self) -> Option<&str> {
        None
    }

    /// Returns the source of nginx's variables; `None` for a stream.
    fn variables(&self) -> Option<&dyn VariableSource> {
        None
    }

    /// Returns the content type and the body of an error, if the node has a template for the format that the client accepts.
    fn error_from_template(&self, message: &str) -> Option<(HeaderValue, String)> {
        let _ = message;
        None
    }

    /// Calls `add` with each property by which the listener, the route and the service determine where the request is
    /// sent, and with which host and path. Nodes with the same configuration pass the same bytes.
    fn describe_forwarding(&self, add: &mut dyn FnMut(&[u8])) {
        let _ = add;
    }

    /// Whether the request may have a body, for which a plugin can make a `BodyDemand`.
    fn may_have_body(&self) -> bool {
        false
    }

    /// Returns the names under which the logins of the request look for credentials.
    fn credential_names(&self) -> Option<&CredentialNames> {
        None
    }

    /// Returns the place for the consumers that plugins name; `None` if the exchange has none.
    fn external_consumers(&self) -> Option<&ExternalConsumers> {
        None
    }

    /// Returns the certificate that the client presented in its TLS handshake.
    fn client_certificate(&self) -> Option<&Rc<ClientCertificate>> {
        None
    }

    /// Whether the request came over an HTTP/2 connection for another host, whose handshake asked for no certificate.
    fn is_misdirected(&self) -> bool {
        false
    }

    /// Returns the entity of `ca_certificates` with this id. The `Arc` is the same as long as the entity is.
    fn ca_certificate(&self, id: Uuid) -> Option<&Arc<CertificateDer<'static>>> {
        let _ = id;
        None
    }
}

/// The details of an exchange that no client has sent.
pub struct WithoutConnection;

impl ExchangeDetails for WithoutConnection {
    fn scheme(&self) -> &'static str {
        "http"
    }

    fn peer_ip(&self) -> IpAddr {
        Ipv4Addr::UNSPECIFIED.into()
    }

    fn peer_port(&self) -> u16 {
        0
    }

    fn is_peer_trusted(&self) -> bool {
        false
    }

    fn host(&self) -> String {
        String::new()
    }

    fn external_port(&self) -> u16 {
        0
    }

    fn local_ip(&self) -> Option<IpAddr> {
        None
    }

    fn connection_and_request_numbers(&self) -> (u64, u32) {
        (0, 0)
    }

    fn request_id(&self) -> &str {
        ""
    }

    fn upstream_path(&self) -> Option<Vec<u8>> {
        None
    }

    fn route(&self) -> Option<&Arc<Entity>> {
        None
    }

    fn service(&self) -> Option<&Arc<Entity>> {
        None
    }

    fn has_upstream(&self, _: &str) -> bool {
        false
    }

    fn response_source(&self) -> Option<ResponseSource> {
        None
    }

    fn captures(&self) -> Option<PathCaptures<'_>> {
        None
    }
}

/// The origin of a response, as Kong distinguishes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseSource {
    /// The upstream.
    Service,
    /// A plugin, or the gateway itself.
    Exit,
    /// The gateway, because the request was invalid, a plugin failed or the upstream did not respond.
    Error,
}

impl ResponseSource {
    /// Returns the name that `kong.response.get_source` returns.
    pub fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Exit => "exit",
            Self::Error => "error",
        }
    }
}
