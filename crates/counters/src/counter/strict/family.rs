//! Families of counters, which let a process tell after a crash which strict limits may have spent permits.
//!
//! A *family* consists of the counters whose subjects are hashed with the same two ids: the route and the service of a
//! plugin, or its namespace. Plugins of different families never share a counter.
//!
//! A family is *recorded* on the disk before it spends a permit. So a crash loses the open windows only in the recorded
//! families, and a limit that is new gets its full share.

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::strict::saved::LostWindows;

/// Maximum number of recorded pairs of a family and a period. Beyond this number, every family counts as recorded.
const RECORDED_MAX: usize = 1_024;

/// Identifies a family: all counters whose subjects are hashed with the same route and service ids. The value is the
/// hash of these two ids; it is stored and sent to peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CounterFamily(pub u64);

/// The subject of a request under a strict limit.
#[derive(Clone, Copy, Debug)]
pub struct StrictSubject {
    /// From `Counters::subject`.
    pub hash: u64,
    pub family: CounterFamily,
}

/// The counter families and periods that are recorded on this node's disk. Only their permits may be spent or given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedFamilies {
    /// Whether every family counts as recorded.
    has_all: bool,
    /// One key for each family and unshifted period, the oldest first.
    keys: Vec<u64>,
    /// Length of `keys` at the last crash. The first `lost_len` keys have no base permits in the windows `lost`.
    lost_len: usize,
    lost: LostWindows,
}

impl CounterFamily {
    /// A family that is not known. It is treated as if it could be any family.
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

    /// Records that the families recorded so far get no base permits in `windows`, after a crash. Returns `false`, and
    /// changes nothing, if there is no list of families; the caller must then treat the windows as lost in all
    /// families.
    pub fn lose(&mut self, windows: LostWindows) -> bool {
        let is_known = !self.has_all && !self.keys.is_empty();
        if is_known {
            (self.lost, self.lost_len) = (self.lost.union(windows), self.keys.len());
        }
        is_known
    }

    /// Returns the windows that are lost in the families that were recorded before the last crash.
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
