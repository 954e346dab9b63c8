//! Signals for a zero-downtime restart: one notifies requests that a successor process has taken over, and one wakes
//! the task that sends this process's state to the successor.

use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct DrainSignal {
    has_begun: AtomicBool,
    begun: Notify,
    changed: Notify,
}

impl DrainSignal {
    #[inline]
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Relaxed)
    }

    pub(crate) fn begin(&self) {
        self.has_begun.store(true, SeqCst);
        self.begun.notify_waiters();
    }

    /// Waits until `begin` has been called.
    pub(crate) async fn begun(&self) {
        let mut notified = pin!(self.begun.notified());
        // Registers before the flag is read, so that a `begin` in between is not missed.
        notified.as_mut().enable();
        if !self.has_begun.load(SeqCst) {
            notified.await;
        }
    }

    /// Wakes the caller of `changed`, if the process drains.
    #[inline]
    pub(crate) fn on_change(&self) {
        if self.has_begun() {
            self.changed.notify_one();
        }
    }

    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
