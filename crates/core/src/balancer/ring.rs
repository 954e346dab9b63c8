//! Hash ring of the algorithm `consistent-hashing`. Each address has points on the ring, at the same places as in Kong
//! 3.9 (`kong/runloop/balancer/consistent_hashing.lua`). So each key reaches the same target as with Kong, and on every
//! node.

use std::fmt::Write;

use crate::balancer::xxhash32::xxhash32;

/// Number of points of each address if all weights are equal.
const POINTS_PER_ADDRESS: f64 = 160.0;
/// Minimum number of slots; smaller rings get this size, as in Kong.
const SLOTS_MIN: u32 = 1_000;
/// Marks a slot without a point.
const EMPTY: u32 = u32::MAX;

/// An address of the ring.
#[derive(Clone, Debug)]
pub(super) struct RingMember {
    /// Position of the address in its pool.
    pub address: u32,
    /// IP address, or host name in the SRV record from which the address comes.
    pub host: String,
    pub port: u16,
    pub weight: u32,
}

/// The slots of the ring that have a point. A key belongs to the point in its own slot or else to the next lower one.
#[derive(Debug)]
pub(super) struct HashRing {
    slot_count: u32,
    /// Numbers of the slots with a point, in ascending order.
    slots: Box<[u32]>,
    /// For each of these slots, the position in the pool of the address to which the point belongs.
    addresses: Box<[u32]>,
}

impl HashRing {
    /// Builds the ring. `members` must be ordered by target and address, because an occupied slot belongs to the first
    /// of them. `target_count`: number of targets of the upstream, also those without addresses, as in Kong.
    pub fn new(slot_count: u32, target_count: usize, members: &[RingMember]) -> Self {
        let slot_count = slot_count.max(SLOTS_MIN);
        let total: f64 = members.iter().map(|member| f64::from(member.weight)).sum();
        // The order of the operations is Kong's, because another one can round to another number.
        let points = |member: &RingMember| {
            let points = f64::from(member.weight) / total * target_count as f64 * POINTS_PER_ADDRESS;
            (points as u32).max(1)
        };
        let wanted: u64 = members.iter().map(|member| u64::from(points(member))).sum();
        let filled = if wanted > u64::from(slot_count) { None } else { fill(slot_count, members, points) };
        // Kong fails if there is no room for all points. Here each address gets its part of half of the slots.
        let reduced = |member: &RingMember| {
            let points = u64::from(points(member)) * u64::from(slot_count) / 2 / wanted.max(1);
            (points as u32).max(1)
        };
        let taken = filled.or_else(|| fill(slot_count, members, reduced)).unwrap_or_default();
        let points = || taken.iter().zip(0_u32..).filter(|(address, _)| **address != EMPTY);
        Self {
            slot_count,
            slots: points().map(|(_, slot)| slot).collect(),
            addresses: points().map(|(address, _)| *address).collect(),
        }
    }

    /// Returns the addresses in the order in which a key with this hash prefers them. An address occurs repeatedly.
    pub fn preferred(&self, hash: u32) -> impl Iterator<Item = u32> {
        let first = self.slots.partition_point(|slot| *slot <= hash % self.slot_count);
        let (before, after) = self.addresses.split_at(first);
        before.iter().rev().chain(after.iter().rev()).copied()
    }
}

/// Returns the address in each slot, or `EMPTY`. Returns `None` if there are not enough free slots for all points.
fn fill(slot_count: u32, members: &[RingMember], points: impl Fn(&RingMember) -> u32) -> Option<Vec<u32>> {
    let mut taken = vec![EMPTY; slot_count as usize];
    let mut name = String::new();
    for member in members {
        let mut missing = points(member);
        let mut number = 0;
        while missing > 0 {
            number += 1;
            if number > slot_count {
                return None;
            }
            name.clear();
            // The double colon is Kong's.
            let _ = write!(name, "{}::{} {number}", member.host, member.port);
            if let Some(slot) = taken.get_mut((xxhash32(name.as_bytes()) % slot_count) as usize)
                && *slot == EMPTY
            {
                *slot = member.address;
                missing -= 1;
            }
        }
    }
    Some(taken)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn members(weights: &[u32]) -> Vec<RingMember> {
        let member = |(address, weight): (u32, &u32)| {
            let [.., high, low] = address.to_be_bytes();
            RingMember { address, host: format!("10.0.{high}.{low}"), port: 80, weight: *weight }
        };
        (0..).zip(weights).map(member).collect()
    }

    fn owner(ring: &HashRing, key: u32) -> u32 {
        ring.preferred(xxhash32(key.to_string().as_bytes())).next().unwrap()
    }

    #[test]
    fn points_are_those_of_kong() {
        let ring = HashRing::new(10_000, 2, &members(&[100, 100]));
        assert_eq!(ring.slots.len(), 320);
        let slot = xxhash32(b"10.0.0.0::80 1") % 10_000;
        let at = ring.slots.binary_search(&slot).unwrap();
        assert_eq!(ring.addresses[at], 0);
        // A key in the slot of a point belongs to this point, and one just before it to the next lower point.
        assert_eq!(ring.preferred(slot).next(), Some(0));
        let lower = ring.addresses[at.checked_sub(1).unwrap_or(319)];
        assert_eq!(ring.preferred(slot + 10_000 - 1).next(), Some(lower));
    }

    #[test]
    fn only_keys_of_the_changed_address_move() {
        let all = members(&[100; 10]);
        let without_last = HashRing::new(10_000, 9, &all[..9]);
        let ring = HashRing::new(10_000, 10, &all);
        let moved = (0..10_000).filter(|key| owner(&ring, *key) != owner(&without_last, *key)).collect::<Vec<_>>();
        // Collisions move the points of other addresses to their next number, so a few more keys move.
        let to_others = moved.iter().filter(|key| owner(&ring, **key) != 9).count();
        assert!((500..1_500).contains(&moved.len()), "{}", moved.len());
        assert!(to_others < 100, "{to_others}");
    }

    #[test]
    fn keys_are_distributed_by_weight() {
        let ring = HashRing::new(65_536, 2, &members(&[300, 100]));
        let heavy = (0..10_000).filter(|key| owner(&ring, *key) == 0).count();
        assert!((6_500..8_500).contains(&heavy), "{heavy}");
    }

    #[test]
    fn every_address_has_a_point_even_if_there_are_too_many() {
        let ring = HashRing::new(10, 900, &members(&[1; 900]));
        let mut found = ring.addresses.to_vec();
        found.sort_unstable();
        found.dedup();
        assert_eq!((ring.slot_count, found.len()), (1_000, 900));
        assert_eq!(HashRing::new(1_000, 0, &[]).preferred(1).next(), None);
    }
}
