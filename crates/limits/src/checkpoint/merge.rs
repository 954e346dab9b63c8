//! Merges runs into one, and removes the least valuable totals of a run that is too long.

use crate::checkpoint::processes::{ProcessTable, TableUnion};
use crate::checkpoint::run::{MergedRows, Run, RunBuilder};
use crate::checkpoint::total::{MergedTotal, Total, TotalGroup, count_of_entry};
use crate::counter::Row;

/// Number of low bits that `rank` drops from its `f32` value. Three bits of the mantissa remain, so values that differ
/// by less than an eighth may get the same rank.
const RANK_SHIFT: u32 = 20;

/// A run, and the position of its checkpoint among those that are merged.
pub(super) struct MergeInput<'a> {
    pub run: &'a Run,
    pub checkpoint: usize,
}

/// What a merge does with the rows of a group.
#[derive(Clone, Copy)]
enum GroupFate {
    Expired,
    /// The rows are kept. Caches the group's index in the result, once the fast path for keys with a single row has
    /// looked it up.
    Kept(Option<usize>),
}

/// Merges runs into one. `tables` has the process table of each input checkpoint, and `union` is that of the result.
pub(super) fn merge(inputs: &[MergeInput<'_>], tables: &[&ProcessTable], union: &TableUnion, now_ms: u64) -> Run {
    let fate = |group: &TotalGroup| match group.window.expires_s() <= now_ms / 1_000 {
        true => GroupFate::Expired,
        false => GroupFate::Kept(None),
    };
    let mut fates: Vec<Vec<GroupFate>> = inputs.iter().map(|it| it.run.groups.iter().map(fate).collect()).collect();
    let mut builder = RunBuilder::with_capacity(inputs.iter().map(|input| input.run.rows.len()).sum());
    let mut rows = MergedRows::new(inputs.iter().map(|input| input.run));
    let mut of_key: Vec<(usize, Row)> = Vec::new();
    let mut totals = Vec::new();

    while let Some(first) = rows.next() {
        of_key.clear();
        of_key.push(first);
        of_key.extend(std::iter::from_fn(|| rows.next_of(first.1.key)));
        of_key.retain(|(position, row)| matches!(fates[*position][row.group()], GroupFate::Kept(_)));

        // Most keys have one row, which is copied without being unpacked.
        if let [(position, row)] = of_key[..]
            && let GroupFate::Kept(index) = &mut fates[position][row.group()]
        {
            *index = index.or_else(|| builder.index_of(folded(inputs[position].run.groups[row.group()], union)));
            if let Some(index) = *index {
                builder.push_row(row.key, index, row.count());
            }
            continue;
        }

        totals.clear();
        totals.extend(of_key.iter().map(|(position, row)| inputs[*position].total(*row, union)));
        totals.sort_by_key(|it| it.total.counter);
        for of_counter in totals.chunk_by_mut(|a, b| a.total.counter == b.total.counter) {
            let limit = of_counter.iter().rev().map(|it| it.total.limit).find(|limit| *limit > 0).unwrap_or(0);
            of_counter.sort_unstable_by_key(|it| it.entry);
            for parts in of_counter.chunk_by(|a, b| a.entry == b.entry) {
                let MergedTotal { total, entry, .. } = parts[0];
                builder.push(&Total { process: entry, count: count_of_entry(parts, tables), limit, ..total });
            }
        }
    }
    builder.finish()
}

/// Removes keys until at most `len_max` totals remain. It prefers to keep counters that have used half of their limit,
/// and then large counts in long windows. So a flood of new clients displaces no monthly quota.
pub(super) fn trim(run: &mut Run, len_max: usize) {
    // A histogram, because sorting the keys by rank would need more memory than the run.
    let mut lens_by_rank = vec![0; 1 << (u32::BITS - RANK_SHIFT)];
    for rows in run.rows.chunk_by(|a, b| a.key == b.key) {
        lens_by_rank[rank(&run.groups, rows)] += rows.len();
    }
    let mut room = len_max;
    for len in lens_by_rank.iter_mut().rev() {
        *len = room.min(*len);
        room -= *len;
    }

    let mut read = 0;
    let mut written = 0;
    while let Some(rows) = run.rows[read..].chunk_by(|a, b| a.key == b.key).next() {
        let len = rows.len();
        let room = &mut lens_by_rank[rank(&run.groups, rows)];
        if len <= *room {
            *room -= len;
            run.rows.copy_within(read..read + len, written);
            written += len;
        }
        read += len;
    }
    run.rows.truncate(written);
    run.rows.shrink_to_fit();
    run.remove_unused_groups();
}

impl MergeInput<'_> {
    fn total(&self, row: Row, union: &TableUnion) -> MergedTotal {
        let total = self.run.total(row);
        MergedTotal { total, checkpoint: self.checkpoint, entry: folded(total.group(), union).process }
    }
}

fn folded(group: TotalGroup, union: &TableUnion) -> TotalGroup {
    TotalGroup { process: union.entry_of(group.process, group.window, group.is_local), ..group }
}

/// Returns the priority with which `trim` keeps the rows of one key: count times window length, boosted if half the
/// limit is used. It uses the bits of a float, which for positive floats sort like the values.
fn rank(groups: &[TotalGroup], rows: &[Row]) -> usize {
    let count: f32 = rows.iter().map(|row| row.count() as f32).sum();
    let limit = rows.iter().map(|row| groups[row.group()].limit).max().unwrap_or(0);
    let length_s = rows.first().map_or(0, |row| groups[row.group()].window.period.length_s());

    let value = count * length_s as f32 * if 2.0 * count >= limit as f32 { 1e12 } else { 1.0 };
    (value.to_bits() >> RANK_SHIFT) as usize
}
