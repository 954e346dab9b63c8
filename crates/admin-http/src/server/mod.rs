//! The HTTP server of the Admin API and of the status listener: sockets, TLS, HTTP, limits and the access log.
//!
//! Every resource that a client can occupy is limited: the number of connections, the size of heads and bodies, and the
//! time for the TLS handshake, head, body and response. Plain listeners support HTTP/1.1; TLS listeners use the
//! protocol negotiated by ALPN. The connection type of hyper-util that detects the HTTP version would wait for the
//! first byte without a timeout.

pub mod cross_site;
pub mod memory;
mod open_connections;
pub mod service;
pub mod unsent_responses;
pub(crate) mod write_timeout;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, HOST, HeaderValue, REFERER, RETRY_AFTER, USER_AGENT};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use tidegate_base::pace;
use tidegate_core::listen::access_log::values::LineValues;
use tidegate_core::listen::access_log::{AccessLine, AccessLog};
use tidegate_core::listen::bind::{self, ListenAddress};
use tidegate_core::listen::held_sockets;
use tidegate_core::listen::tls::Certificates;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use crate::redaction;
use crate::reply::{self, Reply};
use crate::reply_stream::{ReplyBody, ReplyStream};
use crate::server::memory::{MemoryBudget, MemoryLease};
use crate::server::open_connections::{AdminConnection, ConnectionPlaces};
use crate::server::service::AdminService;
use crate::server::unsent_responses::{UnsentBody, UnsentResponses};
use crate::server::write_timeout::WriteTimeoutStream;

/// Pause after a failed `accept`, which usually means that no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Maximum size of a request's head in bytes.
const HEAD_BYTES: usize = 64 * 1024;
/// Estimated memory of a decoded header field in bytes, in addition to its name and value.
const FIELD_BYTES: usize = 128;

/// Maximum number of open HTTP/2 streams per connection. With `HEADER_LIST_BYTES` it keeps the decoded heads of a
/// connection below 2 MiB, also when a client refers to the same short field many times.
const STREAMS_MAX: u32 = 16;
/// Maximum size of an HTTP/2 head in bytes, counted as in RFC 9113: names, values, and 32 bytes per field.
const HEADER_LIST_BYTES: u32 = 32 * 1024;
/// Flow-control windows of HTTP/2 in bytes, per stream and per connection: how much a client can send before the server
/// has read it.
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

/// Limits for the connections of one listener.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Maximum number of open connections per listener (`open_connections`). Also bounds the memory for heads that are
    /// not complete yet: 1,024 times `HEAD_BYTES` are 64 MiB.
    pub connections_max: usize,
    /// Time limit for the first byte of a connection, and for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Time limit for receiving the head of a request, which includes the idle time before it.
    pub head_timeout: Duration,
    /// Time limit for receiving the whole body of a request.
    pub body_timeout: Duration,
    /// Time after which a connection is closed if the client reads nothing of a response.
    pub write_timeout: Duration,
    /// Interval of HTTP/2 pings that detect lost clients.
    pub ping_interval: Duration,
}

/// Data that all connections of the Admin API share, or all connections of the status listener.
pub struct ServerContext<S> {
    pub service: S,
    pub access_log: AccessLog,
    /// Maximum size of a request body in bytes.
    pub max_body_size: usize,
    /// The memory for the heads and bodies of all requests.
    pub memory: Arc<MemoryBudget>,
    /// The responses that clients have not read yet.
    pub responses: Arc<UnsentResponses>,
    pub limits: ConnectionLimits,
}

/// The client of a connection, and the kind of listener that it uses.
#[derive(Clone, Copy, Debug)]
struct AdminClient {
    ip: IpAddr,
    /// Whether the listener has a loopback address.
    is_loopback: bool,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        let second = Duration::from_secs(1);
        Self {
            connections_max: 1024,
            handshake_timeout: 10 * second,
            head_timeout: 60 * second,
            body_timeout: 60 * second,
            write_timeout: 60 * second,
            ping_interval: 30 * second,
        }
    }
}

/// Stops the listeners and their connections.
#[derive(Clone, Default)]
pub struct ServerShutdown {
    pub token: CancellationToken,
    pub tasks: TaskTracker,
}

/// Binds `address` and serves it until `stop` is cancelled. Returns the bound address. With `clients`, TLS listeners
/// verify the certificates of clients.
pub fn listen<S: AdminService>(
    address: &ListenAddress,
    certificates: Option<&Arc<Certificates>>,
    clients: Option<&Arc<dyn ClientCertVerifier>>,
    context: &Arc<ServerContext<S>>,
    stop: &ServerShutdown,
) -> io::Result<SocketAddr> {
    let acceptor = if address.ssl {
        let certificates =
            certificates.ok_or_else(|| io::Error::other("a listener with ssl requires a certificate"))?;
        let clients = clients.cloned().unwrap_or_else(WebPkiClientVerifier::no_client_auth);
        Some(TlsAcceptor::from(certificates.server_config_for(clients, address.http2)?))
    } else {
        None
    };
    let is_loopback = address.socket.ip().to_canonical().is_loopback();
    let mut bound = address.socket;
    for socket in bind::bind(address, 1)? {
        let listener = TcpListener::from_std(socket)?;
        bound = listener.local_addr()?;
        stop.tasks.spawn(accept(listener, is_loopback, acceptor.clone(), context.clone(), stop.clone()));
    }
    Ok(bound)
}

/// Accepts connections until `stop` is cancelled, and serves each in a task of its own.
async fn accept<S: AdminService>(
    listener: TcpListener,
    is_loopback: bool,
    acceptor: Option<TlsAcceptor>,
    context: Arc<ServerContext<S>>,
    stop: ServerShutdown,
) {
    let places = ConnectionPlaces::new(context.limits.connections_max);
    loop {
        let accepted = tokio::select! {
            () = stop.token.cancelled() => return,
            accepted = held_sockets::unless_paused(|| listener.accept()) => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                let Some(open) = places.open(&stop.token).await else { return };
                let client = AdminClient { ip: peer.ip(), is_loopback };
                let abort = open.abort.clone();
                let serving = connection(stream, client, acceptor.clone(), context.clone(), open);
                stop.tasks.spawn(async move { abort.run_until_cancelled(serving).await });
            }
            Err(error) => {
                tracing::warn!(%error, "Admin API: cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves one connection. Errors are logged at level `debug` only, because clients can cause them at will.
async fn connection<S: AdminService>(
    stream: TcpStream,
    client: AdminClient,
    acceptor: Option<TlsAcceptor>,
    context: Arc<ServerContext<S>>,
    open: AdminConnection,
) {
    // Close connections that send nothing before the longer `head_timeout` ends, since their number is limited.
    // `TcpStream::readable` cannot replace `peek`, because it returns at once for a new connection.
    let mut first_byte = [0];
    tokio::select! {
        () = open.close.cancelled() => return,
        received = tokio::time::timeout(context.limits.handshake_timeout, stream.peek(&mut first_byte)) => {
            if received.is_err() {
                return;
            }
        }
    }
    let stream = WriteTimeoutStream::new(stream, context.limits.write_timeout);
    let Some(acceptor) = acceptor else { return serve_http1(stream, client, context, open).await };
    match tokio::time::timeout(context.limits.handshake_timeout, acceptor.accept(stream)).await {
        Ok(Ok(stream)) if stream.get_ref().1.alpn_protocol() == Some(b"h2") => {
            serve_http2(stream, client, context, open).await;
        }
        Ok(Ok(stream)) => serve_http1(stream, client, context, open).await,
        Ok(Err(error)) => tracing::debug!(peer = %client.ip, %error, "Admin API: TLS handshake failed"),
        Err(_) => tracing::debug!(peer = %client.ip, "Admin API: TLS handshake timed out"),
    }
}

async fn serve_http1<S: AdminService>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    client: AdminClient,
    context: Arc<ServerContext<S>>,
    open: AdminConnection,
) {
    let service = service_fn(|request| exchange(&context, client, &open, request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(context.limits.head_timeout)
        .max_buf_size(HEAD_BYTES)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = open.close.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(peer = %client.ip, %error, "Admin API: connection failed");
    }
}

async fn serve_http2<S: AdminService>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    client: AdminClient,
    context: Arc<ServerContext<S>>,
    open: AdminConnection,
) {
    let limits = context.limits;
    let open = Arc::new(open);
    let close = open.close.clone();
    let service = service_fn(move |request| {
        let context = context.clone();
        let open = open.clone();
        async move { exchange(&context, client, &open, request).await }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(limits.ping_interval)
        .keep_alive_timeout(limits.handshake_timeout)
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEADER_LIST_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = close.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(peer = %client.ip, %error, "Admin API: connection failed");
    }
}

/// Reads a request, responds to it and writes the line of the access log.
async fn exchange<S: AdminService>(
    context: &ServerContext<S>,
    client: AdminClient,
    open: &AdminConnection,
    request: Request<Incoming>,
) -> Result<Response<ReplyBody<UnsentBody>>, std::convert::Infallible> {
    let _request = open.begin_request();
    let started = Instant::now();
    let (head, body) = request.into_parts();
    let mut line = access_line(&context.service, &head, client.ip);
    let user = LineValues::of_user(&head.headers);
    let page = context.service.header_options().sites.page_origin(&head);
    let is_head = head.method == Method::HEAD;
    let lease = context.memory.lease();
    let reply = match read(context, client, &lease, head, body).await {
        Ok(mut request) => {
            request.extensions_mut().insert(service::ClientIp(client.ip));
            service::answer(&context.service, request).await
        }
        Err(mut refusal) => {
            service::finish(context.service.header_options(), &mut refusal, &page, is_head, started);
            refusal
        }
    };
    line.status = reply.status().as_u16();
    // Some streams have no end, so all of them end when the listener stops.
    let stream =
        reply.extensions().get::<ReplyStream>().and_then(|it| it.take_body(open.close.clone().cancelled_owned()));
    let stream_len = stream.as_ref().and_then(|_| reply.headers().get(CONTENT_LENGTH)?.to_str().ok());
    line.body_bytes = stream_len.and_then(|len| len.parse().ok()).unwrap_or(reply.body().len() as u64);
    context.access_log.write_with(line, user);
    Ok(reply.map(|body| match stream {
        Some(stream) => stream,
        None => ReplyBody::Complete(Full::new(context.responses.add(body, open.abort.clone()))),
    }))
}

/// Checks the head of a request and reads its body. Returns an error response if the request is unauthorized,
/// malformed, too large or too slow, or if there is no memory for it.
async fn read<S: AdminService>(
    context: &ServerContext<S>,
    client: AdminClient,
    lease: &MemoryLease,
    head: Parts,
    body: Incoming,
) -> Result<Request<Bytes>, Reply> {
    if head.version == Version::HTTP_11 && head.headers.get_all(HOST).iter().count() != 1 {
        return Err(reply::bad_request("exactly one Host header is needed"));
    }
    if head_bytes(&head) > HEAD_BYTES {
        return Err(reply::message(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the request's head is too large"));
    }
    if let Some(refusal) = context.service.rejection(&head, client.is_loopback) {
        return Err(refusal);
    }
    let too_large = || reply::message(StatusCode::PAYLOAD_TOO_LARGE, "Request body is too large");
    let content_length = head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if content_length.is_some_and(|length| length > context.max_body_size as u64) {
        return Err(too_large());
    }
    if !lease.grow(head_bytes(&head) + FIELD_BYTES * head.headers.len()) {
        return Err(out_of_memory());
    }
    let body = collect_body(Limited::new(body, context.max_body_size), lease);
    let received = tokio::select! {
        received = tokio::time::timeout(context.limits.body_timeout, body) => received,
        () = lease.ended() => return Err(out_of_memory()),
    };
    match received {
        Ok(Ok(Some(body))) => {
            lease.complete();
            Ok(Request::from_parts(head, body))
        }
        Ok(Ok(None)) => Err(out_of_memory()),
        Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => Err(too_large()),
        Ok(Err(_)) => Err(reply::bad_request("the request body ended early")),
        Err(_) => Err(reply::message(StatusCode::REQUEST_TIMEOUT, "the request body came too slowly")),
    }
}

/// Reads a body into one buffer. The parts are appended as they arrive, because joining them all at the end would block
/// the thread for milliseconds. Returns `None` if there is no memory left.
async fn collect_body(
    mut body: Limited<Incoming>,
    lease: &MemoryLease,
) -> Result<Option<Bytes>, Box<dyn std::error::Error + Send + Sync>> {
    let mut first = Bytes::new();
    let mut all = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if !lease.grow(data.len()) {
            return Ok(None);
        }
        if first.is_empty() && all.is_empty() {
            first = data;
        } else {
            all.extend_from_slice(&std::mem::take(&mut first));
            all.extend_from_slice(&data);
            pace::yield_if_due();
        }
    }
    Ok(Some(if all.is_empty() { first } else { all.freeze() }))
}

/// Returns the response to a request that was ended because all requests together take too much memory.
fn out_of_memory() -> Reply {
    let text = "request rejected: the requests in progress use all memory reserved for them: retry in a second";
    let mut reply = reply::message(StatusCode::SERVICE_UNAVAILABLE, text);
    reply.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    reply
}

/// Returns the size of a request's head in bytes. hyper's own limit does not suffice: hyper applies it only between
/// reads, so a head may exceed it by a whole buffer.
fn head_bytes(head: &Parts) -> usize {
    let headers: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    head.uri.path().len() + head.uri.query().map_or(0, str::len) + headers
}

/// Returns the access log line of a request, without secrets. Status and body size are set when the response is known.
fn access_line(service: &impl AdminService, head: &Parts, remote: IpAddr) -> AccessLine {
    let redacted = |target: &str| redaction::target(target, |kind, id| service.has_entity(kind, id));
    let referer = head.headers.get(REFERER).map(|referer| redacted(&String::from_utf8_lossy(referer.as_bytes())));
    let mut request_id = [0; 32];
    Uuid::new_v4().as_simple().encode_lower(&mut request_id);
    AccessLine {
        client_ip: remote,
        time: SystemTime::now(),
        method: head.method.clone(),
        target: redacted(head.uri.path_and_query().map_or("", |target| target.as_str())).into(),
        version: head.version,
        status: 0,
        body_bytes: 0,
        referer: referer.and_then(|referer| utf8_value(referer).ok()),
        user_agent: head.headers.get(USER_AGENT).cloned(),
        request_id,
        details: None,
    }
}

#[cfg(test)]
mod tests;
