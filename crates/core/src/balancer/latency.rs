//! Average response time of an address: an exponentially weighted moving average that decays with a time constant of
//! ten seconds, also while the address gets no requests, as in Kong 3.9 (`kong/runloop/balancer/latency.lua`).
//!
//! All averages decay at the same rate, so time does not change their order. The average is stored as the logarithm of
//! its value at time 0. Thus a score stays valid until the next response of the address.

/// Time constant of the decay, in seconds.
const DECAY_S: f64 = 10.0;

/// The average response time of one address. Times are in seconds since a start that all addresses share.
#[derive(Clone, Copy, Debug)]
pub(super) struct LatencyAverage {
    /// Natural logarithm of the average, extrapolated to time 0.
    log_at_start: f64,
    /// Time of the last response.
    measured_at_s: f64,
}

impl Default for LatencyAverage {
    fn default() -> Self {
        Self { log_at_start: f64::NEG_INFINITY, measured_at_s: 0.0 }
    }
}

impl LatencyAverage {
    /// Returns the average after a response that took `seconds`.
    pub fn after(self, seconds: f64, now_s: f64) -> Self {
        let weight = (-(now_s - self.measured_at_s).max(0.0) / DECAY_S).exp();
        let average = self.value(now_s) + seconds.max(0.0) * (1.0 - weight);
        Self { log_at_start: average.ln() + now_s / DECAY_S, measured_at_s: now_s }
    }

    /// Returns the average at a time, in seconds.
    pub fn value(self, now_s: f64) -> f64 {
        (self.log_at_start - now_s / DECAY_S).exp()
    }

    /// Returns a number by which addresses are compared: the logarithm of the average divided by the weight.
    pub fn score(self, weight: f64) -> f64 {
        self.log_at_start - weight.ln()
    }

    /// Returns the mean of several averages, with which a new address starts. With an average of 0, it would get all
    /// requests at first.
    pub fn mean(averages: impl Iterator<Item = Self> + Clone, now_s: f64) -> Self {
        let largest = averages.clone().map(|average| average.log_at_start).fold(f64::NEG_INFINITY, f64::max);
        if largest == f64::NEG_INFINITY {
            return Self { measured_at_s: now_s, ..Self::default() };
        }
        // Relative to the largest one, because the exponentials themselves can be too large for a number.
        let sum: f64 = averages.clone().map(|average| (average.log_at_start - largest).exp()).sum();
        Self { log_at_start: largest + (sum / averages.count() as f64).ln(), measured_at_s: now_s }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_close(value: f64, expected: f64) {
        assert!((value - expected).abs() < 1e-9 * expected.abs().max(1.0), "{value} {expected}");
    }

    #[test]
    fn average_follows_the_formula() {
        let first = LatencyAverage::default().after(0.2, 100.0);
        assert_close(first.value(100.0), 0.2 * (1.0 - (-10.0_f64).exp()));
        let second = first.after(0.6, 105.0);
        let weight = (-0.5_f64).exp();
        assert_close(second.value(105.0), first.value(100.0) * weight + 0.6 * (1.0 - weight));
        assert_close(second.value(115.0), second.value(105.0) * (-1.0_f64).exp());
    }

    #[test]
    fn new_addresses_start_with_the_mean_of_the_others() {
        let averages = [0.1, 0.3].map(|seconds| LatencyAverage::default().after(seconds, 1e6));
        let mean = LatencyAverage::mean(averages.into_iter(), 1e6);
        assert_close(mean.value(1e6), 0.2);
        assert_eq!(LatencyAverage::mean(std::iter::empty(), 0.0).value(0.0), 0.0);
    }
}
