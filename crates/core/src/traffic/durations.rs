//! Counts of durations, from which percentiles are computed with an error of at most 13 %.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Number of buckets. The last one contains all durations from two hours on.
pub const BUCKETS: usize = 128;

/// The number of durations in each bucket; empty buckets are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durations(pub BTreeMap<u8, u64>);

/// Returns the bucket of a duration in microseconds. Each power of two is divided into four buckets.
pub fn bucket(microseconds: u64) -> usize {
    if microseconds < 4 {
        return microseconds as usize;
    }
    let exponent = microseconds.ilog2();
    let quarter = (microseconds >> (exponent - 2)) & 3;
    (4 * (exponent as usize - 1) + quarter as usize).min(BUCKETS - 1)
}

/// Returns the smallest duration of a bucket in microseconds.
pub(super) fn start(bucket: u8) -> u64 {
    let power = u64::from(bucket) / 4;
    let quarter = u64::from(bucket) % 4;
    if power == 0 { quarter } else { (4 + quarter) << (power - 1) }
}

impl Durations {
    /// Adds all counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            let sum = self.0.entry(*bucket).or_default();
            *sum = sum.saturating_add(*count);
        }
    }

    /// Returns the number of durations in each power of two from the shortest to the longest one, with the duration in
    /// milliseconds that they stay below.
    pub fn histogram(&self) -> Vec<(f64, u64)> {
        let powers = || self.0.keys().map(|bucket| bucket / 4).filter(|power| usize::from(*power) < BUCKETS / 4);
        let Some((first, last)) = powers().min().zip(powers().max()) else { return Vec::new() };
        let count =
            |power: u8| self.0.range(4 * power..4 * power + 4).map(|(_, count)| *count).fold(0, u64::saturating_add);
        (first..=last).map(|power| (start(4 * power + 4) as f64 / 1e3, count(power))).collect()
    }

    /// Returns the duration in milliseconds that this part of all durations does not exceed; `None` if there are none.
    pub fn percentile(&self, part: f64) -> Option<f64> {
        let total: u64 = self.0.values().sum();
        let wanted = (part * total as f64).ceil().max(1.0);
        let mut counted = 0;
        let (bucket, _) = self.0.iter().find(|(_, count)| {
            counted += **count;
            counted as f64 >= wanted
        })?;
        let middle = start(*bucket).midpoint(start(bucket.saturating_add(1)));
        Some(middle as f64 / 1e3)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_adjacent() {
        for number in 0..BUCKETS as u8 - 1 {
            let (first, next) = (start(number), start(number + 1));
            assert!(first < next, "{number}");
            assert_eq!(
                (bucket(first), bucket(next - 1), bucket(next)),
                (number.into(), number.into(), number as usize + 1)
            );
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn histogram_has_no_gaps() {
        let durations = Durations([1_100, 2_000, 5_000].map(|microseconds| (bucket(microseconds) as u8, 2)).into());
        assert_eq!(durations.histogram(), [(2.048, 4), (4.096, 0), (8.192, 2)]);
    }

    #[test]
    fn percentiles_have_a_small_error() {
        let mut durations = Durations::default();
        for microseconds in 1..=10_000_u64 {
            *durations.0.entry(bucket(microseconds) as u8).or_default() += 1;
        }
        for (part, expected) in [(0.5, 5.0), (0.95, 9.5), (0.99, 9.9)] {
            let found = durations.percentile(part).unwrap();
            assert!((found / expected - 1.0).abs() < 0.13, "{part}: {found}");
        }
        assert_eq!(Durations::default().percentile(0.5), None);
    }
}
