//! The body of a response that is received faster than its client reads it. The difference waits on the disk.
//!
//! Data passes three places in this order: `newest`, `stored`, `piece`. A client that has caught up takes `newest`
//! directly, so no byte waits for a write. If the disk refuses a piece, the download pauses until the client has taken
//! one.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tokio::task::JoinHandle;

use crate::io::deadline::Deadline;
use crate::io::spool::{BODY_PIECES_MAX, Spool, StoredPiece};
use crate::io::spool_slots::{PIECE_BYTES, fill_piece};
use crate::upstream::body_source::BodySource;
use crate::upstream::download::Download;
use crate::upstream::failure::ResponseFault;

/// The methods are those of `Download`, which describes them. They are not inlined into the transfer of other bodies.
pub struct SpooledResponse {
    download: Download,
    deadline: Deadline,
    spool: Arc<Spool>,
    /// The data that is ready.
    piece: Bytes,
    /// The read of the piece that precedes `stored`.
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
    stored: VecDeque<Arc<StoredPiece>>,
    /// Number of bytes in `reading` and `stored`.
    stored_bytes: u64,
    /// The data that follows `stored`; at most one piece.
    newest: Vec<u8>,
    write: WriteState,
    trailers: Option<HeaderMap>,
    /// Why the download has failed. It follows `newest`.
    fault: Option<ResponseFault>,
}

/// The state of the write of `newest`.
enum WriteState {
    NotBegun,
    Running(JoinHandle<Option<Arc<StoredPiece>>>),
    Refused,
}

impl SpooledResponse {
    /// The data that `download` has ready stays ready, because a write to the client may be under way.
    pub(super) fn new(mut download: Download, spool: Arc<Spool>) -> Box<Self> {
        let mut slices = Slices::new();
        download.slices(&mut slices);
        let piece = Bytes::from(slices.concat());
        drop(slices);
        download.consume(piece.len());

        let trailers = if download.is_ended() { download.take_trailers() } else { None };
        Box::new(Self {
            download,
            deadline: Deadline::default(),
            spool,
            piece,
            reading: None,
            stored: VecDeque::new(),
            stored_bytes: 0,
            newest: Vec::new(),
            write: WriteState::NotBegun,
            trailers,
            fault: None,
        })
    }

    /// Receives as much of the body as the disk takes. Call it while the client takes no data.
    pub(super) fn run_ahead<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        loop {
            match &mut self.write {
                WriteState::Refused => return,
                WriteState::Running(writing) => {
                    let Poll::Ready(written) = Pin::new(writing).poll(cx) else { return };
                    self.end_write(written.ok().flatten());
                }
                WriteState::NotBegun => {
                    self.receive(cx, client);
                    // A short end of the body stays in memory only if the client needs it next.
                    let is_end = self.download.is_ended() && !self.newest.is_empty() && !self.stored.is_empty();
                    if self.newest.len() < PIECE_BYTES && !is_end {
                        return;
                    }
                    let has_room = self.stored.len() < BODY_PIECES_MAX;
                    let writing = if has_room { self.spool.store(&self.newest) } else { None };
                    self.write = writing.map_or(WriteState::Refused, WriteState::Running);
                }
            }
        }
    }

    /// Whether the client has consumed all received data, and more is to come.
    pub(super) fn is_caught_up(&self) -> bool {
        self.piece.is_empty() && !self.has_backlog() && !self.download.is_ended()
    }

    pub(super) fn download(&self) -> &Download {
        &self.download
    }

    pub(super) fn into_download(self) -> Download {
        self.download
    }

    /// Must not be called while `is_caught_up` holds.
    #[inline(never)]
    pub(super) fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ResponseFault>> {
        if !self.piece.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if self.reading.is_none() {
            self.reading = self.stored.pop_front().map(|piece| piece.read());
        }
        let Some(reading) = &mut self.reading else {
            self.write = WriteState::NotBegun;
            self.piece = std::mem::take(&mut self.newest).into();
            return Poll::Ready(self.fault.clone().filter(|_| self.piece.is_empty()).map_or(Ok(()), Err));
        };

        let read = ready!(Pin::new(reading).poll(cx)).unwrap_or_else(|error| Err(error.into()));
        self.reading = None;
        if matches!(self.write, WriteState::Refused) {
            // The piece that was read has left room for another.
            self.write = WriteState::NotBegun;
        }
        Poll::Ready(match read {
            Ok(data) => {
                self.stored_bytes -= data.len() as u64;
                self.piece = data.into();
                Ok(())
            }
            Err(error) => {
                tracing::error!(%error, "cannot read the temporary file of a response body");
                let fault = ResponseFault::Broken(format!("cannot read its temporary file: {error}").into());
                // Nothing may follow the gap.
                self.stored.clear();
                self.newest = Vec::new();
                self.write = WriteState::Refused;
                Err(self.fault.insert(fault).clone())
            }
        })
    }

    #[inline(never)]
    pub(super) fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        self.download.keep_moving(cx, client);
    }

    pub(super) fn piece(&self) -> &[u8] {
        &self.piece
    }

    #[inline(never)]
    pub(super) fn consume(&mut self, length: usize) {
        if length < self.piece.len() {
            self.piece.advance(length);
        } else {
            // Frees the memory.
            self.piece = Bytes::new();
        }
    }

    #[inline(never)]
    pub(super) fn is_last(&self) -> bool {
        !self.has_backlog() && self.download.is_ended() && self.trailers.is_none()
    }

    #[inline(never)]
    pub(super) fn is_ended(&self) -> bool {
        self.piece.is_empty() && !self.has_backlog() && self.download.is_ended()
    }

    #[inline(never)]
    pub(super) fn remaining(&self) -> Option<u64> {
        let to_come = self.download.remaining().filter(|_| self.trailers.is_none() && self.fault.is_none())?;
        Some(self.piece.len() as u64 + self.stored_bytes + self.newest.len() as u64 + to_come)
    }

    #[inline(never)]
    pub(super) fn buffer_bytes(&self) -> usize {
        let read_bytes = if self.reading.is_some() { PIECE_BYTES } else { self.piece.len() };
        read_bytes + self.newest.capacity() + self.download.buffer_bytes()
    }

    pub(super) fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    /// Whether received data or a fault follows `piece`.
    fn has_backlog(&self) -> bool {
        self.reading.is_some() || !self.stored.is_empty() || !self.newest.is_empty() || self.fault.is_some()
    }

    /// Moves data from the download to `newest` until that is full, or the download has to wait.
    fn receive<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        while self.newest.len() < PIECE_BYTES && self.fault.is_none() && !self.download.is_ended() {
            match self.download.poll_data(cx, client, &mut self.deadline) {
                Poll::Pending => return,
                Poll::Ready(Err(fault)) => {
                    self.fault = Some(fault);
                    return;
                }
                Poll::Ready(Ok(())) => {}
            }
            let mut slices = Slices::new();
            self.download.slices(&mut slices);
            let length = fill_piece(&mut self.newest, &slices);
            drop(slices);
            self.download.consume(length);
            if self.download.is_ended() {
                self.trailers = self.download.take_trailers();
            }
        }
    }

    fn end_write(&mut self, written: Option<Arc<StoredPiece>>) {
        let Some(piece) = written else {
            self.write = WriteState::Refused;
            return;
        };
        self.stored.push_back(piece);
        self.stored_bytes += std::mem::take(&mut self.newest).len() as u64;
        self.write = WriteState::NotBegun;
    }
}
