//! Properties and counters of one client connection.

pub mod client_memory;
pub mod context;
pub mod open_connections;
pub mod shutdown;

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use rustls::{CipherSuite, ProtocolVersion};
use tidegate_core::plugin::entry::tls::LoggedTls;
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;

use crate::exchange::connection::context::{Listener, WorkerContext};
use crate::exchange::connection::open_connections::OpenConnection;
use crate::exchange::request::client_address::address_text;

/// Number of connections that were opened in this process.
static OPENED: AtomicU64 = AtomicU64::new(0);

/// One client connection. It exists until the connection and all its exchanges, including tunnels, have ended.
pub struct ClientConnection {
    pub worker: Rc<WorkerContext>,
    pub listener: Rc<Listener>,
    pub peer_ip: IpAddr,
    pub peer_port: u16,
    /// The address of this node that the client connected to; `None` if it could not be read.
    pub local_ip: Option<IpAddr>,
    /// `peer_ip` as text.
    pub peer_text: Vec<u8>,
    /// The client's address according to the PROXY protocol header.
    pub proxied_ip: Option<IpAddr>,
    /// `None` for a connection without TLS.
    pub tls_session: Option<TlsSession>,
    /// The connection's entry in the worker's list, where it reports the memory that it holds.
    pub open: OpenConnection,
    /// Number of the connection since the start of the process; the first one has the number 1.
    pub number: u64,
    /// Whether the current HTTP/1 request began to arrive before the previous response was sent.
    pub is_pipelined: Cell<bool>,
    /// Number of exchanges in progress.
    open_exchanges: Cell<u32>,
    /// Number of requests since the connection was opened.
    requests: Cell<u32>,
}

/// Result of a TLS handshake.
pub struct TlsSession {
    /// The server name (SNI) that the client sent, or an empty string.
    pub server_name: Box<str>,
    pub version: ProtocolVersion,
    pub suite: CipherSuite,
    pub is_resumed: bool,
    /// Whether the handshake asked the client for a certificate.
    pub has_asked: bool,
    pub client_certificate: Option<Rc<ClientCertificate>>,
}

/// The addresses from which a connection comes.
#[derive(Clone, Copy)]
pub struct ClientAddress {
    /// The address of the TCP peer.
    pub peer_ip: IpAddr,
    pub peer_port: u16,
    /// The address of this node that the client connected to; `None` if it could not be read.
    pub local_ip: Option<IpAddr>,
    /// The client's address according to the PROXY protocol header.
    pub proxied_ip: Option<IpAddr>,
}

impl TlsSession {
    /// Returns the session as logs show it.
    pub fn logged(&self) -> LoggedTls {
        let client_verify = ClientCertificate::verify_status(self.client_certificate.as_deref());
        LoggedTls { client_verify, ..LoggedTls::without_client_certificate(self.version, self.suite) }
    }
}

impl ClientConnection {
    /// Creates the connection and adds it to the counters of active and waiting connections.
    pub fn open(
        worker: Rc<WorkerContext>,
        listener: Rc<Listener>,
        from: ClientAddress,
        session: Option<TlsSession>,
        open: OpenConnection,
    ) -> Rc<Self> {
        let traffic = &worker.traffic;
        traffic.active.fetch_add(1, Relaxed);
        traffic.waiting.fetch_add(1, Relaxed);
        Rc::new(Self {
            worker,
            listener,
            peer_ip: from.peer_ip,
            peer_port: from.peer_port,
            local_ip: from.local_ip,
            peer_text: address_text(from.peer_ip),
            proxied_ip: from.proxied_ip,
            tls_session: session,
            open,
            number: OPENED.fetch_add(1, Relaxed) + 1,
            is_pipelined: Cell::new(false),
            open_exchanges: Cell::new(0),
            requests: Cell::new(0),
        })
    }

    pub fn is_tls(&self) -> bool {
        self.tls_session.is_some()
    }

    /// Returns the maximum size of a request's body in bytes (setting `client_max_body_size`).
    pub fn body_bytes_max(&self) -> u64 {
        match self.worker.options.client_max_body_size {
            0 => u64::MAX,
            limit => limit,
        }
    }

    #[inline(always)]
    pub fn begin_exchange(&self) {
        let traffic = &self.worker.traffic;
        traffic.requests.fetch_add(1, Relaxed);
        if self.open_exchanges.get() == 0 {
            traffic.waiting.fetch_sub(1, Relaxed);
            traffic.writing.fetch_add(1, Relaxed);
            self.open.set_busy();
        }
        self.open.add_exchange();
        self.open_exchanges.set(self.open_exchanges.get() + 1);
        self.requests.set(self.requests.get().saturating_add(1));
    }

    #[inline(always)]
    pub fn end_exchange(&self) {
        self.open_exchanges.set(self.open_exchanges.get() - 1);
        self.open.remove_exchange();
        if self.open_exchanges.get() == 0 {
            let traffic = &self.worker.traffic;
            traffic.writing.fetch_sub(1, Relaxed);
            traffic.waiting.fetch_add(1, Relaxed);
            self.open.set_idle();
        }
    }

    /// Returns the number of requests since the connection was opened.
    pub fn requests(&self) -> u32 {
        self.requests.get()
    }

    /// Whether the connection has served the maximum number of requests (setting `nginx_http_keepalive_requests`).
    pub fn has_reached_request_limit(&self) -> bool {
        let limit = self.worker.options.keepalive_requests;
        limit > 0 && self.requests.get() >= limit
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.worker.traffic.active.fetch_sub(1, Relaxed);
        self.worker.traffic.waiting.fetch_sub(1, Relaxed);
    }
}
