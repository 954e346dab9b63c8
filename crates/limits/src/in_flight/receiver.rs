//! Stores the amounts in flight that one peer reports.

use std::collections::BTreeSet;

use tidegate_counters::in_flight::{PeerAmounts, SlotReport, UnitReport, UnitWindow};
use tidegate_proto::call::messages::InFlightRow;

use crate::counter::Counters;
use crate::in_flight::sender::{ANSWER, KEEP_ALIVE_MS, QUESTION, slot_row, unit_row};

/// Time in ms without a message from a peer after which its amounts in flight expire.
const SILENCE_MAX_MS: u64 = 3 * KEEP_ALIVE_MS;

/// Receives the amounts in flight of one peer, across successive streams. Dropping it frees these amounts. There is at
/// most one receiver for each peer.
pub struct InFlightReceiver {
    amounts: PeerAmounts,
    is_complete: bool,
    /// The amounts of an earlier stream that the current one has not reported yet.
    unconfirmed_slots: BTreeSet<u64>,
    unconfirmed_units: BTreeSet<UnitWindow>,
}

impl InFlightReceiver {
    pub fn new(node_id: &str, counters: &Counters) -> Self {
        Self {
            amounts: counters.in_progress().peer(node_id),
            is_complete: false,
            unconfirmed_slots: BTreeSet::new(),
            unconfirmed_units: BTreeSet::new(),
        }
    }

    pub fn receive(&mut self, part: &[InFlightRow]) {
        for row in part {
            match *row {
                InFlightRow::Slots(subject, held, wanted) => {
                    self.unconfirmed_slots.remove(&subject);
                    self.amounts.receive(subject, SlotReport { held, wanted });
                }
                InFlightRow::Units(_, QUESTION, _, _, asked_ms) => self.amounts.receive_question(asked_ms),
                InFlightRow::Units(asker, ANSWER, _, _, asked_ms) => self.amounts.receive_answer(asker, asked_ms),
                InFlightRow::Units(subject, period, number, held, counted) => {
                    let window = UnitWindow { subject, period, number };
                    self.unconfirmed_units.remove(&window);
                    self.amounts.receive_units(window, UnitReport { held, counted });
                }
            }
        }

        if part.is_empty() {
            self.is_complete = true;
            for subject in std::mem::take(&mut self.unconfirmed_slots) {
                self.amounts.receive(subject, SlotReport::default());
            }
            for window in std::mem::take(&mut self.unconfirmed_units) {
                self.amounts.remove_units(window);
            }
        }
    }

    /// Prepares for a new stream from the peer. The stored amounts stay valid until the stream's initial snapshot
    /// replaces them.
    pub fn restart(&mut self) {
        self.is_complete = false;
        self.unconfirmed_slots = self.amounts.slots().into_iter().map(|(subject, _)| subject).collect();
        self.unconfirmed_units = self.amounts.units().into_iter().map(|(window, _)| window).collect();
    }

    pub fn has_amounts(&self) -> bool {
        !self.amounts.is_empty()
    }

    /// Returns the peer's stored amounts as rows that `receive` accepts.
    pub fn rows(&self) -> Vec<InFlightRow> {
        let units = self.amounts.units().into_iter().map(|(window, report)| unit_row(window, report));
        self.amounts.slots().into_iter().map(slot_row).chain(units).collect()
    }

    /// Whether all amounts have arrived that the peer had when the stream began.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the time in ms within which the peer's next message must arrive; `None` if the peer has no amounts and
    /// may stay silent. After that time, the caller drops the receiver and opens a new stream.
    pub fn silence_max_ms(&self) -> Option<u64> {
        (!self.is_complete || !self.amounts.is_empty()).then_some(SILENCE_MAX_MS)
    }
}
