//! The units that the requests of peers hold in the windows of rate limits, quotas and budgets.
//!
//! When a peer settles a request, its held units shrink and its count grows. The two changes arrive here in different
//! messages, in either order. So each report also has the peer's count at that moment. This node adds to its counter
//! only what the counter lacks: the reported count plus the held units, minus the peer's count that is already merged.
//!
//! | event on this node | `counted` | `held` | `merged` | added to the counter |
//! |---|---|---|---|---|
//! | the peer reports one held unit | 7 | 1 | 7 | 1 |
//! | then either the report of its settlement arrives | 8 | 0 | 7 | 1 |
//! | or the new count arrives | 7 | 1 | 8 | 0 |

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};
use std::sync::{Mutex, MutexGuard};

use foldhash::fast::FixedState;
use smallvec::SmallVec;
use tidegate_base::lock::Lock;

const SHARDS: usize = 32;
/// Number of cells in the filter of subjects. They take 4 KiB, and so stay in the processor's cache.
const FILTER_LEN: usize = 1_024;
/// Maximum number of stored reports. Further ones are ignored.
const AMOUNTS_MAX: usize = 1 << 17;
/// Number of calls of `PeerUnits::review` after which a peer's reported count is assumed to be in the counter. The
/// count may have arrived unnoticed, before the first report or through a checkpoint. The calls take about a second,
/// which is less than a request waits for held units.
const MERGE_REVIEWS: u8 = 4;

/// One window of one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnitWindow {
    pub subject: u64,
    /// From `AnyPeriod::code`.
    pub period: u32,
    pub number: u32,
}

/// What a node reports about one window of one counter. The node reads both numbers at the same moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnitReport {
    /// The units that the node's running requests hold.
    pub held: u64,
    /// The node's own count in the window.
    pub counted: u64,
}

/// The latest reports of all peers, by subject.
pub(crate) struct PeerUnits {
    shards: [Mutex<AmountsBySubject>; SHARDS],
    /// A counting Bloom filter, with one hash, of the subjects in `shards`. It lets requests of other subjects skip the
    /// lock.
    filter: [AtomicU32; FILTER_LEN],
    len: AtomicUsize,
}

/// Subjects are keyed hashes, so clients cannot cause collisions.
type AmountsBySubject = HashMap<u64, Amounts, FixedState>;
type Amounts = SmallVec<[PeerAmount; 2]>;

struct PeerAmount {
    /// Hash of the peer's id.
    peer: u64,
    window: UnitWindow,
    report: UnitReport,
    /// The part of the peer's count that is already merged into the counter on this node.
    merged: u64,
    /// Number of calls of `PeerUnits::review` since the reported count last changed.
    reviews: u8,
}

impl PeerUnits {
    /// Returns `false` if no peer has units of this subject. May return `true` for any subject.
    #[inline]
    pub(crate) fn may_have(&self, subject: u64) -> bool {
        self.cell(subject).load(Relaxed) > 0
    }

    pub(crate) fn has(&self, subject: u64) -> bool {
        self.may_have(subject) && self.shard(subject).contains_key(&subject)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len.load(Relaxed) == 0
    }

    /// Returns the units that peers hold or have counted, and that this node's counter does not contain yet: in the
    /// window before `window`, and in `window`.
    pub(crate) fn unmerged(&self, window: UnitWindow) -> [u64; 2] {
        let shard = self.shard(window.subject);
        let Some(amounts) = shard.get(&window.subject) else { return [0; 2] };

        [window.number.wrapping_sub(1), window.number].map(|number| {
            let of_window = amounts.iter().filter(|amount| amount.window == UnitWindow { number, ..window });
            of_window.map(PeerAmount::unmerged).fold(0, u64::saturating_add)
        })
    }

    /// Replaces the report of a peer about a window. Returns whether a report with held units is stored now.
    pub(crate) fn store(&self, peer: u64, window: UnitWindow, report: UnitReport) -> bool {
        self.change(window.subject, |amounts| {
            match amounts.iter_mut().find(|amount| amount.is_of(peer, window)) {
                Some(amount) => amount.update(report),
                None if self.len.load(Relaxed) >= AMOUNTS_MAX => return false,
                // Treat the count in a first report as merged, because the peer sends that count at once.
                None => amounts.push(PeerAmount { peer, window, report, merged: report.counted, reviews: 0 }),
            }
            report.held > 0
        })
    }

    pub(crate) fn report(&self, peer: u64, window: UnitWindow) -> Option<UnitReport> {
        let shard = self.shard(window.subject);
        shard.get(&window.subject)?.iter().find(|amount| amount.is_of(peer, window)).map(|amount| amount.report)
    }

    /// Records that the counter of a window contains this count of a peer.
    pub(crate) fn on_merged(&self, peer: u64, window: UnitWindow, count: u64) {
        self.change(window.subject, |amounts| {
            if let Some(amount) = amounts.iter_mut().find(|amount| amount.is_of(peer, window)) {
                amount.merged = amount.merged.max(count);
            }
        });
    }

    pub(crate) fn remove(&self, peer: u64, window: UnitWindow) {
        self.change(window.subject, |amounts| amounts.retain(|amount| !amount.is_of(peer, window)));
    }

    /// Periodic check: treats a reported count as merged once it has been unchanged for `MERGE_REVIEWS` calls.
    pub(crate) fn review(&self) {
        if self.is_empty() {
            return;
        }
        for shard in &self.shards {
            shard.locked().retain(|subject, amounts| {
                let len_before = amounts.len();
                amounts.iter_mut().for_each(PeerAmount::review);
                self.after_change(*subject, amounts, len_before)
            });
        }
    }

    fn change<T>(&self, subject: u64, change: impl FnOnce(&mut Amounts) -> T) -> T {
        let mut shard = self.shard(subject);
        let amounts = shard.entry(subject).or_default();
        let len_before = amounts.len();
        let result = change(amounts);
        if !self.after_change(subject, amounts, len_before) {
            shard.remove(&subject);
        }
        result
    }

    /// Removes the reports that add nothing to the counter any more, and updates the filter. Returns whether any are
    /// left.
    fn after_change(&self, subject: u64, amounts: &mut Amounts, len_before: usize) -> bool {
        amounts.retain(|amount| amount.report.held > 0 || amount.unmerged() > 0);

        // The additions wrap around, so a negative difference subtracts.
        let difference = amounts.len().wrapping_sub(len_before);
        self.len.fetch_add(difference, Relaxed);
        self.cell(subject).fetch_add(difference as u32, Relaxed);
        !amounts.is_empty()
    }

    #[inline]
    fn cell(&self, subject: u64) -> &AtomicU32 {
        &self.filter[subject as usize % FILTER_LEN]
    }

    fn shard(&self, subject: u64) -> MutexGuard<'_, AmountsBySubject> {
        self.shards[subject as usize % SHARDS].locked()
    }
}

impl Default for PeerUnits {
    fn default() -> Self {
        Self { shards: Default::default(), filter: [const { AtomicU32::new(0) }; FILTER_LEN], len: AtomicUsize::new(0) }
    }
}

impl PeerAmount {
    fn is_of(&self, peer: u64, window: UnitWindow) -> bool {
        self.peer == peer && self.window == window
    }

    fn unmerged(&self) -> u64 {
        self.report.counted.saturating_add(self.report.held).saturating_sub(self.merged)
    }

    fn update(&mut self, report: UnitReport) {
        // A count only grows within a process, so a lower count means that the peer has restarted.
        if report.counted < self.report.counted {
            self.merged = report.counted;
        }
        if report.counted != self.report.counted {
            self.reviews = 0;
        }
        self.report = report;
    }

    fn review(&mut self) {
        self.reviews = self.reviews.saturating_add(1);
        if self.reviews >= MERGE_REVIEWS {
            self.merged = self.merged.max(self.report.counted);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WINDOW: UnitWindow = UnitWindow { subject: 7, period: 1, number: 9 };

    proptest! {
        /// A peer settles its units one by one. `is_report`: which of its two streams delivers the next message.
        #[test]
        fn a_unit_is_seen_once_in_whichever_order_reports_and_counts_arrive(
            before in 0_u64..9,
            is_report in Just([vec![true; 6], vec![false; 6]].concat()).prop_shuffle(),
        ) {
            let units = PeerUnits::default();
            units.store(1, WINDOW, UnitReport { held: 6, counted: before });
            let mut reported = 0;
            let mut in_counter = before;
            for is_report in is_report {
                if is_report {
                    reported += 1;
                    units.store(1, WINDOW, UnitReport { held: 6 - reported, counted: before + reported });
                } else {
                    in_counter += 1;
                    units.on_merged(1, WINDOW, in_counter);
                }
                prop_assert_eq!(in_counter + units.unmerged(WINDOW)[1], before + 6);
            }
            prop_assert!(units.is_empty() && !units.may_have(WINDOW.subject));
        }
    }

    #[test]
    fn a_count_that_arrives_another_way_is_awaited_only_briefly() {
        let units = PeerUnits::default();
        units.store(1, WINDOW, UnitReport { held: 3, counted: 0 });
        units.store(1, WINDOW, UnitReport { held: 1, counted: 2 });
        assert_eq!(units.unmerged(WINDOW), [0, 3]);

        (0..MERGE_REVIEWS).for_each(|_| units.review());
        assert_eq!(units.unmerged(UnitWindow { number: 10, ..WINDOW }), [1, 0]);
    }

    #[test]
    fn the_reports_are_bounded() {
        let units = PeerUnits::default();
        let store = |subject: &u64| {
            units.store(1, UnitWindow { subject: *subject, ..WINDOW }, UnitReport { held: 1, counted: 0 })
        };
        assert_eq!((0..AMOUNTS_MAX as u64 + 9).filter(store).count(), AMOUNTS_MAX);
    }
}
