//! Reports the room under rate limits: from the ruling about a request, or by reading the counters.

use tidegate_counters::counter::attempt::Ruling;
use tidegate_counters::counter::budget::Budget;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{AnyLimit, Consistency, Counters, Window};

use crate::plugin::Exchange;
use crate::plugin::limit_headers::room::{LimitLabel, LimitRoom};

/// The limits of one instance for one subject. `labels` and `limits` have the same order.
pub struct SubjectRates<'a> {
    labels: &'a [LimitLabel],
    limits: &'a [AnyLimit],
    subject: u64,
    consistency: Consistency,
}

impl<'a> SubjectRates<'a> {
    #[inline]
    pub fn new(labels: &'a [LimitLabel], limits: &'a [AnyLimit], subject: u64, consistency: Consistency) -> Self {
        Self { labels, limits, subject, consistency }
    }

    /// Reports the room after a ruling. `is_counted`: whether the request takes a unit now.
    pub fn report_ruling(&self, exchange: &mut Exchange<'_>, ruling: &Ruling, is_counted: bool) {
        let verdict = &ruling.verdict;
        let now_s = verdict.at_ms / 1_000;
        let counters = exchange.counters;
        let unix_ms = exchange.now_ms;
        exchange.extensions.limits.add(exchange.response_headers, self.labels, |at| {
            let limit = &self.limits[at];
            let usage = verdict.usage.get(at).copied().unwrap_or(0).saturating_add(is_counted.into());
            let remaining = limit.limit - usage as f64;
            if remaining > 0.0 {
                LimitRoom::open(remaining, window_left_s(limit, now_s))
            } else {
                LimitRoom::full(0.0, self.wait_s(counters, limit, usage, ruling, unix_ms))
            }
        });
    }

    /// Reports the room that the counters have at `unix_ms`, and counts nothing.
    #[cold]
    pub fn report_counts(&self, exchange: &mut Exchange<'_>, family: CounterFamily, unix_ms: u64) {
        let counters = exchange.counters;
        let now_s = counters.cluster_ms(unix_ms) / 1_000;
        exchange.extensions.limits.add(exchange.response_headers, self.labels, |at| {
            let limit = self.limits[at];
            let budget = Budget { subject: self.subject, family, consistency: self.consistency, limit };
            let balance = counters.balance(&budget, unix_ms);
            let free = balance.left.saturating_sub(balance.reserved);
            if free > 0 {
                let usage = limit.max_requests().saturating_sub(free);
                return LimitRoom::open(limit.limit - usage as f64, window_left_s(&limit, now_s));
            }
            // Units that running requests hold may be free again in a moment.
            let wait_ms = if balance.left > 0 { 0 } else { counters.refill_ms(&budget, 1, unix_ms) };
            LimitRoom::full(0.0, wait_ms.div_ceil(1_000).max(1))
        });
    }

    /// Returns the seconds until a limit with nothing left has room. `usage` includes the request if it is counted.
    #[cold]
    fn wait_s(&self, counters: &Counters, limit: &AnyLimit, usage: u64, ruling: &Ruling, unix_ms: u64) -> u64 {
        if ruling.is_provisional {
            return 1;
        }
        if !limit.period.is_sliding() {
            return window_left_s(limit, ruling.verdict.at_ms / 1_000);
        }

        let mut counts = counters.window_counts(self.subject, self.consistency, limit.period, unix_ms);
        if ruling.verdict.admitted {
            // The counts lack the requests that are still held, perhaps this one too.
            counts.current += usage.saturating_sub(counts.usage());
        }
        counts.wait_ms(limit.max_requests()).div_ceil(1_000).max(1)
    }
}

/// Returns the seconds until the window ends, at least 1.
#[inline]
fn window_left_s(limit: &AnyLimit, now_s: u64) -> u64 {
    Window::at(limit.period, now_s).end_s().saturating_sub(now_s).max(1)
}

#[cfg(test)]
mod tests {
    use tidegate_counters::counter::{Limit, Period};

    use super::*;

    #[test]
    fn months_and_years_end_with_the_calendar() {
        let left_s = |period: Period, now_s| window_left_s(&Limit { period, limit: 1.0 }.any(), now_s);
        // 2027-01-31 09:00, 2027-02-01 00:00 and 2028-12-31 09:00.
        let [january, february, leap_year] = [1_801_386_000, 1_801_440_000, 1_861_866_000];
        assert_eq!([left_s(Period::Month, january), left_s(Period::Year, leap_year)], [15 * 3_600; 2]);
        assert_eq!(left_s(Period::Month, february), 28 * 86_400);
    }
}
