//! The body of a response that is received faster than its client reads it.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http::HeaderMap;
use tidegate_core::http1::body::Slices;

use crate::buffering::queue::{BodyQueue, NoRoom};
use crate::buffering::room::{Appetite, BodyMemoryRoom};
use crate::buffering::spool::Spool;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::BodySource;
use crate::upstream::download::Download;
use crate::upstream::failure::ResponseFault;

/// The methods are those of `Download`, which describes them. They are not inlined into the transfer of other bodies.
pub struct QueuedDownload {
    /// `None` after its end or its fault, so that the service's connection is free.
    download: Option<Download>,
    deadline: Deadline,
    /// The data that is ready. It precedes `queue`.
    piece: Bytes,
    queue: BodyQueue,
    trailers: Option<HeaderMap>,
    /// Why the body is incomplete. It follows `queue`.
    fault: Option<ResponseFault>,
}

impl QueuedDownload {
    /// The data that `download` has ready stays ready, because a write to the client may be under way.
    pub fn new(mut download: Download, spool: Arc<Spool>) -> Box<Self> {
        let mut slices = Slices::new();
        download.slices(&mut slices);
        let piece = Bytes::from(slices.concat());
        drop(slices);
        download.consume(piece.len());

        let mut queued = Box::new(Self {
            download: Some(download),
            deadline: Deadline::default(),
            piece,
            queue: BodyQueue::new(spool, Appetite::Part),
            trailers: None,
            fault: None,
        });
        queued.release_if_ended();
        queued
    }

    /// Receives as much of the body as has room. Call it while the client takes no data. `spare_bytes`: the unused memory
    /// for bodies. Returns false if the download now has to wait for the client.
    pub fn run_ahead<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B, spare_bytes: usize) -> bool {
        // Borrowing would not help: the client gets its data no later if the service waits for the disk.
        let unused = BodyMemoryRoom::Shared { plentiful_bytes: spare_bytes, borrowable_bytes: 0 };
        let memory = self.queue.with_own_memory(unused);
        loop {
            // Also after the end of the download, so that a finished write frees its memory.
            let room = self.queue.poll_room(cx, memory);
            let Some(download) = &mut self.download else { return true };
            match room {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(NoRoom)) => return false,
                Poll::Pending => return true,
            }
            match download.poll_data(cx, client, &mut self.deadline) {
                Poll::Pending => return true,
                Poll::Ready(Err(fault)) => self.fail(fault),
                Poll::Ready(Ok(())) => {
                    let mut slices = Slices::new();
                    download.slices(&mut slices);
                    let length = self.queue.push(&slices);
                    drop(slices);
                    download.consume(length);
                    self.release_if_ended();
                }
            }
        }
    }

    /// Whether the client has consumed all received data, and more is to come.
    pub fn is_caught_up(&self) -> bool {
        self.piece.is_empty() && self.queue.is_empty() && self.download.is_some()
    }

    pub fn download(&self) -> Option<&Download> {
        self.download.as_ref()
    }

    pub fn into_download(self) -> Option<Download> {
        self.download
    }

    /// Must not be called while `is_caught_up` holds.
    #[inline(never)]
    pub fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ResponseFault>> {
        if self.piece.is_empty() {
            match ready!(self.queue.poll_take(cx)) {
                Ok(piece) => self.piece = piece,
                Err(error) => self.fail(unreadable(&error)),
            }
        }
        if let Some(fault) = &self.fault
            && self.piece.is_empty()
        {
            return Poll::Ready(Err(fault.clone()));
        }
        Poll::Ready(Ok(()))
    }

    #[inline(never)]
    pub fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        if let Some(download) = &mut self.download {
            download.keep_moving(cx, client);
        }
    }

    pub fn piece(&self) -> &[u8] {
        &self.piece
    }

    #[inline(never)]
    pub fn consume(&mut self, length: usize) {
        if length < self.piece.len() {
            self.piece.advance(length);
        } else {
            // Frees the memory.
            self.piece = Bytes::new();
        }
    }

    #[inline(never)]
    pub fn is_last(&self) -> bool {
        self.has_last_piece() && self.trailers.is_none()
    }

    #[inline(never)]
    pub fn is_ended(&self) -> bool {
        self.has_last_piece() && self.piece.is_empty()
    }

    #[inline(never)]
    pub fn remaining(&self) -> Option<u64> {
        if self.trailers.is_some() || self.fault.is_some() {
            return None;
        }
        let to_come = self.download().map_or(Some(0), Download::remaining)?;
        Some(self.piece.len() as u64 + self.queue.length() + to_come)
    }

    #[inline(never)]
    pub fn buffer_bytes(&self) -> usize {
        self.piece.len() + self.queue.memory_bytes() + self.download().map_or(0, Download::buffer_bytes)
    }

    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    /// Whether neither data nor a fault follows `piece`.
    fn has_last_piece(&self) -> bool {
        self.download.is_none() && self.queue.is_empty() && self.fault.is_none()
    }

    fn release_if_ended(&mut self) {
        if let Some(mut ended) = self.download.take_if(|download| download.is_ended()) {
            self.trailers = ended.take_trailers();
        }
    }

    fn fail(&mut self, fault: ResponseFault) {
        self.download = None;
        self.fault = Some(fault);
    }
}

/// Logs that a part of a response is lost in the temporary file, and returns the fault.
pub(crate) fn unreadable(error: &io::Error) -> ResponseFault {
    tracing::error!(%error, "cannot read the temporary file of a response body");
    ResponseFault::Broken(format!("cannot read its temporary file: {error}").into())
}
