//! Decides whether a hit must *alert*, that is, wake the counter sync, or can wait for the next periodic report.
//!
//! The *allowance* is the number of hits that a node may admit before the counter sync reads them. It is so small that
//! the allowances of all nodes together use at most half of the room left in the limit. The hit that exceeds the
//! allowance alerts. The allowance shrinks with the room, so near the limit every hit alerts.

use crate::counter::any_period::AnyPeriod;
use crate::counter::view::AdmissionMode;

/// At most `limit / LIMIT_DIVISOR` hits stay unreported, however much room is left. This bounds what a crash loses.
const LIMIT_DIVISOR: u64 = 50;
/// Lower bound of `unread_max`, so that a small limit does not wake the counter sync at every hit.
const UNREAD_MIN: u64 = 10;
/// A counter of a window below an hour is not sent while no peer counts it and its count is below this fraction of the
/// limit divided by the number of nodes.
const WITHHELD_FRACTION: f64 = 0.02;

/// The numbers of a counter after a hit, which decide whether the hit wakes the counter sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AlertCheck {
    pub limit: u64,
    /// The limit minus the counts of this node and of its peers.
    pub room: u64,
    pub own: u64,
    /// The own count that the counter sync has read last; only in `AdmissionMode::Forecast`.
    pub noted: u64,
    pub mode: AdmissionMode,
    /// Whether the period is below 10 s. `unread_max` does not apply then: the window ends before a crashed node is
    /// back.
    pub is_brief: bool,
    /// `room / divisor` hits may stay unreported. With 0, `is_due` is always false.
    pub divisor: u64,
}

impl AlertCheck {
    #[inline(always)]
    pub(crate) fn is_due(&self) -> bool {
        let unread = self.own.saturating_sub(self.noted).max(1);
        let is_due = match self.mode {
            AdmissionMode::Forecast => {
                unread.saturating_mul(self.divisor) >= self.room || !self.is_brief && unread >= unread_max(self.limit)
            }
            // The counter sync has to raise the cap before the hits reach it.
            AdmissionMode::Capped(cap) => {
                cap.saturating_sub(self.own).saturating_mul(self.divisor) <= self.limit || self.room <= self.divisor
            }
            AdmissionMode::Quota(_) => true,
        };
        is_due && self.divisor > 0
    }
}

/// Returns the number of unreported hits at which a node reports a counter at once, to bound what a crash loses.
#[inline(always)]
pub fn unread_max(limit: u64) -> u64 {
    (limit / LIMIT_DIVISOR).max(UNREAD_MIN)
}

/// Returns the count below which a counter that no peer counts is not sent. 0 for windows of an hour or longer, whose
/// counts must survive the loss of this node.
#[doc(hidden)]
pub fn withheld_max(period: AnyPeriod, limit: u64, nodes: u64) -> f64 {
    if period.is_lasting() { 0.0 } else { WITHHELD_FRACTION * limit as f64 / nodes as f64 }
}
