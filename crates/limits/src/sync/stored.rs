//! Connects the hot counters with the totals that are stored elsewhere: in the checkpoint, and in the table of totals
//! received from peers.
//!
//! When a counter becomes hot, each stored total becomes the slot of its process, and so merges by maximum with that
//! process's later reports.

use std::sync::Arc;

use crate::checkpoint::{Checkpoint, CounterId, CountingProcess, FOLDED, ProcessId, ProcessTable, Total};
use crate::counter::{AnyWindow, ScanCursor, StoredCount};
use crate::sync::CounterSync;
use crate::sync::peer_slot::{SlotChange, SlotReport};
use crate::sync::sources::{FOLDED_NODE_ID, SourceIndex};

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

    /// Whether the checkpoint has folded a process in this window: its totals are included in the sum of ended
    /// processes.
    pub(super) fn is_folded(&self, process: ProcessId, window: AnyWindow) -> bool {
        window.period.is_lasting() && self.book.as_ref().is_some_and(|book| book.processes.is_folded(process, window))
    }

    /// Merges the stored totals into the slots of a hot counter. Clears the slots of folded processes first, because
    /// the folded total includes them.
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
            let Some(source) = self.sources.source(slot.source).filter(|source| !source.connected) else { continue };
            let is_folded = |number| book.processes.is_folded(source.id, AnyWindow { period, number });
            slot.count = if is_folded(slot.window) { 0 } else { slot.count };
            slot.previous = slot.previous.filter(|(number, _)| !is_folded(*number));
        }
    }

    /// Returns the stored totals of other processes that affect decisions in the window `current`, each as its process,
    /// window and count.
    fn stored_totals(&mut self, key: u64, current: AnyWindow, now_ms: u64) -> Vec<(SourceIndex, AnyWindow, u64)> {
        let mut totals = Vec::new();
        let book = self.book.as_ref().filter(|_| current.period.is_lasting());
        let mut add = |node_id: &str, incarnation, window, count| {
            let index = self.sources.find_or_insert(node_id, incarnation, now_ms);
            totals.extend(index.map(|index| (index, window, count)));
        };

        for total in book.iter().flat_map(|book| book.totals_at(key)) {
            let window = total.counter.window;
            if total.counter.is_local || total.process == self.id || StoredCount::position(window, current).is_none() {
                continue;
            }
            match book.and_then(|book| book.processes.find(total.process)) {
                Some(CountingProcess { node_id, incarnation, .. }) => add(node_id, *incarnation, window, total.count),
                None if total.process == FOLDED => add(FOLDED_NODE_ID, 0, window, total.count),
                None => {}
            }
        }
        self.counters.received().visit_counter(key, current, |sender, total| {
            if book.is_none_or(|book| !book.processes.is_folded(sender.id, total.window)) {
                add(&sender.node_id, sender.incarnation, total.window, total.count);
            }
        });
        totals
    }
}
