//! Caches which logins the directory server accepted or rejected, so that it is not asked for every request.

use std::sync::Mutex;

use tidegate_base::lock::Lock;

use crate::recently_used::RecentlyUsed;

/// Maximum number of entries of one generation. The cache has two generations and needs about 64 bytes per entry.
const GENERATION_MAX: usize = 10_000;

/// SHA-256 of a user name, its password and the directory: server, attribute and base DN.
pub(super) type LoginDigest = [u8; 32];

/// The results of recent logins.
pub(super) struct LoginCache(Mutex<RecentlyUsed<LoginDigest, CachedResult>>);

#[derive(Clone, Copy)]
struct CachedResult {
    is_accepted: bool,
    /// Unix time in milliseconds at which the result expires.
    end_ms: u64,
}

impl Default for LoginCache {
    fn default() -> Self {
        Self(Mutex::new(RecentlyUsed::new(GENERATION_MAX)))
    }
}

impl LoginCache {
    /// Returns whether the directory server accepted a login; `None` if there is no result or it has expired.
    pub(super) fn find(&self, login: &LoginDigest, now_ms: u64) -> Option<bool> {
        let found = self.0.locked().find(*login)?;
        (found.end_ms > now_ms).then_some(found.is_accepted)
    }

    pub(super) fn insert(&self, login: LoginDigest, is_accepted: bool, end_ms: u64) {
        self.0.locked().insert(login, CachedResult { is_accepted, end_ms }, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(number: usize) -> LoginDigest {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        digest
    }

    #[test]
    fn results_are_cached_until_they_expire() {
        let cache = LoginCache::default();
        cache.insert(digest(1), true, 10);
        cache.insert(digest(2), false, 10);
        assert_eq!([1, 2, 3].map(|number| cache.find(&digest(number), 9)), [Some(true), Some(false), None]);
        assert_eq!(cache.find(&digest(1), 10), None);
    }

    #[test]
    fn the_size_is_limited_and_entries_in_use_survive() {
        let cache = LoginCache::default();
        for number in 0..5 * GENERATION_MAX {
            cache.insert(digest(number), true, 10);
            assert_eq!(cache.find(&digest(0), 0), Some(true), "{number}");
        }
        assert_eq!(cache.find(&digest(1), 0), None);
    }
}
