//! Sends the body of a response to an HTTP/2 client.
//!
//! Data is read from the upstream only while little of the connection's earlier data is unsent, and stays in the
//! upstream connection's buffer until the client accepts it. So a client that accepts nothing costs one buffer per
//! stream, and slows its upstreams unless the response is buffered.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, SendStream};
use tidegate_core::http1::body::Slices;

use crate::client::http2::activity::BusyGuard;
use crate::client::http2::connection::Http2Connection;
use crate::client::http2::memory::UnsentData;
use crate::client::http2::request_body::Http2RequestBody;
use crate::client::recall::BodyRecall;
use crate::exchange::buffering::RunAhead;
use crate::exchange::quiet_response::QuietResponse;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::hint::rarely;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::failure::ResponseFault;

/// Maximum payload of one DATA frame in bytes; the initial limit of HTTP/2 (RFC 9113 §6.5.2).
const FRAME_BYTES_MAX: usize = 16 * 1024;

/// The transfer of one body. It owns the exchange's record, so the exchange ends when the transfer is dropped.
pub(super) struct ResponseTransfer {
    body: ResponseBody,
    record: ExchangeRecord,
    /// The rest of the request's body, which may still be in transfer to the upstream.
    source: Http2RequestBody,
    deadline: Deadline,
    connection: Rc<Http2Connection>,
    /// Set while the body waits for the upstream.
    busy: Option<BusyGuard>,
    recall: BodyRecall,
    quiet: QuietResponse,
    run_ahead: RunAhead,
}

/// Why a transfer ended.
enum TransferEnd {
    Complete,
    /// The client has reset the stream or closed the connection.
    ClientGone,
    /// The upstream failed or the exchange is recalled or shed, so the response is incomplete.
    Incomplete,
}

impl ResponseTransfer {
    /// `source`: the rest of the request's body.
    pub(super) fn new(
        body: ResponseBody,
        record: ExchangeRecord,
        mut source: Http2RequestBody,
        connection: Rc<Http2Connection>,
    ) -> Self {
        // The transfer may have to wait for its turn, while further responses are made.
        if rarely(body.is_given_whole()) {
            source.report_upstream_buffer(body.buffer_bytes());
        }
        Self {
            body,
            record,
            source,
            deadline: Deadline::default(),
            connection,
            busy: None,
            recall: BodyRecall::default(),
            quiet: QuietResponse::default(),
            run_ahead: RunAhead::default(),
        }
    }

    /// Whether the response has no body, so that its head ends the stream.
    pub(super) fn is_empty(&self) -> bool {
        self.body.remaining() == Some(0)
    }

    /// Sends the body after the head of the response, and ends the exchange. Returns the rest of the request's body if
    /// the response is complete.
    pub(super) async fn run(mut self: Box<Self>, mut stream: SendStream<UnsentData>) -> Option<Http2RequestBody> {
        let end = if self.is_empty() { TransferEnd::Complete } else { poll_fn(|cx| self.poll(cx, &mut stream)).await };
        self.record.is_complete = matches!(end, TransferEnd::Complete);
        self.record.end_body(&self.body);
        match end {
            TransferEnd::Complete => return Some(self.source),
            TransferEnd::ClientGone => {}
            TransferEnd::Incomplete => {
                // A reset discards frames that were not sent. Yielding lets the connection's task send them first.
                tokio::task::yield_now().await;
                stream.send_reset(Reason::INTERNAL_ERROR);
            }
        }
        None
    }

    fn poll(&mut self, cx: &mut Context<'_>, stream: &mut SendStream<UnsentData>) -> Poll<TransferEnd> {
        let polled = self.poll_transfer(cx, stream);
        if polled.is_ready() {
            return polled;
        }
        if self.recall.poll(cx, &self.record, &self.body).is_ready() {
            return Poll::Ready(TransferEnd::Incomplete);
        }
        if self.body.ready() > 0 || self.connection.memory.poll_send_room(cx).is_pending() {
            self.run_ahead.client_blocks(cx, &mut self.record, &mut self.body, &mut self.source);
        }
        self.body.keep_moving(cx, &mut self.source);
        self.source.report_upstream_buffer(self.body.buffer_bytes());
        if self.record.should_drop_customers() {
            self.record.drop_customers();
        }
        let awaited = self.body.awaited().filter(|_| self.busy.is_some());
        if self.quiet.poll_shed(cx, &self.record, awaited).is_ready() {
            return Poll::Ready(TransferEnd::Incomplete);
        }
        stream.poll_reset(cx).map(|_| TransferEnd::ClientGone)
    }

    fn poll_transfer(&mut self, cx: &mut Context<'_>, stream: &mut SendStream<UnsentData>) -> Poll<TransferEnd> {
        loop {
            if self.body.ready() == 0 {
                ready!(self.connection.memory.poll_send_room(cx));
                if let Err(end) = ready!(self.poll_body(cx)) {
                    return Poll::Ready(end);
                }
            }
            let length = self.body.ready().min(FRAME_BYTES_MAX);
            if length == 0 {
                return Poll::Ready(self.send_end(stream));
            }
            // Capacity is reserved only for data that is ready. Otherwise a stream that waits for its upstream could
            // hold the connection's whole window.
            stream.reserve_capacity(length);
            while stream.capacity() == 0 {
                if !matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {
                    return Poll::Ready(TransferEnd::ClientGone);
                }
            }
            let data = self.take_data(length.min(stream.capacity()));
            let is_last = self.body.remaining() == Some(0);
            if stream.send_data(self.connection.memory.unsent(data), is_last).is_err() {
                return Poll::Ready(TransferEnd::ClientGone);
            }
            if is_last {
                return Poll::Ready(TransferEnd::Complete);
            }
        }
    }

    /// Waits for data from the upstream or the end of the body.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), TransferEnd>> {
        let polled = self.body.poll_data(cx, &mut self.source, &mut self.deadline);
        self.record.request_body_bytes = self.source.received_bytes();
        match (polled.is_pending(), &self.busy) {
            (true, None) => self.busy = Some(BusyGuard::new(&self.connection.activity)),
            (false, _) => self.busy = None,
            (true, Some(_)) => {}
        }
        polled.map_err(|fault| {
            if fault == ResponseFault::Client(ClientFault::Disconnected) {
                return TransferEnd::ClientGone;
            }
            self.record.body_failed(&fault);
            TransferEnd::Incomplete
        })
    }

    /// Takes at most `length` bytes of the data that is ready.
    fn take_data(&mut self, length: usize) -> Bytes {
        let mut slices = Slices::new();
        self.body.slices(&mut slices);
        let first = slices.first().copied().unwrap_or_default();
        let data = Bytes::copy_from_slice(&first[..first.len().min(length)]);
        drop(slices);
        self.body.consume(data.len());
        self.record.add_response_bytes(data.len());
        self.connection.activity.record_progress();
        data
    }

    /// Ends the stream with the trailers, or with an empty frame.
    fn send_end(&mut self, stream: &mut SendStream<UnsentData>) -> TransferEnd {
        let facts = &self.record.facts;
        let trailers = self.body.take_trailers().filter(|_| facts.fields.accepts_trailers || facts.is_grpc);
        let sent = match trailers {
            Some(trailers) => stream.send_trailers(trailers),
            None => stream.send_data(self.connection.memory.unsent(Bytes::new()), true),
        };
        if sent.is_ok() { TransferEnd::Complete } else { TransferEnd::ClientGone }
    }
}
