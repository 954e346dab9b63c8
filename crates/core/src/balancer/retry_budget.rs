//! Limits retries to a part of the requests, so that a failing service does not get a multiple of its usual load.

use serde::{Deserialize, Serialize};

/// Time in seconds for which a request adds to the budget, on average.
const MEMORY_S: u64 = 10;
/// The part of a retry that each request adds.
const RETRIES_PER_REQUEST: f64 = 0.2;
/// Retries that are allowed in addition, so that rare requests get all their tries.
const RESERVE: f64 = 20.0;
/// Time in seconds in which an empty reserve fills up again.
const RESERVE_REFILL_S: f64 = 60.0;

/// The retries that one node may still make to one service.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetryBudget {
    /// The time to which the other fields refer.
    second: u64,
    /// The retries that recent requests have added. Decays exponentially.
    earned: f64,
    /// The part of `earned` that was used.
    spent: f64,
    /// The part of `RESERVE` that was used.
    borrowed: f64,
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

impl RetryBudget {
    /// Counts a request. `now_s`: seconds since any fixed time.
    pub fn record_request(&mut self, now_s: u64) {
        self.record_requests(1, now_s);
    }

    /// Counts several requests.
    pub fn record_requests(&mut self, count: u32, now_s: u64) {
        *self = self.at(now_s);
        self.earned += f64::from(count) * RETRIES_PER_REQUEST;
    }

    /// Returns whether a retry is allowed, and counts it if so.
    pub fn allow_retry(&mut self, now_s: u64) -> bool {
        *self = self.at(now_s);
        if self.is_used_up() {
            return false;
        }
        let covered = (self.earned - self.spent).min(1.0);
        self.spent += covered;
        self.borrowed += 1.0 - covered;
        true
    }

    /// Takes back the cost of one allowed retry.
    pub fn refund(&mut self) {
        let repaid = self.borrowed.min(1.0);
        self.borrowed -= repaid;
        self.spent -= self.spent.min(1.0 - repaid);
    }

    /// Returns the part of the allowed retries that has been made.
    pub fn used(&self, now_s: u64) -> f64 {
        let now = self.at(now_s);
        if now.is_used_up() { 1.0 } else { (now.spent + now.borrowed) / (now.earned + RESERVE) }
    }

    fn is_used_up(&self) -> bool {
        self.spent + self.borrowed + 1.0 > self.earned + RESERVE
    }

    /// Returns the budget at a later time.
    fn at(&self, now_s: u64) -> Self {
        let elapsed_s = now_s.saturating_sub(self.second) as f64;
        let kept = (-elapsed_s / MEMORY_S as f64).exp();
        Self {
            second: now_s.max(self.second),
            earned: self.earned * kept,
            spent: self.spent * kept,
            borrowed: (self.borrowed - elapsed_s * RESERVE / RESERVE_REFILL_S).max(0.0),
        }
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
        if unix_s.saturating_sub(at_s) < MEMORY_S { used } else { 0.0 }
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
    fn retries_are_limited_to_a_reserve_and_a_part_of_the_requests() {
        let mut budget = RetryBudget::default();
        assert_eq!(retries(&mut budget, 5, 4, 5), 20, "rare requests get all their tries");
        assert_eq!(retries(&mut budget, 5, 10_000, 5), 2_000, "20 % of the requests");
        assert_eq!(budget.used(5), 1.0);

        budget.record_requests(10_000, 6);
        assert_eq!(retries(&mut budget, 200, 1, 100), 20, "old requests do not count, and the reserve is full again");
    }

    #[test]
    fn a_service_that_fails_for_a_minute_gets_at_most_half_of_its_load_again() {
        for per_second in [4, 20, 200, 2_000] {
            for healthy_s in [0, 5, 600] {
                let mut budget = RetryBudget::default();
                for second in 0..healthy_s {
                    budget.record_requests(per_second, second);
                }
                let minute = healthy_s..healthy_s + 60;
                let made: usize = minute.map(|second| retries(&mut budget, second, per_second, 5)).sum();
                assert!(made <= 30 * per_second as usize, "{made} at {per_second} a second after {healthy_s} s");
            }
        }
    }

    #[test]
    fn refunds_restore_the_budget_and_never_enlarge_it() {
        let mut budget = RetryBudget::default();
        for _ in 0..1_000 {
            assert!(budget.allow_retry(0));
            budget.refund();
            budget.refund();
        }
        assert_eq!(retries(&mut budget, 0, 1, 100), 20);
    }
}
