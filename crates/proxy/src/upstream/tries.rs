//! Sends one request to an upstream, with retries.
//!
//! Each try goes to the next target and address, over an existing or a new connection, by HTTP/1.1 or HTTP/2. After the first response, there are
//! no more tries.

use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use http::{HeaderValue, Method};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::report::TryRecord;
use tidegate_snapshot::affinity::TargetKey;
use tokio::time::{Instant, timeout_at};

use crate::io::deadline::Deadline;
use crate::io::write_buffer::WriteBuffer;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connect::{ConnectError, connect};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::download::{Download, Transfer};
use crate::upstream::failure::{ExchangeError, UpstreamFailure, UpstreamTiming};
use crate::upstream::http1::{Http1Connection, TryLimits};
use crate::upstream::http1_download::Http1Download;
use crate::upstream::http2::connection::StreamLease;
use crate::upstream::http2::request::Http2Request;
use crate::upstream::http2::stream::{self, StreamError};
use crate::upstream::http2::upload::OutgoingBody;
use crate::upstream::origin::{Origin, SelectedTarget, TargetSelection, TargetUse};
use crate::upstream::retry::{FailedTry, RetryDecision, TryProgress, decide_retry};
use crate::upstream::spooled_body::{SpoolReader, SpooledBody};
use crate::upstream::upload::{Upload, UploadBody};

/// Maximum number of HTTP/2 connections that one try uses, if each ends before it has processed the request.
const HTTP2_CONNECTIONS_MAX: u32 = 3;

/// A request to an upstream. `Host` is chosen per try, because it depends on the target.
pub struct UpstreamRequest<'a, W> {
    pub method: &'a Method,
    /// Appends the whole head, from the request line to the empty line, with this `Host`.
    pub write_head: W,
    /// Replaces the target's own `Host`, and the TLS server name derived from it.
    pub host: Option<&'a HeaderValue>,
    pub body: RequestBody<'a>,
    /// Whether the request asks for a protocol switch (`Upgrade`), so that a 101 response is valid.
    pub wants_upgrade: bool,
    /// Determines the target within an upstream.
    pub key: TargetKey,
}

/// How the body of a request is sent. Must agree with the framing fields in the head.
#[derive(Clone, Copy)]
pub enum RequestBody<'a> {
    /// The whole body, in slices; it can be sent again. Empty if there is no body.
    Buffered(&'a [&'a [u8]]),
    /// Streamed from the client, with a known length.
    Length,
    /// Streamed from the client, with the chunked transfer coding.
    Chunked,
}

/// A response whose head was received.
pub struct UpstreamResponse {
    pub head: Box<ResponseHead>,
    /// Body of the response. The caller must first call `Download::begin` with the framing of the head.
    pub download: Download,
    pub timing: UpstreamTiming,
    pub target: TargetUse,
}

/// Sends a request by HTTP/1.1 and returns the response's head. Retries according to `decide_retry`.
///
/// Must run in a `LocalSet`, because it starts tasks that resolve names and close idle connections. Dropping the future
/// closes the connection. `head_buffer` is reusable memory for the request head. `log` gets a record of each try, if a
/// plugin needs them.
pub async fn send<W, B>(
    connector: &UpstreamConnector,
    origin: &Origin,
    request: &UpstreamRequest<'_, W>,
    source: &mut B,
    scratch: (&mut WriteBuffer, &mut Deadline),
    log: Option<&mut Vec<TryRecord>>,
) -> Result<UpstreamResponse, UpstreamFailure>
where
    W: Fn(&mut Vec<u8>, &HeaderValue),
    B: BodySource,
{
    let mut response = send_from(connector, origin, (request, None), (source, None), scratch, log).await?;
    response.head.header_map();
    Ok(response)
}

/// As `send`, but leaves the map of an HTTP/1 response empty, and sends by HTTP/2 if `http2` is set.
/// If `spooled` is set, a `RequestBody::Length` is read from that file instead of the client.
pub(crate) async fn send_from<W, B>(
    connector: &UpstreamConnector,
    origin: &Origin,
    (request, http2): (&UpstreamRequest<'_, W>, Option<&Http2Request<'_>>),
    (source, spooled): (&mut B, Option<&Rc<SpooledBody>>),
    (head_buffer, deadline): (&mut WriteBuffer, &mut Deadline),
    mut log: Option<&mut Vec<TryRecord>>,
) -> Result<UpstreamResponse, UpstreamFailure>
where
    W: Fn(&mut Vec<u8>, &HeaderValue),
    B: BodySource,
{
    let mut targets = TargetSelection::new(origin, request.key);
    let mut tries = 0;
    loop {
        let began = log.is_some().then(Instant::now);
        let selected = targets.next(&connector.names).await?;
        let target_chosen_at = Instant::now();
        tries += 1;
        if tries == 1 {
            origin.record_request(target_chosen_at.into_std());
        }
        let mut attempt =
            Attempt { connector, origin, request, spooled, selected, head_buffer, deadline, connecting: None };
        let outcome = match http2 {
            None => attempt.run_http1(source, target_chosen_at).await,
            // Boxed, because this future would enlarge that of every exchange.
            Some(http2) => Box::pin(attempt.run_http2(http2, source)).await,
        };
        let (address, host) = (attempt.selected.address, &attempt.selected.target.configured_host);
        let mut record = |ended: Instant, status, failure| {
            if let Some((log, began)) = log.as_mut().zip(began) {
                log.push(TryRecord {
                    address,
                    host: host.clone(),
                    began: began.into_std(),
                    selected: target_chosen_at.into_std(),
                    connecting: attempt.connecting,
                    ended: ended.into_std(),
                    status,
                    failure,
                });
            }
        };
        let timing = |responded_at: Instant| UpstreamTiming {
            target_chosen_at: target_chosen_at.into_std(),
            responded_at: responded_at.into_std(),
            tries,
        };
        let try_error = match outcome {
            Ok((head, download, responded_at)) => {
                let status = head.status.as_u16();
                let is_failure = tries > origin.retries && status > 499;
                record(responded_at, status, is_failure.then_some(TryFailureKind::Response));
                let timing = timing(responded_at);
                let target = targets.end(status, timing.target_chosen_at, timing.responded_at);
                return Ok(UpstreamResponse { head, download, timing, target });
            }
            Err(try_error) => try_error,
        };
        // A try that sent nothing ends with its attempt to connect. The access log recognises it by that.
        let failed_connect = attempt.connecting.filter(|_| try_error.failed_try.progress == TryProgress::NothingSent);
        let ended = failed_connect.map_or_else(Instant::now, |(_, ended)| ended.into());
        let timing = timing(ended);
        if let Some(fault) = try_error.client_fault {
            return Err(UpstreamFailure::Client(fault));
        }
        // The client chooses the deadline of a call, so its expiry is no failure of the target.
        if http2.and_then(Http2Request::deadline).is_some_and(|deadline| ended >= deadline) {
            record(ended, 504, Some(TryFailureKind::Connection));
            return Err(UpstreamFailure::Timeout { timing });
        }
        record(ended, if try_error.failed_try.timeout { 504 } else { 502 }, Some(TryFailureKind::Connection));
        tracing::warn!(host = &**host, %address, tries, reason = &*try_error.reason, "request to upstream failed");
        let retries_left = origin.retries.saturating_sub(tries - 1);
        let decision = decide_retry(request.method, try_error.resendable, try_error.failed_try, retries_left);
        // When an HTTP/2 target stops, all requests move to the others. None is processed twice, so none needs the budget.
        let FailedTry { progress, timeout, .. } = try_error.failed_try;
        let is_moved = http2.is_some() && progress == TryProgress::NothingSent && !timeout;
        let is_over_budget =
            decision == RetryDecision::NextAddress && !is_moved && !origin.allow_retry(timing.responded_at);
        let traffic = &connector.traffic;
        let count = if is_over_budget { &traffic.refused_retries } else { &traffic.retries };
        count.fetch_add(u64::from(decision == RetryDecision::NextAddress), Relaxed);
        if is_over_budget {
            tracing::warn!(host = &**host, "request is not retried: too many requests to this service were retried");
        }
        let gives_up = decision == RetryDecision::GiveUp || is_over_budget;
        targets.report_failure(try_error.failed_try.timeout, !gives_up);
        if gives_up {
            return Err(match try_error.failed_try.timeout {
                true => UpstreamFailure::Timeout { timing },
                false => UpstreamFailure::BadResponse { reason: try_error.reason, timing },
            });
        }
    }
}

/// One try to send the request to one address.
struct Attempt<'a, 'r, W> {
    connector: &'a UpstreamConnector,
    origin: &'a Origin,
    request: &'a UpstreamRequest<'r, W>,
    spooled: Option<&'a Rc<SpooledBody>>,
    selected: SelectedTarget<'a>,
    head_buffer: &'a mut WriteBuffer,
    deadline: &'a mut Deadline,
    /// Start and end of the last opening of a connection.
    connecting: Option<(std::time::Instant, std::time::Instant)>,
}

/// Why a try got no response.
struct TryError {
    failed_try: FailedTry,
    /// Whether the request can be sent again: no part of a streamed body was consumed.
    resendable: bool,
    reason: Cow<'static, str>,
    /// Set if the client caused the failure; then no other try follows.
    client_fault: Option<ClientFault>,
}

impl<W: Fn(&mut Vec<u8>, &HeaderValue)> Attempt<'_, '_, W> {
    /// Sends the request over an idle connection, or over a new one if none is idle or the idle one was closed by the
    /// upstream.
    async fn run_http1<B: BodySource>(
        &mut self,
        source: &mut B,
        now: Instant,
    ) -> Result<(Box<ResponseHead>, Download, Instant), TryError> {
        let (connector, key) = (self.connector, self.key());
        let limits = TryLimits {
            timeouts: self.origin.timeouts,
            head_bytes: connector.head_bytes,
            buffers: &connector.buffers,
            wants_upgrade: self.request.wants_upgrade,
        };
        let buffered_body = match self.request.body {
            RequestBody::Buffered(buffered_body) => buffered_body,
            RequestBody::Length | RequestBody::Chunked => &[],
        };
        let (mut may_reuse, mut now) = (true, now);
        loop {
            let idle = if may_reuse { connector.pool.take(&key, now.into_std()) } else { None };
            let reused = idle.is_some();
            let mut connection = match idle {
                Some(connection) => connection,
                None => {
                    // Boxed, because this future is rarely needed: usually there is an idle connection. Unboxed, it
                    // would enlarge the future of every exchange.
                    let began = Instant::now();
                    let connection = Box::pin(self.connect(&key, source)).await;
                    now = Instant::now();
                    self.connecting = Some((began.into_std(), now.into_std()));
                    connection?
                }
            };
            self.begin(&mut connection.upload);
            let outcome = connection.exchange(buffered_body, source, &limits, self.deadline, now).await;
            if let Some(head_buffer) = connection.upload.take_buffer() {
                *self.head_buffer = head_buffer;
            }
            let error = match outcome {
                Ok((head, responded_at)) => {
                    let (pool, buffers) = (connector.pool.clone(), connector.buffers.clone());
                    let download = Http1Download::new(connection, self.origin.timeouts, pool, buffers);
                    return Ok((head, Download(Transfer::Http1(download)), responded_at));
                }
                Err(error) => error,
            };
            let try_error = try_error(error, reused, connection.upload.is_resendable());
            if !self.reconnects_after(&try_error) {
                return Err(try_error);
            }
            // If nothing was sent, further idle connections are tried. Otherwise the next attempt uses a new
            // connection.
            may_reuse = try_error.failed_try.progress == TryProgress::NothingSent;
            now = Instant::now();
        }
    }

    /// Prepares the upload: the head with this try's `Host`, and the body.
    fn begin(&mut self, upload: &mut Upload) {
        let mut output = std::mem::take(self.head_buffer);
        output.clear();
        (self.request.write_head)(&mut output.bytes, self.selected.host(self.request.host));
        let body = match self.request.body {
            RequestBody::Buffered(buffered_body) => {
                UploadBody::Buffered(buffered_body.iter().map(|piece| piece.len()).sum())
            }
            RequestBody::Length => UploadBody::Length,
            RequestBody::Chunked => UploadBody::Chunked,
        };
        upload.begin(output, body);
        if let Some(spooled) = self.spooled {
            upload.read_from(SpoolReader::new(Rc::clone(spooled)));
        }
    }

    async fn connect<B: BodySource>(
        &self,
        key: &ConnectionKey,
        source: &mut B,
    ) -> Result<Box<Http1Connection>, TryError> {
        let permit = self.permit().await?;
        let connecting = connect(&self.connector.tls, key, self.origin.connect_timeout);
        let stream = self.unless_disconnected(source, connecting).await??;
        Ok(Box::new(Http1Connection::new(key.clone(), stream, permit)))
    }

    /// Sends the request over a stream of a shared connection, and again if that ends before it has processed it.
    async fn run_http2<B: BodySource>(
        &mut self,
        http2: &Http2Request<'_>,
        source: &mut B,
    ) -> Result<(Box<ResponseHead>, Download, Instant), TryError> {
        let (key, mut connections) = (self.key(), 0);
        loop {
            connections += 1;
            let (lease, reused) = match self.connector.http2_pool.lease(&key) {
                Some(lease) if !lease.is_opening() => (lease, true),
                opening => {
                    let began = Instant::now();
                    let lease = Box::pin(self.wait_for_stream(&key, opening, http2.deadline(), source)).await;
                    self.connecting = Some((began.into_std(), Instant::now().into_std()));
                    (lease?, false)
                }
            };
            let (body, is_streamed) = match (self.spooled, self.request.body) {
                (Some(spooled), _) => (OutgoingBody::from_file(SpoolReader::new(Rc::clone(spooled))), false),
                (None, RequestBody::Buffered(slices)) => (OutgoingBody::whole(slices), false),
                (None, RequestBody::Length | RequestBody::Chunked) => (http2.streamed.take().unwrap_or_default(), true),
            };
            let request = (http2, self.selected.host(self.request.host), body);
            let StreamError { error, is_connection_gone, body } =
                match stream::exchange(lease, request, source, self.origin.timeouts, self.deadline).await {
                    Ok((head, download)) => return Ok((head, Download(Transfer::Http2(download)), Instant::now())),
                    Err(error) => error,
                };
            let is_blameless = reused || error.progress == TryProgress::NothingSent;
            let may_reconnect = is_connection_gone && is_blameless && connections < HTTP2_CONNECTIONS_MAX;
            let try_error = try_error(error, may_reconnect, !is_streamed || body.is_some());
            http2.streamed.set(body);
            if !self.reconnects_after(&try_error) {
                return Err(try_error);
            }
        }
    }

    /// Waits for a place on an HTTP/2 connection that is being opened, and starts to open one if all are full.
    async fn wait_for_stream<B: BodySource>(
        &self,
        key: &ConnectionKey,
        mut lease: Option<StreamLease>,
        call_deadline: Option<Instant>,
        source: &mut B,
    ) -> Result<StreamLease, TryError> {
        let (pool, timeout) = (&self.connector.http2_pool, self.origin.connect_timeout);
        let until = call_deadline.into_iter().fold(Instant::now() + timeout, Instant::min);
        loop {
            let waiting = match lease {
                Some(lease) => lease,
                None => pool.open(key, timeout, self.permit().await?, Arc::clone(&self.connector.window_budget)),
            };
            let opened = self.unless_disconnected(source, timeout_at(until, waiting.opened())).await?;
            match opened.map_err(|_| ConnectError::timed_out())?? {
                Some(lease) => return Ok(lease),
                None => lease = pool.lease(key),
            }
        }
    }

    fn key(&self) -> ConnectionKey {
        ConnectionKey { address: self.selected.address, tls: self.selected.target.tls_parameters(self.request.host) }
    }

    /// Whether the request is sent to the same address again, over another connection.
    fn reconnects_after(&self, error: &TryError) -> bool {
        error.client_fault.is_none()
            && decide_retry(self.request.method, error.resendable, error.failed_try, 0) == RetryDecision::Reconnect
    }

    async fn permit(&self) -> Result<UpstreamPermit, TryError> {
        let reason = "too many upstream connections: raise the limit of open files (ulimit -n)";
        self.connector.permit().await.ok_or_else(|| TryError::unconnected(reason.into(), false, None))
    }

    /// Waits for a connection, or until a client that has sent its whole request disconnects.
    async fn unless_disconnected<B: BodySource, T>(
        &self,
        source: &mut B,
        connecting: impl Future<Output = T>,
    ) -> Result<T, TryError> {
        let mut connecting = pin!(connecting);
        let is_buffered = self.spooled.is_some() || matches!(self.request.body, RequestBody::Buffered(_));
        let connected = poll_fn(|cx| {
            if is_buffered && source.poll_disconnect(cx).is_ready() {
                let fault = Some(ClientFault::Disconnected);
                return Poll::Ready(Err(TryError::unconnected("the client disconnected".into(), false, fault)));
            }
            connecting.as_mut().poll(cx).map(Ok)
        });
        connected.await
    }
}

impl TryError {
    /// Returns the error of a try that got no connection.
    fn unconnected(reason: Cow<'static, str>, timeout: bool, client_fault: Option<ClientFault>) -> Self {
        let failed_try = FailedTry { progress: TryProgress::NothingSent, timeout, reused: false };
        Self { failed_try, resendable: true, reason, client_fault }
    }
}

impl From<ConnectError> for TryError {
    fn from(error: ConnectError) -> Self {
        Self::unconnected(error.reason.into(), error.timeout, None)
    }
}

fn try_error(error: ExchangeError, reused: bool, resendable: bool) -> TryError {
    let failed_try = FailedTry { progress: error.progress, timeout: error.timeout, reused };
    TryError { failed_try, resendable, reason: error.reason, client_fault: error.client_fault }
}
