//! The memory that the queues of all plugin instances share.
//!
//! A queue gets only a part of what the others leave. So those whose servers are down cannot fill the node, however many
//! they are, and one whose server works always finds room.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_base::memory::MemoryShare;

use crate::delivery::queue::core::DELIVERY_COPIES;

/// Maximum total size in bytes of the waiting entries of one queue.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Divides the remaining memory while many queues are full, so that one delivery with its copies takes at most half.
const CROWDED_PARTS: usize = 2 * DELIVERY_COPIES;

static ALL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The bytes that one queue holds.
#[derive(Default)]
pub(super) struct QueueMemory(AtomicUsize);

impl QueueMemory {
    pub(super) fn set(&self, bytes: usize) {
        let before = self.0.swap(bytes, Relaxed);
        ALL_BYTES.fetch_add(bytes.wrapping_sub(before), Relaxed);
    }

    /// Returns the queue's limit in bytes for its waiting entries. An entry that exceeds it alone is dropped.
    pub(super) fn room_bytes(&self) -> usize {
        let others_bytes = ALL_BYTES.load(Relaxed).saturating_sub(self.0.load(Relaxed));
        // A quarter of the memory, or less beside a large configuration.
        let common_bytes = 2 * MemoryShare::Clients.current_bytes();
        let usual_bytes = common_bytes.saturating_sub(others_bytes) / 2;
        // Batches in delivery cannot be evicted, so hanging servers can use up `common_bytes`. Working queues then need more.
        let crowded_bytes = (common_bytes * 3 / 2).saturating_sub(others_bytes) / CROWDED_PARTS;
        usual_bytes.max(crowded_bytes).min(WAITING_BYTES_MAX)
    }
}
