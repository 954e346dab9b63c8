//! Options for connections to upstreams.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::sign::CertifiedKey;

use crate::upstream::dns_options::DnsOptions;

/// Options for connections to upstreams, the same for all workers of a node.
#[derive(Clone, Debug)]
pub struct UpstreamOptions {
    /// Maximum number of open connections, idle ones included, per worker.
    /// A worker can borrow beyond it from the others.
    pub connections_max: usize,
    /// Maximum number of idle connections per upstream address and worker; 0 disables keep-alive.
    pub keepalive_pool_size: usize,
    /// Maximum number of requests per connection; 0: unlimited.
    pub keepalive_max_requests: u64,
    /// Time after which an idle connection is closed; zero: never.
    pub keepalive_idle_timeout: Duration,
    /// PEM files with CA certificates that are trusted in addition to the system's (`lua_ssl_trusted_certificate`).
    pub trusted_certificates: Vec<PathBuf>,
    pub tls: UpstreamTlsDefaults,
    pub dns: DnsOptions,
    /// Maximum length of a response's head in bytes.
    pub head_bytes: usize,
}

/// TLS settings for connections to the targets of services that do not set them.
#[derive(Clone, Debug, Default)]
pub struct UpstreamTlsDefaults {
    /// Whether certificates are verified.
    pub verify: bool,
    /// Maximum number of intermediate certificates. `None`: 1, as in Kong.
    pub verify_depth: Option<u32>,
    /// Certificate that is presented to upstreams that ask for one.
    pub client_certificate: Option<Arc<CertifiedKey>>,
}
