//! A request body in a temporary file, which each try reads from its start.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::io::spool::SpoolFile;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connection_count::UpstreamPermit;

/// Size in bytes of the pieces in which a file is written and read.
pub const PIECE_BYTES: usize = 64 * 1024;

/// The whole body of a request.
pub struct SpooledBody {
    file: Arc<SpoolFile>,
    /// Counts the file's descriptor among those for connections to upstreams.
    _permit: UpstreamPermit,
}

/// Reads a body for one try.
pub(super) struct SpoolReader {
    body: Rc<SpooledBody>,
    /// Position in the file behind `piece`.
    offset: u64,
    /// Data that was read and not consumed.
    piece: Bytes,
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
}

impl SpooledBody {
    pub fn new(file: SpoolFile, permit: UpstreamPermit) -> Self {
        Self { file: Arc::new(file), _permit: permit }
    }

    /// Returns the length of the body in bytes.
    pub fn length(&self) -> u64 {
        self.file.length()
    }
}

impl SpoolReader {
    pub(super) fn new(body: Rc<SpooledBody>) -> Self {
        Self { body, offset: 0, piece: Bytes::new(), reading: None }
    }
}

impl std::fmt::Debug for SpoolReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpoolReader").field("offset", &self.offset).finish_non_exhaustive()
    }
}

impl BodySource for SpoolReader {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        if !self.piece.is_empty() || self.is_last() {
            return Poll::Ready(Ok(()));
        }
        let length = (self.body.length() - self.offset).min(PIECE_BYTES as u64) as usize;
        let reading = self.reading.get_or_insert_with(|| self.body.file.read(self.offset, length));
        let read = ready!(Pin::new(reading).poll(cx)).unwrap_or_else(|error| Err(error.into()));
        self.reading = None;
        self.piece = Bytes::from(read.map_err(|error| {
            tracing::error!(%error, "cannot read the temporary file of a request body");
            ClientFault::Broken(error.to_string())
        })?);
        self.offset += length as u64;
        Poll::Ready(Ok(()))
    }

    fn ready(&self) -> usize {
        self.piece.len()
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        into.push(&self.piece);
    }

    fn is_last(&self) -> bool {
        self.offset == self.body.length()
    }

    fn consume(&mut self, length: usize) {
        self.piece.advance(length.min(self.piece.len()));
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        None
    }

    /// Not used: the upstream's write timeout applies while the file is read.
    fn fails_at(&mut self) -> Instant {
        Instant::now()
    }

    fn poll_disconnect(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}
