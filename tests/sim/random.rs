//! Random numbers for simulations. Equal seeds give equal runs.

use std::ops::RangeInclusive;

/// The SplitMix64 generator.
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number from 0 to below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }

    /// Returns a number from `least` to `most`, both included.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.next() % (most - least + 1)
    }

    /// Returns true with the probability `share`.
    pub fn chance(&mut self, share: f64) -> bool {
        self.unit() < share
    }

    /// Returns a number from 0 to below 1.
    pub fn unit(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// Runs `scenario` with the seeds 1 to `count`, or with `$SEED` only. Prints the seed of a run that fails.
pub fn seeds(count: u64, scenario: impl Fn(u64)) {
    some_seeds(1..=count, count, scenario);
}

/// Like [`seeds`], but runs only the `usual` seeds unless `$ALL_SEEDS` is set.
pub fn some_seeds(usual: RangeInclusive<u64>, count: u64, scenario: impl Fn(u64)) {
    let all = match std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        Some(seed) => seed..=seed,
        None if std::env::var_os("ALL_SEEDS").is_some() => 1..=count,
        None => usual,
    };
    for seed in all {
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| scenario(seed)));
        if let Err(panic) = run {
            eprintln!("repeat with SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
