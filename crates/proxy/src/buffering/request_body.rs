//! The forms of a request body that was received before the upstream is contacted.

use std::rc::Rc;

use bytes::Bytes;
use tidegate_core::http1::body::{Segments, Slices, slices_at};

use crate::buffering::upload::QueuedUpload;
use crate::io::buffer::Buffer;

/// Maximum size in bytes of a body that stays in the buffer into which it was read.
pub const SHORT_BODY_BYTES_MAX: usize = 64 * 1024;

#[derive(Default)]
pub enum BufferedBody {
    #[default]
    Empty,
    /// The connection's read buffer, and the segments in it that hold the data. Between them is the framing of chunks.
    Buffer(Buffer, Segments),
    /// A body that was received by HTTP/2 or set by a plugin.
    Bytes(Bytes),
    /// A long body, or only its start.
    Queued(Rc<QueuedUpload>),
}

impl BufferedBody {
    /// Returns the length in bytes; `None` if the client has the rest of the body.
    pub fn whole_length(&self) -> Option<u64> {
        let mut slices = Slices::new();
        self.slices(&mut slices);
        match self {
            Self::Queued(upload) => upload.whole_length(),
            Self::Empty | Self::Buffer(..) | Self::Bytes(_) => {
                Some(slices.iter().map(|slice| slice.len() as u64).sum())
            }
        }
    }

    /// Appends the data to `into`, unless it is in a queue.
    #[inline(always)]
    pub fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        match self {
            Self::Empty | Self::Queued(_) => {}
            Self::Buffer(buffer, segments) => slices_at(segments, buffer.filled(), into),
            Self::Bytes(bytes) => into.push(bytes),
        }
    }
}
