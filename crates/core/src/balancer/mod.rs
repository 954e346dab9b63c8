//! Selects the address to which each try of a request is sent. Pure code: events and times are arguments.
//!
//! An upstream has an [`pool::AddressPool`], built from its targets and their resolved addresses. Each worker thread
//! selects from it with its own [`selector::Selector`]. The health of the addresses is shared by all threads
//! ([`shared_pool`]). A service whose host is no upstream uses its addresses in turn ([`RoundRobin`]).

pub mod address_health;
mod candidates;
pub mod capacity_queue;
pub mod checks;
pub mod circuit_breaker;
pub mod health;
mod latency;
mod levels;
pub mod manual_health;
pub mod missing_machines;
pub mod places;
pub mod pool;
pub mod probe_schedule;
pub mod probe_sharing;
mod ranking;
pub mod readiness;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod reference;
pub mod region;
pub mod replay;
pub mod resolved_hosts;
pub mod retry_budget;
mod ring;
pub mod selector;
pub mod shared_pool;
pub mod steering;
mod warm_up;
pub mod wheel;
pub mod xxhash32;

use crate::balancer::resolved_hosts::HostAddress;

/// The fractional part of the golden ratio, multiplied by 2^64.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The round-robin state for the addresses of one host.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundRobin {
    next_start: usize,
}

/// The order in which one exchange tries the addresses.
///
/// Each exchange has its own sequence, so that concurrent exchanges do not lead each other back to an address that has
/// just failed.
#[derive(Clone, Copy, Debug)]
pub struct AddressSequence {
    position: usize,
}

impl RoundRobin {
    /// Returns the sequence of the next exchange; it begins one address after that of the previous exchange.
    pub fn start(&mut self) -> AddressSequence {
        let sequence = AddressSequence { position: self.next_start };
        self.next_start = self.next_start.wrapping_add(1);
        sequence
    }
}

impl AddressSequence {
    /// Returns the address for the next try; the first one follows the last. `None` if there are no addresses.
    pub fn next<'a, T>(&mut self, addresses: &'a [T]) -> Option<&'a T> {
        let index = self.next_index(addresses.len())?;
        addresses.get(index)
    }

    /// Returns the address of a host for the next try. Addresses from SRV records have turns in proportion to their
    /// weights.
    pub fn next_by_weight<'a>(&mut self, addresses: &'a [HostAddress]) -> Option<&'a HostAddress> {
        let weight = |address: &HostAddress| address.weight.map_or(1, u64::from);
        let (first, others) = addresses.split_first()?;
        if first.weight.is_none() || others.iter().all(|other| weight(other) == weight(first)) {
            return self.next(addresses);
        }
        // Multiples of the golden ratio, modulo 1, are spread evenly. So each address has its share also in short runs.
        let fraction = (self.position as u64).wrapping_mul(GOLDEN_RATIO);
        self.position = self.position.wrapping_add(1);
        let total: u64 = addresses.iter().map(weight).sum();
        let mut point = ((u128::from(fraction) * u128::from(total)) >> 64) as u64;
        addresses.iter().find(|&address| match point.checked_sub(weight(address)) {
            Some(rest) => {
                point = rest;
                false
            }
            None => true,
        })
    }

    /// Returns the position of the next try's address among `count` addresses; `None` if there are none.
    pub fn next_index(&mut self, count: usize) -> Option<usize> {
        let index = self.position.checked_rem(count)?;
        self.position = self.position.wrapping_add(1);
        Some(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tries(round_robin: &mut RoundRobin, addresses: &str, count: usize) -> String {
        let addresses: Vec<char> = addresses.chars().collect();
        let mut sequence = round_robin.start();
        (0..count).filter_map(|_| sequence.next(&addresses)).collect()
    }

    #[test]
    fn each_exchange_and_each_try_uses_the_next_address() {
        let mut round_robin = RoundRobin::default();
        let sequences: Vec<String> = (0..4).map(|_| tries(&mut round_robin, "abc", 4)).collect();
        assert_eq!(sequences, ["abca", "bcab", "cabc", "abca"]);
    }

    #[test]
    fn addresses_may_change_between_exchanges() {
        let mut round_robin = RoundRobin::default();
        let sequences = ["abc", "a", "", "xy"].map(|addresses| tries(&mut round_robin, addresses, 2));
        assert_eq!(sequences, ["ab", "aa", "", "yx"]);
    }

    #[test]
    fn addresses_have_turns_by_weight() {
        let check = |weights: &[u32], tries: usize, expected: &[usize]| {
            let address = |(last, weight): (u8, &u32)| HostAddress {
                weight: Some(*weight),
                ..HostAddress::from(std::net::IpAddr::from([10, 0, 0, last]))
            };
            let addresses: Vec<_> = (0..).zip(weights).map(address).collect();
            let mut sequence = RoundRobin::default().start();
            let chosen: Vec<_> = (0..tries).filter_map(|_| sequence.next_by_weight(&addresses)).collect();
            let count = |address: &HostAddress| chosen.iter().filter(|chosen| **chosen == address).count();
            let counts: Vec<_> = addresses.iter().map(count).collect();
            assert!(counts.iter().zip(expected).all(|(count, expected)| count.abs_diff(*expected) <= 1), "{counts:?}");
        };
        check(&[5, 5, 5], 30, &[10, 10, 10]);
        check(&[1, 2, 3], 60, &[10, 20, 30]);
        check(&[65_535, 1], 1_000, &[1_000, 0]);
        check(&[], 3, &[]);
    }

    #[test]
    fn the_start_position_may_overflow() {
        let mut round_robin = RoundRobin { next_start: usize::MAX };
        assert_eq!(tries(&mut round_robin, "ab", 3).len(), 3);
        assert_eq!(tries(&mut round_robin, "ab", 1), "a");
    }
}
