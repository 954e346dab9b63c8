//! Key of the pool of idle connections.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_snapshot::upstream_tls::UpstreamTls;

/// Address and TLS parameters of a connection. Connections with equal keys are interchangeable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ConnectionKey {
    pub(super) address: SocketAddr,
    pub(super) tls: Option<Rc<TlsParameters>>,
}

/// Parameters of a TLS connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct TlsParameters {
    /// Server name that is sent (SNI) and verified. Empty: no name is sent, and the address is verified.
    pub(super) name: Box<str>,
    /// Rules for verification, and the client certificate. `None`: the settings of the node apply.
    pub(super) settings: Option<Arc<UpstreamTls>>,
}
