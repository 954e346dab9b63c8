//! Makes sure that peers count a unit exactly once while it is *settled*, that is, turns from a held unit of a request
//! in flight into a counted hit (`tidegate_counters::in_flight`).

use tidegate_proto::frame::Counts;

use crate::counter::{AnyPeriod, Window};
use crate::sync::CounterSync;

impl CounterSync {
    /// Schedules an urgent report for each counter whose held units have brought it near its limit. Judged by its
    /// counts alone, such a counter would wait for the next round.
    pub(super) fn expedite_counts(&mut self, now_ms: u64) {
        for key in self.counters.take_expedited() {
            let reading = self.counters.find(key).and_then(|handle| self.counters.read_any(handle, now_ms));
            let Some(reading) = reading else { continue };
            self.heat_for_peer(key, reading.window, reading.limit, now_ms);
            self.update_counters([key], now_ms);

            if let Some(counter) = self.shared.get_mut(&key) {
                counter.sent.due_count = counter.own.admitted;
                counter.touched_ms = now_ms;
                counter.heat.needed_ms = now_ms;
                self.active.insert(key);
            }
        }
    }

    /// Passes the received counts to the amounts in flight, so that a peer's settled units stop taking room once the
    /// counter includes them. Call it after the counts were published to the request path.
    pub(super) fn announce_merged(&self, peer: &str, counts: &Counts) {
        if !self.counters.in_progress().has_peer_units() {
            return;
        }

        for group in &counts.groups {
            let node_id = match &group.source {
                None => peer,
                Some((node_id, incarnation)) if self.is_replaced(node_id, *incarnation) => continue,
                Some((node_id, _)) => node_id.as_str(),
            };
            let Some((period, _)) = AnyPeriod::from_wire(group.period, group.limit) else { continue };
            for slot in &group.slots {
                self.counters.on_count_merged(node_id, slot.key, Window { period, number: group.window }, slot.count);
            }
        }
    }

    /// Whether a process of `node_id` that is later than `incarnation` has connected.
    fn is_replaced(&self, node_id: &str, incarnation: u64) -> bool {
        self.sources.peer(node_id).is_some_and(|(_, latest)| latest.incarnation > incarnation)
    }
}
