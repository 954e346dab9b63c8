//! Sets up an accepted connection: reads the PROXY protocol header, completes the TLS handshake, and selects HTTP/1 or
//! HTTP/2. Each step has a time limit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Bytes, BytesMut};
use rustls::server::Acceptor;
use rustls::{CipherSuite, HandshakeKind, ProtocolVersion};
use tidegate_core::log_throttled;
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;
use tidegate_core::traffic::Traffic;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, LazyConfigAcceptor, TlsAcceptor};

use crate::client::certificate_request::asking_config;
use crate::client::proxy_header;
use crate::client::tls_socket::{TLS_STATE_BYTES, TlsSocket};
use crate::client::{http1, http2};
use crate::exchange::connection::context::{Listener, WorkerContext};
use crate::exchange::connection::open_connections::OpenConnection;
use crate::exchange::connection::{ClientAddress, ClientConnection, TlsSession};
use crate::exchange::request::admission::InvalidRequest;
use crate::exchange::request::client_address::canonical;
use crate::io::socket::DirectSocket;

/// First bytes of an HTTP/2 connection (RFC 9113 §3.4). No HTTP/1 method begins with them.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// First byte of a TLS connection: the type of a handshake record (RFC 8446 §5.1).
const TLS_HANDSHAKE: u8 = 0x16;

/// Maximum number of concurrent TLS handshakes per worker, because handshakes cost the most CPU. Further connections
/// wait for a permit; the wait counts towards their handshake timeout.
const HANDSHAKES_MAX: usize = 512;

/// Limits the concurrent TLS handshakes of one worker to `HANDSHAKES_MAX`.
#[derive(Clone)]
pub struct HandshakePermits(Arc<Semaphore>);

impl Default for HandshakePermits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(HANDSHAKES_MAX)))
    }
}

/// Serves an accepted connection until it closes. `peer`: the address of the client, or of the load balancer in front
/// of the gateway. `open`: the connection's entry in the worker's list of open connections.
pub async fn serve(
    worker: Rc<WorkerContext>,
    listener: Rc<Listener>,
    handshakes: HandshakePermits,
    mut stream: TcpStream,
    (peer, open): (SocketAddr, OpenConnection),
) {
    let mut from = ClientAddress {
        peer_ip: canonical(peer.ip()),
        peer_port: peer.port(),
        local_ip: listener.ip.or_else(|| Some(stream.local_addr().ok()?.ip())).map(canonical),
        proxied_ip: None,
    };
    if listener.proxy_protocol {
        let _count = SetupCount::new(&worker.traffic);
        match timeout(worker.options.client_timeouts.handshake, proxy_header::read(&mut stream)).await {
            Ok(Ok(proxied)) => from.proxied_ip = proxied.map(|proxied| proxied.source.ip()),
            Ok(Err(error)) => return log_throttled!(info, %error, %peer, "cannot read PROXY protocol header"),
            Err(_) => return log_throttled!(info, %peer, "timeout reading PROXY protocol header"),
        }
    }
    match listener.tls.clone() {
        None => serve_plain(worker, listener, DirectSocket(stream), (from, open)).await,
        Some(acceptor) => serve_tls(worker, listener, stream, (from, open), (acceptor, handshakes)).await,
    }
}

async fn serve_plain(
    worker: Rc<WorkerContext>,
    listener: Rc<Listener>,
    mut stream: DirectSocket,
    (from, open): (ClientAddress, OpenConnection),
) {
    // In Kong, the flag of any address applies to all, and gRPC clients rely on that. Other nodes save the detection.
    let may_be_http2 =
        listener.http2 || (worker.serves_grpc() && worker.options.listen.iter().any(|address| address.http2));
    let connection = ClientConnection::open(worker, listener, from, None, open);
    if !may_be_http2 {
        return http1::serve(connection, stream, Bytes::new(), None).await;
    }
    let limit = connection.worker.options.client_timeouts.first_byte;
    let first_bytes = tokio::select! {
        biased;
        read = timeout(limit, read_first_bytes(&mut stream)) => read,
        () = connection.worker.shutdown.closes_new_connections() => return,
    };
    match first_bytes {
        Ok(Ok(prefix)) if prefix.starts_with(HTTP2_PREFACE) => {
            Box::pin(http2::serve(connection, stream, prefix)).await;
        }
        Ok(Ok(prefix)) => http1::serve(connection, stream, prefix, None).await,
        Ok(Err(_)) | Err(_) => {}
    }
}

async fn serve_tls(
    worker: Rc<WorkerContext>,
    listener: Rc<Listener>,
    stream: TcpStream,
    (from, open): (ClientAddress, OpenConnection),
    (acceptor, handshakes): (TlsAcceptor, HandshakePermits),
) {
    // The futures of single steps are boxed. Otherwise the connection's own future would reserve memory for them until
    // the connection closes.
    let limits = worker.options.client_timeouts;
    let accepted = {
        let _count = SetupCount::new(&worker.traffic);
        Box::pin(timeout(limits.handshake, accept_tls(&worker, (stream, &from), acceptor, handshakes, &open))).await
    };
    let (stream, has_asked) = match accepted {
        Ok(Ok(TlsPortStream::Tls { stream, has_asked })) => (stream, has_asked),
        Ok(Ok(TlsPortStream::PlainHttp(stream))) => {
            let connection = ClientConnection::open(worker, listener, from, None, open);
            let rejection = Some(InvalidRequest::PlainHttpOnTlsPort);
            return Box::pin(http1::serve(connection, DirectSocket(stream), Bytes::new(), rejection)).await;
        }
        Ok(Err(error)) => return tracing::debug!(%error, peer = %from.peer_ip, "TLS handshake with the client failed"),
        Err(_) => return tracing::debug!(peer = %from.peer_ip, "timeout of the TLS handshake with the client"),
    };
    let tls = stream.get_ref().1;
    let chain = tls.peer_certificates().unwrap_or_default();
    // rustls keeps the certificates, too.
    open.change_held(0, 2 * chain.iter().map(|der| der.len()).sum::<usize>());
    let session = TlsSession {
        has_asked,
        client_certificate: ClientCertificate::new(chain).map(Rc::new),
        server_name: tls.server_name().unwrap_or_default().into(),
        version: tls.protocol_version().unwrap_or(ProtocolVersion::TLSv1_2),
        suite: tls.negotiated_cipher_suite().map_or(CipherSuite::TLS_NULL_WITH_NULL_NULL, |suite| suite.suite()),
        is_resumed: tls.handshake_kind() == Some(HandshakeKind::Resumed),
    };
    let is_http2 = tls.alpn_protocol() == Some(b"h2");
    let connection = ClientConnection::open(worker, listener, from, Some(session), open);
    if is_http2 {
        Box::pin(http2::serve(connection, *stream, Bytes::new())).await;
    } else {
        http1::serve(connection, *stream, Bytes::new(), None).await;
    }
}

/// A connection to a TLS port, by the protocol that the client uses.
enum TlsPortStream {
    Tls {
        stream: Box<TlsStream<TlsSocket>>,
        /// Whether the handshake asked the client for a certificate.
        has_asked: bool,
    },
    /// The first byte is a letter, as in a plain HTTP request.
    PlainHttp(TcpStream),
}

/// Counts a connection as active and reading before its first request: while the PROXY protocol header is read, and
/// during the TLS handshake. Dropping the value ends that.
struct SetupCount<'a>(&'a Traffic);

impl<'a> SetupCount<'a> {
    fn new(traffic: &'a Traffic) -> Self {
        traffic.active.fetch_add(1, Relaxed);
        traffic.reading.fetch_add(1, Relaxed);
        Self(traffic)
    }
}

impl Drop for SetupCount<'_> {
    fn drop(&mut self) {
        self.0.active.fetch_sub(1, Relaxed);
        self.0.reading.fetch_sub(1, Relaxed);
    }
}

async fn accept_tls(
    worker: &WorkerContext,
    (stream, from): (TcpStream, &ClientAddress),
    acceptor: TlsAcceptor,
    handshakes: HandshakePermits,
    open: &OpenConnection,
) -> io::Result<TlsPortStream> {
    // Wait for the first byte before taking a permit, so that clients that send nothing hold none.
    let mut first = [0];
    timeout(worker.options.client_timeouts.first_byte, stream.peek(&mut first)).await??;
    if first[0] != TLS_HANDSHAKE && first[0].is_ascii_alphabetic() {
        return Ok(TlsPortStream::PlainHttp(stream));
    }
    let client = || worker.real_ip.of_connection(from.peer_ip, from.proxied_ip);
    let socket = TlsSocket::new(stream);
    let snapshot = worker.snapshot_for(client);
    let clients =
        snapshot.as_ref().map(|snapshot| &snapshot.client_authentication).filter(|clients| clients.is_used()).cloned();
    drop(snapshot);
    let Some((clients, certificates)) = clients.zip(worker.options.certificates.as_ref()) else {
        let stream = complete_handshake(|| acceptor.accept(socket), &handshakes, open).await?;
        return Ok(TlsPortStream::Tls { stream, has_asked: false });
    };
    // The server name decides whether the handshake asks for a certificate. The permit bounds the unfinished hellos.
    let permit = handshakes.0.acquire().await.map_err(io::Error::other)?;
    let start = Box::pin(LazyConfigAcceptor::new(Acceptor::default(), socket)).await?;
    drop(permit);
    let request = clients.request(start.client_hello().server_name().unwrap_or_default());
    let has_asked = request.is_some();
    let base = acceptor.config();
    let config = request.map_or_else(|| Ok(Arc::clone(base)), |named| asking_config(base, certificates, named))?;
    let stream = Box::pin(complete_handshake(|| start.into_stream(config), &handshakes, open)).await?;
    Ok(TlsPortStream::Tls { stream, has_asked })
}

/// Waits for a permit, and runs the handshake that `begin` starts. Its memory counts for `open`.
pub async fn complete_handshake(
    begin: impl FnOnce() -> Accept<TlsSocket>,
    handshakes: &HandshakePermits,
    open: &OpenConnection,
) -> io::Result<Box<TlsStream<TlsSocket>>> {
    let _permit = handshakes.0.acquire().await.map_err(io::Error::other)?;
    let mut handshake = begin();
    let mut held_bytes = 0;
    let accepted = poll_fn(|cx| {
        let polled = Pin::new(&mut handshake).poll(cx);
        // rustls keeps the messages of an unfinished handshake, in a buffer that doubles when it is full.
        let socket = handshake.get_ref().filter(|_| polled.is_pending());
        let bytes = socket.map_or(0, |socket| TLS_STATE_BYTES + 2 * socket.received_bytes());
        open.change_held(std::mem::replace(&mut held_bytes, bytes), bytes);
        polled
    });
    accepted.await.map(Box::new)
}

/// Reads until the bytes are either the HTTP/2 preface or cannot become it, and returns them.
async fn read_first_bytes<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Bytes> {
    let mut bytes = BytesMut::with_capacity(1024);
    while bytes.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&bytes) {
        if stream.read_buf(&mut bytes).await? == 0 {
            break;
        }
    }
    Ok(bytes.freeze())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    async fn check(pieces: &[&[u8]], expected: &[u8]) {
        let (mut client, mut server) = tokio::io::duplex(1);
        let sending = async {
            for piece in pieces {
                let _ = client.write_all(piece).await;
            }
            drop(client);
        };
        let (read, ()) = tokio::join!(
            async {
                let read = read_first_bytes(&mut server).await.unwrap();
                drop(server);
                read
            },
            sending
        );
        assert_eq!(read, expected);
    }

    #[tokio::test]
    async fn reading_stops_when_the_http_version_is_known() {
        check(&[b"PRI * HT", b"TP/2.0\r\n"], HTTP2_PREFACE).await;
        check(&[b"GET / HTTP/1.1"], b"G").await;
        check(&[b"PRINT /"], b"PRIN").await;
        check(&[b"PR"], b"PR").await;
        check(&[b""], b"").await;
    }
}
