//! Collects a body for the cache, in memory that is counted once however many clients read it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::HeaderMap;

use crate::plugin::tools::response_cache::statistics::BypassReason;

/// Maximum size in bytes of a body that may use the reserve.
const SHORT_BODY_BYTES: usize = 64 << 10;

/// The memory of all bodies: those that are stored, that are arriving, and that clients read after their eviction.
pub(super) struct BodyMemory {
    bytes: AtomicUsize,
    bytes_max: usize,
    /// Further memory for short bodies, so that slow downloads cannot keep them out of the cache.
    reserve_bytes: usize,
    body_bytes_max: usize,
}

/// A body that is arriving. In `Exchange::extensions` after the phase `body_filter`, it makes the proxy copy the body
/// of the service at the service's pace, whatever the client does.
pub struct BodyCopy {
    buffer: CountedBuffer,
    /// The announced length in bytes; 0 if there is none.
    expected_bytes: usize,
    on_end: Box<dyn FnOnce(CopyResult)>,
}

/// A whole body with its trailers, or why there is none.
pub type CopyResult = Result<(Bytes, Option<HeaderMap>), BypassReason>;

struct CountedBuffer {
    data: Vec<u8>,
    counted_bytes: usize,
    memory: Arc<BodyMemory>,
}

impl BodyMemory {
    /// `stored_bytes_max`: the bound of the entries.
    pub(super) fn new(stored_bytes_max: usize, body_bytes_max: usize) -> Self {
        let bytes_max = stored_bytes_max.saturating_add(body_bytes_max.max(stored_bytes_max / 4));
        Self { bytes: AtomicUsize::new(0), bytes_max, reserve_bytes: stored_bytes_max / 16, body_bytes_max }
    }
}

impl BodyCopy {
    pub(super) fn new(memory: Arc<BodyMemory>, expected_bytes: usize, on_end: Box<dyn FnOnce(CopyResult)>) -> Self {
        Self { buffer: CountedBuffer { data: Vec::new(), counted_bytes: 0, memory }, expected_bytes, on_end }
    }

    pub fn received(&self) -> &[u8] {
        &self.buffer.data
    }

    /// Appends all pieces or none. After an error, call `give_up`.
    pub fn append(&mut self, pieces: &[&[u8]]) -> Result<(), BypassReason> {
        let length = self.buffer.data.len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
        self.buffer.grow(length.max(self.expected_bytes))?;
        for piece in pieces {
            self.buffer.data.extend_from_slice(piece);
        }
        Ok(())
    }

    /// Passes the whole body to the cache, and returns it.
    pub fn finish(self, trailers: Option<HeaderMap>) -> Bytes {
        let body = self.buffer.freeze();
        (self.on_end)(Ok((body.clone(), trailers)));
        body
    }

    /// Ends the copy, and returns what it has received.
    pub fn give_up(self, reason: BypassReason) -> Bytes {
        (self.on_end)(Err(reason));
        self.buffer.freeze()
    }
}

impl CountedBuffer {
    fn grow(&mut self, length: usize) -> Result<(), BypassReason> {
        let memory = &self.memory;
        if length <= self.counted_bytes {
            return Ok(());
        }
        if length > memory.body_bytes_max {
            return Err(BypassReason::LongBody);
        }

        let capacity = (2 * self.counted_bytes).clamp(length, memory.body_bytes_max);
        let reserve = if capacity <= SHORT_BODY_BYTES { memory.reserve_bytes } else { 0 };
        let fits = |bytes: &usize| *bytes <= memory.bytes_max.saturating_add(reserve);
        let add = |bytes: usize| bytes.checked_add(capacity - self.counted_bytes).filter(fits);
        memory.bytes.try_update(Relaxed, Relaxed, add).map_err(|_| BypassReason::NoRoom)?;

        self.counted_bytes = capacity;
        self.data.reserve_exact(capacity - self.data.len());
        Ok(())
    }

    fn freeze(mut self) -> Bytes {
        self.data.shrink_to_fit();
        self.memory.bytes.fetch_sub(self.counted_bytes - self.data.len(), Relaxed);
        self.counted_bytes = self.data.len();
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for CountedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for CountedBuffer {
    fn drop(&mut self) {
        self.memory.bytes.fetch_sub(self.counted_bytes, Relaxed);
    }
}
