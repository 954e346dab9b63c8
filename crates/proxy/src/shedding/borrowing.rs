//! Lets the workers of a node borrow sockets from each other.
//!
//! One HTTP/2 connection can bring all requests of a node to one worker. So a worker keeps only a part of its equal share
//! for itself, and the rest is common to all. A borrower returns sockets when another worker lacks them.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::Notify;

/// A worker keeps one of this many parts of its share.
const KEPT_PARTS: usize = 4;
/// The common sockets are scarce when less than one of this many parts is left.
const SCARCE_PARTS: usize = 8;

/// The sockets of one kind that all workers can use.
#[derive(Debug, Default)]
pub struct CommonSockets {
    taken: AtomicUsize,
    /// Signals that a worker has taken one while they are scarce.
    pub scarce: Notify,
    /// Signals that a worker lacks one although it has less than its share.
    pub owed: Notify,
}

/// The open sockets of one kind and one worker.
#[derive(Debug)]
pub struct SocketAccount {
    pub common: Arc<CommonSockets>,
    workers: usize,
    share: Cell<usize>,
    kept: usize,
    open: Cell<usize>,
}

impl SocketAccount {
    /// `share`: the node's limit, divided by the number of `workers`.
    pub fn new(common: Arc<CommonSockets>, workers: usize, share: usize) -> Self {
        let share = share.max(1);
        let kept = share.div_ceil(KEPT_PARTS);
        Self { common, workers: workers.max(1), share: Cell::new(share), kept, open: Cell::new(0) }
    }

    pub fn share(&self) -> usize {
        self.share.get()
    }

    pub fn set_share(&self, share: usize) {
        self.share.set(share.max(self.kept));
    }

    pub fn open(&self) -> usize {
        self.open.get()
    }

    /// Returns the number of further sockets that the worker can open. Workers that ask at once may each get the last.
    pub fn room(&self) -> usize {
        self.kept.saturating_sub(self.open()).saturating_add(self.common_left())
    }

    /// Returns the number of sockets that the worker can reach while it leaves a few to the others.
    pub fn reach(&self) -> usize {
        let for_others = self.lent().saturating_mul(self.workers - 1) / (SCARCE_PARTS * KEPT_PARTS);
        self.open().max(self.kept).saturating_add(self.common_left()).saturating_sub(for_others).max(self.kept)
    }

    /// Whether the worker should close the sockets that it does not use.
    pub fn holds_scarce(&self) -> bool {
        self.workers > 1 && self.open() > self.kept && self.common_left() < self.common_max() / SCARCE_PARTS
    }

    pub fn exceeds_share(&self) -> bool {
        self.open() > self.share()
    }

    /// Asks the other workers for sockets. Returns false if they owe this one none.
    pub fn reclaim(&self) -> bool {
        let is_owed = self.room() == 0 && self.open() < self.share();
        if is_owed {
            self.common.owed.notify_waiters();
        }
        is_owed
    }

    pub fn add(&self) {
        if self.open.replace(self.open() + 1) >= self.kept {
            self.common.taken.fetch_add(1, Relaxed);
            if self.holds_scarce() {
                self.common.scarce.notify_waiters();
            }
        }
    }

    pub fn remove(&self) {
        if self.open.replace(self.open() - 1) > self.kept {
            self.common.taken.fetch_sub(1, Relaxed);
        }
    }

    fn lent(&self) -> usize {
        self.share() - self.kept
    }

    fn common_max(&self) -> usize {
        self.lent().saturating_mul(self.workers)
    }

    fn common_left(&self) -> usize {
        self.common_max().saturating_sub(self.common.taken.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn workers_stay_within_the_limit_and_each_can_have_most_of_it(
            workers in 1..=16_usize,
            share in 4..40_usize,
            steps in prop::collection::vec((0..16_usize, prop::bool::weighted(0.8), 1..60_usize), 0..80),
        ) {
            let common = Arc::<CommonSockets>::default();
            let accounts = Vec::from_iter((0..workers).map(|_| SocketAccount::new(Arc::clone(&common), workers, share)));
            for (number, opens, count) in steps {
                let account = &accounts[number % workers];
                if opens {
                    (0..count.min(account.room())).for_each(|_| account.add());
                } else {
                    (0..count.min(account.open())).for_each(|_| account.remove());
                }
                prop_assert!(accounts.iter().map(SocketAccount::open).sum::<usize>() <= workers * share);
                prop_assert!(accounts.iter().all(|it| it.room() > 0 || 4 * it.open() >= share));
            }

            accounts.iter().for_each(|account| (0..account.open()).for_each(|_| account.remove()));
            prop_assert!(accounts[0].room() > workers * (share * 3 / 4));
        }
    }
}
