//! Nodes that an operator removed from the cluster.
//!
//! Each node sends every removal once over each of its connections, so removals also reach nodes that were away. A
//! removal is sent with its age and not with a time, so it expires on all nodes together whatever their clocks show.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::frame::{Extensions, extension};

use crate::core::members::reports::{push_name, take_name};

/// Extension number in `Heartbeat::extensions`: `Removal`s that the sender has not sent over this connection before.
pub const REMOVALS: u16 = 9;
/// Age in ms at which a removal expires. The record of the node keeps it for longer.
const KEPT_MS: u32 = 24 * 3_600_000;
/// Maximum number of removals. A further one replaces the oldest.
const REMOVALS_MAX: usize = 1_000;
/// Length in bytes of an encoded removal without its node id.
const REMOVAL_LEN: usize = 1 + 8 + 4;

/// The statement of an operator that the processes of a node have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub node_id: String,
    /// The greatest incarnation that has ended.
    pub incarnation: u64,
    pub age_ms: u32,
}

/// The removals that have not expired.
#[derive(Debug, Default)]
pub struct Removals {
    /// For each node id: the greatest removed incarnation, and the time in ms at which the removal expires.
    by_node: BTreeMap<String, (u64, u64)>,
}

impl Removals {
    /// Adds a removal. Returns `false` if it is not new, or has expired.
    pub fn insert(&mut self, removal: &Removal, now_ms: u64) -> bool {
        if removal.age_ms >= KEPT_MS || self.covers(&removal.node_id, removal.incarnation) {
            return false;
        }
        let expiry_ms = now_ms + u64::from(KEPT_MS - removal.age_ms);
        self.by_node.insert(removal.node_id.clone(), (removal.incarnation, expiry_ms));
        if self.by_node.len() > REMOVALS_MAX {
            let oldest = self.by_node.iter().min_by_key(|(_, (_, expiry_ms))| *expiry_ms).map(|(id, _)| id.clone());
            oldest.and_then(|node_id| self.by_node.remove(&node_id));
        }
        true
    }

    /// Whether this process of the node was removed.
    pub fn covers(&self, node_id: &str, incarnation: u64) -> bool {
        self.by_node.get(node_id).is_some_and(|(removed, _)| incarnation <= *removed)
    }

    /// Drops the removal of a node that runs.
    pub fn cancel(&mut self, node_id: &str) {
        self.by_node.remove(node_id);
    }

    pub fn remove_expired(&mut self, now_ms: u64) {
        self.by_node.retain(|_, (_, expiry_ms)| *expiry_ms > now_ms);
    }

    /// Returns the greatest removed incarnation by node id.
    pub fn incarnations(&self) -> BTreeMap<String, u64> {
        self.by_node.iter().map(|(node_id, (incarnation, _))| (node_id.clone(), *incarnation)).collect()
    }

    /// Encodes as many removals of the nodes in `unsent` as fit into `len_max` bytes, and takes these nodes out of it.
    /// Each has the node id after its length in one byte, then incarnation and age as little-endian integers.
    pub fn encode(&self, unsent: &mut BTreeSet<String>, len_max: usize, now_ms: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        unsent.retain(|node_id| {
            let Some((incarnation, expiry_ms)) = self.by_node.get(node_id) else { return false };
            if bytes.len() + REMOVAL_LEN + node_id.len() > len_max {
                return true;
            }
            let left_ms = u32::try_from(expiry_ms.saturating_sub(now_ms)).unwrap_or(KEPT_MS);
            push_name(&mut bytes, node_id);
            bytes.extend(incarnation.to_le_bytes());
            bytes.extend(KEPT_MS.saturating_sub(left_ms).to_le_bytes());
            false
        });
        bytes
    }
}

/// Returns the removals in the extension `REMOVALS`. The length of a heartbeat bounds their number.
pub fn removals_in(extensions: &Extensions) -> Vec<Removal> {
    let mut rest = extension(extensions, REMOVALS).unwrap_or_default();
    std::iter::from_fn(|| take_removal(&mut rest)).collect()
}

fn take_removal(rest: &mut &[u8]) -> Option<Removal> {
    let node_id = take_name(rest)?;
    let (incarnation, remaining) = rest.split_first_chunk()?;
    let (age_ms, remaining) = remaining.split_first_chunk()?;
    *rest = remaining;
    Some(Removal { node_id, incarnation: u64::from_le_bytes(*incarnation), age_ms: u32::from_le_bytes(*age_ms) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn removal(node_id: &str, age_ms: u32) -> Removal {
        Removal { node_id: node_id.to_owned(), incarnation: 7, age_ms }
    }

    #[test]
    fn removals_are_sent_with_their_age_as_they_fit() {
        let mut removals = Removals::default();
        assert!(removals.insert(&removal("a", 0), 100) && removals.insert(&removal("b", 50), 100));
        let mut unsent = ["a", "b", "cancelled"].map(str::to_owned).into();
        let mut next = || removals.encode(&mut unsent, REMOVAL_LEN + 1, 300);
        assert_eq!(next(), [1, b'a', 7, 0, 0, 0, 0, 0, 0, 0, 200, 0, 0, 0]);
        assert_eq!(removals_in(&vec![(REMOVALS, next())]), [removal("b", 250)]);
        assert!(next().is_empty());
    }

    #[test]
    fn removals_expire_and_their_number_is_bounded() {
        let mut removals = Removals::default();
        assert!(!removals.insert(&removal("a", KEPT_MS), 0));
        assert!(removals.insert(&removal("a", KEPT_MS - 5), 0) && !removals.insert(&removal("a", 0), 0));
        removals.remove_expired(5);
        assert!(!removals.covers("a", 7));
        (0..=REMOVALS_MAX as u64).for_each(|n| assert!(removals.insert(&removal(&n.to_string(), 0), n)));
        assert!(removals.incarnations().len() == REMOVALS_MAX && !removals.covers("0", 7));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_give_a_bounded_number_of_removals(bytes: Vec<u8>) {
            let len = bytes.len();
            prop_assert!(removals_in(&vec![(REMOVALS, bytes)]).len() <= len / REMOVAL_LEN);
        }
    }
}
