//! Tracks the peers that must receive all totals of this process again, because they have just connected or missed a
//! frame.
//!
//! A *pass* walks the counter table and sends its totals in chunks, called *parts*, so that it exhausts neither a
//! peer's queue nor the byte budget. Short windows have a pass of their own, because a starting peer waits for them.
//! The totals of long windows also reach that peer in checkpoints.

use std::collections::BTreeSet;

use crate::counter::ScanCursor;

/// Time in ms between two chunks of a pass over the counter table.
pub const PART_INTERVAL_MS: u64 = 250;

/// The passes over the counter table that resend all totals: one for windows below an hour, and one for longer windows.
#[derive(Debug, Default)]
pub struct Backlog {
    pub short: TablePass,
    pub lasting: TablePass,
    /// Earliest time at which the next chunk of each pass is sent.
    pub due_ms: u64,
}

#[derive(Debug, Default)]
pub struct TablePass {
    /// The peers that need the next pass.
    waiting: BTreeSet<String>,
    /// The peers of the pass that is under way.
    pub peers: Vec<String>,
    pub cursor: ScanCursor,
}

impl Backlog {
    pub fn add(&mut self, peer: String) {
        self.short.waiting.insert(peer.clone());
        self.lasting.waiting.insert(peer);
    }

    /// Whether a peer is still waiting for the end of a pass over the short windows.
    pub fn awaits(&self, peer: &String) -> bool {
        self.short.waiting.contains(peer) || self.short.peers.contains(peer)
    }

    pub fn is_empty(&self) -> bool {
        [&self.short, &self.lasting].iter().all(|pass| pass.waiting.is_empty() && pass.peers.is_empty())
    }
}

impl TablePass {
    /// Drops disconnected peers from the running pass. If no pass is running then, begins one for the waiting peers.
    /// Returns whether a new pass has begun.
    pub fn begin(&mut self, is_connected: impl Fn(&String) -> bool) -> bool {
        self.peers.retain(&is_connected);
        if !self.peers.is_empty() {
            return false;
        }
        self.peers = std::mem::take(&mut self.waiting).into_iter().filter(is_connected).collect();
        self.cursor = ScanCursor::default();
        !self.peers.is_empty()
    }
}
