//! Notices suspensions, and keeps the `WakeGate` open while there is none.
//!
//! A stopped process sees both clocks advance. A virtual machine that was restored from a snapshot sees only its wall
//! clock jump, so its timers and caches would take the suspension for no time at all.
//!
//! The clocks are read by a thread that does nothing else. On a node that is short of CPU, an async task could wait
//! for seconds behind other tasks, and would mistake that delay for a suspension.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use tidegate_base::clock::{self, unix_ms, until_next};
use tidegate_snapshot::live::wake_gate::{GateWatcher, WakeGate};
use tokio::sync::watch;

/// Interval at which the clocks are read.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time in seconds between two readings that is no suspension.
const GAP_MAX_S: u64 = 3;

/// The thread ends and the gate stays open when this is dropped.
pub(super) struct ClockWatch {
    gate: Arc<WakeGate>,
    readings: watch::Sender<ClockReadings>,
}

#[derive(Clone, Copy)]
pub(super) struct Suspension {
    pub length: Duration,
    /// The last reading before it. The monotonic clock has not advanced since in a restored virtual machine.
    pub began: Instant,
}

struct ClockReadings {
    last_at: Instant,
    last_ms: u64,
    /// The suspensions that the node still has to catch up after, with their durations added up.
    pending: Option<Suspension>,
}

impl ClockWatch {
    /// `hold_max`: the longest time for which a request waits at the gate; `None` leaves it open.
    pub(super) fn start(gate: Arc<WakeGate>, hold_max: Option<Duration>) -> io::Result<Arc<Self>> {
        let readings = ClockReadings { last_at: Instant::now(), last_ms: unix_ms(), pending: None };
        let watch = Arc::new(Self { gate, readings: watch::Sender::new(readings) });
        let weak = Arc::downgrade(&watch);
        let handle = thread::Builder::new().name("clock".to_owned()).spawn(move || read_clocks(&weak))?;
        watch.gate.set_watcher(hold_max.map(|hold_max| GateWatcher { thread: handle.thread().clone(), hold_max }));
        watch.read();
        Ok(watch)
    }

    /// Waits until the node resumes.
    pub(super) async fn suspension(&self) -> Option<Suspension> {
        let mut readings = self.readings.subscribe();
        readings.wait_for(|it| it.pending.is_some()).await.ok()?.pending
    }

    /// Lets requests pass again once the node has caught up after the `handled` suspension. If another suspension has
    /// happened since, they go on waiting, and the result is false.
    pub(super) fn settle(&self, handled: Suspension) -> bool {
        self.readings.send_modify(|readings| _ = readings.pending.take_if(|it| it.length == handled.length));
        self.read();
        self.readings.borrow().pending.is_none()
    }

    fn read(&self) {
        self.readings.send_if_modified(|readings| {
            let uncounted = readings.advance(Instant::now(), unix_ms());
            if let Some(uncounted) = uncounted {
                clock::add_suspension(uncounted);
            }
            self.gate.open_until(if readings.pending.is_some() { 0 } else { readings.last_ms / 1_000 + GAP_MAX_S });
            uncounted.is_some()
        });
    }
}

impl Drop for ClockWatch {
    fn drop(&mut self) {
        self.gate.set_watcher(None);
    }
}

impl ClockReadings {
    /// Records the present time of both clocks. Returns `None` unless the node was suspended since the last call, and
    /// then the part of the suspension that the monotonic clock has not counted.
    fn advance(&mut self, now: Instant, now_ms: u64) -> Option<Duration> {
        let began = self.last_at;
        let counted = now.duration_since(began);
        let length = counted.max(Duration::from_millis(now_ms.saturating_sub(self.last_ms)));
        let is_suspension = counted.as_secs() > GAP_MAX_S || now_ms / 1_000 > self.last_ms / 1_000 + GAP_MAX_S;
        self.last_at = now;
        self.last_ms = now_ms;
        if !is_suspension {
            return None;
        }

        self.pending.get_or_insert(Suspension { length: Duration::ZERO, began }).length += length;
        Some(length.saturating_sub(counted))
    }
}

fn read_clocks(watch: &Weak<ClockWatch>) {
    loop {
        thread::park_timeout(until_next(CHECK_INTERVAL));
        let Some(watch) = watch.upgrade() else { return };
        watch.read();
    }
}
