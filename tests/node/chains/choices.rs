//! Random choices from lists.

use crate::random::Random;

impl Random {
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns `usual`, or with the probability `share` one of `odd`.
    pub fn mostly<T: Copy>(&mut self, usual: T, share: f64, odd: &[T]) -> T {
        if self.chance(share) { self.pick(odd) } else { usual }
    }
}
