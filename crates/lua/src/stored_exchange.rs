//! The data of an exchange that functions read without the proxy's `Exchange`: while the response's body is sent, and for
//! a request to the Admin API.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::{CredentialRef, Directory, Principal};
use tidegate_core::plugin::exchange::details::{ExchangeDetails, ResponseSource};
use tidegate_core::plugin::exchange::extensions::Extensions;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::exchange::response_control::{BufferedResponse, ResponseBuffering};
use tidegate_core::plugin::exchange::variables::{StoredVariables, VariableEdits, VariableSource};
use tidegate_core::plugin::trace::recorder::TraceRecorder;
use tidegate_core::router::compiled::PathCaptures;
use tidegate_counters::counter::Counters;
use tidegate_entity::{Doc, Entity};
use tidegate_plugin_kit::identity::{VerifiedJwt, verified_jwt};

use crate::context::LuaContext;

/// A copy of an exchange. It has the request's body only for the Admin API.
pub(crate) struct StoredExchange {
    request: RequestHead,
    path: Vec<u8>,
    body: Option<Bytes>,
    client_ip: IpAddr,
    now_ms: u64,
    consumer: Option<Principal>,
    credential: Option<CredentialRef>,
    request_edits: RequestEdits,
    response_headers: Vec<(&'static StaticHeaderName, HeaderValue)>,
    /// Contains the `LuaContext`, which the original exchange shares, and copies of the other values that code reads.
    extensions: Extensions,
    /// Contains only the trace id.
    trace: TraceRecorder,
    log_members: Doc,
    directory: Directory,
    counters: Arc<Counters>,
    details: StoredDetails,
}

struct StoredDetails {
    scheme: &'static str,
    peer_ip: IpAddr,
    peer_port: u16,
    is_peer_trusted: bool,
    host: String,
    external_port: u16,
    local_ip: Option<IpAddr>,
    connection_and_request_numbers: (u64, u32),
    request_id: String,
    route: Option<Arc<Entity>>,
    service: Option<Arc<Entity>>,
    response_source: Option<ResponseSource>,
    upstream_path: Option<Vec<u8>>,
    variables: Option<StoredVariables>,
    may_have_body: bool,
}

impl StoredExchange {
    pub(crate) fn new(exchange: &mut Exchange<'_>) -> Self {
        let mut extensions = Extensions::default();
        extensions.insert(LuaContext::of(exchange.extensions));
        copy::<BufferedResponse>(exchange.extensions, &mut extensions);
        copy::<ResponseBuffering>(exchange.extensions, &mut extensions);
        copy::<VariableEdits>(exchange.extensions, &mut extensions);
        if let Some(token) = verified_jwt(exchange) {
            extensions.insert(VerifiedJwt(token.into()));
        }
        let details = exchange.details;
        Self {
            request: exchange.request.clone(),
            path: exchange.path.to_vec(),
            body: None,
            client_ip: exchange.client_ip,
            now_ms: exchange.now_ms,
            consumer: exchange.consumer.map(copy_consumer),
            credential: exchange.credential,
            request_edits: RequestEdits { body: None, ..exchange.request_edits.clone() },
            response_headers: Vec::new(),
            extensions,
            trace: TraceRecorder::of_trace(exchange.trace.trace_id),
            log_members: Doc::new(),
            directory: exchange.directory.clone(),
            counters: Arc::clone(exchange.counters),
            details: StoredDetails {
                scheme: details.scheme(),
                peer_ip: details.peer_ip(),
                peer_port: details.peer_port(),
                is_peer_trusted: details.is_peer_trusted(),
                host: details.host(),
                external_port: details.external_port(),
                local_ip: details.local_ip(),
                connection_and_request_numbers: details.connection_and_request_numbers(),
                request_id: details.request_id().to_owned(),
                route: details.route().cloned(),
                service: details.service().cloned(),
                response_source: details.response_source(),
                upstream_path: details.upstream_path(),
                variables: details.variables().map(StoredVariables::of),
                may_have_body: details.may_have_body(),
            },
        }
    }

    /// Returns an exchange without a route for a request to the Admin API; `None` if its target is not valid.
    #[cfg(feature = "lua")]
    pub(crate) fn of_request(request: http::Request<Bytes>, client: IpAddr) -> Option<Self> {
        use tidegate_core::http1::target::RequestTarget;
        use tidegate_counters::counter::CounterOptions;

        let (head, body) = request.into_parts();
        let mut request = RequestHead::default();
        let stated = || head.headers.get(http::header::HOST)?.to_str().ok()?.parse().ok();
        let authority: Option<http::uri::Authority> = head.uri.authority().cloned().or_else(stated);
        request.target = RequestTarget::parse(head.uri.path_and_query()?.to_string().into())?;
        request.method = head.method;
        request.version = head.version;
        request.headers = head.headers;
        Some(Self {
            path: request.target.path().to_vec(),
            request,
            body: Some(body),
            client_ip: client,
            now_ms: tidegate_base::clock::unix_ms(),
            consumer: None,
            credential: None,
            request_edits: RequestEdits::default(),
            response_headers: Vec::new(),
            extensions: Extensions::default(),
            trace: TraceRecorder::default(),
            log_members: Doc::new(),
            directory: Directory::default(),
            // Lua code counts with the counters of the node.
            counters: Arc::new(Counters::new(CounterOptions { capacity: 1, ..CounterOptions::default() })),
            details: StoredDetails {
                scheme: "http",
                peer_ip: client,
                peer_port: 0,
                is_peer_trusted: false,
                host: authority.as_ref().map(|found| found.host().to_ascii_lowercase()).unwrap_or_default(),
                external_port: authority.and_then(|found| found.port_u16()).unwrap_or_default(),
                local_ip: None,
                connection_and_request_numbers: (1, 1),
                request_id: uuid::Uuid::new_v4().simple().to_string(),
                route: None,
                service: None,
                response_source: None,
                upstream_path: None,
                variables: None,
                may_have_body: false,
            },
        })
    }

    pub(crate) fn exchange(&mut self) -> Exchange<'_> {
        Exchange {
            request: &self.request,
            path: &self.path,
            body: self.body.clone(),
            route_id: self.details.route.as_ref().map(|route| route.id()),
            service_id: self.details.service.as_ref().map(|service| service.id()),
            client_ip: self.client_ip,
            now_s: self.now_ms / 1000,
            now_ms: self.now_ms,
            consumer: self.consumer.as_ref(),
            credential: self.credential,
            request_edits: &mut self.request_edits,
            response_headers: &mut self.response_headers,
            extensions: &mut self.extensions,
            trace: &mut self.trace,
            log_members: &mut self.log_members,
            is_logged: false,
            directory: &self.directory,
            counters: &self.counters,
            details: &self.details,
        }
    }
}

impl ExchangeDetails for StoredDetails {
    fn scheme(&self) -> &'static str {
        self.scheme
    }

    fn peer_ip(&self) -> IpAddr {
        self.peer_ip
    }

    fn peer_port(&self) -> u16 {
        self.peer_port
    }

    fn is_peer_trusted(&self) -> bool {
        self.is_peer_trusted
    }

    fn host(&self) -> String {
        self.host.clone()
    }

    fn external_port(&self) -> u16 {
        self.external_port
    }

    fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
    }

    fn connection_and_request_numbers(&self) -> (u64, u32) {
        self.connection_and_request_numbers
    }

    fn request_id(&self) -> &str {
        &self.request_id
    }

    fn upstream_path(&self) -> Option<Vec<u8>> {
        self.upstream_path.clone()
    }

    fn route(&self) -> Option<&Arc<Entity>> {
        self.route.as_ref()
    }

    fn service(&self) -> Option<&Arc<Entity>> {
        self.service.as_ref()
    }

    /// Not stored: the request was sent already.
    fn has_upstream(&self, _: &str) -> bool {
        false
    }

    fn response_source(&self) -> Option<ResponseSource> {
        self.response_source
    }

    /// As in Kong, the groups of the route's path are not available.
    fn captures(&self) -> Option<PathCaptures<'_>> {
        None
    }

    fn variables(&self) -> Option<&dyn VariableSource> {
        Some(self.variables.as_ref()?)
    }

    fn may_have_body(&self) -> bool {
        self.may_have_body
    }
}

fn copy<T: Clone + 'static>(from: &Extensions, to: &mut Extensions) {
    if let Some(value) = from.find::<T>() {
        to.insert(value.clone());
    }
}

/// Returns a copy of a consumer, which need not be in the directory.
fn copy_consumer(consumer: &Principal) -> Principal {
    Principal {
        entity: Arc::clone(&consumer.entity),
        username: consumer.username.clone(),
        id_header: consumer.id_header.clone(),
        username_header: consumer.username_header.clone(),
        custom_id_header: consumer.custom_id_header.clone(),
        ..*consumer
    }
}
