//! Stores the amounts in flight that one peer reports, for as long as its stream lasts.

use tidegate_counters::in_flight::{PeerAmounts, SlotReport, UnitReport, UnitWindow};
use tidegate_proto::call::messages::InFlightRow;

use crate::counter::Counters;
use crate::in_flight::sender::KEEP_ALIVE_MS;

/// Time in ms without a part after which the amounts of a peer lapse.
const SILENCE_MAX_MS: u64 = 3 * KEEP_ALIVE_MS;

/// The receiving end of one stream. Dropping it frees the amounts of the peer. A peer has at most one at a time.
pub struct InFlightReceiver {
    amounts: PeerAmounts,
    is_complete: bool,
}

impl InFlightReceiver {
    pub fn new(node_id: &str, counters: &Counters) -> Self {
        Self { amounts: counters.in_progress().peer(node_id), is_complete: false }
    }

    pub fn receive(&mut self, part: &[InFlightRow]) {
        self.is_complete |= part.is_empty();
        for row in part {
            match *row {
                InFlightRow::Slots(subject, held, wanted) => self.amounts.receive(subject, SlotReport { held, wanted }),
                InFlightRow::Units(subject, period, number, held, counted) => {
                    self.amounts.receive_units(UnitWindow { subject, period, number }, UnitReport { held, counted });
                }
            }
        }
    }

    /// Whether all amounts have arrived that the peer had when the stream began.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the time in ms within which the next part has to arrive; `None` if the peer may stay silent. After that
    /// time, the caller drops the receiver and asks again.
    pub fn silence_max_ms(&self) -> Option<u64> {
        (!self.is_complete || !self.amounts.is_empty()).then_some(SILENCE_MAX_MS)
    }
}
