//! The requests that wait until a target of their upstream has capacity.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::{AcqRel, Acquire};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// A queue with a bounded length, shared by all workers.
#[derive(Debug, Default)]
pub struct CapacityQueue {
    /// Number of requests in the queue.
    waiting: AtomicU32,
    /// Notified when a request to the upstream has ended, so that a target has capacity again.
    freed: Notify,
}

/// The place of a request in the queue. Dropping it removes the request from the queue.
pub struct QueuePlace<'a>(&'a CapacityQueue);

impl CapacityQueue {
    /// Adds a request. Returns `None` if `max` requests are waiting.
    pub fn enter(&self, max: u32) -> Option<QueuePlace<'_>> {
        let entered = self.waiting.try_update(AcqRel, Acquire, |waiting| (waiting < max).then_some(waiting + 1));
        entered.ok().map(|_| QueuePlace(self))
    }

    /// Wakes the request that has waited longest.
    pub(super) fn wake_one(&self) {
        self.freed.notify_one();
    }
}

impl QueuePlace<'_> {
    /// Waits until a request to the upstream has ended. Also returns if that happened since this future was created.
    pub fn woken(&self) -> Notified<'_> {
        self.0.freed.notified()
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn places_are_bounded_and_woken_in_order() {
        let queue = CapacityQueue::default();
        let (first, second) = (queue.enter(2), queue.enter(2));
        assert!(first.is_some() && second.is_some() && queue.enter(2).is_none());
        drop(second);
        let third = queue.enter(2);
        let [Some(first), Some(third)] = [&first, &third] else { panic!("the queue is full") };
        let (mut first, mut third) = (Box::pin(first.woken()), Box::pin(third.woken()));
        assert_eq!(((&mut first).now_or_never(), (&mut third).now_or_never()), (None, None));
        queue.wake_one();
        assert_eq!(((&mut third).now_or_never(), (&mut first).now_or_never()), (None, Some(())));
    }
}
