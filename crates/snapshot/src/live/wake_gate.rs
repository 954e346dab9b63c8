//! Holds requests after a suspension of the node, until it has what was revoked and counted meanwhile.
//!
//! The request that wakes a node can run before any task that watches the clock. So the gate closes by itself: a
//! watcher has to keep it open, a few seconds at a time.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::thread::Thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tidegate_base::clock;
use tokio::sync::watch;
use tokio::time::timeout;

const HOLD_STEP: Duration = Duration::from_millis(500);

pub struct WakeGate {
    /// The last Unix second in which requests pass.
    open_until_s: AtomicU64,
    watcher: watch::Sender<Option<GateWatcher>>,
}

/// The thread that keeps the gate open.
#[derive(Clone)]
pub struct GateWatcher {
    pub thread: Thread,
    /// The time after which a request passes the closed gate.
    pub hold_max: Duration,
}

impl Default for WakeGate {
    fn default() -> Self {
        Self { open_until_s: AtomicU64::new(u64::MAX), watcher: watch::Sender::new(None) }
    }
}

impl WakeGate {
    #[inline]
    pub fn is_closed(&self, now: SystemTime) -> bool {
        now.duration_since(UNIX_EPOCH).is_ok_and(|now| now.as_secs() > self.open_until_s.load(Acquire))
    }

    /// Waits until the gate is open, or until the node has been awake for `hold_max`.
    pub async fn opened(&self) {
        let mut changes = self.watcher.subscribe();
        let Some(watcher) = changes.borrow().clone().filter(|_| self.is_closed(clock::now())) else { return };
        // After the restore of a virtual machine, it would sleep for the rest of its interval.
        watcher.thread.unpark();

        // The time is counted in steps, so that a further suspension uses up only one of them.
        let mut left = watcher.hold_max;
        while !left.is_zero() {
            let step = left.min(HOLD_STEP);
            if timeout(step, changes.wait_for(|_| !self.is_closed(clock::now()))).await.is_ok() {
                return;
            }
            left -= step;
        }
    }

    /// Without a watcher, the gate stays open.
    pub fn set_watcher(&self, watcher: Option<GateWatcher>) {
        self.watcher.send_replace(watcher);
        self.open_until(u64::MAX);
    }

    /// Lets requests pass up to this Unix second; 0 closes the gate.
    pub fn open_until(&self, unix_s: u64) {
        self.watcher.send_modify(|watcher| {
            self.open_until_s.store(if watcher.is_some() { unix_s } else { u64::MAX }, Release);
        });
    }
}
