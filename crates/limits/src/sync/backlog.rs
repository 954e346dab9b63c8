//! The passes over the table by which a peer gets all cold totals of this process, after it may have missed some.
//!
//! A pass sends a part at a time, so that it fills neither the queue of a peer nor the byte budget. Short windows have a
//! pass of their own, because a starting peer waits for them, while it gets those of long windows in checkpoints too.

use std::collections::BTreeSet;

use crate::counter::ScanCursor;

/// Time in ms between two parts of a pass.
pub const PART_INTERVAL_MS: u64 = 250;

/// The two passes.
#[derive(Debug, Default)]
pub struct Backlog {
    pub short: TablePass,
    pub lasting: TablePass,
    /// Earliest time of the next parts.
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

    /// Whether a peer lacks totals of short windows.
    pub fn awaits(&self, peer: &String) -> bool {
        self.short.waiting.contains(peer) || self.short.peers.contains(peer)
    }

    pub fn is_empty(&self) -> bool {
        [&self.short, &self.lasting].iter().all(|pass| pass.waiting.is_empty() && pass.peers.is_empty())
    }
}

impl TablePass {
    /// Removes the peers that are not connected. Begins a pass if none is under way, and returns whether it has.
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
