//! SplitMix64: a generator of reproducible random numbers, and its mixing function. Neither is fit for secrets.
//!
//! The results never change: nodes of different versions must agree on them, and a seed must repeat its simulation.

/// A generator whose numbers follow from its seed. It returns each `u64` once before it repeats.
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a number from 0 to below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.next_u64() % bound.max(1) as u64) as usize
    }

    /// Returns a number from `least` to `most`, both included.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.next_u64() % (most - least + 1)
    }

    /// Returns a number from 0 to below 1.
    pub fn unit(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns true with the probability `share`.
    pub fn chance(&mut self, share: f64) -> bool {
        self.unit() < share
    }

    /// Returns one of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns the items in random order.
    pub fn shuffled<T>(&mut self, mut items: Vec<T>) -> impl Iterator<Item = T> {
        (1..=items.len()).rev().map(move |left| items.swap_remove(self.below(left)))
    }
}

/// Returns a hash of `value` that is the same in every process. Different values have different hashes.
#[inline]
pub fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_are_those_of_splitmix64() {
        let mut random = Random(0);
        for expected in [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4, 0x06c4_5d18_8009_454f] {
            assert_eq!(random.next_u64(), expected);
        }
    }

    #[test]
    fn a_seed_always_gives_the_same_order() {
        let order: Vec<_> = Random(7).shuffled((0..6).collect::<Vec<u8>>()).collect();
        assert_eq!(order, [3, 4, 2, 0, 5, 1]);
    }
}
