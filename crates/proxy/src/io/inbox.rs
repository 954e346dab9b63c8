//! The received data of one HTTP/2 stream, from a client or an upstream.
//!
//! h2 needs hundreds of bytes for each frame that it holds, and closes a connection with too many small ones. A gRPC
//! stream can have a frame for each message of a few bytes. So frames that have to wait are copied into large pieces.

use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::RecvStream;
use http::HeaderMap;

use crate::io::receive_window::ReceiveWindow;

/// Size in bytes up to which frames are joined; the maximum payload of a frame.
const PIECE_BYTES: usize = 16 * 1024;
/// A frame below this size in bytes is joined with those that have arrived after it.
const SMALL_FRAME_BYTES: usize = 1024;

/// The receiving half of a stream. Data counts against the flow-control window until `poll_data` returns it.
pub struct Inbox {
    stream: RecvStream,
    window: Rc<ReceiveWindow>,
    /// Number of bytes taken from h2.
    received_bytes: usize,
    /// Data that was taken from h2 and not returned yet.
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
}

impl Inbox {
    pub fn new(stream: RecvStream, window: Rc<ReceiveWindow>) -> Self {
        Self { stream, window, received_bytes: 0, backlog: VecDeque::new(), backlog_bytes: 0 }
    }

    /// Returns the next piece, which may be empty, or `None` after the last one.
    pub fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, h2::Error>> {
        if self.backlog.is_empty() {
            let Some(frame) = ready!(self.poll_frame(cx))? else { return Poll::Ready(Ok(None)) };
            let next = (frame.len() < SMALL_FRAME_BYTES).then(|| self.poll_frame(cx));
            let Some(Poll::Ready(Ok(Some(next)))) = next else { return self.release(frame) };
            self.keep(&frame);
            self.keep(&next);
            self.gather(cx);
        }
        let piece = self.backlog.pop_front().unwrap_or_default();
        self.backlog_bytes -= piece.len();
        self.release(piece.into())
    }

    /// Returns the trailers. Call it after the last piece.
    pub fn poll_trailers(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<HeaderMap>, h2::Error>> {
        pin!(self.stream.trailers()).poll(cx)
    }

    /// Moves all frames from h2 to the backlog. Call it while the data cannot be passed on. The end of the stream and
    /// errors stay in h2, which reports them again.
    pub fn gather(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Ok(Some(frame))) = self.poll_frame(cx) {
            self.keep(&frame);
        }
    }

    /// Whether neither data nor trailers are left.
    pub fn is_ended(&self) -> bool {
        self.backlog.is_empty() && self.stream.is_end_stream()
    }

    /// Returns the number of bytes that `poll_data` has returned.
    pub fn returned_bytes(&self) -> usize {
        self.received_bytes.saturating_sub(self.backlog_bytes)
    }

    /// Returns the number of bytes that `gather` has moved and `poll_data` has not returned.
    pub fn backlog_bytes(&self) -> usize {
        self.backlog_bytes
    }

    /// Returns the number of bytes that have arrived and that `poll_data` has not returned.
    pub fn unread_bytes(&mut self) -> usize {
        self.stream.flow_control().used_capacity()
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, h2::Error>> {
        let frame = ready!(self.stream.poll_data(cx)).transpose()?;
        if let Some(frame) = &frame {
            self.received_bytes = self.received_bytes.saturating_add(frame.len());
            self.window.record(frame.len(), self.received_bytes);
        }
        Poll::Ready(Ok(frame))
    }

    fn keep(&mut self, frame: &[u8]) {
        self.backlog_bytes += frame.len();
        match self.backlog.back_mut() {
            Some(last) if last.len() + frame.len() <= PIECE_BYTES => last.extend_from_slice(frame),
            _ => self.backlog.push_back(frame.to_vec()),
        }
    }

    /// Allows the peer to replace `piece` by further data, and returns it.
    fn release(&mut self, piece: Bytes) -> Poll<Result<Option<Bytes>, h2::Error>> {
        // Fails only if more is released than was received.
        let _ = self.stream.flow_control().release_capacity(piece.len());
        Poll::Ready(Ok(Some(piece)))
    }
}
