//! Where the body of a response comes from, before plugins filter it.

use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tidegate_core::http1::body::Slices;
use tidegate_core::plugin::ResponseStream;

use crate::buffering::download::QueuedDownload;
use crate::cache::body::CachedBody;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::BodySource;
use crate::upstream::download::Download;
use crate::upstream::failure::ResponseFault;

/// The source of a response body.
pub enum ResponseBodySource {
    Bytes(Bytes),
    Upstream(Download),
    Cached(Box<CachedBody>),
    /// A download that runs ahead of its client.
    Queued(Box<QueuedDownload>),
    /// A stream that a plugin generates, or `None` after its end, and the current piece.
    Stream(Option<ResponseStream>, Bytes),
}

impl ResponseBodySource {
    #[inline]
    pub(super) fn download(&self) -> Option<&Download> {
        match self {
            Self::Upstream(download) => Some(download),
            Self::Cached(body) => body.download(),
            Self::Queued(body) => body.download(),
            Self::Bytes(_) | Self::Stream(..) => None,
        }
    }

    /// Takes the download out and leaves an empty source. `None` if there is no download, or if a queue or the cache holds
    /// data that the client has yet to get.
    #[cold]
    pub(super) fn take_download(&mut self) -> Option<Download> {
        match std::mem::replace(self, Self::Bytes(Bytes::new())) {
            Self::Upstream(download) => Some(download),
            Self::Queued(body) if body.is_caught_up() => body.into_download(),
            Self::Cached(mut body) if body.direct().is_some() => body.take_direct(),
            source @ (Self::Bytes(_) | Self::Cached(_) | Self::Queued(_) | Self::Stream(..)) => {
                *self = source;
                None
            }
        }
    }

    /// Reads directly from the upstream again, once the client has consumed everything that was buffered for it.
    #[cold]
    #[inline(never)]
    fn resume_streaming<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        let Some(mut download) = self.take_download() else { return Poll::Ready(Ok(())) };
        let polled = download.poll_data(cx, client, deadline);
        *self = Self::Upstream(download);
        polled
    }

    pub(super) fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        match self {
            Self::Bytes(_) => Poll::Ready(Ok(())),
            Self::Upstream(download) => download.poll_data(cx, client, deadline),
            Self::Cached(body) => body.poll_data(cx, client),
            Self::Queued(body) if body.is_caught_up() => self.resume_streaming(cx, client, deadline),
            Self::Queued(body) => body.poll_data(cx),
            Self::Stream(stream, piece) => {
                while piece.is_empty()
                    && let Some(running) = stream
                {
                    match ready!(running.as_mut().poll_next(cx)) {
                        Some(Ok(next)) => *piece = next,
                        Some(Err(reason)) => return Poll::Ready(Err(ResponseFault::Plugin(reason))),
                        None => *stream = None,
                    }
                }
                Poll::Ready(Ok(()))
            }
        }
    }

    pub(super) fn ready(&self) -> usize {
        match self {
            Self::Bytes(bytes) | Self::Stream(_, bytes) => bytes.len(),
            Self::Upstream(download) => download.ready(),
            Self::Cached(body) => body.ready(),
            Self::Queued(body) => body.piece().len(),
        }
    }

    #[inline(always)]
    pub(super) fn remaining(&self) -> Option<u64> {
        match self {
            Self::Bytes(bytes) => Some(bytes.len() as u64),
            Self::Upstream(download) => download.remaining(),
            Self::Cached(body) => body.remaining(),
            Self::Queued(body) => body.remaining(),
            Self::Stream(..) => None,
        }
    }

    pub(super) fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        match self {
            Self::Bytes(bytes) | Self::Stream(_, bytes) => into.push(bytes),
            Self::Upstream(download) => download.slices(into),
            Self::Cached(body) => body.slices(into),
            Self::Queued(body) => into.push(body.piece()),
        }
    }

    pub(super) fn consume(&mut self, length: usize) {
        match self {
            Self::Bytes(bytes) | Self::Stream(_, bytes) => bytes.advance(length.min(bytes.len())),
            Self::Upstream(download) => download.consume(length),
            Self::Cached(body) => body.consume(length),
            Self::Queued(body) => body.consume(length),
        }
    }

    pub(super) fn is_ended(&self) -> bool {
        match self {
            Self::Bytes(bytes) => bytes.is_empty(),
            Self::Upstream(download) => download.is_ended(),
            Self::Cached(body) => body.is_ended(),
            Self::Queued(body) => body.is_ended(),
            Self::Stream(stream, piece) => stream.is_none() && piece.is_empty(),
        }
    }
}
