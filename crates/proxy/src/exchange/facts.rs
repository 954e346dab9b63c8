//! Properties of one exchange that do not change: its id, start time, client address and request type. They are
//! determined once, when the request's head was received.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use http::{Method, Version};
use tidegate_core::http1::fields::RequestFields;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::directory::{Directory, Principal};
use tidegate_core::plugin::exchange::external_consumers::ExternalConsumers;
use tidegate_core::plugin::trace::report::ExchangeClock;
use uuid::Uuid;

use crate::exchange::connection::ClientConnection;
use crate::exchange::request::request_id::RequestId;
use crate::grpc;
use crate::header_names::DEBUG;

/// The fixed properties of one exchange.
pub struct ExchangeFacts {
    pub connection: Rc<ClientConnection>,
    pub id: RequestId,
    pub started: Instant,
    pub started_at: SystemTime,
    /// `started_at` in Unix milliseconds.
    pub now_ms: u64,
    pub version: Version,
    /// Whether the method is HEAD, so that the response has no body.
    pub is_head_request: bool,
    /// The client's address, which a trusted peer can state in a header or by the PROXY protocol.
    pub client_ip: IpAddr,
    /// Whether the TCP peer is in `trusted_ips`, so that its `X-Forwarded-*` headers are accepted.
    pub is_peer_trusted: bool,
    pub fields: RequestFields,
    /// Whether the response names the route and the service: the request has `Kong-Debug`, and `allow_debug_header` is
    /// on.
    pub sends_debug_headers: bool,
    /// Whether this is a gRPC request: HTTP/2 with a gRPC content type.
    pub is_grpc: bool,
    pub external_consumers: ExternalConsumers,
}

impl ExchangeFacts {
    /// `fields`: the parsed fields of `head`.
    #[inline(always)]
    pub fn new(
        connection: Rc<ClientConnection>,
        head: &RequestHead,
        fields: RequestFields,
        started_at: SystemTime,
    ) -> Self {
        let started = Instant::now();
        let worker = &connection.worker;
        Self {
            id: worker.request_ids.next(),
            started,
            started_at,
            now_ms: started_at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64),
            version: head.version,
            is_head_request: head.method == Method::HEAD,
            client_ip: worker.real_ip.resolve(connection.peer_ip, connection.proxied_ip, head.fields()),
            is_peer_trusted: worker.real_ip.trusts(connection.peer_ip),
            fields,
            sends_debug_headers: worker.options.allow_debug_header && head.fields().has(&DEBUG.header),
            is_grpc: head.version == Version::HTTP_2 && grpc::has_grpc_type(head.header_map()),
            external_consumers: ExternalConsumers::default(),
            connection,
        }
    }

    /// Returns the consumer with an id that a plugin has set.
    pub fn consumer<'a>(&'a self, directory: &'a Directory, id: Uuid) -> Option<&'a Principal> {
        // The twin of an exchange begins with an empty list.
        self.external_consumers.held(id).or_else(|| self.external_consumers.hold(&directory.find_consumer(id)?))
    }

    /// Returns the clock that converts times of this exchange to Unix time.
    pub fn clock(&self) -> ExchangeClock {
        ExchangeClock { started: self.started, started_at: self.started_at }
    }

    /// Whether the connection is closed after this exchange: the client requests that, the connection has reached its
    /// request limit, or the worker is shutting down.
    pub fn is_last(&self) -> bool {
        self.fields.wants_close(self.version)
            || self.connection.has_reached_request_limit()
            || self.connection.worker.shutdown.is_near()
    }
}
