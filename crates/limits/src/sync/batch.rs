//! Slots collected for one `Counts` frame, and the keys of the counters whose slots go into the next batch. A slot is
//! the number of hits that one process admitted for one counter in one window.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::frame::{COUNT_MAX, Counts, Slot, SlotGroup};

use crate::counter::{AnyPeriod, AnyWindow, Period};

/// Value of `Counts::complete_periods` with the bits of all six periods set.
pub const ALL_PERIODS: u8 = 0x3f;
/// Value of `SlotGroup::limit` in a group of the first kind of `Remark`. The other kinds follow it. These values decode
/// to no valid period, so earlier releases ignore the group.
const REMARKS: u64 = 1 << 63;

/// A number that a process sends about a counter, besides its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remark {
    /// Its count plus its waiting requests.
    Claim,
    /// The units that its running requests hold.
    Held,
    /// The number of a question, which the receiver repeats in an `Answer` (`confirmation`).
    Question,
    Answer,
}

/// Slots of one frame, grouped by process, window and limit, so that the frame contains these only once per group.
#[derive(Default)]
pub struct SlotGroups {
    counts: BTreeMap<GroupKey, Vec<Slot>>,
    /// The remarks of this process, by their kind and the number of their window.
    remarks: BTreeMap<(Remark, u32), Vec<Slot>>,
}

/// The process that counted (`None`: this one), the window, and the limit.
type GroupKey = (Option<(String, u64)>, AnyWindow, u64);

/// The schedule on which the slots of a hot counter are sent when they are not urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// For windows below 10 s: in each round, and also in frequent batches while a counter of this lane is contended.
    Brief,
    /// For longer windows: only in rounds.
    Long,
}

/// Keys of the counters of a lane that have something to send.
#[derive(Debug, Default)]
pub struct PendingKeys {
    /// Counters whose slot of this process changed.
    pub own: BTreeSet<u64>,
    /// Counters for which a peer reported a new count that may have to be relayed to other peers.
    pub relay: BTreeSet<u64>,
}

impl Lane {
    pub fn of(period: AnyPeriod) -> Self {
        if period.is_brief() { Self::Brief } else { Self::Long }
    }
}

impl Remark {
    /// Returns the kind of a group's remarks; `None` if it has none.
    pub fn of(group: &SlotGroup) -> Option<Self> {
        [Self::Claim, Self::Held, Self::Question, Self::Answer].into_iter().find(|remark| remark.limit() == group.limit)
    }

    fn limit(self) -> u64 {
        REMARKS + self as u64
    }
}

impl SlotGroups {
    pub fn add(&mut self, source: Option<(String, u64)>, window: AnyWindow, limit: u64, slot: Slot) {
        self.counts.entry((source, window, limit)).or_default().push(slot);
    }

    /// Adds a remark about a counter in the window with this number. Unless it is an answer, the counter's slot must be
    /// in the same frame.
    pub(super) fn add_remark(&mut self, remark: Remark, window: u32, key: u64, number: u64) {
        let slot = Slot { key, count: number.min(COUNT_MAX), demand: 0, stopped: false };
        self.remarks.entry((remark, window)).or_default().push(slot);
    }

    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn into_counts(self, time_ms: u64, complete_periods: u8) -> Counts {
        let group = |((source, window, limit), slots): (GroupKey, Vec<Slot>)| {
            let (period, limit) = window.period.to_wire(limit);
            SlotGroup { source, period, window: window.number, limit, slots }
        };
        let remarks = |((remark, window), slots): ((Remark, u32), Vec<Slot>)| SlotGroup {
            source: None,
            period: 0,
            window,
            limit: remark.limit(),
            slots,
        };
        // Remarks come last, because the receiver attaches each to a slot that it has already merged.
        let groups = self.counts.into_iter().map(group).chain(self.remarks.into_iter().map(remarks));
        Counts { time_ms, complete_periods, groups: groups.collect() }
    }
}

/// Returns the time in ms within which a node of any release sends a change of a contended counter. `class` is an index
/// into `Period::ALL`. The result is a fiftieth of that period, but between 20 ms and 4 s.
pub fn batch_interval_ms(class: usize) -> u64 {
    (Period::ALL[class].length_s() * 20).clamp(20, 4_000)
}

/// Returns the number that identifies a question on the wire: the low bits of its time.
pub fn question_number(now_ms: u64) -> u64 {
    now_ms & COUNT_MAX
}

/// The inverse of `question_number`, for a question that was sent before `now_ms`.
pub fn question_ms(number: u64, now_ms: u64) -> u64 {
    now_ms.saturating_sub(now_ms.wrapping_sub(number) & COUNT_MAX)
}
