//! Usage of a shared counter by the peers: reported counts, and a forecast of the hits admitted since those reports.
//!
//! The forecast extrapolates the demand that each peer reported. A connected peer reports at once when its count grows
//! by more than `urgent_step`, so the absence of such a report bounds what it can have admitted. For a peer without a
//! recent frame, its share of the limit is reserved instead. A safety margin covers the random fluctuation of hits.
//!
//! A silent peer may also be idle or dead, and a client below its limit must not be refused for that. So unless the
//! client has recently reached its limit, nothing is reserved for a silent peer, and a node with refused or waiting
//! hits ignores the peers that do not answer its report.

use smallvec::SmallVec;

use crate::counter::AnyWindow;
use crate::sync::batch::batch_interval_ms;
use crate::sync::conditions::Conditions;
use crate::sync::own_counts::OwnCounts;
use crate::sync::peer_slot::PeerSlot;
use crate::sync::rate::time_constant_ms;
use crate::sync::sources::{CountSource, CountSources};

/// Time in ms in which the demand expected of a departed peer halves.
const HALF_LIFE_MS: f64 = 30_000.0;
/// Time in ms for which a client that has reached its limit is expected to exceed it again. Longer than it takes to
/// detect a lost connection.
pub const OVERLOAD_MS: u64 = 10_000;
/// Safety margin, in standard deviations of the unreported hits. Hits held back by it are given out in later quota
/// rounds.
const MARGIN: f64 = 2.5;
/// Replaces `MARGIN` when fewer than two quota rounds are left in the window, so that held-back hits could not be given
/// out any more.
const MARGIN_AT_END: f64 = 1.0;
/// Mean time in ms from a hit until its urgent report is sent: half of the interval of such reports.
const SEND_DELAY_MS: u64 = 3;

/// Usage by all peers in the current window.
#[derive(Clone, Copy, Debug, Default)]
pub struct Forecast {
    /// Hits that peers reported as admitted.
    pub reported: u64,
    /// Hits that peers are expected to have admitted since their reports, safety margin included.
    pub unreported: f64,
    /// Rate at which `unreported` grows.
    pub rate_per_ms: f64,
    /// Demand of all peers, including those that refuse hits in this window: the rate expected at the start of the next
    /// one.
    pub next_rate_per_ms: f64,
    /// The demand, in hits per ms, of the peers that compete with this node for the rest of the current window.
    pub rival_per_ms: f64,
    /// Whether a peer has just reported refused or waiting hits.
    pub is_awaited: bool,
    /// Whether a part of the limit is kept for a peer that does not report.
    pub is_reserving: bool,
    /// Number of peer processes that admitted hits.
    pub sources: u32,
    /// Number of peer processes that are expected to admit further hits.
    pub active_sources: u32,
}

/// A peer that reports regularly.
struct ReportingPeer {
    /// The peer's expected demand, in hits per ms.
    per_ms: f64,
    /// Time in ms for which the peer's hits are not reported yet.
    age_ms: f64,
    /// Time in ms from a hit at the peer until an urgent report of it arrives here.
    delay_ms: f64,
}

impl Forecast {
    /// Computes the forecast of one counter from its peers' slots. `full_ms` is the last time at which the counts were
    /// at the limit.
    pub fn new(
        (window, limit, full_ms): (AnyWindow, u64, u64),
        own: &OwnCounts,
        slots: &[PeerSlot],
        sources: &CountSources,
        conditions: &Conditions,
    ) -> Self {
        let now_ms = conditions.now_ms;
        let interval_ms = batch_interval_ms(window.period.class());
        let total_demand: f64 = slots.iter().map(|slot| slot.demand_per_ms).sum::<f64>() + own.rate.per_ms();
        let mut forecast = Self::default();
        let mut reporting: SmallVec<[ReportingPeer; 32]> = SmallVec::new();
        for slot in slots {
            let Some(source) = sources.source(slot.source) else { continue };
            let is_current = slot.window == window.number;
            let count = if is_current { slot.count } else { 0 };
            forecast.reported += count;
            forecast.sources += u32::from(is_current && count > 0);
            let per_ms = expected_demand(slot, source, window, conditions);
            let is_recent = slot.is_recent(conditions);
            let is_overloaded = if source.connected { now_ms } else { slot.at_ms } <= full_ms + OVERLOAD_MS;
            let is_fresh = source.is_fresh(interval_ms, now_ms);
            let is_quiet = !is_recent && !is_overloaded;
            forecast.is_awaited |= is_recent && slot.stopped;
            if per_ms < 1e-9 || (is_quiet && !is_fresh) {
                continue;
            }
            forecast.next_rate_per_ms += per_ms;
            if is_quiet && own.stopped {
                continue;
            }
            forecast.rival_per_ms += per_ms;
            if slot.stopped && (is_current || window.period.is_sliding()) {
                continue;
            }
            forecast.active_sources += 1;
            let watermark_ms = source.watermarks[window.period.class()];
            let known_until_ms = slot.at_ms.max(window.start_s() * 1_000).max(watermark_ms);
            let age_ms = now_ms.saturating_sub(known_until_ms) as f64;
            if is_fresh {
                // In a sliding window, a hit that is refused too early cannot be made up for later. So use this peer's
                // actual delay, and not the longest one.
                let delay_ms =
                    if window.period.is_sliding() { source.one_way_ms + SEND_DELAY_MS } else { conditions.delay_ms };
                reporting.push(ReportingPeer { per_ms, age_ms, delay_ms: delay_ms as f64 });
            } else {
                // The peer forecasts this node's hits as well, so it admits no more than its share of the demand.
                let share = slot.demand_per_ms / total_demand.max(1e-12) * limit as f64;
                forecast.unreported +=
                    (per_ms * age_ms).min((share * per_ms / slot.demand_per_ms - count as f64).max(0.0));
                forecast.is_reserving |= is_overloaded && share * per_ms / slot.demand_per_ms >= 1.0;
            }
        }
        let left = (limit as f64 - own.admitted as f64 - forecast.reported as f64).max(0.0);
        let step = forecast.urgent_step(left, window, slots.len(), conditions.delay_ms);
        forecast.add_reporting(&reporting, step, window, conditions);
        forecast
    }

    /// Returns how many hits a node may admit before it reports them at once instead of with the next batch: half of an
    /// even part of the hits that are `left`, at least 1. `peers`: number of peer processes with a slot.
    pub fn urgent_step(&self, left: f64, window: AnyWindow, peers: usize, delay_ms: u64) -> f64 {
        // In a sliding window, peers that refuse hits still admit some, so all peers count. There is no safety margin
        // either, so `left` is reduced by the peers' demand during one network delay.
        let (left, others) = match window.period.is_sliding() {
            true => (left - self.next_rate_per_ms * delay_ms as f64, peers as f64),
            false => (left, f64::from(self.active_sources)),
        };
        (left / 2.0 / (others + 1.0)).max(1.0)
    }

    /// Adds the unreported hits of peers that report regularly. `step`: see `urgent_step`.
    fn add_reporting(&mut self, reporting: &[ReportingPeer], step: f64, window: AnyWindow, conditions: &Conditions) {
        // A peer with more unreported hits than this would have sent an urgent report, which arrives after `delay_ms`.
        let silent_max = step - 1.0;
        let mut variance = 0.0;
        for &ReportingPeer { per_ms, age_ms, delay_ms } in reporting {
            let most = silent_max + per_ms * age_ms.min(delay_ms);
            let unreported = (per_ms * age_ms).min(most);
            if age_ms <= delay_ms || per_ms * age_ms < most {
                self.rate_per_ms += per_ms;
            }
            self.unreported += unreported;
            variance += unreported;
        }
        // No margin in a sliding window: a refused hit may be counted as a penalty there, so refusing too early uses up
        // the limit as well.
        if window.period.is_sliding() {
            return;
        }
        let margin = if conditions.rounds_left(window) >= 2 { MARGIN } else { MARGIN_AT_END };
        // Hits arrive at random, so the variance of their number equals its mean. The constants 1.0 make the margin
        // grow slowly from 0; with a larger margin for few hits, a small limit could never be used up.
        self.unreported += margin * ((variance + 1.0).sqrt() - 1.0);
    }
}

/// Returns the hits per ms that a peer process is expected to receive now. The reported demand decays for the time in
/// which the peer has reported no new hits and, under `PartitionPolicy::Redistribute`, since the peer departed.
fn expected_demand(slot: &PeerSlot, source: &CountSource, window: AnyWindow, conditions: &Conditions) -> f64 {
    if source.has_ended {
        return 0.0;
    }
    let watermark_ms = source.watermarks[window.period.class()];
    // Batches that do not mention this counter mean that the peer admitted nothing. A peer that refuses hits admits
    // nothing anyway, so its batches say nothing about demand until its window ends.
    let idle_since_ms = match (slot.stopped, slot.window == window.number) {
        (true, true) => watermark_ms,
        (true, false) => AnyWindow { number: slot.window, ..window }.end_s() * 1_000,
        (false, _) => slot.at_ms,
    };
    // A peer stops sending batches soon after its last hit, so a time without batches counts as idle too.
    let interval_ms = batch_interval_ms(window.period.class());
    let quiet_until_ms = watermark_ms.max(conditions.now_ms.saturating_sub(2 * interval_ms + conditions.delay_ms));
    let idle_ms = match window.period.is_sliding() {
        // A peer reports a sliding counter in every batch while it has hits, also refused ones.
        true if source.connected => quiet_until_ms.saturating_sub(slot.at_ms),
        true => watermark_ms.saturating_sub(slot.at_ms),
        false if slot.window < window.previous().number && source.is_fresh(interval_ms, conditions.now_ms) => {
            quiet_until_ms.saturating_sub(idle_since_ms)
        }
        false => watermark_ms.saturating_sub(idle_since_ms),
    } as f64;
    let mut per_ms = slot.demand_per_ms * (-idle_ms / time_constant_ms(window.period.length_s())).exp();
    if conditions.releases_reserve
        && let Some(gone_ms) = source.gone_ms
    {
        per_ms *= (-(conditions.now_ms.saturating_sub(gone_ms) as f64) / HALF_LIFE_MS).exp2();
    }
    per_ms
}
