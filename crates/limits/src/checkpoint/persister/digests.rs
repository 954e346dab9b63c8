//! Finds the totals that a peer lacks, without sending the others.
//!
//! The totals of one process in one window are a *part*, which has a digest. Only parts of *quiet* processes are
//! compared: while a process counts, the counter sync delivers its totals, and two nodes seldom have the same ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidegate_proto::call::messages::BookDigests;

use crate::checkpoint::{Checkpoint, PartDigests, ProcessId};
use crate::counter::AnyWindow;

/// Time in ms without a change after which a process is quiet: a round of the counter sync and a save take less.
const QUIET_MS: u64 = 6_000;
/// Maximum number of digests in each list of a call.
const SENT_MAX: usize = 10_000;
/// Maximum number of remembered digests of peers.
const MERGED_MAX: usize = 1_024;

/// The digests of a checkpoint. Times are monotonic.
#[derive(Default)]
pub(super) struct Digests {
    /// The processes that are not quiet, with the time of their last change.
    busy: BTreeMap<ProcessId, u64>,
    /// Digests of parts that were received and merged, but differ from the result, for example in a checkpoint that is
    /// full.
    merged: VecDeque<u64>,
}

impl Digests {
    pub(super) fn on_collected(&mut self, changes: &Checkpoint, now_ms: u64) {
        self.busy.retain(|_, changed_ms| *changed_ms + QUIET_MS > now_ms);
        self.busy.extend(changes.groups().map(|group| (group.process, now_ms)));
    }

    /// Records that the parts of an answer are merged into `checkpoint`.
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
