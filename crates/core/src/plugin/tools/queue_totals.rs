//! The numbers of entries in the queues of all plugin instances, for the metrics of the node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;

/// Numbers of entries since the queue started. `pushed` is the sum of the other numbers and of the entries that the
/// queue still holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueTotals {
    pub pushed: u64,
    pub delivered: u64,
    /// Dropped because of `max_entries`.
    pub dropped_full: u64,
    /// Dropped because of `max_bytes`.
    pub dropped_bytes: u64,
    /// Dropped with a batch that could not be delivered within `max_retry_time`, or rejected by the server.
    pub dropped_failed: u64,
    /// Pushed after the queue was closed, or not delivered before it ended.
    pub dropped_closed: u64,
}

impl QueueTotals {
    /// Returns the number of entries that were lost.
    pub fn dropped(&self) -> u64 {
        self.dropped_full + self.dropped_bytes + self.dropped_failed + self.dropped_closed
    }

    fn add(&mut self, other: &Self) {
        self.pushed += other.pushed;
        self.delivered += other.delivered;
        self.dropped_full += other.dropped_full;
        self.dropped_bytes += other.dropped_bytes;
        self.dropped_failed += other.dropped_failed;
        self.dropped_closed += other.dropped_closed;
    }
}

/// A queue whose entries are counted.
pub trait CountedQueue: Send + Sync {
    /// Returns the name of the plugin.
    fn plugin(&self) -> &str;

    fn totals(&self) -> QueueTotals;

    /// Whether the queue delivers no more entries.
    fn has_ended(&self) -> bool;
}

/// The running queues, and the totals of the others.
#[derive(Default)]
pub struct QueueDirectory(Mutex<Queues>);

#[derive(Default)]
struct Queues {
    running: Vec<Arc<dyn CountedQueue>>,
    /// For each plugin name, the sums over its queues that have ended.
    ended: BTreeMap<String, QueueTotals>,
}

impl QueueDirectory {
    pub fn add(&self, queue: Arc<dyn CountedQueue>) {
        let mut queues = self.0.locked();
        queues.forget_ended();
        queues.running.push(queue);
    }

    /// Returns the totals of all queues since the start of the node, by plugin.
    pub fn totals(&self) -> BTreeMap<String, QueueTotals> {
        let mut queues = self.0.locked();
        queues.forget_ended();
        let mut totals = queues.ended.clone();
        for queue in &queues.running {
            totals.entry(queue.plugin().to_owned()).or_default().add(&queue.totals());
        }
        totals
    }
}

impl Queues {
    fn forget_ended(&mut self) {
        let Self { running, ended } = self;
        for queue in running.extract_if(.., |queue| queue.has_ended()) {
            ended.entry(queue.plugin().to_owned()).or_default().add(&queue.totals());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    struct FakeQueue(AtomicBool);

    impl CountedQueue for FakeQueue {
        fn plugin(&self) -> &str {
            "http-log"
        }

        fn totals(&self) -> QueueTotals {
            QueueTotals { pushed: 3, delivered: 2, ..QueueTotals::default() }
        }

        fn has_ended(&self) -> bool {
            self.0.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn totals_include_queues_that_have_ended() {
        let (directory, queues) = (QueueDirectory::default(), [(); 2].map(|()| Arc::new(FakeQueue(false.into()))));
        queues.iter().for_each(|queue| directory.add(queue.clone()));
        for ended in 0..3 {
            let totals = directory.totals();
            assert_eq!((totals["http-log"].pushed, totals["http-log"].delivered), (6, 4));
            assert_eq!(Arc::strong_count(&queues[0]), if ended == 0 { 2 } else { 1 });
            queues[ended.min(1)].0.store(true, Ordering::Relaxed);
        }
    }
}
