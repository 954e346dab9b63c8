//! Divides the slots of one limit among the nodes that want them.
//!
//! Every node computes its own part from the latest reports of its peers. The parts are max-min fair: a node that wants
//! less than an equal part gets what it wants, one that holds more keeps it, and the others share the rest equally. So nodes under overload agree on
//! parts that add up to the limit, and none of them takes a slot that another one has just freed and will fill again
//! before the next report arrives.

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What a node reports about one subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotReport {
    /// Number of requests in progress on the node.
    pub held: u32,
    /// Number of slots that the node would fill; more than `held` while it refuses or queues requests.
    pub wanted: u32,
}

/// Decides which nodes get the slots that are left over when a limit is divided equally. All nodes compute the same
/// result.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lottery {
    /// Hash of this node's id.
    pub me: u64,
    /// Seed of the lottery. It changes regularly, so that every node gets a turn when there are fewer slots than nodes.
    pub round: u64,
}

/// Returns how many requests this node may have in progress, assuming that it wants all slots. `peers`: the hash of each
/// peer's id, and its report.
pub(crate) fn allowance(limit: u32, peers: &[(u64, SlotReport)], lottery: Lottery) -> u32 {
    // The slots in use if each node is filled up to `level`. A node keeps what it holds, and takes no more than it wants.
    let in_use = |level: u32| {
        let at_peers = peers.iter().map(|(_, report)| u64::from(level.min(report.wanted).max(report.held)));
        u64::from(level) + at_peers.sum::<u64>()
    };
    if peers.is_empty() {
        return limit;
    }

    // Find the highest level that fits, bit by bit.
    let mut level = 0;
    for bit in (0..u32::BITS - limit.leading_zeros()).rev() {
        if in_use(level | 1 << bit) <= limit.into() {
            level |= 1 << bit;
        }
    }

    let left_over = u64::from(limit).saturating_sub(in_use(level));
    let lot = |node: u64| xxh3_64_with_seed(&node.to_le_bytes(), lottery.round);
    let rivals = peers.iter().filter(|(_, report)| (report.held..report.wanted).contains(&level));
    let ahead = rivals.filter(|(peer, _)| lot(*peer) < lot(lottery.me)).count();
    level + u32::from((ahead as u64) < left_over)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn numbered(reports: &[(u32, u32)]) -> Vec<(u64, SlotReport)> {
        (1..).zip(reports.iter().map(|&(held, wanted)| SlotReport { held, wanted })).collect()
    }

    #[test]
    fn a_node_gets_what_the_others_leave_but_at_least_an_equal_part() {
        let check = |reports: &[(u32, u32)], expected: u32| {
            assert_eq!(allowance(100, &numbered(reports), Lottery::default()), expected, "{reports:?}");
        };
        check(&[], 100);
        check(&[(3, 3), (7, 7)], 90);
        check(&[(10, 10), (20, 80)], 45);
        check(&[(19, 26); 4], 20);
        check(&[(95, 120)], 5);
        check(&[(90, 90), (0, 50)], 5);
        check(&[(u32::MAX, u32::MAX); 2], 0);
    }

    proptest! {
        #[test]
        fn the_parts_of_overloaded_nodes_add_up_to_the_limit(limit in 1_u32..500, nodes in 1_u64..40, round: u64) {
            let part = |me: u64| {
                let hungry = SlotReport { held: 0, wanted: limit };
                let peers: Vec<_> = (0..nodes).filter(|node| *node != me).map(|node| (node, hungry)).collect();
                allowance(limit, &peers, Lottery { me, round })
            };
            prop_assert_eq!((0..nodes).map(part).sum::<u32>(), limit);
        }

        #[test]
        fn free_slots_are_available_while_no_peer_wants_more(held in prop::collection::vec(1_u32..30, 0..8)) {
            let reports: Vec<_> = held.iter().map(|held| (*held, *held)).collect();
            let free = 100_u32.saturating_sub(held.iter().sum());
            prop_assert_eq!(allowance(100, &numbered(&reports), Lottery::default()), free);
        }
    }
}
