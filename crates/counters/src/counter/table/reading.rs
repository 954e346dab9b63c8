//! Reads many counters of the table: those that have changed, or all.

use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::period::Consistency;
use crate::counter::table::{CHUNK_LEN, CounterTable};
use crate::counter::view::{AnyReading, ChangeMarks, ColdReading, ScanCursor};

impl CounterTable {
    /// Adds an entry to the sets of changed entries that apply to its period and consistency. The caller has just set
    /// its dirty flag.
    pub(crate) fn on_changed(&self, number: u32, period: AnyPeriod, consistency: Consistency) {
        self.feeds.insert(self.position(number), period, consistency);
    }

    /// Visits the counters with a period of an hour or longer that have changed since the last call. Visits all of them
    /// if the last call passed different `marks`, or if there was none.
    pub(crate) fn lasting_changes(&self, marks: &mut ChangeMarks, now_ms: u64, mut visit: impl FnMut(&AnyReading)) {
        let read = self.feeds.begin_lasting_read();
        let has_followed = std::mem::replace(&mut marks.0, read) + 1 == read && read > 1;
        let mut visit_lasting = |counter: &Counter, period: AnyPeriod| {
            if period.is_lasting() {
                visit(&counter.read(period, now_ms));
            }
        };

        self.feeds.lasting.take(|position| {
            self.with_changed(position, |counter, period| has_followed.then(|| visit_lasting(counter, period)));
            true
        });
        let mut cursor = ScanCursor::default();
        while !has_followed && self.visit_chunk(&mut cursor, &mut visit_lasting) {}
    }

    /// Visits the changed counters that have to be sent to peers, and marks them as read, until `visit` returns
    /// `false`.
    pub(crate) fn take_unsent(&self, nodes: u32, now_ms: u64, mut visit: impl FnMut(&ColdReading) -> bool) {
        while let Some(reading) = self.feeds.pop_evicted() {
            if !visit(&reading) {
                return;
            }
        }
        self.feeds.unsent.take(|position| {
            let reading = self.with_changed(position, |counter, period| {
                let reading = counter.read_cold(period, now_ms);
                counter.set_noted(&reading, nodes, now_ms);
                reading
            });
            reading.is_none_or(|reading| visit(&reading))
        });
    }

    /// Visits the counters among the next entries, under the lock of their shard. Returns `false` after the last ones.
    pub(crate) fn visit_chunk(&self, cursor: &mut ScanCursor, mut visit: impl FnMut(&Counter, AnyPeriod)) -> bool {
        let Some(number) = cursor.entry else { return false };
        let at = (number >> 24) as usize;
        let first = number & 0xff_ffff;
        let shard = &self.shards[at];

        let allocator = shard.lock();
        let end = allocator.used.min(first + CHUNK_LEN as u32);
        for entry in first..end {
            if let Some(counter) = shard.counter(entry).filter(|counter| counter.key() != 0) {
                visit(counter, allocator.period(entry, counter));
            }
        }

        let next_shard = (at + 1 < self.shards.len()).then(|| (at as u32 + 1) << 24);
        cursor.entry = if end < allocator.used { Some(number - first + end) } else { next_shard };
        cursor.entry.is_some()
    }

    /// Converts an entry number, which has the shard in its upper 8 bits, to the entry's index in `ChangeFeeds`.
    pub(super) fn position(&self, number: u32) -> usize {
        (number >> 24) as usize * self.shards[0].entries as usize + (number & 0xff_ffff) as usize
    }

    /// Clears the dirty flag of the entry with this index in `ChangeFeeds`, and runs `with` on its counter; `None` if
    /// the entry is free.
    fn with_changed<R>(&self, position: usize, with: impl FnOnce(&Counter, AnyPeriod) -> R) -> Option<R> {
        let entries = self.shards[0].entries as usize;
        let handle = self.take(((position / entries) << 24 | (position % entries)) as u32)?;
        self.with_period(handle, with)
    }
}
