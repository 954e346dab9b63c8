//! One try to send a request to one address, over an existing or a new connection, by HTTP/1.1 or HTTP/2.

use std::borrow::Cow;
use std::cell::Cell;
use std::future::poll_fn;
use std::hint::cold_path;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use http::{HeaderValue, Method};
use tidegate_core::http1::response::ResponseHead;
use tidegate_snapshot::affinity::TargetKey;
use tokio::time::{Instant, sleep, timeout_at};

use crate::io::deadline::Deadline;
use crate::io::write_buffer::WriteBuffer;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connect::{ConnectError, open_kept, within};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::download::{Download, Transfer};
use crate::upstream::failure::ExchangeError;
use crate::upstream::http1::{ConnectionHome, Http1Connection, TryLimits};
use crate::upstream::http1_download::Http1Download;
use crate::upstream::http2::connection::StreamLease;
use crate::upstream::http2::request::Http2Request;
use crate::upstream::http2::stream::{self, StreamError};
use crate::upstream::http2::upload::OutgoingBody;
use crate::upstream::keepalive::recipe::ServerUse;
use crate::upstream::origin::{Origin, SelectedTarget};
use crate::upstream::pool::PoolOffer;
use crate::upstream::received_body::ReceivedBody;
use crate::upstream::retry::failed_try::{FailedTry, TryProgress};
use crate::upstream::retry::request::RequestRetries;
use crate::upstream::upload::{Upload, UploadBody};

/// Maximum number of HTTP/2 connections that one try uses.
const HTTP2_CONNECTIONS_MAX: u32 = 20;
/// Maximum number of those connections that break, or leave out even their first request.
const HTTP2_LOSSES_MAX: u32 = 3;
/// Interval at which a waiting try looks whether its address has gone silent.
const SILENCE_POLL: Duration = Duration::from_millis(250);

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

/// One try to send the request to one address.
pub(super) struct Attempt<'a, 'r, W> {
    pub connector: &'a UpstreamConnector,
    pub origin: &'a Origin,
    pub request: &'a UpstreamRequest<'r, W>,
    pub received: Option<&'a dyn ReceivedBody>,
    pub selected: SelectedTarget<'a>,
    pub usage: ServerUse<'a>,
    pub retries: &'a RequestRetries<'a>,
    pub deadline: &'a mut Deadline,
    /// Shortens the origin's time limit for connecting.
    pub connect_timeout: Option<&'a Duration>,
    /// Whether a part of the request may have been sent.
    pub has_sent: &'a Cell<bool>,
    /// See `CauseNotes::is_under_way`.
    pub is_under_way: &'a Cell<bool>,
    /// Start and end of the last opening of a connection.
    pub connecting: Option<(std::time::Instant, std::time::Instant)>,
}

/// Why a try got no response.
pub(super) struct TryError {
    pub failed_try: FailedTry,
    pub reason: Cow<'static, str>,
    /// Set if the client caused the failure; then no other try follows.
    pub client_fault: Option<ClientFault>,
}

impl<W: Fn(&mut Vec<u8>, &HeaderValue)> Attempt<'_, '_, W> {
    /// Runs the try, but gives it up when `should_leave` returns true and the request can be sent to another address.
    pub async fn run_until<B: BodySource>(
        &mut self,
        http2: Option<&Http2Request<'_>>,
        source: &mut B,
        should_leave: &dyn Fn() -> bool,
    ) -> Result<(Box<ResponseHead>, Download, Instant), TryError> {
        let retries = self.retries;
        let has_sent = self.has_sent;
        let is_whole = self.has_whole_body();
        let began = Instant::now();
        let run = async {
            match http2 {
                None => self.run_http1(source, began).await,
                Some(http2) => Box::pin(self.run_http2(http2, source)).await,
            }
        };
        let left = async {
            loop {
                sleep(SILENCE_POLL).await;
                let progress = if has_sent.get() { TryProgress::RequestSent } else { TryProgress::NothingSent };
                let failed_try = FailedTry::unanswered(progress, true, is_whole || !has_sent.get());
                if retries.allows(failed_try, Instant::now().into_std()) && should_leave() {
                    break TryError { failed_try, reason: "the address has gone silent".into(), client_fault: None };
                }
            }
        };
        let error = tokio::select! {
            biased;
            outcome = run => return outcome,
            error = left => error,
        };
        if !has_sent.get() {
            self.connecting = Some((began.into_std(), Instant::now().into_std()));
        }
        Err(error)
    }

    /// Sends the request over an idle connection, or over a new one if none is idle or the idle one was closed by the
    /// upstream.
    pub async fn run_http1<B: BodySource>(
        &mut self,
        source: &mut B,
        now: Instant,
    ) -> Result<(Box<ResponseHead>, Download, Instant), TryError> {
        let connector = self.connector;
        let key = self.key();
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
        let mut may_reuse = true;
        let mut now = now;
        loop {
            let (mut connection, idle_spell) = match connector.pool.take(&key, self.usage, may_reuse, now.into_std()) {
                PoolOffer::Idle(connection, spell) => (connection, Some(spell)),
                PoolOffer::Nothing(home) => {
                    cold_path();
                    // Boxed, because this future is rarely needed: usually there is an idle connection. Unboxed, it
                    // would enlarge the future of every exchange.
                    let began = Instant::now();
                    let connection = Box::pin(self.connect(&key, home, source)).await;
                    now = Instant::now();
                    self.connecting = Some((began.into_std(), now.into_std()));
                    (connection?, None)
                }
            };
            self.begin(&mut connection.upload);
            let outcome = connection.exchange(buffered_body, source, &limits, self.deadline, now).await;
            let error = match outcome {
                Ok((head, responded_at)) => {
                    let pool = connector.pool.clone();
                    let buffers = connector.buffers.clone();
                    let download = Http1Download::new(connection, self.origin.timeouts, pool, buffers);
                    return Ok((head, Download(Transfer::Http1(download)), responded_at));
                }
                Err(error) => error,
            };
            cold_path();
            self.is_under_way.set(error.is_abandoned());
            let is_lost =
                error.progress != TryProgress::ResponseStarted && !error.timeout && error.client_fault.is_none();
            if let Some((spell, pool)) = idle_spell.filter(|_| is_lost).zip(connection.home.upgrade()) {
                pool.borrow_mut().lost_request(spell, now.into_std(), Instant::now().into_std());
            }
            let try_error = try_error(error, connection.upload.is_resendable());
            if idle_spell.is_none() || !self.reconnects_after(&try_error) {
                return Err(try_error);
            }
            // If nothing was sent, further idle connections are tried. Otherwise the next attempt uses a new
            // connection.
            may_reuse = !try_error.failed_try.was_sent();
            now = Instant::now();
        }
    }

    /// Prepares the upload: the head with this try's `Host`, and the body.
    fn begin(&mut self, upload: &mut Upload) {
        self.has_sent.set(true);
        self.is_under_way.set(true);
        let mut output = WriteBuffer::default();
        self.connector.buffers.equip_output(&mut output);
        (self.request.write_head)(&mut output.bytes, self.selected.host(self.request.host));
        let body = match self.request.body {
            RequestBody::Buffered(buffered_body) => {
                UploadBody::Buffered(buffered_body.iter().map(|piece| piece.len()).sum())
            }
            RequestBody::Length => UploadBody::Length,
            RequestBody::Chunked => UploadBody::Chunked,
        };
        upload.begin(output, body);
        if let Some(received) = self.received {
            upload.read_from(received.reader());
        }
    }

    async fn connect<B: BodySource>(
        &self,
        key: &ConnectionKey,
        home: ConnectionHome,
        source: &mut B,
    ) -> Result<Box<Http1Connection>, TryError> {
        let permit = self.permit().await?;
        let connecting = within(self.connect_timeout(), open_kept(&self.connector.tls, key, None));
        let (stream, time) = self.unless_disconnected(source, connecting).await??;
        if let Some(pool) = home.upgrade() {
            pool.borrow_mut().connected(time, Instant::now().into_std());
        }
        Ok(Box::new(Http1Connection::new(home, stream, permit, time.is_long())))
    }

    /// Sends the request over a stream of a shared connection, and again if that ends before it has processed it.
    ///
    /// Servers end a connection after a number of requests that they do not announce, and leave out the later ones.
    /// That is no failure. Such a request next takes a connection with at most half as many requests before it, so it
    /// is the first one after a few rounds, however many compete.
    pub async fn run_http2<B: BodySource>(
        &mut self,
        http2: &Http2Request<'_>,
        source: &mut B,
    ) -> Result<(Box<ResponseHead>, Download, Instant), TryError> {
        let key = self.key();
        let mut connections = 0;
        let mut losses = 0;
        let mut position_max = u64::MAX;
        loop {
            connections += 1;
            let (lease, reused) = match self.connector.http2_pool.lease(&key, position_max) {
                Some(lease) if !lease.is_opening() => (lease, true),
                opening => {
                    let began = Instant::now();
                    let lease =
                        Box::pin(self.wait_for_stream((&key, position_max), opening, http2.deadline(), source)).await;
                    self.connecting = Some((began.into_std(), Instant::now().into_std()));
                    (lease?, false)
                }
            };
            let wait = self.connector.http2_pool.record_request(&lease, self.usage, reused);
            self.has_sent.set(true);
            self.is_under_way.set(true);
            let is_streamed = !self.has_whole_body();
            let mut body = match self.request.body {
                RequestBody::Buffered(slices) => OutgoingBody::whole(slices),
                RequestBody::Length | RequestBody::Chunked if is_streamed => http2.streamed.take().unwrap_or_default(),
                RequestBody::Length | RequestBody::Chunked => OutgoingBody::default(),
            };
            if let Some(received) = self.received {
                body = body.beginning_with(received.reader());
            }
            let request = (http2, self.selected.host(self.request.host), body);
            let position = lease.take_position();
            let outcome = stream::exchange(lease, request, source, self.origin.timeouts, self.deadline).await;
            let now = Instant::now();
            wait.end(outcome.as_ref().ok().map(|(head, _)| head.status.as_u16()), now.into_std());
            let StreamError { error, is_connection_gone, body } = match outcome {
                Ok((head, download)) => return Ok((head, Download(Transfer::Http2(download)), now)),
                Err(error) => error,
            };
            self.is_under_way.set(error.is_abandoned());
            let is_left_out = error.progress == TryProgress::NothingSent;
            if is_left_out && position > 0 {
                position_max = position / 2;
            } else {
                losses += 1;
            }
            let has_rounds_left = connections < HTTP2_CONNECTIONS_MAX && losses < HTTP2_LOSSES_MAX;
            let may_reconnect = is_connection_gone && (reused || is_left_out) && has_rounds_left;
            let try_error = try_error(error, !is_streamed || body.is_some());
            http2.streamed.set(body);
            if !may_reconnect || !self.reconnects_after(&try_error) {
                return Err(try_error);
            }
        }
    }

    /// Waits until an HTTP/2 connection can take another stream. Opens a new connection if all are full.
    async fn wait_for_stream<B: BodySource>(
        &self,
        (key, position_max): (&ConnectionKey, u64),
        mut lease: Option<StreamLease>,
        call_deadline: Option<Instant>,
        source: &mut B,
    ) -> Result<StreamLease, TryError> {
        let pool = &self.connector.http2_pool;
        let timeout = self.connect_timeout();
        let until = call_deadline.into_iter().fold(Instant::now() + timeout, Instant::min);
        loop {
            let waiting = match lease {
                Some(lease) => lease,
                None => pool.open(key, timeout, self.permit().await?, Arc::clone(&self.connector.window_budget)),
            };
            let opened = self.unless_disconnected(source, timeout_at(until, waiting.opened())).await?;
            match opened.map_err(|_| ConnectError::timed_out())?? {
                Some(lease) => return Ok(lease),
                None => lease = pool.lease(key, position_max),
            }
        }
    }

    fn connect_timeout(&self) -> Duration {
        let usual = self.origin.connect_timeout_at(&self.selected.target, &self.connector.names, self.retries);
        self.connect_timeout.map_or(usual, |timeout| usual.min(*timeout))
    }

    pub fn has_whole_body(&self) -> bool {
        self.received.is_some_and(|body| body.is_whole()) || matches!(self.request.body, RequestBody::Buffered(_))
    }

    #[inline(always)]
    fn key(&self) -> ConnectionKey {
        ConnectionKey { address: self.selected.address, tls: self.selected.target.tls_parameters(self.request.host) }
    }

    /// Whether the request is sent to the same address again, over another connection.
    fn reconnects_after(&self, error: &TryError) -> bool {
        error.client_fault.is_none()
            && self.retries.reconnects_after(error.failed_try, &self.connector.traffic, Instant::now().into_std())
    }

    async fn permit(&self) -> Result<UpstreamPermit, TryError> {
        let reason = "too many upstream connections: add nodes, or raise the limit of open files";
        self.connector.permit().await.ok_or_else(|| TryError::unconnected(reason.into(), false, None))
    }

    /// Waits for a connection, or until a client that has sent its whole request disconnects.
    async fn unless_disconnected<B: BodySource, T>(
        &self,
        source: &mut B,
        connecting: impl Future<Output = T>,
    ) -> Result<T, TryError> {
        let mut connecting = pin!(connecting);
        let is_buffered = self.has_whole_body();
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
        Self { failed_try: FailedTry::unconnected(timeout), reason, client_fault }
    }
}

impl From<ConnectError> for TryError {
    fn from(error: ConnectError) -> Self {
        Self::unconnected(error.reason.into(), error.timeout, None)
    }
}

fn try_error(error: ExchangeError, is_resendable: bool) -> TryError {
    let failed_try = FailedTry::unanswered(error.progress, error.timeout, is_resendable);
    TryError { failed_try, reason: error.reason, client_fault: error.client_fault }
}
