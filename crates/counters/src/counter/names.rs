//! Display names of frequently hit counters, for operators who look up the most used ones.
//!
//! At most 4,096 names are kept. While the table is full, further counters get no name, and none is requested again for
//! them. The oldest name is not the one that is dropped, because a flood of new keys would then displace the names of
//! the counters that matter.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::MutexGuard;

use tidegate_base::lock::Lock;

use crate::counter::view::CounterName;

const NAMES_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct CounterNames {
    by_key: Mutex<HashMap<u64, CounterName>>,
}

impl CounterNames {
    /// Adds the name of a counter, unless it has one or the table is full.
    pub(crate) fn add(&self, key: u64, name: &CounterName) {
        let mut names = self.lock();
        if names.len() < NAMES_MAX {
            names.entry(key).or_insert_with(|| name.clone());
        }
    }

    pub(crate) fn find(&self, key: u64) -> Option<CounterName> {
        self.lock().get(&key).cloned()
    }

    pub(crate) fn remove(&self, key: u64) {
        self.lock().remove(&key);
    }

    pub(crate) fn retain(&self, is_kept: &dyn Fn(&CounterName) -> bool) {
        self.lock().retain(|_, name| is_kept(name));
    }

    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, CounterName>> {
        self.by_key.locked()
    }
}
