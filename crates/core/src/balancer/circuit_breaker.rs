//! Circuit breaker of one address: pauses it when too many of its recent requests failed.
//!
//! Health checks count failures in a row, or since the last success. A circuit breaker compares failures with
//! successes, so it also notices an address that fails often but not always.

use std::time::{Duration, Instant};

use tidegate_base::backoff::Backoff;

/// Number of seconds over which requests are counted. Each second has its own counts.
const SLICES: usize = 10;
/// Minimum number of counted requests for a pause. With fewer requests, the percentage of failures is not meaningful.
const REQUESTS_MIN: u32 = 20;
/// The lengths of pauses. They double while each begins less than `SLICES` seconds after the end of the last one.
const PAUSES: Backoff = Backoff::from_ms(5_000, 60_000);

/// Results of the recent requests to an address, on all workers.
#[derive(Debug, Default)]
pub struct CircuitBreaker {
    /// Time of the first request, to which the numbers of seconds refer.
    start: Option<Instant>,
    slices: [ResultSlice; SLICES],
    /// Length of the current pause, or of the last one.
    last_pause: Duration,
    /// End of the current pause, or of the last one.
    resumes_at: Option<Instant>,
    is_paused: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct ResultSlice {
    /// Number of the second, counted from `CircuitBreaker::start`.
    second: u64,
    requests: u32,
    failures: u32,
}

impl CircuitBreaker {
    /// Records the result of a request. Returns whether the address must be paused now. `failures_max`: percentage of
    /// failures that is accepted.
    pub fn record(&mut self, is_failure: bool, failures_max: u8, now: Instant) -> bool {
        let second = now.saturating_duration_since(*self.start.get_or_insert(now)).as_secs();
        let slice = &mut self.slices[second as usize % SLICES];
        if slice.second != second {
            *slice = ResultSlice { second, ..ResultSlice::default() };
        }
        slice.requests += 1;
        slice.failures += u32::from(is_failure);
        if !is_failure || self.is_paused {
            return false;
        }
        let recent = self.slices.iter().filter(|slice| slice.second + SLICES as u64 > second);
        let (requests, failures) =
            recent.fold((0, 0), |(requests, failures), slice| (requests + slice.requests, failures + slice.failures));
        let opens = requests >= REQUESTS_MIN && failures * 100 > requests * u32::from(failures_max);
        if opens {
            self.pause(now);
        }
        opens
    }

    fn pause(&mut self, now: Instant) {
        let is_relapse = self.resumes_at.is_some_and(|end| now < end + Duration::from_secs(SLICES as u64));
        let pause = if is_relapse { PAUSES.after(self.last_pause) } else { PAUSES.first };
        self.last_pause = pause;
        self.resumes_at = Some(now + pause);
        self.is_paused = true;
        self.slices = [ResultSlice::default(); SLICES];
    }

    /// Ends the pause if its time has passed. Returns whether a pause ended.
    pub fn resume(&mut self, now: Instant) -> bool {
        let resumes = self.is_paused && self.resumes_at.is_none_or(|at| at <= now);
        self.is_paused &= !resumes;
        resumes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_pauses_when_too_many_requests_fail() {
        let (start, mut breaker) = (Instant::now(), CircuitBreaker::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        // Returns after how many requests, of which every second one fails, the breaker opens.
        let opens_after = |breaker: &mut CircuitBreaker, failures_max, seconds| {
            (1..=100).find(|number| breaker.record(number % 2 == 0, failures_max, at(seconds)))
        };
        assert_eq!(opens_after(&mut breaker, 50, 0), None);
        assert_eq!(opens_after(&mut breaker, 40, 20), Some(20));
        assert!(!breaker.record(true, 40, at(21)), "it is paused already");
        assert_eq!((breaker.resume(at(24)), breaker.resume(at(25)), breaker.resume(at(26))), (false, true, false));
        assert_eq!(opens_after(&mut breaker, 40, 30), Some(20));
        assert_eq!((breaker.resume(at(39)), breaker.resume(at(40))), (false, true), "the second pause is longer");
        assert_eq!(opens_after(&mut breaker, 40, 60), Some(20));
        assert!(breaker.resume(at(65)));
    }
}
