//! The interface through which a try reads a request body, or its start, that was received before the try.

use std::task::{Context, Poll};
use std::{fmt, io};

use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tokio::time::Instant;

use crate::upstream::body_source::{BodySource, ClientFault};

/// The received part of a body that is too long for one buffer.
pub trait ReceivedBody {
    /// Whether each try can send the body from its start, without the client.
    fn is_whole(&self) -> bool;

    fn reader(&self) -> Box<dyn ReceivedReader>;
}

/// Reads a `ReceivedBody` for one try.
pub trait ReceivedReader {
    /// Waits until `piece` has data, unless the received part has ended.
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Returns the data that is ready.
    fn piece(&self) -> &[u8];

    /// Removes the first `length` bytes of `piece`.
    fn consume(&mut self, length: usize);

    /// Whether no received data follows `piece`.
    fn is_last_piece(&self) -> bool;

    /// As `ReceivedBody::is_whole`.
    fn is_whole(&self) -> bool;

    /// Whether the rest of the body comes from the client.
    fn is_exhausted(&self) -> bool {
        !self.is_whole() && self.piece().is_empty() && self.is_last_piece()
    }
}

/// The data of a reader, and then the rest of the body from the client.
pub(super) struct JoinedBody<'a, B> {
    pub(super) reader: &'a mut dyn ReceivedReader,
    pub(super) client: &'a mut B,
}

impl fmt::Debug for dyn ReceivedReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceivedReader").finish_non_exhaustive()
    }
}

impl<B: BodySource> BodySource for JoinedBody<'_, B> {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        if self.reader.is_exhausted() {
            return self.client.poll_data(cx);
        }
        self.reader.poll_piece(cx).map_err(|error| {
            tracing::error!(%error, "cannot read the temporary file of a request body");
            ClientFault::Broken(error.to_string())
        })
    }

    fn ready(&self) -> usize {
        if self.reader.is_exhausted() { self.client.ready() } else { self.reader.piece().len() }
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if self.reader.is_exhausted() { self.client.slices(into) } else { into.push(self.reader.piece()) }
    }

    fn is_last(&self) -> bool {
        if self.reader.is_exhausted() {
            self.client.is_last()
        } else {
            self.reader.is_whole() && self.reader.is_last_piece()
        }
    }

    fn consume(&mut self, length: usize) {
        if self.reader.is_exhausted() { self.client.consume(length) } else { self.reader.consume(length) }
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.client.take_trailers()
    }

    fn fails_at(&mut self) -> Instant {
        self.client.fails_at()
    }

    fn poll_disconnect(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.client.poll_disconnect(cx)
    }
}
