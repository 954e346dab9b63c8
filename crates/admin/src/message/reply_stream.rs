//! Responses whose body is produced while it is sent.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tidegate_core::lock::Lock;

/// The parts of a body, in the extensions of a response. They replace the body of the response itself.
#[derive(Clone)]
pub(crate) struct ReplyStream(Arc<Mutex<Option<BoxStream<'static, Bytes>>>>);

/// The body of a response: complete, or a stream.
pub(crate) enum ReplyBody<B> {
    Complete(Full<B>),
    Stream(BoxStream<'static, Bytes>),
}

/// Data of a body.
pub(crate) enum ReplyData<B> {
    Complete(B),
    Part(Bytes),
}

impl ReplyStream {
    pub(crate) fn new(parts: BoxStream<'static, Bytes>) -> Self {
        Self(Arc::new(Mutex::new(Some(parts))))
    }

    /// Returns the stream. It can be taken once.
    pub(crate) fn take(&self) -> Option<BoxStream<'static, Bytes>> {
        self.0.locked().take()
    }
}

impl<B: Buf + Unpin> Body for ReplyBody<B> {
    type Data = ReplyData<B>;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<ReplyData<B>>, Infallible>>> {
        match self.get_mut() {
            Self::Complete(body) => {
                Pin::new(body).poll_frame(context).map_ok(|frame| frame.map_data(ReplyData::Complete))
            }
            Self::Stream(parts) => {
                parts.poll_next_unpin(context).map(|part| part.map(|part| Ok(Frame::data(ReplyData::Part(part)))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Complete(body) => body.is_end_stream(),
            Self::Stream(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Complete(body) => body.size_hint(),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

impl<B: Buf> Buf for ReplyData<B> {
    fn remaining(&self) -> usize {
        match self {
            Self::Complete(data) => data.remaining(),
            Self::Part(data) => data.remaining(),
        }
    }

    fn chunk(&self) -> &[u8] {
        match self {
            Self::Complete(data) => data.chunk(),
            Self::Part(data) => data.chunk(),
        }
    }

    fn advance(&mut self, count: usize) {
        match self {
            Self::Complete(data) => data.advance(count),
            Self::Part(data) => data.advance(count),
        }
    }
}
