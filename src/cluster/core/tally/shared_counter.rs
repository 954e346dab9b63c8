//! A counter that this node and its peers count together: the own count, the counts of the peers, and the resulting
//! decision parameters for the request path.

use crate::cluster::core::tally::caps::{BurstCap, Quota};
use crate::cluster::core::tally::conditions::Conditions;
use crate::cluster::core::tally::forecast::{Forecast, urgent_step};
use crate::cluster::core::tally::own_counts::OwnCounts;
use crate::cluster::core::tally::peer_slot::{PeerSlot, SlotChange, SlotReport};
use crate::cluster::core::tally::sources::{CountSources, SourceIndex};
use crate::counter::{AdmissionMode, CounterHandle, CounterReading, PeerUsage, Window};

/// Relative change of demand above which a node that refuses hits sends its slot again.
const DEMAND_CHANGE: f64 = 0.1;
/// Age in ms of the zero point of a forecast that does not grow. `PeerUsage` describes every forecast as a linear
/// function of time, so a constant one is encoded as a very flat line.
const CONSTANT_MS: f64 = 1e8;
/// Smallest burst, in hits, that a node admits in a window of a second if the limit allows it: a few clicks, or the
/// requests of one page. With less, bursts of a single user would be refused although no other node has traffic.
const BURST_MIN: u64 = 10;
/// Number of network delays within which a limit is used up in a rush.
const RUSH_DELAYS: u64 = 8;
/// Increase of the demand since the last report that makes a new report urgent in a rush.
const RUSH_INCREASE: f64 = 1.5;
/// Maximum number of peer processes per counter; slots of further ones are ignored.
const SLOTS_MAX: usize = 2_048;

/// A counter of one subject and period, with everything known about its current window.
#[derive(Debug)]
pub struct SharedCounter {
    /// Place of the counter in the table that the request path uses.
    pub handle: CounterHandle,
    pub window: Window,
    /// Hits that the limit admits per window; 0: unknown.
    pub limit: u64,
    pub own: OwnCounts,
    /// Counts of the peers, one per process, sorted by `PeerSlot::source`.
    pub slots: Vec<PeerSlot>,
    pub forecast: Forecast,
    /// Time of the last update of `forecast`.
    pub updated_ms: u64,
    pub sent: SentSlots,
    burst_cap: BurstCap,
    quota: Quota,
    /// Time of the last hit or received slot.
    pub touched_ms: u64,
    /// Whether a peer reported a new count that this node may have to relay.
    pub needs_relay: bool,
    /// Number of the last window that was checked for an overshoot.
    pub checked_window: Option<u32>,
}

/// This process's slot (its count for this counter) as it was last sent to peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct SentSlots {
    /// Last slot sent in a batch, over a reliable stream.
    pub batch: SentSlot,
    /// Last slot sent at all, also by datagram, which may be lost.
    pub latest: SentSlot,
    /// Number and final count of the previous window, while no batch has contained that count.
    pub ended_window: Option<(u32, u64)>,
}

/// Values of this process's slot at the time it was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SentSlot {
    pub count: u64,
    /// Whether the process had refused a hit in the window.
    pub stopped: bool,
    pub demand_per_ms: f64,
}

impl SharedCounter {
    pub fn new(handle: CounterHandle, window: Window, limit: u64, now_ms: u64) -> Self {
        Self {
            handle,
            window,
            limit,
            own: OwnCounts::new(now_ms),
            slots: Vec::new(),
            forecast: Forecast::default(),
            updated_ms: 0,
            sent: SentSlots::default(),
            burst_cap: BurstCap::default(),
            quota: Quota::default(),
            touched_ms: now_ms,
            needs_relay: false,
            checked_window: None,
        }
    }

    /// Adds what this node has counted since the last reading.
    pub fn add_reading(&mut self, reading: &CounterReading, now_ms: u64) {
        let mut hits = self.own.take_refused(reading.refused);
        if reading.limit > 0 {
            self.limit = reading.limit;
        }
        if reading.window.number > self.window.number {
            if let Some((window, count)) = reading.previous
                && window == self.window
            {
                hits += self.own.raise_admitted(count);
            }
            self.advance_to(reading.window);
        }
        if reading.window == self.window {
            hits += self.own.raise_admitted(reading.own);
            self.own.stopped = reading.has_refusals;
        }
        if hits > 0 {
            self.touched_ms = now_ms;
        }
        self.own.measure(hits, self.window.period, now_ms);
    }

    /// Starts a later window; does nothing for the current or an earlier one.
    pub fn advance_to(&mut self, window: Window) {
        if window.number <= self.window.number {
            return;
        }
        let ended = (self.window.number, self.own.admitted);
        let ended_window = (self.own.admitted > self.sent.batch.count).then_some(ended);
        self.sent = SentSlots { ended_window, ..SentSlots::default() };
        self.own.end_window(self.window.number);
        self.window = window;
        self.burst_cap.reset();
        self.quota.reset();
    }

    /// Merges a slot that a peer process reported, directly or through another peer.
    pub fn merge_slot(&mut self, source: SourceIndex, window: u32, report: SlotReport, now_ms: u64) -> SlotChange {
        self.touched_ms = self.touched_ms.max(now_ms);
        // If every process has a slot, the index of a process is also the position of its slot.
        let guess =
            Some(usize::from(source)).filter(|at| self.slots.get(*at).is_some_and(|slot| slot.source == source));
        match guess.map_or_else(|| self.slots.binary_search_by_key(&source, |slot| slot.source), Ok) {
            Ok(at) => self.slots[at].merge(window, report),
            Err(_) if self.slots.len() >= SLOTS_MAX => SlotChange::Unchanged,
            Err(at) => {
                self.slots.insert(at, PeerSlot::new(source, window, report));
                SlotChange::New
            }
        }
    }

    pub fn update_forecast(&mut self, sources: &CountSources, conditions: &Conditions) {
        self.forecast = Forecast::new((self.window, self.limit), &self.own, &self.slots, sources, conditions);
    }

    /// Returns the parameters by which the request path decides until the next update.
    pub fn peer_usage(&mut self, conditions: &Conditions) -> PeerUsage {
        let Forecast { reported, unreported, rate_per_ms, next_rate_per_ms, .. } = self.forecast;
        let rate_per_ms = if unreported > 0.0 { rate_per_ms.max(unreported / CONSTANT_MS) } else { rate_per_ms };
        // The request path reads a clock in whole ms, which is half a ms late on average.
        let age_ms = if rate_per_ms > 0.0 { (unreported / rate_per_ms + 0.5).round() as u64 } else { 0 };
        let burst_max = if self.has_short_window() { self.burst_max(conditions) } else { 0 };
        let mode = if self.own.stopped {
            let left = self.left();
            let quota = &mut self.quota;
            AdmissionMode::Quota(quota.update(&self.own, left, next_rate_per_ms, self.window, conditions))
        } else if !self.has_short_window() || conditions.nodes < 2 {
            AdmissionMode::Forecast
        } else {
            AdmissionMode::Capped(self.burst_cap.update(&self.own, burst_max, conditions))
        };
        PeerUsage {
            window: self.window,
            admitted: reported,
            rate_per_ms: rate_per_ms as f32,
            forecast_from_ms: conditions.now_ms.saturating_sub(age_ms),
            next_rate_per_ms: next_rate_per_ms as f32,
            mode,
            next_cap: burst_max,
        }
    }

    /// Whether this process's slot has to be sent at once instead of with the next batch. `nodes` and `delay_ms` are
    /// those of `Conditions`.
    pub fn is_urgent(&self, nodes: u64, delay_ms: u64) -> bool {
        if self.limit == 0 {
            return false;
        }
        if self.own.stopped != self.sent.latest.stopped && self.own.admitted + self.forecast.reported > 0 {
            return true;
        }
        let unsent = self.own.admitted.saturating_sub(self.sent.latest.count);
        let is_large = unsent as f64 >= urgent_step(self.left(), self.forecast.active_sources);
        unsent > 0 && (is_large || self.is_new_rush(nodes, delay_ms))
    }

    /// Whether the forecasts of the peers have to change now: the demand is much higher than last reported, and if all
    /// nodes are hit as fast as this one, the limit is used up within a few network delays.
    fn is_new_rush(&self, nodes: u64, delay_ms: u64) -> bool {
        let per_ms = self.own.rate.per_ms();
        per_ms > RUSH_INCREASE * self.sent.latest.demand_per_ms
            && per_ms * (RUSH_DELAYS * delay_ms * nodes) as f64 >= self.left()
    }

    /// Whether this process's slot has to be part of the next batch.
    pub fn needs_batch(&self) -> bool {
        let sent = &self.sent.batch;
        // While the node refuses hits its count stands still, but peers need its demand to forecast the next window.
        let demand_changed = self.own.stopped
            && (self.own.rate.per_ms() - sent.demand_per_ms).abs() > DEMAND_CHANGE * sent.demand_per_ms;
        self.own.admitted > sent.count
            || self.own.admitted > 0 && (self.own.stopped != sent.stopped || demand_changed)
            || self.sent.ended_window.is_some()
    }

    /// Returns this process's slot with its current values.
    pub fn current_slot(&self) -> SentSlot {
        let OwnCounts { admitted, stopped, rate, .. } = &self.own;
        SentSlot { count: *admitted, stopped: *stopped, demand_per_ms: rate.per_ms() }
    }

    /// Returns the hits that all nodes admitted in the current or previous window, as far as reported.
    pub fn total(&self, window: u32) -> u64 {
        let own = [Some((self.window.number, self.own.admitted)), self.own.previous];
        let own = own.into_iter().flatten().find(|(number, _)| *number == window).map_or(0, |(_, count)| count);
        own + self.slots.iter().map(|slot| slot.count_in(window)).sum::<u64>()
    }

    /// Returns the used part of the limit; above 1 after an overshoot.
    pub fn used_fraction(&self) -> f64 {
        (self.own.admitted + self.forecast.reported) as f64 / self.limit.max(1) as f64
    }

    /// Returns how many hits the own count, the reported counts and the forecast leave of the limit; negative after an
    /// overshoot.
    fn left(&self) -> f64 {
        self.limit as f64 - self.own.admitted as f64 - self.forecast.reported as f64 - self.forecast.unreported
    }

    /// Returns how many hits this node may admit before reports of its peers can arrive: an even part of the limit, or
    /// three times its usual demand if that is more.
    fn burst_max(&self, conditions: &Conditions) -> u64 {
        let even_part = self.limit.div_ceil(conditions.nodes.max(1)).max(self.limit.min(BURST_MIN));
        even_part.max((3.0 * self.own.rate.baseline_per_ms() * conditions.delay_ms.max(1) as f64) as u64)
    }

    /// Whether the window may be over before peers can react, as with limits per second.
    fn has_short_window(&self) -> bool {
        self.window.period.length_s() < 10
    }
}
