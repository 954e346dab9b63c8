//! Health that operators have set through the Admin API, on any node of the cluster.
//!
//! A change applies to the current addresses, and to addresses that the target's name gets later. Checks can change the
//! health of each address afterwards.

use std::net::SocketAddr;

use hashbrown::HashMap;
use uuid::Uuid;

/// Number of stored changes per upstream from which on changes of single addresses are not stored. Such a change may be
/// lost if the address disappears from DNS and returns.
const CHANGES_MAX: usize = 4_096;

/// A manual change of a target's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManualHealth {
    /// Id of the target's entity.
    pub target: Uuid,
    /// `None`: all addresses of the target.
    pub address: Option<SocketAddr>,
    pub is_healthy: bool,
    /// Unix time in ms at which the change was made. The latest change applies.
    pub at_ms: u64,
}

/// The latest change of each target and address of an upstream.
#[derive(Debug, Default)]
pub(super) struct ManualChanges(HashMap<(Uuid, Option<SocketAddr>), ManualHealth, foldhash::fast::RandomState>);

impl ManualChanges {
    /// Stores a change. Returns false if a change that is as recent or later applies already.
    pub fn insert(&mut self, change: ManualHealth) -> bool {
        let mut replacing =
            [None, change.address].into_iter().filter_map(|address| self.0.get(&(change.target, address)));
        if replacing.any(|known| known.at_ms >= change.at_ms) {
            return false;
        }
        if change.address.is_none() {
            self.0.retain(|(target, _), known| *target != change.target || known.at_ms > change.at_ms);
        }
        if change.address.is_none() || self.0.len() < CHANGES_MAX {
            self.0.insert((change.target, change.address), change);
        }
        true
    }

    /// Returns the change that applies to an address of a target.
    pub fn of(&self, target: Uuid, address: SocketAddr) -> Option<&ManualHealth> {
        let changes = [None, Some(address)].into_iter().filter_map(|address| self.0.get(&(target, address)));
        changes.max_by_key(|change| change.at_ms)
    }

    /// Returns the time of the latest change of a target; 0 if there is none.
    pub fn latest_ms(&self, target: Uuid) -> u64 {
        self.iter().filter(|change| change.target == target).map(|change| change.at_ms).max().unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = &ManualHealth> {
        self.0.values()
    }

    /// Removes the changes of other targets.
    pub fn retain(&mut self, is_target: impl Fn(Uuid) -> bool) {
        self.0.retain(|(target, _), _| is_target(*target));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_change_of_a_target_or_address_applies() {
        let [first, second] = [1, 2].map(|last| SocketAddr::from(([10, 0, 0, last], 80)));
        let target = Uuid::from_u128(1);
        let mut changes = ManualChanges::default();
        let mut insert = |address, is_healthy, at_ms| {
            let is_new = changes.insert(ManualHealth { target, address, is_healthy, at_ms });
            let of = |address| changes.of(target, address).map(|change| change.is_healthy);
            (is_new, of(first), of(second), changes.latest_ms(target))
        };
        assert_eq!(insert(Some(first), false, 5), (true, Some(false), None, 5));
        assert_eq!(insert(Some(first), true, 5), (false, Some(false), None, 5));
        assert_eq!(insert(None, false, 4), (true, Some(false), Some(false), 5));
        assert_eq!(insert(Some(first), true, 6), (true, Some(true), Some(false), 6));
        assert_eq!(insert(None, false, 7), (true, Some(false), Some(false), 7));
        assert_eq!(insert(Some(second), true, 7), (false, Some(false), Some(false), 7));
        assert_eq!(changes.iter().count(), 1);
        changes.retain(|_| false);
        assert_eq!(changes.iter().count(), 0);
    }
}
