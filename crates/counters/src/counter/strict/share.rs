//! Divides every limit into shares that add up to the limit exactly. A share is an interval on a ring of 2^20
//! positions, called *places*; the ring is called the *cycle*.
//!
//! The permits of a limit are numbered, and each number has a place on the cycle; consecutive numbers are far apart. A
//! node's share is an interval, and its base permits are the permits whose places are in the interval. Example: a limit
//! of 300 over three equal intervals gives about 100 permits each, and 300 together.
//!
//! This holds whatever the limit is, and also while nodes have different limits configured:
//! - Disjoint intervals have no place in common, so their permits add up to at most the limit.
//! - A higher limit only adds permits, so with different limits the sum is at most the highest one.
//! - An interval within another one has no permit that the other has not.
//!
//! The limit times a weight, rounded down, would lose up to one permit per node: a limit of 20 over 35 nodes would
//! admit nothing. Distributing the remainder by a rule would assign too many permits while nodes have different limits.

/// Base-2 logarithm of the number of positions on the ring of shares. With 20, weights are exact to a millionth.
pub const SHARE_PLACES_LOG2: u32 = 20;
/// Number of positions (places) on the ring that the shares of all nodes divide.
pub const SHARE_PLACES: u32 = 1 << SHARE_PLACES_LOG2;

/// A node's part of every strict limit: a half-open interval on a ring of `SHARE_PLACES` positions. An interval that
/// ends after `SHARE_PLACES` wraps around to 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Share {
    from: u32,
    to: u32,
}

impl Share {
    pub const EMPTY: Share = Share { from: 0, to: 0 };
    pub const WHOLE: Share = Share { from: 0, to: SHARE_PLACES };

    /// Returns the interval from `from` to `to`, cut off at the end of the cycle; empty if `to` is not after `from`.
    pub fn new(from: u32, to: u32) -> Share {
        let from = from.min(SHARE_PLACES);
        let to = to.min(SHARE_PLACES);
        if from < to { Share { from, to } } else { Share::EMPTY }
    }

    /// The inverse of `bounds`. Unlike `new`, it wraps around at the end of the ring.
    #[doc(hidden)]
    pub fn from_bounds((from, to): (u32, u32)) -> Share {
        match to.saturating_sub(from) {
            0 => Share::EMPTY,
            SHARE_PLACES.. => Share::WHOLE,
            places => Share { from: from % SHARE_PLACES, to: from % SHARE_PLACES + places },
        }
    }

    /// Returns the intervals of the ring that none of `shares` covers.
    #[doc(hidden)]
    pub fn gaps(shares: impl Iterator<Item = Share>) -> Vec<Share> {
        let mut taken: Vec<(u32, u32)> = shares.filter(|share| *share != Share::EMPTY).map(Share::bounds).collect();
        taken.sort_unstable();
        let Some(&(first, _)) = taken.first() else { return vec![Share::WHOLE] };

        let wrapped_to = taken.iter().map(|(_, to)| to.saturating_sub(SHARE_PLACES));
        let mut covered_to = wrapped_to.fold(first, u32::max);
        let mut gaps = Vec::new();
        for (from, to) in taken.into_iter().chain([(first + SHARE_PLACES, 0)]) {
            if covered_to < from {
                gaps.push(Share::from_bounds((covered_to, from)));
            }
            covered_to = covered_to.max(to);
        }
        gaps
    }

    /// Returns the length of the interval, out of `SHARE_PLACES`.
    #[doc(hidden)]
    pub fn places(self) -> u32 {
        self.to - self.from
    }

    /// Returns the start of the interval and its exclusive end.
    pub fn bounds(self) -> (u32, u32) {
        (self.from, self.to)
    }

    /// Returns the length as a fraction of the cycle, 0 to 1.
    pub fn fraction(self) -> f64 {
        f64::from(self.to - self.from) / f64::from(SHARE_PLACES)
    }

    /// Returns the places that are in both intervals. If these form two intervals, returns the longer one.
    pub fn intersection(self, other: Share) -> Share {
        if self == Share::WHOLE || other == Share::WHOLE {
            return if other == Share::WHOLE { self } else { other };
        }
        let (first, second) = if self.from <= other.from { (self, other) } else { (other, self) };
        let before_end = Share::from_bounds((second.from, first.to.min(second.to)));
        let after_end = Share::from_bounds((first.from, first.to.min(second.to.saturating_sub(SHARE_PLACES))));
        if before_end.places() >= after_end.places() { before_end } else { after_end }
    }

    /// Whether all places of this interval are in `other`.
    pub fn is_within(self, other: Share) -> bool {
        self.intersection(other) == self
    }

    /// Returns how many of the `limit` permits of a limit belong to this share.
    pub fn rights(self, limit: u64) -> u64 {
        let cycles = limit >> SHARE_PLACES_LOG2;
        let rest = limit as u32 & (SHARE_PLACES - 1);
        let mut part = places_below(rest, self.to) - places_below(rest, self.from);
        if self.to > SHARE_PLACES {
            part += places_below(rest, self.to - SHARE_PLACES);
        }
        cycles * u64::from(self.to - self.from) + u64::from(part)
    }
}

/// Returns how many of the first `rest` permits have a place below `end`. The place of a permit is its number with the
/// bits reversed. So 2^k consecutive numbers that begin at a multiple of 2^k have evenly spaced places, which are
/// counted at once.
fn places_below(rest: u32, end: u32) -> u32 {
    let mut below = 0;
    let mut start = 0;
    for bit in (0..SHARE_PLACES_LOG2).rev().filter(|bit| rest >> bit & 1 == 1) {
        let first = place(start);
        let apart = SHARE_PLACES_LOG2 - bit;
        below += end.saturating_sub(first).div_ceil(1 << apart).min(1 << bit);
        start |= 1 << bit;
    }
    below
}

/// Returns the position on the ring of the permit with this number: the number with its 20 bits reversed.
fn place(number: u32) -> u32 {
    number.reverse_bits() >> (32 - SHARE_PLACES_LOG2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Counts the permits of a share one by one.
    fn counted(share: Share, limit: u64) -> u64 {
        let inside = |number: &u64| (share.from..share.to).contains(&place(*number as u32 & (SHARE_PLACES - 1)));
        (0..limit).filter(inside).count() as u64
    }

    #[test]
    fn thirds_of_300_are_about_100_each_and_300_together() {
        let cuts = [0, SHARE_PLACES / 3, SHARE_PLACES / 3 * 2, SHARE_PLACES];
        let shares: Vec<u64> = cuts.windows(2).map(|ends| Share::new(ends[0], ends[1]).rights(300)).collect();
        assert_eq!(shares.iter().sum::<u64>(), 300);
        assert!(shares.iter().all(|share| share.abs_diff(100) <= 3), "{shares:?}");
    }

    #[test]
    fn the_whole_cycle_has_all_permits_and_an_empty_share_none() {
        let places = u64::from(SHARE_PLACES);
        for limit in [0, 1, 2, 7, places - 1, places, places + 1, (1 << 40) - 1] {
            assert_eq!((Share::WHOLE.rights(limit), Share::EMPTY.rights(limit)), (limit, 0));
        }
        assert_eq!((Share::new(5, 5), Share::new(9, 3)), (Share::EMPTY, Share::EMPTY));
        assert_eq!(Share::new(0, u32::MAX), Share::WHOLE);
    }

    proptest! {
        #[test]
        fn a_share_and_its_gap_are_disjoint_and_have_all_permits(
            from in 0..SHARE_PLACES, places in 1..SHARE_PLACES, other in (0..SHARE_PLACES, 0..=SHARE_PLACES),
            limit in 0_u64..3_000_000,
        ) {
            let share = Share::from_bounds((from, from + places));
            let gap = Share::gaps([share].into_iter())[0];
            prop_assert_eq!((share.intersection(gap), share.rights(limit) + gap.rights(limit)), (Share::EMPTY, limit));

            let other = Share::from_bounds((other.0, other.0 + other.1));
            let both = share.intersection(other);
            prop_assert!(both.is_within(share) && both.is_within(other) && both.intersection(gap) == Share::EMPTY);
            for gap in Share::gaps([share, other].into_iter()) {
                prop_assert_eq!([share, other].map(|it| it.intersection(gap)), [Share::EMPTY; 2]);
            }
        }

        #[test]
        fn permits_equal_those_counted_one_by_one(
            from in 0..SHARE_PLACES, len in 0..SHARE_PLACES, limit in 0_u64..5_000,
        ) {
            let share = Share::new(from, from.saturating_add(len));
            prop_assert_eq!(share.rights(limit), counted(share, limit));
        }

        /// Nodes with different limits have at most as many permits together as the highest limit.
        #[test]
        fn shares_of_different_limits_stay_within_the_highest(
            mut cuts in prop::collection::vec(0..=SHARE_PLACES, 2..40),
            rooms in prop::collection::vec(0_u64..3_000_000, 40),
        ) {
            cuts.sort_unstable();
            let shares = cuts.windows(2).map(|ends| Share::new(ends[0], ends[1]));
            let held: u64 = shares.zip(&rooms).map(|(share, limit)| share.rights(*limit)).sum();
            prop_assert!(held <= rooms.iter().copied().max().unwrap_or(0));
        }

        #[test]
        fn an_intersection_has_no_more_permits_than_either_share(
            a in 0..SHARE_PLACES, b in 0..SHARE_PLACES, c in 0..SHARE_PLACES, d in 0..SHARE_PLACES,
            limit in 0_u64..3_000_000,
        ) {
            let (one, other) = (Share::new(a.min(b), a.max(b)), Share::new(c.min(d), c.max(d)));
            let both = one.intersection(other);
            prop_assert!(both.is_within(one) && both.is_within(other));
            prop_assert!(both.rights(limit) <= one.rights(limit).min(other.rights(limit)));
        }

        #[test]
        fn a_share_is_close_to_its_weight(a in 0..SHARE_PLACES, b in 0..SHARE_PLACES, limit in 0_u64..3_000_000) {
            let share = Share::new(a.min(b), a.max(b));
            let exact = limit as f64 * f64::from(share.to - share.from) / f64::from(SHARE_PLACES);
            prop_assert!((share.rights(limit) as f64 - exact).abs() <= f64::from(SHARE_PLACES_LOG2));
        }
    }
}
