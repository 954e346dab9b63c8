//! Caches which logins the directory server accepted or rejected, so that it is not asked for every request.

use std::mem;
use std::sync::Mutex;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_core::lock::Lock;

/// Maximum number of entries of one generation. The cache has two generations and needs about 64 bytes per entry.
const GENERATION_MAX: usize = 10_000;

/// SHA-256 of a user name, its password and the directory: server, attribute and base DN.
pub(super) type LoginDigest = [u8; 32];

/// The results of recent logins, in two generations. New entries go to the current generation. When it is full, the
/// previous generation is dropped and the current one takes its place. A lookup moves an entry from the previous to the
/// current generation, so entries in use stay cached.
#[derive(Default)]
pub(super) struct LoginCache(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    current: HashMap<LoginDigest, CachedResult, RandomState>,
    previous: HashMap<LoginDigest, CachedResult, RandomState>,
}

#[derive(Clone, Copy)]
struct CachedResult {
    is_accepted: bool,
    /// Unix time in milliseconds at which the result expires.
    end_ms: u64,
}

impl LoginCache {
    /// Returns whether the directory server accepted a login; `None` if there is no result or it has expired.
    pub(super) fn find(&self, login: &LoginDigest, now_ms: u64) -> Option<bool> {
        let mut generations = self.0.locked();
        let found = match generations.current.get(login) {
            Some(found) => *found,
            None => {
                let found = generations.previous.remove(login)?;
                generations.insert(*login, found);
                found
            }
        };
        (found.end_ms > now_ms).then_some(found.is_accepted)
    }

    pub(super) fn insert(&self, login: LoginDigest, is_accepted: bool, end_ms: u64) {
        let mut generations = self.0.locked();
        generations.insert(login, CachedResult { is_accepted, end_ms });
    }
}

impl Generations {
    fn insert(&mut self, login: LoginDigest, result: CachedResult) {
        if self.current.len() >= GENERATION_MAX {
            self.previous = mem::take(&mut self.current);
        }
        self.current.insert(login, result);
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
        let generations = cache.0.locked();
        assert!(generations.current.len() + generations.previous.len() <= 2 * GENERATION_MAX);
    }
}
