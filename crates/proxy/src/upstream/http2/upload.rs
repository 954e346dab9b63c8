//! Sends the body of a request over an HTTP/2 stream.
//!
//! The start of a streamed body is kept until the response begins. If the upstream refuses the stream, or closes the
//! connection without having processed it, the request can then be sent again although it was never held back.

use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use h2::{Reason, SendStream};
use http::HeaderMap;
use tidegate_core::http1::body::Slices;

use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::received_body::{JoinedBody, ReceivedReader};

/// Maximum payload of one DATA frame in bytes; the initial limit of HTTP/2 (RFC 9113 §6.5.2).
const FRAME_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of sent bytes that are kept for another try. It is twice the window that most servers give a stream
/// that they have not begun to process.
const KEPT_BYTES_MAX: usize = 128 * 1024;

/// The part of a body that was taken from its source.
#[derive(Default)]
pub(in crate::upstream) struct OutgoingBody {
    unsent: BytesMut,
    /// A copy of all sent data; `None` if it is not kept.
    sent: Option<Vec<u8>>,
    /// Whether the source has no more data.
    is_complete: bool,
    trailers: Option<Box<HeaderMap>>,
    /// Takes the place of the client as the source, until it is exhausted.
    file: Option<Box<dyn ReceivedReader>>,
}

/// The sending half of a stream.
pub(super) struct Http2Upload {
    stream: SendStream<Bytes>,
    pub(super) body: OutgoingBody,
    pub(super) state: UploadState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UploadState {
    /// Nothing of the body was sent.
    Starting,
    WaitsForClient,
    /// Waits for the upstream's flow-control window, or for the disk.
    Blocked,
    /// The body was sent, or the stream has ended.
    Finished,
    Failed(ClientFault),
}

impl OutgoingBody {
    pub(in crate::upstream) fn streamed() -> Self {
        Self { sent: Some(Vec::new()), ..Self::default() }
    }

    pub(in crate::upstream) fn whole(slices: &[&[u8]]) -> Self {
        let mut body = Self { is_complete: true, ..Self::default() };
        slices.iter().for_each(|slice| body.unsent.extend_from_slice(slice));
        body
    }

    pub(in crate::upstream) fn beginning_with(self, reader: Box<dyn ReceivedReader>) -> Self {
        Self { file: Some(reader), ..self }
    }

    /// Whether nothing is left to send, not even trailers.
    pub(super) fn is_ended(&self) -> bool {
        self.is_complete && self.unsent.is_empty() && self.trailers.is_none()
    }

    /// Returns a streamed body for another try, or `None` if its start was not kept.
    pub(super) fn rewound(mut self) -> Option<Self> {
        let mut unsent = BytesMut::from(&self.sent.replace(Vec::new())?[..]);
        unsent.extend_from_slice(&self.unsent);
        Some(Self { unsent, ..self })
    }

    /// Drops the copy of the sent data, because no other try follows.
    pub(super) fn stop_keeping(&mut self) {
        self.sent = None;
    }

    /// Takes data from the source until a frame is full, or the source has to wait.
    fn fill<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) -> Result<(), ClientFault> {
        while !self.is_complete && self.unsent.len() < FRAME_BYTES_MAX && source.poll_data(cx)?.is_ready() {
            let length = source.ready();
            let mut slices = Slices::new();
            source.slices(&mut slices);
            slices.into_iter().for_each(|slice| self.unsent.extend_from_slice(slice));
            self.is_complete = length == 0 || source.is_last();
            source.consume(length);
            if length == 0 {
                self.trailers = source.take_trailers().map(Box::new);
            }
        }
        Ok(())
    }

    fn take(&mut self, length: usize) -> Bytes {
        let piece = self.unsent.split_to(length).freeze();
        self.sent.take_if(|sent| sent.len() + length > KEPT_BYTES_MAX);
        self.sent.iter_mut().for_each(|sent| sent.extend_from_slice(&piece));
        piece
    }
}

impl Http2Upload {
    /// `stream` must have ended with its head if `body.is_ended()`.
    pub(super) fn new(stream: SendStream<Bytes>, body: OutgoingBody) -> Self {
        Self { stream, state: if body.is_ended() { UploadState::Finished } else { UploadState::Starting }, body }
    }

    /// Sends as much as possible, and returns whether that was anything.
    pub(super) fn advance<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) -> bool {
        let mut has_sent = false;
        while !matches!(self.state, UploadState::Finished | UploadState::Failed(_)) {
            let filled = match self.body.file.take() {
                None => self.body.fill(cx, source),
                Some(mut file) => {
                    let filled = self.body.fill(cx, &mut JoinedBody { reader: &mut *file, client: source });
                    self.body.file = Some(file).filter(|file| !file.is_exhausted());
                    filled
                }
            };
            let next = filled.map_or_else(|fault| Some(UploadState::Failed(fault)), |()| self.send_frame(cx));
            has_sent |= matches!(next, None | Some(UploadState::Finished));
            match next {
                None => self.state = UploadState::Blocked,
                Some(state) => {
                    self.state = state;
                    break;
                }
            }
        }
        has_sent
    }

    /// Passes one frame to h2. Returns the new state, or `None` if another frame may follow at once.
    fn send_frame(&mut self, cx: &mut Context<'_>) -> Option<UploadState> {
        let mut length = self.body.unsent.len().min(FRAME_BYTES_MAX);
        if length == 0 {
            return Some(match self.body.is_complete {
                true => self.send_end(),
                false if self.body.file.is_some() => UploadState::Blocked,
                false => UploadState::WaitsForClient,
            });
        }
        // h2 assigns capacity only after it has written the head. The first frame does not wait, so both leave together.
        if self.state != UploadState::Starting {
            self.stream.reserve_capacity(length);
            let capacity = match self.stream.capacity() {
                0 => match self.stream.poll_capacity(cx) {
                    Poll::Pending => return Some(UploadState::Blocked),
                    Poll::Ready(Some(Ok(capacity))) => capacity,
                    Poll::Ready(_) => return Some(UploadState::Finished),
                },
                capacity => capacity,
            };
            length = length.min(capacity);
        }
        let data = self.body.take(length);
        let is_last = self.body.is_ended();
        // After a failure, the receiving half reports the reason, or has a complete response.
        (self.stream.send_data(data, is_last).is_err() || is_last).then_some(UploadState::Finished)
    }

    /// Ends the stream with the trailers, or with an empty frame if there are none that HTTP/2 allows.
    fn send_end(&mut self) -> UploadState {
        let trailers = self.body.trailers.clone();
        if trailers.is_none_or(|trailers| self.stream.send_trailers(*trailers).is_err()) {
            let _ = self.stream.send_data(Bytes::new(), true);
        }
        UploadState::Finished
    }

    /// Resets the stream, and drops the data that h2 has not sent.
    pub(super) fn cancel(&mut self) {
        // If h2 has not written the head yet, it assigns the reserved capacity even after the reset, and never takes it back.
        // The connection would lose that part of its window for good.
        self.stream.reserve_capacity(0);
        self.stream.send_reset(Reason::CANCEL);
    }

    /// Returns the memory in bytes that the body holds. h2's buffer is assumed to be full while the upload is blocked.
    pub(super) fn buffer_bytes(&self) -> usize {
        let in_h2 = if self.state == UploadState::Blocked { 4 * FRAME_BYTES_MAX } else { 0 };
        self.body.unsent.capacity() + self.body.sent.as_ref().map_or(0, Vec::capacity) + in_h2
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use super::*;
    use crate::cache::detached::NoClient;

    const INITIAL_WINDOW_BYTES: usize = 65_535;

    #[tokio::test(start_paused = true)]
    async fn an_upload_that_is_cancelled_before_its_head_is_written_keeps_nothing_of_the_window() {
        let (near, _silent_server) = tokio::io::duplex(1 << 20);
        let (sender, connection) = h2::client::handshake(near).await.unwrap();
        tokio::spawn(connection);
        let open = async || {
            let head = http::Request::post("http://a/").body(()).unwrap();
            sender.clone().ready().await.unwrap().send_request(head, false).unwrap()
        };

        let mut upload = Http2Upload::new(open().await.1, OutgoingBody::whole(&[&[0; 4 * FRAME_BYTES_MAX]]));
        poll_fn(|cx| Poll::Ready(upload.advance(cx, &mut NoClient::default()))).await;
        upload.cancel();
        drop(upload);

        let (_response, mut next) = open().await;
        next.reserve_capacity(INITIAL_WINDOW_BYTES);
        // The clock is paused, so this ends when the connection is idle.
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(next.capacity(), INITIAL_WINDOW_BYTES - FRAME_BYTES_MAX);
    }
}
