//! Moves counts and usage from a draining process to its successor, after a zero-downtime restart.
//!
//! A draining process finishes its requests after its last save. It passes these late counts to its successor in
//! *batches* of increments. The successor adds the increments to its own totals, because the stored totals of the old
//! process are final: a checkpoint may already have folded them, and the successor may already have taken over the
//! local ones. Adding is not idempotent, so a batch must be adopted at most once.
//!
//! A batch is `HEADER`, the record of a checkpoint, and the record of a usage increment for each day.
//!
//! A process with a mesh first passes a *batch of totals*: `TOTALS_HEADER`, and the record of a checkpoint with the
//! shared counts of short windows, by process. These are not increments, because the peers have most of them already.

use crate::checkpoint::persister::increments::LateCounts;
use crate::checkpoint::recall::current_counts;
use crate::checkpoint::{Checkpoint, ProcessTable, Total};
use crate::counter::{Consistency, Counters};
use crate::usage::head::{PartDetails, PartHead};
use crate::usage::record::PartIncrement;

const HEADER: &[u8] = b"tidegate late counts 1\n";
pub const TOTALS_HEADER: &[u8] = b"tidegate short totals 1\n";

impl LateCounts {
    /// Encodes the batch of totals, which must be sent before any other batch. The tuple comes from
    /// `CounterSync::short_totals`.
    pub fn take_totals(&mut self, (mut processes, mut totals): (ProcessTable, Vec<Total>), unix_ms: u64) -> Vec<u8> {
        let now_ms = self.counters.cluster_ms(unix_ms);
        processes.insert(self.me.clone());
        totals.extend_from_slice(self.take_short_totals(now_ms));
        totals.retain(|total| total.count > 0 && !total.counter.has_expired(now_ms));
        [TOTALS_HEADER, &Checkpoint::new(None, processes, totals).encode()].concat()
    }

    /// Returns what was counted since the last batch; `None` if that is nothing.
    pub fn take_batch(&mut self, unix_ms: u64) -> Option<Vec<u8>> {
        let now_ms = self.counters.cluster_ms(unix_ms);
        let increments = self.take_increments(now_ms);
        let days = self.counters.meter().take_all(now_ms / 1_000);
        if increments.is_empty() && days.is_empty() {
            return None;
        }

        let mut book = Checkpoint::new(None, ProcessTable::default(), increments);
        book.processes.insert(self.me.clone());
        let mut batch = [HEADER, &book.encode()].concat();
        for (day, lines) in days {
            // `adopt` reads only `day`, but decoding rejects a head without a valid node id and region.
            let name = &self.me.node_id;
            let head = PartHead { day, version: 1, node_id: name.clone(), region: name.clone(), ..PartHead::default() };
            batch.extend(PartIncrement { after: 0, head, details: PartDetails::default(), lines }.encode());
        }
        Some(batch)
    }
}

/// Adds a batch to the counts and the usage of this process. Stops at the first defect in the batch, and returns a
/// description of it.
pub fn adopt(batch: &[u8], counters: &Counters, unix_ms: u64) -> Result<(), String> {
    let mut rest = batch.strip_prefix(HEADER).ok_or("the format is unknown")?;
    add_counts(&Checkpoint::decode(&mut rest)?, counters, unix_ms);

    while !rest.is_empty() {
        let PartIncrement { head, lines, .. } = PartIncrement::decode(&mut rest).map_err(|error| error.to_string())?;
        for line in &lines {
            counters.meter().add_line(head.day, line);
        }
    }
    Ok(())
}

/// Reads a batch of totals, for `CounterSync::inherit`. The error names the defect.
pub fn decode_totals(batch: &[u8]) -> Result<Checkpoint, &'static str> {
    Checkpoint::decode(&mut batch.strip_prefix(TOTALS_HEADER).ok_or("the format is unknown")?)
}

/// Adds the totals of all processes in a checkpoint to the counts of this process.
pub fn add_counts(checkpoint: &Checkpoint, counters: &Counters, unix_ms: u64) {
    let now_ms = counters.cluster_ms(unix_ms);
    for totals in checkpoint.keys() {
        if let Some((last, window, counts)) = current_counts(totals.iter(), u64::saturating_add, now_ms) {
            let consistency = if last.counter.is_local { Consistency::Local } else { Consistency::Cluster };
            counters.restore(last.counter.key, window, consistency, last.limit, counts, now_ms);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
