//! Implements `ClientExchange` for HTTP/1: hands over the request's body and sends the response.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Context;

use http::header::CONNECTION;
use http::{StatusCode, Version};
use tidegate_core::http1::body::Segments;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::hot_name::HotName;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::write::{write_line, write_response_head};
use tokio::io::AsyncWrite;

use crate::buffering::request_body::BufferedBody;
use crate::client::client_stream::Transport;
use crate::client::date::write_date;
use crate::client::http1::codec::{Http1Client, READ_BYTES_MIN};
use crate::client::http1::outcome::AfterResponse;
use crate::client::http1::relay;
use crate::client::tunnel;
use crate::exchange::client::{ClientExchange, ResponseParams};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::hint::rarely;
use crate::interim::{InterimAllowance, write_interim};
use crate::io::deadline::Deadline;
use crate::io::socket::reset_on_close;
use crate::upstream::body_source::{BodySource, ClientFault};

impl<S: Transport> ClientExchange for Http1Client<S> {
    fn framing(&self) -> Framing {
        self.framing
    }

    async fn read_ahead(&mut self, at_most: usize) -> Result<bool, ClientFault> {
        poll_fn(|cx| self.poll_read_ahead(cx, at_most)).await
    }

    fn received_bytes(&self) -> u64 {
        self.body_allowance.received()
    }

    fn limit_body(&mut self, bytes_max: u64) -> Result<(), ClientFault> {
        self.body_allowance.lower(bytes_max)
    }

    fn withhold_trailers(&mut self) {
        self.body_allowance.withholds_trailers = true;
    }

    fn take_body(&mut self) -> BufferedBody {
        if self.ready() == 0 {
            return BufferedBody::Empty;
        }
        if !self.copied.is_empty() {
            self.copy_decoded();
            let body = std::mem::take(&mut self.copied);
            let all = Segments::from_slice(&[(0, body.len() as u32)]);
            self.report_memory(body.capacity());
            return BufferedBody::Buffer(body, all);
        }
        // The body keeps its buffer without a copy. Bytes of the next request move to a new buffer.
        let (segments, decoded) = self.decoder.take_segments();
        let body = std::mem::take(&mut self.input);
        if body.len() > decoded {
            self.connection.worker.buffers.make_room(&mut self.input, READ_BYTES_MIN);
            self.input.push(&body.filled()[decoded..]);
        }
        self.report_memory(body.capacity());
        BufferedBody::Buffer(body, segments)
    }

    fn recycle_body(&mut self, body: BufferedBody) {
        if let BufferedBody::Buffer(buffer, _) = body {
            self.connection.worker.buffers.put(buffer);
        }
    }

    fn allow_interim(&mut self, allowance: InterimAllowance) {
        self.interim = allowance;
    }

    fn lend_deadline(&mut self) -> Deadline {
        std::mem::take(&mut self.deadline)
    }

    fn return_deadline(&mut self, deadline: Deadline) {
        self.deadline = deadline;
    }

    #[inline(always)]
    fn send_head(&mut self, record: &ExchangeRecord, head: &mut ResponseHead, params: ResponseParams<'_, '_>) {
        let version = record.facts.version;
        // HTTP/1.0 has no chunks, so a body of unknown length is ended by closing the connection.
        let until_close = params.framing == Framing::Chunked && version < Version::HTTP_11;
        self.is_chunked = params.framing == Framing::Chunked && !until_close;
        if rarely(until_close) {
            // In advance, because a task that is aborted for lack of memory only drops its socket.
            reset_on_close(self.stream.transport().tcp(), true);
        }
        let has_unread_body = !params.is_uploading && !self.skip_body();
        let mut closes = params.closes || until_close;
        self.after_response = if closes { AfterResponse::Close } else { AfterResponse::KeepAlive };
        if rarely(has_unread_body) {
            closes |= !params.is_local || !self.can_discard_body();
            self.after_response = if closes { AfterResponse::Close } else { AfterResponse::DiscardBody };
            if closes {
                self.stream.linger();
            }
        }
        self.connection.worker.buffers.equip_output(&mut self.output);
        let out = &mut self.output.bytes;
        write_response_head(out, head, params.added);
        if self.is_chunked {
            write_line(out, b"Transfer-Encoding", b"chunked");
        }
        if rarely(head.status == StatusCode::SWITCHING_PROTOCOLS) {
            // Without this header, a WebSocket client must fail the connection (RFC 6455 §4.1).
            write_line(out, b"Connection", b"upgrade");
        } else if !params.is_local || !head.fields().has(&CONNECTION) {
            if closes {
                write_line(out, b"Connection", b"close");
            } else if version < Version::HTTP_11 {
                write_line(out, b"Connection", b"keep-alive");
            }
        }
        if !head.fields().has_hot(HotName::DATE) {
            write_date(out, record.facts.now_ms / 1_000);
        }
        out.extend_from_slice(b"\r\n");
    }

    async fn send_body(&mut self, body: ResponseBody, record: &mut Option<ExchangeRecord>) {
        if let Some(record) = record {
            relay::send(self, body, record).await;
            // For HTTP/1.0, an orderly end of the connection can mean that the body is complete.
            if rarely(record.facts.version < Version::HTTP_11 && self.after_response != AfterResponse::KeepAlive) {
                reset_on_close(self.stream.transport().tcp(), !record.is_complete);
            }
        }
    }

    async fn tunnel(&mut self, body: ResponseBody, record: &mut Option<ExchangeRecord>) {
        self.after_response = AfterResponse::Abort;
        let Some((download, record)) = body.into_download().zip(record.as_mut()) else { return };
        let head = std::mem::take(&mut self.output.bytes);
        let received = std::mem::take(&mut self.input);
        self.report_memory(0);
        Box::pin(tunnel::run(&mut self.stream, head, received, download, record)).await;
    }

    fn abort(&mut self) {
        self.after_response = AfterResponse::Abort;
    }
}

impl<S: Transport> Http1Client<S> {
    /// Sends an interim response if it is allowed. Bytes that the socket does not take now precede the next head.
    #[cold]
    pub(super) fn send_interim(&mut self, cx: &mut Context<'_>, head: &ResponseHead) {
        // `100 Continue` bypasses `output`, so the two could interleave.
        if self.continue_left > 0 && !self.decoder.is_decoded() {
            return;
        }
        let Some(response) = self.interim.admit(head) else { return };
        write_interim(&mut self.output.bytes, &response);
        // The final response meets an error again.
        let _ = self.output.poll_write(cx, Pin::new(&mut self.stream), &[]);
        let _ = Pin::new(&mut self.stream).poll_flush(cx);
    }
}
