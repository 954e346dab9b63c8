//! Options of the listeners for streams, read from the node's settings.

use std::path::PathBuf;

use socket2::TcpKeepalive;
use tidegate_core::listen::access_log::AccessLog;
use tidegate_core::listen::bind::ListenAddress;
use tidegate_entity::kinds::streams::ProxyProtocol;

use crate::upstream::options::UpstreamTlsDefaults;

/// Options of a node that has listeners for streams.
pub struct StreamOptions {
    pub listen: Vec<StreamAddress>,
    /// The application protocols (ALPN) that listeners with TLS select from, the preferred one first.
    pub application_protocols: Vec<Vec<u8>>,
    /// The header for services without the tag `proxy-protocol`.
    pub proxy_protocol: ProxyProtocol,
    /// PEM files with CA certificates that are trusted in addition to the system's.
    pub trusted_certificates: Vec<PathBuf>,
    pub upstream_tls: UpstreamTlsDefaults,
    pub access_log: AccessLog,
}

/// One address of `stream_listen`, with its flags.
#[derive(Clone, Debug)]
pub struct StreamAddress {
    pub address: ListenAddress,
    pub is_udp: bool,
    /// `None`: idle connections are not probed.
    pub keepalive: Option<TcpKeepalive>,
}
