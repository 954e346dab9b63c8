//! What the latest call under each budget needed. A budget usually ends with a rest for which no prompt is small enough,
//! and only the size of a prompt shows that.

use std::sync::{Mutex, OnceLock};

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;

/// Number of entries, which take 128 kB. A budget replaces another one whose key selects the same entry.
const ENTRIES: usize = 4_096;

/// The table is allocated at the first call.
#[derive(Default)]
pub(crate) struct LatestNeeds(OnceLock<Box<[NeedEntry]>>);

/// The key of a counter, which is never 0, and its latest need.
type NeedEntry = Mutex<(u64, CallNeed)>;

/// Later calls are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct CallNeed {
    /// Cluster time of the call in Unix ms.
    pub at_ms: u64,
    /// The least room with which the call is admitted.
    pub units: u64,
}

impl LatestNeeds {
    pub(crate) fn record(&self, key: u64, need: CallNeed) {
        let entries = self.0.get_or_init(|| (0..ENTRIES).map(|_| Mutex::default()).collect());
        *entries[key as usize % ENTRIES].locked() = (key, need);
    }

    pub(crate) fn of(&self, key: u64) -> Option<CallNeed> {
        let (owner, need) = *self.0.get()?[key as usize % ENTRIES].locked();
        (owner == key).then_some(need)
    }
}
