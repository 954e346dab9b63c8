//! Connects the hot counters with the totals that are stored elsewhere: in the checkpoint, and in the table of totals
//! received from peers.
//!
//! When a counter becomes hot, each stored total becomes the slot of its process, and so merges by maximum with that
//! process's later reports.

use std::sync::Arc;

use tidegate_proto::frame::COUNT_MAX;

use crate::checkpoint::{Checkpoint, CounterId, CountingProcess, ProcessId, ProcessTable, Total, is_sum};
use crate::counter::{AnyWindow, ScanCursor, StoredCount};
use crate::sync::CounterSync;
use crate::sync::peer_slot::{SlotChange, SlotReport};
use crate::sync::sources::{CountSource, FOLDED_NODE_ID, SourceIndex};

impl CounterSync {
    /// Replaces the checkpoint. `book` must contain all totals that `take_received` has returned so far. Hot counters
    /// that have totals in `changed` reload their slots from it.
    pub fn use_book(&mut self, book: Arc<Checkpoint>, changed: &Checkpoint, now_ms: u64) {
        book.lend_to(&self.counters, self.id, now_ms);
        self.has_local_counts = book.groups().any(|group| group.is_local && group.process == self.id);
        self.book = Some(book);
        if changed.is_empty() {
            return;
        }
        let mut keys: Vec<u64> =
            self.shared.keys().copied().filter(|key| !changed.totals_at(*key).is_empty()).collect();
        keys.sort_unstable();
        for key in &keys {
            self.restore_slots(*key, now_ms);
        }
        self.update_counters(keys, now_ms);
    }

    /// Returns the slots of long windows that peers have sent since the last call, with their processes.
    pub fn take_received(&mut self) -> (ProcessTable, Vec<Total>) {
        let mut totals = Vec::new();
        self.counters.change_received().take_lasting(|_, it| {
            let counter = CounterId { key: it.key, window: it.window, is_local: false };
            totals.push(Total { counter, process: it.process, count: it.count, limit: it.limit });
        });
        (std::mem::take(&mut self.received_from), totals)
    }

    /// Whether the checkpoint has folded a process in this window: its totals are included in a sum.
    pub(super) fn is_folded(&self, process: ProcessId, window: AnyWindow) -> bool {
        window.period.is_lasting() && self.book.as_ref().is_some_and(|book| book.processes.is_folded(process, window))
    }

    /// Whether the hits of a folded process must still count.
    pub(super) fn has_outlived_fold(&self, source: &CountSource) -> bool {
        self.book.as_ref().is_some_and(|book| has_outlived_fold(book, source))
    }

    /// Merges the stored totals into the slots of a hot counter. Clears the slots of folded processes first, because
    /// the sums include them.
    pub(super) fn restore_slots(&mut self, key: u64, now_ms: u64) {
        let Some(counter) = self.shared.get_mut(&key) else { return };
        let current = AnyWindow::at(counter.window.period, now_ms / 1_000);
        counter.restored_window = current.number;
        if current.period.is_brief() {
            return;
        }

        self.clear_folded_slots(key);
        let totals = self.stored_totals(key, current, now_ms);
        let Some(counter) = self.shared.get_mut(&key) else { return };
        for (index, window, count) in totals {
            let report = SlotReport { count, demand_per_ms: 0.0, stopped: false, at_ms: 0 };
            if counter.merge_slot(index, window.number, report, now_ms) == SlotChange::New
                && let Some(source) = self.sources.source_mut(index)
            {
                source.slots += 1;
            }
        }
    }

    /// Loads the stored totals of the current window into all cold counters. Needed after a clock step, because a cold
    /// counter ignores totals that arrive for a window that is not current.
    pub(super) fn refresh_cold(&self, now_ms: u64) {
        let mut cursor = ScanCursor::default();
        while let Some(readings) = self.counters.read_chunk(&mut cursor, now_ms) {
            for counts in readings.iter().map(|it| it.counts).filter(|it| !self.shared.contains_key(&it.key)) {
                self.counters.refresh(counts.key, AnyWindow::at(counts.window.period, now_ms / 1_000), now_ms);
            }
        }
    }

    fn clear_folded_slots(&mut self, key: u64) {
        let (Some(counter), Some(book)) = (self.shared.get_mut(&key), &self.book) else { return };
        let period = counter.window.period;
        for slot in counter.slots.iter_mut().filter(|_| period.is_lasting()) {
            let Some(source) = self.sources.source(slot.source).filter(|it| !has_outlived_fold(book, it)) else {
                continue;
            };
            let is_folded = |number| book.processes.is_folded(source.id, AnyWindow { period, number });
            slot.count = if is_folded(slot.window) { 0 } else { slot.count };
            slot.previous = slot.previous.filter(|(number, _)| !is_folded(*number));
        }
    }

    /// Returns the stored totals of other processes that affect decisions in the window `current`, each as its process,
    /// window and count. All sums of a window share one slot.
    fn stored_totals(&mut self, key: u64, current: AnyWindow, now_ms: u64) -> Vec<(SourceIndex, AnyWindow, u64)> {
        let mut totals = Vec::new();
        let book = self.book.as_ref().filter(|_| current.period.is_lasting());
        let mut add = |node_id: &str, incarnation, window, count| {
            let index = self.sources.find_or_insert(node_id, incarnation, now_ms);
            totals.extend(index.map(|index| (index, window, count)));
        };

        let mut sums = [0_u64; 2];
        for total in book.iter().flat_map(|book| book.totals_at(key)) {
            let window = total.counter.window;
            let Some(at) = StoredCount::position(window, current) else { continue };
            if total.counter.is_local || total.process == self.id {
                continue;
            }
            if is_sum(total.process) {
                sums[at] = sums[at].saturating_add(total.count).min(COUNT_MAX);
            } else if let Some(CountingProcess { node_id, incarnation, .. }) =
                book.and_then(|book| book.processes.find(total.process))
            {
                add(node_id, *incarnation, window, total.count);
            }
        }
        for (window, count) in [current.previous(), current].into_iter().zip(sums).filter(|(_, count)| *count > 0) {
            add(FOLDED_NODE_ID, 0, window, count);
        }
        self.counters.received().visit_counter(key, current, |sender, total| {
            if book.is_none_or(|book| !book.processes.is_folded(sender.id, total.window)) {
                add(&sender.node_id, sender.incarnation, total.window, total.count);
            }
        });
        totals
    }
}

/// A connection alone does not show that a process runs: behind a cut, the process may have ended seconds ago.
fn has_outlived_fold(book: &Checkpoint, source: &CountSource) -> bool {
    source.connected && book.processes.has_outlived_fold(source.id, source.last_frame_ms)
}
