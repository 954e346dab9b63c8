//! A calendar queue: events wait in one bucket per millisecond, which is sorted when its time has come.
//!
//! This is not one binary heap, because with 1,000 nodes it would hold millions of frames, and each removal would miss
//! the cache many times.

use std::collections::{BTreeMap, VecDeque};

/// Time span of a bucket in microseconds.
const BUCKET_US: u64 = 1_000;

/// Events in order of time. Events at the same time keep the order in which they were added.
pub struct EventQueue<E> {
    /// All events before `sorted_until_us` with their times, sorted.
    sorted: VecDeque<(u64, E)>,
    sorted_until_us: u64,
    /// Later events, by number of the bucket.
    buckets: BTreeMap<u64, Vec<(u64, E)>>,
}

impl<E> Default for EventQueue<E> {
    fn default() -> Self {
        Self { sorted: VecDeque::new(), sorted_until_us: 0, buckets: BTreeMap::new() }
    }
}

impl<E> EventQueue<E> {
    pub fn push(&mut self, at_us: u64, event: E) {
        if at_us < self.sorted_until_us {
            self.sorted.insert(self.sorted.partition_point(|(other_us, _)| *other_us <= at_us), (at_us, event));
        } else {
            self.buckets.entry(at_us / BUCKET_US).or_default().push((at_us, event));
        }
    }

    /// Removes and returns the first event with its time, unless it is later than `until_us`.
    pub fn pop(&mut self, until_us: u64) -> Option<(u64, E)> {
        if self.sorted.is_empty() {
            let first = self.buckets.first_entry().filter(|bucket| *bucket.key() <= until_us / BUCKET_US)?;
            let (number, mut events) = first.remove_entry();
            events.sort_by_key(|(at_us, _)| *at_us);
            (self.sorted, self.sorted_until_us) = (events.into(), (number + 1) * BUCKET_US);
        }
        self.sorted.pop_front_if(|(at_us, _)| *at_us <= until_us)
    }
}

#[test]
fn events_are_ordered_by_time_and_then_by_insertion() {
    let mut queue = EventQueue::default();
    for (at_us, event) in [(2_500, 'e'), (700, 'c'), (100, 'a'), (2_500, 'f')] {
        queue.push(at_us, event);
    }
    assert_eq!([queue.pop(600), queue.pop(600)], [Some((100, 'a')), None]);
    queue.push(700, 'd');
    queue.push(650, 'b');
    assert_eq!(std::iter::from_fn(|| queue.pop(2_500)).map(|(_, event)| event).collect::<String>(), "bcdef");
}
