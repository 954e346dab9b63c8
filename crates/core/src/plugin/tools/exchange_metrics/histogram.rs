//! Histograms with fixed buckets.

use crate::plugin::values::trace_ids::TraceId;

/// Counts of values by bucket. The histogram does not store the upper bounds of its `N` buckets; the caller passes the
/// same bounds to each call of `record`.
#[derive(Clone, Debug)]
pub(super) struct Histogram<const N: usize> {
    /// Number of values in each bucket. A value counts only in the first bucket whose upper bound it does not exceed.
    buckets: [u64; N],
    /// Number of values above the last bound.
    beyond: u64,
    /// Sum of all values.
    sum: u64,
    /// The last traced request of each bucket and of the values above the last bound. Empty until one is traced.
    exemplars: Vec<Option<Exemplar>>,
}

/// A traced request with a value of a histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exemplar {
    pub trace_id: TraceId,
    pub value: u64,
    /// Unix time in milliseconds.
    pub time_ms: u64,
}

impl<const N: usize> Default for Histogram<N> {
    fn default() -> Self {
        Self { buckets: [0; N], beyond: 0, sum: 0, exemplars: Vec::new() }
    }
}

impl<const N: usize> Histogram<N> {
    /// Counts a value. `bounds`: the upper bounds of the buckets, in ascending order. Returns the bucket; `N` if the
    /// value is above the last bound.
    pub(super) fn record(&mut self, bounds: &[u64; N], value: u64) -> usize {
        let bucket = bounds.iter().position(|bound| value <= *bound).unwrap_or(N);
        *self.buckets.get_mut(bucket).unwrap_or(&mut self.beyond) += 1;
        self.sum += value;
        bucket
    }

    /// Replaces the exemplar of a bucket; `N` stands for the values above the last bound.
    pub(super) fn set_exemplar(&mut self, bucket: usize, exemplar: Exemplar) {
        self.exemplars.resize(N + 1, None);
        self.exemplars[bucket] = Some(exemplar);
    }

    pub(super) fn exemplar(&self, bucket: usize) -> Option<Exemplar> {
        *self.exemplars.get(bucket)?
    }

    /// Adds the counts of another histogram with the same bounds.
    pub(super) fn add(&mut self, other: &Self) {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(mine, others)| *mine += others);
        self.beyond += other.beyond;
        self.sum += other.sum;
        for (bucket, exemplar) in other.exemplars.iter().enumerate() {
            if let Some(exemplar) =
                exemplar.filter(|new| self.exemplar(bucket).is_none_or(|old| new.time_ms > old.time_ms))
            {
                self.set_exemplar(bucket, exemplar);
            }
        }
    }

    /// Returns for each bucket the number of values up to its upper bound, including those of lower buckets.
    pub(super) fn cumulative(&self) -> impl Iterator<Item = u64> {
        self.buckets.iter().scan(0, |total, count| {
            *total += count;
            Some(*total)
        })
    }

    /// Returns the number of all values.
    pub(super) fn count(&self) -> u64 {
        self.buckets.iter().sum::<u64>() + self.beyond
    }

    pub(super) fn sum(&self) -> u64 {
        self.sum
    }
}

#[test]
fn buckets_are_cumulative() {
    let bounds = [1, 5, 10];
    let mut histogram = Histogram::default();
    let buckets = [0, 1, 2, 5, 6, 11, 1_000].map(|value| histogram.record(&bounds, value));
    assert_eq!(buckets, [0, 0, 1, 1, 2, 3, 3]);
    assert_eq!(histogram.cumulative().collect::<Vec<_>>(), [2, 4, 5]);
    assert_eq!((histogram.count(), histogram.sum()), (7, 1_025));
    histogram.add(&histogram.clone());
    assert_eq!(histogram.cumulative().collect::<Vec<_>>(), [4, 8, 10]);
}

#[test]
fn a_sum_has_the_latest_exemplars() {
    let exemplar = |time_ms: u64| Exemplar { trace_id: TraceId(time_ms.into()), value: 1, time_ms };
    let mut sum = Histogram::<1>::default();
    let mut other = Histogram::default();
    sum.set_exemplar(0, exemplar(5));
    sum.set_exemplar(1, exemplar(5));
    other.set_exemplar(0, exemplar(4));
    other.set_exemplar(1, exemplar(6));
    sum.add(&other);
    assert_eq!([0, 1, 2].map(|bucket| sum.exemplar(bucket)), [Some(exemplar(5)), Some(exemplar(6)), None]);
}
