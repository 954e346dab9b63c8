//! Summaries of counters, and statistics for the Admin API and metrics.

use crate::counter::{AnyPeriod, Consistency, Window};
use crate::report::{CounterSummary, LimitStats, keep_most_used, most_used_cold};
use crate::sync::CounterSync;
use crate::sync::shared_counter::SharedCounter;

impl CounterSync {
    /// Returns the shared counters that have used the largest part of their limit, at most `max`. Reads all counts.
    pub fn most_used_any(&self, max: usize, now_ms: u64) -> Vec<CounterSummary<AnyPeriod>> {
        let mut rows = self.most_used_hot(max, now_ms);
        rows.extend(most_used_cold(&self.counters, max, now_ms));
        for (reading, remote) in self.counters.fullest_stored(max, now_ms) {
            let row = CounterSummary::from_reading(&reading, None);
            let row = CounterSummary { remote, remaining: row.remaining.saturating_sub(remote), ..row };
            rows.extend((reading.consistency == Consistency::Cluster).then_some(row));
        }
        keep_most_used(&mut rows, max);
        rows
    }

    /// Like `most_used_any`, among the hot counters.
    pub fn most_used_hot(&self, max: usize, now_ms: u64) -> Vec<CounterSummary<AnyPeriod>> {
        let mut rows: Vec<_> =
            self.shared.iter().filter_map(|(key, counter)| self.summary(*key, counter, now_ms)).collect();
        keep_most_used(&mut rows, max);
        rows
    }

    pub fn stats(&self) -> LimitStats {
        LimitStats {
            tracked: self.shared.len() as u64,
            disconnected_peers: u32::try_from(self.sources.disconnected_count()).unwrap_or(u32::MAX),
            withheld: self.stats.withheld,
            over_budget: self.stats.over_budget,
            entries_sent: self.stats.entries_sent,
            entries_received: self.stats.entries_received,
            foreign_windows: self.stats.foreign_windows,
            overshoot: self.stats.overshoot,
            overshoot_windows: self.stats.overshoot_windows,
            ..LimitStats::from_counters(&self.counters.stats())
        }
    }

    /// Adds the hits admitted beyond limits to the statistics, for each window that ended long enough ago for all
    /// reports to have arrived. Skips sliding windows, whose counts may include refused hits as a penalty.
    pub fn measure_overshoot(&mut self, now_ms: u64) {
        self.measure_overshoot_of(&Vec::from_iter(self.shared.keys().copied()), now_ms);
    }

    pub(super) fn measure_overshoot_of(&mut self, keys: &[u64], now_ms: u64) {
        let delay_ms = self.delay_ms() + 100;
        for key in keys {
            let Some(counter) = self.shared.get_mut(key).filter(|it| !it.window.period.is_sliding()) else { continue };
            let Some((number, _)) = counter.own.previous else { continue };
            let window = Window { period: counter.window.period, number };
            if counter.checked_window == Some(number) || now_ms < window.end_s() * 1_000 + delay_ms {
                continue;
            }
            counter.checked_window = Some(number);
            let total = counter.total(number);
            if counter.limit > 0 && total > counter.limit {
                self.stats.overshoot += (total - counter.limit) as f64;
                self.stats.overshoot_windows += 1;
            }
        }
    }

    fn summary(&self, key: u64, counter: &SharedCounter, now_ms: u64) -> Option<CounterSummary<AnyPeriod>> {
        let reading = self.counters.read_any(counter.handle, now_ms)?;
        let current = Window::at(counter.window.period, now_ms / 1_000);
        let own = if reading.window == current { reading.own } else { 0 };
        let (remote, forecast, sources) = if counter.window == current {
            (counter.forecast.reported, counter.forecast.unreported, counter.forecast.sources)
        } else {
            (0, 0.0, 0)
        };
        Some(CounterSummary {
            key,
            period: counter.window.period,
            window_start_s: current.start_s(),
            limit: counter.limit,
            own,
            remote,
            forecast,
            remaining: counter.limit.saturating_sub(own + remote + counter.carried),
            sources: sources + u32::from(own > 0),
            strict: false,
            name: self.counters.name_of(key),
        })
    }
}
