//! Widens the flow-control window of an HTTP/2 connection when it limits a transfer over a long distance.
//!
//! A stream carries one window of data per round trip, and may occupy one window of memory while its reader is slow. So
//! windows start narrow. When a long body arrives, a PING measures the round trip. If half a window arrives before the
//! answer, the window grows to the bandwidth-delay product, as far as the node's budget allows. It never shrinks: h2
//! would not send the window updates that the streams then need.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use h2::{Ping, PingPong};

/// The rate for which a window is sized: 1 Gbit/s.
const BYTES_PER_MICROSECOND: usize = 125;
/// Maximum sum in bytes of the widened windows of one connection. h2 renews a window after a third, so this allows at
/// least 590 Mbit/s at a round trip of 150 ms.
const WIDENED_BYTES_MAX: usize = 16 << 20;

/// The bytes by which the connections of a node may still widen their windows.
#[derive(Debug, Default)]
pub struct WindowBudget(AtomicUsize);

/// The window of the streams of one connection.
pub struct ReceiveWindow {
    stream_bytes: Cell<usize>,
    /// Bytes of long bodies that have arrived since the last PING or its answer.
    arrived_bytes: Cell<usize>,
}

/// Measures the round trip of one connection, and decides about its window. The connection's task owns it.
pub struct WindowTuner {
    window: Rc<ReceiveWindow>,
    budget: Arc<WindowBudget>,
    /// The part of the budget that this connection has: the sum of the windows of its streams.
    reserved_bytes: usize,
    /// Taken from h2 on first use, because it adds work to each received frame.
    pings: Option<PingPong>,
    /// Time of the PING that is not answered yet.
    pinged_at: Option<Instant>,
    /// The shortest round trip so far.
    round_trip: Duration,
}

impl WindowBudget {
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self(AtomicUsize::new(bytes)))
    }

    /// Takes `bytes`, or the rest if that is less. Returns the number taken.
    fn take(&self, bytes: usize) -> usize {
        let before = self.0.try_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(bytes)));
        before.map_or(0, |left| left.min(bytes))
    }

    fn give_back(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }
}

impl ReceiveWindow {
    pub fn new(stream_bytes: u32) -> Rc<Self> {
        Rc::new(Self { stream_bytes: Cell::new(stream_bytes as usize), arrived_bytes: Cell::new(0) })
    }

    /// Returns the window of one stream in bytes.
    pub fn stream_bytes(&self) -> usize {
        self.stream_bytes.get()
    }

    /// Records that `bytes` have arrived on a stream that has now received `total_bytes`. Short bodies do not count:
    /// however many there are, none waits for its window.
    pub fn record(&self, bytes: usize, total_bytes: usize) {
        if total_bytes > self.stream_bytes() / 2 {
            self.arrived_bytes.set(self.arrived_bytes.get().saturating_add(bytes));
        }
    }
}

impl WindowTuner {
    pub fn new(window: Rc<ReceiveWindow>, budget: Arc<WindowBudget>) -> Self {
        Self { window, budget, reserved_bytes: 0, pings: None, pinged_at: None, round_trip: Duration::MAX }
    }

    /// Returns the number of streams for whose windows the connection has a budget.
    pub fn streams_max(&self) -> usize {
        if self.reserved_bytes == 0 { usize::MAX } else { self.reserved_bytes / self.window.stream_bytes() }
    }

    /// Ready with a new window in bytes for each of `streams` streams. Call it before each poll of the connection.
    /// `pings`: takes the connection's `PingPong`.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        streams: usize,
        pings: impl FnOnce() -> Option<PingPong>,
    ) -> Poll<u32> {
        let is_arriving = self.window.arrived_bytes.get() >= self.window.stream_bytes() / 4;
        if is_arriving && self.is_worthwhile(self.wanted_bytes(streams)) {
            self.ping(pings);
        }
        let (Some(pinged_at), Some(pings)) = (self.pinged_at, &mut self.pings) else { return Poll::Pending };
        if pings.poll_pong(cx).is_pending() {
            return Poll::Pending;
        }
        self.pinged_at = None;
        self.widen(pinged_at.elapsed(), streams).map_or(Poll::Pending, Poll::Ready)
    }

    /// Sends a PING, unless the previous one is not answered yet.
    pub fn ping(&mut self, pings: impl FnOnce() -> Option<PingPong>) {
        self.pings = self.pings.take().or_else(pings);
        if self.pinged_at.is_none() && self.pings.as_mut().is_some_and(|pings| pings.send_ping(Ping::opaque()).is_ok())
        {
            self.pinged_at = Some(Instant::now());
            self.window.arrived_bytes.set(0);
        }
    }

    /// Evaluates the answer to a PING. Returns the new window, if it grows.
    fn widen(&mut self, round_trip: Duration, streams: usize) -> Option<u32> {
        self.round_trip = self.round_trip.min(round_trip);
        if self.window.arrived_bytes.take() < self.window.stream_bytes() / 2 {
            return None;
        }
        let streams = streams.max(1);
        let wanted = self.wanted_bytes(streams);
        let taken = self.budget.take((wanted * streams).saturating_sub(self.reserved_bytes));
        let granted = wanted.min((self.reserved_bytes + taken) / streams);
        if !self.is_worthwhile(granted) {
            self.budget.give_back(taken);
            return None;
        }
        self.reserved_bytes += taken;
        self.window.stream_bytes.set(granted);
        u32::try_from(granted).ok()
    }

    /// Returns the window that the round trip calls for.
    fn wanted_bytes(&self, streams: usize) -> usize {
        let microseconds = usize::try_from(self.round_trip.as_micros()).unwrap_or(usize::MAX);
        microseconds.saturating_mul(BYTES_PER_MICROSECOND).min(WIDENED_BYTES_MAX / streams.max(1))
    }

    fn is_worthwhile(&self, stream_bytes: usize) -> bool {
        stream_bytes >= 2 * self.window.stream_bytes()
    }
}

impl Drop for WindowTuner {
    fn drop(&mut self) {
        if self.reserved_bytes > 0 {
            self.budget.give_back(self.reserved_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NARROW: usize = 256 * 1024;

    /// Returns a connection's tuner and new window after `arrived` bytes within one round trip.
    fn tune(
        budget: &Arc<WindowBudget>,
        round_trip_ms: u64,
        streams: usize,
        arrived: usize,
    ) -> (WindowTuner, Option<u32>) {
        let mut tuner = WindowTuner::new(ReceiveWindow::new(NARROW as u32), Arc::clone(budget));
        tuner.window.record(arrived, NARROW);
        let widened = tuner.widen(Duration::from_millis(round_trip_ms), streams);
        (tuner, widened)
    }

    #[test]
    fn a_window_grows_only_if_it_limits_a_distant_transfer() {
        let table = [
            (150, 1, NARROW, Some(16 << 20), 1),
            (150, 4, NARROW, Some(4 << 20), 4),
            (20, 2, NARROW, Some(2_500_000), 2),
            (150, 100, NARROW, None, usize::MAX),
            (150, 1, NARROW / 4, None, usize::MAX),
            (1, 1, NARROW, None, usize::MAX),
        ];
        for (round_trip_ms, streams, arrived, window, streams_max) in table {
            let (tuner, widened) = tune(&WindowBudget::new(64 << 20), round_trip_ms, streams, arrived);
            assert_eq!((widened, tuner.streams_max()), (window, streams_max), "{round_trip_ms} ms, {streams} streams");
        }
    }

    #[test]
    fn connections_share_the_budget_and_return_it() {
        let budget = WindowBudget::new(20 << 20);
        let tuned = [(); 3].map(|()| tune(&budget, 150, 1, NARROW));
        assert_eq!(tuned.each_ref().map(|(_, window)| *window), [Some(16 << 20), Some(4 << 20), None]);
        drop(tuned);
        assert_eq!(budget.take(usize::MAX), 20 << 20);
    }

    #[test]
    fn short_bodies_do_not_count() {
        let window = ReceiveWindow::new(NARROW as u32);
        (0..1_000).for_each(|_| window.record(10_000, 10_000));
        assert_eq!(window.arrived_bytes.get(), 0);
    }
}
