//! The count book: the counts of long windows in the form in which they are stored and transferred.
//!
//! A counter is a grow-only counter whose actors are processes. A book has the dots of many counters in one sorted list,
//! because a tree for each of a million counters needs five times the memory. One `crdts::VClock`, the state of a
//! `GCounter`, merges the dots of each counter in turn. Books merge in any order and any number of times without counting
//! a hit twice, so the disk, the database and peers can all hold parts of the same counts.
//!
//! The totals of processes that have ended are folded into one, so that a counter does not grow with each deployment. A
//! book lists the processes that it has folded, and ignores their totals from then on. Nodes fold without agreement.
//! When two books have folded different processes, each fold is completed by the totals that it lacks, and the greater
//! result is kept. That result is never too high, and exact if one of the books had all totals.

mod codec;
mod processes;
mod total;

#[cfg(test)]
mod tests;

pub use crate::books::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable, SIGN_OF_LIFE_MS};
pub use crate::books::total::{CounterId, Total};

use std::collections::BTreeSet;

use crdts::VClock;

use crate::counter::{AnyWindow, Counters, StoredCount, Window};

/// Maximum number of totals of a book, per counter of its capacity.
const TOTALS_PER_COUNTER: usize = 4;

/// The key of the subject hash. When two nodes have different keys, both continue with the smaller, that is, older one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HashKey {
    /// Unix time in ms at which a node first used the key.
    pub created_ms: u64,
    pub bytes: [u8; 16],
}

/// Totals by counter and process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountBook {
    pub key: Option<HashKey>,
    /// Has the process of each total.
    pub processes: ProcessTable,
    /// Sorted by counter and process, without two for the same pair.
    totals: Vec<Total>,
}

/// What a merge removes and folds.
#[derive(Clone, Copy, Debug)]
pub struct MergeRules {
    /// Counters that have expired at this time are removed.
    pub now_ms: u64,
    /// Maximum number of counter keys. Those with the smallest counts in the shortest windows are removed.
    pub capacity: usize,
    /// Whether the books have had the time to receive the last totals of processes that ended long ago.
    pub is_informed: bool,
}

impl CountBook {
    /// Creates a book from totals in any order. Of several for the same counter and process, the greatest is kept.
    pub fn new(key: Option<HashKey>, processes: ProcessTable, mut totals: Vec<Total>) -> Self {
        totals.retain(|total| total.count > 0);
        totals.sort_by(|a, b| (a.counter, a.process, b.count).cmp(&(b.counter, b.process, a.count)));
        totals.dedup_by_key(|total| (total.counter, total.process));
        Self { key, processes, totals }
    }

    /// Merges books into one. Later books have the more recent limits.
    pub fn merge<'a>(books: impl IntoIterator<Item = &'a CountBook>, rules: MergeRules) -> Self {
        let books: Vec<&CountBook> = books.into_iter().collect();
        let tables: Vec<&ProcessTable> = books.iter().map(|book| &book.processes).collect();
        let mut processes = ProcessTable::default();
        for (_, process) in tables.iter().flat_map(|table| table.iter()) {
            processes.insert(process.clone());
        }
        processes.mark_folded(rules.now_ms, rules.is_informed);

        let mut totals = Vec::with_capacity(books.iter().map(|book| book.len()).sum());
        // Most totals have the same window, and the end of a month takes long to compute.
        let mut last: Option<(AnyWindow, bool)> = None;
        for (position, book) in (0..).zip(&books) {
            for total in &book.totals {
                let known = last.filter(|(window, _)| *window == total.counter.window);
                last = known.or_else(|| Some((total.counter.window, total.counter.has_expired(rules.now_ms))));
                if last.is_some_and(|(_, has_expired)| !has_expired) {
                    totals.push(Total {
                        process: if total.process == FOLDED { position } else { total.process },
                        ..*total
                    });
                }
            }
        }
        totals.sort_by_key(|total| total.counter);
        merge_counters(&mut totals, &tables, &processes);
        trim(&mut totals, rules.capacity);
        totals.shrink_to_fit();

        let mut book = Self { key: books.iter().filter_map(|book| book.key).min(), processes, totals };
        book.remove_unused_processes();
        book
    }

    pub fn totals(&self) -> &[Total] {
        &self.totals
    }

    /// Returns the number of totals.
    pub fn len(&self) -> usize {
        self.totals.len()
    }

    pub fn is_empty(&self) -> bool {
        self.totals.is_empty()
    }

    /// Returns the totals of one counter key, in all windows.
    pub fn totals_of(&self, key: u64) -> &[Total] {
        let rest = &self.totals[self.totals.partition_point(|total| total.counter.key < key)..];
        &rest[..rest.iter().take_while(|total| total.counter.key == key).count()]
    }

    /// Returns the totals of each counter key.
    pub fn by_key(&self) -> impl Iterator<Item = &[Total]> {
        self.totals.chunk_by(|a, b| a.counter.key == b.counter.key)
    }

    /// Like `totals_of`, for keys that never decrease. All calls together read the book once.
    pub fn reader<'a>(&'a self) -> impl FnMut(u64) -> &'a [Total] {
        let mut rest = &self.totals[..];
        move |key| {
            rest = &rest[rest.iter().take_while(|total| total.counter.key < key).count()..];
            &rest[..rest.iter().take_while(|total| total.counter.key == key).count()]
        }
    }

    /// Whether merging this total would change nothing.
    pub fn includes(&self, total: &Total) -> bool {
        self.is_among(self.totals_of(total.counter.key), total)
    }

    /// Returns the shared totals that `other` does not include.
    pub fn shared_beyond(&self, other: &Self) -> Self {
        self.beyond(other, |total| !total.counter.is_local)
    }

    /// Returns the selected totals that `other` does not include.
    pub(crate) fn beyond(&self, other: &Self, is_selected: impl Fn(&Total) -> bool) -> Self {
        let mut others_of = other.reader();
        self.select(|total| is_selected(total) && !other.is_among(others_of(total.counter.key), total))
    }

    /// Returns a book with the selected totals.
    pub fn select(&self, is_selected: impl FnMut(&Total) -> bool) -> Self {
        // Memory that is not written costs nothing, and growing would copy.
        let mut selected = Vec::with_capacity(self.len());
        selected.extend(self.totals.iter().copied().filter(is_selected));
        selected.shrink_to_fit();
        self.with_totals(selected)
    }

    /// Splits the book into books of at most `len_max` totals; at least one.
    pub fn parts(&self, len_max: usize) -> Vec<Self> {
        if self.len() <= len_max {
            return vec![self.clone()];
        }
        self.totals.chunks(len_max).map(|totals| self.with_totals(totals.to_vec())).collect()
    }

    /// Adds the greatest local count among the `totals` of one key to `counters`.
    pub fn restore_local(totals: &[Total], counters: &Counters, now_ms: u64) {
        let local = totals.iter().filter(|total| total.counter.is_local);
        if let Some((last, window, counts)) = current_counts(local, u64::max, now_ms) {
            counters.restore_local(last.counter.key, window, last.limit, counts, now_ms);
        }
    }

    /// Returns what the book has of a counter for the process `me`.
    pub(crate) fn recall(&self, me: ProcessId, key: u64, window: AnyWindow) -> Option<StoredCount> {
        let mut stored = StoredCount::default();
        for total in self.totals_of(key) {
            let is_previous = window.period.is_sliding() && total.counter.window == window.previous();
            let Some(at) = [is_previous, total.counter.window == window].iter().position(|is| *is) else { continue };
            if total.process != me && !total.counter.is_local {
                stored.others[at] = stored.others[at].saturating_add(total.count);
            } else if total.process == me && total.count > stored.own[at] {
                stored.own[at] = total.count;
                stored.is_local = total.counter.is_local;
            }
            stored.limit = stored.limit.max(total.limit);
        }
        Some(stored).filter(|stored| stored.own != [0; 2] || stored.others != [0; 2])
    }

    /// Returns the `max` counters that have used the largest part of their limit in the current window.
    pub(crate) fn fullest(&self, me: ProcessId, max: usize, now_ms: u64) -> Vec<(u64, AnyWindow, StoredCount)> {
        let keep = |rows: &mut Vec<(u64, AnyWindow, StoredCount)>| {
            rows.sort_unstable_by_key(|(key, _, stored)| {
                let count = u128::from(stored.own[1]) + u128::from(stored.others[1]);
                (std::cmp::Reverse((count << 32) / u128::from(stored.limit.max(1))), *key)
            });
            rows.truncate(max);
        };
        let mut rows = Vec::new();
        for counter in self.by_key().filter_map(|totals| Some(totals.last()?.counter)) {
            let window = AnyWindow::at(counter.window.period, now_ms / 1_000);
            rows.extend(self.recall(me, counter.key, window).map(|stored| (counter.key, window, stored)));
            if rows.len() > max.saturating_mul(2) {
                keep(&mut rows);
            }
        }
        keep(&mut rows);
        rows
    }

    /// Like `includes`, with the totals that this book has for the key.
    fn is_among(&self, of_key: &[Total], total: &Total) -> bool {
        let is_as_great =
            |own: &Total| (own.counter, own.process) == (total.counter, total.process) && own.count >= total.count;
        of_key.iter().any(is_as_great) || self.processes.is_folded(total.process, total.counter.window)
    }

    fn with_totals(&self, totals: Vec<Total>) -> Self {
        let mut book = Self { key: self.key, processes: self.processes.clone(), totals };
        book.remove_unused_processes();
        book
    }

    fn remove_unused_processes(&mut self) {
        let mut counting = BTreeSet::new();
        let mut folded_windows = BTreeSet::new();
        for total in &self.totals {
            match total.process {
                FOLDED => folded_windows.insert(total.counter.window),
                process => counting.insert(process),
            };
        }
        let folded_from_s = folded_windows.into_iter().map(|window| window.start_s()).min();
        self.processes.retain_needed(&counting, folded_from_s.unwrap_or(u64::MAX));
    }
}

impl std::fmt::Debug for HashKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HashKey").field("created_ms", &self.created_ms).finish_non_exhaustive()
    }
}

/// Returns the last of the totals of one key, the current window, and the combined counts of the previous and the
/// current window. The previous one counts only if the period is sliding.
pub(crate) fn current_counts<'a>(
    totals: impl Iterator<Item = &'a Total> + Clone,
    combine: fn(u64, u64) -> u64,
    now_ms: u64,
) -> Option<(&'a Total, AnyWindow, [u64; 2])> {
    let last = totals.clone().last()?;
    let window = Window::at(last.counter.window.period, now_ms / 1_000);
    let count_in = |window: AnyWindow| {
        totals.clone().filter(|total| total.counter.window == window).map(|total| total.count).fold(0, combine)
    };
    let previous = if window.period.is_sliding() { count_in(window.previous()) } else { 0 };
    Some((last, window, [previous, count_in(window)]))
}

/// Replaces the totals of each counter with their merge, in place: a merge has no more totals than its input.
fn merge_counters(totals: &mut Vec<Total>, tables: &[&ProcessTable], union: &ProcessTable) {
    let mut read = 0;
    let mut written = 0;
    let mut counter = VClock::new();
    while let Some(first) = totals.get(read).copied() {
        let len = totals[read..].iter().take_while(|total| total.counter == first.counter).count();
        let of_counter = &totals[read..read + len];
        if of_counter.iter().all(|total| total.process == first.process) {
            // A counter with one actor is its greatest total.
            let is_folded =
                total::BOOK_POSITIONS.contains(&first.process) || union.is_folded(first.process, first.counter.window);
            let process = if is_folded { FOLDED } else { first.process };
            let limit = total::latest_limit(of_counter);
            let count = of_counter.iter().map(|total| total.count).fold(0, u64::max);
            totals[written] = Total { process, count, limit, ..first };
            written += 1;
        } else {
            let merged = total::merge(of_counter, &mut counter, tables, union);
            totals[written..written + merged.len()].copy_from_slice(&merged);
            written += merged.len();
        }
        read += len;
    }
    totals.truncate(written);
}

/// Removes keys until the totals fit `capacity`: last those that have used half of their limit, and before them those with
/// great counts in long windows. So a flood of new clients displaces no monthly quota.
fn trim(totals: &mut Vec<Total>, capacity: usize) {
    let by_key = || totals.chunk_by(|a, b| a.counter.key == b.counter.key);
    let mut room = capacity.saturating_mul(TOTALS_PER_COUNTER);
    if totals.len() <= room && by_key().count() <= capacity {
        return;
    }
    let used = |totals: &[Total]| {
        let count: f32 = totals.iter().map(|total| total.count as f32).sum();
        let is_half_used = 2.0 * count >= total::latest_limit(totals) as f32;
        count * totals[0].counter.window.period.length_s() as f32 * if is_half_used { 1e12 } else { 1.0 }
    };
    let mut ranked: Vec<(f32, usize, u64)> = by_key().map(|of| (used(of), of.len(), of[0].counter.key)).collect();
    ranked.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then(a.2.cmp(&b.2)));
    let fitting = ranked.into_iter().take(capacity).map_while(|(_, len, key)| {
        room = room.checked_sub(len)?;
        Some(key)
    });
    let mut kept: Vec<u64> = fitting.collect();
    kept.sort_unstable();
    totals.retain(|total| kept.binary_search(&total.counter.key).is_ok());
}
