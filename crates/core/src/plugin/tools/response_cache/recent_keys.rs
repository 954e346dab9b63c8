//! A set of keys with a fixed size, which records when each was last added.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::plugin::tools::response_cache::key::CacheKey;

/// Number of slots; they occupy 256 KiB. A key displaces another in its slot.
const SLOTS: usize = 1 << 15;

/// Each slot has 32 bits of a key, followed by 32 bits of a Unix time in seconds. The first key allocates the slots.
#[derive(Default)]
pub(super) struct RecentKeys(OnceLock<Box<[AtomicU64]>>);

impl RecentKeys {
    pub(super) fn add(&self, key: CacheKey, now_s: u64) {
        let allocate = || std::iter::repeat_with(AtomicU64::default).take(SLOTS).collect();
        let slot = &self.0.get_or_init(allocate)[key.bits() as usize % SLOTS];
        slot.store((key.bits() >> 32 << 32) | u64::from(now_s as u32), Relaxed);
    }

    pub(super) fn remove(&self, key: CacheKey) {
        if let Some(slot) = self.slot_of(key) {
            slot.store(0, Relaxed);
        }
    }

    /// Returns the number of seconds since the key was last added.
    pub(super) fn age_s(&self, key: CacheKey, now_s: u64) -> Option<u64> {
        let added_s = self.slot_of(key)?.load(Relaxed) as u32;
        Some(added_s.abs_diff(now_s as u32).into())
    }

    fn slot_of(&self, key: CacheKey) -> Option<&AtomicU64> {
        let slot = &self.0.get()?[key.bits() as usize % SLOTS];
        (slot.load(Relaxed) >> 32 == key.bits() >> 32).then_some(slot)
    }
}
