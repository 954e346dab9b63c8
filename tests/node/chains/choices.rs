//! Random choices that prefer one value.

use tidegate_base::random::Random;

pub trait Mostly {
    /// Returns `usual`, or with the probability `share` one of `odd`.
    fn mostly<T: Copy>(&mut self, usual: T, share: f64, odd: &[T]) -> T;
}

impl Mostly for Random {
    fn mostly<T: Copy>(&mut self, usual: T, share: f64, odd: &[T]) -> T {
        if self.chance(share) { self.pick(odd) } else { usual }
    }
}
