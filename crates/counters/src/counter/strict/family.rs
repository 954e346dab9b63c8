//! Families of counters, by which a process that follows a crash recognises the limits that are new.
//!
//! A family consists of the counters whose subjects are hashed with the same two ids: the route and the service of a
//! plugin, or its namespace. Plugins of different families never share a counter.

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::strict::saved::LostWindows;

/// Maximum number of recorded pairs of a family and a period. Beyond it, all count as recorded.
const RECORDED_MAX: usize = 1_024;

/// The hash of the two ids of a family. It is stored and sent to peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CounterFamily(pub u64);

/// The subject of a request under a strict limit.
#[derive(Clone, Copy, Debug)]
pub struct StrictSubject {
    /// From `Counters::subject`.
    pub hash: u64,
    pub family: CounterFamily,
}

/// The families and periods whose permits the processes on one disk may spend or give.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedFamilies {
    /// Whether every family counts as recorded.
    has_all: bool,
    /// One key for each family and unshifted period, the oldest first.
    keys: Vec<u64>,
    /// Number of `keys` at the last crash. These have lost the windows `lost`.
    lost_len: usize,
    lost: LostWindows,
}

impl CounterFamily {
    /// Stands for any family.
    pub const UNKNOWN: Self = Self(0);

    /// Returns the family of the subjects that `Counters::subject` hashes with these ids.
    pub fn of(route: Uuid, service: Uuid) -> Self {
        Self(xxh3_64([route.into_bytes(), service.into_bytes()].as_flattened()))
    }
}

impl RecordedFamilies {
    pub(super) fn all() -> Self {
        Self { has_all: true, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        !self.has_all && self.keys.is_empty()
    }

    pub fn contains(&self, family: CounterFamily, period: AnyPeriod) -> bool {
        self.has_all || self.keys.contains(&key_of(family.0, period.unshifted()))
    }

    pub fn insert(&mut self, family: CounterFamily, period: AnyPeriod) {
        if !self.contains(family, period) {
            self.has_all = family == CounterFamily::UNKNOWN || self.keys.len() >= RECORDED_MAX;
            self.keys.extend((!self.has_all).then(|| key_of(family.0, period.unshifted())));
        }
    }

    /// Records that these windows are lost in the recorded families. Returns `false`, and changes nothing, if they are
    /// lost in all families instead.
    pub fn lose(&mut self, windows: LostWindows) -> bool {
        let is_known = !self.has_all && !self.keys.is_empty();
        if is_known {
            (self.lost, self.lost_len) = (self.lost.union(windows), self.keys.len());
        }
        is_known
    }

    /// Returns the windows that are lost in some families.
    pub fn lost(&self) -> LostWindows {
        self.lost
    }

    pub fn is_lost(&self, family: CounterFamily, window: AnyWindow) -> bool {
        let mut earlier = self.keys.iter().take(self.lost_len);
        let period = window.period.unshifted();
        self.lost.contains(window)
            && (family == CounterFamily::UNKNOWN || earlier.any(|key| *key == key_of(family.0, period)))
    }
}
