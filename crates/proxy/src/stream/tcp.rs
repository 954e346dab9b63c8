//! Serves a TCP connection: reads the PROXY protocol header and the TLS server name, admits the stream, ends TLS unless
//! it is passed through, connects to the service and relays.
//!
//! Plugins run before the TLS handshake, so a client that they refuse costs no signature.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use rustls::ServerConfig;
use socket2::SockRef;
use tidegate_core::plugin::entry::tls::LoggedTls;
use tidegate_core::router::stream::StreamProtocol;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::{StartHandshake, TlsStream};

use crate::client::accept::complete_handshake;
use crate::client::proxy_header::{self, ProxiedAddresses};
use crate::client::tls_socket::TlsSocket;
use crate::exchange::connection::open_connections::OpenConnection;
use crate::io::buffer::Buffer;
use crate::io::socket::reset_on_close;
use crate::relay::{Relay, RelaySide};
use crate::stream::context::StreamContext;
use crate::stream::hello::ReceivedHello;
use crate::stream::listener::StreamListener;
use crate::stream::session::{Dispatch, Refused, StreamRecord};
use crate::upstream::dial::StreamConnection;

/// Memory in bytes for each byte of a `ClientHello`: it is kept here and by rustls, in buffers that double.
const HELLO_MEMORY_FACTOR: usize = 4;

/// Serves an accepted connection until it closes. `open`: its entry in the worker's list of open connections.
pub(crate) async fn serve(
    context: Rc<StreamContext>,
    listener: StreamListener,
    socket: TcpStream,
    (peer, open): (SocketAddr, OpenConnection),
) {
    let Ok(local) = socket.local_addr() else { return };
    let protocol = if listener.tls.is_some() { StreamProtocol::Tls } else { StreamProtocol::Tcp };
    let addresses = (peer, SocketAddr::new(local.ip(), listener.port));
    let Some(mut session) = StreamRecord::start(context, protocol, addresses, Rc::new(open)) else { return };
    if let Err(Refused(status)) = proxy(&mut session, listener, socket).await {
        session.status.set(status);
    }
}

async fn proxy(session: &mut StreamRecord, listener: StreamListener, mut socket: TcpStream) -> Result<(), Refused> {
    // The futures of the first steps are boxed. Otherwise the stream would reserve memory for them until it ends.
    let admitted = Box::pin(admit(session, &listener, &mut socket)).await;
    let (dispatch, hello) = admitted.inspect_err(|_| close(&socket))?;
    match hello.zip(listener.tls) {
        Some((hello, config)) if !dispatch.is_passthrough => {
            let mut client = Box::pin(end_tls(session, hello, config, socket)).await?;
            let protocol = client.get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
            forward(session, &dispatch, (&mut *client, protocol.as_deref()), Vec::new()).await
        }
        hello => {
            let received = hello.map(|(hello, _)| hello.bytes).unwrap_or_default();
            session.upload.add_read(received.len());
            forward(session, &dispatch, (&mut socket, None), received).await
        }
    }
}

/// Reads what the listener requires of clients, and admits the stream.
async fn admit(
    session: &mut StreamRecord,
    listener: &StreamListener,
    socket: &mut TcpStream,
) -> Result<(Dispatch, Option<Box<ReceivedHello>>), Refused> {
    if listener.proxy_protocol {
        session.proxied = from_client(session, proxy_header::read(socket)).await?;
        if let Some(proxied) = session.proxied.filter(|_| session.facts.is_peer_trusted) {
            session.facts.client = proxied.source;
        }
    }
    let mut hello = None;
    if listener.tls.is_some() {
        let on_read = |length| session.open.change_held(0, HELLO_MEMORY_FACTOR * length);
        let received = from_client(session, ReceivedHello::read(socket, on_read)).await?;
        session.open.change_held(HELLO_MEMORY_FACTOR * received.bytes.len(), 0);
        session.facts.server_name = received.server_name();
        hello = Some(Box::new(received));
    }
    Ok((session.admit().await?, hello))
}

async fn end_tls(
    session: &mut StreamRecord,
    hello: Box<ReceivedHello>,
    config: Arc<ServerConfig>,
    socket: TcpStream,
) -> Result<Box<TlsStream<TlsSocket>>, Refused> {
    let socket = TlsSocket::after(&hello.bytes, socket);
    let begin = || StartHandshake::from_parts(hello.message, socket).into_stream(config);
    let client = from_client(session, complete_handshake(begin, &session.context.handshakes, &session.open)).await?;
    let tls = client.get_ref().1;
    let negotiated = tls.protocol_version().zip(tls.negotiated_cipher_suite());
    session.tls = negotiated.map(|(version, suite)| LoggedTls::without_client_certificate(version, suite.suite()));
    Ok(client)
}

/// Connects to the service and relays. `received`: the bytes that were already read from the client. `protocol`:
/// the application protocol that the client's handshake has selected.
async fn forward(
    session: &StreamRecord,
    dispatch: &Dispatch,
    (client, protocol): (&mut dyn RelaySide, Option<&[u8]>),
    received: Vec<u8>,
) -> Result<(), Refused> {
    let context = &session.context;
    let facts = &session.facts;
    let own = ProxiedAddresses { source: facts.client, destination: facts.local };
    let addresses = session.proxied.filter(|_| facts.is_peer_trusted).unwrap_or(own);
    let connection = StreamConnection {
        preface: &addresses.header(dispatch.proxy_protocol),
        tls: (!dispatch.is_passthrough).then_some(&context.upstream_tls),
        server_name: facts.server_name.as_deref().filter(|_| dispatch.preserves_name),
        protocol,
    };
    let mut tries = session.begin_tries(dispatch);
    session.open.change_held(0, received.capacity());
    let mut upstream = Box::pin(session.unless_shed(tries.connect(&connection))).await?;
    // From here on, only a complete transfer ends in order.
    reset_on_close(client.socket(), true);
    session.open.change_held(received.capacity(), 0);
    session.status.set(200);
    session.record_history();
    let relay = Relay {
        buffers: &context.worker.buffers,
        pipes: &context.pipes,
        open: &session.open,
        upload: &session.upload,
        download: &session.download,
        idle_timeout: dispatch.idle_timeout,
    };
    relay.run(client, &mut upstream, [received.into(), Buffer::default()], || session.note_transfer()).await;
    Ok(())
}

/// Runs a step that waits for the client, within the time limit for handshakes.
async fn from_client<T>(session: &StreamRecord, step: impl Future<Output = io::Result<T>>) -> Result<T, Refused> {
    match timeout(session.context.worker.options.client_timeouts.handshake, step).await {
        Ok(result) => result.map_err(|error| session.refusal(400, error)),
        Err(_) => Err(session.refusal(408, "the client is too slow with the PROXY protocol header or with TLS")),
    }
}

/// Ends the stream for the client. Closing a socket with unread input would show the client a reset instead.
fn close(socket: &TcpStream) {
    let _ = SockRef::from(socket).shutdown(Shutdown::Write);
}
