//! The digests by which two nodes compare their checkpoints. `proto/README.md` specifies them.
//!
//! A digest is a sum of hashes of totals. So each run caches the amount by which it changes the digests of the runs
//! before it, and a comparison reads only the runs that are new since the last one.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::checkpoint::processes::ProcessId;
use crate::checkpoint::run::{Run, RunReader};
use crate::checkpoint::total::Total;
use crate::counter::AnyWindow;

/// The digests of the shared totals, by process and window.
pub(crate) type PartDigests = BTreeMap<(ProcessId, AnyWindow), u64>;

pub(super) fn of_runs(runs: &[Arc<Run>]) -> PartDigests {
    let mut parts = PartDigests::new();
    for (position, run) in runs.iter().enumerate() {
        let differences = run.digests.get_or_init(|| differences(run, &runs[..position]));
        for (group, difference) in run.groups.iter().zip(differences).filter(|(group, _)| !group.is_local) {
            let digest = parts.entry((group.process, group.window)).or_default();
            *digest = digest.wrapping_add(*difference);
        }
    }
    parts
}

fn differences(run: &Run, earlier: &[Arc<Run>]) -> Vec<u64> {
    let mut differences = vec![0_u64; run.groups.len()];
    let mut reader = RunReader::new(earlier);
    for row in &run.rows {
        let total = run.total(*row);
        let before = reader.totals_of(row.key).count_of(total.counter, total.process);
        if before < total.count {
            let difference = &mut differences[row.group()];
            *difference = difference.wrapping_add(hash(total)).wrapping_sub(hash(Total { count: before, ..total }));
        }
    }
    differences
}

fn hash(Total { counter, process, count, .. }: Total) -> u64 {
    let numbers = [process, counter.window.number.into(), counter.key, count];
    if count == 0 { 0 } else { xxh3_64(numbers.map(u64::to_le_bytes).as_flattened()) }
}
