//! Congestion control for handshakes: the number that a node runs at the same time as the dialer.
//!
//! Handshakes of overloaded nodes take long, and QUIC then retransmits packets that only wait in a queue, which adds to
//! the load. So the window grows by one with each fast handshake, and is halved by each slow one.

use std::time::{Duration, Instant};

/// Size of the window before the first handshake.
const INITIAL: usize = 6;
/// Minimum size of the window, so that one stalled handshake does not delay all others.
const MIN: usize = 2;
/// Maximum size of the window. Enough for 30 connections per second at a round trip of 100 ms.
pub const MAX: usize = 16;
/// Duration above which a handshake is slow: four round trips of 325 ms, longer than nearly all between regions.
const SLOW: Duration = Duration::from_millis(1300);
/// Time without a handshake after which the window has its initial size again.
const RESET_AFTER: Duration = Duration::from_secs(10);

/// Limit of simultaneous handshakes.
#[derive(Default)]
pub struct DialWindow {
    /// Size after the last handshake, and the time at which that handshake ended.
    last: Option<(usize, Instant)>,
}

impl DialWindow {
    /// Returns the number of handshakes that may run now.
    pub fn size(&self, now: Instant) -> usize {
        self.last.filter(|(_, ended)| now.duration_since(*ended) < RESET_AFTER).map_or(INITIAL, |(size, _)| size)
    }

    /// Records the end of a handshake with a reachable peer.
    pub fn record(&mut self, started: Instant, now: Instant) {
        let size = if now.duration_since(started) > SLOW { self.size(now) / 2 } else { self.size(now) + 1 };
        self.last = Some((size.clamp(MIN, MAX), now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_duration_of_handshakes() {
        let (mut window, now) = (DialWindow::default(), Instant::now() + SLOW * 2);
        let mut size_after = |handshakes: usize, duration: Duration| {
            (0..handshakes).for_each(|_| window.record(now - duration, now));
            window.size(now)
        };
        assert_eq!([size_after(1, SLOW), size_after(100, SLOW)], [INITIAL + 1, MAX]);
        assert_eq!([size_after(1, SLOW * 2), size_after(100, SLOW * 2)], [MAX / 2, MIN]);
        assert_eq!(window.size(now + RESET_AFTER), INITIAL);
    }
}
