//! Uses digests to find the totals that a peer lacks, so that only these are sent.
//!
//! The totals of one process in one window are a *part*, which has a digest. A process is *quiet* if its totals have
//! not changed for `QUIET_MS`. Only parts of quiet processes are compared: while a process counts, the counter sync
//! delivers its totals, and two nodes seldom have the same ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidegate_proto::call::messages::BookDigests;

use crate::checkpoint::{Checkpoint, PartDigests, ProcessId};
use crate::counter::AnyWindow;

/// Time in ms without a changed total after which a process counts as quiet, and its totals are compared. Longer than
/// the intervals of the counter sync's rounds and of the saves.
const QUIET_MS: u64 = 6_000;
/// Maximum number of digests in each list of a call.
const SENT_MAX: usize = 10_000;
/// Maximum number of digests in `Digests::merged`.
const MERGED_MAX: usize = 1_024;

/// The state for comparing this node's checkpoint with its peers' by digests. Times are monotonic.
#[derive(Default)]
pub(super) struct Digests {
    /// The processes whose totals changed within `QUIET_MS`, with the time of the last change.
    busy: BTreeMap<ProcessId, u64>,
    /// Digests of received parts that still differ from this node's after the merge, for example because the checkpoint
    /// is full. They are listed as unwanted, so that peers do not send these parts again.
    merged: VecDeque<u64>,
}

impl Digests {
    pub(super) fn on_collected(&mut self, changes: &Checkpoint, now_ms: u64) {
        self.busy.retain(|_, changed_ms| *changed_ms + QUIET_MS > now_ms);
        self.busy.extend(changes.groups().map(|group| (group.process, now_ms)));
    }

    /// Records the digests of the parts that a peer has sent, after these parts were merged into `checkpoint`.
    pub(super) fn on_answer(&mut self, answer: Vec<u64>, checkpoint: &Checkpoint) {
        let own: BTreeSet<u64> = checkpoint.digests().into_values().collect();
        self.merged.extend(answer.into_iter().filter(|digest| !own.contains(digest)));
        self.merged.drain(..self.merged.len().saturating_sub(MERGED_MAX));
    }

    pub(super) fn forget_answers(&mut self) {
        self.merged.clear();
    }

    /// Returns the request for the parts that a peer has and `checkpoint` lacks.
    pub(super) fn question(&mut self, checkpoint: &Checkpoint, now_ms: u64) -> BookDigests {
        let offered = self.quiet_parts(checkpoint.digests(), now_ms).map(|(_, digest)| digest).take(SENT_MAX).collect();
        BookDigests { offered, unwanted: self.busy.keys().chain(&self.merged).copied().take(SENT_MAX).collect() }
    }

    /// Returns the parts that the asking peer lacks, and whether it offers parts that are unknown here.
    pub(super) fn compare(
        &mut self,
        question: &BookDigests,
        checkpoint: &Checkpoint,
        now_ms: u64,
    ) -> (BTreeSet<(ProcessId, AnyWindow)>, bool) {
        let known: BTreeSet<u64> = question.offered.iter().chain(&question.unwanted).copied().collect();
        let is_lacking =
            |((process, _), digest): &((ProcessId, _), u64)| !known.contains(process) && !known.contains(digest);
        let parts = checkpoint.digests();
        let own: BTreeSet<u64> = parts.values().chain(&self.merged).copied().collect();
        let lacking = self.quiet_parts(parts, now_ms).filter(is_lacking).map(|(part, _)| part).collect();
        (lacking, question.offered.iter().any(|digest| !own.contains(digest)))
    }

    fn quiet_parts(&mut self, parts: PartDigests, now_ms: u64) -> impl Iterator<Item = ((ProcessId, AnyWindow), u64)> {
        self.busy.retain(|_, changed_ms| *changed_ms + QUIET_MS > now_ms);
        parts.into_iter().filter(|((process, _), _)| !self.busy.contains_key(process))
    }
}
