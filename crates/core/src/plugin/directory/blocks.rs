//! Index of the blocked clients. A block ends by the time in each lookup, so its expiry needs no new index.

use std::cmp::Reverse;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::pace;
use tidegate_entity::kinds::block::AddressRange;
use uuid::Uuid;

use crate::listen::log_interval::LogTally;
use crate::traffic::Traffic;

/// The clients that a block refuses.
#[derive(Clone, Debug)]
pub enum BlockTarget {
    Consumer(Uuid),
    /// The user of one provider, by the id that is derived from both names.
    Credential(Uuid),
    /// The users of all providers that have this `ExternalUser::subject`.
    Subject(Arc<str>),
    Addresses(AddressRange),
}

/// The id of a block, and its end.
#[derive(Clone, Copy, Debug)]
pub struct BlockTerm {
    pub id: Uuid,
    /// Unix time in seconds from which the block has no effect.
    pub until_s: u64,
}

/// What a block names. The label of the metric of refusals.
#[derive(Clone, Copy, Debug)]
pub enum BlockSelector {
    Ip,
    Consumer,
    User,
}

/// The refusals of one block. Successive indexes share it, so that a write of another block restarts no count.
#[derive(Debug)]
pub struct BlockTally {
    selector: BlockSelector,
    lines: LogTally,
}

/// All blocks of a snapshot. Of several with the same target, it has the one that lasts longest.
#[derive(Default)]
pub struct BlockIndex {
    consumers: Terms<Uuid>,
    credentials: Terms<Uuid>,
    subjects: Terms<Arc<str>>,
    /// The number of the first address of each of `ranges`, apart from them so that a search reads less memory.
    starts: Vec<u128>,
    /// In ascending order of their first addresses, and a range before those within it.
    ranges: Vec<BlockedRange>,
    /// By the id of the block.
    tallies: HashMap<Uuid, Arc<BlockTally>, RandomState>,
}

type Terms<K> = HashMap<K, BlockTerm, RandomState>;

/// Two CIDR networks are either disjoint or nested, so the ranges form trees of at most 129 levels.
struct BlockedRange {
    addresses: AddressRange,
    term: BlockTerm,
    /// The position of the smallest other range that contains this one.
    parent: Option<usize>,
}

impl BlockTally {
    pub fn new(selector: BlockSelector) -> Self {
        Self { selector, lines: LogTally::default() }
    }
}

impl BlockIndex {
    pub fn new<'t>(blocks: impl Iterator<Item = (&'t BlockTarget, BlockTerm)>) -> Self {
        let mut index = Self::default();
        let mut ranges = Vec::new();
        for (target, term) in blocks {
            pace::yield_point();
            match target {
                BlockTarget::Consumer(id) => keep_longest(&mut index.consumers, *id, term),
                BlockTarget::Credential(id) => keep_longest(&mut index.credentials, *id, term),
                BlockTarget::Subject(subject) => keep_longest(&mut index.subjects, Arc::clone(subject), term),
                BlockTarget::Addresses(addresses) => ranges.push((*addresses, term)),
            }
        }

        ranges.sort_unstable_by_key(|(range, term)| (range.first(), Reverse((range.last(), term.until_s))));
        ranges.dedup_by_key(|(addresses, _)| *addresses);
        for (addresses, term) in ranges {
            pace::yield_point();
            let previous = index.ranges.len().checked_sub(1);
            let parent = index.enclosing(previous, |other| other.addresses.contains(addresses));
            index.starts.push(addresses.first());
            index.ranges.push(BlockedRange { addresses, term, parent });
        }
        index
    }

    /// Adds the tallies of the blocks, each with the id of its block.
    #[must_use]
    pub fn with_tallies(self, tallies: impl Iterator<Item = (Uuid, Arc<BlockTally>)>) -> Self {
        Self { tallies: tallies.inspect(|_| pace::yield_point()).collect(), ..self }
    }

    /// Counts a refusal by a block. If the refusal gets a line in the log, returns the number of the block's refusals.
    pub fn count_refusal(&self, id: Uuid, traffic: &Traffic) -> Option<u64> {
        let tally = self.tallies.get(&id)?;
        let blocked = traffic.blocked();
        let total = match tally.selector {
            BlockSelector::Ip => &blocked.ip,
            BlockSelector::Consumer => &blocked.consumer,
            BlockSelector::User => &blocked.user,
        };
        total.fetch_add(1, Relaxed);
        tally.lines.count()
    }

    /// Whether any block names a user.
    #[inline]
    pub fn has_users(&self) -> bool {
        self.has_subjects() || !self.credentials.is_empty()
    }

    pub fn has_addresses(&self) -> bool {
        !self.ranges.is_empty()
    }

    pub(crate) fn has_subjects(&self) -> bool {
        !self.subjects.is_empty()
    }

    /// Returns the id of the block that refuses an address at the Unix time `now_s`.
    pub fn of_address(&self, address: IpAddr, now_s: u64) -> Option<Uuid> {
        let number = AddressRange::number_of(address);
        // Each range with the address contains the last range that begins at or before the address.
        let nearest = self.starts.partition_point(|start| *start <= number).checked_sub(1);
        let found = self.enclosing(nearest, |range| number <= range.addresses.last() && now_s < range.term.until_s)?;
        Some(self.ranges.get(found)?.term.id)
    }

    pub fn of_consumer(&self, id: Uuid, now_s: u64) -> Option<Uuid> {
        in_force(self.consumers.get(&id), now_s)
    }

    pub(crate) fn of_credential(&self, id: Uuid, now_s: u64) -> Option<Uuid> {
        in_force(self.credentials.get(&id), now_s)
    }

    pub(crate) fn of_subject(&self, subject: &str, now_s: u64) -> Option<Uuid> {
        in_force(self.subjects.get(subject), now_s)
    }

    /// Returns the position of the first wanted range among the one at `position` and those that contain it.
    #[inline]
    fn enclosing(&self, mut position: Option<usize>, is_wanted: impl Fn(&BlockedRange) -> bool) -> Option<usize> {
        loop {
            let range = self.ranges.get(position?)?;
            if is_wanted(range) {
                return position;
            }
            position = range.parent;
        }
    }
}

fn keep_longest<K: Hash + Eq>(terms: &mut Terms<K>, key: K, term: BlockTerm) {
    let kept = terms.entry(key).or_insert(term);
    if kept.until_s < term.until_s {
        *kept = term;
    }
}

fn in_force(term: Option<&BlockTerm>, now_s: u64) -> Option<Uuid> {
    term.filter(|term| now_s < term.until_s).map(|term| term.id)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::Ipv6Addr;

    use ipnet::IpNet;
    use proptest::prelude::*;

    use super::*;

    /// Returns one of few addresses, so that ranges often nest and coincide.
    fn address() -> impl Strategy<Value = IpAddr> {
        (0..3_u8, 0..4_u8, 0..16_u8).prop_map(|(family, high, low)| match family {
            0 => IpAddr::from([10 + high * 64, 0, high, low]),
            1 => IpAddr::from(Ipv6Addr::from([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10 + high * 64, 0, high, low])),
            _ => IpAddr::from([0x2001, u16::from(high), 0, 0, 0, 0, 0, u16::from(low)]),
        })
    }

    /// Returns a network of IPv4 if it has only such addresses, as the linear search needs it.
    fn network(address: IpAddr, host_bits: u8) -> IpNet {
        match address.to_canonical() {
            IpAddr::V4(_) => IpNet::new(address.to_canonical(), 32 - host_bits.min(31)).unwrap(),
            IpAddr::V6(_) => IpNet::new(address, 128 - host_bits).unwrap(),
        }
    }

    proptest! {
        #[test]
        fn the_lookup_of_an_address_agrees_with_a_linear_search(
            blocks in prop::collection::vec((address(), prop_oneof![0..5_u8, 0..120_u8], 0..4_u64), 0..30),
            clients in prop::collection::vec((address(), 0..4_u64), 1..30),
        ) {
            let networks = Vec::from_iter(blocks.iter().map(|(address, host_bits, _)| network(*address, *host_bits)));
            let targets = networks.iter().map(|network| BlockTarget::Addresses(network.to_string().parse().unwrap()));
            let targets = Vec::from_iter(targets);
            let term = |at: usize| BlockTerm { id: Uuid::from_u128(at as u128), until_s: blocks[at].2 };
            let index = BlockIndex::new(targets.iter().enumerate().map(|(at, target)| (target, term(at))));

            for (client, now_s) in clients {
                let refuses = |at: usize| networks[at].contains(&client.to_canonical()) && now_s < term(at).until_s;
                match index.of_address(client, now_s) {
                    Some(id) => prop_assert!(refuses(id.as_u128() as usize)),
                    None => prop_assert!(!(0..blocks.len()).any(refuses)),
                }
            }
        }
    }

    #[test]
    fn a_consumer_is_blocked_until_its_last_block_ends() {
        let consumer = Uuid::from_u128(9);
        let target = BlockTarget::Consumer(consumer);
        let terms = [10, 30, 20].map(|until_s| BlockTerm { id: Uuid::from_u128(until_s.into()), until_s });
        let index = BlockIndex::new(terms.into_iter().map(|term| (&target, term)));

        assert_eq!(index.of_consumer(consumer, 29), Some(Uuid::from_u128(30)));
        assert_eq!(index.of_consumer(consumer, 30), None);
        assert_eq!(index.of_credential(consumer, 0), None);
    }
}
