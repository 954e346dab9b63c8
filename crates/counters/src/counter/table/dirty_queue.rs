//! A queue of the changed counters that must be reported to peers at once: worker threads push, one task drains.
//!
//! A counter is pushed only if it is not in the queue already, which its dirty flag tells; so a hit on a busy counter
//! does not touch the queue. The queue is a ring buffer. When the task falls behind by more than its length, the oldest
//! entries are overwritten and the next `drain` reports an overflow; the task then has to scan all counters once.
//! The queue is bounded, and hits never wait for space, because a slow task must not delay requests.

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::SeqCst;

use tidegate_base::lock::Lock;

pub(crate) struct DirtyQueue {
    /// The upper half of a cell is the position of its push plus one (the low 32 bits), the lower half the number of a
    /// table entry.
    ring: Box<[AtomicU64]>,
    /// Position of the next push.
    head: AtomicU64,
    /// Position of the next entry to drain.
    tail: Mutex<u64>,
    /// Whether a push found its cell overwritten by a later one.
    overflowed: AtomicBool,
    /// Whether the next push has to call `wakeup`.
    sleeping: AtomicBool,
    wakeup: OnceLock<Arc<dyn Fn() + Send + Sync>>,
}

impl DirtyQueue {
    /// Creates a queue of `len` entries, rounded up to a power of two.
    pub(crate) fn new(len: usize) -> DirtyQueue {
        DirtyQueue {
            ring: (0..len.next_power_of_two()).map(|_| AtomicU64::new(0)).collect(),
            head: AtomicU64::new(0),
            tail: Mutex::new(0),
            overflowed: AtomicBool::new(false),
            sleeping: AtomicBool::new(false),
            wakeup: OnceLock::new(),
        }
    }

    pub(crate) fn push(&self, entry: u32) {
        let position = self.head.fetch_add(1, SeqCst);
        let cell = &self.ring[position as usize & (self.ring.len() - 1)];
        let mut old = cell.load(Relaxed);
        loop {
            if sequence(position).wrapping_sub((old >> 32) as u32).cast_signed() <= 0 {
                // Other threads have filled the whole ring since this thread took its position.
                self.overflowed.store(true, SeqCst);
                break;
            }
            match cell.compare_exchange(old, u64::from(sequence(position)) << 32 | u64::from(entry), AcqRel, Relaxed) {
                Ok(_) => break,
                Err(other) => old = other,
            }
        }
        if self.sleeping.load(SeqCst)
            && self.sleeping.swap(false, SeqCst)
            && let Some(wakeup) = self.wakeup.get()
        {
            wakeup();
        }
    }

    /// Passes at most `max` table entries to `take`. Returns whether entries were overwritten since the last call.
    pub(crate) fn drain(&self, max: usize, mut take: impl FnMut(u32)) -> bool {
        let mut tail = self.tail.locked();
        let mut overflowed = false;
        for _ in 0..max {
            let head = self.head.load(SeqCst);
            if head - *tail > self.ring.len() as u64 {
                overflowed = true;
                *tail = head - self.ring.len() as u64 / 2;
            }
            let entry = self.ring[*tail as usize & (self.ring.len() - 1)].load(Acquire);
            if *tail == head || (entry >> 32) as u32 != sequence(*tail) {
                // The queue is empty, or the entry is still being written, or it was overwritten just now. The next
                // call of `drain` handles the last two cases.
                break;
            }
            take(entry as u32);
            *tail += 1;
        }
        self.overflowed.swap(false, SeqCst) || overflowed
    }

    /// Sets the callback of `arm_wakeup`; only the first one set is used.
    pub(crate) fn on_wakeup(&self, wakeup: Arc<dyn Fn() + Send + Sync>) {
        let _ = self.wakeup.set(wakeup);
    }

    /// Makes the next push call the callback of `on_wakeup`. Returns `false`, and arms nothing, if the queue is not
    /// empty.
    pub(crate) fn arm_wakeup(&self) -> bool {
        let tail = self.tail.locked();
        self.sleeping.store(true, SeqCst);
        // Checked after the store, so that a push which read `sleeping` before it is seen here.
        let empty = self.head.load(SeqCst) == *tail && !self.overflowed.load(SeqCst);
        if !empty {
            self.sleeping.store(false, SeqCst);
        }
        empty
    }
}

/// Returns the value that marks a cell as written at this position.
fn sequence(position: u64) -> u32 {
    (position as u32).wrapping_add(1)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    fn drained(changes: &DirtyQueue, max: usize) -> (Vec<u32>, bool) {
        let mut entries = Vec::new();
        let overflowed = changes.drain(max, |entry| entries.push(entry));
        (entries, overflowed)
    }

    #[test]
    fn entries_are_drained_in_order() {
        let changes = DirtyQueue::new(4);
        for round in 0..9 {
            (0..3).for_each(|entry| changes.push(10 * round + entry));
            assert_eq!(drained(&changes, 2), (vec![10 * round, 10 * round + 1], false));
            assert_eq!(drained(&changes, 9), (vec![10 * round + 2], false));
        }
    }

    #[test]
    fn an_overflow_is_reported_once() {
        let changes = DirtyQueue::new(4);
        (0..9).for_each(|entry| changes.push(entry));
        assert_eq!(drained(&changes, 9), (vec![7, 8], true));
        assert_eq!(drained(&changes, 9), (vec![], false));
    }

    #[test]
    fn the_wakeup_callback_is_called_once() {
        let (changes, calls) = (DirtyQueue::new(4), Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&calls);
        changes.on_wakeup(Arc::new(move || {
            count.fetch_add(1, Relaxed);
        }));
        changes.push(1);
        assert!(!changes.arm_wakeup(), "the queue is not empty");
        drained(&changes, 9);
        assert!(changes.arm_wakeup());
        (0..3).for_each(|entry| changes.push(entry));
        assert_eq!(calls.load(Relaxed), 1);
    }

    /// Four threads push while one drains: every entry is drained, or an overflow is reported.
    #[test]
    fn concurrent_pushes_are_drained_or_reported_as_overflow() {
        let (changes, done) = (DirtyQueue::new(1 << 12), AtomicUsize::new(0));
        let seen = std::thread::scope(|scope| {
            for thread in 0..4_u32 {
                let (changes, done) = (&changes, &done);
                scope.spawn(move || {
                    (0..20_000).for_each(|number| changes.push(thread * 100_000 + number));
                    done.fetch_add(1, SeqCst);
                });
            }
            let (mut seen, mut overflowed) = (Vec::new(), false);
            loop {
                let over = done.load(SeqCst) == 4;
                let (entries, some_overflowed) = drained(&changes, 1_000);
                overflowed |= some_overflowed;
                if over && entries.is_empty() && changes.arm_wakeup() {
                    break (seen, overflowed);
                }
                seen.extend(entries);
            }
        });
        let (mut entries, overflowed) = seen;
        assert!(overflowed || entries.len() == 80_000, "{}", entries.len());
        entries.sort_unstable();
        entries.dedup();
        assert!(overflowed || entries.len() == 80_000);
    }
}
