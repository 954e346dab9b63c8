//! Contents of one access log line, before formatting.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderValue, Method, Version};

/// Data of one request and its response for the access log.
#[derive(Debug)]
pub struct AccessLine {
    /// Address of the client.
    pub client_ip: IpAddr,
    /// Time at which the request began.
    pub time: SystemTime,
    pub method: Method,
    /// Path and query as the client sent them.
    pub target: Bytes,
    pub version: Version,
    pub status: u16,
    /// Number of response body bytes sent to the client.
    pub body_bytes: u64,
    pub referer: Option<HeaderValue>,
    pub user_agent: Option<HeaderValue>,
    /// 32 lower-case hexadecimal characters.
    pub request_id: [u8; 32],
    /// Set if `LogFormat::has_details` is true.
    pub details: Option<Box<AccessDetails>>,
}

/// As `AccessLine`, with borrowed parts.
#[derive(Clone, Copy, Debug)]
pub struct BorrowedLine<'a> {
    pub client_ip: IpAddr,
    pub time: SystemTime,
    pub method: &'a Method,
    pub target: &'a [u8],
    pub version: Version,
    pub status: u16,
    pub body_bytes: u64,
    pub referer: Option<&'a [u8]>,
    pub user_agent: Option<&'a [u8]>,
    pub request_id: &'a [u8; 32],
    pub details: Option<&'a AccessDetails>,
}

impl AccessLine {
    pub(super) fn borrowed(&self) -> BorrowedLine<'_> {
        BorrowedLine {
            client_ip: self.client_ip,
            time: self.time,
            method: &self.method,
            target: &self.target,
            version: self.version,
            status: self.status,
            body_bytes: self.body_bytes,
            referer: self.referer.as_ref().map(HeaderValue::as_bytes),
            user_agent: self.user_agent.as_ref().map(HeaderValue::as_bytes),
            request_id: &self.request_id,
            details: self.details.as_deref(),
        }
    }
}

/// The data that only some log formats need.
#[derive(Debug)]
pub struct AccessDetails {
    /// Port of the client's connection.
    pub remote_port: u16,
    /// The port that the client connected to.
    pub server_port: u16,
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The requested host, without the port.
    pub host: String,
    /// The values of `LogFormat::headers`.
    pub headers: Vec<Option<HeaderValue>>,
    /// Time from the start of the request to the end of the response.
    pub duration: Duration,
    /// Size of the request's head and body in bytes.
    pub request_bytes: u64,
    /// Size of the response's head and body in bytes.
    pub response_bytes: u64,
    /// The attempts to send the request to a target, in order.
    pub tries: Vec<UpstreamTry>,
    /// 32 lower-case hexadecimal characters.
    pub trace_id: Option<[u8; 32]>,
    /// Name of the matched route, or its id if it has no name.
    pub route: Option<String>,
    /// The same for its service.
    pub service: Option<String>,
    /// Name of the consumer, or its id if it has no name.
    pub consumer: Option<String>,
}

/// One attempt to send the request to a target.
#[derive(Clone, Debug)]
pub struct UpstreamTry {
    pub address: SocketAddr,
    /// Status of the response; 502 or 504 if there was none.
    pub status: u16,
    /// Time from the selection of the target until the end of the response or the failure.
    pub duration: Duration,
}
