//! Plain and TLS connections, for the client and for the upstreams.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, StreamOwned};
use tidegate_core::listen::no_verification::NoCertificateVerification;

pub enum Stream {
    Plain(TcpStream),
    TlsClient(Box<StreamOwned<ClientConnection, TcpStream>>),
    TlsServer(Box<StreamOwned<ServerConnection, TcpStream>>),
}

impl Stream {
    /// Performs a TLS handshake as the client, which accepts any server certificate.
    pub fn connect_tls(mut socket: TcpStream, name: ServerName<'static>) -> io::Result<Self> {
        let mut session = ClientConnection::new(client_config(), name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        Ok(Self::TlsClient(Box::new(StreamOwned::new(session, socket))))
    }

    /// Performs a TLS handshake as the server.
    pub fn accept_tls(mut socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let mut session = ServerConnection::new(config).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        Ok(Self::TlsServer(Box::new(StreamOwned::new(session, socket))))
    }

    /// Returns the server's certificate in DER. Empty without TLS.
    pub fn server_certificate(&self) -> Vec<u8> {
        match self {
            Self::TlsClient(stream) => stream.conn.peer_certificates().and_then(|chain| chain.first()),
            Self::Plain(_) | Self::TlsServer(_) => None,
        }
        .map(|der| der.to_vec())
        .unwrap_or_default()
    }

    pub fn set_deadline(&self, deadline: Instant) -> io::Result<()> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.set_timeout(left)
    }

    /// Limits the time of each read and each write.
    pub fn set_timeout(&self, limit: Duration) -> io::Result<()> {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::TlsClient(stream) => &stream.sock,
            Self::TlsServer(stream) => &stream.sock,
        };
        socket.set_read_timeout(Some(limit))?;
        socket.set_write_timeout(Some(limit))
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::TlsClient(stream) => stream.read(buffer),
            Self::TlsServer(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::TlsClient(stream) => stream.write(bytes),
            Self::TlsServer(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::TlsClient(stream) => stream.flush(),
            Self::TlsServer(stream) => stream.flush(),
        }
    }
}

fn client_config() -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoCertificateVerification::new(provider)))
        .with_no_client_auth();
    Arc::new(config)
}
