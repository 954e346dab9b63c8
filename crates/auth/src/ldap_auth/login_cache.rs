//! Caches which logins the directory server accepted or rejected, so that it is not asked for every request.

use std::num::NonZeroUsize;
use std::sync::Mutex;

use lru::LruCache;
use tidegate_base::lock::Lock;

/// Maximum number of entries. Each needs about 90 bytes.
const ENTRIES_MAX: usize = 20_000;

/// SHA-256 of a user name, its password and the directory: server, attribute and base DN.
pub(super) type LoginDigest = [u8; 32];

/// The results of recent logins.
pub(super) struct LoginCache(Mutex<LruCache<LoginDigest, CachedResult>>);

#[derive(Clone, Copy)]
struct CachedResult {
    is_accepted: bool,
    /// Unix time in milliseconds at which the result expires.
    end_ms: u64,
}

impl Default for LoginCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(NonZeroUsize::new(ENTRIES_MAX).unwrap_or(NonZeroUsize::MIN))))
    }
}

impl LoginCache {
    /// Returns whether the directory server accepted a login; `None` if there is no result or it has expired.
    pub(super) fn find(&self, login: &LoginDigest, now_ms: u64) -> Option<bool> {
        let found = *self.0.locked().get(login)?;
        (found.end_ms > now_ms).then_some(found.is_accepted)
    }

    pub(super) fn insert(&self, login: LoginDigest, is_accepted: bool, end_ms: u64) {
        self.0.locked().put(login, CachedResult { is_accepted, end_ms });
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
        for number in 0..2 * ENTRIES_MAX {
            cache.insert(digest(number), true, 10);
            assert_eq!(cache.find(&digest(0), 0), Some(true), "{number}");
        }
        assert_eq!(cache.find(&digest(1), 0), None);
    }
}
