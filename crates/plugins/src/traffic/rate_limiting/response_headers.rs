//! The response headers that report rate limits: `X-RateLimit-*` per period, `RateLimit-*` for the period with the
//! fewest remaining requests, and `Retry-After`.

use http::HeaderValue;
use smallvec::SmallVec;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::plugin::values::short_value;
use tidegate_counters::counter::attempt::Ruling;
use tidegate_counters::counter::{Limit, Period, Window};

pub(crate) static RATE_LIMIT_LIMIT: StaticHeaderName = header_name!(exactly "RateLimit-Limit");
pub(crate) static RATE_LIMIT_REMAINING: StaticHeaderName = header_name!(exactly "RateLimit-Remaining");
pub(crate) static RATE_LIMIT_RESET: StaticHeaderName = header_name!(exactly "RateLimit-Reset");
pub(crate) static RETRY_AFTER: StaticHeaderName = header_name!("retry-after");

/// The state of one period's limit.
#[derive(Clone, Copy)]
struct PeriodLimit {
    period: Period,
    remaining: f64,
    /// The position of its header for the limit. That for the remaining requests follows it.
    position: usize,
}

/// Returns the values of `limits` for response headers, in the same order.
pub(crate) fn limit_headers(limits: &[Limit]) -> SmallVec<[HeaderValue; 1]> {
    limits.iter().map(|limit| number_header(limit.limit)).collect()
}

/// Adds the headers for `verdict`. `verdict.usage` and `limit_headers` are in the order of `limits`. The remaining
/// requests and the reset time follow the counts and the clock of the cluster if the limit is shared with other nodes.
pub(crate) fn add(
    limits: &[Limit],
    limit_headers: &[HeaderValue],
    Ruling { verdict, is_provisional, .. }: &Ruling,
    headers: &mut Vec<(&'static StaticHeaderName, HeaderValue)>,
) {
    headers.reserve(2 * limits.len() + 4);
    let mut tightest: Option<PeriodLimit> = None;
    for (at, limit) in limits.iter().enumerate() {
        let (Some(limit_header), Some(usage)) = (limit_headers.get(at), verdict.usage.get(at)) else { break };
        let unused = limit.limit - *usage as f64;
        let remaining = if verdict.admitted { unused - 1.0 } else { unused }.max(0.0);
        let [limit_name, remaining_name] = names(limit.period);
        if tightest.is_none_or(|other| remaining <= other.remaining) {
            tightest = Some(PeriodLimit { period: limit.period, remaining, position: headers.len() });
        }
        headers.push((limit_name, limit_header.clone()));
        headers.push((remaining_name, number_header(remaining)));
    }
    let Some(PeriodLimit { period, position, .. }) = tightest else { return };
    let reset_s = if *is_provisional { 1 } else { reset_s(period, verdict.at_ms / 1000) };
    headers.push((&RATE_LIMIT_LIMIT, headers[position].1.clone()));
    headers.push((&RATE_LIMIT_REMAINING, headers[position + 1].1.clone()));
    headers.push((&RATE_LIMIT_RESET, short_value::number(reset_s)));
    if !verdict.admitted {
        headers.push((&RETRY_AFTER, short_value::number(reset_s)));
    }
}

/// Returns the seconds until the window ends, at least 1.
fn reset_s(period: Period, now_s: u64) -> u64 {
    Window::at(period, now_s).end_s().saturating_sub(now_s).max(1)
}

/// Returns a limit or a number of remaining requests as a header value. Limits may be fractions.
pub(crate) fn number_header(number: f64) -> HeaderValue {
    // Not `fract`, which calls the C library on x86-64.
    if number as i64 as f64 == number {
        return short_value::number(number as u64);
    }
    let text = format!("{number:.10}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static("0"))
}

/// Returns the names of a period's headers, such as `X-RateLimit-Limit-Minute` and `X-RateLimit-Remaining-Minute`.
pub(crate) fn names(period: Period) -> &'static [StaticHeaderName; 2] {
    macro_rules! pair {
        ($period:literal) => {{
            static PAIR: [StaticHeaderName; 2] = [
        header_name!(exactly concat!("X-RateLimit-Limit-", $period)),
        header_name!(exactly concat!("X-RateLimit-Remaining-", $period)),
            ];
            &PAIR
        }};
    }
    match period {
        Period::Second => pair!("Second"),
        Period::Minute => pair!("Minute"),
        Period::Hour => pair!("Hour"),
        Period::Day => pair!("Day"),
        Period::Month => pair!("Month"),
        Period::Year => pair!("Year"),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_counters::counter::Verdict;

    use super::*;

    const NOON_S: u64 = 1_764_000_000 / 86_400 * 86_400 + 43_200;

    fn header_lines(limits: &[(Period, f64)], usage: &[u64], admitted: bool) -> Vec<String> {
        let limits: Vec<_> = limits.iter().map(|(period, limit)| Limit { period: *period, limit: *limit }).collect();
        let verdict = Verdict {
            admitted,
            usage: usage.iter().copied().collect(),
            at_ms: (NOON_S + 15) * 1000,
            needs_name: false,
        };
        let mut headers = Vec::new();
        add(&limits, &limit_headers(&limits), &verdict.into(), &mut headers);
        headers.iter().map(|(name, value)| format!("{}: {}", name.lower, value.to_str().unwrap_or_default())).collect()
    }

    #[test]
    fn remaining_requests_exclude_the_admitted_one() {
        let expected = [
            "x-ratelimit-limit-minute: 6",
            "x-ratelimit-remaining-minute: 5",
            "x-ratelimit-limit-hour: 10000",
            "x-ratelimit-remaining-hour: 9999",
            "ratelimit-limit: 6",
            "ratelimit-remaining: 5",
            "ratelimit-reset: 45",
        ];
        assert_eq!(header_lines(&[(Period::Minute, 6.0), (Period::Hour, 10_000.0)], &[0, 0], true), expected);
    }

    #[test]
    fn a_refused_request_is_not_counted_in_other_periods() {
        let expected = [
            "x-ratelimit-limit-minute: 2",
            "x-ratelimit-remaining-minute: 0",
            "x-ratelimit-limit-hour: 10",
            "x-ratelimit-remaining-hour: 8",
            "ratelimit-limit: 2",
            "ratelimit-remaining: 0",
            "ratelimit-reset: 45",
            "retry-after: 45",
        ];
        assert_eq!(header_lines(&[(Period::Minute, 2.0), (Period::Hour, 10.0)], &[2, 2], false), expected);
    }

    #[test]
    fn of_equal_remaining_requests_those_of_the_longer_period_are_reported() {
        let found = header_lines(&[(Period::Second, 2.0), (Period::Hour, 2.0)], &[0, 0], true);
        assert!(found.contains(&"ratelimit-reset: 3585".to_owned()), "{found:?}");
    }

    #[test]
    fn months_and_years_end_with_the_calendar() {
        // 2027-01-31 09:00, 2027-02-01 00:00 and 2028-12-31 09:00.
        let [january, february, leap_year] = [1_801_386_000, 1_801_440_000, 1_861_866_000];
        assert_eq!([reset_s(Period::Month, january), reset_s(Period::Year, leap_year)], [15 * 3_600; 2]);
        assert_eq!(reset_s(Period::Month, february), 28 * 86_400);
    }

    #[test]
    fn fractional_limits_have_fractional_headers() {
        let found = header_lines(&[(Period::Minute, 2.5)], &[1], true);
        assert_eq!(found[..2], ["x-ratelimit-limit-minute: 2.5", "x-ratelimit-remaining-minute: 0.5"]);
    }
}
