//! The count of one peer process for one shared counter.

use crate::sync::conditions::Conditions;
use crate::sync::sources::SourceIndex;

/// Latest count of a peer process, merged from all its reports.
#[derive(Clone, Copy, Debug)]
pub struct PeerSlot {
    pub source: SourceIndex,
    /// Number of the latest window that the process reported.
    pub window: u32,
    /// Hits that the process admitted in `window`.
    pub count: u64,
    /// Number of an earlier window, and the hits admitted in it.
    pub previous: Option<(u32, u64)>,
    /// Hits per ms that the process received, admitted and refused.
    pub demand_per_ms: f64,
    /// Whether the process refused a hit in `window`.
    pub stopped: bool,
    /// The process's count plus its waiting requests in `window`, as last reported; see `claims`.
    pub claim: Option<u64>,
    /// The units that the process's running requests hold in `window`, as of its latest report.
    pub held: u64,
    /// The last value of `claim` in the window of `previous`; 0 if there was none.
    previous_claim: u64,
    /// Cluster time at which the process read these values, Unix ms.
    pub at_ms: u64,
    /// Number of the last window in which this node relayed the slot to the other peers that count the key.
    pub relayed_window: Option<u32>,
    /// Number of the last window for which the process itself has sent the slot to this node.
    pub direct_window: Option<u32>,
}

/// Values of one received slot.
#[derive(Clone, Copy, Debug)]
pub struct SlotReport {
    pub count: u64,
    pub demand_per_ms: f64,
    /// Whether the process had refused a hit in the window.
    pub stopped: bool,
    /// Cluster time at which the sender read these values, Unix ms.
    pub at_ms: u64,
}

/// Effect of a received slot on a shared counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotChange {
    /// The first slot of this process for the counter.
    New,
    /// The count or the time of the slot advanced.
    Updated,
    /// The slot belongs to an earlier window than the latest one of the process.
    EarlierWindow,
    /// The slot contained nothing new, or the counter has `SLOTS_MAX` slots already.
    Unchanged,
}

impl PeerSlot {
    pub fn new(source: SourceIndex, window: u32, report: SlotReport) -> Self {
        let SlotReport { count, demand_per_ms, stopped, at_ms } = report;
        Self {
            source,
            window,
            count,
            previous: None,
            demand_per_ms,
            stopped,
            claim: None,
            held: 0,
            previous_claim: 0,
            at_ms,
            relayed_window: None,
            direct_window: None,
        }
    }

    /// Merges a report. Counts merge by maximum, so lost, repeated and reordered reports do no harm.
    pub fn merge(&mut self, window: u32, report: SlotReport) -> SlotChange {
        if window < self.window {
            if let Some((number, count)) = &mut self.previous
                && *number == window
            {
                *count = (*count).max(report.count);
            } else if self.previous.is_none_or(|(number, _)| number < window) {
                self.previous = Some((window, report.count));
                self.previous_claim = 0;
            }
            return SlotChange::EarlierWindow;
        }
        if window > self.window {
            self.previous = Some((self.window, self.count));
            self.previous_claim = self.claim.take().unwrap_or(0);
            self.window = window;
            self.count = 0;
            self.held = 0;
            self.stopped = false;
            self.at_ms = 0;
        }
        let newer = report.at_ms > self.at_ms;
        let changed = report.count > self.count || newer;
        self.count = self.count.max(report.count);
        if newer {
            self.demand_per_ms = report.demand_per_ms;
            self.stopped = report.stopped;
            self.held = 0;
            self.at_ms = report.at_ms;
        }
        if changed { SlotChange::Updated } else { SlotChange::Unchanged }
    }

    /// Stores a peer's claim (count plus waiting requests) from a report of the time `at_ms`. Does nothing if the slot
    /// has another window, or a later report.
    pub fn merge_claim(&mut self, window: u32, claim: u64, at_ms: u64) {
        if self.window == window && self.at_ms <= at_ms {
            self.claim = Some(claim);
        }
    }

    /// Like `merge_claim`, for the units that the peer holds.
    pub fn merge_held(&mut self, window: u32, held: u64, at_ms: u64) {
        if self.window == window && self.at_ms <= at_ms {
            self.held = held;
        }
    }

    /// Returns the requests that waited at the process in the window with this number, as last reported.
    pub fn waiting_in(&self, window: u32) -> u64 {
        let is_previous = self.previous.is_some_and(|(number, _)| number == window);
        let claim = if self.window == window { self.claim } else { is_previous.then_some(self.previous_claim) };
        claim.unwrap_or(0).saturating_sub(self.count_in(window))
    }

    /// Whether the latest report is at most two round trips old. A process with waiting requests reports more often
    /// than that.
    pub fn is_recent(&self, conditions: &Conditions) -> bool {
        conditions.now_ms <= self.at_ms + 2 * conditions.round_interval_ms()
    }

    /// Returns the hits that the process admitted in the window with this number, as far as reported.
    pub fn count_in(&self, window: u32) -> u64 {
        let counts = [Some((self.window, self.count)), self.previous];
        counts.into_iter().flatten().find(|(number, _)| *number == window).map_or(0, |(_, count)| count)
    }
}
