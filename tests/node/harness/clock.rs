//! The wall clock of nodes, which a test can move forward instead of waiting for the next window of a limit.
//!
//! Only debug builds have this offset (`tidegate_base::clock`); with other builds the test waits. PostgreSQL, TLS and
//! counterparts keep the real time. Nodes of one cluster share a clock, unless a test needs a wrong one.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use tempfile::NamedTempFile;

use crate::harness::process::other_program;

pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3_600);

/// Real time between a move and the start of the window, in which the nodes notice the move, measure each other's clocks
/// again, and receive the frames with the old time.
const SETTLING: Duration = Duration::from_secs(2);

/// A clock that starts with the real time. Clones are the same clock.
#[derive(Clone)]
pub struct Clock {
    /// The length of this file is the offset in ms.
    offset: Arc<NamedTempFile>,
}

impl Default for Clock {
    fn default() -> Self {
        Self { offset: Arc::new(NamedTempFile::new().unwrap()) }
    }
}

impl Clock {
    /// Returns the environment variable with which a process uses this clock.
    pub fn variable(&self) -> (&'static str, &Path) {
        ("DEBUG_CLOCK_OFFSET_FILE", self.offset.path())
    }

    /// Returns the Unix time.
    pub fn now(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap() + Duration::from_millis(self.offset_ms())
    }

    /// Whether nodes follow `set_offset`.
    fn is_movable() -> bool {
        cfg!(debug_assertions) && other_program().is_none()
    }

    /// Fails the running test unless the clock of nodes can be moved.
    pub fn require_movable() {
        assert!(Self::is_movable(), "this test moves the clock: run it in a debug build, without NODE_PROGRAM");
    }

    /// Sets the difference from the real time.
    pub fn set_offset(&self, offset: Duration) {
        Self::require_movable();
        self.offset.as_file().set_len(offset.as_millis() as u64).unwrap();
    }

    /// Advances to the next window of this length. Returns the instant of its start.
    pub fn next_window(&self, length: Duration) -> Instant {
        let mut left = self.left_of(length);
        if Self::is_movable() {
            let skipped_ms = left.saturating_sub(SETTLING).as_millis() as u64;
            self.offset.as_file().set_len(self.offset_ms() + skipped_ms).unwrap();
            left -= Duration::from_millis(skipped_ms);
        }
        let start = Instant::now() + left;
        std::thread::sleep(left + Duration::from_millis(2));
        start
    }

    /// Advances to the next window of this length, unless the current one lasts for `needed`.
    pub fn reserve(&self, needed: Duration, length: Duration) {
        if self.left_of(length) < needed {
            self.next_window(length);
        }
    }

    fn left_of(&self, length: Duration) -> Duration {
        length - Duration::from_nanos((self.now().as_nanos() % length.as_nanos()) as u64)
    }

    fn offset_ms(&self) -> u64 {
        self.offset.as_file().metadata().unwrap().len()
    }
}
