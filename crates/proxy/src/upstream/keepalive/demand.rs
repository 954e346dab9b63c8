//! The number of connections to a server that the requests of the last minutes needed at once.

use std::time::{Duration, Instant};

/// How long connections are kept ready after the last request. It is limited so that an idle server can stop.
const WARM_TIME: Duration = Duration::from_secs(60 * MINUTES as u64);
/// Maximum number of spares of one worker, which bounds the work of renewing them.
pub(in crate::upstream) const WORKER_SPARES_MAX: usize = 128;

const MINUTES: usize = 5;
const MINUTE: Duration = Duration::from_secs(60);

/// Whether an HTTP/2 connection to a far server gets a successor when it ends, now. A server that has kept it for less
/// than a second is not worth the handshakes.
pub(in crate::upstream) fn needs_successor(opened_at: Instant, last_request_at: Instant, now: Instant) -> bool {
    now >= opened_at + Duration::from_secs(1) && now < last_request_at + WARM_TIME
}

/// For each of the last five minutes, the largest value of a measure, such as the connections in use.
#[derive(Debug)]
pub(super) struct RecentPeak {
    /// The current minute first.
    peaks: [usize; MINUTES],
    minute_began: Instant,
}

impl RecentPeak {
    pub(super) fn new(now: Instant) -> Self {
        Self { peaks: [0; MINUTES], minute_began: now }
    }

    /// Raises the current minute's peak to `value`.
    #[inline]
    pub(super) fn record(&mut self, value: usize) {
        self.peaks[0] = self.peaks[0].max(value);
    }

    pub(super) fn clear(&mut self) {
        self.peaks = [0; MINUTES];
    }

    /// Drops the minutes that are too old by now, and returns the peak of the others.
    pub(super) fn peak(&mut self, now: Instant) -> usize {
        if now >= self.minute_began + WARM_TIME {
            *self = Self::new(now);
        }
        while now >= self.minute_began + MINUTE {
            self.peaks.rotate_right(1);
            (self.peaks[0], self.minute_began) = (0, self.minute_began + MINUTE);
        }
        self.peaks.into_iter().max().unwrap_or(0)
    }
}
