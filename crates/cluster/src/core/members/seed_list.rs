//! The addresses of the seeds, and whether a record of a node accounts for each of them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::core::member_record::MemberFate;
use crate::core::members::register::MemberRegister;
use crate::core::view::SeedState;

/// Time in ms for which lookups have to list an address without a member until it is missing. DNS also lists machines
/// that boot, have just stopped, or run migrations.
const MISSING_MS: u64 = 60_000;
/// Maximum number of addresses of one seed. Further ones are ignored.
const ADDRESSES_MAX: usize = 1_024;

/// The addresses of one seed; empty if its lookup has failed. An address that is not the advertised one of a node has
/// the id of the node that has answered there.
pub type SeedLookup = Vec<(SocketAddr, Option<String>)>;

/// The addresses of each seed, in the order of the setting. Empty before the first lookup.
#[derive(Debug, Default)]
pub struct SeedList(Vec<BTreeMap<SocketAddr, SeedAddress>>);

#[derive(Debug)]
struct SeedAddress {
    text: String,
    answering_node: Option<String>,
    /// Whether the seed has several addresses. Such a name lists the running nodes, so the end of a node does not
    /// explain why its address is still there.
    is_one_of_several: bool,
    /// Times of the first and the latest in a series of lookups at which no record accounted for the address.
    unknown_ms: Option<(u64, u64)>,
}

impl SeedList {
    /// Applies the lookups of all seeds. `is_ipv6`: the family of this node's address.
    pub fn update(&mut self, lookups: Vec<SeedLookup>, is_ipv6: bool, register: &MemberRegister, now_ms: u64) {
        self.0.resize_with(lookups.len(), BTreeMap::new);
        for (known, mut found) in self.0.iter_mut().zip(lookups).filter(|(_, found)| !found.is_empty()) {
            // Addresses of the other family belong to the same nodes, which need not listen there.
            if found.iter().any(|(address, _)| address.is_ipv6() == is_ipv6) {
                found.retain(|(address, _)| address.is_ipv6() == is_ipv6);
            }

            let is_one_of_several = found.windows(2).any(|pair| pair[0].0 != pair[1].0);
            let before = std::mem::take(known);
            for (address, answering_node) in found.into_iter().take(ADDRESSES_MAX) {
                let text = address.to_string();
                let mut seed = SeedAddress { text, answering_node, is_one_of_several, unknown_ms: None };
                if seed.state(register) == SeedState::Unknown {
                    let series = before.get(&address).and_then(|seed| seed.unknown_ms);
                    seed.unknown_ms = Some((series.map_or(now_ms, |(first_ms, _)| first_ms), now_ms));
                }
                known.insert(address, seed);
            }
        }
    }

    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.iter().flat_map(BTreeMap::keys).copied()
    }

    /// Returns the number of seeds that any lookup has found an address for.
    pub fn resolved_count(&self) -> usize {
        self.0.iter().filter(|addresses| !addresses.is_empty()).count()
    }

    /// Whether the last lookup had an address without a record.
    pub fn has_unknown(&self) -> bool {
        self.0.iter().flat_map(BTreeMap::values).any(|seed| seed.unknown_ms.is_some())
    }

    /// Returns the state of each address; `None` before the first lookup.
    pub fn states(&self, register: &MemberRegister) -> Option<BTreeMap<SocketAddr, SeedState>> {
        let states = self.0.iter().flatten().map(|(address, seed)| (*address, seed.state(register)));
        (!self.0.is_empty()).then(|| states.collect())
    }
}

impl SeedAddress {
    fn state(&self, register: &MemberRegister) -> SeedState {
        let is_overdue = self.unknown_ms.is_some_and(|(first_ms, last_ms)| last_ms >= first_ms + MISSING_MS);
        let mut state = if is_overdue { SeedState::Missing } else { SeedState::Unknown };

        let records = register.entries.values().map(|entry| &entry.record);
        for record in records.filter(|it| it.address == self.text || self.answering_node.as_ref() == Some(&it.node_id))
        {
            let is_conclusive = !self.is_one_of_several || record.node_id == self.text;
            match record.fate {
                MemberFate::Expected => return SeedState::Member,
                MemberFate::Removed | MemberFate::Left if is_conclusive => state = SeedState::Vacated,
                MemberFate::Replaced | MemberFate::Removed | MemberFate::Left => {}
            }
        }
        state
    }
}
