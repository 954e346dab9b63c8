//! Reaches a target for a stream, with the balancing, the retries and the passive health checks of requests.
//!
//! A try of a TCP stream succeeds when its connection is open. A try of a UDP session succeeds with the first reply.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Instant;

use http::Method;
use tidegate_core::balancer::selector::TargetLease;
use tidegate_core::log_throttled;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::report::TryRecord;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_snapshot::affinity::TargetKey;
use tokio::net::UdpSocket;

use crate::cause_notes::CauseNotes;
use crate::upstream::connect::{open, within};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::failure::{UpstreamFailure, UpstreamTiming};
use crate::upstream::options::UpstreamTlsDefaults;
use crate::upstream::origin::{Origin, SelectedTarget, TargetSelection};
use crate::upstream::retry::failed_try::FailedTry;
use crate::upstream::retry::request::{RequestRetries, RetryLimits};
use crate::upstream::stream::UpstreamStream;
use crate::upstream::tls::TlsClientConfigs;

/// The TLS client configurations of one worker for streams, whose defaults differ from those of requests.
pub(crate) struct StreamTls(TlsClientConfigs);

/// How the connection of a stream begins.
pub(crate) struct StreamConnection<'a> {
    /// The bytes that are sent first, before a TLS handshake.
    pub preface: &'a [u8],
    /// `None`: the connection has no TLS of this node, whatever the protocol of the service is.
    pub tls: Option<&'a StreamTls>,
    /// Replaces the TLS server name of the target.
    pub server_name: Option<&'a str>,
    /// The application protocol (ALPN) that a TLS handshake offers.
    pub protocol: Option<&'a [u8]>,
}

/// The tries of one stream. The stream counts as open for its target and for the worker until this is dropped.
pub(crate) struct StreamTries<'a> {
    connector: &'a UpstreamConnector,
    origin: &'a Origin,
    targets: TargetSelection<'a>,
    retries: RequestRetries<'a>,
    /// The last record is that of the current try.
    log: &'a RefCell<Vec<TryRecord>>,
    notes: &'a CauseNotes,
    has_succeeded: bool,
    permit: Option<UpstreamPermit>,
    lease: Option<TargetLease>,
}

impl StreamTls {
    pub(crate) fn new(bundles: &[PathBuf], defaults: &UpstreamTlsDefaults) -> io::Result<Self> {
        TlsClientConfigs::new(bundles, defaults).map(Self)
    }
}

impl<'a> StreamTries<'a> {
    pub(crate) fn new(
        connector: &'a UpstreamConnector,
        origin: &'a Origin,
        key: TargetKey,
        (log, notes): (&'a RefCell<Vec<TryRecord>>, &'a CauseNotes),
    ) -> Self {
        let retries = RequestRetries::new(RetryLimits {
            method: &Method::CONNECT,
            rules: &origin.node_retries.rules.streams,
            retries: origin.retries,
            budget: &origin.retry_budget,
        });
        let targets = TargetSelection::new(origin, key);
        Self { connector, origin, targets, retries, log, notes, has_succeeded: false, permit: None, lease: None }
    }

    /// Connects to the first target that accepts a connection.
    pub(crate) async fn connect(&mut self, wanted: &StreamConnection<'_>) -> Result<UpstreamStream, UpstreamFailure> {
        let name = wanted.server_name.and_then(|name| utf8_value(name).ok());
        let configs = wanted.tls.map_or(&*self.connector.tls, |tls| &tls.0);
        loop {
            let SelectedTarget { target, address } = self.begin().await?;
            let key = ConnectionKey { address, tls: wanted.tls.and_then(|_| target.tls_parameters(name.as_ref())) };
            let timeout = self.origin.connect_timeout_at(&target, &self.connector.names, &self.retries);
            match within(timeout, open(configs, &key, wanted.preface, wanted.protocol)).await {
                Ok(stream) => {
                    self.succeed();
                    return Ok(stream);
                }
                Err(error) => self.fail(error.reason, error.timeout)?,
            }
        }
    }

    /// Opens a socket to the next target. The caller reports the result of the try with `succeed` or `fail`.
    pub(crate) async fn open_udp(&mut self) -> Result<UdpSocket, UpstreamFailure> {
        loop {
            let address = self.begin().await?.address;
            match connect_udp(address).await {
                Ok(socket) => return Ok(socket),
                Err(error) => self.fail(format!("cannot connect: {error}"), false)?,
            }
        }
    }

    /// Records that the target of the current try works, unless that is recorded.
    pub(crate) fn succeed(&mut self) {
        if !std::mem::replace(&mut self.has_succeeded, true) {
            let timing = self.end_try(200, None);
            self.notes.responded(None, timing.responded_at);
            self.retries.end(200);
            self.lease = self.targets.end(200, timing.target_chosen_at, timing.responded_at).lease;
        }
    }

    /// Records that the current try has failed. Returns an error if no further try may follow.
    pub(crate) fn fail(&mut self, reason: String, is_timeout: bool) -> Result<(), UpstreamFailure> {
        let timing = self.end_try(if is_timeout { 504 } else { 502 }, Some(TryFailureKind::Connection));
        if let Some(TryRecord { host, address, .. }) = self.log.borrow().last() {
            tracing::warn!(host = &**host, %address, tries = timing.tries, reason, "stream to upstream failed");
        }
        self.notes.failed(&reason, timing.responded_at);

        let now = timing.responded_at;
        let is_allowed = self.retries.allows(FailedTry::unconnected(is_timeout), now);
        let is_retried = is_allowed && (self.targets.has_untried() || self.retries.charge(now));
        if is_allowed {
            self.retries.report(is_retried, &self.connector.traffic, self.notes, now);
        }
        self.targets.report_failure(is_timeout, is_allowed);
        if is_retried { Ok(()) } else { Err(UpstreamFailure::BadResponse { reason: reason.into(), timing }) }
    }

    /// Selects the target of the next try.
    async fn begin(&mut self) -> Result<SelectedTarget<'a>, UpstreamFailure> {
        let began = Instant::now();
        self.has_succeeded = false;
        self.lease = None;
        if self.permit.is_none() {
            self.permit = self.connector.permit().await;
        }
        if self.permit.is_none() {
            let reason = "too many upstream connections: add nodes, or raise the limit of open files";
            log_throttled!(warn, reason, "stream to upstream failed");
            let timing = UpstreamTiming { target_chosen_at: began, responded_at: began, tries: 0 };
            return Err(UpstreamFailure::BadResponse { reason: reason.into(), timing });
        }
        if self.log.borrow().is_empty() {
            self.origin.take_shared_turn();
        }
        let target = self.targets.next(&self.connector.names).await?;
        let address = target.address;
        let host = target.target.configured_host.clone();
        let selected = Instant::now();
        let record =
            TryRecord { address, host, began, selected, connecting: None, ended: selected, status: 200, failure: None };
        self.log.borrow_mut().push(record);
        self.notes.begin_try(address, selected);
        self.retries.begin_try(selected);
        Ok(target)
    }

    /// Completes the record of the current try.
    fn end_try(&self, status: u16, failure: Option<TryFailureKind>) -> UpstreamTiming {
        let mut log = self.log.borrow_mut();
        let now = Instant::now();
        let mut timing = UpstreamTiming { target_chosen_at: now, responded_at: now, tries: log.len() as u32 };
        if let Some(record) = log.last_mut() {
            record.connecting = Some((record.selected, now));
            record.ended = now;
            record.status = status;
            record.failure = failure;
            timing.target_chosen_at = record.selected;
        }
        timing
    }
}

/// Returns a socket that receives only the datagrams of `address`, and the errors that the network reports about it.
async fn connect_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    Ok(socket)
}
