//! Request bodies that are received whole before the upstream is contacted, so that the request can be retried.
//!
//! A small body is kept in memory. A larger one goes to a file if its length is unknown (see `spooling`) or its client
//! is slow (see `slow_upload`). Otherwise it is streamed, and its request is not retried once a part of the body was
//! sent.

use std::rc::Rc;

use bytes::Bytes;
use tidegate_core::http1::body::{Segments, Slices, slices_at};

use crate::io::buffer::Buffer;
use crate::upstream::spooled_body::SpooledBody;

/// Maximum size in bytes of a body that is buffered.
pub const BUFFERED_BODY_BYTES_MAX: usize = 64 * 1024;

/// The whole body of a request.
#[derive(Default)]
pub enum BufferedBody {
    #[default]
    Empty,
    /// The connection's read buffer, and the segments in it that hold the data. Between them is the framing of chunks.
    Buffer(Buffer, Segments),
    /// A body that was received by HTTP/2 or set by a plugin.
    Bytes(Bytes),
    /// A long body, or only its start.
    Spooled { body: Rc<SpooledBody> },
}

impl BufferedBody {
    /// Returns the length in bytes.
    pub(super) fn length(&self) -> u64 {
        let mut slices = Slices::new();
        self.slices(&mut slices);
        match self {
            Self::Spooled { body } => body.length,
            Self::Empty | Self::Buffer(..) | Self::Bytes(_) => slices.iter().map(|slice| slice.len() as u64).sum(),
        }
    }

    /// Appends the data that is in memory to `into`.
    #[inline(always)]
    pub fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        match self {
            Self::Empty | Self::Spooled { .. } => {}
            Self::Buffer(buffer, segments) => slices_at(segments, buffer.filled(), into),
            Self::Bytes(bytes) => into.push(bytes),
        }
    }
}
