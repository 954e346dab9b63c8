//! Requests that wait although the counts are below the limit: for the reports of peers, or for held units to be
//! released.
//!
//! A waiting request is decided again at intervals. The waiting units never exceed the room that the counts leave,
//! because further requests would exceed the limit in any case.

use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use smallvec::SmallVec;

use crate::counter::Counters;

/// Longest wait of a request in ms: several rounds of reports between the most distant regions.
pub(crate) const WAIT_MAX_MS: u64 = 2_000;
/// Maximum number of waiting requests of one subject on a node. The node has twice as many slots in all, and a subject
/// gets another only while it has fewer than are free. Further requests are refused provisionally.
const WAITING_MAX: u64 = 8_192;
/// Shortest time in ms between two tries of a request.
const PAUSE_MS: u64 = 25;
/// Maximum number of tries per ms on a node; the pauses grow with the number of waiting requests.
const TRIES_PER_MS: u64 = 40;

/// Registers a request as waiting, until the value is dropped.
#[derive(Debug)]
pub(crate) struct WaitingSlot {
    pub counters: Arc<Counters>,
    /// Time in ms after which the next try is due.
    pub pause_ms: u64,
    owner: u64,
    units: u64,
}

/// The slots of a request that waits at the counters of several subjects.
pub(crate) type WaitingSlots = SmallVec<[WaitingSlot; 1]>;

impl WaitingSlot {
    /// Lets the request also wait at its other subjects, each given with its units. The peers confirm only what waits, so
    /// otherwise the confirmation of one limit would lapse while the request waits for that of the next.
    pub(crate) fn also_at(self, subjects: impl Iterator<Item = (u64, u64)>) -> WaitingSlots {
        let counters = Arc::clone(&self.counters);
        let mut slots = WaitingSlots::from_buf([self]);
        for (subject, units) in subjects {
            if slots.iter().all(|slot| slot.owner != subject) {
                slots.extend(Self::take(&counters, subject, units, u64::MAX, WAIT_MAX_MS));
            }
        }
        slots
    }

    /// Registers a request as waiting if `room` suffices for its `units` plus those that already wait under `owner`.
    /// Otherwise returns the units that already wait. `left_ms` is what the request has left of `WAIT_MAX_MS`.
    pub(crate) fn take(counters: &Arc<Counters>, owner: u64, units: u64, room: u64, left_ms: u64) -> Result<Self, u64> {
        let reservations = &counters.reservations;
        let mut shard = reservations.of(owner);
        let of_owner = shard.waiting.get(&owner).copied().unwrap_or(0);
        let on_node = reservations.waiting.load(Relaxed);
        // Only units are tracked per owner. Its number of waiting requests is at most its units, and at most the number
        // of waiting requests on the node.
        let has_slot = of_owner.min(on_node) + on_node < 2 * WAITING_MAX;
        if units > room.saturating_sub(of_owner) || left_ms == 0 || !has_slot {
            return Err(of_owner);
        }

        shard.waiting.insert(owner, of_owner + units);
        reservations.waiting.fetch_add(1, Relaxed);
        let pause_ms = PAUSE_MS.max(on_node / TRIES_PER_MS).min(left_ms);
        Ok(Self { counters: Arc::clone(counters), pause_ms, owner, units })
    }
}

impl Drop for WaitingSlot {
    fn drop(&mut self) {
        let reservations = &self.counters.reservations;
        reservations.waiting.fetch_sub(1, Relaxed);

        let mut shard = reservations.of(self.owner);
        if let Entry::Occupied(mut entry) = shard.waiting.entry(self.owner) {
            *entry.get_mut() -= self.units;
            if *entry.get() == 0 {
                entry.remove();
                shard.granted.remove(&self.owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_owner_leaves_slots_for_the_next() {
        let counters = Arc::<Counters>::default();
        let take = |owner| WaitingSlot::take(&counters, owner, 1, u64::MAX, WAIT_MAX_MS).ok();
        let slots = [1, 2, 3].map(|owner| Vec::from_iter(std::iter::from_fn(|| take(owner))));
        assert_eq!(slots.each_ref().map(Vec::len), [8_192, 4_096, 2_048]);
    }
}
