//! Calls of plugins to other servers: HTTP/1.1 requests, bytes over TCP or TLS, and UDP datagrams.

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use crate::http1::spelled_name::SpelledName;

/// Default of `HttpCall::body_max` in bytes.
const BODY_MAX: usize = 1024 * 1024;

/// Makes calls for plugins. The numbers of running and of waiting calls are limited; beyond them a call fails with
/// `OutboundError::Busy`. A call is repeated only if a connection kept alive from an earlier call has failed, once and
/// on a new connection. All other retries are up to the plugin or its queue.
pub trait Outbound: Send + Sync {
    /// Sends a request and reads the whole reply. Redirects are not followed.
    fn http(&self, call: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>>;

    /// Returns an executor that shares the limits and connections of this one, and whose HTTP calls write these header
    /// names in their spelling. Other names are in lower case, except standard ones such as `Host`. `None`: this
    /// executor cannot spell names.
    fn with_spelling(&self, names: &[SpelledName]) -> Option<Arc<dyn Outbound>> {
        let _ = names;
        None
    }

    /// As `http`, for a call that forwards the headers of a client, and whose refusal the client receives. `names` has
    /// the spelling of each header line of the call, and replaces that of `with_spelling`.
    ///
    /// Unless the status is 2xx, the result also has the header names of the reply as the server has spelled them. An
    /// executor that cannot spell names returns none.
    fn http_spelled(
        &self,
        call: HttpCall,
        names: &[SpelledName],
    ) -> BoxFuture<'static, Result<(HttpReply, Vec<SpelledName>), OutboundError>> {
        let _ = names;
        let reply = self.http(call);
        Box::pin(async move { Ok((reply.await?, Vec::new())) })
    }

    /// Writes `data` to a new connection or to one kept alive from an earlier call. Nothing is read. `Ok` means that
    /// the kernel has accepted all bytes.
    fn tcp(&self, send: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>>;

    /// Sends a message over TCP or TLS and returns the reply. After a failure of a connection kept alive, the message
    /// is sent again even if the server may have received it.
    fn call(&self, call: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>>;

    /// Sends all `datagrams` from one socket. `Ok` means that the kernel has accepted all of them; a rejected one does
    /// not keep the others from being sent.
    fn udp(&self, send: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>>;
}

/// Returns the result of `Outbound::with_spelling`, or else `outbound`. For the time when a plugin instance is built.
pub fn spelling_names(outbound: &Arc<dyn Outbound>, names: &[SpelledName]) -> Arc<dyn Outbound> {
    let spelling = if names.is_empty() { None } else { outbound.with_spelling(names) };
    spelling.unwrap_or_else(|| Arc::clone(outbound))
}

/// The server to connect to, and how.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RemoteServer {
    /// A name, an IPv4 address, or an IPv6 address without brackets.
    pub host: Arc<str>,
    pub port: u16,
    pub security: Security,
    /// The HTTP proxy through which the server is reached. Only for HTTP calls.
    pub proxy: Option<Arc<HttpProxy>>,
}

/// An HTTP proxy. Calls to TLS servers use a tunnel through it (`CONNECT`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HttpProxy {
    /// A name, an IPv4 address, or an IPv6 address without brackets.
    pub host: Arc<str>,
    pub port: u16,
    /// Value of the header `Proxy-Authorization`.
    pub authorization: Option<HeaderValue>,
}

/// Whether and how a connection is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Security {
    Plain,
    /// TLS 1.2 or 1.3.
    Tls {
        /// Whether the server's certificate must be valid for `server_name` or else the host, and issued by a trusted
        /// authority: one of the system's or of `lua_ssl_trusted_certificate`.
        verify: bool,
        /// Server name (SNI) to use in place of the host.
        server_name: Option<Arc<str>>,
    },
}

impl RemoteServer {
    pub fn plain(host: &str, port: u16) -> Self {
        Self { host: host.into(), port, security: Security::Plain, proxy: None }
    }

    pub fn tls(host: &str, port: u16, verify: bool) -> Self {
        Self { security: Security::Tls { verify, server_name: None }, ..Self::plain(host, port) }
    }

    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.security, Security::Tls { .. })
    }

    /// Returns the host and port as in the header `Host`: without the port if it is the default of the scheme.
    pub fn authority(&self) -> String {
        let default_port = if self.is_encrypted() { 443 } else { 80 };
        let host = bracketed(&self.host);
        if self.port == default_port { host.into_owned() } else { format!("{host}:{}", self.port) }
    }
}

/// Returns a host as it is written before a port: an IPv6 address in brackets.
pub fn bracketed(host: &str) -> Cow<'_, str> {
    if host.contains(':') { format!("[{host}]").into() } else { host.into() }
}

/// Formats the server as `HOST:PORT`, for error messages.
impl fmt::Display for RemoteServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// An HTTP/1.1 request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpCall {
    pub remote: RemoteServer,
    pub method: Method,
    /// Path and query as they go over the wire; begins with `/`.
    pub target: String,
    /// `Host`, `User-Agent` and `Content-Length` are added where they are absent.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Time limit for name resolution, connecting and the TLS handshake together.
    pub connect_timeout: Duration,
    /// Time limit for sending the request and reading the whole reply.
    pub timeout: Duration,
    /// Time for which the connection is kept open for another call; zero closes it at once, and `Duration::MAX` sets
    /// no limit.
    pub keepalive: Duration,
    /// Maximum length of the reply's body in bytes; a longer one is an `OutboundError::ReplyTooLarge`.
    pub body_max: usize,
}

impl HttpCall {
    /// Returns a GET request without a body, with the defaults of Kong's http-log: timeouts of 10 s, and connections
    /// kept open for 60 s.
    pub fn get(remote: RemoteServer, target: impl Into<String>) -> Self {
        Self {
            remote,
            method: Method::GET,
            target: target.into(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            connect_timeout: Duration::from_secs(10),
            timeout: Duration::from_secs(10),
            keepalive: Duration::from_secs(60),
            body_max: BODY_MAX,
        }
    }

    /// Returns a POST request with the same defaults.
    pub fn post(remote: RemoteServer, target: impl Into<String>, body: impl Into<Bytes>) -> Self {
        Self { method: Method::POST, body: body.into(), ..Self::get(remote, target) }
    }
}

/// A complete response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpReply {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Maximum number of bytes of a response that an error message contains.
pub const SHOWN_BYTES_MAX: usize = 500;

impl HttpReply {
    /// Returns the pause that the header `Retry-After` requests, in seconds or as a date; zero without a valid header.
    pub fn retry_after(&self, now: SystemTime) -> Duration {
        let text = self.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
        text.parse().ok().map(Duration::from_secs).or_else(until_date).unwrap_or_default()
    }
}

/// Parses a header value that is a secret. The error contains `name` and not the value.
pub fn secret_header_value(name: &str, secret: &str) -> Result<HeaderValue, String> {
    let value = HeaderValue::from_bytes(secret.trim().as_bytes());
    let mut value = value.map_err(|_| format!("{name} cannot be sent in a header: remove its control characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Bytes to send over TCP or TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpSend {
    pub remote: RemoteServer,
    pub data: Bytes,
    /// Time limit for connecting, and again for writing.
    pub timeout: Duration,
    /// Time for which the connection is kept open for another call; zero closes it at once, and `Duration::MAX` sets
    /// no limit.
    pub keepalive: Duration,
}

/// A message over TCP or TLS that gets one reply, in a protocol whose messages contain their length.
#[derive(Clone, Debug)]
pub struct TcpCall {
    pub remote: RemoteServer,
    /// Negotiates TLS on a connection that begins without it. `None`: the connection begins as `remote` says.
    pub start_tls: Option<StartTls>,
    pub request: Bytes,
    /// Returns the length of a reply in bytes, or `None` if the received bytes are too few to tell.
    pub reply_len: fn(&[u8]) -> Option<usize>,
    /// Maximum length of the reply in bytes; a longer one is an `OutboundError::ReplyTooLarge`.
    pub reply_max: usize,
    /// Time limit for connecting, and again for the request and its reply.
    pub timeout: Duration,
    /// Time for which the connection is kept open for another call; zero closes it at once, and `Duration::MAX` sets
    /// no limit.
    pub keepalive: Duration,
}

/// The message that asks a server to continue with TLS.
#[derive(Clone, Debug)]
pub struct StartTls {
    pub request: Bytes,
    /// As `TcpCall::reply_len`.
    pub reply_len: fn(&[u8]) -> Option<usize>,
    /// Whether a reply means that the server continues with TLS.
    pub is_accepted: fn(&[u8]) -> bool,
}

/// Datagrams to send to one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UdpSend {
    pub host: Arc<str>,
    pub port: u16,
    pub datagrams: Vec<Bytes>,
    /// Time limit for name resolution and sending together.
    pub timeout: Duration,
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutboundError {
    /// The call itself is not valid, for example because of its host or a header. Retrying does not help.
    Invalid(String),
    /// Too many calls are running and waiting, or the budget of files has no room. Nothing was sent.
    Busy,
    /// The node is not running, or is stopping. Nothing was sent.
    Stopped(&'static str),
    /// The host name has no address, or resolving it failed. Nothing was sent.
    Resolve { remote: String, reason: String },
    /// Connecting failed. Nothing was sent.
    Connect { remote: String, reason: String },
    /// The TLS handshake failed. Nothing was sent.
    Handshake { remote: String, reason: String },
    /// The connect timeout has passed. Nothing was sent.
    ConnectTimeout { remote: String },
    /// The timeout has passed while sending or waiting for the reply. The server may have received the data.
    Timeout { remote: String },
    /// The connection failed while sending or before the reply was complete. The server may have received the data.
    Broken { remote: String, reason: String },
    /// The body of the reply is longer than `body_max`.
    ReplyTooLarge { remote: String, body_max: usize },
}

impl OutboundError {
    pub fn connect(remote: &RemoteServer, error: &io::Error) -> Self {
        Self::Connect { remote: remote.to_string(), reason: error.to_string() }
    }

    pub fn broken(remote: &RemoteServer, error: &dyn fmt::Display) -> Self {
        Self::Broken { remote: remote.to_string(), reason: error.to_string() }
    }
}

impl fmt::Display for OutboundError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(reason) => write!(f, "the call is not valid: {reason}"),
            Self::Busy => f.write_str("the call was not made: too many calls are in progress"),
            Self::Stopped(reason) => write!(f, "the call was not made: {reason}"),
            Self::Resolve { remote, reason } => write!(f, "failed to resolve {remote}: {reason}"),
            Self::Connect { remote, reason } => write!(f, "failed to connect to {remote}: {reason}"),
            Self::Handshake { remote, reason } => write!(f, "failed to perform TLS handshake to {remote}: {reason}"),
            Self::ConnectTimeout { remote } => write!(f, "failed to connect to {remote}: timeout"),
            Self::Timeout { remote } => write!(f, "failed request to {remote}: timeout"),
            Self::Broken { remote, reason } => write!(f, "failed request to {remote}: {reason}"),
            Self::ReplyTooLarge { remote, body_max } => {
                write!(f, "failed request to {remote}: the reply is longer than {body_max} bytes")
            }
        }
    }
}

impl std::error::Error for OutboundError {}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn reply(body: String) -> HttpReply {
        HttpReply { status: StatusCode::NOT_FOUND, headers: HeaderMap::new(), body: body.into() }
    }

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT").unwrap();
        for (text, seconds) in [
            ("30", 30),
            ("Sun, 06 Nov 1994 08:50:37 GMT", 60),
            ("Sun, 06 Nov 1994 08:00:00 GMT", 0),
            ("-1", 0),
            ("", 0),
        ] {
            let mut reply = reply(String::new());
            reply.headers.insert(RETRY_AFTER, HeaderValue::from_static(text));
            assert_eq!(reply.retry_after(now), Duration::from_secs(seconds), "{text}");
        }
    }

    #[test]
    fn errors_contain_no_secret() {
        let target = "/in/SECRET?a=1&token=SECRET";
        let shown = reply("no /in/SECRET?a=1&amp;token=SECRET here".to_owned()).shown_body_without(target);
        assert_eq!(shown, "no **********?***&amp;************ here");
        assert!(!reply(target.repeat(100)).shown_body_without(target).contains('S'));
        let error = secret_header_value("apikey", "SEC\nRET").unwrap_err();
        assert_eq!(error, "apikey cannot be sent in a header: remove its control characters");
    }
}
