//! State of the cluster at one moment, as far as it affects every shared counter alike.

use crate::counter::AnyWindow;

/// Inputs of forecasts and caps that do not depend on the counter.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// Cluster time, Unix ms.
    pub now_ms: u64,
    /// Number of nodes that share the limits, including this one.
    pub nodes: u64,
    /// Time in ms after which every connected peer has received the count of a hit that this node admits now.
    pub delay_ms: u64,
    /// Whether the part of a limit that is reserved for departed peers shrinks over time (`PartitionPolicy`).
    pub releases_reserve: bool,
    /// Random number in 0..1, to round fractions and to spread pauses.
    pub random: f64,
}

impl Conditions {
    /// Time in ms between two quota rounds, in which the nodes divide the rest of a limit (`caps::Quota`). Hits
    /// admitted in one round reach every peer before the next starts.
    pub fn round_interval_ms(&self) -> u64 {
        round_interval_ms(self.delay_ms)
    }

    /// Rounds `part` up or down at random, in proportion to its fraction, so that the rounded parts of many nodes have
    /// the right sum on average.
    pub fn round_by_chance(&self, part: f64) -> u64 {
        part as u64 + u64::from(part.fract() > self.random)
    }

    /// Number of quota rounds that fit into the rest of `window`.
    pub fn rounds_left(&self, window: AnyWindow) -> u64 {
        (window.end_s() * 1_000).saturating_sub(self.now_ms) / self.round_interval_ms()
    }
}

/// Returns the time in ms in which a report reaches every peer, and its answer returns.
pub fn round_interval_ms(delay_ms: u64) -> u64 {
    2 * delay_ms + 20
}
