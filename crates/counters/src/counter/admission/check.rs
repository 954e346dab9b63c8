//! Decides whether one more request is admitted, from the counts read at one moment.
//!
//! The estimated usage is the node's own count, the counts that peers reported, and a forecast of the requests that
//! peers have admitted since. When the estimate reaches the limit, the window stays closed on this node even if the
//! estimate drops again; otherwise the estimate would swing around the limit and all nodes would reopen at the same
//! time. [`AdmissionMode::Quota`] makes up for requests that were refused too early: it gives each node a share of the
//! remaining requests. In windows below 10 s, a waiting request is *cleared* if the limit has room for the waiting
//! requests of all nodes: after one round trip it is admitted regardless of the forecast.

use crate::burst::{BurstRole, RegionLayout};
use crate::counter::view::AdmissionMode;

/// Time in ms after the start of a process in which it may not have connected to all peers.
pub(crate) const CONNECTING_MS: u64 = 1_000;

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// The counts of this node and its peers have reached the limit.
    LimitReached,
    /// The counts are below the limit, but with the forecast they reach it.
    Forecast,
    /// The limit is not reached, but this node has used up the part that it may admit for now.
    NodeCap,
    /// The rest of the limit is held by requests that are not counted yet.
    Held,
}

/// The numbers that decide about one request in one window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdmissionCheck {
    pub limit: u64,
    /// Number of requests that this node has admitted.
    pub own: u64,
    /// What the request would add to `own`.
    pub units: u64,
    /// Number of admitted requests that peers have reported.
    pub peers: u64,
    /// Estimated number of requests that peers have admitted since their last report.
    pub forecast: f64,
    pub mode: AdmissionMode,
    /// Whether the forecast has refused a request in this window before.
    pub closed_by_forecast: bool,
    /// Whether peers have reported no requests in this window and none are forecast.
    pub peers_idle: bool,
    /// Whether the request has waited for a round trip, and the limit has room for the waiting requests of all nodes.
    /// The forecast and the caps of `mode` are then ignored.
    pub is_cleared: bool,
    /// Maximum own count while the counter sync has published no cap for this window.
    pub unreported_cap: Option<u64>,
    /// Maximum own count just after the process has started, while counts of peers may be missing.
    pub cold_start_cap: Option<u64>,
}

impl AdmissionCheck {
    /// Returns why the request is refused; `None` if it is admitted.
    pub(crate) fn refusal(&self) -> Option<RefusalReason> {
        let total = self.own.saturating_add(self.peers);
        let own = self.own;
        let reached = |max: Option<u64>| max.is_some_and(|max| own.saturating_add(self.units) > max);
        let (cap, is_quota) = match self.mode {
            AdmissionMode::Forecast => (self.unreported_cap, false),
            AdmissionMode::Capped(cap) => (Some(self.unreported_cap.map_or(cap, |other| other.min(cap))), false),
            AdmissionMode::Quota(cap) => (Some(cap), true),
        };
        if total >= self.limit {
            Some(RefusalReason::LimitReached)
        } else if reached(self.cold_start_cap) {
            Some(RefusalReason::NodeCap)
        } else if self.is_cleared {
            None
        } else if is_quota {
            reached(cap).then_some(RefusalReason::NodeCap)
        } else if self.closed_by_forecast && !self.peers_idle {
            Some(RefusalReason::Forecast)
        } else if reached(cap) {
            Some(RefusalReason::NodeCap)
        } else {
            (total as f64 + self.forecast >= self.limit as f64).then_some(RefusalReason::Forecast)
        }
    }
}

/// Returns the maximum own count of a counter without a published cap, in a window of 10 s or more (`burst`). `noted` is
/// the own count that the counter sync has read last, and `room` what that count and the peers leave of the limit.
pub(crate) fn part_cap(layout: RegionLayout, role: BurstRole, (noted, room): (u64, u64), units: u64) -> u64 {
    let divisor = layout.divisor(role);
    // Up to half a part of the noted count may still be on its way to the peers.
    let divisor = if noted > 0 && divisor > 1 { 2 * divisor } else { divisor };
    noted + (room / divisor).max(layout.part_min() * units)
}

/// Returns how many requests this node may admit in a window below 10 s about which no peer has reported yet: its share
/// of the limit, but at least 10 (or the limit, if lower) and at least `next_cap`, which follows from the rate of
/// previous windows.
pub(crate) fn unreported_cap(limit: u64, nodes: u32, next_cap: u64) -> u64 {
    (limit / u64::from(nodes.max(1))).max(limit.min(10)).max(next_cap)
}

/// Returns how many requests this node may admit, before peers report, for a client that sends its bursts to another
/// node. All nodes together add about a quarter of the limit at most. The minimum of 2 lets a stray request pass at
/// once.
#[doc(hidden)]
pub fn guest_cap(limit: u64, nodes: u64) -> u64 {
    (limit / (4 * nodes.max(1))).max(2)
}

/// Returns how many requests this node may admit in a window that began before this process, while peers may still have
/// to report the requests that the previous process of this node admitted.
pub(crate) fn cold_start_cap(limit: u64, nodes: u32) -> u64 {
    (limit / u64::from(nodes.max(3))).max(1)
}

/// Returns how many requests this node may admit in a window below 10 s during the first `CONNECTING_MS` of the
/// process. The cap is low because peers that are not connected yet may use the whole limit.
pub(crate) fn connecting_cap(limit: u64) -> u64 {
    (limit / 20).max(10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECK: AdmissionCheck = AdmissionCheck {
        limit: 100,
        own: 10,
        units: 1,
        peers: 50,
        forecast: 0.0,
        mode: AdmissionMode::Forecast,
        closed_by_forecast: false,
        peers_idle: false,
        is_cleared: false,
        unreported_cap: None,
        cold_start_cap: None,
    };

    #[test]
    fn refusal_reasons_are_checked_in_order() {
        let (node_cap, by_forecast) = (Some(RefusalReason::NodeCap), Some(RefusalReason::Forecast));
        for (check, expected) in [
            (CHECK, None),
            (AdmissionCheck { peers: 89, ..CHECK }, None),
            (AdmissionCheck { peers: 90, ..CHECK }, Some(RefusalReason::LimitReached)),
            (AdmissionCheck { peers: u64::MAX, ..CHECK }, Some(RefusalReason::LimitReached)),
            (AdmissionCheck { forecast: 39.9, ..CHECK }, None),
            (AdmissionCheck { forecast: 40.0, ..CHECK }, Some(RefusalReason::Forecast)),
            (AdmissionCheck { closed_by_forecast: true, ..CHECK }, Some(RefusalReason::Forecast)),
            (AdmissionCheck { closed_by_forecast: true, peers_idle: true, peers: 0, ..CHECK }, None),
            (AdmissionCheck { mode: AdmissionMode::Capped(11), ..CHECK }, None),
            (AdmissionCheck { mode: AdmissionMode::Capped(10), ..CHECK }, node_cap),
            (AdmissionCheck { mode: AdmissionMode::Capped(14), units: 5, ..CHECK }, node_cap),
            (AdmissionCheck { mode: AdmissionMode::Capped(11), forecast: 40.0, ..CHECK }, by_forecast),
            (
                AdmissionCheck { mode: AdmissionMode::Quota(11), forecast: 900.0, closed_by_forecast: true, ..CHECK },
                None,
            ),
            (AdmissionCheck { mode: AdmissionMode::Quota(10), ..CHECK }, node_cap),
            (AdmissionCheck { mode: AdmissionMode::Quota(11), peers: 90, ..CHECK }, Some(RefusalReason::LimitReached)),
            (AdmissionCheck { unreported_cap: Some(10), ..CHECK }, node_cap),
            (AdmissionCheck { unreported_cap: Some(11), ..CHECK }, None),
            (AdmissionCheck { is_cleared: true, mode: AdmissionMode::Quota(10), forecast: 900.0, ..CHECK }, None),
            (AdmissionCheck { is_cleared: true, peers: 90, ..CHECK }, Some(RefusalReason::LimitReached)),
            (AdmissionCheck { is_cleared: true, cold_start_cap: Some(10), ..CHECK }, node_cap),
            (AdmissionCheck { cold_start_cap: Some(10), mode: AdmissionMode::Quota(11), ..CHECK }, node_cap),
        ] {
            assert_eq!(check.refusal(), expected, "{check:?}");
        }
    }

    #[test]
    fn caps_are_a_share_of_the_limit_or_follow_from_earlier_windows() {
        for (limit, nodes, next_cap, expected) in
            [(1_000, 35, 0, 28), (100, 35, 0, 10), (5, 35, 0, 5), (1_000, 35, 400, 400), (1_000, 1, 0, 1_000)]
        {
            assert_eq!(unreported_cap(limit, nodes, next_cap), expected);
        }
        assert_eq!([cold_start_cap(100, 1), cold_start_cap(100, 10), cold_start_cap(2, 9)], [33, 10, 1]);
    }
}
