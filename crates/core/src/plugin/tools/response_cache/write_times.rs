//! When this node has applied the last write to each URL. A service with replicas may return the old state for a while.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

/// Number of slots; they occupy 256 KiB. URLs share them, so a write can also count for an unrelated URL: with writes to
/// 100 URLs per second, 0.6 % of all others appear to have been written in the last 2 seconds.
const SLOTS: usize = 1 << 15;

/// The time of the first write, and slots with the milliseconds since then, plus 1. A slot without a write has 0.
#[derive(Default)]
pub(super) struct WriteTimes(OnceLock<(Instant, Box<[AtomicU64]>)>);

impl WriteTimes {
    pub(super) fn record(&self, url_hash: u64, now: Instant) {
        let allocate = || (now, std::iter::repeat_with(AtomicU64::default).take(SLOTS).collect());
        let (first, slots) = self.0.get_or_init(allocate);
        let at_ms = now.saturating_duration_since(*first).as_millis() as u64 + 1;
        slots[url_hash as usize % SLOTS].fetch_max(at_ms, SeqCst);
    }

    pub(super) fn has_write_within(&self, url_hash: u64, span: Duration, now: Instant) -> bool {
        let Some((first, slots)) = self.0.get() else { return false };
        let at_ms = slots[url_hash as usize % SLOTS].load(SeqCst);
        at_ms > 0 && now < *first + Duration::from_millis(at_ms) + span
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_span_begins_with_the_last_write_to_the_url() {
        let times = WriteTimes::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let recent = |ms| [1, 2, 3].map(|url| times.has_write_within(url, Duration::from_millis(500), at(ms)));
        assert_eq!(recent(0), [false; 3]);

        times.record(1, at(0));
        times.record(2, at(0));
        times.record(2, at(300));
        assert_eq!([500, 501, 801].map(recent), [[true, true, false], [false, true, false], [false; 3]]);
    }
}
