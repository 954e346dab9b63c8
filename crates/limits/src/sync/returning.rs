//! Makes the nodes ask first when a client is expected to return in several regions at once.
//!
//! A client that obeys `Retry-After` is silent until the next fixed window begins, and then returns wherever it was
//! refused. The forecast follows the demand, so it expects nothing, and each node could admit the whole limit. Each node
//! therefore remembers a client that used up a window, was refused on several nodes, and then paused. In the first seconds
//! after that window:
//!
//! 1. Every node is a guest (`home`), and admits only a few requests.
//! 2. A node that needs more *asks*: its request waits, and it reports that as a refusal. After a round trip it takes its
//!    part of the rest (`caps::Quota`), which is all of the rest if the client has returned nowhere else.
//! 3. When a peer asks, this node gives up what it has not used of its cap or its quota, and reports its count. So the
//!    peer takes no room that this node is still using.
//!
//! A client that keeps sending in spite of refusals does not pause, and is left to the forecast.

use crate::counter::{AnyWindow, guest_cap};
use crate::sync::conditions::Conditions;

/// Time in ms without a hit that counts as a pause: the shortest `Retry-After`, less the time to read a hit.
const PAUSE_MS: u64 = 900;
/// Time in ms after the end of the used-up window for which the nodes ask first. `Retry-After` is rounded up to seconds,
/// and a client may return a little later still. Afterwards the forecast has a demand again.
const ASKING_MS: u64 = 5_000;

/// What one node remembers about a client that is refused on several nodes. Times are cluster time in ms.
#[derive(Debug, Default)]
pub(crate) struct ExpectedReturn {
    /// End of the last window that was used up with refusals on several nodes; 0 if there was none.
    refused_until_ms: u64,
    /// End of the last such window in which the client began a pause on this node; 0 if there was none.
    return_ms: u64,
    /// Time of the last hit, as of the previous update.
    hit_ms: u64,
    /// Number of peers that have asked in the current window.
    asking_peers: usize,
    /// The own count at which this node gave up the rest of its cap in the current window.
    yielded_at: Option<u64>,
}

/// The state of a counter in its current window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WindowUse {
    pub window: AnyWindow,
    /// Whether the known counts have reached the limit.
    pub is_full: bool,
    pub own_count: u64,
    /// Time of the last hit on this node.
    pub hit_ms: u64,
    /// Whether this node has refused or delayed a request, and the number of peers that have.
    pub is_asking: bool,
    pub asking_peers: usize,
}

impl ExpectedReturn {
    /// Returns whether this node has to give up its unused room, because a further peer asks.
    pub(crate) fn update(&mut self, used: WindowUse, now_ms: u64) -> bool {
        // A pause that begins in a later window is no reaction to the refusals.
        if self.hit_ms < self.refused_until_ms && now_ms >= self.hit_ms + PAUSE_MS {
            self.return_ms = self.refused_until_ms;
        }
        self.hit_ms = used.hit_ms;

        // A client that is refused on one node only returns to that node, and must not wait for the peers.
        if used.is_full && used.asking_peers + usize::from(used.is_asking) > 1 {
            self.refused_until_ms = used.window.end_s() * 1_000;
        }

        // Later quotas allow for the demand of a peer that has asked, so only its first report takes room away.
        let yields = self.asks_first(now_ms) && used.asking_peers > self.asking_peers;
        self.asking_peers = used.asking_peers;
        if yields {
            self.yielded_at.get_or_insert(used.own_count);
        }
        yields
    }

    /// Whether this node asks first now, or will when the next window begins.
    pub(crate) fn is_pending(&self, now_ms: u64) -> bool {
        self.return_ms > 0 && now_ms < self.return_ms + ASKING_MS
    }

    /// Returns the own count up to which this node admits before it asks; `None` if it need not ask first.
    pub(crate) fn cap(&self, limit: u64, conditions: &Conditions) -> Option<u64> {
        let cap = self.yielded_at.unwrap_or(guest_cap(limit, conditions.nodes));
        self.asks_first(conditions.now_ms).then_some(cap)
    }

    pub(crate) fn end_window(&mut self) {
        self.asking_peers = 0;
        self.yielded_at = None;
    }

    fn asks_first(&self, now_ms: u64) -> bool {
        now_ms >= self.return_ms && self.is_pending(now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::{Period, Window};

    /// Each step has a time in ms, that of the last hit, the own count, the number of asking peers, and the expected cap.
    /// The limit is 120 per minute. With an own count of 120, it is used up, and this node refuses requests.
    fn check(steps: &[(u64, u64, u64, usize, Option<u64>)]) {
        let mut expected = ExpectedReturn::default();
        let mut last_window = None;
        for &(now_ms, hit_ms, own_count, asking_peers, cap) in steps {
            let window = Window::at(Period::Minute.into(), now_ms / 1_000);
            if last_window.replace(window) != Some(window) {
                expected.end_window();
            }
            let is_full = own_count == 120;
            expected.update(WindowUse { window, is_full, own_count, hit_ms, is_asking: is_full, asking_peers }, now_ms);

            let conditions = Conditions { now_ms, nodes: 3, delay_ms: 100, releases_reserve: true, random: 0.5 };
            assert_eq!(expected.cap(120, &conditions), cap, "at {now_ms} ms");
        }
    }

    #[test]
    fn refusals_on_two_nodes_and_a_pause_cap_the_start_of_the_next_window() {
        check(&[(100, 100, 120, 1, None), (60_000, 60_000, 1, 0, Some(10)), (65_000, 65_000, 2, 0, None)]);
    }

    #[test]
    fn refusals_on_one_node_cap_nothing() {
        check(&[(100, 100, 120, 0, None), (60_000, 60_000, 1, 0, None)]);
    }

    #[test]
    fn a_client_that_does_not_pause_is_left_to_the_forecast() {
        check(&[(59_900, 59_900, 120, 2, None), (60_000, 60_000, 1, 0, None), (62_000, 62_000, 2, 0, None)]);
    }

    #[test]
    fn a_peer_that_asks_ends_the_cap_at_the_own_count() {
        check(&[(100, 100, 120, 1, None), (60_200, 60_100, 3, 1, Some(3)), (60_300, 60_100, 3, 2, Some(3))]);
    }
}
