//! The reference for sliding windows: one central counter that decides the same requests with the same formula.

use std::collections::BTreeMap;

/// The central counter of one key, and what the cluster decided beside it.
#[derive(Debug)]
pub struct CentralCounter {
    pub has_penalty: bool,
    length_ms: u64,
    /// By the number of the window.
    pub windows: BTreeMap<u64, CentralWindow>,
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
        Self { has_penalty, length_ms: length_s * 1_000, windows: BTreeMap::new() }
    }

    /// Decides a request that the cluster has decided too.
    pub fn decide(&mut self, limit: u64, unix_ms: u64, is_admitted_by_cluster: bool) {
        let (number, left_ms) = (unix_ms / self.length_ms, self.length_ms - unix_ms % self.length_ms);
        let previous = self.windows.get(&(number - 1)).map_or(0, |window| window.count);
        let window = self.windows.entry(number).or_default();
        let is_admitted = (window.count + 1) * self.length_ms + previous * left_ms <= limit * self.length_ms;
        window.count += u64::from(is_admitted || self.has_penalty);
        window.admitted += u64::from(is_admitted);
        window.admitted_by_cluster += u64::from(is_admitted_by_cluster);
    }
}
