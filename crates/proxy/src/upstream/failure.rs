//! Errors of requests to upstreams, and timing data for headers and logs.

use std::borrow::Cow;
use std::fmt;
use std::time::Instant;

use crate::upstream::body_source::ClientFault;
use crate::upstream::retry::failed_try::TryProgress;

/// The way out when the Machines of an app refuse connections. Fly's proxy needs only IPv4, so many apps lack IPv6.
pub(crate) const LISTEN_ADVICE: &str =
    "an app on Fly.io must listen on [::] at the port of the service, not on 0.0.0.0";

/// Timing of the last try, and the number of tries.
#[derive(Clone, Copy)]
pub struct UpstreamTiming {
    /// Time at which the target address was selected.
    pub target_chosen_at: Instant,
    /// Time at which the response's head was received, or at which the try failed.
    pub responded_at: Instant,
    /// Number of tries, including the first.
    pub tries: u32,
}

/// Shows the waiting time in ms instead of the two instants, which mean nothing in a log.
impl fmt::Debug for UpstreamTiming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waited_ms = self.responded_at.saturating_duration_since(self.target_chosen_at).as_millis();
        f.debug_struct("UpstreamTiming").field("tries", &self.tries).field("waited_ms", &waited_ms).finish()
    }
}

/// Why an upstream gave no response.
#[derive(Debug)]
pub enum UpstreamFailure {
    /// The host name does not exist or has no address. The client gets 503 `name resolution failed`.
    NameNotFound,
    /// The upstream entity has no available target: all are unhealthy, unresolved, or have weight 0. The client gets
    /// 503.
    NoTarget,
    /// All targets have reached their maximum number of connections, and too many requests wait already or the waiting
    /// time is over. The client gets 503 with `Retry-After`.
    Overload,
    /// The first name resolution failed for another reason. The client gets 500.
    Resolve { host: String, reason: String },
    /// All tries failed, for example because the connection was refused or reset, the TLS handshake failed, or the
    /// response was invalid. The client gets 502.
    BadResponse { reason: Cow<'static, str>, timing: UpstreamTiming },
    /// The last try exceeded its connect, write or read timeout. The client gets 504.
    Timeout { timing: UpstreamTiming },
    /// The request body is too large, too slow or invalid, or the client disconnected.
    Client(ClientFault),
}

/// The reason for logs, without the host and the time, which other fields of a log line have.
impl fmt::Display for UpstreamFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameNotFound => f.write_str("the host name of the service does not exist"),
            Self::NoTarget => f.write_str("the upstream has no available target"),
            Self::Overload => f.write_str("all targets of the upstream have reached max-connections"),
            Self::Resolve { host, reason } => write!(f, "cannot resolve {host}: {reason}"),
            Self::BadResponse { reason, timing } => write!(f, "{reason}; tries: {}", timing.tries),
            Self::Timeout { timing } => write!(f, "timeout; tries: {}", timing.tries),
            Self::Client(fault) => write!(f, "request body: {fault:?}"),
        }
    }
}

/// Why an exchange over one connection got no response.
#[derive(Debug)]
pub(super) struct ExchangeError {
    pub(super) reason: Cow<'static, str>,
    pub(super) timeout: bool,
    pub(super) progress: TryProgress,
    /// Set if the client caused the failure; then no other try follows.
    pub(super) client_fault: Option<ClientFault>,
}

impl ExchangeError {
    /// Whether the client disconnected or broke off its body after the upstream was sent at least part of the request. The
    /// upstream may still process that request, so it is charged.
    pub(super) fn is_abandoned(&self) -> bool {
        matches!(self.client_fault, Some(ClientFault::Disconnected | ClientFault::Broken(_)))
            && self.progress != TryProgress::NothingSent
    }
}

/// Why a response body is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseFault {
    /// The upstream sent nothing for longer than the read timeout.
    Timeout,
    /// The connection was closed or reset, or the framing is invalid.
    Broken(Cow<'static, str>),
    /// A plugin that generates the body failed.
    Plugin(Cow<'static, str>),
    /// The request body, which was still being sent, is too large, too slow or invalid, or the client disconnected.
    Client(ClientFault),
}

impl fmt::Display for ResponseFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("read timeout"),
            Self::Broken(reason) | Self::Plugin(reason) => f.write_str(reason),
            Self::Client(fault) => write!(f, "request body: {fault:?}"),
        }
    }
}

impl std::error::Error for ResponseFault {}
