//! Wakes the task that reports amounts to peers. A request writes these flags only when it has to change them.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use tokio::sync::Notify;

/// Flags that wake the task which reports slots and held units to peers. Every request that holds units reads them, so
/// they share no cache line with a lock.
///
/// A request sets a flag after it has taken the lock of its amount, and the task clears the flag before it takes that
/// lock. So either the task sees the amount, or the flag is set again.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct ReportSignal {
    /// Whether the next report is due as soon as possible.
    is_raised: AtomicBool,
    /// Whether this node or a peer may hold units, so that the task has to check periodically which units to report.
    needs_review: AtomicBool,
    raised: Notify,
}

impl ReportSignal {
    #[inline]
    pub(crate) fn raise(&self) {
        if !self.is_raised() && !self.is_raised.swap(true, SeqCst) {
            self.raised.notify_one();
        }
    }

    pub(crate) fn lower(&self) {
        self.is_raised.store(false, SeqCst);
    }

    #[inline]
    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised.load(Relaxed)
    }

    pub(crate) async fn raised(&self) {
        self.raised.notified().await;
    }

    /// Signals that units are held, which starts their periodic check unless it runs. With `is_urgent`, also requests a
    /// report at once.
    #[inline]
    pub(crate) fn on_units(&self, is_urgent: bool) {
        let starts_reviews = !self.needs_review();
        if starts_reviews {
            self.set_needs_review(true);
        }
        if starts_reviews || is_urgent {
            self.raise();
        }
    }

    #[inline]
    pub(crate) fn needs_review(&self) -> bool {
        self.needs_review.load(Relaxed)
    }

    pub(crate) fn set_needs_review(&self, needs_review: bool) {
        self.needs_review.store(needs_review, SeqCst);
    }
}
