//! Demand for one strict counter at this node: a moving average of the *hits*, the clients' requests, per ms.

use crate::counter::AnyPeriod;
use crate::counter::strict::WindowPermits;
use crate::process::Now;

/// Time constant in ms of the average that measures demand.
const DEMAND_MS: f64 = 1_000.0;
/// A node asks for enough permits to cover its demand for this many round trips.
pub const REQUEST_ROUND_TRIPS: f64 = 3.0;

/// Rate of hits at this node, admitted and refused.
#[derive(Clone, Copy, Default)]
pub struct Demand {
    /// Number of hits at the last measurement.
    hits: u64,
    measured_ms: Option<u64>,
    per_ms: f64,
    /// Number of hits at the last `pause`.
    paused_at: Option<u64>,
}

impl Demand {
    /// Returns a demand that has this rate until the first measurement.
    pub fn starting_at(per_ms: f64) -> Demand {
        Demand { per_ms, ..Demand::default() }
    }

    /// Returns the average rate at the last measurement.
    pub fn per_ms(&self) -> f64 {
        self.per_ms
    }

    /// Returns the number of permits that cover this demand for `REQUEST_ROUND_TRIPS` round trips to a peer.
    pub fn to_request(self, rtt_ms: f64) -> u64 {
        (self.per_ms * rtt_ms * REQUEST_ROUND_TRIPS).ceil() as u64
    }

    /// Makes `update` return 0 until the counter is hit again.
    pub fn pause(&mut self, permits: &WindowPermits<AnyPeriod>) {
        self.paused_at = Some(permits.admitted + permits.refused);
    }

    /// Measures the hits since the last call, and returns the average rate per ms.
    pub fn update(&mut self, permits: &WindowPermits<AnyPeriod>, now: Now) -> f64 {
        let hits = permits.admitted + permits.refused;
        if self.paused_at == Some(hits) {
            return 0.0;
        }
        let Some(measured_ms) = self.measured_ms else {
            // The first measurement is the average since the start of the window.
            let since_ms = now.cluster_ms.saturating_sub(permits.window.start_s() * 1000).max(1);
            let mean = hits as f64 / since_ms as f64;
            *self = Demand { hits, measured_ms: Some(now.mono_ms), per_ms: self.per_ms.max(mean), paused_at: None };
            return self.per_ms;
        };
        let elapsed_ms = now.mono_ms.saturating_sub(measured_ms);
        // Over a shorter time, the rate would be too imprecise.
        if elapsed_ms >= 5 {
            let current = hits.saturating_sub(self.hits) as f64 / elapsed_ms as f64;
            let weight = 1.0 - (-(elapsed_ms as f64) / DEMAND_MS).exp();
            self.per_ms += (current - self.per_ms) * weight;
            self.hits = hits;
            self.measured_ms = Some(now.mono_ms);
        }
        // Less than one hit per minute counts as no demand.
        if self.per_ms < 1.0 / 60_000.0 { 0.0 } else { self.per_ms }
    }
}

/// Returns how many of its `spare` unspent permits this node would give to a peer: all beyond its own `need`, but at
/// least half, rounded down. `StrictCounters::give` follows the same rule.
pub fn available(spare: u64, need: u64) -> u64 {
    spare - need.min(spare.div_ceil(2))
}
