//! Distributes the requests of an upstream over its priority levels.
//!
//! Level 0 gets all requests while enough of its weight is available. Below `HEALTHY_SHARE`, the next levels get a part
//! in proportion, as with Envoy's priorities. Failover targets form the last level. They get requests only while no
//! other target is available.

use smallvec::SmallVec;

/// Part of a level's weight that must be available for the level to get all its requests.
const HEALTHY_SHARE: f64 = 0.7;

/// Weight of the addresses of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LevelWeight {
    pub total: u64,
    pub available: u64,
    pub is_failover: bool,
}

/// The part of the requests that a level gets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LevelShare {
    pub level: u32,
    /// Above 0. All shares add up to 1.
    pub share: f64,
    /// Number of requests that the level should have got so far according to its share, minus those that it got.
    credit: f64,
}

pub(super) type LevelShares = SmallVec<[LevelShare; 2]>;

/// Whether an upstream serves requests: as in Kong, more than `threshold` percent of its weight must be available.
/// Failover targets count only while no other target is available.
pub(super) fn is_healthy(levels: &[LevelWeight], threshold: f64) -> bool {
    let sum = |is_failover: bool| {
        let levels = levels.iter().filter(|level| level.is_failover == is_failover);
        levels.fold((0, 0), |(total, available), level| (total + level.total, available + level.available))
    };
    let ((total, available), (_, available_failover)) = (sum(false), sum(true));
    if available == 0 {
        return available_failover > 0;
    }
    available as f64 / total as f64 * 100.0 > threshold
}

/// Returns the levels that get requests, in the order of their priority. Empty if the upstream is not healthy.
pub(super) fn shares(levels: &[LevelWeight], threshold: f64) -> LevelShares {
    if !is_healthy(levels, threshold) {
        return LevelShares::new();
    }
    let uses_failover = levels.iter().all(|level| level.is_failover || level.available == 0);
    let usable = (0..).zip(levels).filter(|(_, level)| level.is_failover == uses_failover && level.available > 0);
    let mut remaining = 1.0;
    let mut shares: LevelShares = usable
        .map(|(number, level)| {
            let capacity: f64 = level.available as f64 / level.total as f64 / HEALTHY_SHARE;
            let share = capacity.min(remaining);
            remaining -= share;
            LevelShare { level: number, share, credit: 0.0 }
        })
        .filter(|share| share.share > 0.0)
        .collect();
    // If all levels together have too little capacity, they get the rest in proportion.
    shares.iter_mut().for_each(|share| share.share /= 1.0 - remaining);
    shares
}

/// Returns the position in `shares` of the level for the next request. Over time, each level gets its share exactly.
pub(super) fn next(shares: &mut LevelShares) -> Option<usize> {
    if shares.len() <= 1 {
        return shares.len().checked_sub(1);
    }
    shares.iter_mut().for_each(|share| share.credit += share.share);
    let largest = shares.iter().enumerate().max_by(|(_, one), (_, other)| one.credit.total_cmp(&other.credit));
    let at = largest.map(|(at, _)| at)?;
    shares[at].credit -= 1.0;
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Levels: total and available weight; the last one is a failover level if `failover` is set.
    fn levels(weights: &[(u64, u64)], failover: bool) -> Vec<LevelWeight> {
        let level = |(at, (total, available)): (usize, &(u64, u64))| LevelWeight {
            total: *total,
            available: *available,
            is_failover: failover && at + 1 == weights.len(),
        };
        weights.iter().enumerate().map(level).collect()
    }

    #[test]
    fn requests_spill_over_in_proportion() {
        let check = |weights: &[(u64, u64)], failover: bool, expected: &[(u32, f64)]| {
            let shares = shares(&levels(weights, failover), 0.0);
            let shares: Vec<_> = shares.iter().map(|share| (share.level, (share.share * 100.0).round())).collect();
            assert_eq!(shares, expected, "{weights:?}");
        };
        check(&[(10, 10)], false, &[(0, 100.0)]);
        check(&[(10, 1)], false, &[(0, 100.0)]);
        check(&[(10, 0)], false, &[]);
        check(&[], false, &[]);
        check(&[(10, 7), (10, 10)], false, &[(0, 100.0)]);
        check(&[(10, 5), (10, 10)], false, &[(0, 71.0), (1, 29.0)]);
        check(&[(10, 0), (10, 10), (10, 10)], false, &[(1, 100.0)]);
        check(&[(100, 7), (100, 14), (100, 7)], false, &[(0, 25.0), (1, 50.0), (2, 25.0)]);
        // Failover targets are used only while all others are unavailable.
        check(&[(10, 1), (10, 10)], true, &[(0, 100.0)]);
        check(&[(10, 0), (10, 5)], true, &[(1, 100.0)]);
    }

    #[test]
    fn threshold_must_be_exceeded() {
        let check = |available, threshold, expected| {
            assert_eq!(is_healthy(&levels(&[(100, available)], false), threshold), expected, "{available} {threshold}");
        };
        check(1, 0.0, true);
        check(0, 0.0, false);
        check(50, 50.0, false);
        check(51, 50.0, true);
        check(100, 100.0, false);
    }

    #[test]
    fn levels_get_their_shares_exactly() {
        let mut shares = shares(&levels(&[(10, 5), (10, 10)], false), 0.0);
        let first = (0..700).filter(|_| next(&mut shares) == Some(0)).count();
        assert_eq!(first, 500);
    }
}
