//! The interface of the count persister: its host, its inputs and its tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::BookDigests;

use crate::checkpoint::{Checkpoint, MergeRules};
use tidegate_counters::policies::PolicyPeriods;

/// The disk and the counter sync of a node. Calls may block.
pub trait PersisterHost: Send {
    /// See `CounterSync::take_received`. Empty without peers.
    fn take_received(&mut self) -> Checkpoint;

    /// See `CounterSync::use_book`.
    fn use_book(&mut self, checkpoint: Arc<Checkpoint>, changed: &Checkpoint);

    /// See `CounterSync::has_peer_slots`.
    fn has_peer_slots(&self) -> bool;

    /// Returns the nodes that have left or were removed, also those that are no longer listed as peers. Each has the
    /// incarnation of its last process.
    fn departed(&self) -> BTreeMap<String, u64> {
        BTreeMap::new()
    }

    /// Whether the file should be rewritten, because it has grown, or is not open.
    fn is_file_full(&self) -> bool;

    /// Appends checkpoints to the file. Returns whether they are durable.
    fn append(&mut self, checkpoints: &[Checkpoint]) -> bool;

    /// Replaces the file with one checkpoint. Returns whether it is durable.
    fn rewrite(&mut self, checkpoint: &Checkpoint) -> bool;
}

/// A peer, with its state according to cluster membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersisterPeer {
    pub node_id: String,
    pub incarnation: u64,
    pub presence: PeerPresence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerPresence {
    /// The peer runs, and has a direct connection to this node.
    Connected,
    /// The peer has no connection, but may be running and connect soon.
    Expected,
    /// The peer runs, but is reached only through other peers. These relay calls, unless they run an older release.
    Indirect,
    Dead,
    Left,
}

impl PeerPresence {
    /// Whether calls are sent to the peer.
    pub(crate) fn is_reached(self) -> bool {
        matches!(self, Self::Connected | Self::Indirect)
    }
}

/// How a node reaches its database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseReach {
    pub is_unreachable: bool,
    /// Whether the node is one of the few that keep connections to the database.
    pub is_near: bool,
}

/// How long a starting node waits for its counts.
#[derive(Clone, Copy, Debug)]
pub struct StartWait {
    pub timeout_ms: u64,
    pub has_mesh: bool,
    /// Whether the configured seed addresses include another node.
    pub has_seeds: bool,
}

/// Work that takes time. Its result is a `PersisterInput`.
#[derive(Debug)]
pub enum PersisterTask {
    /// Call a peer, which answers with `CountPersister::answer`.
    Ask { node_id: String, incarnation: u64, question: BookQuestion },
    /// Add a row to the database.
    Store(Arc<Checkpoint>),
    /// Query the greatest row id in the database, or 0 without rows, to detect changes.
    Probe,
    /// Load all rows of the database, and merge them with `StoredCounts::read_shared`. With `replaces`, also store the
    /// result as one row in their place.
    Read { rules: MergeRules, replaces: bool },
}

/// The totals that a peer is asked for.
#[derive(Clone, Debug)]
pub enum BookQuestion {
    Whole,
    /// The totals that were counted by processes of the asked node.
    Own,
    /// The totals that the caller lacks, according to its digests.
    Beyond(BookDigests),
}

#[derive(Debug)]
pub enum PersisterInput {
    /// All peers, after each change.
    Peers(Vec<PersisterPeer>),
    /// The limits of the configuration in use, after each change.
    Policies(PolicyPeriods),
    Answer {
        node_id: String,
        incarnation: u64,
        book: Result<Vec<u8>, CallError>,
    },
    Stored,
    Probed(i64),
    Read(StoredCounts),
    /// A task for the database has failed.
    Failed,
    /// An insertion has found that the rows should be merged.
    MergeDue,
}

/// The contents of the database.
#[derive(Debug)]
pub struct StoredCounts {
    pub book: Checkpoint,
    /// Ids of the rows that may be deleted when `book` is stored in their place.
    pub ids: Vec<i64>,
    pub(super) last_id: i64,
    /// Number of bytes of all rows.
    pub(super) len: u64,
    /// Whether a row has fields or periods that only a later version can read.
    pub(super) has_later_rows: bool,
}

impl StoredCounts {
    /// Merges rows, each an id and an encoded checkpoint.
    pub fn read(rows: Vec<(i64, Vec<u8>)>, rules: MergeRules) -> Self {
        Self::read_shared(rows.into_iter().map(|(id, bytes)| (id, bytes.into())).collect(), rules)
    }

    /// As `read`, for rows in the buffers in which they arrived.
    pub fn read_shared(rows: Vec<(i64, Bytes)>, rules: MergeRules) -> Self {
        let last_id = rows.iter().map(|(id, _)| *id).max().unwrap_or(0);
        let mut ids = Vec::new();
        let mut checkpoints = Vec::new();
        let mut len = 0;
        let count = rows.len();
        for (id, bytes) in rows {
            let decoded = Checkpoint::decode_known(&bytes);
            // A damaged row may be replaced, because no version can read it. A row of a later version must stay.
            ids.extend(decoded.as_ref().map_or(Some(id), |(_, is_whole)| is_whole.then_some(id)));
            let skipped = |defect: &&str| tracing::warn!(id, "skipped a row of the table counts: {defect}");
            checkpoints.extend(decoded.inspect_err(skipped).map(|(checkpoint, _)| checkpoint));
            len += bytes.len() as u64;
        }
        let book = Checkpoint::merge(&checkpoints, rules);
        drop(checkpoints);
        Self { book: book.with_local_totals_folded(rules), has_later_rows: ids.len() < count, ids, last_id, len }
    }
}
