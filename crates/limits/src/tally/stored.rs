//! Connects the shared counters of long windows with the count book: a counter begins with the totals in the book, and
//! the slots that peers send are collected for it.
//!
//! A total of the book becomes the slot of its process, so it merges with the reports of that process by maximum.

use std::sync::Arc;

use tidegate_proto::frame::{COUNT_MAX, SlotGroup};

use crate::books::{CountBook, CounterId, CountingProcess, FOLDED, ProcessTable, Total};
use crate::counter::AnyWindow;
use crate::tally::Tally;
use crate::tally::peer_slot::{SlotChange, SlotReport};
use crate::tally::sources::{FOLDED_NODE_ID, SourceIndex};

/// Maximum number of received slots between two calls of `take_received`. Further ones are not stored by this node.
const RECEIVED_MAX: usize = 1 << 21;

impl Tally {
    /// Replaces the count book. Shared counters that have totals in `changed` receive those of the new book.
    pub fn use_book(&mut self, book: Arc<CountBook>, changed: &CountBook, now_ms: u64) {
        self.book = Some(book);
        if changed.is_empty() {
            return;
        }
        let mut keys: Vec<u64> =
            self.shared.keys().copied().filter(|key| !changed.totals_of(*key).is_empty()).collect();
        keys.sort_unstable();
        for key in &keys {
            self.restore_slots(*key, now_ms);
        }
        self.update_counters(keys, now_ms);
    }

    /// Removes and returns the slots of long windows that peers have sent, with their processes.
    pub fn take_received(&mut self) -> (ProcessTable, Vec<Total>) {
        std::mem::take(&mut self.received)
    }

    /// Merges the totals of the book into the slots of a shared counter. The folded total replaces its parts.
    pub(super) fn restore_slots(&mut self, key: u64, now_ms: u64) {
        let Some(counter) = self.shared.get_mut(&key) else { return };
        let period = counter.window.period;
        let sources = &mut self.sources;
        if !period.is_lasting() {
            return;
        }
        let current = AnyWindow::at(period, now_ms / 1_000);
        counter.restored_window = current.number;
        let Some(book) = &self.book else { return };
        for slot in &mut counter.slots {
            let Some(source) = sources.source(slot.source).filter(|source| !source.connected) else { continue };
            let process = CountingProcess::id_of(&source.node_id, source.incarnation);
            let is_folded = |number| book.processes.is_folded(process, AnyWindow { period, number });
            slot.count = if is_folded(slot.window) { 0 } else { slot.count };
            slot.previous = slot.previous.filter(|(number, _)| !is_folded(*number));
        }
        let counts = |window: AnyWindow| window == current || period.is_sliding() && window == current.previous();
        for total in book.totals_of(key).iter().filter(|total| !total.counter.is_local && counts(total.counter.window))
        {
            let (node_id, incarnation) = match book.processes.find(total.process) {
                Some(process) => (process.node_id.as_str(), process.incarnation),
                None if total.process == FOLDED => (FOLDED_NODE_ID, 0),
                None => continue,
            };
            if node_id == self.me.node_id && incarnation == self.me.incarnation {
                continue;
            }
            let Some(index) = sources.find_or_insert(node_id, incarnation, now_ms) else { continue };
            let report = SlotReport { count: total.count, demand_per_ms: 0.0, stopped: false, at_ms: 0 };
            if counter.merge_slot(index, total.counter.window.number, report, now_ms) == SlotChange::New
                && let Some(source) = sources.source_mut(index)
            {
                source.slots += 1;
            }
        }
    }

    /// Collects the slots of a received group for the book. Returns `false` if the folded total has them already.
    pub(super) fn collect_for_book(
        &mut self,
        index: SourceIndex,
        (window, limit): (AnyWindow, u64),
        group: &SlotGroup,
        now_ms: u64,
    ) -> bool {
        let (Some(book), Some(source)) = (&self.book, self.sources.source(index)) else { return true };
        if !window.period.is_lasting() {
            return true;
        }
        let seen_ms = if source.connected { now_ms } else { source.incarnation };
        let process = CountingProcess::new(&source.node_id, source.incarnation, seen_ms);
        if book.processes.is_folded(process.id(), window) {
            // A process that was folded during a long partition must still use up the limit.
            return source.connected;
        }
        let (processes, totals) = &mut self.received;
        let process = processes.insert(process);
        let slots = group.slots.iter().filter(|slot| slot.key != 0).take(RECEIVED_MAX - totals.len());
        totals.extend(slots.map(|slot| {
            let counter = CounterId { key: slot.key, window, is_local: false };
            Total { counter, process, count: slot.count.min(COUNT_MAX), limit }
        }));
        true
    }
}
