//! Estimates how often something happens, with exponentially weighted moving averages.

use crate::counter::AnyPeriod;

/// Time in ms over which events are counted to detect a surge.
const SURGE_MS: f64 = 30.0;

/// A rate of events per ms that follows a sudden rise within about `SURGE_MS`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    /// Average that surges do not reset.
    baseline: Average,
    /// Average that starts again with each surge.
    current: Average,
    /// Number of events of about the last `SURGE_MS`; older events fade out.
    recent_events: f64,
    /// Whether a surge has ever reset `current`.
    had_surge: bool,
}

/// Exponentially weighted moving average. It is corrected for the time before the first observation, which would
/// otherwise count as a rate of 0.
#[derive(Clone, Copy, Debug, Default)]
struct Average {
    sum: f64,
    /// Total weight of all observations so far; approaches 1.
    weight: f64,
    /// Lower bound of the divisor, so that one burst right after the start is not taken for a high rate. 0 before the
    /// first observation.
    weight_min: f64,
}

impl Rate {
    /// Returns the initial rate for a counter that turns from cold to hot. Its long-term average starts as a settled 0,
    /// so a burst hardly raises it.
    pub fn after_cold() -> Self {
        Self { baseline: Average { weight: 1.0, ..Average::default() }, ..Self::default() }
    }

    /// Adds `events` that have all just happened. `elapsed_ms` is the time since the last observation.
    pub fn observe(&mut self, events: u64, elapsed_ms: u64, period: AnyPeriod) {
        self.add(events, events as f64, elapsed_ms, period);
    }

    /// Adds events that have happened at any time within the last `elapsed_ms`.
    pub fn observe_spread(&mut self, events: u64, elapsed_ms: u64, period: AnyPeriod) {
        let recent_part = weight_of(elapsed_ms as f64, SURGE_MS) * SURGE_MS / elapsed_ms as f64;
        self.add(events, events as f64 * recent_part, elapsed_ms, period);
    }

    /// Updates both averages, and detects a surge. `recent_events` is the part of `events` that falls into the last
    /// `SURGE_MS`.
    fn add(&mut self, events: u64, recent_events: f64, elapsed_ms: u64, period: AnyPeriod) {
        let time_constant_ms = time_constant_ms(period.length_s());
        if elapsed_ms == 0 {
            return;
        }
        self.baseline.observe(events, elapsed_ms, time_constant_ms);
        self.current.observe(events, elapsed_ms, time_constant_ms);
        self.recent_events = self.recent_events * (-(elapsed_ms as f64) / SURGE_MS).exp() + recent_events;
        let expected = self.per_ms() * SURGE_MS;
        let surge_min = expected + 3.0 * expected.sqrt() + 4.0;
        if !self.is_in_new_surge() && self.recent_events > surge_min {
            // Three standard deviations above the average: demand has changed, and the old average would be too low
            // until it has caught up.
            let weight_min = weight_of(SURGE_MS, time_constant_ms);
            self.current = Average { sum: 0.0, weight: 0.0, weight_min };
            self.had_surge = true;
        }
    }

    /// Returns the current rate for forecasts; includes a surge from its start.
    pub fn per_ms(&self) -> f64 {
        if self.is_in_new_surge() {
            self.current.per_ms().max(self.recent_events / SURGE_MS)
        } else {
            // `current` lacks the events that started the surge, and there may have been no others.
            self.current.per_ms().max(self.baseline.per_ms())
        }
    }

    /// Returns the long-term rate, which a surge changes only slowly.
    pub fn baseline_per_ms(&self) -> f64 {
        self.baseline.per_ms()
    }

    /// Whether a surge started so recently that its average has too few observations.
    fn is_in_new_surge(&self) -> bool {
        self.had_surge && self.current.weight < self.current.weight_min
    }
}

impl Average {
    fn observe(&mut self, events: u64, elapsed_ms: u64, time_constant_ms: f64) {
        let share = weight_of(elapsed_ms as f64, time_constant_ms);
        self.sum += (events as f64 / elapsed_ms as f64 - self.sum) * share;
        self.weight += (1.0 - self.weight) * share;
        if self.weight_min == 0.0 {
            self.weight_min = weight_of(first_ms(time_constant_ms), time_constant_ms);
        }
    }

    fn per_ms(&self) -> f64 {
        if self.weight_min == 0.0 { 0.0 } else { self.sum / self.weight.max(self.weight_min) }
    }
}

/// Returns the minimum time in ms over which the first events are averaged. It is longer for windows below 10 s, where
/// `BurstCap` limits the first burst.
fn first_ms(time_constant_ms: f64) -> f64 {
    if time_constant_ms < 1_000.0 { 110.0 } else { 50.0 }
}

/// Returns the weight of the last `elapsed_ms` in a moving average.
fn weight_of(elapsed_ms: f64, time_constant_ms: f64) -> f64 {
    -(-elapsed_ms / time_constant_ms).exp_m1()
}

/// Returns the time constant, in ms, of the rates of counters whose windows have this length.
pub fn time_constant_ms(length_s: u64) -> f64 {
    if length_s < 10 { 500.0 } else { 2_000.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Period;

    #[test]
    fn a_steady_rate_is_measured_and_decays_when_events_stop() {
        let mut rate = Rate::default();
        for _ in 0..40 {
            rate.observe(50, 5, Period::Second.into());
        }
        assert!((rate.per_ms() - 10.0).abs() < 1e-9, "{}", rate.per_ms());
        for _ in 0..1_000 {
            rate.observe(0, 5, Period::Second.into());
        }
        assert!(rate.per_ms() < 0.001);
    }

    #[test]
    fn a_surge_raises_the_current_rate_at_once_but_not_the_baseline() {
        let mut rate = Rate::default();
        (0..400).for_each(|step| rate.observe(step % 2, 5, Period::Second.into()));
        (0..8).for_each(|_| rate.observe(20, 5, Period::Second.into()));
        assert!((3.0..5.0).contains(&rate.per_ms()), "{}", rate.per_ms());
        assert!(rate.baseline_per_ms() < 0.5, "{}", rate.baseline_per_ms());
    }
}
