//! A *run* is an array of totals, sorted by counter key, at 16 bytes per total. A checkpoint consists of a few runs.
//!
//! Most totals have the same window, process and limit as many others. So a run stores each such *group* once, and a
//! row has only the key, the count and the index of its group.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::{Arc, OnceLock};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::checkpoint::total::{KeyTotals, Total, TotalGroup};
use crate::counter::{GROUPS_MAX, Row};

/// Totals sorted by counter key. A run has at most one row for each counter and process, and no group without a row.
#[derive(Debug, Default)]
pub(super) struct Run {
    pub groups: Vec<TotalGroup>,
    pub rows: Vec<Row>,
    /// Unix time in seconds at which the first of its counters expires.
    pub expires_s: u64,
    /// For each group, the amount by which this run changes the digest of the runs before it. Computed on first use.
    pub digests: OnceLock<Vec<u64>>,
}

#[derive(Default)]
pub(super) struct RunBuilder {
    run: Run,
    indexes: HashMap<TotalGroup, usize, FixedState>,
}

/// A k-way merge of several runs. Yields rows by key, and for equal keys by run, each with the position of its run.
pub(super) struct MergedRows<'a> {
    rests: Vec<&'a [Row]>,
    /// The next key of each run that has one, with the position of the run.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
}

/// Looks up the totals of keys in several runs. It only moves forward, so keys must be requested in ascending order.
pub(super) struct RunReader<'a> {
    rests: SmallVec<[(&'a Run, &'a [Row]); 8]>,
}

impl Run {
    pub(super) fn total(&self, row: Row) -> Total {
        self.groups[row.group()].total(row.key, row.count())
    }

    /// Removes the groups that no row refers to, and renumbers the others. Call it after removing rows.
    pub(super) fn remove_unused_groups(&mut self) {
        let mut indexes = vec![None; self.groups.len()];
        let mut used = Vec::new();
        for row in &mut self.rows {
            let index = *indexes[row.group()].get_or_insert_with(|| {
                used.push(self.groups[row.group()]);
                used.len() - 1
            });
            *row = Row::new(row.key, index, row.count());
        }
        self.groups = used;
    }
}

impl RunBuilder {
    /// Creates a builder with room for `len` rows. Overestimating is cheap, because untouched pages use no memory,
    /// whereas growing would copy the rows.
    pub(super) fn with_capacity(len: usize) -> Self {
        let mut builder = Self::default();
        builder.run.rows.reserve_exact(len);
        builder
    }

    pub(super) fn push(&mut self, total: &Total) {
        if total.count > 0
            && let Some(group) = self.index_of(total.group())
        {
            self.push_row(total.counter.key, group, total.count);
        }
    }

    /// Returns the index for `push_row`; `None` if there are too many groups.
    pub(super) fn index_of(&mut self, group: TotalGroup) -> Option<usize> {
        if let Some(index) = self.indexes.get(&group) {
            return Some(*index);
        }
        let index = Some(self.run.groups.len()).filter(|index| *index < GROUPS_MAX)?;
        self.run.groups.push(group);
        self.indexes.insert(group, index);
        Some(index)
    }

    pub(super) fn push_row(&mut self, key: u64, group: usize, count: u64) {
        self.run.rows.push(Row::new(key, group, count));
    }

    /// Sorts the rows and returns the run. Of several rows for one counter and process, only the greatest is kept.
    pub(super) fn sort(mut self) -> Run {
        let Run { groups, rows, .. } = &mut self.run;
        let dot = |row: &Row| (groups[row.group()].window, groups[row.group()].is_local, groups[row.group()].process);

        rows.sort_unstable_by(|a, b| {
            a.key.cmp(&b.key).then_with(|| (dot(a), b.count(), a.group()).cmp(&(dot(b), a.count(), b.group())))
        });
        rows.dedup_by(|a, b| a.key == b.key && dot(a) == dot(b));
        self.run.remove_unused_groups();
        self.finish()
    }

    /// Returns the run of rows that were added in the order of their keys.
    pub(super) fn finish(self) -> Run {
        let mut run = self.run;
        run.rows.shrink_to_fit();
        run.expires_s = run.groups.iter().map(|group| group.window.expires_s()).min().unwrap_or(u64::MAX);
        run
    }
}

impl<'a> MergedRows<'a> {
    pub(super) fn new(runs: impl Iterator<Item = &'a Run>) -> Self {
        let rests: Vec<&[Row]> = runs.map(|run| &run.rows[..]).collect();
        let heads =
            rests.iter().enumerate().filter_map(|(position, rows)| Some(Reverse((rows.first()?.key, position))));
        Self { heads: heads.collect(), rests }
    }

    /// Returns the next row if it has this key.
    pub(super) fn next_of(&mut self, key: u64) -> Option<(usize, Row)> {
        self.heads.peek().filter(|Reverse((next, _))| *next == key)?;
        self.next()
    }
}

impl Iterator for MergedRows<'_> {
    type Item = (usize, Row);

    fn next(&mut self) -> Option<(usize, Row)> {
        let mut head = self.heads.peek_mut()?;
        let Reverse((_, position)) = *head;
        let (row, rest) = self.rests[position].split_first()?;
        self.rests[position] = rest;

        match rest.first() {
            Some(next) => *head = Reverse((next.key, position)),
            None => _ = PeekMut::pop(head),
        }
        Some((position, *row))
    }
}

impl<'a> RunReader<'a> {
    pub(super) fn new(runs: &'a [Arc<Run>]) -> Self {
        Self { rests: runs.iter().map(|run| (&**run, &run.rows[..])).collect() }
    }

    pub(super) fn totals_of(&mut self, key: u64) -> KeyTotals {
        let mut totals = KeyTotals::default();
        for (run, rest) in &mut self.rests {
            // An exponential search, so that reading all keys in turn takes linear time.
            let mut end = 1;
            while rest.get(end).is_some_and(|row| row.key < key) {
                end *= 2;
            }
            *rest = &rest[rest[..end.min(rest.len())].partition_point(|row| row.key < key)..];

            for row in rest.iter().take_while(|row| row.key == key) {
                totals.insert(run.total(*row));
            }
        }
        totals
    }
}

/// Returns the totals of each key in the runs of one checkpoint.
pub(super) fn by_key(runs: &[Arc<Run>]) -> impl Iterator<Item = KeyTotals> {
    let mut rows = MergedRows::new(runs.iter().map(|run| &**run));
    std::iter::from_fn(move || {
        let (position, first) = rows.next()?;
        let mut totals = KeyTotals::default();
        totals.insert(runs[position].total(first));
        while let Some((position, row)) = rows.next_of(first.key) {
            totals.insert(runs[position].total(row));
        }
        Some(totals)
    })
}
