//! Decides whether a hit has to wake the counter sync, or can wait for its next round.
//!
//! Each node may admit an *allowance* of hits that the counter sync has not read: so few that those of all nodes
//! together leave half of the limit's room. The hit that exceeds it alerts the counter sync. The allowance shrinks with
//! the room, so near the limit every hit does.

use crate::counter::view::AdmissionMode;

/// One in this many hits of a limit may be unread, however large the room is. A crash loses them.
const LIMIT_DIVISOR: u64 = 50;
/// Number of unread hits that `LIMIT_DIVISOR` permits under any limit.
const UNREAD_MIN: u64 = 10;

/// The numbers of a counter after a hit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AlertCheck {
    pub limit: u64,
    /// The limit minus the counts of this node and of its peers.
    pub room: u64,
    pub own: u64,
    /// The own count that the counter sync has read last; only in `AdmissionMode::Forecast`.
    pub noted: u64,
    pub mode: AdmissionMode,
    /// Whether the window is so short that a crash takes longer.
    pub is_brief: bool,
    /// The room, divided by the allowance. 0: no hit alerts.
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

/// Returns the number of hits that a node reports at once, because a crash would lose them.
#[inline(always)]
pub fn unread_max(limit: u64) -> u64 {
    (limit / LIMIT_DIVISOR).max(UNREAD_MIN)
}
