//! A request body, or its start, that was received before the upstream is contacted and is too long for one buffer.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::io::spool::{SpoolFile, StoredPiece};
use crate::io::spool_slots::PIECE_BYTES;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connection_count::UpstreamPermit;

/// Data that counts as memory of its client until it is dropped.
pub type CountedBytes = Rc<dyn AsRef<[u8]>>;

/// The received part of a request's body.
pub struct SpooledBody {
    pub content: SpooledContent,
    /// Length in bytes of the whole body.
    pub length: u64,
    /// Counts a piece that was read from the disk.
    pub count: Box<dyn Fn(Vec<u8>) -> CountedBytes>,
}

/// Where the data of a body is.
pub enum SpooledContent {
    /// The whole body, which came without a length. The permit counts the file's descriptor among those for connections
    /// to upstreams.
    File { file: Arc<SpoolFile>, _permit: UpstreamPermit },
    /// The whole body of a slow client. All pieces but the last have `PIECE_BYTES`.
    Pieces(Vec<Arc<StoredPiece>>),
    /// The start of a body, which the client continues. Each piece is dropped when it was sent.
    Start(RefCell<VecDeque<BodyPiece>>),
}

/// A part of a body that is not empty.
#[derive(Clone)]
pub enum BodyPiece {
    Memory(CountedBytes),
    Stored(Arc<StoredPiece>),
}

/// Reads a body for one try.
pub(super) struct SpoolReader {
    body: Rc<SpooledBody>,
    /// Number of pieces that were consumed.
    index: usize,
    /// The current piece, and the number of its bytes that were consumed.
    piece: Option<(CountedBytes, usize)>,
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
}

/// The data of a reader, and then the rest of the body from the client.
pub(super) struct JoinedBody<'a, B> {
    pub(super) reader: &'a mut SpoolReader,
    pub(super) client: &'a mut B,
}

impl SpooledBody {
    /// Whether each try can send the body from its start, without the client.
    pub fn is_whole(&self) -> bool {
        !matches!(self.content, SpooledContent::Start(_))
    }

    /// Whether the body has a file of its own, for whose space and descriptor its request can be shed.
    pub fn has_file(&self) -> bool {
        matches!(self.content, SpooledContent::File { .. })
    }
}

impl SpoolReader {
    pub(super) fn new(body: Rc<SpooledBody>) -> Self {
        Self { body, index: 0, piece: None, reading: None }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.body.is_whole()
    }

    /// Whether the rest of the body comes from the client.
    pub(super) fn is_exhausted(&self) -> bool {
        matches!(&self.body.content, SpooledContent::Start(pieces) if pieces.borrow().is_empty())
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.piece.is_none() && !self.is_last() && !self.is_exhausted() {
            let Some(reading) = &mut self.reading else {
                self.begin_piece();
                continue;
            };
            let read = ready!(Pin::new(reading).poll(cx));
            self.reading = None;
            self.piece = Some(((self.body.count)(read.map_err(io::Error::from)??), 0));
        }
        Poll::Ready(Ok(()))
    }

    /// Takes the next piece from memory, or starts to read it.
    fn begin_piece(&mut self) {
        match &self.body.content {
            SpooledContent::File { file, .. } => {
                let offset = self.index as u64 * PIECE_BYTES as u64;
                self.reading = Some(file.read(offset, (self.body.length - offset).min(PIECE_BYTES as u64) as usize));
            }
            SpooledContent::Pieces(pieces) => self.reading = Some(pieces[self.index].read()),
            SpooledContent::Start(pieces) => match &pieces.borrow()[0] {
                BodyPiece::Memory(bytes) => self.piece = Some((Rc::clone(bytes), 0)),
                BodyPiece::Stored(piece) => self.reading = Some(piece.read()),
            },
        }
    }

    fn unconsumed(&self) -> &[u8] {
        self.piece.as_ref().map_or(&[], |(bytes, consumed)| &(**bytes).as_ref()[*consumed..])
    }

    fn is_last(&self) -> bool {
        let pieces = self.index as u64 + u64::from(self.piece.is_some());
        self.is_whole() && pieces * PIECE_BYTES as u64 >= self.body.length
    }

    fn consume(&mut self, length: usize) {
        let Some((bytes, consumed)) = &mut self.piece else { return };
        *consumed += length;
        if *consumed < (**bytes).as_ref().len() {
            return;
        }
        self.piece = None;
        self.index += 1;
        if let SpooledContent::Start(pieces) = &self.body.content {
            pieces.borrow_mut().pop_front();
        }
    }
}

impl std::fmt::Debug for SpoolReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpoolReader").field("index", &self.index).finish_non_exhaustive()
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
        if self.reader.is_exhausted() { self.client.ready() } else { self.reader.unconsumed().len() }
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if self.reader.is_exhausted() { self.client.slices(into) } else { into.push(self.reader.unconsumed()) }
    }

    fn is_last(&self) -> bool {
        if self.reader.is_exhausted() { self.client.is_last() } else { self.reader.is_last() }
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
