//! Remembers where the slots of a subject were last used, so that a client at *home* gets them without a wait (`burst`).
//!
//! A node that has reported slots of a subject, and has received no report of a peer since, is the home once its report
//! is confirmed. Its peers have the subject in this table too, and are guests. All nodes enter the same reports into the
//! same cells, so a subject that displaces another one ends its home and its guests alike.

/// Number of cells per shard. All shards together take 768 KiB once they are used.
const CELLS: usize = 1_024;
/// Position of the bits in a subject that select its cell. Lower bits select the shard.
const CELL_SHIFT: u32 = 16;
/// Stands for "not the home" among the times of a `Residence`.
const NEVER: u64 = u64::MAX;

#[derive(Default)]
pub(crate) struct SlotHomes(Vec<Residence>);

/// The cluster times in ms since which only this node, and only its region, have reported slots of a subject.
#[derive(Clone, Copy)]
pub(crate) struct Residence {
    subject: u64,
    pub node_ms: u64,
    pub region_ms: u64,
}

impl SlotHomes {
    /// Returns what is known about a subject; `None` if no node has reported it lately.
    pub(crate) fn of(&self, subject: u64) -> Option<Residence> {
        self.0.get(cell(subject)).copied().filter(|residence| residence.subject == subject)
    }

    /// Records a report of this node. The flags say whether any peer, and any peer in another region, wants slots too.
    pub(crate) fn on_own_report(&mut self, subject: u64, (at_peers, elsewhere): (bool, bool), now_ms: u64) {
        let residence = self.entry(subject);
        if !at_peers {
            residence.node_ms = residence.node_ms.min(now_ms);
        }
        if !elsewhere {
            residence.region_ms = residence.region_ms.min(now_ms);
        }
    }

    pub(crate) fn on_peer_report(&mut self, subject: u64, is_neighbour: bool) {
        let residence = self.entry(subject);
        residence.node_ms = NEVER;
        if !is_neighbour {
            residence.region_ms = NEVER;
        }
    }

    /// Ends all homes of this node, because a new peer does not know that it is their guest.
    pub(crate) fn end_all(&mut self) {
        for residence in &mut self.0 {
            *residence = Residence::away(residence.subject);
        }
    }

    fn entry(&mut self, subject: u64) -> &mut Residence {
        self.0.resize(CELLS, Residence::away(0));
        let residence = &mut self.0[cell(subject)];
        if residence.subject != subject {
            *residence = Residence::away(subject);
        }
        residence
    }
}

impl Residence {
    fn away(subject: u64) -> Self {
        Self { subject, node_ms: NEVER, region_ms: NEVER }
    }

    /// Whether a peer has reported the subject since this node last did so alone.
    pub(crate) fn may_be_at_peer(self) -> bool {
        self.node_ms == NEVER
    }

    /// Like `may_be_at_peer`, for the peers in other regions.
    pub(crate) fn may_be_elsewhere(self) -> bool {
        self.region_ms == NEVER
    }
}

fn cell(subject: u64) -> usize {
    (subject >> CELL_SHIFT) as usize % CELLS
}
