//! An HTTP/1 connection to an upstream. It serves one exchange at a time and is polled by the client connection's task.

use std::borrow::Cow;
use std::cell::RefCell;
use std::hint::cold_path;
use std::io;
use std::pin::Pin;
use std::rc::Weak;
use std::task::{Context, Poll};

use http::{StatusCode, Version};
use tidegate_core::http1::ParsedHead;
use tidegate_core::http1::body::{BodyDecoder, Slices};
use tidegate_core::http1::fields::has_member;
use tidegate_core::http1::hot_name::HotName;
use tidegate_core::http1::response::ResponseHead;
use tokio::time::Instant;

use crate::header_names::{KEEP_ALIVE, UPGRADE};
use crate::io::buffer::{Buffer, BufferPool};
use crate::io::deadline::Deadline;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::failure::ExchangeError;
use crate::upstream::keepalive::server_pool::{FirstResponse, ResponseTimes, ServerPool};
use crate::upstream::keepalive::spares::is_blocked_by_silence;
use crate::upstream::keepalive::strain::AnswerSummary;
use crate::upstream::keepalive::times::announced_time;
use crate::upstream::origin::IoTimeouts;
use crate::upstream::retry::failed_try::TryProgress;
use crate::upstream::stream::UpstreamStream;
use crate::upstream::upload::{Upload, UploadFault};

/// Initial size in bytes of the read buffer; enough for most response heads and the start of the body.
pub(super) const READ_BYTES: usize = 8 * 1024;
/// Maximum number of interim responses (1xx) to one request. An upstream that sends more is treated as faulty.
const INTERIM_RESPONSES_MAX: usize = 64;

/// The pool to which a connection returns.
pub(super) type ConnectionHome = Weak<RefCell<Http1Pool>>;
pub(super) type Http1Pool = ServerPool<Box<Http1Connection>, UpstreamStream>;

/// A connection to an upstream, with the state of its current exchange.
pub struct Http1Connection {
    pub(super) home: ConnectionHome,
    /// Number of requests sent over the connection.
    requests: u64,
    pub(super) stream: UpstreamStream,
    /// Bytes that were read and not consumed.
    input: Buffer,
    /// The current request.
    pub(super) upload: Upload,
    /// The body of the current response.
    pub(super) body: BodyDecoder,
    /// Whether the upstream keeps the connection open after the current exchange.
    keep_alive: bool,
    /// Arrival of the head of the current response.
    responded_at: Instant,
    /// Whether a part of the response arrived later than its head.
    pub(super) has_read_body: bool,
    /// Counts the connection towards the maximum number of upstream connections.
    permit: UpstreamPermit,
    /// Whether the server may be far enough for spares. Only then does the pool need the times of answers.
    is_far: bool,
}

/// Limits and options of one try.
pub(super) struct TryLimits<'a> {
    pub(super) timeouts: IoTimeouts,
    /// Maximum length of a response's head in bytes.
    pub(super) head_bytes: usize,
    pub(super) buffers: &'a BufferPool,
    /// Whether the request asks for a protocol switch, so that a 101 response is valid.
    pub(super) wants_upgrade: bool,
}

/// Why `poll_exchange` failed.
enum ExchangeFailure {
    Client(ClientFault),
    Timeout,
    Broken(Cow<'static, str>),
}

/// Progress of the current exchange.
struct Progress {
    /// Whether a byte of the response was received.
    response_started: bool,
    /// Number of interim responses received.
    interim_responses: usize,
    /// Time at which bytes were last sent or received. Timeouts run from here.
    last_transfer_at: Instant,
}

impl Http1Connection {
    pub(super) fn new(home: ConnectionHome, stream: UpstreamStream, permit: UpstreamPermit, is_far: bool) -> Self {
        Self {
            home,
            requests: 0,
            stream,
            input: Buffer::default(),
            upload: Upload::default(),
            body: BodyDecoder::default(),
            keep_alive: false,
            responded_at: Instant::now(),
            has_read_body: false,
            permit,
            is_far,
        }
    }

    /// Returns the times of the response, which has just ended.
    pub(super) fn response_times(&self) -> ResponseTimes {
        let began = self.responded_at.into_std();
        ResponseTimes { began, ended: if self.has_read_body { Instant::now().into_std() } else { began } }
    }

    /// Returns the number of requests sent over the connection.
    pub(super) fn requests(&self) -> u64 {
        self.requests
    }

    /// Sends the request in `upload` and receives the head of the response. Returns the head and the time at which its
    /// last byte arrived. A streamed request body may still be in progress then.
    pub(super) async fn exchange<B: BodySource>(
        &mut self,
        buffered_body: &[&[u8]],
        source: &mut B,
        limits: &TryLimits<'_>,
        deadline: &mut Deadline,
        now: Instant,
    ) -> Result<(Box<ResponseHead>, Instant), ExchangeError> {
        self.requests += 1;
        self.keep_alive = false;
        self.body = BodyDecoder::default();
        let mut progress = Progress { response_started: false, interim_responses: 0, last_transfer_at: now };
        let outcome = std::future::poll_fn(|cx| {
            self.poll_exchange(cx, &mut progress, buffered_body, &mut *source, limits, deadline)
        });
        let ended = match outcome.await {
            Ok(head) => {
                self.keep_alive = keeps_alive(&head);
                self.has_read_body = false;
                self.responded_at = progress.last_transfer_at;
                if self.requests == 1 {
                    self.report_first_response(&head);
                }
                if self.is_far {
                    self.report_answer(now, Some(head.status), self.responded_at);
                }
                return Ok((head, progress.last_transfer_at));
            }
            Err(ended) => ended,
        };
        cold_path();
        if self.is_far {
            self.report_answer(now, None, Instant::now());
        }
        let progress = match (progress.response_started, self.upload.has_sent()) {
            (true, _) => TryProgress::ResponseStarted,
            (false, true) => TryProgress::RequestSent,
            (false, false) => TryProgress::NothingSent,
        };
        let failed = |reason, timeout, client_fault| ExchangeError { reason, timeout, progress, client_fault };
        Err(match ended {
            ExchangeFailure::Timeout => failed("read or write timeout".into(), true, None),
            ExchangeFailure::Broken(reason) => failed(reason, false, None),
            ExchangeFailure::Client(fault) => failed("the client's request failed".into(), false, Some(fault)),
        })
    }

    /// Shows the pool how long a request has waited, and for which status.
    #[cold]
    fn report_answer(&self, sent_at: Instant, status: Option<StatusCode>, now: Instant) {
        if let Some(pool) = self.home.upgrade() {
            pool.borrow_mut().answered(AnswerSummary::of(sent_at.into_std(), status.map(u16::from), now.into_std()));
        }
    }

    /// Shows the pool whether the server keeps connections, and for how long.
    #[cold]
    fn report_first_response(&self, head: &ResponseHead) {
        let response = FirstResponse {
            is_kept: self.keep_alive,
            announced: head.fields().values(&KEEP_ALIVE.header).filter_map(announced_time).min(),
            is_blocked_by_silence: head.fields().first(&http::header::SERVER).is_some_and(is_blocked_by_silence),
        };
        if let Some(pool) = self.home.upgrade() {
            pool.borrow_mut().first_response(response, self.responded_at.into_std());
        }
    }

    /// Sends and receives as much as possible. Ready with the head of the final response or the cause of a failure.
    fn poll_exchange<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        progress: &mut Progress,
        buffered_body: &[&[u8]],
        source: &mut B,
        limits: &TryLimits<'_>,
        deadline: &mut Deadline,
    ) -> Poll<Result<Box<ResponseHead>, ExchangeFailure>> {
        // `None`: the request was sent. Otherwise: whether sending waits for the client's body.
        let sending = match self.upload.poll(cx, &mut self.stream, buffered_body, source) {
            Poll::Ready(Err(UploadFault::Client(fault))) => return Poll::Ready(Err(ExchangeFailure::Client(fault))),
            // The upstream accepts no more data, but it may have sent a response.
            Poll::Ready(Ok(()) | Err(UploadFault::Upstream)) => {
                limits.buffers.reclaim_output(&mut self.upload.output);
                None
            }
            Poll::Pending => Some(self.upload.waits_for_client()),
        };
        if let Some(last_transfer_at) = self.upload.take_last_write_at() {
            progress.last_transfer_at = last_transfer_at;
        }
        loop {
            let parsed = self.parse(progress, limits, |interim| source.pass_interim(cx, interim));
            if let Some(head) = parsed.map_err(|reason| ExchangeFailure::Broken(reason.into()))? {
                return Poll::Ready(Ok(head));
            }
            match self.poll_read_more(cx, READ_BYTES, limits.buffers) {
                Poll::Ready(Ok(1..)) => (progress.response_started, progress.last_transfer_at) = (true, Instant::now()),
                Poll::Ready(Ok(0)) => {
                    cold_path();
                    let reason = self.upload.error().unwrap_or_else(|| "connection closed".into());
                    return Poll::Ready(Err(ExchangeFailure::Broken(reason)));
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(ExchangeFailure::Broken(error.to_string().into()))),
                Poll::Pending => break,
            }
        }
        limits.buffers.reclaim(&mut self.input);
        if sending.is_some() || self.buffer_bytes() > READ_BYTES {
            source.report_upstream_buffer(self.buffer_bytes());
        }
        deadline.set(match sending {
            // While the next part of the request body is missing, the client's timeout applies, not the upstream's.
            Some(true) => source.fails_at(),
            Some(false) => progress.last_transfer_at + limits.timeouts.write,
            None => progress.last_transfer_at + limits.timeouts.read,
        });
        if sending.is_none() && source.poll_disconnect(cx).is_ready() {
            return Poll::Ready(Err(ExchangeFailure::Client(ClientFault::Disconnected)));
        }
        deadline.poll(cx).map(|()| {
            Err(match sending {
                Some(true) => ExchangeFailure::Client(ClientFault::Timeout),
                _ => ExchangeFailure::Timeout,
            })
        })
    }

    /// Returns the response's head if it was received completely. Interim responses go to `on_interim`.
    #[inline(always)]
    fn parse(
        &mut self,
        progress: &mut Progress,
        limits: &TryLimits<'_>,
        mut on_interim: impl FnMut(&ResponseHead),
    ) -> Result<Option<Box<ResponseHead>>, &'static str> {
        while !self.input.is_empty() {
            let mut head = limits.buffers.take_head();
            match head.parse_lazily(self.input.filled()) {
                ParsedHead::Complete(length) if length > limits.head_bytes => return Err("response head too large"),
                ParsedHead::Complete(length) => {
                    self.input.consume(length);
                    if head.status == StatusCode::SWITCHING_PROTOCOLS {
                        cold_path();
                        let is_asked = limits.wants_upgrade && !switches_to_other_protocol(&head);
                        return is_asked.then_some(Some(head)).ok_or("unexpected protocol switch");
                    }
                    if !head.status.is_informational() {
                        return Ok(Some(head));
                    }
                    cold_path();
                    on_interim(&head);
                    limits.buffers.put_head(head);
                    progress.interim_responses += 1;
                    if progress.interim_responses > INTERIM_RESPONSES_MAX {
                        return Err("too many interim responses");
                    }
                }
                ParsedHead::Invalid(invalid) => return Err(invalid.reason()),
                ParsedHead::Partial if self.input.len() >= limits.head_bytes => return Err("response head too large"),
                ParsedHead::Partial => {
                    cold_path();
                    limits.buffers.put_head(head);
                    if self.input.is_full() {
                        let size = (2 * self.input.len()).min(limits.head_bytes);
                        limits.buffers.make_room(&mut self.input, size);
                    }
                    break;
                }
            }
        }
        Ok(None)
    }

    /// Reads once into the buffer, which is first enlarged to `size` bytes if memory allows. Returns 0 if the upstream
    /// closed the connection.
    #[inline(always)]
    pub(super) fn poll_read_more(
        &mut self,
        cx: &mut Context<'_>,
        size: usize,
        buffers: &BufferPool,
    ) -> Poll<io::Result<usize>> {
        buffers.make_room_for_body(&mut self.input, size);
        self.input.poll_fill(cx, Pin::new(&mut self.stream))
    }

    /// Gives up the memory that holds no data. Call it before a wait.
    pub(super) fn fit_buffers(&mut self, buffers: &BufferPool) {
        buffers.fit(&mut self.input);
        if self.upload.is_finished() {
            buffers.reclaim_output(&mut self.upload.output);
        }
    }

    /// Returns the size of the read buffer in bytes.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.input.capacity()
    }

    /// Whether the last read filled the buffer.
    pub(super) fn is_full(&self) -> bool {
        self.input.is_full()
    }

    /// Decodes the received part of the body. Returns the number of bytes of data that are ready. The error is the
    /// reason, for logs.
    pub(super) fn decode(&mut self) -> Result<usize, &'static str> {
        self.body.decode(self.input.filled())?;
        if self.body.ready() == 0 {
            let framing = self.body.consume(0);
            self.input.consume(framing);
        }
        Ok(self.body.ready())
    }

    /// Appends the decoded data to `into`.
    pub(super) fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        self.body.slices(self.input.filled(), into);
    }

    /// Removes `length` bytes of decoded data.
    pub(super) fn consume(&mut self, length: usize) {
        let dropped = self.body.consume(length);
        self.input.consume(dropped);
    }

    /// Whether another request can be sent after this exchange: the upstream keeps the connection open, and no
    /// unexpected bytes were received.
    pub(super) fn is_reusable(&self) -> bool {
        self.keep_alive && self.input.is_empty()
    }

    /// Returns the buffers to the pool while the connection is idle.
    #[inline(always)]
    pub(super) fn release_buffers(&mut self, buffers: &BufferPool) {
        buffers.reclaim(&mut self.input);
        buffers.reclaim_output(&mut self.upload.output);
    }

    /// Whether an idle connection can still be used.
    ///
    /// No bytes are expected on an idle connection. If the upstream closed it or sent anything, the connection is
    /// unusable. The task that used the connection last stays registered with the socket and may be woken once without
    /// need.
    #[inline(always)]
    pub(super) fn is_open(&mut self) -> bool {
        self.stream.is_silent()
    }

    /// Returns the stream after a protocol switch, the bytes that were already read from it, and the permission to keep
    /// it open.
    pub(super) fn into_parts(self: Box<Self>) -> (UpstreamStream, Buffer, UpstreamPermit) {
        let this = *self;
        (this.stream, this.input, this.permit)
    }
}

/// Whether a 101 response names a protocol other than WebSocket, the only one that the gateway asks for.
fn switches_to_other_protocol(head: &ResponseHead) -> bool {
    let mut protocols = head.fields().values(&UPGRADE.header);
    protocols.any(|protocol| !protocol.eq_ignore_ascii_case(b"websocket"))
}

/// Whether the upstream keeps the connection open after this response.
#[inline(always)]
fn keeps_alive(head: &ResponseHead) -> bool {
    if !head.fields().has_hot(HotName::CONNECTION) {
        return head.version > Version::HTTP_10;
    }
    let has_option = |option| head.fields().values(&http::header::CONNECTION).any(|value| has_member(value, option));
    if head.version > Version::HTTP_10 { !has_option(b"close") } else { has_option(b"keep-alive") }
}
