//! Discards the part of a request's body that the exchange has not read, or closes the connection because of it.

use std::future::poll_fn;
use std::task::{Context, Poll};

use tidegate_core::http1::framing::Framing;
use tokio::time::Instant;

use crate::client::client_stream::{DISCARD_READ_BYTES, LINGER_IDLE_MAX, LINGER_TIME_MAX, Transport};
use crate::client::http1::codec::Http1Client;
use crate::client::http1::outcome::AfterResponse;
use crate::io::buffer::Buffer;

/// Maximum number of bytes of a refused body that are discarded to keep the connection.
const DISCARDED_BYTES_MAX: u64 = 4 << 20;

impl<S: Transport> Http1Client<S> {
    /// Discards the rest of the body as far as it was read. Returns whether the body was read to its end.
    #[inline]
    pub(super) fn skip_body(&mut self) -> bool {
        self.framing == Framing::None || self.skip_received_body()
    }

    #[inline(never)]
    fn skip_received_body(&mut self) -> bool {
        self.copied = Buffer::default();
        loop {
            let used = self.decoder.consume(self.decoder.ready());
            self.input.consume(used);
            if self.decoder.is_decoded() || self.input.is_empty() || self.decoder.decode(self.input.filled()).is_err() {
                return self.decoder.is_ended();
            }
        }
    }

    /// Discards input while the client does not read a response that needs no more of the request's body. The client
    /// may begin to read only when it has sent the whole body.
    #[cold]
    pub(super) fn discard_refused_body(&mut self, cx: &mut Context<'_>) {
        if self.stream.will_linger() || !self.skip_body() {
            self.stream.linger();
            let _ = self.stream.poll_discard(cx);
        }
    }

    /// Whether the unread rest of the body is short and certain to arrive. A client that waits for `100 Continue` may
    /// send its next request instead.
    pub(super) fn can_discard_body(&self) -> bool {
        self.continue_left == 0 && self.decoder.remaining().is_some_and(|left| left <= DISCARDED_BYTES_MAX)
    }

    /// Reads and discards the rest of the body, within the time limits of a lingering close. Returns whether it has
    /// ended.
    pub async fn discard_body(&mut self) -> bool {
        let until = Instant::now() + LINGER_TIME_MAX;
        self.body_idle_time.reset();
        poll_fn(|cx| {
            while !self.skip_body() {
                match self.poll_read(cx, DISCARD_READ_BYTES) {
                    Poll::Ready(Ok(1..)) => self.body_idle_time.reset(),
                    Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(false),
                    Poll::Pending => {
                        self.release_memory();
                        self.deadline.set(self.body_idle_time.fails_at(LINGER_IDLE_MAX).min(until));
                        return self.deadline.poll(cx).map(|()| false);
                    }
                }
            }
            Poll::Ready(true)
        })
        .await
    }

    /// Must be called after a response. If the client is still sending a body that will not be discarded, the
    /// connection is closed, because the next request cannot be read before the end of the body.
    pub(super) fn finish_request(&mut self) {
        if self.stream.will_linger() || (!self.skip_body() && self.after_response != AfterResponse::DiscardBody) {
            self.stream.linger();
            self.after_response = AfterResponse::Close;
        }
    }
}
