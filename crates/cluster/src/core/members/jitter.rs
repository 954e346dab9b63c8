//! Random numbers for pauses and for the choice of peers.

/// Random number generator (splitmix64) with a seed, so that intervals differ between nodes and tests are reproducible.
#[derive(Debug)]
pub struct Jitter(pub u64);

impl Jitter {
    /// Returns a random number in the range.
    pub fn within(&mut self, (least, most): (u64, u64)) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        least + (mixed ^ (mixed >> 31)) % (most - least + 1)
    }

    /// Returns the items in random order.
    pub fn shuffled<T>(&mut self, mut items: Vec<T>) -> impl Iterator<Item = T> {
        std::iter::from_fn(move || {
            let last = items.len().checked_sub(1)? as u64;
            Some(items.swap_remove(self.within((0, last)) as usize))
        })
    }
}
