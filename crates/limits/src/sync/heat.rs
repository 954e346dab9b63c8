//! Decides whether a counter is cold, hot or contended, which determines how often it is read and sent.
//!
//! The *allowance* is the fraction of the remaining limit that one node may use before it must report at once.
//!
//! | the counter is | while | the counter sync reads it | its count is sent |
//! |---|---|---|---|
//! | cold | its hits stay within the allowance (`counter::cold`) | once a round, if it was hit | in that round |
//! | hot | a node's hits exceed the allowance, and `COOLING_MS` longer | also after each allowance | also at once if it has grown much |
//! | contended | requests are refused, or nodes compete for the rest of the limit | after each hit | also in frequent batches |
//!
//! A counter that several nodes count stays cold while it is far below its limit: the allowances of all nodes together
//! cannot use up its room.

use tidegate_proto::demand;
use tidegate_proto::frame::Slot;

use crate::counter::AnyPeriod;
use crate::sync::conditions::Conditions;
use crate::sync::forecast::OVERLOAD_MS;
use crate::sync::shared_counter::SharedCounter;

/// Time in ms after the last reason to be hot at which a counter becomes cold again.
const COOLING_MS: u64 = 10_000;
/// Time in ms after its last hit or received report at which a counter stops being contended.
const CONTENDED_MS: u64 = 3_000;
/// A counter is contended if the demand of all nodes could use up its limit within `CONTEST_MS` plus `CONTEST_DELAYS`
/// network delays.
const CONTEST_MS: u64 = 3_000;
const CONTEST_DELAYS: u64 = 8;
/// Safety factor on measured demand, which may have grown since the counter sync last read it.
const DEMAND_MARGIN: f64 = 2.0;

impl SharedCounter {
    /// Whether the counter is contended, so that each hit has to be read and reported without delay. It is while
    /// requests are refused, nodes compete for the rest of the limit, or a share is reserved for a silent peer.
    pub fn is_contended(&self, conditions: &Conditions) -> bool {
        let now_ms = conditions.now_ms;
        let is_refusing = self.own.stopped || self.forecast.is_awaited || now_ms <= self.full_ms + OVERLOAD_MS;
        let is_in_use = now_ms <= self.touched_ms + CONTENDED_MS;
        self.forecast.is_reserving || is_in_use && (is_refusing || self.is_contested(conditions))
    }

    /// Whether the counter may become cold, because it has had no reason to be hot for long enough.
    pub fn may_cool(&self, now_ms: u64) -> bool {
        let period = self.window.period;
        // For windows below 10 s, only the hot counter stores the peers' slots. Keep it for at least two windows.
        let cooling_ms = if period.is_brief() { COOLING_MS.max(2_000 * period.length_s()) } else { COOLING_MS };
        now_ms > self.heat.needed_ms + cooling_ms && now_ms >= self.share_due_ms
    }

    /// Whether peers receive hits for this counter, and all nodes together may soon use up the limit.
    fn is_contested(&self, conditions: &Conditions) -> bool {
        let peers_per_ms = self.forecast.next_rate_per_ms;
        let per_ms = DEMAND_MARGIN * (self.own.rate.per_ms() + peers_per_ms);
        let (time_ms, room) = match self.window.period {
            period if period.is_brief() => (period.length_s() * 1_000, self.limit as f64),
            _ => (CONTEST_MS + CONTEST_DELAYS * conditions.delay_ms, self.left()),
        };
        peers_per_ms > 0.0 && per_ms * time_ms as f64 >= room
    }
}

/// Whether a peer's report makes a counter hot on this node. It does if the peer refuses hits, or if one second of the
/// peer's traffic would nearly use up what it may admit before it reports again. That allowance is `room / divisor`.
pub fn is_heavy(slot: &Slot, period: AnyPeriod, room: u64, divisor: u64) -> bool {
    // Cold counters of windows below 10 s are never sent, so the whole count is new to this node.
    let count = if period.is_brief() { slot.count } else { 0 };
    let hits = count as f64 + DEMAND_MARGIN * demand::decode(slot.demand);
    slot.stopped || hits * divisor as f64 >= room as f64
}
