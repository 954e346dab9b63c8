//! Summaries of counters and the statistics of limits, in plain values for the Admin API and metrics.

use std::cmp::Reverse;
use std::collections::HashSet;

use crate::counter::{
    self, AnyPeriod, AnyWindow, ColdReading, Consistency, CounterName, CounterReading, Counters, Period, ScanCursor,
    WindowCounts,
};

#[doc(hidden)]
pub use crate::report::CounterSummary as CounterUsage;

/// The counts of one subject for one limit in the current window.
#[derive(Clone, Debug, PartialEq)]
pub struct CounterSummary<P = Period> {
    /// Keyed hash that identifies the counter in frames between nodes.
    pub key: u64,
    pub period: P,
    /// Unix time in seconds.
    pub window_start_s: u64,
    /// Number of hits that the limit admits per window.
    pub limit: u64,
    /// Hits admitted by this node.
    pub own: u64,
    /// Hits that peers reported as admitted. For strict limits: permits given to peers.
    pub remote: u64,
    /// Hits that peers are expected to have admitted since their reports.
    pub forecast: f64,
    /// Hits that the limit still admits in the window; 0 after this node has refused one. For strict limits: permits of
    /// this node that are not spent.
    pub remaining: u64,
    /// Number of processes that admitted hits, including this one. For strict limits: this process and those with which
    /// it exchanged permits.
    pub sources: u32,
    pub strict: bool,
    /// `None` if this node has no name for the counter: it admitted too few hits itself, or already keeps the maximum
    /// number of names.
    pub name: Option<CounterName>,
}

/// Selects the `max` counters that `keep_most_used` would keep, while buffering only about `2 * max` rows.
#[doc(hidden)]
#[derive(Debug)]
pub struct MostUsed {
    rows: Vec<CounterSummary<AnyPeriod>>,
    max: usize,
    /// The fullness of the last row kept when `rows` was last cut to `max`. A less full counter cannot be in the
    /// result.
    floor: Option<Fullness>,
}

/// The sort key of a counter: the bits of its used fraction, which sort like the fraction, then its hits, then its key.
type Fullness = (u64, u64, Reverse<u64>);

impl<P: Copy + Into<AnyPeriod>> CounterSummary<P> {
    /// Returns the summary of this node alone, without the counts of peers.
    pub fn from_reading(reading: &CounterReading<P>, name: Option<CounterName>) -> Self {
        let remaining = if reading.has_refusals { 0 } else { reading.limit.saturating_sub(reading.own) };
        Self {
            key: reading.key,
            period: reading.window.period,
            window_start_s: reading.window.start_s(),
            limit: reading.limit,
            own: reading.own,
            remote: 0,
            forecast: 0.0,
            remaining,
            sources: 1,
            strict: reading.consistency == Consistency::Strict,
            name,
        }
    }

    /// Returns the used part of the limit; above 1 after an overshoot.
    pub fn used_fraction(&self) -> f64 {
        used_fraction(self.own + self.remote, self.limit)
    }

    pub fn with_period<Q>(self, period: Q) -> CounterSummary<Q> {
        let Self { key, period: _, window_start_s, limit, own, remote, forecast, remaining, sources, strict, name } =
            self;
        CounterSummary { key, period, window_start_s, limit, own, remote, forecast, remaining, sources, strict, name }
    }
}

impl MostUsed {
    pub fn new(max: usize) -> Self {
        Self { rows: Vec::new(), max, floor: None }
    }

    /// Whether a counter with this number of hits can still be in the result.
    pub fn has_room_for(&self, key: u64, hits: u64, limit: u64) -> bool {
        limit != counter::AUXILIARY_LIMIT && self.floor.is_none_or(|floor| fullness(key, hits, limit) >= floor)
    }

    /// Whether a counter of the table can still be in the result, so that its stored counts are worth a lookup. A
    /// counter with an own hit in the current window has already loaded its stored counts, so the reading alone
    /// decides. Any other counter is a candidate.
    pub fn is_candidate(&self, reading: &ColdReading, now_ms: u64) -> bool {
        let CounterReading { key, window, own, limit, .. } = reading.counts;
        let has_all_counts = own > 0 && window == AnyWindow::at(window.period, now_ms / 1_000);
        !has_all_counts || self.has_room_for(key, own + reading.peers, limit)
    }

    pub fn add(&mut self, row: CounterSummary<AnyPeriod>) {
        if self.has_room_for(row.key, row.own + row.remote, row.limit) {
            self.rows.push(row);
        }
        if self.rows.len() > self.max.saturating_mul(2) {
            keep_most_used(&mut self.rows, self.max);
            self.floor = self.rows.last().filter(|_| self.rows.len() == self.max).map(fullness_of);
        }
    }

    /// Returns the `max` fullest counters, the fullest first.
    pub fn into_rows(mut self) -> Vec<CounterSummary<AnyPeriod>> {
        keep_most_used(&mut self.rows, self.max);
        self.rows
    }
}

/// Keeps only the counters whose period is a calendar unit, as opposed to a number of seconds.
pub fn of_calendar(rows: Vec<CounterSummary<AnyPeriod>>) -> Vec<CounterSummary> {
    rows.into_iter().filter_map(|row| row.period.calendar().map(|period| row.with_period(period))).collect()
}

/// Sorts counters by the used fraction of their limit, largest first, and keeps the first `max`. Counters with the same
/// fraction are sorted by their number of requests, largest first. Of several rows with one key, the earliest stays.
pub fn keep_most_used<P: Copy + Into<AnyPeriod>>(rows: &mut Vec<CounterSummary<P>>, max: usize) {
    let mut listed = HashSet::new();
    rows.retain(|row| row.limit != counter::AUXILIARY_LIMIT && listed.insert((row.key, row.strict)));
    rows.sort_by_key(|row| Reverse(fullness_of(row)));
    rows.truncate(max);
}

/// Returns the `max` fullest among the shared counters in the table and those that peers have sent, without forecasts.
/// Reads all of them, and needs no access to the counter sync.
pub fn most_used_cold(counters: &Counters, max: usize, now_ms: u64) -> Vec<CounterSummary<AnyPeriod>> {
    let mut fullest = MostUsed::new(max);
    let mut cursor = ScanCursor::default();
    while let Some(readings) = counters.read_chunk(&mut cursor, now_ms) {
        for reading in readings.iter().filter(|it| it.counts.consistency == Consistency::Cluster) {
            if fullest.is_candidate(reading, now_ms)
                && let Some(row) = cold_summary(counters, reading.counts.key, reading.counts.window.period, now_ms)
            {
                fullest.add(row);
            }
        }
    }

    let received = Vec::from_iter(counters.received().iter().map(|(_, total)| (total.key, total.window.period)));
    let not_in_table = received.into_iter().filter(|(key, _)| counters.find(*key).is_none());
    for row in not_in_table.filter_map(|(key, period)| cold_summary(counters, key, period, now_ms)) {
        fullest.add(row);
    }

    fullest.into_rows().into_iter().map(|row| CounterSummary { name: counters.name_of(row.key), ..row }).collect()
}

fn fullness_of<P>(row: &CounterSummary<P>) -> Fullness {
    fullness(row.key, row.own + row.remote, row.limit)
}

fn fullness(key: u64, hits: u64, limit: u64) -> Fullness {
    (used_fraction(hits, limit).to_bits(), hits, Reverse(key))
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
fn used_fraction(hits: u64, limit: u64) -> f64 {
    hits as f64 / limit.max(1) as f64
}

/// Returns the summary of a shared counter from the table and the stored counts, without a forecast. `None` if nothing
/// is counted in the current window, nor in the previous one of a sliding period.
fn cold_summary(counters: &Counters, key: u64, period: AnyPeriod, now_ms: u64) -> Option<CounterSummary<AnyPeriod>> {
    let window = AnyWindow::at(period, now_ms / 1_000);
    let stored = counters.stored(key, window).unwrap_or_default();
    let reading = counters.find(key).and_then(|handle| counters.read_cold(handle, now_ms));
    let own_in = |window: AnyWindow| {
        let mut counts =
            reading.iter().flat_map(|it| it.counts.previous.into_iter().chain([(it.counts.window, it.counts.own)]));
        counts.find(|(counted, _)| *counted == window).map_or(0, |(_, count)| count)
    };

    let own = own_in(window).max(stored.own[1]);
    let remote = reading.filter(|it| it.counts.window == window).map_or(0, |it| it.peers).max(stored.others[1]);
    let previous =
        if period.is_sliding() { own_in(window.previous()).max(stored.own[0]) + stored.others[0] } else { 0 };
    let usage = WindowCounts { window, current: own + remote, previous, at_ms: now_ms }.usage();
    let limit = reading.map_or(stored.limit, |it| it.counts.limit);
    (usage > 0).then(|| CounterSummary {
        key,
        period,
        window_start_s: window.start_s(),
        limit,
        own,
        remote,
        forecast: 0.0,
        remaining: limit.saturating_sub(usage),
        sources: stored.sources + u32::from(own > 0),
        strict: false,
        name: None,
    })
}

/// Statistics of rate limits. Totals since the start of the process, unless a field says "now". A slot is the number of
/// hits that one process admitted for one counter in one window. A right permits one hit under a strict limit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LimitStats {
    pub admitted: u64,
    pub refused: u64,
    /// Hits refused although the reported counts were below the limit: the forecast, or a cap on this node's own count,
    /// was the reason.
    pub refused_by_forecast: u64,
    /// Number of counters now that are hot: near their limit, so that this node forecasts the hits of its peers.
    pub tracked: u64,
    /// Number of counters now.
    pub counters: u64,
    /// Counters evicted to make room for others.
    pub evicted: u64,
    /// Hits decided by the approximate sketch, because the table was full and no counter could be evicted.
    pub sketched: u64,
    /// Times that a count was too small to be sent, or that a counter could not become hot because too many were.
    pub withheld: u64,
    /// Times that slots had to wait because the byte budget was used up.
    pub over_budget: u64,
    /// Slots sent, counted once per receiving peer.
    pub entries_sent: u64,
    /// Slots received, without those in `foreign_windows`.
    pub entries_received: u64,
    /// Received slots that were dropped because their window is neither the current one nor adjacent to it.
    pub foreign_windows: u64,
    /// Hits admitted beyond limits, measured after each window when all reports have arrived.
    pub overshoot: f64,
    /// Number of times that a counter admitted more hits in a window than its limit.
    pub overshoot_windows: u64,
    /// Number of peers now that have no connection and are not yet considered dead. Their counts are out of date.
    pub disconnected_peers: u32,
    /// Correction of this node's clock now, in ms: cluster time minus Unix time.
    pub offset_ms: i64,
    /// Permits given to peers.
    pub rights_given: u64,
    /// Permits received from peers.
    pub rights_received: u64,
    /// Hits under strict limits that were refused, because this node had no permits left.
    pub strict_refused: u64,
    /// State of strict limits on this node now, one of `StrictStatus::NAMES`.
    pub strict_status: &'static str,
    /// This node's share of every strict limit in windows that start now, 0 to 1.
    pub strict_share: f64,
}

impl LimitStats {
    /// Returns the statistics that the counters themselves keep; all other fields are 0.
    pub fn from_counters(stats: &counter::CounterStats) -> Self {
        Self {
            admitted: stats.admitted,
            refused: stats.refused,
            refused_by_forecast: stats.forecast_refused,
            counters: stats.counters,
            evicted: stats.evicted,
            sketched: stats.sketched,
            strict_refused: stats.strict_refused,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::counter::{CounterOptions, Limit};

    proptest! {
        #[test]
        fn a_short_ranking_is_the_start_of_the_whole_one(
            subjects in prop::collection::vec((1..6u64, 1..9u32, any::<bool>()), 0..60),
            max in 0..8usize,
        ) {
            let now_ms = 1_800_000_000_000;
            let counters = Counters::new(CounterOptions { capacity: 4_096, key: [0; 16] });
            for (subject, (hits, limit, is_current)) in (1..).zip(subjects) {
                let limits = [Limit { period: Period::Minute, limit: f64::from(limit) }];
                for _ in 0..hits {
                    let at_ms = if is_current { now_ms } else { now_ms - 60_000 };
                    let _ = counters.hit(subject, Consistency::Cluster, &limits, at_ms);
                }
            }

            let mut expected = most_used_cold(&counters, usize::MAX, now_ms);
            expected.truncate(max);
            prop_assert_eq!(most_used_cold(&counters, max, now_ms), expected);
        }
    }
}
