//! The reference for sliding windows: one central counter that decides the same requests with the same formula.

use std::collections::BTreeMap;

/// Number of refusals without a penalty on each node, in the time in which the limit gains room for one request.
const FREE_REFUSALS: u64 = 64;

/// The central counter of one key, and what the cluster decided beside it.
#[derive(Debug)]
pub struct CentralCounter {
    pub has_penalty: bool,
    length_ms: u64,
    /// By the number of the window.
    pub windows: BTreeMap<u64, CentralWindow>,
    /// By the node and the number of the interval.
    refusals: BTreeMap<(usize, u64), u64>,
}

/// The requests of one window, by the true clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct CentralWindow {
    /// The count of the central counter, with the penalty.
    count: u64,
    pub admitted: u64,
    pub admitted_by_cluster: u64,
}

impl CentralCounter {
    pub fn new(length_s: u64, has_penalty: bool) -> Self {
        Self { has_penalty, length_ms: length_s * 1_000, windows: BTreeMap::new(), refusals: BTreeMap::new() }
    }

    /// Decides a request that a node of the cluster has decided too.
    pub fn decide(&mut self, node: usize, limit: u64, unix_ms: u64, is_admitted_by_cluster: bool) {
        let (number, left_ms) = (unix_ms / self.length_ms, self.length_ms - unix_ms % self.length_ms);
        let previous = self.windows.get(&(number - 1)).map_or(0, |window| window.count);
        let window = self.windows.entry(number).or_default();
        let is_admitted = (window.count + 1) * self.length_ms + previous * left_ms <= limit * self.length_ms;
        let interval_s = (self.length_ms / 1_000 / limit.max(1)).max(1);
        let refusals = self.refusals.entry((node, unix_ms / 1_000 / interval_s)).or_default();
        *refusals += u64::from(!is_admitted);
        window.count += u64::from(is_admitted || self.has_penalty && *refusals > FREE_REFUSALS);
        window.admitted += u64::from(is_admitted);
        window.admitted_by_cluster += u64::from(is_admitted_by_cluster);
    }
}
