//! Sequential tests of whether a share of failures has risen, and of whether it has not.
//!
//! A usual test of significance is wrong when it is repeated after each request: sooner or later, chance passes it. This
//! one may be read at any time. For independent requests that fail with the probability `p`, the likelihood ratio of a
//! Krichevsky-Trofimov mixture against `p` is a martingale. It is at least `exp(n · KL(observed ‖ p)) / (2 √n)` after `n`
//! requests. The product for both configurations is a martingale too, so by Ville's inequality its logarithm ever
//! reaches `t` with a probability of at most `exp(-t)`. `evidence` is the least such logarithm over all pairs of
//! probabilities without a rise.

/// A rise means that more than this share of the requests that would have succeeded fail. Without a margin, enough
/// requests would prove each small drift of the traffic.
const MARGIN: f64 = 0.05;
/// The rise, as a share of all requests, that has to be ruled out before a commit.
pub(super) const HARMFUL: f64 = 0.1;
/// The surprise that rules it out. Without any failure 50 requests reach the first value, and such a rise passes with a
/// probability of 0.5 %. The second value allows for reading the test again and again.
const CLEAN_SURPRISE: f64 = 5.0;
const CLEARING_SURPRISE: f64 = 8.0;
/// Steps of the search for the minimum. They narrow the interval to 10⁻⁷ of its length.
const SEARCH_STEPS: usize = 40;

/// Requests, and the failures among them.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureSample {
    pub failures: u64,
    pub requests: u64,
}

impl FailureSample {
    pub(super) fn share(self) -> f64 {
        (self.failures as f64 / self.requests.max(1) as f64).min(1.0)
    }

    /// Returns the logarithm of how much better the observed share explains the sample than `probability` does.
    fn surprise(self, probability: f64) -> f64 {
        let term = |seen: f64, expected: f64| if seen > 0.0 { seen * (seen / expected).ln() } else { 0.0 };
        if self.requests == 0 {
            return 0.0;
        }
        self.requests as f64 * (term(self.share(), probability) + term(1.0 - self.share(), 1.0 - probability))
    }

    /// Returns the price of not having known the observed share in advance.
    fn regret(self) -> f64 {
        (2.0 * (self.requests.max(1) as f64).sqrt()).ln()
    }
}

/// Returns the evidence for a rise, as a natural logarithm.
pub(super) fn evidence(old: FailureSample, new: FailureSample) -> f64 {
    if new.share() <= tolerated(old.share()) {
        return 0.0;
    }
    // Convex, and least between the shares that explain one of the samples perfectly.
    let surprise = |probability: f64| old.surprise(probability) + new.surprise(tolerated(probability));
    minimum(surprise, old.share(), (new.share() - MARGIN) / (1.0 - MARGIN)) - old.regret() - new.regret()
}

/// Whether no pair of probabilities with a `HARMFUL` rise explains the samples.
pub(super) fn rules_out_rise(old: FailureSample, new: FailureSample) -> bool {
    if new.share() >= old.share() + HARMFUL {
        return false;
    }
    let surprise = |probability: f64| old.surprise(probability) + new.surprise(probability + HARMFUL);
    let least = minimum(surprise, (new.share() - HARMFUL).max(0.0), old.share().min(1.0 - HARMFUL));
    least >= if new.failures == 0 { CLEAN_SURPRISE } else { CLEARING_SURPRISE }
}

/// Returns an upper bound of `evidence`: what it would be if the observed old share were exact.
pub(super) fn suspicion(old: FailureSample, new: FailureSample) -> f64 {
    let tolerated = tolerated(old.share());
    if new.share() > tolerated { new.surprise(tolerated) } else { 0.0 }
}

/// Returns the greatest new share that is no rise.
fn tolerated(old_share: f64) -> f64 {
    old_share + MARGIN * (1.0 - old_share)
}

/// Returns the least value of a convex function in an interval.
fn minimum(function: impl Fn(f64) -> f64, mut low: f64, mut high: f64) -> f64 {
    for _ in 0..SEARCH_STEPS {
        if high <= low {
            break;
        }
        let third = (high - low) / 3.0;
        if function(low + third) < function(high - third) {
            high -= third;
        } else {
            low += third;
        }
    }
    function(low.midpoint(high))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evidence_needs_a_rise_and_enough_requests_under_both_configurations() {
        let of = |old: (u64, u64), new: (u64, u64)| {
            let [old, new] = [old, new].map(|(failures, requests)| FailureSample { failures, requests });
            assert!(evidence(old, new) <= suspicion(old, new));
            evidence(old, new)
        };
        assert!(of((0, 30), (30, 30)) > 30.0);
        assert!(of((20, 1_000), (150, 1_000)) > 10.0);
        assert!(of((0, 0), (1_000, 1_000)) < 0.0);
        assert!(of((0, 1), (1_000, 1_000)) < 10.0);
        assert!(of((20_000, 1_000_000), (60_000, 1_000_000)) <= 0.0, "within the margin");
        assert!(of((30, 30), (30, 30)) <= 0.0);
    }

    #[test]
    fn the_more_requests_fail_anyway_the_more_it_takes_to_rule_out_a_rise() {
        let is_ruled_out = |old: (u64, u64), new: (u64, u64)| {
            let [old, new] = [old, new].map(|(failures, requests)| FailureSample { failures, requests });
            rules_out_rise(old, new)
        };
        assert!(is_ruled_out((0, 0), (0, 50)) && !is_ruled_out((0, 0), (0, 40)));
        assert!(is_ruled_out((0, 0), (4, 200)) && !is_ruled_out((0, 0), (1, 50)));
        assert!(is_ruled_out((250, 1_000), (250, 1_000)) && !is_ruled_out((25, 100), (25, 100)));
        assert!(is_ruled_out((100, 100), (100, 100)) && is_ruled_out((30, 30), (12, 50)));
        assert!(!is_ruled_out((0, 0), (250, 1_000)), "nothing shows that they have failed before");
        assert!(!is_ruled_out((0, 9_000), (1_000, 10_000)) && !is_ruled_out((30, 100), (0, 0)));
    }
}
