//! Limits retries to a part of the requests, so that a failing service does not get a multiple of its usual load.

use serde::{Deserialize, Serialize};

/// Number of seconds over which requests and retries are counted. Each second has its own counts.
const SLICES: usize = 10;
/// One retry is allowed for this number of requests.
const REQUESTS_PER_RETRY: u32 = 5;
/// Retries that are allowed in addition, so that rare requests can always be retried: 10 per second.
const RETRIES_MIN: u32 = 10 * SLICES as u32;

/// The requests and retries of the last ten seconds to one service, on one worker.
#[derive(Debug, Default)]
pub struct RetryBudget {
    slices: [CountedSecond; SLICES],
}

/// The retries to one upstream on all workers, for operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RetryRecord {
    /// Number of retries since the start.
    pub retries: u64,
    /// Number of retries that a budget has refused since the start.
    pub refused: u64,
    /// The used part of the budget that was asked last, and the Unix time of that in seconds.
    last: (f64, u64),
}

#[derive(Clone, Copy, Debug, Default)]
struct CountedSecond {
    second: u64,
    requests: u32,
    retries: u32,
}

impl RetryBudget {
    /// Counts a request. `now_s`: seconds since any fixed time.
    pub fn record_request(&mut self, now_s: u64) {
        self.slice(now_s).requests += 1;
    }

    /// Returns whether a retry is allowed, and counts it if so.
    pub fn allow_retry(&mut self, now_s: u64) -> bool {
        let is_allowed = self.used(now_s) < 1.0;
        self.slice(now_s).retries += u32::from(is_allowed);
        is_allowed
    }

    /// Returns the part of the allowed retries that has been made.
    pub fn used(&self, now_s: u64) -> f64 {
        let recent = self.slices.iter().filter(|slice| slice.second + SLICES as u64 > now_s);
        let (requests, retries) =
            recent.fold((0, 0), |(requests, retries), slice| (requests + slice.requests, retries + slice.retries));
        f64::from(retries) / f64::from(RETRIES_MIN + requests / REQUESTS_PER_RETRY)
    }

    fn slice(&mut self, now_s: u64) -> &mut CountedSecond {
        let slice = &mut self.slices[now_s as usize % SLICES];
        if slice.second != now_s {
            *slice = CountedSecond { second: now_s, ..CountedSecond::default() };
        }
        slice
    }
}

impl RetryRecord {
    /// Records the decision of a budget, and the part of it that is used afterwards.
    pub fn add(&mut self, is_allowed: bool, used: f64, unix_s: u64) {
        *(if is_allowed { &mut self.retries } else { &mut self.refused }) += 1;
        self.last = (used.min(1.0), unix_s);
    }

    /// Returns the used part of the budget, from 0 to 1.
    pub fn used(&self, unix_s: u64) -> f64 {
        let (used, at_s) = self.last;
        if unix_s.saturating_sub(at_s) < SLICES as u64 { used } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of allowed retries if each of `requests` requests fails and is retried `tries` times.
    fn retries(budget: &mut RetryBudget, now_s: u64, requests: u32, tries: u32) -> usize {
        let mut allowed = 0;
        for _ in 0..requests {
            budget.record_request(now_s);
            allowed += (0..tries).take_while(|_| budget.allow_retry(now_s)).count();
        }
        allowed
    }

    #[test]
    fn record_shows_the_budget_until_its_retries_have_expired() {
        let mut record = RetryRecord::default();
        record.add(true, 0.5, 100);
        record.add(false, 1.2, 101);
        assert_eq!((record.retries, record.refused, record.used(110), record.used(111)), (1, 1, 1.0, 0.0));
    }

    #[test]
    fn retries_are_limited_to_a_minimum_and_a_part_of_the_requests() {
        let mut budget = RetryBudget::default();
        assert_eq!(retries(&mut budget, 5, 20, 5), 100, "rare requests are always retried");
        assert_eq!(retries(&mut budget, 6, 9_980, 5), 2_000, "20 % of 10,000 requests");
        assert_eq!(retries(&mut budget, 14, 10, 5), 2);
        assert_eq!(retries(&mut budget, 30, 10, 5), 50, "older seconds do not count");
    }
}
