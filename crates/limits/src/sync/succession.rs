//! Passes the totals of short windows from a process to its successor, at a zero-downtime restart. A node
//! that was suspended gets them from a peer in the same way.
//!
//! Checkpoints store only windows of an hour or longer, so they lack these totals. Each total keeps the id of the
//! process that counted it, so it merges by maximum with what the peers send later.

use crate::checkpoint::{Checkpoint, CounterId, CountingProcess, ProcessTable, Total};
use crate::counter::{AnyWindow, ReceivedCount, Sender, StoredCount};
use crate::sync::peer_slot::{SlotChange, SlotReport};
use crate::sync::{CounterSync, SyncInput};

/// The predecessor's totals count as complete if it was last seen within this many ms. The successor also relays them
/// to its peers for this long.
const SUCCESSION_MS: u64 = 10_000;
/// An inherited counter of a window below 10 s stays hot if it has used at least 1/`HOT_DIVISOR` of its limit.
const HOT_DIVISOR: u64 = 4;

impl CounterSync {
    /// Like `SyncInput::Drain`, but the last round sends only changed counts. It skips the scan of all counters for
    /// withheld counts, because clients are waiting for the successor.
    pub fn drain_for_successor(&mut self, now_ms: u64) {
        self.has_successor = true;
        self.on(SyncInput::Drain, now_ms);
    }

    /// Returns the totals of other processes in windows below an hour, and the table of these processes, for the
    /// successor.
    pub fn short_totals(&self) -> (ProcessTable, Vec<Total>) {
        let mut processes = ProcessTable::default();
        let mut totals = Vec::new();
        let mut add = |node_id: &str, incarnation, it: ReceivedCount| {
            if processes.find(it.process).is_none() {
                processes.insert(CountingProcess::new(node_id, incarnation, 0));
            }
            let counter = CounterId { key: it.key, window: it.window, is_local: false };
            totals.push(Total { counter, process: it.process, count: it.count, limit: it.limit });
        };

        for (sender, total) in self.counters.received().iter().filter(|(_, it)| !it.window.period.is_lasting()) {
            add(&sender.node_id, sender.incarnation, total);
        }

        // For windows below 10 s, only hot counters store the peers' totals.
        for (&key, counter) in self.shared.iter().filter(|(_, counter)| counter.window.period.is_brief()) {
            for slot in &counter.slots {
                let Some(source) = self.sources.source(slot.source) else { continue };
                for (number, count) in slot.previous.into_iter().chain([(slot.window, slot.count)]) {
                    let window = AnyWindow { number, ..counter.window };
                    let total = ReceivedCount { key, window, process: source.id, count, limit: counter.limit };
                    add(&source.node_id, source.incarnation, total);
                }
            }
        }
        (processes, totals)
    }

    /// Merges the totals of windows below an hour that the predecessor or a peer knows. Skips those of this process,
    /// which would count twice.
    pub fn inherit(&mut self, totals: &Checkpoint, now_ms: u64) {
        let totals = &totals.select(|total| total.process != self.id);
        self.keep_inherited(totals);
        for of_key in totals.keys() {
            let Some(&Total { counter, .. }) = of_key.first() else { continue };
            let current = AnyWindow::at(counter.window.period, now_ms / 1_000);
            if current.period.is_brief() {
                self.inherit_brief(&of_key, &totals.processes, current, now_ms);
            } else if self.shared.contains_key(&counter.key) {
                self.restore_slots(counter.key, now_ms);
                self.update_counters([counter.key], now_ms);
            } else {
                self.counters.refresh(counter.key, current, now_ms);
            }
        }

        let is_predecessor = |process: &CountingProcess| {
            process.node_id == self.me.node_id && process.seen_ms.abs_diff(now_ms) < SUCCESSION_MS
        };
        if totals.processes.iter().any(|(_, process)| is_predecessor(process)) {
            self.succeed(now_ms);
        }
    }

    /// Ends the startup guard (`GUARD_MS`), because this process now has the counts from before its start. Also
    /// schedules the predecessor's totals to be sent to all peers, which lack what it admitted after leaving the
    /// cluster.
    fn succeed(&mut self, now_ms: u64) {
        self.guard_until_ms = 0;
        self.started_ms = 0;
        self.update_parameters();

        self.relays_until_ms = now_ms + SUCCESSION_MS;
        for peer in self.sources.connected_ids().iter() {
            self.resync.add(peer.clone());
        }
    }

    /// Stores inherited totals like totals received from peers. Skips windows below 10 s, which `inherit_brief`
    /// handles.
    fn keep_inherited(&self, totals: &Checkpoint) {
        let sender = |(id, process): (_, &CountingProcess)| Sender {
            id,
            node_id: process.node_id.clone(),
            incarnation: process.incarnation,
        };
        let senders = Vec::from_iter(totals.processes.iter().map(sender));
        let len_max = self.received_max();

        let mut received = self.counters.change_received();
        for Total { counter, process, count, limit } in totals.iter().filter(|it| !it.counter.window.period.is_brief())
        {
            let Ok(at) = senders.binary_search_by_key(&process, |sender| sender.id) else { continue };
            let total = ReceivedCount { key: counter.key, window: counter.window, process, count, limit };
            if !received.add(&senders[at], total, len_max) {
                self.counters.record_loss();
            }
        }
    }

    /// Merges the inherited totals of one key with a window below 10 s. Only a hot counter can merge them, so the
    /// counter is made hot. If it is far below its limit, it turns cold again at once, and keeps their sum.
    fn inherit_brief(&mut self, totals: &[Total], processes: &ProcessTable, current: AnyWindow, now_ms: u64) {
        let counting = totals.iter().filter(|total| StoredCount::position(total.counter.window, current).is_some());
        let Some(&Total { counter: CounterId { key, .. }, limit, .. }) = counting.clone().next() else { return };
        let was_hot = self.shared.contains_key(&key);
        self.heat_for_peer(key, current, limit, now_ms);

        for total in counting.clone() {
            let Some(process) = processes.find(total.process) else { continue };
            let Some(index) = self.sources.find_or_insert(&process.node_id, process.incarnation, now_ms) else {
                continue;
            };
            let Some(counter) = self.shared.get_mut(&key) else { return };
            let report = SlotReport { count: total.count, demand_per_ms: 0.0, stopped: false, at_ms: 0 };
            if counter.merge_slot(index, total.counter.window.number, report, now_ms) == SlotChange::New
                && let Some(source) = self.sources.source_mut(index)
            {
                source.slots += 1;
            }
        }
        self.update_counters([key], now_ms);

        let sum = counting.map(|total| total.count).fold(0, u64::saturating_add);
        if !was_hot && sum < limit / HOT_DIVISOR {
            self.cool(key, now_ms);
        }
    }
}
