//! Limits the searches in a full table whose counters may not be evicted.

/// Maximum number of consecutive new keys that go to the count-min sketch without a search for a counter to evict.
const SKIPPED_SEARCHES_MAX: u32 = 63;

/// Exponential backoff after searches that freed nothing. Without it, each request of a flood would read all samples
/// under the shard's lock. It starts again each second, because windows may have ended.
#[derive(Debug, Default)]
pub(super) struct SearchBackoff {
    second: u64,
    /// Number of searches that are skipped after the next failure.
    next_skips: u32,
    skips_left: u32,
}

impl SearchBackoff {
    pub(super) fn permits_search(&mut self, now_ms: u64) -> bool {
        if self.second != now_ms / 1_000 {
            *self = Self { second: now_ms / 1_000, ..Self::default() };
        }
        let is_permitted = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        is_permitted
    }

    pub(super) fn on_search(&mut self, has_freed: bool) {
        if has_freed {
            self.next_skips = 0;
        } else {
            self.skips_left = self.next_skips;
            self.next_skips = (2 * self.next_skips + 1).min(SKIPPED_SEARCHES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn searches(backoff: &mut SearchBackoff, keys: u32, has_freed: bool, now_ms: u64) -> u32 {
        let mut searches = 0;
        for _ in 0..keys {
            if backoff.permits_search(now_ms) {
                backoff.on_search(has_freed);
                searches += 1;
            }
        }
        searches
    }

    #[test]
    fn only_repeated_failures_within_a_second_skip_searches() {
        let mut backoff = SearchBackoff::default();
        assert_eq!(searches(&mut backoff, 1, false, 1_000), 1);
        assert_eq!(searches(&mut backoff, 100, true, 1_000), 100);
        assert_eq!(searches(&mut backoff, 6_400, false, 1_999), 106);
        assert_eq!(searches(&mut backoff, 100, true, 2_000), 100);
    }
}
