//! Limits retries to a part of the requests, so that a failing service does not get a multiple of its usual load.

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
        let recent = self.slices.iter().filter(|slice| slice.second + SLICES as u64 > now_s);
        let (requests, retries) =
            recent.fold((0, 0), |(requests, retries), slice| (requests + slice.requests, retries + slice.retries));
        let is_allowed = retries < RETRIES_MIN + requests / REQUESTS_PER_RETRY;
        self.slice(now_s).retries += u32::from(is_allowed);
        is_allowed
    }

    fn slice(&mut self, now_s: u64) -> &mut CountedSecond {
        let slice = &mut self.slices[now_s as usize % SLICES];
        if slice.second != now_s {
            *slice = CountedSecond { second: now_s, ..CountedSecond::default() };
        }
        slice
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
    fn retries_are_limited_to_a_minimum_and_a_part_of_the_requests() {
        let mut budget = RetryBudget::default();
        assert_eq!(retries(&mut budget, 5, 20, 5), 100, "rare requests are always retried");
        assert_eq!(retries(&mut budget, 6, 9_980, 5), 2_000, "20 % of 10,000 requests");
        assert_eq!(retries(&mut budget, 14, 10, 5), 2);
        assert_eq!(retries(&mut budget, 30, 10, 5), 50, "older seconds do not count");
    }
}
