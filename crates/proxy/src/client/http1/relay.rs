//! Sends the body of a response to an HTTP/1 client.
//!
//! Received data is sent before more is read from the upstream, unless the response is
//! buffered. Data is sent from the buffer into which it was read; only small pieces are copied into the buffer of the head.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tidegate_core::http1::body::Slices;
use tokio::io::AsyncWrite;

use crate::client::client_stream::Transport;
use crate::client::http1::codec::Http1Client;
use crate::client::http1::outcome::AfterResponse;
use crate::client::recall::BodyRecall;
use crate::exchange::buffering::RunAhead;
use crate::exchange::quiet_response::QuietResponse;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::hint::rarely;
use crate::io::deadline::Deadline;
use crate::io::write_buffer::DataFraming;
use crate::upstream::body_source::BodySource;

/// Maximum size in bytes of data that is copied behind the head, so that one plain write sends both.
const COPIED_BYTES_MAX: usize = 8 * 1024;

/// The transfer of one body.
struct BodyTransfer<'a> {
    body: ResponseBody,
    record: &'a mut ExchangeRecord,
    deadline: Deadline,
    run_ahead: RunAhead,
    /// Whether nothing was sent yet. The first data is read before the head is sent, so that both go out together if
    /// the data is ready.
    is_first_write: bool,
    /// Whether the last chunk was already added, together with the last data.
    has_last_chunk: bool,
    state: State,
}

/// Progress of a transfer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    /// The whole body is in the client's `output`.
    Ended,
    /// The body ended with an error. The received data is sent, then the connection is dropped.
    Failed,
}

/// Sends the content of `client.output`, which is the head, and then the body. Sets `client.after_response`.
pub(super) async fn send<S>(client: &mut Http1Client<S>, body: ResponseBody, record: &mut ExchangeRecord)
where
    S: Transport,
{
    let deadline = std::mem::take(&mut client.deadline);
    let mut transfer = BodyTransfer {
        body,
        record,
        deadline,
        run_ahead: RunAhead::default(),
        is_first_write: true,
        has_last_chunk: false,
        state: State::Running,
    };
    let mut recall = BodyRecall::default();
    let mut quiet = QuietResponse::default();
    let sent = poll_fn(|cx| match transfer.poll(cx, client) {
        Poll::Ready(sent) => Poll::Ready(sent),
        Poll::Pending if recall.poll(cx, transfer.record, &transfer.body).is_ready() => Poll::Ready(Err(ClientGone)),
        Poll::Pending => {
            if transfer.record.should_drop_customers() {
                transfer.record.drop_customers();
            }
            let awaited = transfer.body.awaited().filter(|_| client.output.is_empty());
            quiet.poll_shed(cx, transfer.record, awaited).map(|()| Err(ClientGone))
        }
    })
    .await;
    client.deadline = transfer.deadline;
    transfer.record.end_body(&transfer.body);
    if rarely(sent.is_err() || transfer.state == State::Failed) {
        client.after_response = AfterResponse::Abort;
    } else {
        transfer.record.is_complete = true;
        client.finish_request();
    }
}

/// The client has closed the connection or does not read, or the exchange is recalled or shed.
struct ClientGone;

impl BodyTransfer<'_> {
    fn poll<S>(&mut self, cx: &mut Context<'_>, client: &mut Http1Client<S>) -> Poll<Result<(), ClientGone>>
    where
        S: Transport,
    {
        loop {
            if self.state == State::Running && (client.output.is_empty() || std::mem::take(&mut self.is_first_write)) {
                match self.body.poll_data(cx, client, &mut self.deadline) {
                    Poll::Ready(Ok(())) => self.add_data(client),
                    Poll::Ready(Err(fault)) => {
                        self.record.body_failed(&fault);
                        self.state = State::Failed;
                    }
                    Poll::Pending if client.output.is_empty() => {
                        // The TLS layer may have buffered some of the bytes written last.
                        let _ = Pin::new(&mut client.stream).poll_flush(cx);
                        if self.body.is_upload_finished() && client.poll_disconnect(cx).is_ready() {
                            return Poll::Ready(Err(ClientGone));
                        }
                        self.body.keep_moving(cx, client);
                        client.connection.worker.buffers.reclaim_output(&mut client.output);
                        client.report_memory(self.body.buffer_bytes());
                        return Poll::Pending;
                    }
                    Poll::Pending => {}
                }
            }
            if client.output.is_empty() {
                if self.state == State::Running {
                    continue;
                }
                return Pin::new(&mut client.stream).poll_flush(cx).map_err(|_| ClientGone);
            }
            let mut slices = Slices::new();
            if client.output.data_left() > 0 {
                self.body.slices(&mut slices);
            }
            let written = client.output.poll_write(cx, Pin::new(&mut client.stream), &slices);
            drop(slices);
            if rarely(written.is_pending()) {
                self.run_ahead.client_blocks(cx, self.record, &mut self.body, client);
                self.body.keep_moving(cx, client);
                if self.body.is_upload_finished() {
                    client.discard_refused_body(cx);
                }
                client.report_memory(self.body.buffer_bytes());
            }
            let used = ready!(written).map_err(|_| ClientGone)?;
            if used > 0 {
                self.body.consume(used);
                self.add_end(client);
            }
        }
    }

    /// Adds the data that is ready to `output`.
    fn add_data<S>(&mut self, client: &mut Http1Client<S>)
    where
        S: Transport,
    {
        client.connection.worker.buffers.equip_output(&mut client.output);
        let ready = self.body.ready();
        let last = ready > 0 && self.body.is_last();
        let framing = DataFraming::of(client.is_chunked, last);
        self.has_last_chunk |= last && client.is_chunked;
        if ready > COPIED_BYTES_MAX {
            client.output.add_data(ready, framing);
        } else if ready > 0 {
            let mut slices = Slices::new();
            self.body.slices(&mut slices);
            client.output.copy_data(&slices, framing);
            drop(slices);
            self.body.consume(ready);
        }
        self.record.add_response_bytes(ready);
        self.add_end(client);
    }

    /// Adds the last chunk to `output` once all data was added.
    #[inline(always)]
    fn add_end<S>(&mut self, client: &mut Http1Client<S>)
    where
        S: Transport,
    {
        if self.state == State::Running && client.output.accepts_data() && self.body.is_ended() {
            self.state = State::Ended;
            if client.is_chunked && !self.has_last_chunk {
                let trailers = self.body.take_trailers().filter(|_| self.record.facts.fields.accepts_trailers);
                client.output.add_last_chunk(trailers.as_ref());
            }
        }
    }
}
