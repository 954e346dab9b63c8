//! Opens the sockets of `stream_listen`.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;

use rustls::ServerConfig;
use socket2::SockRef;
use tidegate_core::listen::bind;

use crate::stream::options::StreamAddress;

/// The socket of one worker for one address.
pub(crate) enum StreamSocket {
    Tcp(TcpListener),
    Udp(UdpSocket),
}

/// Properties of one listening address.
#[derive(Clone)]
pub(crate) struct StreamListener {
    /// The external port, after `port_maps` is applied.
    pub(super) port: u16,
    /// `Some`: each connection begins with a TLS handshake.
    pub(super) tls: Option<Arc<ServerConfig>>,
    /// Whether each connection begins with a PROXY protocol header.
    pub(super) proxy_protocol: bool,
}

impl StreamListener {
    /// `tls` is the TLS configuration of the HTTP listeners. `protocols` replaces its ALPN list; if it is empty, the
    /// listener ignores what clients offer by ALPN.
    pub(crate) fn new(
        port: u16,
        mut tls: Option<Arc<ServerConfig>>,
        protocols: &[Vec<u8>],
        proxy_protocol: bool,
    ) -> Self {
        if let Some(config) = &mut tls {
            Arc::make_mut(config).alpn_protocols = protocols.to_vec();
        }
        Self { port, tls, proxy_protocol }
    }
}

impl StreamSocket {
    /// Opens one socket for each worker.
    pub(crate) fn open(listener: &StreamAddress, workers: usize) -> io::Result<Vec<Self>> {
        if listener.is_udp {
            return Ok(bind::bind_udp(&listener.address, workers)?.into_iter().map(Self::Udp).collect());
        }
        let sockets = bind::bind(&listener.address, workers)?;
        if let Some(keepalive) = &listener.keepalive {
            // Accepted connections inherit the options.
            sockets.iter().try_for_each(|socket| SockRef::from(socket).set_tcp_keepalive(keepalive))?;
        }
        Ok(sockets.into_iter().map(Self::Tcp).collect())
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(socket) => socket.local_addr(),
            Self::Udp(socket) => socket.local_addr(),
        }
    }
}
