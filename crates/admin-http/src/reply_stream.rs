//! Responses whose body is produced while it is sent.

use std::future::ready;
use std::io;
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tidegate_base::lock::Lock;

/// The parts of a body, in the extensions of a response. They replace the body of the response itself.
#[derive(Clone)]
pub struct ReplyStream {
    parts: Arc<Mutex<Option<BoxStream<'static, Bytes>>>>,
    /// Whether the client must not take the parts so far for the whole body.
    is_incomplete: Arc<AtomicBool>,
}

/// The body of a response: complete, or a stream.
pub(crate) enum ReplyBody<B> {
    Complete(Full<B>),
    /// An error aborts the response.
    Stream(BoxStream<'static, io::Result<Bytes>>),
}

/// Data of a body.
pub(crate) enum ReplyData<B> {
    Complete(B),
    Part(Bytes),
}

impl ReplyStream {
    pub fn new(parts: BoxStream<'static, Bytes>) -> Self {
        Self { parts: Arc::new(Mutex::new(Some(parts))), is_incomplete: Arc::default() }
    }

    /// Returns a stream whose response is aborted if a part fails, or if the listener stops before the last one.
    pub fn finite(parts: BoxStream<'static, Result<Bytes, String>>) -> Self {
        let is_incomplete = Arc::new(AtomicBool::new(true));
        let parts = stream::unfold((parts, is_incomplete.clone()), async |(mut parts, is_incomplete)| {
            let part = parts.next().await;
            is_incomplete.store(part.is_some(), Relaxed);
            let part = part?.inspect_err(|error| tracing::warn!("Admin API: a response is aborted: {error}")).ok()?;
            Some((part, (parts, is_incomplete)))
        });
        Self { is_incomplete, ..Self::new(parts.boxed()) }
    }

    /// Returns the stream as a body that ends with `stopped` at the latest. It can be taken once.
    pub(crate) fn take_body<B>(&self, stopped: impl Future<Output = ()> + Send + 'static) -> Option<ReplyBody<B>> {
        let is_incomplete = self.is_incomplete.clone();
        let end =
            stream::once(async move { is_incomplete.load(Relaxed).then(|| Err(io::ErrorKind::Interrupted.into())) });
        Some(ReplyBody::Stream(self.take()?.take_until(stopped).map(Ok).chain(end.filter_map(ready)).boxed()))
    }

    /// Makes the stream end with `end` at the latest.
    pub fn end_with(&self, end: impl Future<Output = ()> + Send + 'static) {
        let mut parts = self.parts.locked();
        *parts = parts.take().map(|parts| parts.take_until(end).boxed());
    }

    /// Returns the stream. It can be taken once.
    pub fn take(&self) -> Option<BoxStream<'static, Bytes>> {
        self.parts.locked().take()
    }
}

impl<B: Buf + Unpin> Body for ReplyBody<B> {
    type Data = ReplyData<B>;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<ReplyData<B>>, io::Error>>> {
        match self.get_mut() {
            Self::Complete(body) => Pin::new(body)
                .poll_frame(context)
                .map_ok(|frame| frame.map_data(ReplyData::Complete))
                .map_err(|never| match never {}),
            Self::Stream(parts) => parts.poll_next_unpin(context).map_ok(|part| Frame::data(ReplyData::Part(part))),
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
