//! Options of the data plane, read from the node's settings.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tidegate_core::http1::HeadLimits;
use tidegate_core::listen::access_log::AccessLog;
use tidegate_core::listen::bind::ListenAddress;
use tidegate_core::listen::tls::Certificates;

use crate::gzip::GzipOptions;
use crate::upstream::options::UpstreamOptions;

/// Options of the proxy listeners, their clients and upstreams.
pub struct ProxyOptions {
    pub listen: Vec<ListenAddress>,
    /// Number of worker threads.
    pub workers: usize,
    /// The node's own certificates; required if a listener uses TLS.
    pub certificates: Option<Arc<Certificates>>,
    /// Networks of the peers whose `X-Forwarded-*` headers and PROXY protocol addresses are accepted.
    pub trusted_ips: Vec<IpNet>,
    /// The header from which the client's address is read when the peer is trusted.
    pub real_ip_header: http::HeaderName,
    /// Whether the client's address is read from the PROXY protocol header instead: `real_ip_header = proxy_protocol`.
    pub real_ip_from_proxy_protocol: bool,
    /// Whether trusted addresses in `real_ip_header` are skipped, from the last one backwards.
    pub real_ip_recursive: bool,
    pub response_headers: EnabledHeaders,
    /// Whether requests to upstreams carry `X-Kong-Request-Id` (setting `headers_upstream`).
    pub request_id_upstream: bool,
    /// Maximum size of a request body in bytes; 0: no limit.
    pub client_max_body_size: u64,
    /// Pairs of external port and listening port. Routing and `X-Forwarded-Port` use the external port.
    pub port_maps: Vec<(u16, u16)>,
    /// Media type of error bodies for requests with neither `Accept` nor `Content-Type`.
    pub error_default_type: String,
    /// Whether a request with `Kong-Debug` gets the ids and names of its route and service in the response headers.
    pub allow_debug_header: bool,
    /// Whether `fly-replay` headers and bodies of upstreams are forwarded. Fly.io's proxy in front of the gateway obeys
    /// them.
    pub allow_fly_replay: bool,
    /// Maximum number of requests per client connection; 0: no limit.
    pub keepalive_requests: u32,
    pub client_timeouts: ClientTimeouts,
    pub client_limits: ClientLimits,
    /// Size limits of request heads.
    pub head: HeadLimits,
    pub upstream: UpstreamOptions,
    pub access_log: AccessLog,
}

/// Options for the bodies of requests and responses.
pub struct BodyOptions {
    /// The folder for the temporary file of bodies.
    pub spool_folder: PathBuf,
    /// Maximum size in bytes of all bodies in the temporary file. One body gets a part of it.
    pub spool_bytes_max: u64,
    /// `None`: responses are not compressed.
    pub gzip: Option<GzipOptions>,
}

impl Default for BodyOptions {
    fn default() -> Self {
        Self { spool_folder: std::env::temp_dir(), spool_bytes_max: 16 << 30, gzip: None }
    }
}

/// Limits on the connections and the memory that the clients of a node may occupy.
#[derive(Clone, Copy, Debug)]
pub struct ClientLimits {
    /// Maximum number of open client connections. At the limit, the one that has been idle longest is closed for a new
    /// one.
    pub connections_max: usize,
    /// Maximum memory in bytes that all client connections together hold. Over the limit, the most expensive ones are
    /// closed.
    pub memory_bytes: usize,
    /// Maximum memory in bytes that the streams of one HTTP/2 connection hold. Over the limit, new streams are refused.
    pub connection_memory_bytes: usize,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self { connections_max: 16 * 1024, memory_bytes: 256 << 20, connection_memory_bytes: 2 << 20 }
    }
}

/// Time limits for client connections. A connection that exceeds one is closed.
#[derive(Clone, Copy, Debug)]
pub struct ClientTimeouts {
    /// Time to receive the first byte of a connection.
    pub first_byte: Duration,
    /// Time to receive the PROXY protocol header, and separately to complete the TLS handshake.
    pub handshake: Duration,
    /// Time to receive a whole request head, counted from the end of the previous exchange. It is also the keep-alive
    /// idle timeout.
    pub head: Duration,
    /// Idle timeout between two reads of a request body.
    pub body: Duration,
    /// Idle timeout between two writes of a response.
    pub send: Duration,
}

impl Default for ClientTimeouts {
    /// The defaults of nginx, and so of Kong, except for `head`: nginx allows 75 s of idle time and then 60 s for the
    /// head; here one limit covers both. nginx has no separate limit for the first byte.
    fn default() -> Self {
        Self {
            first_byte: Duration::from_secs(10),
            handshake: Duration::from_secs(15),
            head: Duration::from_secs(65),
            body: Duration::from_secs(60),
            send: Duration::from_secs(60),
        }
    }
}

/// The gateway's own response headers that the `headers` setting enables. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct EnabledHeaders {
    pub server: bool,
    pub via: bool,
    pub proxy_latency: bool,
    pub response_latency: bool,
    pub upstream_latency: bool,
    pub admin_latency: bool,
    pub upstream_status: bool,
    pub request_id: bool,
}
