//! Sends one probe to an address: a gRPC call or an HTTP/1.0 request. As in Kong, only the status line of the
//! latter's response is read.

use std::borrow::Cow;
use std::error::Error;
use std::fmt::Write;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use tidegate_core::balancer::address_health::AddressHealth;
use tidegate_core::balancer::health::HealthEvent;
use tidegate_core::balancer::readiness::ReadinessSign;
use tidegate_snapshot::upstream_group::UpstreamGroup;
use tidegate_snapshot::upstream_tls::UpstreamTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::upstream::connect::{connect, open_for_http2, within};
use crate::upstream::connection_key::{ConnectionKey, TlsParameters};
use crate::upstream::monitor::grpc_probe;
use crate::upstream::stream::UpstreamStream;
use crate::upstream::tls::TlsClientConfigs;

/// Maximum length of a status line in bytes.
const STATUS_LINE_MAX: usize = 1_024;
/// `User-Agent` of the request that shows whether a new Machine is ready.
const READINESS_AGENT: &str = "tidegate-readiness";

/// The address to probe.
#[derive(Clone)]
pub(super) struct ProbeTarget {
    pub group: Arc<UpstreamGroup>,
    pub socket: SocketAddr,
    /// Host of the target.
    pub host: Box<str>,
    pub health: Arc<AddressHealth>,
    /// Whether a check that only connects also sends a request, until the address is ready.
    pub asks_readiness: bool,
    /// Whether DNS no longer lists the address. The probe then ends after the handshake of TCP.
    pub is_dropped: bool,
}

pub(super) struct ProbeResult {
    /// The health event that results from the probe. `None`: no health check is configured for the current state of the
    /// address, or the status of the response counts neither as healthy nor as unhealthy.
    pub event: Option<HealthEvent>,
    pub sign: ReadinessSign,
    /// Description of the result, for logs.
    pub reason: Cow<'static, str>,
}

fn failure(event: HealthEvent, reason: impl Into<Cow<'static, str>>) -> ProbeResult {
    ProbeResult { event: Some(event), sign: ReadinessSign::Failing, reason: reason.into() }
}

impl ProbeTarget {
    /// Connects, which also measures the network latency, and sends the request. Without a health check for the current
    /// state of the address, no request is sent.
    pub async fn probe(&self, tls: &TlsClientConfigs) -> ProbeResult {
        let options = &self.group.settings.probes;
        let is_check = options.check_interval(self.health.state().is_available()).is_some();
        let start = Instant::now();
        let connected = match options.is_grpc() {
            true => within(options.timeout, open_for_http2(tls, &self.key())).await,
            false => connect(tls, &self.key(), options.timeout).await,
        };
        let stream = match connected {
            Ok(stream) => stream,
            Err(_) if !is_check => {
                return ProbeResult { event: None, sign: ReadinessSign::Failing, reason: "no check".into() };
            }
            Err(error) if error.timeout => return failure(HealthEvent::Timeout, "probe: connect timeout"),
            Err(error) => return failure(HealthEvent::TcpFailure, format!("probe: {}", error.reason)),
        };
        self.health.record_connect_time(start.elapsed());
        if !is_check || self.is_dropped {
            return ProbeResult { event: None, sign: ReadinessSign::Serving, reason: "no check".into() };
        }
        if options.only_connects() {
            let (sign, reason) = match self.is_loading(stream).await {
                true => (ReadinessSign::Loading, "probe: status 503"),
                false => (ReadinessSign::Serving, "probe: connected"),
            };
            return ProbeResult { event: Some(HealthEvent::Success), sign, reason: reason.into() };
        }
        match timeout(options.timeout, self.check(stream)).await {
            Err(_) => failure(HealthEvent::Timeout, "probe: no response in time"),
            Ok(Err(error)) => failure(HealthEvent::TcpFailure, format!("probe: {error}")),
            Ok(Ok(None)) => failure(HealthEvent::HttpFailure, "probe: invalid status line"),
            Ok(Ok(Some(status))) => {
                let event = options.rules.event(status);
                let has_failed = event == Some(HealthEvent::HttpFailure);
                let sign = if has_failed { ReadinessSign::Failing } else { ReadinessSign::Serving };
                ProbeResult { event, sign, reason: format!("probe: status {status}").into() }
            }
        }
    }

    /// Whether a Machine that has started answers `GET /` with 503. No other outcome counts, because that page of a
    /// working app may be missing, protected or slow.
    async fn is_loading(&self, stream: UpstreamStream) -> bool {
        if !self.asks_readiness || self.health.is_known_ready() {
            return false;
        }
        let request = request("/", &[("User-Agent".into(), READINESS_AGENT.into())], self.named_host());
        matches!(timeout(self.group.settings.probes.timeout, status(stream, &request)).await, Ok(Ok(Some(503))))
    }

    /// Returns the value of `Host` in the probe. It is that of ordinary requests, but without a port.
    fn named_host(&self) -> &str {
        self.group.settings.host_header.as_deref().unwrap_or(&self.host)
    }

    fn key(&self) -> ConnectionKey {
        let sni = self.group.settings.probes.sni.as_deref().unwrap_or_else(|| self.named_host());
        let name = if sni.parse::<IpAddr>().is_ok() { "" } else { sni.split(':').next().unwrap_or_default() };
        let parameters = |settings: &Arc<UpstreamTls>| {
            Rc::new(TlsParameters { name: name.into(), settings: Some(Arc::clone(settings)) })
        };
        ConnectionKey {
            address: self.socket,
            tls: self.group.probe_tls.as_ref().filter(|_| !self.is_dropped).map(parameters),
        }
    }

    /// Sends the request and returns the status of the response; `None` if the status line is invalid.
    async fn check(&self, stream: UpstreamStream) -> Result<Option<u16>, Box<dyn Error>> {
        let options = &self.group.settings.probes;
        let host = self.named_host();
        if options.is_grpc() {
            let host = if host.parse::<Ipv6Addr>().is_ok() { &format!("[{host}]") } else { host };
            return grpc_probe::status(stream, host, options.path.trim_start_matches('/'), &options.headers)
                .await
                .map(Some);
        }
        Ok(status(stream, &request(&options.path, &options.headers, host)).await?)
    }
}

/// Returns the request of a probe. It has exactly one `Host`, because servers reject more (RFC 9112 §3.2): the first one
/// in `headers`, or else `default_host`.
fn request(path: &str, headers: &[(Box<str>, Box<str>)], default_host: &str) -> String {
    let mut request = format!("GET {path} HTTP/1.0\r\n");
    let mut host = None;
    for (name, value) in headers {
        if name.eq_ignore_ascii_case("host") {
            host = host.or(Some(&**value));
        } else {
            let _ = write!(request, "{name}: {value}\r\n");
        }
    }
    let _ = write!(request, "Host: {}\r\n\r\n", host.unwrap_or(default_host));
    request
}

/// Sends an HTTP/1.0 request, and reads the status line.
async fn status(mut stream: UpstreamStream, request: &str) -> std::io::Result<Option<u16>> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut received = Vec::with_capacity(64);
    while !received.contains(&b'\n') && received.len() < STATUS_LINE_MAX {
        if stream.read_buf(&mut received).await? == 0 {
            return Err(std::io::Error::other("connection closed without a response"));
        }
    }
    Ok(status_of(&received))
}

/// Returns the status in a line of the form `HTTP/1.1 200 OK`.
fn status_of(line: &[u8]) -> Option<u16> {
    let rest = line.strip_prefix(b"HTTP/1.")?;
    let [b'0'..=b'9', b' ', digits @ ..] = rest else { return None };
    let digits = digits.get(..3).filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
    digits.iter().try_fold(0, |status: u16, digit| Some(status * 10 + u16::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_has_one_host() {
        let check = |headers: &[(&str, &str)], expected: &str| {
            let headers: Vec<_> = headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
            assert_eq!(request("/up", &headers, "target"), format!("GET /up HTTP/1.0\r\n{expected}\r\n\r\n"));
        };
        check(&[("X-A", "1")], "X-A: 1\r\nHost: target");
        check(&[("Host", "a.test"), ("X-A", "1")], "X-A: 1\r\nHost: a.test");
        check(&[("hOST", "a.test"), ("hOST", "b.test"), ("Host", "c.test")], "Host: a.test");
    }

    #[test]
    fn the_status_is_read_from_http1_status_lines() {
        let table = [
            ("HTTP/1.1 200 OK\r\n", Some(200)),
            ("HTTP/1.0 503\r\n", Some(503)),
            ("HTTP/1.1 20", None),
            ("HTTP/2 200\r\n", None),
            ("SSH-2.0-x\n", None),
            ("", None),
        ];
        for (line, status) in table {
            assert_eq!(status_of(line.as_bytes()), status, "{line}");
        }
    }
}
